"""This module has a scratch server load the files of another ZooKeeper, and write them as a new snapshot.

zkboot selects the files and checks that none is missing, because a server silently loads logs that have a gap. Then zkboot
compares the server's tree with the tree in the files.
"""

import os
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from zkboot import files
from zkboot.backup import progress
from zkboot.backup.file_selection import BackupFileSet, DataFolders, open_consistent_files
from zkboot.backup.log_messages import LogCallback
from zkboot.backup.manifest import PIECE_BYTES
from zkboot.backup.sequence_verifier import max_loadable_record_bytes
from zkboot.errors import DamagedData, NotEnoughDiskSpace, UnknownFact, ZkbootError
from zkboot.migrate import file_extraction, gap_detection, import_files, required_settings, s3_source
from zkboot.migrate.import_files import ImportFolders
from zkboot.model import ClusterIdentity
from zkboot.restore import drill, scratch_server
from zkboot.settings import sizing
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.text import format_size
from zkboot.zookeeper.data import startup_digest_check
from zkboot.zookeeper.data.folder_contents import CURRENT_EPOCH_FILE
from zkboot.zookeeper.file_formats import data_files, tree_summary, txnlog, znode_tree
from zkboot.zookeeper.file_formats.snapshot_parser import LONG
from zkboot.zookeeper.file_formats.transactions import decode_effect, decode_header
from zkboot.zookeeper.protocol import client_session


class ImportRequest(NamedTuple):
    """The operator's arguments: a data folder or a tar archive, and the dataLogDir if there is one."""

    path: str
    log_dir: str | None = None


class ConvertedSnapshot(NamedTuple):
    """The new snapshot, and the identity in its tree if another zkboot cluster made the data."""

    file_set: BackupFileSet
    identity: ClusterIdentity | None


@contextmanager
def convert_to_snapshot(
    settings: Settings, request: ImportRequest, log: LogCallback, sasl_users: Collection[str] | None = None
) -> Iterator[ConvertedSnapshot]:
    """Convert the files to a new snapshot, which is removed when the context ends.

    Raises DamagedData, NotEnoughDiskSpace, UnknownFact, ZkbootError with the reason why a server cannot load the files.
    """
    with (
        scratch_server.clean_up_before_and_after(scratch_server.ScratchServer(settings, sizing.MIN_HEAP_BYTES)) as workspace,
        files.os_errors_as_unknown_fact(),
    ):
        work_dir = f"{workspace.folder}/given"
        if request.path.startswith("s3://"):
            with s3_source.open_object(settings, request.path) as file:
                folders = import_files.extract_files(request.path, file, request.log_dir, work_dir)
        else:
            folders = import_files.locate_or_extract_files(request.path, request.log_dir, work_dir)
        last_transaction = gap_detection.describe_last_transaction(folders)
        try:
            new_snapshot, warnings = _rewrite_and_verify_snapshot(settings, request.path, folders, workspace, log)
        except DamagedData as error:  # the operator knows the archive, and not the folder into which it was extracted
            problem = error.problem.replace(f"{work_dir}/", f"{request.path}: ")
            advice = error.next_step or "try the files of another server of that ensemble"
            if request.log_dir is None and not folders.is_single_snapshot and not error.next_step:
                advice += f". {folders.log_dir_advice}"
            raise DamagedData(f"{problem}; {last_transaction}. Nothing was done", advice) from None
        warnings += gap_detection.describe_unused_logs(folders)
        log(f"{request.path} {'may be incomplete' if warnings else 'shows no sign of a missing file'}; {last_transaction}")
        requirements = required_settings.find_data_requirements(_iter_znodes(new_snapshot), settings, sasl_users)
        for warning in (*warnings, *requirements.warnings):
            log(f"WARNING: {warning}")
        if requirements.setting_changes:
            headline = "nothing was done, because the data needs other settings. Change them on every node, then run this again:"
            raise ZkbootError("\n  ".join([headline, *requirements.setting_changes]))
        identities = [
            client_session.parse_identity(znode.data or b"")
            for _, znode in _iter_znodes(new_snapshot, client_session.IDENTITY_ZNODE.encode())
        ]
        folder = os.path.dirname(new_snapshot)
        with open_consistent_files(DataFolders(folder, folder, max_loadable_record_bytes(settings)), -1) as file_set:
            yield ConvertedSnapshot(file_set, identities[0] if identities else None)


