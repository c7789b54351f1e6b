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
from zkboot.backup.manifest import DIFFERS_SUFFIX, DRILLED_SUFFIX, VERIFIED_SUFFIX, Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.backup.sequence_verifier import require_compatible_settings
from zkboot.backup.verify import LogCallback, format_size_and_rate
from zkboot.errors import Damaged, UnknownFact, ZkbootError
from zkboot.restore.scratch import Scratch, TooSmall, scratch
from zkboot.restore.unpacked import Files, Folders
from zkboot.restore.verify import NO_STREAM, verify_stream
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.stream import search
from zkboot.stream.point_in_time import END, Moment
from zkboot.text import readable, span
from zkboot.zookeeper.data import acl_repair, startup_digest_check
from zkboot.zookeeper.data.session_reset import EPOCHS_PER_GENERATION
from zkboot.zookeeper.file_formats import data_files, tree_summary, txnlog
from zkboot.zookeeper.file_formats.transactions import decode_effect

FAILED = "drill-failed"  # in node.state_dir; a failure that may not be the backup's fault leaves no marker
SHOWN = 10  # in an error message; the drill's log has all paths


class LostAcls(ZkbootError):
    """The backup can be restored, but some of its znodes had lost their ACLs before it was made."""


class DigestMismatch(ZkbootError):
    """The backup can be restored and counts as drilled, but its tree does not match the digests in its transaction log."""


class Took(NamedTuple):
    """The durations of a drill's phases."""

    unpacking: float  # includes download, verification and the end of the sessions
    start: float

    @property
    def restore(self) -> float:
        return self.unpacking + self.start


def drill(repository: BackupRepository, settings: Settings, manifest: Manifest, by: str, tell: LogCallback) -> None:
    """Extract and verify a backup, start a server from it, and compare the data. The results are stored as the backup's markers.

    If the stream continues the backup, the server also gets all transactions of the stream, as in a restore.

    Raises Damaged if the tarball is damaged, Unfit, UnknownFact if memory or disk space are short, and ZkbootError if the server
    does not start or has other data. That may be the fault of this machine, so the backup stays valid. It also stays valid after
    LostAcls and DigestMismatch.
    """
    note = f"{settings.node.state_dir}/{FAILED}"
    try:
        _with_stream(repository, settings, manifest, by, tell)
    except UnknownFact:
        raise
    except ZkbootError as error:
        with suppress(OSError, UnknownFact):
            files.write(note, f"{repository.list_backups().listed_at} {error}")
        raise
    with suppress(OSError):
        files.remove(note)


def failure(settings: Settings, passed: float) -> str:
    """Return why this node's last drill failed; "" if it did not, or if a drill has passed since. Raises OSError.

    `last_passed_at` is by S3's clock.
    """
    when, _, why = (files.read_text(f"{settings.node.state_dir}/{FAILED}") or "0").partition(" ")
    return why if float(when) >= passed else ""


def _with_stream(repository: BackupRepository, settings: Settings, manifest: Manifest, by: str, tell: LogCallback) -> None:
    """Drill the backup with its stream. If the stream does not fit or gives other data, drill the backup alone."""
    require_compatible_settings(manifest, settings)
    stream = _after(repository, manifest)
    if stream is None:
        return _drill(repository, settings, manifest, by, tell)
    try:
        _drill(repository, settings, manifest, by, tell, stream)
    except TooSmall as short:
        tell(f"the backup is drilled without the stream, and a restore takes longer than this drill; with it, {short.problem}")
        _drill(repository, settings, manifest, by, tell)
    except OtherData as difference:
        tell(f"{difference}; the backup is drilled again without the stream")
        _drill(repository, settings, manifest, by, tell)
        raise ZkbootError(
            f"the backup {manifest.name} is good, but the stream after it is not: {difference}. If zkboot status names a tree"
            " that differs, repair that first. Make a new backup, from which the stream continues: zkboot backup"
        ) from difference


def _after(repository: BackupRepository, manifest: Manifest) -> Moment | None:
    """Return the chain to the latest transaction, if it begins with this backup and has transactions of the stream; else None."""
    with suppress(search.TooEarly):
        end = search.find(repository, END, manifest.cluster_id)
        if end.manifest.name == manifest.name and end.parts:
            return end
    return None


class OtherData(Exception):
    """A server that started from a backup and the stream has other data than the ensemble had."""


