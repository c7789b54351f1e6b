"""Keeps a snapshot with missing ACL lists from corrupting the ACLs of znodes (ZOOKEEPER-4689, not fixed in 3.9.7).

A snapshot has a table of numbered ACL lists, and then the znodes, each with the number of its list. The server goes on writing
meanwhile, so a znode can get a number that was given out after the table was written. A server that loads such a snapshot
(`ReferenceCountedACLCache`) neither counts the references to a missing number nor reserves that number. It gives the same number
to the next new list in the log, with these results:

- The server exits if a transaction needs the znode's ACL while the number is still free.
- A replayed `setACL` releases the znode's old number, which by now belongs to other znodes. Their list is dropped, at once or
  after later writes. Nobody can then read, change or delete those znodes, and each later snapshot lacks their list too.
- A znode that keeps its old number silently has the ACL of another znode.

No digest covers ACLs. So zkboot adds every missing number to the table before a server loads the snapshot. All references are
then counted, no number is given out twice, and the replay gives each of these znodes its ACL again. If no log has a znode's ACL,
the znode is left with `LOST_ACL_PLACEHOLDER`.

A learner that gets the tree from its leader over the network has the same fault, and zkboot cannot prevent the fault there: the
learner applies the transactions of that time in memory, and only then writes its first file. `lost_acls` finds that loss.
"""

import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

from zkboot.errors import DamagedData
from zkboot.zookeeper.data.snapshot_verifier import SnapshotVerifier
from zkboot.zookeeper.file_formats import data_files, log_blocks, snapshot_editor, tree_summary, znode_tree
from zkboot.zookeeper.file_formats.snapshot_parser import INT, LONG
from zkboot.zookeeper.file_formats.transactions import SET_ACL, SET_DATA_TYPES, Acl, decode_effect, decode_header

AclList = tuple[Acl, ...]

LOST_ACL_PLACEHOLDER: AclList = (Acl(0, "digest", "zkboot:lost-acl"),)  # grants nothing, so only the super user can use the znode


# --- choosing a snapshot


def find_snapshots_missing_acls(
    snapshot_folder: str, verifier: SnapshotVerifier, skipped_zxids: Collection[int]
) -> dict[int, DamagedData]:
    """Return the zxids of the newest snapshots that lack an ACL list, each with the reason. Raises OSError."""
    incomplete: dict[int, DamagedData] = {}
    for snapshot in _loadable_snapshots_newest_first(snapshot_folder, verifier, skipped_zxids):
        if not snapshot.paths_missing_acls:
            break
        incomplete[snapshot.zxid] = _missing_acls_error(snapshot, snapshot.paths_missing_acls)
    return incomplete


def find_snapshots_with_unrecoverable_acls(
    snapshot_folder: str, log_folder: str, max_record_bytes: int, verifier: SnapshotVerifier, skipped_zxids: Collection[int]
) -> dict[int, DamagedData]:
    """Return the zxids of the newest snapshots that lack an ACL which the logs after them lack too. Raises OSError.

    The server that wrote these snapshots had already lost the ACLs, but an older snapshot may still lead to the ACLs. The logs
    are searched only up to the next snapshot, so that each log is read once.
    """
    unrecoverable: dict[int, DamagedData] = {}
    last_zxid_to_search = sys.maxsize
    for snapshot in _loadable_snapshots_newest_first(snapshot_folder, verifier, skipped_zxids):
        missing = tree_summary.MissingAclTracker(snapshot)
        with suppress(DamagedData, FileNotFoundError):  # the code that replays the logs reports their damage
            for record, log_path in read_records_after(snapshot.zxid, log_folder, max_record_bytes):
                if not missing.paths or record.zxid > last_zxid_to_search:
                    break
                missing.apply_transaction(record, log_path)
        if not missing.paths:
            break
        unrecoverable[snapshot.zxid] = _missing_acls_error(snapshot, missing.paths)
        last_zxid_to_search = snapshot.zxid
    return unrecoverable


