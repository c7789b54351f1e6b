"""The steps of "Roll back during a rolling replacement" in docs/operations.md, for a canary on which zkboot cannot run."""

import re
import shlex

import pytest

from tests.lab import laptop
from tests.lab.machines import CHECKOUT
from tests.lab.manual import code_lines, read_section
from tests.lab.programs import require_program, run_program
from tests.lab.scenario_helpers import newest_machine, wait_for_log_line


@pytest.mark.slow
@pytest.mark.parametrize("runs_hook", (True, False), ids=("termination hook", "no termination hook"))
def test_the_steps_end_the_cancelled_refresh(runs_hook: bool) -> None:
    require_program("aws")
    steps = code_lines(read_section(CHECKOUT / "docs/operations.md", "roll-back-during-a-rolling-replacement"))
    with laptop.open_stack_region() as region:
        region.autoscaling.termination_hook_after_abandon = runs_hook
        zk = region.cluster(1, heartbeat_timeout=900)
        zk.wait_serving(1)
        (old,) = zk.living
        zk.new_launch_template_version({"timing": {"unknown_to_this_release": 1}})
        zk.refresh()
        zk.wait_until(lambda: len(zk.machines) == 2, "the canary is launched")
        wait_for_log_line(canary := newest_machine(zk), "unknown_to_this_release", region)
        zk.new_launch_template_version({})
        zk.cancel_refresh()
        with region.signed_in("rescuer"):
            assert re.search(f"{canary.instance_id} .*Pending:Wait", laptop.run_zkboot_cli("status").out)
            servers = old.zkboot("status").stdout
            assert re.findall(r"^ *\d+ +voter .*(i-\w+) .*leads", servers, re.MULTILINE) == [old.instance_id], servers
            commands = (shlex.split(step.replace("zkboot-orders", zk.plan.name)) for step in steps[-2:])
            abandoned, completed = (run_program(*command[:-1], canary.instance_id) for command in commands)
        assert abandoned.returncode == 0, abandoned.stdout
        assert completed.returncode == 0 if runs_hook else "No active Lifecycle Action" in completed.stdout
        zk.wait_until(lambda: zk.last_refresh()["Status"] == "Cancelled", "the refresh has ended")
        assert zk.living == [old]
