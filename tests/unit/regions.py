"""Stacks in two regions without servers: their buckets are in memory, and they share a copy bucket."""

import struct
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab.stream import BACKUPS_PREFIX, STREAMS_PREFIX, MemoryBucket, make_node_backups
from tests.unit.backups import make_manifest
from tests.unit.streams import EMPTY_MANIFEST_FIELDS, START_TIME
from zkboot.aws import backup_locations
from zkboot.backup import moved_marker
from zkboot.backup.backup_location import BackupLocation
from zkboot.backup.manifest import (
    MANIFEST_SUFFIX,
    TARBALL_SUFFIX,
    VERIFIED_SUFFIX,
    backup_name_at,
    serialize_manifest,
)
from zkboot.backup.repository import BackupRepository
from zkboot.backup.store import ReadOnlyStore
from zkboot.errors import AccessDenied, UnknownFact
from zkboot.model import (
    ClusterIdentity,
    ClusterScope,
    Configuration,
    DiskData,
    GenerationOrigin,
    Report,
    ReportedState,
    Server,
)
from zkboot.restore import planning, plans
from zkboot.settings.keys import Aws, Backup, Node, Settings
from zkboot.stream import segments
from zkboot.stream.buckets import BackupBuckets
from zkboot.zookeeper.file_formats import data_files, transactions

OWN = ClusterIdentity("c", 2)
END = 5 << 32


def voters(version: int, *ids: int) -> Configuration:
    return Configuration(version, tuple(Server(number, f"10.0.0.{number}") for number in ids))


def last(number: int, zxid: int, committed: Configuration, pending: Configuration | None = None) -> Report:
    data = DiskData(5, 5, END + zxid, committed, pending)
    return Report(
        f"i-{number}",
        f"10.0.0.{number}",
        ReportedState.STOPPED,
        OWN,
        number,
        1,
        data,
        (),
        ids=data.server_ids,
        is_shutdown_report=True,
    )


class Away:
    def _refuse(self, *_: object) -> None:
        raise UnknownFact("timeout")

    get = list = put = _refuse


class Site:
    """A stack whose cluster is `own`, and which has these copies."""

    def __init__(self, own: str, copies: Any, folder: Path) -> None:
        node = Node(state_dir=f"{folder}/{own}", data_dir=f"{folder}/data", data_log_dir=f"{folder}/data")
        self.own, self.first = own, MemoryBucket()
        self.settings = Settings(
            "test", Aws("b"), node=node, backup=Backup(prefix=BACKUPS_PREFIX, bucket="b", copy_bucket="copies")
        )
        self.backups = make_node_backups(self.first, self.settings, copies)
        self.buckets = BackupBuckets.from_settings(self.settings, self.first, copies)
        store = SimpleNamespace(get=lambda key: None, get_secret=lambda name: None)
        self.world: Any = SimpleNamespace(store=store, backups=self.backups)
        scope = ClusterScope("1", "eu-west-1" if own == OWN.cluster_id else "eu-central-1", "vpc-1", "zkboot-test")
        self.record: Any = SimpleNamespace(cluster_id=own, scope=scope, generation=3, source="", origin=None, created=())

    @property
    def warning(self) -> str:
        return self.backups.describe_move(self.own)

    def restored(self, name: str, began: float) -> None:
        """Its seed has restored that backup from the copies, and a majority has served since."""
        self.record.source, self.record.origin = f"s3://copies/{BACKUPS_PREFIX}{name}", GenerationOrigin(began, 0x10, parent=0)
        self.record.created = (3,)


def ran(bucket: MemoryBucket, identity: ClusterIdentity, until: float, epoch: int = 5, region: str = "eu-west-1") -> str:
    """That cluster has made a backup and sent a segment. Returns the backup's name."""
    name, zxid = backup_name_at(until), (epoch << 32) + 7
    whose = {
        "cluster": "test",
        "cluster_id": identity.cluster_id,
        "generation": identity.generation,
        "epoch": epoch,
        "region": region,
    }
    bucket.put(
        f"{BACKUPS_PREFIX}{name}{MANIFEST_SUFFIX}",
        serialize_manifest(make_manifest({**EMPTY_MANIFEST_FIELDS, "last": zxid})._replace(name=name, **whose)),
    )
    for key in (f"{BACKUPS_PREFIX}{name}{TARBALL_SUFFIX}", f"{BACKUPS_PREFIX}{name}{VERIFIED_SUFFIX}"):
        bucket.put(key, b"")
    bucket.put(key := segments.build_segment_key(STREAMS_PREFIX, identity, zxid, zxid, 1), segments.encode_segment(()))
    bucket.written[key] = until
    return name


def marked(bucket: MemoryBucket) -> set[str]:
    return {
        key.removeprefix(BACKUPS_PREFIX).removesuffix(moved_marker.MOVED_SUFFIX)
        for key in bucket.objects
        if key.endswith(moved_marker.MOVED_SUFFIX)
    }


def switch_stream_off(bucket: MemoryBucket, keep_until: float = 0.0) -> None:
    bucket.delete_all([key for key, written in bucket.written.items() if key.startswith(STREAMS_PREFIX) and written > keep_until])


def deny() -> Any:
    raise AccessDenied("s3:ListBucket: AccessDenied")


def send(bucket: MemoryBucket, zxid: int, kind: int) -> None:
    """Add one transaction of that kind to the stream."""
    record = data_files.encode_record(
        transactions.TXN_HEADER_STRUCT.pack(1, 1, zxid, START_TIME * 1000, kind) + struct.pack(">i", 0)
    )
    bucket.put(segments.build_segment_key(STREAMS_PREFIX, OWN, zxid - 1, zxid, 1), segments.encode_segment([record]))


def choose_from(copies: MemoryBucket, site: Site, planned: bool = False, as_of: int | None = None) -> plans.RestorePlan:
    there = BackupRepository(ReadOnlyStore(copies), BackupLocation("copies", BACKUPS_PREFIX, as_of))
    return planning.plan_restore(
        site.world,
        there,
        site.settings,
        plans.RestoreRequest(None, None, True, source_cluster_id="c", planned_move=planned),
        print,
    )


def make_copy_bucket(monkeypatch: pytest.MonkeyPatch) -> MemoryBucket:
    bucket = MemoryBucket()
    monkeypatch.setattr(
        backup_locations, "open_read_only_repository", lambda settings, place: BackupRepository(ReadOnlyStore(bucket), place)
    )
    return bucket
