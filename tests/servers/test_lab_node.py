"""The program of a lab machine: zkboot itself, with a moved clock and interrupted steps."""

import json
import os
import select
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab import forked
from tests.lab.machine import Init
from tests.lab.machines import CHECKOUT

STEPS = """
from tests.lab.node import install_step_faults
install_step_faults()
from zkboot.steps import step
with step("claim"):
    print("claimed", flush=True)
print("on", flush=True)
"""


def run(program: str, root: Path, order: str = "", later: str = "") -> subprocess.CompletedProcess[str]:
    """Run a program on the machine with this root folder. `later` is an order that the machine gets while the program runs."""
    environment = os.environ | {"ZKBOOT_LAB_MACHINE": str(root), "ZKBOOT_LAB_STEP": order}
    (root / "environment.json").write_text(json.dumps({"ZKBOOT_LAB_STEP": later} if later else {}))
    return subprocess.run(
        [sys.executable, "-c", program], cwd=CHECKOUT, env=environment, capture_output=True, text=True, check=False
    )


def test_it_is_zkboot(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "tests.lab.node", "version"]
    environment = os.environ | {"ZKBOOT_LAB_MACHINE": str(tmp_path)}
    done = subprocess.run(command, cwd=CHECKOUT, env=environment, capture_output=True, text=True, check=True)
    plain = subprocess.run([sys.executable, "-m", "zkboot", "version"], cwd=CHECKOUT, capture_output=True, text=True, check=True)
    assert done.stdout == plain.stdout


def test_one_that_was_killed_before_the_init_heard_it_never_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "machine.json").write_text(json.dumps({"first_backup": 0}))
    init = Init(tmp_path)
    monkeypatch.setattr(init, "fork", lambda *_: pytest.fail("a zkboot is begun for nobody"))
    with init.serve() as asking:
        environment = os.environ | {"ZKBOOT_LAB_INIT": str(os.getpid())}
        with subprocess.Popen([sys.executable, "-IS", forked.__file__, "recover"], env=environment) as typed:
            assert select.select([asking], [], [], 60)[0], "it asks"
            typed.kill()
        init.answer(asking)
    assert not init.asked


def test_a_step_is_interrupted_once_before_or_after_it(tmp_path: Path) -> None:
    first, second = (run(STEPS, tmp_path, "before:claim:kill") for _ in range(2))
    assert (first.returncode, first.stdout) == (-signal.SIGKILL, "")
    assert (second.returncode, second.stdout) == (0, "claimed\non\n")
    after = run(STEPS, tmp_path, "after:claim:exit")
    assert (after.returncode, after.stdout) == (1, "claimed\n")


def test_whoever_runs_has_the_newest_orders(tmp_path: Path) -> None:
    assert run(STEPS, tmp_path, "before:claim:exit", later="after:claim:exit").stdout == "claimed\n"


def test_other_steps_pass(tmp_path: Path) -> None:
    assert run(STEPS, tmp_path, "before:reconfigure:kill").stdout == "claimed\non\n"


def test_zkboots_clock_is_moved_also_if_it_was_imported_before(tmp_path: Path) -> None:
    program = """
import os, sys, time
os.environ.update(ZKBOOT_LAB_CLOCK_OFFSET="600", ZKBOOT_LAB_BOOT="boot-1")
sys.argv = ["zkboot", "version"]
from tests.lab import node
from zkboot.host.clock import SystemClock
node.main()
print(round(SystemClock().now() - time.time()), SystemClock().boot_id())
"""
    assert run(program, tmp_path).stdout.splitlines()[-1] == "600 boot-1"
