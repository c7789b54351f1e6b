"""Builds the seed's files: `unpack` downloads a backup and the stream after it into this node's quarantine folder.

Each byte is verified before it is kept. The seed's cycle then builds the new data folder from these files.
"""

import errno
import os
import time
from typing import NamedTuple

from zkboot import files
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.backup.restore_source import RestoreSource
from zkboot.backup.sequence_verifier import require_compatible_settings
from zkboot.backup.verify import LogCallback, format_size_and_rate
from zkboot.errors import HALTED, Halted, NoRoom
from zkboot.model import BackupSummary, ClusterIdentity, QuarantineEntry
from zkboot.restore.unpacked import Files, Folders
from zkboot.settings.loading import Settings
from zkboot.stream import replay
from zkboot.stream.replay import Stream
from zkboot.text import mib, span
from zkboot.zookeeper.data.generation_file import GenerationFile
from zkboot.zookeeper.data.quarantine import Quarantine
from zkboot.zookeeper.data.snapshot_verifier import SnapshotVerifier
from zkboot.zookeeper.file_formats.data_files import SnapshotInfo

TOO_LARGE = "too-large"  # in node.run_dir: the size of a stream that did not fit, and its source
SPARE = 128 << 20  # a server preallocates its logs in steps of 64 MiB


class DoesNotFit(NoRoom, Halted):
    """The seed's disk is too small for the restore. Waiting does not help."""

    exit_code = HALTED


class Download(NamedTuple):
    """The backup and the stream that a `Source` in the cluster record names."""

    repository: BackupRepository
    source: RestoreSource
    manifest: Manifest
    stream: Stream | None  # leads from the backup to the source's last zxid; None if the source is the backup alone

    @property
    def backup(self) -> BackupSummary:
        """The facts about this source that the decision table needs."""
        last = self.source.end_zxid
        if self.stream is None or last is None:
            return of_manifest(self.manifest, 0.0)
        return streamed(self.manifest, self.stream.generation_of(last), last, 0.0, self.source.stream_cluster_id)


def find(repository: BackupRepository, source: RestoreSource) -> Download:
    """Read a source's manifest, and list its stream. Raises Damaged if the backup or a segment is missing, UnknownFact."""
    manifest = repository.read_manifest(source.backup_name)
    stream = None if source.end_zxid is None else replay.leading(repository, manifest, source.end_zxid, source.stream_cluster_id)
    return Download(repository, source, manifest, stream)


def to_archive(
    download: Download, settings: Settings, name: str, identity: ClusterIdentity, server_id: int, tell: LogCallback
) -> None:
    """Write the source's files into quarantine as `quarantine_name`, for the seed with that identity.

    Raises Damaged, Unfit, SeedDiskTooSmall, UnknownFact.
    """
    archives = Quarantine(settings.node.data_dir, settings.node.data_log_dir, settings.node.conf_dir)
    manifest = download.manifest
    backup = download.backup
    try:
        with files.unknown_on_error():
            data, log = archives.create_empty_entry_folders(name)
            require_compatible_settings(manifest, settings)
            expect_room(manifest, settings, _known_size(download, settings))
            room = room_for_stream(manifest, settings)
            try:
                with Files(Folders(data, log)) as unpacked:
                    snapshot = _write_backup(download, unpacked, tell)
                    _write_stream(download, settings, unpacked, room, tell)
            except BaseException as error:
                archives.create_empty_entry_folders(name)
                if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
                    raise NoRoom(full(manifest, settings, _known_size(download, settings))) from error
                raise
            if snapshot:
                SnapshotVerifier(manifest.largest, settings.node.run_dir).cache_result(
                    f"{data}/{manifest.files[0].path}", snapshot
                )
            GenerationFile(identity, server_id, seeded=True).write(data)
            archives.mark_entry_complete(QuarantineEntry(name, backup.identity, backup.epoch, backup.zxid))
    except NoRoom as short:
        next_step = (
            "the restore then continues, unless it has been given up: if the members still have their former data, that may"
            " serve again after timing.start_limit. In that case run zkboot restore again"
        )
        raise DoesNotFit(f"halted: {short}", next_step) from short