def _rewrite_and_verify_snapshot(
    settings: Settings, path: str, folders: ImportFolders, workspace: scratch_server.ScratchServer, log: LogCallback
) -> tuple[str, list[str]]:
    """Return the path of a new snapshot with all data of the files, and warnings that a file may be missing.

    Raises DamagedData.
    """
    if not import_files.list_data_file_names(folders.snapshot_dir, data_files.SNAPSHOT_PREFIX):
        gap_detection.require_logs_from_first_zxid(folders)
        folders = folders._replace(snapshot_dir=_create_empty_snapshot_dir(folders, workspace))
        log(f"{path} has no snapshot, but its logs begin with the first transaction")
    try:
        server, copies, warnings = _copy_to_scratch_server(settings, path, folders)
    except DamagedData:
        repaired = _repair_torn_logs(folders, f"{workspace.folder}/mended", max_loadable_record_bytes(settings))
        if repaired is None:
            raise
        log(f"a full disk had torn a log in {path}: in the copy, it is mended without a loss")
        server, copies, warnings = _copy_to_scratch_server(settings, path, repaired)
    expected_tree = tree_summary.summarize_snapshot_and_logs(copies[0], copies[1:], max_loadable_record_bytes(settings))
    new_snapshot = _run_server_for_snapshot(server, f"{workspace.folder}/new")
    actual_tree = tree_summary.summarize_snapshot(new_snapshot)
    if startup_digest_check.has_only_harmless_mismatches(server.data_dir):
        expected_tree = expected_tree._replace(digest=None)
    if expected_tree.digest is None or actual_tree.digest is None:
        warnings += gap_detection.check_gaps_between_epochs(copies[0], copies[1:])
    if difference := drill.describe_tree_difference(expected_tree, actual_tree):
        raise DamagedData(f"a file of {path} is missing or wrong: {difference}")
    return new_snapshot, warnings


def _copy_to_scratch_server(
    settings: Settings, path: str, folders: ImportFolders
) -> tuple[scratch_server.ScratchServer, list[str], list[str]]:
    """Copy the snapshot and the logs after it to a scratch server. Return the server, the paths of the copies, and warnings."""
    with open_consistent_files(
        DataFolders(folders.snapshot_dir, folders.log_dir, max_loadable_record_bytes(settings)), -1
    ) as file_set:
        size = sum(part.size for part in file_set.files)
        warnings = list(gap_detection.check_for_missing_newest_data(folders, file_set.last_zxid))
        heap = scratch_server.compute_heap_for_files(
            settings, size, [part.path for part in file_set.files], sizing.read_total_memory_bytes()
        )
        server = scratch_server.ScratchServer(settings, heap)
        _require_disk_and_memory(server.folder, size, heap)
        files.make_folder(f"{server.data_dir}/version-2")
        copies = []
        with progress.show_progress_bar(f"copying {os.path.basename(path)}", size) as advance:
            for part in file_set.files:
                copies.append(f"{server.data_dir}/{part.path}")
                with os.fdopen(files.create_private_file(copies[-1]), "wb") as file:
                    while piece := os.pread(part.descriptor, min(PIECE_BYTES, part.size - file.tell()), file.tell()):
                        file.write(piece)
                        advance(len(piece))
    extra = {
        **settings.zookeeper.extra,
        "extendedTypesEnabled": _needs_extended_types(path, copies, max_loadable_record_bytes(settings)),
    }
    return (
        scratch_server.ScratchServer(settings._replace(zookeeper=settings.zookeeper._replace(extra=extra)), heap),
        copies,
        warnings,
    )


