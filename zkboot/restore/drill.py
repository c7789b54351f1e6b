"""A drill restores a backup to a scratch server, and compares the server's data with the backup's.

The drill takes the steps of a restore, with the same code: it writes the files of the backup and the stream, ends all sessions,
skips sequence numbers, and prepares the snapshot for a start. The server then writes its whole tree into a new snapshot. The
drill reads every znode of that snapshot, and compares their number and their ACLs with what it has computed from the files alone.

The server itself compares its tree with the digests that the ensemble's leader wrote into the log. A leader computes some digests
wrongly, so a mismatch proves nothing against the backup. The drill then raises its alarm, and the backup still counts as drilled.
"""

import time
import zlib
from contextlib import suppress
from typing import NamedTuple

from zkboot import files
from zkboot.backup.log_messages import LogCallback, format_size_and_rate
from zkboot.backup.manifest import DIFFERS_SUFFIX, DRILLED_SUFFIX, VERIFIED_SUFFIX, Manifest
from zkboot.backup.repository import IMPORT_MODE, BackupRepository
from zkboot.backup.sequence_verifier import require_compatible_settings
from zkboot.errors import DamagedData, UnknownFact, ZkbootError
from zkboot.restore.file_writer import DataFileWriter, TargetFolders
from zkboot.restore.scratch_server import InsufficientResources, ScratchServer, provision_scratch_server
from zkboot.restore.stream_verifier import NO_STREAM, StreamSize, verify_stream
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.stream import search
from zkboot.stream.point_in_time import LATEST, RestoreChain
from zkboot.stream.segment_reader import DamagedStream
from zkboot.text import escape_unprintable, format_duration
from zkboot.zookeeper.data import acl_repair, startup_digest_check
from zkboot.zookeeper.data.session_reset import EPOCHS_PER_GENERATION
from zkboot.zookeeper.file_formats import data_files, tree_summary, txnlog
from zkboot.zookeeper.file_formats.transactions import decode_effect
from zkboot.zxids import epoch_of

FAILURE_FILE = "drill-failed"  # in node.state_dir; a failure that may not be the backup's fault leaves no marker
MAX_PATHS_SHOWN = 10  # in an error message; the drill's log has all paths


class LostAcls(ZkbootError):
    """The backup can be restored, but some of its znodes had lost their ACLs before it was made."""


class DigestMismatch(ZkbootError):
    """The backup can be restored and counts as drilled, but its tree does not match the digests in its transaction log."""


class DrillTimings(NamedTuple):
    """The durations of a drill's phases."""

    unpack_seconds: float  # includes download, verification and the end of the sessions
    start_seconds: float

    @property
    def total_seconds(self) -> float:
        return self.unpack_seconds + self.start_seconds


def run_drill(repository: BackupRepository, settings: Settings, manifest: Manifest, node_name: str, log: LogCallback) -> None:
    """Extract and verify a backup, start a server from it, and compare the data. The results are stored as the backup's markers.

    If the stream continues the backup, the server also gets all transactions of the stream, as in a restore.

    Raises DamagedData if the tarball is damaged, IncompatibleSettings, UnknownFact if memory or disk space are short, and
    ZkbootError if the server does not start or has other data. That may be the fault of this machine, so the backup stays valid.
    It also stays valid after LostAcls and DigestMismatch, and if the stream after it is damaged or has a gap.
    """
    failure_file = f"{settings.node.state_dir}/{FAILURE_FILE}"
    try:
        _drill_with_stream_if_possible(repository, settings, manifest, node_name, log)
    except UnknownFact:
        raise
    except ZkbootError as error:
        with suppress(OSError, UnknownFact):
            files.write_atomically(failure_file, f"{repository.list_backups().listed_at} {error}")
        raise
    with suppress(OSError):
        files.remove_if_exists(failure_file)


def read_last_failure(settings: Settings, last_passed_at: float) -> str:
    """Return why this node's last drill failed; "" if it did not, or if a drill has passed since. Raises OSError.

    `last_passed_at` is by S3's clock.
    """
    failed_at, _, reason = (files.read_text(f"{settings.node.state_dir}/{FAILURE_FILE}") or "0").partition(" ")
    return reason if float(failed_at) >= last_passed_at else ""


