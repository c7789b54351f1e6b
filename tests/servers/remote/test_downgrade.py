"""The downgrade of docs/operations.md, with the former release's members and CLI. tests/terraform has the module's step."""

import shlex
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.lab import laptop
from tests.lab.former_release import unpack_former_node
from tests.lab.machines import CHECKOUT
from tests.lab.manual import code_lines, read_section
from tests.lab.programs import run_program
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_generation_created, assert_no_write_lost, replace_all_machines
from tests.lab.settings import LONG_TIMEOUTS, deep_merge

FORMER_RELEASE = "12efa659"  # 0.21.0
STEPS = read_section(CHECKOUT / "docs/operations.md", "go-back-to-the-former-release")
SETTINGS = deep_merge(LONG_TIMEOUTS, {"aws": {"log_group": laptop.LOG_GROUP}})


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_members_and_cli_go_back_while_a_client_writes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    former_node = unpack_former_node(FORMER_RELEASE, tmp_path)
    installed = CHECKOUT
    with laptop.open_stack_region() as region, laptop.ship_metrics_to_log_group(region) as journal, ExitStack() as stack:
        laptop.SsmAgents(region, monkeypatch)
        zk = region.cluster(3, settings=SETTINGS, environment=lambda index: {"ZKBOOT_LAB_JOURNAL": journal})
        zk.wait_until(lambda: zk.in_service(3), "it serves", LONG_TIMEOUT_SECONDS)
        stack.enter_context(region.signed_in("rescuer"))
        for program, *words in map(shlex.split, code_lines(STEPS, "sh")):
            if program == "zkboot":
                done = run_program(sys.executable, "-m", "zkboot", *words, cwd=installed, timeout=LONG_TIMEOUT_SECONDS)
                assert done.returncode == 0, (words, done.stdout)
            elif program == "uv":
                installed = tmp_path
            elif "apply" in words and zk.plan.command != former_node:
                zk.plan = zk.plan._replace(command=former_node)
                with assert_no_write_lost(zk):
                    replace_all_machines(zk, SETTINGS)
        assert (installed, zk.plan.command) == (tmp_path, former_node)
        assert_generation_created(zk, 1)