def _needs_extended_types(path: str, copies: Sequence[str], max_record_bytes: int) -> bool:
    """Whether a snapshot and its logs have znodes with a time to live, which a server deletes without extendedTypesEnabled.

    With that setting, a server cannot load the ephemeral znodes of sessions that begin with 0xff. Raises ZkbootError if the data
    has both kinds of znodes.
    """
    snapshot, *logs = copies
    with open(snapshot, "rb") as plain, data_files.open_decompressed(plain, snapshot) as file:
        walk = znode_tree.SnapshotScanner(file, snapshot)
        stats = (znode_tree.Stat(*znode_tree.STAT_STRUCT.unpack_from(data, end + LONG.size)) for _, _, data, end in walk)
        owners = {stat.ephemeral_owner for stat in stats if znode_tree.is_extended_type_owner(stat.ephemeral_owner)}
        sessions = walk.sessions
    snapshot_zxid = data_files.zxid_from_file_name(os.path.basename(snapshot), data_files.SNAPSHOT_PREFIX)
    for log_path in logs:
        for record in (record for record in txnlog.read_log(log_path, max_record_bytes) if record.zxid > snapshot_zxid):
            session = decode_header(record).session
            if znode_tree.is_extended_type_owner(session):
                sessions.add(session)
            owners.update(
                change.owner
                for change in decode_effect(record, log_path).changes
                if znode_tree.is_extended_type_owner(change.owner)
            )
    has_ttl = any(znode_tree.znode_kind_from_owner(owner) == "ttl" for owner in owners - sessions)
    if has_ttl and any(znode_tree.znode_kind_from_owner(owner) == "ephemeral" for owner in owners):
        raise ZkbootError(
            f"{path} has znodes with a time to live, and ephemeral znodes of sessions that begin with 0xff. No server loads both:"
            " nothing was done",
            "end those sessions on the old ensemble, restart a server so that it writes a snapshot, and copy its files again",
        )
    return has_ttl


def _repair_torn_logs(folders: ImportFolders, folder: str, max_record_bytes: int) -> ImportFolders | None:
    """Copy the logs that the import uses into `folder`, and repair the copies that a full disk had torn.

    Returns the folders with the repaired logs, or None if no log was torn.
    """
    logs = import_files.list_used_logs(folders)
    if not any(txnlog.is_torn_and_repairable(log, max_record_bytes) for log in logs):
        return None
    files.make_folder(folder)
    copies = [file_extraction.copy_log(log, folder) for log in logs]
    for copy in copies:
        txnlog.repair_torn_log(copy, f"{folder}/new", max_record_bytes)
    return folders._replace(log_dir=folder)


def _require_disk_and_memory(folder: str, size: int, heap: int) -> None:
    """Raise NotEnoughDiskSpace if the disk, or UnknownFact if the memory, is too small to load files of `size` bytes."""
    free = files.free_bytes(folder)
    needed_disk = 2 * size + scratch_server.DISK_HEADROOM_BYTES
    if free < needed_disk:
        raise NotEnoughDiskSpace(
            f"loading the files needs {format_size(needed_disk)} of disk, {folder} has {format_size(free)} free: nothing was"
            " done",
            file_extraction.LARGER_DISK_ADVICE,
        )
    available = sizing.read_available_memory_bytes()
    needed_memory = heap + scratch_server.JVM_OVERHEAD_BYTES
    if available < needed_memory:
        raise UnknownFact(
            f"loading the files needs {format_size(needed_memory)} of memory, {format_size(available)}"
            " are available: nothing was done",
            "try another node",
        )


def _run_server_for_snapshot(server: scratch_server.ScratchServer, folder: str) -> str:
    """Start and stop the server, and return a link in `folder` to the snapshot that the server wrote before it served."""
    with step("start scratch server"):
        server.start()
    server.stop()
    snapshots = data_files.list_data_files(f"{server.data_dir}/version-2", data_files.SNAPSHOT_PREFIX)
    # The given snapshot may have the same zxid, and another compression.
    newest = max(snapshots, key=lambda snapshot: (snapshot.zxid, os.path.getmtime(snapshot.path))).path
    files.make_folder(folder)
    new_snapshot = f"{folder}/{os.path.basename(newest)}"
    os.link(newest, new_snapshot)
    return new_snapshot


def _iter_znodes(snapshot: str, only_path: bytes | None = None) -> Iterator[tuple[str, znode_tree.Znode]]:
    with open(snapshot, "rb") as plain, data_files.open_decompressed(plain, snapshot) as file:
        yield from znode_tree.read_snapshot_znodes(file, snapshot, lambda path: only_path in (None, path))


def _create_empty_snapshot_dir(folders: ImportFolders, server: scratch_server.ScratchServer) -> str:
    """Return a folder with the snapshot of an empty tree, which replaces the operator's folder of snapshots."""
    files.make_folder(f"{server.data_dir}/version-2")
    server.start()
    server.stop()
    folder = f"{server.folder}/empty"
    os.rename(f"{server.data_dir}/version-2", folder)
    files.write_atomically(
        f"{folder}/{CURRENT_EPOCH_FILE}", files.read_text(f"{folders.snapshot_dir}/{CURRENT_EPOCH_FILE}") or ""
    )
    return folder