def _drill_with_stream_if_possible(
    repository: BackupRepository, settings: Settings, manifest: Manifest, node_name: str, log: LogCallback
) -> None:
    """Drill the backup with its stream. If the stream does not fit or gives other data, drill the backup alone."""
    require_compatible_settings(manifest, settings)
    chain = _find_chain_from_backup(repository, manifest)
    if chain is None:
        return _drill_once(repository, settings, manifest, node_name, log)
    chain, stream_size = verify_stream(chain)
    if fault := _find_and_mark_stream_fault(repository, chain, log):
        log(f"{fault}; the backup is drilled without the stream")
        next_step = "make a new backup, from which the stream continues, and drill it: zkboot backup, then zkboot verify --drill"
        try:
            _drill_once(repository, settings, manifest, node_name, log)
        except UnknownFact as error:  # the drill has failed all the same
            raise ZkbootError(f"the stream after the backup {manifest.name} cannot be restored: {fault}", next_step) from error
        raise ZkbootError(f"the backup {manifest.name} is good, but the stream after it is not: {fault}", next_step)
    if not chain.spans:
        return _drill_once(repository, settings, manifest, node_name, log)
    try:
        _drill_once(repository, settings, manifest, node_name, log, (chain, stream_size))
    except InsufficientResources as shortage:
        log(f"the backup is drilled without the stream, and a restore takes longer than this drill; with it, {shortage.problem}")
        _drill_once(repository, settings, manifest, node_name, log)
    except StreamDataMismatch as mismatch:
        log(f"{mismatch}; the backup is drilled again without the stream")
        _drill_once(repository, settings, manifest, node_name, log)
        raise ZkbootError(
            f"the backup {manifest.name} is good, but the stream after it is not: {mismatch}. If zkboot status names a "
            "tree that differs, repair that first. Make a new backup, from which the stream continues: zkboot backup"
        ) from mismatch


def _find_chain_from_backup(repository: BackupRepository, manifest: Manifest) -> RestoreChain | None:
    """Return the chain to the latest transaction, if it begins with this backup; else None."""
    with suppress(search.NoBackupBeforeRestorePoint):
        chain = search.find_restore_chain(repository, LATEST, manifest.cluster_id)
        if chain.manifest.name == manifest.name:
            return chain
    return None


def _find_and_mark_stream_fault(repository: BackupRepository, verified: RestoreChain, log: LogCallback) -> str:
    """Return why a restore cannot reach the end of the stream; "" if it can, or if the missing uploads may be on their way.

    The damaged segments are marked. Then each member sees the gap in the listing, and a new backup is due.
    """
    stream = verified.stream
    damaged_keys = sorted(segment.key for segment in stream.found_damaged)
    for key in damaged_keys:
        log(f"WARNING: the segment {key} is damaged")
    damaged = (*stream.found_damaged, *stream.metadata.marked_segments)
    has_damage_later = any(segment.last_zxid > verified.last_zxid for segment in damaged)
    goes_on_later = any(segment.last_zxid > verified.last_zxid for segment in stream.segments)
    if not verified.gap_reason or not (has_damage_later or (goes_on_later and not search.may_gap_still_be_filled(verified))):
        return ""
    if not repository.read_only:
        try:
            DamagedStream(verified.gap_reason, damaged_keys).mark_segments_damaged(repository)
        except UnknownFact as error:
            log(f"WARNING: the damaged segments are not marked: {error}")
    return verified.gap_reason


class StreamDataMismatch(Exception):
    """A server that started from a backup and the stream has other data than the ensemble had."""


def _drill_once(
    repository: BackupRepository,
    settings: Settings,
    manifest: Manifest,
    node_name: str,
    log: LogCallback,
    verified_stream: tuple[RestoreChain, StreamSize] | None = None,
) -> None:
    chain, stream_size = verified_stream or (None, NO_STREAM)
    listing = repository.list_backups()
    age = chain.age_seconds if chain else listing.listed_at - listing.require_backup(manifest.name).complete_as_of
    last_zxid = chain.last_zxid if chain else manifest.last
    with provision_scratch_server(settings, manifest, stream_size) as server:
        try:
            unpack_seconds = extract_backup_timed(repository, manifest, server.data_dir)
        except DamagedData as damage:
            repository.mark_damaged(manifest.name, node_name, damage)
            raise
        with step("mark verified"):
            repository.write_marker(
                manifest.name, VERIFIED_SUFFIX, by=node_name, sha256=manifest.sha256, seconds=round(unpack_seconds, 3)
            )
        if chain is not None:
            unpack_seconds += append_stream_timed(chain, server.data_dir)
        try:
            expected_tree, loaded_tree, timings, lost_acls, mismatch_zxid = _start_server_and_check_tree(
                server, manifest, last_zxid, unpack_seconds
            )
        except DamagedData as error:
            if chain is not None:
                raise StreamDataMismatch(error) from error
            with step("mark drilled"):
                repository.write_marker(manifest.name, DIFFERS_SUFFIX, by=node_name, difference=str(error))
            raise ZkbootError(
                f"{error}. The backup's files are intact. Check that this node has the ensemble's ZooKeeper version and"
                f" settings, then repeat the drill on another node: zkboot verify {manifest.name} --drill"
            ) from error
    if lost_acls:
        for path in lost_acls:
            log(f"lost ACL: {escape_unprintable(path)}")
        raise LostAcls(
            f"the backup {manifest.name} can be restored, but {len(lost_acls)} znodes have lost their ACLs, "
            f"so that only the super user can use them: {_format_first_paths(lost_acls)}",
            "set their ACLs again, as docs/damaged-acls.md describes",
        )
    facts = {
        "nodes": loaded_tree.znode_count,
        "digest": loaded_tree.digest.value if loaded_tree.digest and expected_tree.digest else None,
        "age": round(age),
    }
    seconds = {
        "unpacking": round(timings.unpack_seconds, 3),
        "start": round(timings.start_seconds, 3),
        "seconds": round(timings.total_seconds, 3),
    }
    with step("mark drilled"):
        repository.write_marker(manifest.name, DRILLED_SUFFIX, by=node_name, **facts, **seconds)
    log(describe_passed_drill(manifest, chain, expected_tree, loaded_tree, timings, age))
    if mismatch_zxid:
        raise DigestMismatch(
            f"the backup {manifest.name} can be restored, but from transaction 0x{mismatch_zxid:x} on, "
            "its tree does not match the digests of the ensemble",
            "that can be harmless: see docs/diverged-data.md",
        )


