"""This module has a scratch server load the files of another ZooKeeper, and write them as a new snapshot.

zkboot selects the files and checks that none is missing, because a server silently loads logs that have a gap. Then zkboot
compares the server's tree with the tree in the files.
"""

import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from zkboot import files
from zkboot.backup import progress
from zkboot.backup.manifest import PIECE
from zkboot.backup.sequence import largest
from zkboot.backup.survey import DataFolders, Survey, survey
from zkboot.backup.verify import Tell
from zkboot.errors import Damaged, NoRoom, UnknownFact, ZkbootError
from zkboot.migrate import gaps, inputs, needs
from zkboot.migrate.inputs import Given
from zkboot.model import ClusterIdentity
from zkboot.restore import drill, scratch
from zkboot.settings import sizing
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.text import mib
from zkboot.zookeeper.data import startup_digest_check
from zkboot.zookeeper.data.folder_contents import CURRENT_EPOCH_FILE
from zkboot.zookeeper.file_formats import data_files, tree_summary, txnlog, znode_tree
from zkboot.zookeeper.file_formats.snapshot_parser import LONG
from zkboot.zookeeper.file_formats.transactions import decode_effect, decode_header
from zkboot.zookeeper.protocol import client_session


class Asked(NamedTuple):
    """The operator's arguments: a data folder or a tar archive, and the dataLogDir if there is one."""

    path: str
    log_dir: str | None = None


class Loaded(NamedTuple):
    """The new snapshot, and the identity in its tree if another zkboot cluster made the data."""

    survey: Survey
    identity: ClusterIdentity | None


@contextmanager
def loaded(settings: Settings, asked: Asked, tell: Tell) -> Iterator[Loaded]:
    """Convert the files to a new snapshot, which is removed when the context ends.

    Raises Damaged, NoRoom, UnknownFact, ZkbootError with the reason why a server cannot load the files.
    """
    with scratch.emptied(scratch.Scratch(settings, sizing.SMALLEST_HEAP)) as place, files.unknown_on_error():
        path = inputs.download(settings, asked.path, f"{place.folder}/s3") if asked.path.startswith("s3://") else asked.path
        found = inputs.find(path, asked.log_dir, f"{place.folder}/given")
        last = gaps.last_transaction(found)
        try:
            new, warnings = _rewritten(settings, asked.path, found, place, tell)
        except Damaged as error:  # the operator knows the archive, and not the folder into which it was extracted
            problem = error.problem.replace(f"{place.folder}/given/", f"{asked.path}: ")
            advice = error.next_step or "try the files of another server of that ensemble"
            if asked.log_dir is None and os.path.isdir(path) and not error.next_step:
                advice += f". {gaps.OTHER_FOLDER}"
            raise Damaged(f"{problem}; {last}. Nothing was done", advice) from None
        tell(f"{asked.path} {'may be incomplete' if warnings else 'shows no sign of a missing file'}; {last}")
        needed = needs.of(_znodes(new), settings)
        for warning in (*warnings, *needed.warnings):
            tell(f"WARNING: {warning}")
        if needed.settings:
            first = "nothing was done, because the data needs other settings. Change them on every node, then run this again:"
            raise ZkbootError("\n  ".join([first, *needed.settings]))
        marks = [
            client_session.parse_identity(znode.data or b"") for _, znode in _znodes(new, client_session.IDENTITY_ZNODE.encode())
        ]
        folder = os.path.dirname(new)
        with survey(DataFolders(folder, folder, largest(settings)), -1) as snapshot:
            yield Loaded(snapshot, marks[0] if marks else None)


def _rewritten(settings: Settings, path: str, found: Given, place: scratch.Scratch, tell: Tell) -> tuple[str, list[str]]:
    """Return the path of a new snapshot with all data of the files, and warnings that a file may be missing. Raises Damaged."""
    if not inputs.names(found.snapshots, data_files.SNAPSHOT_PREFIX):
        gaps.at_the_beginning(found)
        found = found._replace(snapshots=_empty_tree(found, place))
        tell(f"{path} has no snapshot, but its logs begin with the first transaction")
    try:
        server, copies, warnings = _place(settings, path, found)
    except Damaged:
        mended = _mended(found, f"{place.folder}/mended", largest(settings))
        if mended is None:
            raise
        tell(f"a full disk had torn a log in {path}: in the copy, it is mended without a loss")
        server, copies, warnings = _place(settings, path, mended)
    wanted = tree_summary.summarize_snapshot_and_logs(copies[0], copies[1:], largest(settings))
    new = _load(server, f"{place.folder}/new")
    made = tree_summary.summarize_snapshot(new)
    if startup_digest_check.has_only_harmless_mismatches(server.data):
        wanted = wanted._replace(digest=None)
    if wanted.digest is None or made.digest is None:
        warnings += gaps.in_the_middle(copies[0], copies[1:])
    if differ := drill.difference(wanted, made):
        raise Damaged(f"a file of {path} is missing or wrong: {differ}")
    return new, warnings