def _loadable_snapshots_newest_first(
    snapshot_folder: str, verifier: SnapshotVerifier, skipped_zxids: Collection[int]
) -> Iterator[data_files.SnapshotInfo]:
    """Yield the snapshots that a server could load, except those whose zxid is in `skipped_zxids`."""
    for zxid, path in reversed(data_files.list_data_files(snapshot_folder, data_files.SNAPSHOT_PREFIX)):
        with suppress(DamagedData, FileNotFoundError):
            if zxid not in skipped_zxids and data_files.is_snapshot_finished(path):
                yield verifier.verify(path)


def _missing_acls_error(snapshot: data_files.SnapshotInfo, paths: Collection[str]) -> tree_summary.UnusableSnapshot:
    return tree_summary.UnusableSnapshot(f"snapshot.{snapshot.zxid:x} lacks the ACLs of {len(paths)} znodes", snapshot.zxid)


def read_records_after(zxid: int, log_folder: str, max_record_bytes: int) -> Iterator[tuple[data_files.LogEntry, str]]:
    """Yield the records that a server replays after the snapshot with this zxid, each with the path of its log."""
    for block, path in log_blocks.read_blocks_after(zxid, log_folder, max_record_bytes):
        yield from ((record, path) for record in block.iter_records())


# --- completing a snapshot


def add_missing_acl_lists(
    snapshot: data_files.SnapshotInfo, snapshot_folder: str, log_folder: str, max_record_bytes: int
) -> None:
    """Add the missing ACL lists to a snapshot in a version-2 folder. The file is replaced atomically.

    Raises DamagedData. Raises OSError, also if the disk has no room for a copy of the snapshot.
    """
    if not snapshot.paths_missing_acls:
        return
    path = data_files.find_snapshot_path(snapshot_folder, snapshot.zxid)
    acl_lists = _reconstruct_missing_acl_lists(snapshot, path, log_folder, max_record_bytes)
    table = _read_acl_table(path)
    # The table's count leaves out the open ACL.
    table_head = INT.pack(len(table.acls_by_id) - 1 + len(acl_lists))
    table_head += b"".join(LONG.pack(acl_id) + encode_acl_list(acls) for acl_id, acls in acl_lists.items())
    snapshot_editor.edit_snapshot(path, [snapshot_editor.Edit(table.acl_table_offset, INT.size, table_head)])


def _reconstruct_missing_acl_lists(
    snapshot: data_files.SnapshotInfo, path: str, log_folder: str, max_record_bytes: int
) -> dict[int, AclList]:
    """Return an ACL list for each number that the snapshot's znodes use and its table lacks.

    A replayed `setACL` replaces whatever list the znode has, so `LOST_ACL_PLACEHOLDER` is good enough. Before ZooKeeper 3.9.4, a
    replayed `create` does not replace the list. So a number gets its true list if a `create` shows that list, unless a znode
    whose ACL is in no log has the same number, and would get the list too.
    """
    acl_id_by_path: dict[str, int] = {}
    czxid_by_path: dict[str, int] = {}  # the czxid of each such znode that still has its first ACL
    with open(path, "rb") as raw_file, data_files.open_decompressed(raw_file, path) as file:
        scanner = znode_tree.SnapshotScanner(file, path)
        for name, _, data, data_end in scanner:
            if (acl_id := LONG.unpack_from(data, data_end)[0]) not in scanner.acls_by_id:
                znode = name.decode(errors="replace")
                stat = znode_tree.Stat(*znode_tree.STAT_STRUCT.unpack_from(data, data_end + LONG.size))
                acl_id_by_path[znode] = acl_id
                if stat.aversion == 0:
                    czxid_by_path[znode] = stat.czxid
    acl_lists = dict.fromkeys(acl_id_by_path.values(), LOST_ACL_PLACEHOLDER)
    missing = tree_summary.MissingAclTracker(snapshot)
    with suppress(DamagedData):  # a server may understand a transaction that zkboot does not
        for record, log_path in read_records_after(snapshot.zxid, log_folder, max_record_bytes):
            for change in missing.apply_transaction(record, log_path):
                if change.is_create and czxid_by_path.get(change.path) == record.zxid:
                    acl_lists[acl_id_by_path[change.path]] = change.acls
            if not missing.paths:
                break
    return acl_lists | {acl_id_by_path[znode]: LOST_ACL_PLACEHOLDER for znode in missing.paths}


