"""Clients are told if history may have gone back. The ledger checks that in every schedule."""

import re
from functools import partial

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.files import REWOUND, NodeDisk
from tests.lab.sim.node import Node
from zkboot.loop.cycle import plan_cycle
from zkboot.model import BackupSummary, Configuration, ReportedState
from zkboot.policy import data_loss, lost_periods
from zkboot.policy.cluster_view import ClusterView
from zkboot.record.store import report_key


def behind(d: Director) -> list[Node]:
    """Return three members, of which the first is cut off, and lacks writes."""
    nodes = d.grow(3)
    d.sim.part(nodes[0])
    d.wait(lambda: d.sim.ledger.promised - nodes[0].files.writes(), "writes without the first")
    return nodes


def rewinds(d: Director) -> int:
    leader = d.sim.leader()
    assert leader is not None
    return sum(t.what == REWOUND for t in leader.files.log or ())


@pytest.mark.parametrize("point", ["before rewind", "after rewind"])
def test_a_seed_ends_the_sessions_once_although_its_power_is_cut(directed: Director, point: str) -> None:
    seed, *others = behind(directed)
    zxid = seed.files.zxid
    for node in others:
        directed.sim.fleet.terminate(node.machine)
    directed.reach(seed, point)
    directed.sim.power_off(seed)
    directed.assert_recovers()
    assert rewinds(directed) == 1 and f"writes after transaction {zxid:#x} may be missing" in lost_periods.describe_data_losses(
        directed.record()
    )
    assert all("went_back" in node.files.notes for node in directed.sim.living())


