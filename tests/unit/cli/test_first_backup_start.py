"""After which cycles `bootstrap` and `recover` start the backup unit."""

import sys
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.lab.sample_cycle import RECORD, SERVING_OBSERVATION
from zkboot.cli import systemd_commands
from zkboot.cli.first_backup import make_first_backup_starter
from zkboot.loop import cycle_commands, quick_check
from zkboot.loop.cycle import CycleResult
from zkboot.model import Action, Decision, GenerationState, Mode, Observation, ServerProcess, Unknown
from zkboot.settings.keys import Aws, Backup, Node, Settings
from zkboot.upkeep import first_backup_request

SEED = SERVING_OBSERVATION._replace(server=ServerProcess(True, 100.0, Mode.LEADER))
START = "start --no-block zkboot-backup.service"


class Machine:
    """A machine whose systemctl only notes its arguments."""

    def __init__(self, root: Path) -> None:
        self.settings = Settings("demo", Aws("b"), Node(state_dir=str(root)))
        self.systemctl, self._calls = root / "systemctl", root / "calls"
        self.systemctl.write_text(f'#!/bin/sh\necho "$@" >>{self._calls}\n')
        self.systemctl.chmod(0o755)

    def run_command(self, *observations: Observation | None) -> list[str]:
        """Run one command whose cycles wait with these observations, and return its calls of systemctl."""
        self._calls.write_text("")
        after_cycle = make_first_backup_starter(self.settings)
        for observation in observations:
            after_cycle(CycleResult(observation, Decision(6, Action.WAIT, "waiting"), "waiting"))
        return self._calls.read_text().splitlines()

    def take_request(self) -> bool:
        return first_backup_request.take(self.settings.node.state_dir)


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    monkeypatch.setenv("PATH", str(tmp_path))
    return Machine(tmp_path)


def test_each_command_of_the_seed_starts_the_unit_once_until_it_has_taken_the_request(machine: Machine) -> None:
    assert machine.run_command(None, SEED, SEED) == [START]
    assert machine.run_command(SEED) == [START]
    assert machine.take_request()
    assert machine.run_command(SEED) == []
    assert not machine.take_request()


@pytest.mark.parametrize("command", [systemd_commands.bootstrap, systemd_commands.recover], ids=["bootstrap", "recover"])
def test_the_last_cycle_of_a_command_counts_even_if_it_is_not_logged(
    machine: Machine, monkeypatch: pytest.MonkeyPatch, command: Callable[[Namespace], int]
) -> None:
    results = [
        CycleResult(SEED._replace(quorum=None), Decision(5, Action.START, "starting"), "started"),
        CycleResult(SEED, Decision(6, Action.HEALTHY, "healthy"), "healthy"),
    ]
    world = SimpleNamespace(clock=SimpleNamespace(monotonic=float))
    monkeypatch.setattr(cycle_commands, "run_cycle", lambda *_: results.pop(0))
    monkeypatch.setattr(cycle_commands, "sleep_between_cycles", lambda *_: None)
    monkeypatch.setattr(sys, "argv", ["zkboot", *quick_check.TIMER_ARGV])
    monkeypatch.setattr(systemd_commands, "make_logger", lambda _: print)
    monkeypatch.setattr(systemd_commands, "run_loop_under_node_lock", lambda _, run, *__: run(world, machine.settings, print))
    assert command(Namespace()) == 0
    assert machine.take_request()


@pytest.mark.parametrize("change", [{"generation": RECORD.generation + 1}, {"cluster_id": "c2"}], ids=str)
def test_the_next_generation_gets_its_own_first_backup(machine: Machine, change: dict[str, object]) -> None:
    machine.run_command(SEED)
    assert machine.take_request()
    assert machine.run_command(SEED._replace(record=RECORD._replace(**change))) == [START]
    assert machine.take_request()


@pytest.mark.parametrize(
    "observation",
    [
        pytest.param(SEED._replace(record=RECORD._replace(seed="i-3")), id="another member is the seed"),
        pytest.param(SEED._replace(record=RECORD._replace(state=GenerationState.CREATING)), id="no majority serves yet"),
        pytest.param(SEED._replace(record=Unknown("no route")), id="the record is unknown"),
        pytest.param(SEED._replace(server=ServerProcess(True, 1.0, Mode.NONE)), id="its server does not serve"),
        pytest.param(SEED._replace(quorum=None), id="there is no quorum"),
    ],
)
def test_nothing_is_started_if(machine: Machine, observation: Observation) -> None:
    assert machine.run_command(observation) == []
    assert not machine.take_request()


def test_nothing_is_started_if_scheduled_backups_are_off(machine: Machine) -> None:
    machine.settings = machine.settings._replace(backup=Backup(interval=0))
    assert machine.run_command(SEED) == []
    assert not machine.take_request()


def test_without_systemd_the_request_waits_for_the_next_check(machine: Machine) -> None:
    machine.settings = machine.settings._replace(node=machine.settings.node._replace(service="process"))
    assert machine.run_command(SEED) == []
    assert machine.take_request()


def test_the_cycles_go_on_if_the_unit_cannot_be_started(machine: Machine) -> None:
    machine.systemctl.unlink()
    assert machine.run_command(SEED, SEED) == []


def test_the_cycles_go_on_if_the_request_cannot_be_written(machine: Machine) -> None:
    Path(machine.settings.node.state_dir, first_backup_request.OPEN_FILE).mkdir()
    assert machine.run_command(SEED, SEED) == []