class DrillResult(NamedTuple):
    """The result of a restore to a scratch server. `loaded_tree` has the ensemble's digest if the server's tree matched it."""

    expected_tree: tree_summary.TreeSummary
    loaded_tree: tree_summary.TreeSummary
    timings: DrillTimings
    lost_acls: list[str]
    digest_mismatch_zxid: int | None  # the first transaction whose digest did not match


def _start_server_and_check_tree(server: ScratchServer, manifest: Manifest, last_zxid: int, unpack_seconds: float) -> DrillResult:
    """Start the server from its extracted files as a seed starts, and check its tree. Raises DamagedData if the tree differs."""
    folder = f"{server.data_dir}/version-2"
    expected_tree = compute_expected_tree(server.data_dir)
    began = time.monotonic()
    server.disk.expire_sessions_and_skip_sequences(max(manifest.epoch, epoch_of(last_zxid)) + EPOCHS_PER_GENERATION)
    unpack_seconds += time.monotonic() - began
    with files.os_errors_as_unknown_fact():
        expected_tree, rewound_zxid = _apply_rewind_to_expected_tree(expected_tree, folder, last_zxid)
        (snapshot,) = data_files.list_data_files(folder, data_files.SNAPSHOT_PREFIX)
    with step("start scratch server"):
        timings = DrillTimings(unpack_seconds, server.start())
    server.stop()  # the check of the ACLs may need the server's memory
    # The rewind has changed the tree, so its digest can no longer be the ensemble's. The server has compared them before that.
    loaded_tree = read_loaded_tree(manifest, server.data_dir, rewound_zxid)._replace(digest=None)
    require_equal_trees(manifest, expected_tree, loaded_tree, last_zxid)
    with files.os_errors_as_unknown_fact():
        expected_acls = acl_repair.compute_expected_acls(snapshot, folder, rewound_zxid)
        findings = acl_repair.verify_loaded_acls(
            data_files.list_data_files(folder, data_files.SNAPSHOT_PREFIX)[-1].path, expected_acls
        )
        if findings.mismatched_paths:
            raise DamagedData(
                f"{manifest.name}: a server that starts from it has other ACLs than its files, "
                f"for {len(findings.mismatched_paths)} znodes: {_format_first_paths(findings.mismatched_paths)}"
            )
        mismatch_zxid = startup_digest_check.find_mismatch_zxid(server.data_dir, server.data_dir)
        last_digest_matched = (files.read_text(f"{server.data_dir}/{startup_digest_check.TRACE_FILE}") or "").endswith(
            f"m{startup_digest_check.LOADED_TOKEN}"
        )
        if not mismatch_zxid and last_digest_matched:
            loaded_tree = loaded_tree._replace(digest=expected_tree.digest)
    return DrillResult(expected_tree, loaded_tree, timings, findings.lost_paths, mismatch_zxid)


def _apply_rewind_to_expected_tree(
    expected_tree: tree_summary.TreeSummary, folder: str, last_zxid: int
) -> tuple[tree_summary.TreeSummary, int]:
    """Return the expected tree without the ephemeral znodes that the rewind's log deletes, and the last zxid in that log."""
    growth = 0
    for log_file in [
        log_file for log_file in data_files.list_data_files(folder, data_files.LOG_PREFIX) if log_file.zxid > last_zxid
    ]:
        for record in txnlog.read_log(log_file.path, data_files.MAX_LENGTH_BYTES):
            growth += sum(1 if created else -1 for _, created in decode_effect(record, log_file.path).created_and_deleted_paths)
            last_zxid = record.zxid
    if expected_tree.znode_count is not None:
        expected_tree = expected_tree._replace(znode_count=expected_tree.znode_count + growth)
    return expected_tree, last_zxid


