"""What a node says about the lifecycle hook that waits for it."""

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.node import NodeLink
from zkboot.loop import lifecycle_hooks
from zkboot.world import HookWaitPeriod


@pytest.mark.parametrize(
    ("terminating", "told"),
    (
        (True, "; AWS terminates this instance, and its data with it, at 1970-01-01 01:00 UTC at the latest"),
        (False, "; if this instance is not in service at 1970-01-01 01:00 UTC, AWS terminates it, and its data with it"),
    ),
)
def test_only_an_instance_that_is_going_is_said_to_be_terminated(
    directed: Director, monkeypatch: pytest.MonkeyPatch, terminating: bool, told: str
) -> None:
    """One that comes into service has a hook that ends, too."""
    monkeypatch.setattr(NodeLink, "get_hook_wait_period", lambda self, hook: HookWaitPeriod(0.0, 3600.0))
    (node,) = directed.grow(1)
    assert node.last is not None and node.last.observation is not None
    assert (
        lifecycle_hooks.describe_termination_deadline(node.world, "hook", node.last.observation._replace(terminating=terminating))
        == told
    )
