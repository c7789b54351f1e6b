"""A majority of the hosts fails, while EC2 still calls the instances running."""

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.node import Node, NodeLink
from tests.sim.shared import leader_last
from zkboot.errors import UnknownFact
from zkboot.loop import pause
from zkboot.operator import forced_recovery

SLOW = pytest.mark.slow
LONG_SECONDS = 200.0  # several timeouts of a hook
HOOK_SECONDS = 90.0  # as in AWS, longer than the members need to find that they must keep a host


@pytest.fixture(params=(3, pytest.param(5, marks=SLOW)))
def nodes(request: pytest.FixtureRequest, directed: Director) -> list[Node]:
    """The members of a healthy group that replaces instances. The leader is the first."""
    members = leader_last(directed.grow(request.param), directed)[::-1]
    directed.sim.fleet.frozen = False
    return members


def fail_majority(directed: Director, nodes: list[Node]) -> list[Node]:
    """Let a majority of the hosts fail with writes that only they have. Return them in the order of their termination."""
    majority = nodes[: len(nodes) // 2 + 1]
    directed.sim.part(*majority)
    directed.run(2)
    for node in majority:
        directed.sim.fail_host(node)
    directed.sim.islands.clear()
    return sorted(majority, key=lambda node: node.id)


def assert_lossless(directed: Director) -> None:
    directed.assert_recovers()
    assert directed.sim.settled() and not directed.sim.ledger.excused and directed.record().generation == 1


def assert_heals(directed: Director, generation: int = 2) -> None:
    directed.wait(lambda: directed.record().generation == generation and directed.sim.settled(), "it has healed", 600)
    directed.assert_recovers()


def wait_until_kept(directed: Director, host: Node) -> None:
    def is_kept() -> bool:
        return any(node.up and node.last and host.id in node.last.decision.hosts_to_keep for node in directed.sim.living())

    directed.wait(is_kept, f"{host.id} is kept", LONG_SECONDS)


@pytest.mark.parametrize("marks_late", (False, True), ids=("marked at once", "marked at their turn"))
def test_a_dead_majority_heals_by_itself(directed: Director, nodes: list[Node], marks_late: bool) -> None:
    directed.sim.fleet.marks_late = marks_late
    dead = fail_majority(directed, nodes)
    assert_heals(directed)
    assert {node for node in directed.sim.nodes.values() if node.gone} == set(dead)


def test_a_host_that_returns_within_its_hook_loses_nothing(directed: Director, nodes: list[Node]) -> None:
    last = fail_majority(directed, nodes)[-1]
    directed.wait(lambda: last.machine.lifecycle == "Terminating:Wait", "Auto Scaling takes the last", LONG_SECONDS)
    directed.run(directed.sim.fleet.hook_timeout - 5)
    directed.sim.repair_host(last)
    assert_lossless(directed)


def test_a_zone_that_returns_loses_nothing(directed: Director, nodes: list[Node]) -> None:
    dead = fail_majority(directed, nodes)
    dead[-1].machine.state = "unknown"
    directed.run(LONG_SECONDS)
    assert dead[-1].machine.lifecycle == "InService"
    dead[-1].machine.state = "running"
    directed.sim.repair_host(dead[-1])
    assert_lossless(directed)


def test_no_dead_host_is_given_up_while_a_member_is_stopped(directed: Director, nodes: list[Node]) -> None:
    dead = fail_majority(directed, nodes)
    directed.sim.stop_instance(nodes[-1], LONG_SECONDS)
    directed.run(LONG_SECONDS)
    directed.sim.repair_host(dead[-1])
    assert_lossless(directed)


@pytest.mark.parametrize("delay", (0, 60), ids=("at once", "after the second host was taken"))
def test_a_pause_keeps_the_dead_hosts(directed: Director, nodes: list[Node], delay: int) -> None:
    dead = fail_majority(directed, nodes)
    directed.run(delay)
    pause.begin_pause(nodes[-1].world, "c", 3600)
    directed.run(LONG_SECONDS)
    assert not any(node.gone for node in dead[bool(delay) :])
    directed.sim.repair_host(dead[-1])
    pause.end_pause(nodes[-1].world, "c")
    assert_lossless(directed)


def test_a_rolling_replacement_takes_no_survivor_before_the_ensemble_serves(directed: Director, nodes: list[Node]) -> None:
    fleet = directed.sim.fleet
    fleet.outdated, fleet.template = {node.id for node in nodes}, "lt:2"
    survivors = set(nodes) - set(fail_majority(directed, nodes))
    directed.wait(lambda: directed.record().generation == 2, "a reseed", 2 * LONG_SECONDS)
    assert {node.machine.lifecycle for node in survivors} == {"InService"}
    assert_heals(directed)


@pytest.mark.parametrize("has_backup", (True, False))
def test_the_last_disks_are_given_up_only_for_a_backup(directed: Director, nodes: list[Node], has_backup: bool) -> None:
    if has_backup:
        directed.back_up()
    for node in nodes:
        directed.sim.fail_host(node)
    if has_backup:
        assert_heals(directed)
        return
    directed.sim.fleet.hook_timeout = HOOK_SECONDS
    directed.run(LONG_SECONDS)
    assert not any(node.gone for node in nodes)
    for node in nodes:
        directed.sim.repair_host(node)
    assert_lossless(directed)


@pytest.mark.parametrize(
    ("point", "marks_late"), (("before reseed", False), ("before fence", False), pytest.param("before fence", True, marks=SLOW))
)
def test_the_host_of_the_next_seed_fails_too(directed: Director, point: str, marks_late: bool) -> None:
    *lost, first, second = directed.grow(5)
    directed.sim.fleet.frozen, directed.sim.fleet.marks_late = False, marks_late
    holds = [directed.hold(node, point) for node in (first, second)]
    directed.terminate(*lost)
    directed.wait(lambda: any(hold.there for hold in holds), "a seed")
    directed.sim.fail_host(next(hold.node for hold in holds if hold.there))
    directed.release(*holds)
    assert_heals(directed, directed.record().generation + 1)


@pytest.mark.parametrize("marks_late", (False, pytest.param(True, marks=SLOW)))
def test_the_hosts_of_the_early_instances_fail_too(directed: Director, marks_late: bool) -> None:
    nodes = leader_last(directed.grow(5), directed)[::-1]
    directed.sim.fleet.frozen, directed.sim.fleet.marks_late = False, marks_late
    fail_majority(directed, nodes)
    directed.wait(lambda: directed.record().generation == 2, "a reseed", 2 * LONG_SECONDS)
    for node in directed.sim.living():
        if node.machine.lifecycle == "InService" and node.id != directed.record().seed:
            directed.sim.fail_host(node)
    assert_heals(directed)


def test_require_lossless_keeps_all_dead_hosts(directed: Director, nodes: list[Node]) -> None:
    directed.sim.require_lossless()
    dead = fail_majority(directed, nodes)
    directed.run(LONG_SECONDS)
    assert not any(node.gone for node in dead)
    directed.sim.repair_host(dead[0])
    assert_lossless(directed)


def test_an_operator_ends_a_halt_although_a_dead_host_without_data_remains(directed: Director) -> None:
    emptied, lost = directed.grow(2)
    directed.wipe(emptied)
    directed.terminate(lost)
    directed.wait(directed.sim.is_halt_justified, "the last member halts")
    directed.sim.fail_host(emptied)
    directed.sim.fleet.frozen = False
    directed.wait(directed.sim.is_halt_justified, "the replacement halts", LONG_SECONDS)
    assert not emptied.gone
    node = next(node for node in directed.sim.living() if node.up)
    directed.sim.command(
        node, "create", lambda: forced_recovery.start_new_generation(node.world, node.settings, print, "create", False, "")
    )
    assert_heals(directed)


@pytest.fixture
def three(directed: Director) -> list[Node]:
    """The members of a healthy group of three. The leader is the first."""
    members = leader_last(directed.grow(3), directed)[::-1]
    directed.sim.fleet.frozen, directed.sim.fleet.hook_timeout = False, HOOK_SECONDS
    return members


def test_the_second_host_is_taken_although_no_instance_is_marked(directed: Director, three: list[Node]) -> None:
    directed.sim.fleet.marks_late = True
    first, second = fail_majority(directed, three)
    directed.wait(lambda: first.machine.unhealthy, "Auto Scaling takes the first")
    directed.terminate(first)
    assert_heals(directed)
    assert second.gone


def test_a_member_that_only_hangs_is_not_terminated(directed: Director, three: list[Node]) -> None:
    dead, hanging = fail_majority(directed, three)
    hanging.machine.host_failed = hanging.machine.unhealthy = False  # it passes EC2's status checks
    directed.run(LONG_SECONDS)
    assert dead.gone and hanging.machine.lifecycle == "InService"
    assert_lossless(directed)


@pytest.mark.parametrize(
    ("keeper", "number"), (("setting", 0), *(pytest.param(*case, marks=SLOW) for case in (("setting", 1), ("pause", 0))))
)
def test_a_kept_host_stays_kept_through_a_slow_stop_and_a_start(
    directed: Director, three: list[Node], keeper: str, number: int
) -> None:
    fleet = directed.sim.fleet
    directed.sim.require_lossless(keeper == "setting")
    dead = fail_majority(directed, three)
    if keeper == "pause":
        pause.begin_pause(three[-1].world, "c", 3600)
    wait_until_kept(directed, dead[0])
    host = dead[number].machine
    host.hangs = True
    for force, state in ((False, "stopping"), (True, "stopped")):
        fleet.stop(host, force)
        directed.run(HOOK_SECONDS + 10)
        assert (host.state, host.lifecycle) == (state, "Terminating:Wait")
    fleet.start(host)
    directed.wait(lambda: host.state == "running", "the host runs")
    if keeper == "pause":
        pause.end_pause(three[-1].world, "c")
    assert_lossless(directed)


def test_a_host_that_is_started_at_the_end_of_its_hook_gets_time_to_boot(directed: Director, three: list[Node]) -> None:
    first, second = fail_majority(directed, three)
    directed.wait(lambda: second.machine.lifecycle == "Terminating:Wait", "Auto Scaling takes the second", LONG_SECONDS)
    directed.sim.fleet.stop(second.machine)
    directed.run(HOOK_SECONDS - 3)
    assert first.gone
    directed.sim.fleet.start(second.machine)
    assert_lossless(directed)


def test_stopped_members_that_have_sent_everything_are_not_kept(directed: Director, three: list[Node]) -> None:
    sim = directed.sim
    directed.back_up()
    sim.require_lossless()
    for node in three:
        sim.stop_instance(node, 10 * LONG_SECONDS)
    directed.wait(lambda: all(node.machine.state == "stopped" for node in three), "all are stopped")
    for node in three:
        sim.fleet.stop(node.machine)  # Auto Scaling notices the stop
    assert_heals(directed)
    origin = directed.record().origin
    assert origin is not None and origin.whole


def refuse_requests(monkeypatch: pytest.MonkeyPatch, *requests: str) -> None:
    """Let all requests to AWS fail whose names begin with one of these words."""
    asked = NodeLink.asked

    def refuse(link: NodeLink, name: str) -> None:
        if name.startswith(requests):
            raise UnknownFact(f"{name}: SlowDown")
        asked(link, name)

    monkeypatch.setattr(NodeLink, "asked", refuse)


@pytest.mark.parametrize("requests", (("get ", "list ", "put "), ("put ",)), ids=("all requests", "writes"))
@pytest.mark.parametrize("size", (pytest.param(1, marks=SLOW), 3))
def test_an_outage_of_s3_does_not_end_the_keeping(directed: Director, size: int, requests: tuple[str, ...]) -> None:
    sim = directed.sim
    members = directed.grow(size)
    sim.require_lossless()
    sim.fleet.frozen, sim.fleet.hook_timeout = False, HOOK_SECONDS
    kept = fail_majority(directed, members)[0]
    wait_until_kept(directed, kept)
    for replacement in sim.living()[size:] if size > 1 else ():
        sim.power_off(replacement)  # only the survivor, which must write its reports, keeps the host
    with pytest.MonkeyPatch.context() as monkeypatch:
        refuse_requests(monkeypatch, *requests)
        directed.run(LONG_SECONDS)
    assert not kept.gone
    sim.repair_host(kept)
    assert_lossless(directed)


@pytest.mark.parametrize(("seconds", "is_kept"), ((8.0, False), (LONG_SECONDS, True)))
def test_only_a_lasting_outage_of_s3_delays_the_healing(
    directed: Director, three: list[Node], seconds: float, is_kept: bool
) -> None:
    last = fail_majority(directed, three)[-1]
    directed.wait(lambda: last.machine.lifecycle == "Terminating:Wait", "Auto Scaling takes the last", LONG_SECONDS)
    taken_at = last.machine.heartbeat_at
    with pytest.MonkeyPatch.context() as monkeypatch:
        refuse_requests(monkeypatch, "get ", "list ", "put ")
        directed.run(seconds)
    assert not last.gone and (last.machine.heartbeat_at > taken_at) == is_kept
    assert_heals(directed)


def test_no_disk_is_given_up_for_a_backup_that_gets_too_old_meanwhile(directed: Director, three: list[Node]) -> None:
    sim = directed.sim
    directed.back_up()
    sim.settings = sim.settings._replace(ensemble=sim.settings.ensemble._replace(auto_restore=1.5 * HOOK_SECONDS))
    for node in three:
        sim.fail_host(node)
    directed.run(2 * LONG_SECONDS)
    assert not any(node.gone for node in three)
    for node in three:
        sim.repair_host(node)
    assert_lossless(directed)


@pytest.mark.parametrize("keeper", ("setting", pytest.param("pause", marks=SLOW)))
def test_a_command_that_waits_does_not_end_the_keeping(directed: Director, three: list[Node], keeper: str) -> None:
    sim, survivor = directed.sim, three[-1]
    sim.require_lossless(keeper == "setting")
    dead = fail_majority(directed, three)
    directed.run(15)
    sim.run_operator_command(survivor, "reseed", live=True)
    directed.run(5)
    sim.interrupt(survivor)
    if keeper == "pause":
        pause.begin_pause(survivor.world, "c", 3600)
    directed.run(1.5 * HOOK_SECONDS)
    assert directed.record().intent and not any(node.gone for node in dead)


def test_without_a_stream_a_replacement_that_is_cut_off_stays_out_of_service(directed: Director, three: list[Node]) -> None:
    sim = directed.sim
    directed.back_up()
    sim.arrived = sim.part
    directed.terminate(three[-1])
    directed.run(HOOK_SECONDS)
    assert sim.leader() and sim.living()[-1].machine.lifecycle == "Pending:Wait"
