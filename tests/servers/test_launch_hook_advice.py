"""What a node advises if its launch hook does not wait. The test opens its own region, so it shares no file with another one."""

from types import SimpleNamespace
from typing import Any

from tests.lab import faults
from tests.lab.aws import REGION, open_aws_node
from zkboot.actions.membership_changes import complete_launch_hook


def test_only_a_launch_hook_that_the_group_lacks_is_called_wrong() -> None:
    """While a company's own launch hook waits, each cycle completes zkboot's hook again."""
    with open_aws_node(1, region=REGION) as node:

        def complete(hook: str) -> str:
            context: Any = SimpleNamespace(
                decision=SimpleNamespace(reason="serves"),
                settings=node.settings._replace(aws=node.settings.aws._replace(launch_hook=hook)),
                world=SimpleNamespace(group=node.autoscaling),
            )
            return complete_launch_hook(context)

        assert complete("misspelt").endswith("correct aws.launch_hook")
        assert complete("zkboot-launch") == "serves"
        again = complete("zkboot-launch")
        assert "another launch hook" in again and "aws.launch_hook" not in again
        with node.fault(faults.deny, "autoscaling:DescribeLifecycleHooks"):
            assert complete("zkboot-launch").endswith("another launch hook of the group holds it, or aws.launch_hook is wrong")