def _place(settings: Settings, path: str, found: Given) -> tuple[scratch.Scratch, list[str], list[str]]:
    """Copy the snapshot and the logs after it to a scratch server. Return the server, the paths of the copies, and warnings."""
    with survey(DataFolders(found.snapshots, found.logs, largest(settings)), -1) as whole:
        size = sum(part.size for part in whole.parts)
        warnings = list(gaps.at_the_end(found, whole.last))
        heap = scratch.heap_of(settings, size, [part.path for part in whole.parts], sizing.memory_of_machine())
        server = scratch.Scratch(settings, heap)
        _expect_room(server.folder, size, heap)
        files.make_folder(f"{server.data}/version-2")
        copies = []
        with progress.shown(f"copying {os.path.basename(path)}", size) as moved:
            for part in whole.parts:
                copies.append(f"{server.data}/{part.path}")
                with os.fdopen(files.create(copies[-1]), "wb") as file:
                    while piece := os.pread(part.descriptor, min(PIECE, part.size - file.tell()), file.tell()):
                        file.write(piece)
                        moved(len(piece))
    extra = {**settings.zookeeper.extra, "extendedTypesEnabled": _needs_extended_types(path, copies, largest(settings))}
    return scratch.Scratch(settings._replace(zookeeper=settings.zookeeper._replace(extra=extra)), heap), copies, warnings


def _needs_extended_types(path: str, copies: Sequence[str], longest: int) -> bool:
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
    begin = data_files.zxid_from_file_name(os.path.basename(snapshot), data_files.SNAPSHOT_PREFIX)
    for log in logs:
        for record in (record for record in txnlog.read_log(log, longest) if record.zxid > begin):
            session = decode_header(record).session
            if znode_tree.is_extended_type_owner(session):
                sessions.add(session)
            owners.update(
                change.owner for change in decode_effect(record, log).changes if znode_tree.is_extended_type_owner(change.owner)
            )
    has_ttl = any(znode_tree.znode_kind_from_owner(owner) == "ttl" for owner in owners - sessions)
    if has_ttl and any(znode_tree.znode_kind_from_owner(owner) == "ephemeral" for owner in owners):
        raise ZkbootError(
            f"{path} has znodes with a time to live, and ephemeral znodes of sessions that begin with 0xff. No server loads both:"
            " nothing was done",
            "end those sessions on the old ensemble, restart a server so that it writes a snapshot, and copy its files again",
        )
    return has_ttl


def _mended(found: Given, folder: str, longest: int) -> Given | None:
    """Copy the logs into `folder`, and repair the copies that a full disk had torn.

    Returns the folders with the repaired logs, or None if no log was torn.
    """
    files.make_folder(folder)
    logs = data_files.list_data_files(found.logs, data_files.LOG_PREFIX)
    _expect_room(folder, sum(os.path.getsize(log.path) for log in logs), 0)
    copies = [shutil.copyfile(log.path, f"{folder}/{os.path.basename(log.path)}") for log in logs]
    torn = sum(txnlog.repair_torn_log(copy, f"{folder}/new", longest) for copy in copies)
    return found._replace(logs=folder) if torn else None


def _expect_room(folder: str, size: int, heap: int) -> None:
    """Raise NoRoom if the disk, or UnknownFact if the memory, is too small to load files of `size` bytes."""
    free = files.room(folder)
    needed_disk = 2 * size + scratch.BESIDE_THE_FILES
    if free < needed_disk:
        raise NoRoom(
            f"loading the files needs {mib(needed_disk)} of disk, {folder} has {mib(free)} free: nothing was done. Add"
            " --set node.state_dir=... with a folder on a larger disk"
        )
    available = sizing.available_memory()
    needed_memory = heap + scratch.BESIDE_THE_HEAP
    if available < needed_memory:
        raise UnknownFact(
            f"loading the files needs {mib(needed_memory)} of memory, {mib(available)} are available: nothing was done",
            "try another node",
        )


def _load(server: scratch.Scratch, folder: str) -> str:
    """Start and stop the server, and return a link in `folder` to the snapshot that the server wrote before it served."""
    with step("start scratch server"):
        server.start()
    server.stop()
    snapshots = data_files.list_data_files(f"{server.data}/version-2", data_files.SNAPSHOT_PREFIX)
    # The given snapshot may have the same zxid, and another compression.
    newest = max(snapshots, key=lambda found: (found.zxid, os.path.getmtime(found.path))).path
    files.make_folder(folder)
    new = f"{folder}/{os.path.basename(newest)}"
    os.link(newest, new)
    return new


def _znodes(snapshot: str, only: bytes | None = None) -> Iterator[tuple[str, znode_tree.Znode]]:
    with open(snapshot, "rb") as plain, data_files.open_decompressed(plain, snapshot) as file:
        yield from znode_tree.read_snapshot_znodes(file, snapshot, lambda path: only in (None, path))


def _empty_tree(found: Given, server: scratch.Scratch) -> str:
    """Return a folder with the snapshot of an empty tree, which replaces the operator's folder of snapshots."""
    files.make_folder(f"{server.data}/version-2")
    server.start()
    server.stop()
    folder = f"{server.folder}/empty"
    os.rename(f"{server.data}/version-2", folder)
    files.write(f"{folder}/{CURRENT_EPOCH_FILE}", files.read_text(f"{found.snapshots}/{CURRENT_EPOCH_FILE}") or "")
    return folder