def _write_backup(download: Download, unpacked: Files, tell: LogCallback) -> SnapshotInfo | None:
    manifest = download.manifest
    name = manifest.name
    began = time.monotonic()
    tell(
        f"restoring {name}: an archive of {mib(manifest.size)}, {mib(manifest.uncompressed_bytes)} in {len(manifest.files)} files"
    )
    snapshot = unpacked.unpack(manifest, download.repository.read_tarball(name), "restoring")
    tell(
        f"the backup {name} is whole: verified to 0x{manifest.last:x}, {format_size_and_rate(manifest, time.monotonic() - began)}"
    )
    return snapshot


def _write_stream(download: Download, settings: Settings, unpacked: Files, room: int, tell: LogCallback) -> None:
    """Write the stream's transactions after the backup. Raises OSError if they are more than `max_bytes`."""
    stream = download.stream
    last = download.source.end_zxid
    began = time.monotonic()
    if stream is None or last is None:
        return
    parts = stream.way(download.manifest.last, last) or ()
    size = unpacked.add(stream.blocks(parts, "adding"), room)
    if size > room:
        files.make_folder(settings.node.run_dir)
        files.write(f"{settings.node.run_dir}/{TOO_LARGE}", f"{size} {download.source}")
        raise OSError(errno.ENOSPC, "the stream does not fit")
    count = sum(part.last - part.after for part in parts)
    tell(f"the stream is whole: {count} transactions, up to 0x{last:x}, in {span(time.monotonic() - began)}")


def _known_size(download: Download, settings: Settings) -> int:
    """Return the size of the source's stream, if an earlier attempt found that it does not fit; else 0."""
    size, _, source = (files.read_text(f"{settings.node.run_dir}/{TOO_LARGE}") or "").partition(" ")
    return int(size) if source == str(download.source) else 0


def streamed(manifest: Manifest, generation: int, last: int, age: float, cluster_id: str = "") -> BackupSummary:
    """Return the decision table's facts about a backup that the stream continues up to `last_zxid`.

    `cluster_id` names the stream's cluster, if that is not the backup's cluster.
    """
    identity = ClusterIdentity(cluster_id or manifest.cluster_id, generation)
    adopted = identity.cluster_id != manifest.cluster_id
    return BackupSummary(manifest.name, identity, max(manifest.epoch, last >> 32), last, age, streamed=True, adopted=adopted)


def of_manifest(manifest: Manifest, age: float | None) -> BackupSummary:
    return BackupSummary(
        manifest.name, ClusterIdentity(manifest.cluster_id, manifest.generation), manifest.epoch, manifest.last, age
    )


# --- disk space


def expect_room(manifest: Manifest, settings: Settings, stream: int = 0) -> None:
    """Raise NoRoom unless the disks have room for the backup's files and for `stream_bytes` of later logs. Raises UnknownFact."""
    with files.unknown_on_error():
        for folder, needed in needs(manifest, settings, stream).items():
            if files.room(folder) < needed:
                raise NoRoom(full(manifest, settings, stream))


def room_for_stream(manifest: Manifest, settings: Settings) -> int:
    """Return the bytes that the disk of the logs has left besides the backup. Raises OSError."""
    *_, (folder, needed) = needs(manifest, settings).items()
    return files.room(folder) - needed


def needs(manifest: Manifest, settings: Settings, stream: int = 0) -> dict[str, int]:
    """Return how many bytes the restore needs on each disk. A disk is named by a folder on it. Raises OSError."""
    node = settings.node
    by_device: dict[int, tuple[str, int]] = {}
    snapshot = manifest.files[0].size  # counted twice: the server writes a second snapshot before it serves
    for folder, size in ((node.data_dir, 2 * snapshot), (node.log_dir, manifest.uncompressed_bytes - snapshot + stream)):
        above = os.path.dirname(folder)
        files.make_folder(above)
        device = os.stat(above).st_dev
        first, sum_so_far = by_device.get(device, (above, SPARE))
        by_device[device] = first, sum_so_far + size
    return dict(by_device.values())


def full(manifest: Manifest, settings: Settings, stream: int = 0) -> str:
    """Return the message for a full disk: how much space is needed on which disk, and what to do."""
    needed = needs(manifest, settings, stream).items()
    lines = [f"{mib(size)} in {folder}, where {mib(files.room(folder))} are free" for folder, size in needed]
    return (
        f"the backup {manifest.name} cannot be restored here: it needs {' and '.join(lines)}. The data on the disk is unchanged."
        f" Enlarge the volume, or delete earlier data from {os.path.dirname(settings.node.data_dir)}/archive"
    )
