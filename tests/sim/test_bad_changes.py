"""A bad canary replaces no member and costs no quorum, and its rollback ends by itself."""

from itertools import count, islice
from typing import Any

import pytest

from tests.lab.sim import bad_changes, schedule, standoffs, switches
from tests.lab.sim.aws import LOGS, S3
from tests.lab.sim.bad_changes import NO_S3, NO_SESSIONS, SMALL_HEAP, BadChange, LinkWithoutRecord
from tests.lab.sim.director import Director
from tests.lab.sim.ledger import CLUSTER
from tests.lab.sim.node import Node, NodeLink
from tests.sim.shared import leader_last, server
from zkboot.errors import AccessDenied
from zkboot.loop import pause
from zkboot.policy import canary as canary_policy

BOTH_RULES = pytest.mark.parametrize("runs_hook", (True, False), ids=("termination hook", "no termination hook"))


def apply(directed: Director, defect: str, size: int = 3, new_size: int = 0) -> tuple[BadChange, list[Node]]:
    """Return the change and the old members, once the canaries have had the time to pass."""
    change = BadChange(directed.sim, defect)
    old = directed.grow(size)
    directed.sim.fleet.frozen = False
    change.apply()
    directed.sim.scale(new_size or size)
    directed.run(40)
    assert change.list_canaries()
    return change, old


def elect_canary(directed: Director, change: BadChange) -> Node:
    sim = directed.sim
    for _ in range(20):
        directed.wait(sim.leader, "a leader")
        (leader,) = filter(directed.serves, sim.living())
        if leader in change.list_canaries():
            return leader
        sim.power_cut(leader, 10)
        directed.run(40)
    raise AssertionError("no canary was elected")


def assert_rolls_back(directed: Director, change: BadChange) -> None:
    change.roll_back()
    change.finish_rollback()
    directed.assert_recovers()


@BOTH_RULES
@pytest.mark.parametrize("defect", bad_changes.DEFECTS)
@pytest.mark.parametrize(("size", "new_size"), [(3, 3), (1, 3), (1, 2)], ids=["a spare", "two voters", "a voter that is needed"])
def test_a_rollback_ends(directed: Director, runs_hook: bool, defect: str, size: int, new_size: int) -> None:
    directed.sim.fleet.termination_hook_after_abandon = runs_hook
    change, old = apply(directed, defect, size, new_size)
    change.roll_back()
    directed.wait(lambda: not directed.sim.fleet.is_cancelling, "the refresh is cancelled", bad_changes.TERRAFORM_SECONDS)
    assert all(node.machine.lifecycle == "InService" for node in old)
    assert_rolls_back(directed, change)


@BOTH_RULES
@pytest.mark.parametrize("defect", (SMALL_HEAP, NO_SESSIONS))
def test_a_canary_that_leads_stays_out_of_service_and_leaves_in_order(directed: Director, runs_hook: bool, defect: str) -> None:
    directed.sim.fleet.termination_hook_after_abandon = runs_hook
    change, old = apply(directed, defect)
    directed.terminate(old[0])
    directed.run(40)
    leader = elect_canary(directed, change)
    directed.run(60)
    assert leader.machine.lifecycle == "Pending:Wait" and "not as good as the others" in leader.said
    assert_rolls_back(directed, change)


def test_a_held_canary_does_the_leaders_work(directed: Director) -> None:
    change, old = apply(directed, SMALL_HEAP)
    directed.terminate(old[0])
    directed.run(40)
    leader = elect_canary(directed, change)
    (spare,) = (node for node in change.list_canaries() if node is not leader)
    directed.sim.fleet.frozen = True
    old[1].machine.lifecycle = "Terminating:Wait"
    directed.terminate(old[1])
    directed.wait(lambda: change.votes(spare.machine), "the spare has the dead member's vote")
    directed.wait(lambda: old[1].machine.lifecycle == "Terminating:Proceed", "the dead member's hook is completed")
    assert directed.serves(leader) and leader.machine.lifecycle == "Pending:Wait"