def encode_acl_list(acls: AclList) -> bytes:
    """Encode an ACL list in jute, as snapshots and transactions contain it."""
    encoded = INT.pack(len(acls))
    for acl in acls:
        encoded += INT.pack(acl.perms) + b"".join(INT.pack(len(text)) + text for text in (acl.scheme.encode(), acl.id.encode()))
    return encoded


# --- checking a loaded tree


class AclProblems(NamedTuple):
    """The paths of the znodes whose ACLs are lost or wrong."""

    lost_paths: list[str]  # the files do not have their ACLs
    mismatched_paths: list[str]  # the server has another ACL than the files, or none


def compute_expected_acls(snapshot: data_files.DataFile, log_folder: str, last_zxid: int) -> dict[bytes, AclList | None]:
    """Return the ACLs that a snapshot and its logs describe at `last_zxid`, except the ACLs that are open to everybody.

    The root's path is empty. Raises DamagedData, OSError.
    """
    expected = {path: acls for path, acls in _read_snapshot_acls(snapshot.path) if acls != znode_tree.OPEN_ACL}
    interned_lists: dict[AclList, AclList] = {}  # millions of znodes may have the same few lists
    for record, log_path in read_records_after(snapshot.zxid, log_folder, data_files.MAX_LENGTH_BYTES):
        if record.zxid > last_zxid or not record.changes_tree or decode_header(record).kind in SET_DATA_TYPES:
            continue
        for change in decode_effect(record, log_path).changes:
            path = change.path.rstrip("/").encode()
            if change.is_delete or change.acls == znode_tree.OPEN_ACL:
                expected.pop(path, None)
            elif change.is_create or change.kind == SET_ACL:
                expected[path] = interned_lists.setdefault(change.acls, change.acls)
    return expected


def verify_loaded_acls(snapshot_path: str, expected: Mapping[bytes, AclList | None]) -> AclProblems:
    """Check the ACL of every znode in the snapshot that a server wrote after its start. Raises DamagedData, OSError."""
    problems = AclProblems([], [])
    for path, acls in _read_snapshot_acls(snapshot_path):
        if acls is None or acls != expected.get(path, znode_tree.OPEN_ACL):
            problems.mismatched_paths.append(path.decode(errors="replace") or "/")
        elif acls == LOST_ACL_PLACEHOLDER:
            problems.lost_paths.append(path.decode(errors="replace") or "/")
    return problems


def find_paths_with_placeholder(snapshot_path: str) -> list[str]:
    """Return the znodes of a snapshot that have `LOST_ACL_PLACEHOLDER`. The root's path is empty. Raises DamagedData, OSError."""
    if LOST_ACL_PLACEHOLDER not in _read_acl_table(snapshot_path).acls_by_id.values():
        return []
    return [path.decode(errors="replace") for path, acls in _read_snapshot_acls(snapshot_path) if acls == LOST_ACL_PLACEHOLDER]


def list_logged_acls(path: str, czxid: int, log_folder: str) -> list[AclList]:
    """Return the ACLs that a znode has had since its creation, so that `aversion` is the index. Raises DamagedData, OSError."""
    history: list[AclList] = []
    for record, log_path in read_records_after(czxid - 1, log_folder, data_files.MAX_LENGTH_BYTES):
        for change in decode_effect(record, log_path).changes:
            if change.path == path and change.is_create and record.zxid == czxid:
                history = [change.acls]
            elif change.path == path and change.kind == SET_ACL and history:
                history.append(change.acls)
    return history


def _read_acl_table(snapshot_path: str) -> znode_tree.SnapshotScanner:
    """Return a scanner that has read a snapshot up to its first znode, and cannot read further."""
    with open(snapshot_path, "rb") as raw_file, data_files.open_decompressed(raw_file, snapshot_path) as file:
        return znode_tree.SnapshotScanner(file, snapshot_path)


def _read_snapshot_acls(snapshot_path: str) -> Iterator[tuple[bytes, AclList | None]]:
    """Yield the path and the ACL of each znode in a snapshot. The ACL is None if the snapshot lacks its list."""
    with open(snapshot_path, "rb") as raw_file, data_files.open_decompressed(raw_file, snapshot_path) as file:
        scanner = znode_tree.SnapshotScanner(file, snapshot_path)
        for path, _, data, data_end in scanner:
            yield path, scanner.acls_by_id.get(LONG.unpack_from(data, data_end)[0])
