"""No recovery chooses between the two pasts of a forked generation, or calls either of them lossless."""

import pytest

from tests.lab.sim import backups
from tests.lab.sim.director import Director
from tests.lab.sim.printed_steps import parse_steps
from zkboot.backup.backup_location import stream_prefix_for
from zkboot.loop.cycle import plan_cycle
from zkboot.model import BackupSummary, ClusterIdentity
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.data_loss import backup_is_lossless
from zkboot.stream import fork_markers


@pytest.mark.parametrize("require_lossless", [True, False])
@pytest.mark.parametrize("survivor_count, command", [(0, "restore"), (1, "restore"), (1, "reseed")])
def test_a_recovery_that_would_count_as_lossless_waits_for_the_operator(
    directed: Director, monkeypatch: pytest.MonkeyPatch, require_lossless: bool, survivor_count: int, command: str
) -> None:
    sim = directed.sim
    sim.require_lossless(require_lossless)
    nodes = directed.grow(3)
    directed.back_up()
    directed.run(5)
    holds = [directed.hold(node, "report") for node in nodes[:survivor_count]]
    sim.fleet.orderly = sim.shut_down
    directed.terminate(*nodes[survivor_count:])
    directed.wait(lambda: not any(node.up for node in nodes[survivor_count:]), "the shutdowns")
    monkeypatch.setattr(backups, "require_no_fork_marker", lambda key, body: None)
    identity = ClusterIdentity(directed.record().cluster_id, 1)
    sim.backups.objects.put(fork_markers.build_marker_key(stream_prefix_for(sim.backups.prefix), identity), b"")
    sim.fleet.frozen = False
    directed.release(*holds)

    directed.wait(lambda: sim.living() and all("two pasts" in node.said for node in sim.living()), "the halt")
    node = sim.living()[0]
    assert {step.verb for step in parse_steps(node.said)} == {"restore", *["reseed"] * survivor_count}
    seen = plan_cycle(node.world, node.settings).observation
    assert seen is not None and isinstance(seen.backup, BackupSummary)
    assert not backup_is_lossless(ClusterView(seen), seen.backup), "the question of `restore` would promise that"
    sim.run_operator_command(node, command, source=sim.backups.prefix + seen.backup.source_name if command == "restore" else "")
    directed.wait(lambda: directed.record().generation == 2 and sim.settled(), "the next generation", 300)
    origin = directed.record().origin
    assert origin is not None and not origin.whole
    assert origin.parent == (1 if command == "restore" else 0), "the stream does not lead to the members' data"