def give_canary_a_vote(directed: Director, change: BadChange, old: list[Node]) -> list[Node]:
    """Terminate an old follower, which gets no successor. Return the other old members, the leader last."""
    (canary,) = change.list_canaries()
    dead, *living = leader_last(old, directed)
    directed.sim.fleet.frozen = True
    directed.terminate(dead)
    directed.wait(lambda: change.votes(canary.machine), "the canary has the dead member's vote")
    return living


@pytest.mark.parametrize("leaders_fault", ("", "overloaded"), ids=("a sound leader", "an overloaded leader"))
def test_a_superseded_voter_stays_while_another_voter_is_stuck(directed: Director, leaders_fault: str) -> None:
    change, old = apply(directed, SMALL_HEAP)
    (canary,) = change.list_canaries()
    stuck_server, leader = map(server, give_canary_a_vote(directed, change, old))
    stuck_server.gray, leader.gray = "stuck", leaders_fault
    change.roll_back()
    directed.wait(lambda: not change.votes(canary.machine), "the canary has left", bad_changes.TERRAFORM_SECONDS)
    assert not stuck_server.alive, "it leaves only after the stuck server's restart"


@pytest.mark.parametrize("defect", (SMALL_HEAP, NO_SESSIONS))
@pytest.mark.parametrize("role", ("spare", "voter", "voter beside a sound leader"))
def test_a_superseded_canary_goes_although_old_members_are_overloaded(directed: Director, defect: str, role: str) -> None:
    change, old = apply(directed, defect)
    (canary,) = change.list_canaries()
    if role != "spare":
        old = give_canary_a_vote(directed, change, old)
    for node in old[:-1] if role == "voter beside a sound leader" else old:
        server(node).gray = "overloaded"
    change.roll_back()
    directed.wait(lambda: canary.machine.lifecycle != "Pending:Wait", "its launch has ended", bad_changes.TERRAFORM_SECONDS)
    assert canary.machine.lifecycle != "InService" and not change.votes(canary.machine)


def test_a_member_that_is_no_canary_does_not_leave_the_quorum_to_an_overloaded_voter(directed: Director) -> None:
    leaving, overloaded, _ = leader_last(directed.grow(3), directed)
    directed.sim.fleet.frozen = True
    server(overloaded).gray = "overloaded"
    leaving.machine.lifecycle = "Terminating:Wait"
    directed.run(120)
    assert leaving.process() and "stays until the ensemble can do without it" in leaving.said
    server(overloaded).gray = ""
    directed.wait(lambda: leaving.machine.lifecycle != "Terminating:Wait", "it has left", 120)


def test_a_canary_keeps_its_data_if_the_quorum_ends_right_after_it_has_left(directed: Director) -> None:
    change, old = apply(directed, SMALL_HEAP)
    (canary,) = change.list_canaries()
    change.roll_back()
    directed.wait(lambda: "leaves the configuration" in canary.said, "the canary has left")
    stop = directed.reach(canary, "before stop")
    for node in old:
        directed.sim.power_off(node)
    directed.release(stop)
    directed.run(10)
    assert canary.machine.lifecycle == "Pending:Wait"


def test_a_hold_outlasts_a_reboot_without_metrics_and_a_sibling_in_service(directed: Director) -> None:
    change, _ = apply(directed, SMALL_HEAP, 3, 4)
    canary, sibling = change.list_canaries()
    sibling.machine.lifecycle = "InService"
    canary.unreachable.add(LOGS)
    directed.sim.power_cut(canary, 2)
    directed.run(60)
    assert canary.machine.lifecycle == "Pending:Wait" and "but the members need" in canary.said
    assert_rolls_back(directed, change)


