"""The end of each schedule: all members are terminated in order, and their successors must serve every write by themselves.

The other checks look at the ensemble that serves, while a recovery depends on the bucket.
"""

from random import Random

from tests.lab.sim import backups
from tests.lab.sim.files import client_writes
from tests.lab.sim.simulation import Simulation
from zkboot.backup.manifest import DAMAGED_SUFFIX
from zkboot.backup.repository import BackupRepository
from zkboot.restore import stream_continuity
from zkboot.stream.search import UPLOAD_GRACE_SECONDS

LAST_TERMINATION = "last termination"  # the name of this part of a schedule
SCALED_TO_ZERO_SHARE = 0.25  # in the other schedules, EC2 terminates the instances, and no lifecycle hook runs
RECOVERY_SECONDS = 300.0


def make_due_backup(sim: Simulation) -> None:
    """Make the backup that is due on a real node: a generation's first, or the one after a gap that zkboot sees."""
    made = sim.backups
    for name in sorted(made.damaged - made.found):  # the verifier has read them back by now
        made.objects.put(f"{made.prefix}{name}{DAMAGED_SUFFIX}", b"{}")
    if not _does_stream_continue_backup(sim) and (leader := sim.leader()):
        made.make(sim.nodes[leader.name])


def _does_stream_continue_backup(sim: Simulation) -> bool:
    newest, record = sim.backups.newest_undamaged(), sim.ledger.record
    if not (newest and record and newest.about.identity.generation == record.generation and sim.backups.stream.arrived):
        return False
    sim.run(UPLOAD_GRACE_SECONDS + 5)  # until then, zkboot expects another member to close a gap
    repository = BackupRepository.from_settings(sim.backups.objects, sim.settings)
    return not stream_continuity.has_gap_after(repository, repository.read_manifest(newest.about.name), 0)


def terminate_all_and_judge(sim: Simulation, seed: int) -> None:
    """Terminate a healthy group in order, with the default settings. Nobody helps the successors."""
    random, size, members, leader = Random(f"last termination {seed}"), sim.fleet.desired, sim.living(), sim.leader()
    assert leader is not None
    sim.require_lossless()
    backups.allow_auto_restore(sim)
    sim.fleet.orderly = sim.shut_down
    sim.run(random.uniform(0.5, 3))  # for writes that only the members have
    served, acknowledged_before = client_writes(leader.files.log or []), set(sim.ledger.acknowledged)
    sim.tell("--- all members are terminated in order")
    sim.never_booting = {node.id for node in members}
    if random.random() < SCALED_TO_ZERO_SHARE:
        sim.scale(0)
        sim.run(RECOVERY_SECONDS, lambda: not sim.living())
        sim.scale(size)
    else:
        for node in members:
            sim.fleet.terminate(node.machine)

    def does_successor_lead() -> bool:
        return all(node.gone for node in members) and sim.ledger.last_outage_at < sim.now - 2 * sim.tick and bool(sim.leader())

    if not sim.run(RECOVERY_SECONDS, does_successor_lead):
        messages = "\n    ".join(f"{node.id} ({node.machine.lifecycle}): {node.said}" for node in sim.living())
        sim.ledger.broken(f"after an orderly termination of all members, no successor serves:\n    {messages}")
        return
    successor, record = sim.leader(), sim.ledger.record
    assert successor is not None and record is not None
    expected = (served & acknowledged_before) | (sim.ledger.acknowledged.keys() - acknowledged_before)
    if lost := sorted(expected - client_writes(successor.files.log or [])):
        sim.ledger.broken(f"after an orderly termination of all members, the successors lack writes: {lost[:5]}")
    elif not (record.origin and record.origin.whole):
        sim.ledger.broken("after an orderly termination of all members, the successors have ended all sessions")
