"""`zkboot plan` says what the next turn does, and writes nothing. `plan_check.py` checks the rest in every turn."""

from typing import Any

import pytest

from tests.lab.sim.backups import NodeBackups
from tests.lab.sim.director import Director
from zkboot.errors import EXIT_HALTED
from zkboot.loop import cycle_commands, pause
from zkboot.loop.cycle import log_nothing, plan_cycle, run_cycle
from zkboot.model import Action, ReportedState
from zkboot.restore.seed_files import SeedDiskTooSmall


@pytest.mark.parametrize("paused", [False, True], ids=["", "paused"])
@pytest.mark.parametrize(
    ("disk", "action", "said"),
    [
        ("whole", Action.START, "started server"),
        ("torn", Action.REPAIR_LOG, "it is mended"),
        ("damaged", Action.QUARANTINE, "(log.1: checksum): its data is moved into quarantine in /var/lib/zookeeper/archive"),
    ],
)
def test_all_servers_are_stopped(directed: Director, paused: bool, disk: str, action: Action, said: str) -> None:
    node, *_ = nodes = directed.grow(3)
    if paused:
        pause.begin_pause(node.world, "c", 3600)
    for each in nodes:
        directed.sim.ensemble.end(each.address, silent=False)
    node.files.damaged, node.files.torn = disk != "whole", disk == "torn"

    def stored() -> str:
        return repr((vars(node.files), directed.sim.bucket.list("")))

    before, planned = stored(), plan_cycle(node.world, node.settings)
    assert stored() == before
    made = run_cycle(node.world, node.settings)
    assert planned.decision == made.decision and made.decision.action is (Action.WAIT if paused else action)
    assert all(said in one.message and one.message.startswith("paused until") == paused for one in (planned, made))
    changed = node.process() is not None or node.files.damaged != (disk != "whole")
    assert changed != paused


def test_a_halt_has_one_choice_a_line_for_the_operator_and_one_line_in_the_log(directed: Director) -> None:
    (node,) = directed.grow(1)
    directed.sim.backups.make(node)
    directed.sim.ensemble.end(node.address, silent=False)
    node.wipe()
    directed.wait(lambda: node.said.startswith("halted"), "a halt")
    head, *choices = plan_cycle(node.world, node.settings).message.splitlines()
    assert head.endswith("must choose:") and [line.split()[2] for line in choices] == ["restore", "create"]
    assert "\n" not in node.said


def test_a_halt_without_a_backup_names_a_former_location_before_the_empty_tree(directed: Director) -> None:
    (node,) = directed.grow(1)
    directed.sim.ensemble.end(node.address, silent=False)
    node.wipe()
    directed.wait(lambda: node.said.startswith("halted"), "a halt")
    former_location, empty_tree = plan_cycle(node.world, node.settings).decision.choices
    assert "read_backups" in former_location and "`zkboot restore --from " in former_location
    assert "`zkboot create --accept-data-loss`" in empty_tree


def test_a_restore_that_does_not_fit_is_a_halt(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    (old,) = directed.grow(1)
    directed.back_up()
    unpack, room, meanwhile = NodeBackups.download_to_quarantine, list[bool](), list[bool]()

    def if_it_fits(self: NodeBackups, *arguments: Any) -> None:
        if not room:
            raise SeedDiskTooSmall("halted: it needs 9 GiB")
        *_, tell, _ = arguments
        tell("restoring")
        meanwhile.append("halted" in node.files.notes)
        unpack(self, *arguments)

    monkeypatch.setattr(NodeBackups, "download_to_quarantine", if_it_fits)
    directed.terminate(old)
    node = directed.launch_another(1)
    directed.wait(lambda: node.said.startswith("halted: it needs"), "a halt")
    planned = plan_cycle(node.world, node.settings)
    assert planned.exit_code == EXIT_HALTED and planned.message.startswith("halted: it needs 9 GiB")
    room.append(True)
    directed.assert_recovers()
    assert meanwhile == [False] and plan_cycle(node.world, node.settings).decision.action is Action.HEALTHY


def test_wait_reports_a_damaged_disk_and_starts_nothing(directed: Director) -> None:
    (node,) = directed.grow(1)
    directed.sim.ensemble.end(node.address, silent=False)
    node.files.damaged, codes = True, list[int]()
    directed.sim.command(
        node, "wait", lambda: codes.append(cycle_commands.wait_for_instances(node.world, node.settings, log_nothing))
    )
    directed.wait(lambda: codes, "its end")
    seen = plan_cycle(node.world, node.settings).observation
    assert seen is not None and isinstance(seen.reports, dict)
    assert seen.reports[node.id].holds is ReportedState.STOPPED and node.process() is None