def test_a_hold_ends_once_every_member_is_known_to_need_less(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    change, old = apply(directed, SMALL_HEAP)
    (canary,) = change.list_canaries()
    directed.sim.fleet.launch_ends = lambda machine, is_abandoned: None
    directed.sim.power_off(silent := next(node for node in old if not directed.serves(node)))
    monkeypatch.setattr(bad_changes, "USED_BYTES", 10)
    directed.run(60)
    assert canary.machine.lifecycle == "Pending:Wait"
    directed.sim.boot(silent)
    directed.wait(lambda: canary.machine.lifecycle == "InService", "the canary passes")


def test_a_held_canary_serves_if_only_new_instances_are_left(directed: Director) -> None:
    _, old = apply(directed, SMALL_HEAP)
    directed.sim.fleet.launch_ends = lambda machine, is_abandoned: None
    directed.terminate(*old)
    directed.assert_recovers()
    assert directed.sim.settled()


@pytest.mark.parametrize("defect", bad_changes.DEFECTS)
def test_the_last_old_member_stays_if_a_scale_in_keeps_only_canaries(directed: Director, defect: str) -> None:
    change, (old,) = apply(directed, defect, 1, 3)
    old.machine.lifecycle = "Terminating:Wait"
    directed.sim.scale(1)
    directed.run(60)
    assert old.process() and old.machine.lifecycle == "Terminating:Wait"
    assert_rolls_back(directed, change)


def test_a_rollback_ends_during_a_pause_and_whatever_the_metadata_says(
    directed: Director, monkeypatch: pytest.MonkeyPatch
) -> None:
    change, old = apply(directed, SMALL_HEAP)
    pause.begin_pause(old[0].world, CLUSTER, 86_400)
    monkeypatch.setattr(NodeLink, "is_terminating", lambda self: False)
    change.roll_back()
    directed.wait(lambda: directed.sim.living() == old, "the canary is gone")


def test_a_canary_goes_if_the_group_is_scaled_to_zero_and_auto_scaling_does_not_take_it(directed: Director) -> None:
    change, _ = apply(directed, NO_SESSIONS)
    (canary,) = change.list_canaries()
    directed.sim.fleet.frozen = True
    directed.sim.scale(0)
    directed.wait(lambda: canary.gone, "the canary is gone")


def test_a_canary_that_has_never_joined_stays_while_it_may_keep_dead_hosts(directed: Director) -> None:
    change, old = apply(directed, NO_S3)
    (canary,) = change.list_canaries()
    for node in old:
        directed.sim.fail_host(node)
    change.roll_back()
    directed.run(40)
    assert canary.machine.lifecycle == "Pending:Wait"


def test_a_voter_with_an_empty_disk_holds_its_hook_without_s3(directed: Director) -> None:
    voter = next(node for node in directed.grow(3) if not directed.serves(node))
    voter.unreachable.add(S3)
    voter.world = voter.world._replace(server=LinkWithoutRecord(voter))
    directed.wipe(voter)
    voter.machine.lifecycle = "Terminating:Wait"
    directed.run(60)
    assert voter.machine.lifecycle == "Terminating:Wait"


def test_a_new_instance_goes_although_the_bucket_refuses_its_report(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*arguments: object) -> None:
        raise AccessDenied("s3:PutObject")

    monkeypatch.setattr(NodeLink, "put", refuse)
    node = directed.launch_another(3)
    node.machine.state, node.machine.lifecycle = "running", "Terminating:Wait"
    directed.wait(lambda: node.gone, "it is terminated")


def test_the_leader_ends_both_hooks_of_a_terminated_canary_before_its_next_periodic_check(directed: Director) -> None:
    sim = directed.sim
    sim.quick_checks = True
    change, _ = apply(directed, NO_S3)
    (canary,) = change.list_canaries()
    sim.fleet.frozen = True
    directed.terminate(canary)
    directed.wait(lambda: canary.machine.lifecycle == "Terminating:Wait", "its launch is abandoned", 100)
    directed.wait(lambda: canary.machine.lifecycle != "Terminating:Wait", "its hook ends", sim.settings.timing.audit_interval / 2)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("violation", "function", "replacement"),
    [
        (bad_changes.REPLACES_THE_OTHERS, "describe_heap_hold", lambda view: ""),
        (bad_changes.ABANDONS_A_VOTE, "own_entry_even_if_unadopted", lambda view: None),
        (bad_changes.HANGS, "ensemble_can_do_without_canary", lambda view: False),
    ],
    ids=["a hold is forgotten", "a voter does not leave first", "no canary goes"],
)
def test_the_drawn_schedules_find_a_damaged_rule(violation: str, function: str, replacement: Any) -> None:
    seeds = (seed for seed in count() if bad_changes.is_drawn(seed) and not standoffs.is_drawn(seed))
    with switches.switched_off([(canary_policy, function, replacement)]):
        assert any(schedule.run(seed).shown(violation) for seed in islice(seeds, 60))
