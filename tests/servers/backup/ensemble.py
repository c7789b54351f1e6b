"""Real servers beside a lab region. A node of the region backs them up."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient

from tests.lab.aws import BUCKET, CLUSTER, AwsNode
from tests.lab.servers import IDENTITY, PASSWORD, TIMEOUT_SECONDS, Machine
from tests.lab.stream import read_catalogue
from zkboot.aws import backup_locations
from zkboot.aws.backup_bucket import S3BackupStore
from zkboot.aws.s3_store import S3Store
from zkboot.backup import catalogue
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.host.clock import SystemClock
from zkboot.restore import backup_verifier
from zkboot.restore.node_backups import NodeBackups
from zkboot.settings.keys import Backup, Settings
from zkboot.stream.buckets import BackupBuckets
from zkboot.upkeep import tasks
from zkboot.world import World
from zkboot.zookeeper.data import folder_contents

PREFIX = f"backups/{CLUSTER}/"


class BackupNode:
    """A real server that belongs to a node of the region. The class combines the settings of both, and collects the log lines."""

    def __init__(self, aws: AwsNode, machine: Machine, **backup: Any) -> None:
        self.machine = machine
        self.settings: Settings = machine.settings._replace(
            cluster=CLUSTER, aws=aws.settings.aws, backup=Backup(prefix=PREFIX, bucket=BUCKET, **backup)
        )
        self.store = S3BackupStore(self.settings)
        self.second = S3BackupStore.for_copy_bucket(self.settings)
        self.said: list[str] = []
        store, tasks = (
            S3Store(self.settings),
            NodeBackups(backup_locations.open_cluster_buckets(self.settings, fail_fast=True), self.settings, self.copy),
        )
        self.world = World(store, aws.autoscaling, aws.metadata, machine.server, machine.disk, SystemClock(), tasks)
        self._admin = aws.region.client("s3")

    @property
    def buckets(self) -> BackupBuckets:
        return BackupBuckets.from_settings(self.settings, self.store, self.second)

    def copy(self, tell: Callable[[str], None]) -> None:
        tasks.run_manual_backup(self.world, BackupBuckets(self.buckets.primary), self.settings, tell)

    def typed(self) -> None:
        tasks.run_manual_backup(self.world, self.buckets, self.settings, self.said.append)

    def scheduled(self) -> None:
        tasks.run_scheduled_backup(self.world, self.buckets, self.settings, self.said.append)

    def verify(self, manifest: Manifest) -> None:
        backup_verifier.verify_and_mark_backup(
            BackupRepository.from_settings(self.store, self.settings), manifest, "a test", self.said.append
        )

    def listed(self) -> catalogue.Catalogue:
        return read_catalogue(self.store, PREFIX)

    def newest(self) -> Manifest:
        """Return the manifest of the newest backup."""
        newest = self.listed().newest_undamaged
        assert newest is not None, self.said
        return catalogue.load_manifest(self.store, PREFIX, newest.name)

    # What an administrator sees and does

    def keys(self) -> set[str]:
        listed = self._admin.list_objects_v2(Bucket=BUCKET, Prefix=PREFIX).get("Contents", ())
        return {entry["Key"].removeprefix(PREFIX) for entry in listed}

    def unfinished(self) -> list[str]:
        """Return the uploads that were begun and neither completed nor aborted."""
        return [upload["Key"] for upload in self._admin.list_multipart_uploads(Bucket=BUCKET).get("Uploads", ())]

    def get(self, name: str) -> bytes:
        return bytes(self._admin.get_object(Bucket=BUCKET, Key=PREFIX + name)["Body"].read())

    def put(self, name: str, body: bytes) -> None:
        self._admin.put_object(Bucket=BUCKET, Key=PREFIX + name, Body=body)

    def remove(self, *names: str) -> None:
        for name in names:
            self._admin.delete_object(Bucket=BUCKET, Key=PREFIX + name)

    def remove_all(self) -> None:
        self.remove(*self.keys())

    def remove_record(self) -> None:
        self._admin.delete_object(Bucket=BUCKET, Key=f"control/{CLUSTER}/record.json")


def write_identity_znode(machine: Machine) -> None:
    """Write the identity znode, by which zkboot recognises an ensemble."""
    machine.server.write_identity_znode(machine.address, PASSWORD, IDENTITY)


@contextmanager
def client(machine: Machine, session: float = 10) -> Iterator[KazooClient]:
    """Connect a client. `session` is the session timeout in seconds."""
    zk = KazooClient(f"{machine.address}:2181", timeout=session)
    zk.start(TIMEOUT_SECONDS)
    try:
        yield zk
    finally:
        zk.stop()
        zk.close()


def read_data_dir(data_dir: Path, log_dir: Path | None = None) -> folder_contents.FolderContents:
    """Return the data that a server would load from these folders."""
    return folder_contents.DataFolderReader(str(data_dir), str(log_dir or data_dir), 2 << 20).read_contents()


class BackgroundWriter:
    """A client that writes through one server until it ends. `acknowledged` holds the names of the acknowledged znodes."""

    def __init__(self, machine: Machine) -> None:
        self.acknowledged: list[str] = []
        self._ended = threading.Event()
        self._machine = machine
        self._thread = threading.Thread(target=self._run, daemon=True)

    def _run(self) -> None:
        with client(self._machine) as zk:
            while not self._ended.is_set():
                self.acknowledged.append(zk.create("/w-", b"x" * 500, sequence=True).lstrip("/"))

    def __enter__(self) -> "BackgroundWriter":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self._thread.join(20)