def _drill(
    repository: BackupRepository, settings: Settings, manifest: Manifest, by: str, tell: LogCallback, stream: Moment | None = None
) -> None:
    listed = repository.list_backups()
    age = listed.listed_at - listed.require_backup(manifest.name).complete_as_of
    last = manifest.last
    needed = NO_STREAM
    if stream is not None:
        stream, needed = verify_stream(stream)
        age = stream.age
        last = stream.last
        stream = stream if stream.parts else None
    with scratch(settings, manifest, needed) as server:
        try:
            unpacking = unpack(repository, manifest, server.data)
        except Damaged as damage:
            repository.mark_damaged(manifest.name, by, damage)
            raise
        with step("mark verified"):
            repository.write_marker(manifest.name, VERIFIED_SUFFIX, by=by, sha256=manifest.sha256, seconds=round(unpacking, 3))
        if stream is not None:
            unpacking += add(stream, server.data)
        try:
            wanted, found, took, lost, mismatch = _restore(server, manifest, last, unpacking)
        except Damaged as difference:
            if stream is not None:
                raise OtherData(difference) from difference
            with step("mark drilled"):
                repository.write_marker(manifest.name, DIFFERS_SUFFIX, by=by, difference=str(difference))
            raise ZkbootError(
                f"{difference}. The backup's files are intact. Check that this node has the ensemble's ZooKeeper version and"
                f" settings, then repeat the drill on another node: zkboot verify {manifest.name} --drill"
            ) from difference
    if lost:
        for path in lost:
            tell(f"lost ACL: {readable(path)}")
        raise LostAcls(
            f"the backup {manifest.name} can be restored, but {len(lost)} znodes have lost their ACLs, so that only the super"
            f" user can use them: {_some_of(lost)}",
            "set their ACLs again, as docs/damaged-acls.md describes",
        )
    facts = {
        "nodes": found.znode_count,
        "digest": found.digest.value if found.digest and wanted.digest else None,
        "age": round(age),
    }
    seconds = {"unpacking": round(took.unpacking, 3), "start": round(took.start, 3), "seconds": round(took.restore, 3)}
    with step("mark drilled"):
        repository.write_marker(manifest.name, DRILLED_SUFFIX, by=by, **facts, **seconds)
    tell(sentence(manifest, stream, wanted, found, took, age))
    if mismatch:
        raise DigestMismatch(
            f"the backup {manifest.name} can be restored, but from transaction 0x{mismatch:x} on, its tree does not match the"
            " digests of the ensemble",
            'that can be harmless: see "A drill failed, or a tree differs" in docs/backup-and-recovery.md',
        )


class Restored(NamedTuple):
    """The result of a restore to a scratch server. `loaded_tree` has the ensemble's digest if the server's tree matched it."""

    wanted: tree_summary.TreeSummary
    found: tree_summary.TreeSummary
    took: Took
    lost_acls: list[str]
    mismatch: int | None  # the first transaction whose digest did not match


def _restore(server: Scratch, manifest: Manifest, last: int, unpacking: float) -> Restored:
    """Start the server from its extracted files as a seed starts, and check its tree. Raises Damaged if the tree differs."""
    folder = f"{server.data}/version-2"
    wanted = expected(server.data)
    began = time.monotonic()
    server.disk.rewind(max(manifest.epoch, last >> 32) + EPOCHS_PER_GENERATION)
    unpacking += time.monotonic() - began
    with files.unknown_on_error():
        wanted, rewound = _after_rewind(wanted, folder, last)
        (snapshot,) = data_files.list_data_files(folder, data_files.SNAPSHOT_PREFIX)
    with step("start scratch server"):
        took = Took(unpacking, server.start())
    server.stop()  # the check of the ACLs may need the server's memory
    # The rewind has changed the tree, so its digest can no longer be the ensemble's. The server has compared them before that.
    found = loaded(manifest, server.data, rewound)._replace(digest=None)
    compare(manifest, wanted, found, last)
    with files.unknown_on_error():
        wanted_acls = acl_repair.compute_expected_acls(snapshot, folder, rewound)
        findings = acl_repair.verify_loaded_acls(
            data_files.list_data_files(folder, data_files.SNAPSHOT_PREFIX)[-1].path, wanted_acls
        )
        if findings.mismatched_paths:
            raise Damaged(
                f"{manifest.name}: a server that starts from it has other ACLs than its files, for {len(findings.mismatched_paths)} znodes:"
                f" {_some_of(findings.mismatched_paths)}"
            )
        mismatch = startup_digest_check.find_mismatch_zxid(server.data, server.data)
        last_digest_matched = (files.read_text(f"{server.data}/{startup_digest_check.TRACE_FILE}") or "").endswith(
            f"m{startup_digest_check.LOADED_TOKEN}"
        )
        if not mismatch and last_digest_matched:
            found = found._replace(digest=wanted.digest)
    return Restored(wanted, found, took, findings.lost_paths, mismatch)


