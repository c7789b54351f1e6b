"""Builds the seed's files: `unpack` downloads a backup and the stream after it into this node's quarantine folder.

Each byte is verified before it is kept. The seed's cycle then builds the new data folder from these files.
"""

import errno
import os
import time
from typing import NamedTuple

from zkboot import files
from zkboot.backup.log_messages import LogCallback, format_size_and_rate
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.backup.restore_source import RestoreSource
from zkboot.backup.sequence_verifier import require_compatible_settings
from zkboot.errors import EXIT_HALTED, Halted, NotEnoughDiskSpace
from zkboot.model import BackupSummary, ClusterIdentity, QuarantineEntry
from zkboot.restore.file_writer import DataFileWriter, TargetFolders
from zkboot.settings.loading import Settings
from zkboot.stream import replay
from zkboot.stream.replay import Stream
from zkboot.text import format_duration, format_size
from zkboot.zookeeper.data.generation_file import GenerationFile
from zkboot.zookeeper.data.quarantine import Quarantine
from zkboot.zookeeper.data.snapshot_verifier import SnapshotVerifier
from zkboot.zookeeper.file_formats.data_files import SnapshotInfo
from zkboot.zxids import epoch_of

OVERSIZED_STREAM_FILE = "too-large"  # in node.run_dir: the size of a stream that did not fit, and its source
DISK_HEADROOM_BYTES = 128 << 20  # a server preallocates its logs in steps of 64 MiB


class SeedDiskTooSmall(NotEnoughDiskSpace, Halted):
    """The seed's disk is too small for the restore. Waiting does not help."""

    exit_code = EXIT_HALTED


class ResolvedSource(NamedTuple):
    """The backup and the stream that a `Source` in the cluster record names."""

    repository: BackupRepository
    source: RestoreSource
    manifest: Manifest
    stream: Stream | None  # leads from the backup to the source's last zxid; None if the source is the backup alone

    @property
    def summary(self) -> BackupSummary:
        """The facts about this source that the decision table needs."""
        last_zxid = self.source.end_zxid
        if self.stream is None or last_zxid is None:
            return summarize_backup(self.manifest, 0.0)
        return summarize_backup_with_stream(
            self.manifest, self.stream.find_generation(last_zxid), last_zxid, 0.0, self.source.stream_cluster_id
        )


def resolve_source(repository: BackupRepository, source: RestoreSource) -> ResolvedSource:
    """Read a source's manifest, and list its stream. Raises DamagedData if the backup or a segment is missing, UnknownFact."""
    manifest = repository.read_manifest(source.backup_name)
    lineage_stream = (
        None
        if source.end_zxid is None
        else replay.list_stream_reaching(repository, manifest, source.end_zxid, source.stream_cluster_id)
    )
    return ResolvedSource(repository, source, manifest, lineage_stream)


def unpack(
    resolved: ResolvedSource,
    settings: Settings,
    quarantine_name: str,
    identity: ClusterIdentity,
    server_id: int,
    log: LogCallback,
) -> None:
    """Write the source's files into quarantine as `quarantine_name`, for the seed with that identity.

    Raises DamagedData, IncompatibleSettings, SeedDiskTooSmall, UnknownFact.
    """
    quarantine_folder = Quarantine(settings.node.data_dir, settings.node.data_log_dir, settings.node.conf_dir)
    manifest = resolved.manifest
    backup = resolved.summary
    try:
        with files.os_errors_as_unknown_fact():
            data_folder, log_folder = quarantine_folder.create_empty_entry_folders(quarantine_name)
            require_compatible_settings(manifest, settings)
            require_disk_space(manifest, settings, _read_oversized_stream_bytes(resolved, settings))
            max_stream_bytes = measure_free_bytes_for_stream(manifest, settings)
            try:
                with DataFileWriter(TargetFolders(data_folder, log_folder)) as writer:
                    snapshot = _write_backup(resolved, writer, log)
                    _write_stream(resolved, settings, writer, max_stream_bytes, log)
            except BaseException as error:
                quarantine_folder.create_empty_entry_folders(quarantine_name)
                if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
                    raise NotEnoughDiskSpace(
                        describe_disk_shortage(manifest, settings, _read_oversized_stream_bytes(resolved, settings))
                    ) from error
                raise
            if snapshot:
                SnapshotVerifier(manifest.largest, settings.node.run_dir).cache_result(
                    f"{data_folder}/{manifest.files[0].path}", snapshot
                )
            GenerationFile(identity, server_id, seeded=True).write(data_folder)
            quarantine_folder.mark_entry_complete(QuarantineEntry(quarantine_name, backup.identity, backup.epoch, backup.zxid))
    except NotEnoughDiskSpace as shortage:
        next_step = (
            "the restore then continues, unless it has been given up: if the members still have their former data, that may"
            " serve again after timing.start_limit. In that case repeat the restore, with the same restore point"
        )
        raise SeedDiskTooSmall(f"halted: {shortage}", next_step) from shortage


