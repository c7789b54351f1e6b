"""A bucket in memory, with backups and segments made from the files of real servers."""

import random
import time
from collections.abc import Iterator, Sequence
from itertools import count
from pathlib import Path
from typing import Any

from tests.lab.servers import IDENTITY
from zkboot.backup import file_selection, tarball
from zkboot.backup import manifest as manifests
from zkboot.backup.backup_location import BackupLocation
from zkboot.backup.catalogue import Catalogue, catalogue_from_listing
from zkboot.backup.manifest import MANIFEST_SUFFIX, TARBALL_SUFFIX, VERIFIED_SUFFIX, Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.backup.store import ObjectListing, ObjectStore, Upload
from zkboot.errors import DamagedData, UnreadableObject
from zkboot.model import ClusterIdentity
from zkboot.restore.node_backups import NodeBackups
from zkboot.settings.keys import Settings
from zkboot.stream import fork_markers, segments
from zkboot.stream.buckets import BackupBuckets
from zkboot.stream.point_in_time import RestoreChain
from zkboot.zookeeper.file_formats import data_files, txnlog
from zkboot.zookeeper.file_formats.data_files import LogEntry

BACKUPS_PREFIX, STREAMS_PREFIX = "backups/test/", "streams/test/"
MAX_ENTRY_BYTES = 2 << 20


class MemoryBucket:
    """A bucket in memory that implements the store of the backups."""

    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}
        self.written: dict[str, float] = {}
        self.unreadable: set[str] = set()  # the keys of the objects whose KMS key is disabled

    def list(self, prefix: str, after: str = "") -> ObjectListing:
        return ObjectListing(
            {key: at for key, at in list(self.written.items()) if key.startswith(prefix) and key > after}, time.time()
        )

    def get(self, key: str) -> bytes | None:
        if key in self.unreadable:
            raise UnreadableObject(f"{key}: KMS.DisabledException", "enable the key")
        return self.objects.get(key)

    def put(self, key: str, body: bytes) -> None:
        self.objects[key], self.written[key] = body, time.time()

    def delete(self, key: str) -> None:
        self.objects.pop(key, None)
        self.written.pop(key, None)

    def delete_all(self, keys: Sequence[str]) -> None:
        for key in keys:
            self.delete(key)

    def read(self, key: str) -> Iterator[bytes]:
        if (body := self.get(key)) is None:
            raise DamagedData(f"{key} does not exist")
        yield body

    def upload(self, key: str, size: int) -> Upload:
        raise NotImplementedError

    def abort_unfinished(self, key: str) -> int:
        return 0


def make_repository(store: Any, prefix: str = BACKUPS_PREFIX, bucket: str = "b") -> BackupRepository:
    return BackupRepository(store, BackupLocation(bucket, prefix))


def make_node_backups(store: Any, settings: Settings, copy: Any = None) -> NodeBackups:
    return NodeBackups(BackupBuckets.from_settings(settings, store, copy), settings, lambda tell: None)


def back_up_data_dir(bucket: MemoryBucket, data: Path, identity: ClusterIdentity = IDENTITY) -> Manifest:
    """Make a verified backup of a server's data, while it may run."""
    began = time.time()
    taken = (
        name
        for second in count()
        if f"{BACKUPS_PREFIX}{(name := manifests.backup_name_at(began + second))}{MANIFEST_SUFFIX}" not in bucket.objects
    )
    name, body = next(taken), bytearray()
    folder = str(data / "version-2")
    with file_selection.open_consistent_files(file_selection.DataFolders(folder, folder, MAX_ENTRY_BYTES), 0) as surveyed:
        written = tarball.write_tarball(surveyed, began, MAX_ENTRY_BYTES, body.extend)
    manifest = Manifest(
        name=name,
        cluster="test",
        cluster_id=identity.cluster_id,
        generation=identity.generation,
        server_id=1,
        instance_id="i-1",
        mode="hot",
        had_quorum=True,
        epoch=written.last >> 32,
        extended_types=False,
        seconds=round(time.time() - began, 3),
        zkboot="test",
        zookeeper="",
        **written._asdict(),
    )
    bucket.put(f"{BACKUPS_PREFIX}{name}{TARBALL_SUFFIX}", bytes(body))
    bucket.put(f"{BACKUPS_PREFIX}{name}{MANIFEST_SUFFIX}", manifests.serialize_manifest(manifest))
    bucket.put(f"{BACKUPS_PREFIX}{name}{VERIFIED_SUFFIX}", b"{}")
    return manifest


def read_log_entries(data: Path, after: int = 0) -> list[data_files.LogEntry]:
    """Return the entries of a server's transaction logs that follow the zxid `after`."""
    logs = data_files.list_data_files(str(data / "version-2"), data_files.LOG_PREFIX)
    return [record for log in logs for record in txnlog.read_log(log.path, MAX_ENTRY_BYTES) if record.zxid > after]


def upload_segments(
    bucket: MemoryBucket,
    entries: list[data_files.LogEntry],
    after: int,
    server_id: int = 1,
    identity: ClusterIdentity = IDENTITY,
    most: int = 100,
) -> None:
    """Put transactions into the stream, in segments of random length, as the shipper of one server does."""
    entries = list(entries)
    while entries:
        batch = entries[: random.randint(1, most)]
        del entries[: len(batch)]
        key = segments.build_segment_key(STREAMS_PREFIX, identity, after, batch[-1].zxid, server_id)
        bucket.put(key, segments.encode_segment(data_files.encode_record(record.payload) for record in batch))
        after = batch[-1].zxid


def require_no_fork_marker(key: str, body: bytes) -> None:
    """For a bucket in a world in which no volume comes back from a snapshot, so that each such marker is a false alarm."""
    assert f"/{fork_markers.MARKER_FOLDER}" not in key, f"a generation is marked as forked: {body.decode()}"


def read_catalogue(store: ObjectStore, prefix: str) -> Catalogue:
    return catalogue_from_listing(store.list(prefix), prefix)


def read_chain_records(chain: RestoreChain) -> Iterator[LogEntry]:
    """Yield the transactions after the chain's backup."""
    return chain.stream.read_records(chain.spans)
