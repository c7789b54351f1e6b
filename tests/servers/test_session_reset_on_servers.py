"""After history went back, a real server ends the sessions of its clients, and gives no sequence number twice."""

import shutil
import time
from pathlib import Path

import pytest
from kazoo.client import KazooClient, KazooState

from tests.lab.servers import IDENTITY, PASSWORD, Machine, open_machines, wait_for
from tests.lab.stream import (
    BACKUPS_PREFIX,
    MAX_ENTRY_BYTES,
    MemoryBucket,
    back_up_data_dir,
    make_node_backups,
    read_log_entries,
    upload_segments,
)
from tests.servers.backup.ensemble import client
from zkboot.backup.repository import BackupRepository
from zkboot.model import Configuration, DiskState, Mode
from zkboot.restore import drill
from zkboot.settings.keys import Backup
from zkboot.subtree import live_znodes
from zkboot.subtree.diff import THROWAWAY_CHILD, PlannedChange
from zkboot.zookeeper.data import session_reset
from zkboot.zookeeper.file_formats.transactions import TTL_OWNER_FLAG
from zkboot.zookeeper.protocol import client_session

pytestmark = pytest.mark.slow
UNUSUAL = {"snapshot.compression.method": "gz", "localSessionsEnabled": "true", "localSessionsUpgradingEnabled": "true"}


def build(machine: Machine, generation: int, skip: bool = True) -> str:
    """Build the seed of a generation from the machine's data. Returns the log message."""
    epoch, identity = (generation - 1) * (session_reset.EPOCHS_PER_GENERATION + 9), IDENTITY._replace(generation=generation)
    said = []
    for _ in range(2):  # as after a crash
        machine.disk.build_seed_from_own_data(identity, 1, Configuration(epoch << 32, (machine.line(),)), epoch)
        said.append(session_reset.write_reset_log(machine.settings.node, MAX_ENTRY_BYTES, epoch, time.time(), skip))
    assert not said[1] and machine.disk.inspect().state is DiskState.DATA
    return said[0]


def lead(machine: Machine) -> None:
    machine.disk.mark_commit_point_passed()
    machine.start()
    machine.wait_for(Mode.LEADER)


def draw(zk: KazooClient, parent: str) -> int:
    zk.delete(name := zk.create(f"{parent}/n-", sequence=True, makepath=True))
    return int(name[-10:])


@pytest.mark.parametrize("extra", [{}, pytest.param(UNUSUAL, marks=pytest.mark.long)], ids=["usual", "unusual"])
def test_clients_are_told_and_numbers_go_on(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, extra: dict[str, str]) -> None:
    monkeypatch.setattr(session_reset, "SEQUENCE_SKIP_PER_GENERATION", 10)
    monkeypatch.setattr(session_reset, "MAX_MULTI_BYTES", 200)
    bucket, states = MemoryBucket(), list[str]()
    with open_machines(tmp_path, 1, snap_count=20, extra={"extendedTypesEnabled": "true", **extra}) as (machine,):
        machine.create()
        settings = machine.settings._replace(backup=Backup(prefix=BACKUPS_PREFIX, bucket="bucket"))
        with client_session.open_session(machine.address, 2181, 15, PASSWORD) as session:
            live_znodes.commit_transaction(
                session,
                [
                    PlannedChange(
                        "/ttl",
                        THROWAWAY_CHILD._replace(stat=THROWAWAY_CHILD.stat._replace(ephemeral_owner=TTL_OWNER_FLAG + 10**7)),
                        None,
                    )
                ],
            )

        def go_back(generation: int, forget: bool) -> None:
            machine.kill()
            machine.disk.quarantine_data()
            if forget:
                shutil.rmtree(machine.data.parent / "archive")
            make_node_backups(bucket, settings).download_to_quarantine(
                BACKUPS_PREFIX + base.name, f"restore-{generation}", IDENTITY, 1, print, int
            )
            machine.disk.move_back_from_quarantine(f"restore-{generation}")
            assert "with 31 ephemeral znodes" in build(machine, generation)
            lead(machine)

        with client(machine) as holder:
            holder.add_listener(states.append)
            for number in range(30):  # some are in a snapshot, some in the log
                holder.create(f"/members/{number}", ephemeral=True, makepath=True)
            holder.create("/later")
            released, drawn = holder.Lock("/released"), [draw(holder, "/ids")]
            released.acquire()
            base = back_up_data_dir(bucket, machine.data)
            released.release()
            drawn.append(draw(holder, "/ids"))
            go_back(2, forget=True)
            wait_for("the end of the session", lambda: KazooState.LOST in states)
        with client(machine) as zk:
            assert zk.Lock("/released").acquire(blocking=False) and zk.exists("/ttl")
            assert not zk.get_children("/members") and not zk.get_children("/ids")
            drawn.append(draw(zk, "/ids"))
        go_back(3, forget=True)  # the same moment once more
        with client(machine) as zk:
            drawn += [draw(zk, "/ids") for _ in range(50)]  # more than are skipped
            later = [draw(zk, "/later")]
        go_back(4, forget=False)
        with client(machine) as zk:
            drawn.append(draw(zk, "/ids"))
            later.append(draw(zk, "/later"))
        assert drawn == sorted(set(drawn)) and later[0] < later[1]
        upload_segments(bucket, read_log_entries(machine.data, base.last), base.last, identity=IDENTITY._replace(generation=4))
        drill.run_drill(BackupRepository.from_settings(bucket, settings), settings, base, "a test", states.append)
        assert "transactions of the stream" in states[-1] and "as the ensemble's was" in states[-1]


@pytest.mark.long
def test_seeds_that_die_before_they_start_and_counters_that_stay(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with open_machines(tmp_path, 2) as (machine, other):
        machine.create()
        with client(machine) as zk:
            zk.create("/own", ephemeral=True)
            assert [draw(zk, "/full") for _ in range(9)][-1] == 8 and draw(zk, "/ids") == 0
            machine.kill()
        (machine.data / "version-2/log.1000000ff").touch()  # a power cut came before its first byte
        assert "skipped" not in build(machine, 2, skip=False)
        monkeypatch.setattr(session_reset, "MAX_SEQUENCE_COUNTER", session_reset.SEQUENCE_SKIP_PER_GENERATION + 8)
        assert "may repeat, first /full" in build(machine, 3)
        lead(machine)
        other.join(machine)
        with client(other) as zk:
            assert (draw(zk, "/full"), draw(zk, "/ids"), zk.exists("/own")) == (
                9,
                session_reset.SEQUENCE_SKIP_PER_GENERATION + 1,
                None,
            )
        assert "mismatch" not in machine.log() + other.log()