def _write_backup(resolved: ResolvedSource, writer: DataFileWriter, log: LogCallback) -> SnapshotInfo | None:
    manifest = resolved.manifest
    name = manifest.name
    began = time.monotonic()
    log(
        f"restoring {name}: a tarball of {format_size(manifest.size)}, "
        f"{format_size(manifest.uncompressed_bytes)} in {len(manifest.files)} files"
    )
    with resolved.repository.advise_on_damage(name, is_marked=True):
        snapshot = writer.extract_backup(resolved.repository, manifest, "restoring")
    log(
        f"the backup {name} is intact: verified to 0x{manifest.last:x},"
        f" {format_size_and_rate(manifest, time.monotonic() - began)}"
    )
    return snapshot


def _write_stream(resolved: ResolvedSource, settings: Settings, writer: DataFileWriter, max_bytes: int, log: LogCallback) -> None:
    """Write the stream's transactions after the backup. Raises OSError if they are more than `max_bytes`."""
    lineage_stream = resolved.stream
    last_zxid = resolved.source.end_zxid
    began = time.monotonic()
    if lineage_stream is None or last_zxid is None:
        return
    spans = lineage_stream.find_spans_between(resolved.manifest.last, last_zxid) or ()
    size = writer.write_blocks_as_logs(lineage_stream.read_blocks(spans, "adding"), max_bytes)
    if size > max_bytes:
        files.make_folder(settings.node.run_dir)
        files.write_atomically(f"{settings.node.run_dir}/{OVERSIZED_STREAM_FILE}", f"{size} {resolved.source}")
        raise OSError(errno.ENOSPC, "the stream does not fit")
    count = sum(part.last_zxid - part.after_zxid for part in spans)
    log(f"the stream is intact: {count} transactions, up to 0x{last_zxid:x}, in {format_duration(time.monotonic() - began)}")


def _read_oversized_stream_bytes(resolved: ResolvedSource, settings: Settings) -> int:
    """Return the size of the source's stream, if an earlier attempt found that it does not fit; else 0."""
    size, _, source = (files.read_text(f"{settings.node.run_dir}/{OVERSIZED_STREAM_FILE}") or "").partition(" ")
    return int(size) if source == str(resolved.source) else 0


def summarize_backup_with_stream(
    manifest: Manifest, generation: int, last_zxid: int, age_seconds: float, cluster_id: str = ""
) -> BackupSummary:
    """Return the decision table's facts about a backup that the stream continues up to `last_zxid`.

    `cluster_id` names the stream's cluster, if that is not the backup's cluster.
    """
    identity = ClusterIdentity(cluster_id or manifest.cluster_id, generation)
    adopted = identity.cluster_id != manifest.cluster_id
    return BackupSummary(
        manifest.name, identity, max(manifest.epoch, epoch_of(last_zxid)), last_zxid, age_seconds, streamed=True, adopted=adopted
    )


def summarize_backup(manifest: Manifest, age_seconds: float | None) -> BackupSummary:
    return BackupSummary(
        manifest.name, ClusterIdentity(manifest.cluster_id, manifest.generation), manifest.epoch, manifest.last, age_seconds
    )


# --- disk space


def require_disk_space(manifest: Manifest, settings: Settings, stream_bytes: int = 0) -> None:
    """Raise NotEnoughDiskSpace unless the disks have room for the backup's files and for `stream_bytes` of later logs.

    Raises UnknownFact.
    """
    with files.os_errors_as_unknown_fact():
        for folder, needed in compute_needed_bytes_by_disk(manifest, settings, stream_bytes).items():
            if files.free_bytes(folder) < needed:
                raise NotEnoughDiskSpace(describe_disk_shortage(manifest, settings, stream_bytes))


def measure_free_bytes_for_stream(manifest: Manifest, settings: Settings) -> int:
    """Return the bytes that the disk of the logs has left besides the backup. Raises OSError."""
    *_, (folder, needed) = compute_needed_bytes_by_disk(manifest, settings).items()
    return files.free_bytes(folder) - needed


def compute_needed_bytes_by_disk(manifest: Manifest, settings: Settings, stream_bytes: int = 0) -> dict[str, int]:
    """Return how many bytes the restore needs on each disk. A disk is named by a folder on it. Raises OSError."""
    node = settings.node
    by_device: dict[int, tuple[str, int]] = {}
    snapshot_bytes = manifest.files[0].size  # counted twice: the server writes a second snapshot before it serves
    for folder, size in (
        (node.data_dir, 2 * snapshot_bytes),
        (node.log_dir, manifest.uncompressed_bytes - snapshot_bytes + stream_bytes),
    ):
        parent = os.path.dirname(folder)
        files.make_folder(parent)
        device = os.stat(parent).st_dev
        first_folder, sum_so_far = by_device.get(device, (parent, DISK_HEADROOM_BYTES))
        by_device[device] = first_folder, sum_so_far + size
    return dict(by_device.values())


def describe_disk_shortage(manifest: Manifest, settings: Settings, stream_bytes: int = 0) -> str:
    """Return the message for a full disk: how much space is needed on which disk, and what to do."""
    needed = compute_needed_bytes_by_disk(manifest, settings, stream_bytes).items()
    lines = [
        f"{format_size(size)} in {folder}, where {format_size(files.free_bytes(folder))} are free" for folder, size in needed
    ]
    return (
        f"the backup {manifest.name} cannot be restored here: it needs {' and '.join(lines)}. The data on the disk is "
        f"unchanged. Enlarge the volume, or delete earlier data from {os.path.dirname(settings.node.data_dir)}/archive"
    )