def test_the_ledger_notices_clients_that_are_not_told(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(NodeDisk, "expire_sessions_and_skip_sequences", lambda self, epoch: "")
    for node in behind(directed)[1:]:
        directed.sim.fleet.terminate(node.machine)
    with pytest.raises(AssertionError, match="clients keep their sessions"):
        directed.assert_recovers()


# --- shutdowns in order


def shut_down(d: Director, *nodes: Node) -> None:
    """Terminate these in order."""
    d.sim.fleet.orderly = d.sim.shut_down
    d.terminate(*nodes)
    d.run(10)


def ends_whole(d: Director) -> bool:
    """Return whether zkboot says that nothing was lost, after checking that this is true."""
    d.assert_recovers()
    whole, leader = "nothing was lost" in lost_periods.describe_data_losses(d.record()), d.sim.leader()
    assert leader is not None and rewinds(d) == (not whole), "\n".join(d.sim.story[-40:])
    assert not whole or d.sim.ledger.acknowledged.keys() <= leader.files.writes()
    return whole


@pytest.mark.parametrize(
    ("orderly", "sudden", "whole"),
    [((0, 1, 2), (), True), ((1, 2), (), True), ((1,), (2,), True), ((0, 1), (2,), True), ((1,), (0, 2), False)],
)
def test_nothing_is_lost_if_the_ends_of_a_majority_are_known(
    directed: Director, orderly: tuple[int, ...], sudden: tuple[int, ...], whole: bool
) -> None:
    nodes = behind(directed)
    directed.back_up()
    directed.run(5)
    directed.terminate(*(nodes[i] for i in sudden))
    shut_down(directed, *(nodes[i] for i in orderly))
    assert ends_whole(directed) == whole


def test_two_survivors_of_four_voters_have_every_write(directed: Director) -> None:
    nodes = directed.grow(3)
    directed.launch_another(5)
    directed.wait(lambda: (leader := directed.sim.leader()) and len(leader.committed.voters) == 4, "four voters")
    directed.run(5)
    directed.terminate(*nodes[:2])
    assert ends_whole(directed)


def test_a_restored_generation_that_has_sent_nothing_is_restored_again(directed: Director) -> None:
    (first,) = directed.grow(1)
    directed.back_up()
    directed.terminate(first)
    second = directed.launch_another(1)
    directed.wait(lambda: directed.record().created == (1, 2), "the second generation")
    directed.terminate(second)
    third = directed.launch_another(1)
    directed.wait(lambda: directed.serves(third), "the third generation")
    assert not ends_whole(directed)


def test_nothing_is_lost_although_aws_does_not_answer_at_first(directed: Director) -> None:
    nodes = directed.grow(3)
    directed.back_up()
    for node in nodes:
        node.aws = False
        directed.sim.after(1.5, partial(setattr, node, "aws", True))
    shut_down(directed, *nodes)
    assert ends_whole(directed)


def test_a_last_report_does_not_count_if_its_server_has_run_again(directed: Director) -> None:
    nodes = directed.grow(3)
    directed.back_up()
    for node in nodes:
        directed.sim.stop_instance(node, 1)
    directed.wait(lambda: all(directed.reports(node, ReportedState.STOPPED) for node in nodes), "three last reports")
    for node in nodes:
        node.aws = False
    directed.run(30)
    assert all(node.up and not node.process() for node in nodes)
    for node in nodes:
        node.aws = True
    directed.wait(lambda: directed.serves(*nodes), "they serve again")
    directed.terminate(*nodes)
    assert not ends_whole(directed)


def test_a_member_that_reboots_starts_without_aws(directed: Director) -> None:
    (node,) = directed.grow(1)
    directed.sim.power_off(node)
    node.aws = False
    directed.sim.boot(node)
    directed.wait(lambda: directed.serves(node), "it serves")


def test_a_proposed_configuration_needs_its_majority_too(directed: Director) -> None:
    """One voter became three, but its disk has only the proposal. The two others may have gone on without it."""
    first, *others = behind(directed)
    directed.back_up()
    directed.run(5)
    directed.terminate(*others)
    directed.sim.ensemble.end(first.address, silent=False)
    three = first.files.committed
    assert three is not None
    alone = tuple(server for server in three.servers if server.address == first.address)
    first.files.committed, first.files.next = Configuration(three.version - 1, alone), three
    for node in others:
        directed.sim.bucket.delete(report_key("c", node.id))
    shut_down(directed, first)
    assert not ends_whole(directed)


@pytest.mark.parametrize("any_age", [True, False], ids=["by default", "auto_restore is set"])
def test_a_group_that_was_scaled_to_zero_comes_back_whatever_the_age(
    directed: Director, monkeypatch: pytest.MonkeyPatch, any_age: bool
) -> None:
    sim = directed.sim
    directed.grow(3)
    sim.fleet.orderly, sim.fleet.frozen = sim.shut_down, False
    sim.scale(0)
    directed.run(600)
    limits = sim.settings.build_policy_limits()._replace(auto_restore=60.0, lossless_restore_at_any_age=any_age)
    with monkeypatch.context() as patch:
        patch.setattr(type(sim.settings), "build_policy_limits", lambda self: limits)
        sim.scale(3)
        directed.assert_recovers()
    assert ends_whole(directed) if any_age else sim.is_halt_justified()


@pytest.mark.parametrize("whole", [True, False], ids=["the end", "the backup alone"])
def test_the_proof_counts_for_the_restore_that_answers_a_halt(
    directed: Director, monkeypatch: pytest.MonkeyPatch, whole: bool
) -> None:
    sim, old = directed.sim, directed.grow(3)
    directed.back_up()
    directed.run(5)
    limits = sim.settings.build_policy_limits()._replace(auto_restore=0.0, lossless_restore_at_any_age=False)
    monkeypatch.setattr(type(sim.settings), "build_policy_limits", lambda self: limits)
    sim.fleet.frozen = False
    shut_down(directed, *old)
    directed.wait(lambda: sim.living() and all("loses no write" in node.said for node in sim.living()), "the halt")
    node = sim.living()[0]
    seen = plan_cycle(node.world, node.settings).observation
    assert seen is not None and isinstance(seen.backup, BackupSummary)
    end = seen.backup
    assert not data_loss.backup_is_lossless(ClusterView(seen), end._replace(identity=end.identity._replace(cluster_id="another")))
    sim.run_operator_command(node, "restore", source=sim.backups.prefix + (end.source_name if whole else end.name))
    directed.wait(lambda: directed.record().generation == 2, "the next generation")
    assert ends_whole(directed) == whole


# --- a second event, before the first has settled


def test_a_seed_that_serves_alone_is_shut_down(directed: Director) -> None:
    last, *first = directed.grow(3)
    directed.back_up()
    shut_down(directed, *first)
    directed.wait(lambda: directed.record().generation == 2 and directed.leads(last), "it serves alone")
    directed.run(5)
    shut_down(directed, last)
    assert ends_whole(directed)


@pytest.mark.parametrize("point", ["before build", "after build"])
def test_a_seed_is_shut_down_before_it_starts(directed: Director, point: str) -> None:
    last, *first = directed.grow(3)
    directed.back_up()
    directed.run(5)
    last.aws = False  # so that it alone has the last writes
    directed.run(5)
    directed.terminate(first[0])
    shut_down(directed, first[1])
    last.aws = True
    directed.reach(last, point)
    shut_down(directed, last)
    assert ends_whole(directed)


@pytest.mark.parametrize(("point", "whole"), [("before build", True), ("after fence", False)])
def test_the_proved_end_outlives_a_seed_whose_host_fails(directed: Director, point: str, whole: bool) -> None:
    old = directed.grow(3)
    directed.back_up()
    directed.run(5)
    shut_down(directed, *old)
    seed = directed.launch_another(1)
    directed.reach(seed, point)
    first = directed.record().origin
    directed.sim.power_off(seed)
    directed.terminate(seed)
    directed.run(30)
    assert ends_whole(directed) == whole
    record = directed.record()
    assert first and record.origin and (record.generation, record.origin.zxid) == (3, first.zxid)


def test_a_loss_stays_visible_after_a_generation_that_loses_nothing(directed: Director) -> None:
    for node in behind(directed)[1:]:
        directed.sim.fleet.terminate(node.machine)
    directed.assert_recovers()
    lost = lost_periods.describe_data_losses(directed.record())
    directed.back_up()
    shut_down(directed, *directed.sim.living())
    directed.assert_recovers()
    record = directed.record()
    assert record.origin is not None and record.origin.whole and "may be missing" in lost
    own_line, earlier_line = lost_periods.describe_data_losses(record).splitlines()
    assert own_line.endswith("nothing was lost in this recovery") and "missing" not in earlier_line
    assert re.findall(r"lost period is from \S+Z until \S+Z", earlier_line) == re.findall("lost period is [^;]*", lost)
    assert all("went_back" in node.files.notes for node in directed.sim.living())