def _after_rewind(wanted: tree_summary.TreeSummary, folder: str, last: int) -> tuple[tree_summary.TreeSummary, int]:
    """Return the expected tree without the ephemeral znodes that the rewind's log deletes, and the last zxid in that log."""
    growth = 0
    for log in [log for log in data_files.list_data_files(folder, data_files.LOG_PREFIX) if log.zxid > last]:
        for record in txnlog.read_log(log.path, data_files.MAX_LENGTH_BYTES):
            growth += sum(1 if created else -1 for _, created in decode_effect(record, log.path).created_and_deleted_paths)
            last = record.zxid
    if wanted.znode_count is not None:
        wanted = wanted._replace(znode_count=wanted.znode_count + growth)
    return wanted, last


def _some_of(paths: list[str]) -> str:
    return ", ".join(map(readable, sorted(paths)[:SHOWN])) + (" and others" if len(paths) > SHOWN else "")


def unpack(repository: BackupRepository, manifest: Manifest, data_dir: str) -> float:
    """Extract the tarball's files below `data_dir`, and verify every byte. Return how many seconds that took."""
    began = time.monotonic()
    with files.unknown_on_error(), Files(Folders(data_dir, data_dir)) as written, step("unpack"):
        written.unpack(manifest, repository.read_tarball(manifest.name), "unpacking", zlib)  # as gzip would
    return time.monotonic() - began


def add(stream: Moment, data_dir: str) -> float:
    """Write the stream's transactions as further logs. Return how many seconds that took."""
    began = time.monotonic()
    with files.unknown_on_error(), Files(Folders(data_dir, data_dir)) as written, step("add stream"):
        written.add(stream.stream.blocks(stream.parts, "adding"))
    return time.monotonic() - began


def expected(data_dir: str) -> tree_summary.TreeSummary:
    """Return the tree that a server should have, computed from the files that it starts from."""
    folder = f"{data_dir}/version-2"
    with files.unknown_on_error():
        (snapshot,) = data_files.list_data_files(folder, data_files.SNAPSHOT_PREFIX)
        return tree_summary.summarize_snapshot_and_logs(
            snapshot.path,
            [log.path for log in data_files.list_data_files(folder, data_files.LOG_PREFIX)],
            data_files.MAX_LENGTH_BYTES,
        )


def loaded(manifest: Manifest, data_dir: str, last: int) -> tree_summary.TreeSummary:
    """Return the tree that the server has loaded, from the snapshot that it wrote before it served.

    Raises Damaged if this snapshot does not end with `last_zxid`.
    """
    with files.unknown_on_error():
        newest = data_files.list_data_files(f"{data_dir}/version-2", data_files.SNAPSHOT_PREFIX)[-1]
        if newest.zxid != last:
            raise Damaged(f"{manifest.name}: a server that starts from it reaches 0x{newest.zxid:x}, not 0x{last:x}")
        return tree_summary.summarize_snapshot(newest.path)


def compare(manifest: Manifest, wanted: tree_summary.TreeSummary, found: tree_summary.TreeSummary, last: int) -> None:
    """Raise Damaged if the two trees differ. A value that is missing on one side is not a difference."""
    if differ := difference(wanted, found):
        raise Damaged(f"{manifest.name}: {differ} (at 0x{last:x})")


def difference(wanted: tree_summary.TreeSummary, found: tree_summary.TreeSummary) -> str:
    """Return how the tree that a server loaded differs from the tree in its files; "" if the two do not differ."""
    if wanted.znode_count is not None and wanted.znode_count != found.znode_count:
        return f"a server that starts from it has {found.znode_count} znodes, its files have {wanted.znode_count}"
    if wanted.digest is None or found.digest is None or wanted.digest.version != found.digest.version:
        return ""
    if wanted.digest == found.digest:
        return ""
    digests = f"has the digest {found.digest.value:x}, the ensemble's had {wanted.digest.value:x}"
    return f"the tree of a server that starts from it {digests}"


def sentence(
    manifest: Manifest,
    stream: Moment | None,
    wanted: tree_summary.TreeSummary,
    found: tree_summary.TreeSummary,
    took: Took,
    age: float,
) -> str:
    more = f" and from {stream.transactions} transactions of the stream" if stream else ""
    digest = f"digest {found.digest.value:x} as the ensemble's was" if found.digest and wanted.digest else "no digest confirmed"
    return (
        f"drilled {manifest.name}: a server started from it{more} holds {found.znode_count} znodes, {digest}; restoring took"
        f" {span(took.restore)} ({span(took.start)} to start; {format_size_and_rate(manifest, took.unpacking)}), the data is {span(age)} old"
    )
