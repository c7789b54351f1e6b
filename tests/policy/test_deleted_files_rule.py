"""What a member does if files were deleted from the data folder of its running server."""

import pytest

from tests.policy.scenery import BEFORE, Among, observe
from zkboot.model import Action, ConditionAge, DiskState, Observation
from zkboot.policy import plan_cycle
from zkboot.policy.terms import CONDITION_WAITING


def without_generation_file(situation: Among) -> Observation:
    seen = observe(situation)
    return seen._replace(
        disk=seen.disk._replace(identity=None, server_id=None), server=seen.server._replace(missing_files=("zkboot.json",))
    )


@pytest.mark.parametrize(
    "situation", [Among(), Among(server="leads"), Among(terminating="yes"), Among(disk="damaged"), Among(disk="empty")]
)
def test_a_serving_member_writes_its_files_again_before_anything_else(situation: Among) -> None:
    seen = without_generation_file(situation)
    assert plan_cycle(seen).action is Action.REWRITE_FILES
    assert plan_cycle(seen._replace(pause_notice="paused")).action is Action.REWRITE_FILES


@pytest.mark.parametrize(
    "situation",
    [
        Among(disk=BEFORE, own="nothing"),
        Among(own="data of an older generation"),
        Among(reports="unknown"),
        Among(record="unknown"),
        Among(disk="unknown"),
        Among(server="young"),
        Among(place="outside"),
    ],
)
def test_no_disk_gets_a_generation_without_proof(situation: Among) -> None:
    assert plan_cycle(without_generation_file(situation)).action is not Action.REWRITE_FILES


def test_a_deleted_log_is_noted_once_and_then_the_member_leaves() -> None:
    seen = observe(Among())
    seen = seen._replace(server=seen.server._replace(has_deleted_log=True))
    assert plan_cycle(seen).action is Action.REWRITE_FILES
    assert plan_cycle(seen._replace(disk=seen.disk._replace(state=DiskState.DAMAGED))).action is Action.LEAVE


def test_a_leader_with_a_damaged_disk_lets_the_followers_go_first() -> None:
    seen = observe(Among(server="leads", disk="damaged"))
    waits = (ConditionAge(limits * seen.limits.start, 0.0) for limits in (0.0, 1.5, 2.5))
    actions = [plan_cycle(seen._replace(condition_ages={CONDITION_WAITING: wait})).action for wait in waits]
    assert actions == [Action.WAIT, Action.WAIT, Action.LEAVE]