def _format_first_paths(paths: list[str]) -> str:
    return ", ".join(map(escape_unprintable, sorted(paths)[:MAX_PATHS_SHOWN])) + (
        " and others" if len(paths) > MAX_PATHS_SHOWN else ""
    )


def extract_backup_timed(repository: BackupRepository, manifest: Manifest, data_dir: str) -> float:
    """Extract the tarball's files below `data_dir`, and verify every byte. Return how many seconds that took."""
    began = time.monotonic()
    with files.os_errors_as_unknown_fact(), DataFileWriter(TargetFolders(data_dir, data_dir)) as writer, step("unpack"):
        writer.extract_backup(repository, manifest, "unpacking", zlib)  # as gzip would
    return time.monotonic() - began


def append_stream_timed(chain: RestoreChain, data_dir: str) -> float:
    """Write the stream's transactions as further logs. Return how many seconds that took."""
    began = time.monotonic()
    with files.os_errors_as_unknown_fact(), DataFileWriter(TargetFolders(data_dir, data_dir)) as writer, step("add stream"):
        writer.write_blocks_as_logs(chain.stream.read_blocks(chain.spans, "adding"))
    return time.monotonic() - began


def compute_expected_tree(data_dir: str) -> tree_summary.TreeSummary:
    """Return the tree that a server should have, computed from the files that it starts from."""
    folder = f"{data_dir}/version-2"
    with files.os_errors_as_unknown_fact():
        (snapshot,) = data_files.list_data_files(folder, data_files.SNAPSHOT_PREFIX)
        return tree_summary.summarize_snapshot_and_logs(
            snapshot.path,
            [log.path for log in data_files.list_data_files(folder, data_files.LOG_PREFIX)],
            data_files.MAX_LENGTH_BYTES,
        )


def read_loaded_tree(manifest: Manifest, data_dir: str, last_zxid: int) -> tree_summary.TreeSummary:
    """Return the tree that the server has loaded, from the snapshot that it wrote before it served.

    Raises DamagedData if this snapshot does not end with `last_zxid`.
    """
    with files.os_errors_as_unknown_fact():
        newest = data_files.list_data_files(f"{data_dir}/version-2", data_files.SNAPSHOT_PREFIX)[-1]
        if newest.zxid != last_zxid:
            raise DamagedData(f"{manifest.name}: a server that starts from it reaches 0x{newest.zxid:x}, not 0x{last_zxid:x}")
        return tree_summary.summarize_snapshot(newest.path)


def require_equal_trees(
    manifest: Manifest, expected_tree: tree_summary.TreeSummary, loaded_tree: tree_summary.TreeSummary, last_zxid: int
) -> None:
    """Raise DamagedData if the two trees differ. A value that is missing on one side is not a difference."""
    if description := describe_tree_difference(expected_tree, loaded_tree):
        raise DamagedData(f"{manifest.name}: {description} (at 0x{last_zxid:x})")


def describe_tree_difference(expected_tree: tree_summary.TreeSummary, loaded_tree: tree_summary.TreeSummary) -> str:
    """Return how the tree that a server loaded differs from the tree in its files; "" if the two do not differ."""
    if expected_tree.znode_count is not None and expected_tree.znode_count != loaded_tree.znode_count:
        return f"a server that starts from it has {loaded_tree.znode_count} znodes, its files have {expected_tree.znode_count}"
    if expected_tree.digest is None or loaded_tree.digest is None or expected_tree.digest.version != loaded_tree.digest.version:
        return ""
    if expected_tree.digest == loaded_tree.digest:
        return ""
    digests = f"has the digest {loaded_tree.digest.value:x}, the ensemble's had {expected_tree.digest.value:x}"
    return f"the tree of a server that starts from it {digests}"


def describe_passed_drill(
    manifest: Manifest,
    chain: RestoreChain | None,
    expected_tree: tree_summary.TreeSummary,
    loaded_tree: tree_summary.TreeSummary,
    timings: DrillTimings,
    age_seconds: float,
) -> str:
    stream_clause = f" and from {chain.transaction_count} transactions of the stream" if chain else ""
    digest = (
        f"digest {loaded_tree.digest.value:x} as the ensemble's was"
        if loaded_tree.digest and expected_tree.digest
        else "no digest confirmed"
    )
    # The age of an import says when it was made, and not how old its data is.
    age_clause = "" if manifest.mode == IMPORT_MODE else f", the data is {format_duration(age_seconds)} old"
    return (
        f"drilled {manifest.name}: a server started from it{stream_clause} holds {loaded_tree.znode_count} znodes, "
        f"{digest}; restoring took {format_duration(timings.total_seconds)} ({format_duration(timings.start_seconds)} to start; "
        f"{format_size_and_rate(manifest, timings.unpack_seconds)}){age_clause}"
    )
