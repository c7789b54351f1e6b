"""A member without a server, with real files and with buckets in memory."""

import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab.stream import BACKUPS_PREFIX
from tests.lab.zk_data import write_epochs, write_snapshot
from tests.unit import jute
from tests.unit.backups import make_quorum
from tests.unit.stand_ins import ControlStore, TimedBucket
from zkboot.backup import age_file
from zkboot.loop import quorum_discovery
from zkboot.model import ClusterIdentity, ClusterScope, LocalNode, ProbeResult, Quorum
from zkboot.node_protocols import NO_ACL_SEARCH
from zkboot.settings.keys import Aws, Backup, Node, Settings
from zkboot.stream.buckets import BackupBuckets
from zkboot.upkeep import lease
from zkboot.zookeeper.data.generation_file import GenerationFile

E1, DAY = 1 << 32, 86_400
OWN = ClusterIdentity("c", 1)
LEASE = lease.lease_key("test")


class Member:
    """Server 1, a follower whose turn it is to make backups."""

    def __init__(self, root: Path) -> None:
        folders = {f"{name}_dir": f"{root}/{name}" for name in ("conf", "data", "state", "run")}
        node = Node(data_log_dir=f"{root}/data", volume="", **folders)
        self.settings = Settings("test", Aws("b"), node, backup=Backup(prefix=BACKUPS_PREFIX, bucket="b"))
        self.folder = root / "data/version-2"
        self.bucket, self.copy, self.control = TimedBucket(jute.START_TIME), TimedBucket(jute.START_TIME), ControlStore()
        self.quorum: Quorum | None = make_quorum(leader=3)
        self.running, self.stops, self.waited, self.writes = True, 0, 0.0, 0
        self.said: list[str] = []
        self.pulses: dict[str, ProbeResult] = {}  # by address
        me = LocalNode("i-1", "10.0.0.1", "a", ClusterScope("1", "eu-west-1", "vpc", "group"))
        self.world: Any = SimpleNamespace(
            store=self.control,
            metadata=SimpleNamespace(get_instance_identity=lambda: me, is_terminating=lambda: False),
            server=SimpleNamespace(
                query_stats=lambda addresses: {},
                inspect_process=lambda: self,
                stop=self.stop,
                start=self.start,
                probe_health=self.pulses.get,
            ),
            clock=SimpleNamespace(monotonic=lambda: self.waited, sleep=self.sleep),
            acls=NO_ACL_SEARCH,
            disk=SimpleNamespace(prepare_snapshots_for_start=lambda: None),
            backups=SimpleNamespace(describe_move=lambda cluster_id: ""),
        )
        write_snapshot(self.folder, E1)
        write_epochs(self.folder, 1, 1)
        GenerationFile(OWN, 1, seeded=False).write(node.data_dir)

    def stop(self) -> None:
        self.running, self.stops = False, self.stops + 1

    def start(self) -> None:
        self.running = True

    def sleep(self, seconds: float) -> None:
        self.waited += 60
        assert self.waited < DAY, "it waits forever"

    def configure(self, **backup: Any) -> None:
        self.settings = self.settings._replace(backup=self.settings.backup._replace(**backup))

    def write(self) -> None:
        self.writes += 1
        jute.write_log(self.folder, E1 + self.writes, jute.set_data("/made", b"new"))

    @property
    def buckets(self) -> BackupBuckets:
        return BackupBuckets.from_settings(self.settings, self.bucket, self.copy if self.settings.backup.copy_bucket else None)

    def run(self, task: Any, seconds_later: float = 1) -> list[int]:
        """Run a task, and return the number of writes in each verified backup, oldest first."""
        self.bucket.now = self.copy.now = self.bucket.now + seconds_later
        task(self.world, self.buckets, self.settings, self.said.append)
        first = self.buckets.primary
        return [first.read_manifest(entry.name).last - E1 for entry in first.list_backups().entries if entry.is_restorable]

    def delete_marks(self, ending: str) -> None:
        self.bucket.delete_all([key for key in self.bucket.objects if key.endswith(ending)])

    @property
    def known_gap(self) -> str | None:
        known = age_file.read_newest_backup(self.settings.node.state_dir)
        assert known is not None
        return known.gap


def make_member(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Member:
    made = Member(tmp_path)
    monkeypatch.setattr(quorum_discovery, "find_quorum", lambda *_: (made.quorum, None))
    monkeypatch.setattr(os, "fsync", lambda _: None)
    return made
