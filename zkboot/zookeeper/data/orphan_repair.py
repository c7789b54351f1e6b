"""Keeps a server from losing the children of a znode that was deleted and created again while a snapshot was written.

Such a snapshot can hold the new znode with its new children. The replay deletes the znode, leaves the children in the server's
table of paths, and creates the znode without children. Since ZOOKEEPER-4846, `DataTree.createNode` then finds each child in that
table, and does not link it to its parent. The child is an orphan: its parent does not list it, its sequence number can be given
out again, and the next snapshot lacks it.

So zkboot takes these children out of the snapshot before a server loads it. The replay then creates them from the log. zkboot
cannot do that for a learner that gets the tree from its leader over the network.
"""

import struct
import sys
from collections.abc import Iterator
from contextlib import suppress

from zkboot.errors import DamagedData
from zkboot.zookeeper.file_formats import data_files, log_blocks, snapshot_editor, znode_tree
from zkboot.zookeeper.file_formats.snapshot_parser import ACL_ID_AND_STAT_BYTES, INT
from zkboot.zookeeper.file_formats.transactions import CREATE, DELETE

# This struct is applied behind the data of a znode in a snapshot.
CZXID_STRUCT = struct.Struct(">8xq")
MAX_PATHS_WITHOUT_END = 100_000  # about 15 MB


def remove_future_orphans(
    snapshot: data_files.SnapshotInfo, snapshot_folder: str, log_folder: str, max_record_bytes: int
) -> None:
    """Take the znodes that a replay would orphan out of a snapshot in a version-2 folder. Raises DamagedData, OSError."""
    if children := _find_children_of_recreated_parents(snapshot, snapshot_folder, log_folder, max_record_bytes):
        path = data_files.find_snapshot_path(snapshot_folder, snapshot.zxid)
        if removals := list(_plan_removals(path, snapshot.zxid, children)):
            snapshot_editor.edit_snapshot(path, removals)


def _find_children_of_recreated_parents(
    snapshot: data_files.SnapshotInfo, snapshot_folder: str, log_folder: str, max_record_bytes: int
) -> set[bytes]:
    """Return the paths that were created after a deletion of their parent, while the snapshot may have been written.

    Not every snapshot's digest says when that time ended. Its newest znode is an end too, because no later creation is in the
    snapshot. But finding that znode takes seconds in a large tree, so it is done only if the paths would fill the memory.
    """
    is_end_known = snapshot.digest is not None and snapshot.digest[0] >= snapshot.zxid
    last_zxid = snapshot.fuzzy_end_zxid + 1 if is_end_known else sys.maxsize
    deleted: set[bytes] = set()
    children: set[bytes] = set()
    # A server may understand a transaction that zkboot does not.
    with suppress(DamagedData):
        for block, _ in log_blocks.read_blocks_after(snapshot.zxid, log_folder, max_record_bytes):
            for _, kind, path, *_ in block.slice_by_zxid(0, last_zxid).iter_operations():
                if kind == DELETE:
                    deleted.add(path)
                elif kind == CREATE and path.rpartition(b"/")[0] in deleted:
                    children.add(path)
            if last_zxid == sys.maxsize and len(deleted) + len(children) > MAX_PATHS_WITHOUT_END:
                last_zxid = _find_newest_czxid(data_files.find_snapshot_path(snapshot_folder, snapshot.zxid))
            if block.last_zxid >= last_zxid:
                break
    return children


def _find_newest_czxid(snapshot_path: str) -> int:
    with open(snapshot_path, "rb") as raw_file, data_files.open_decompressed(raw_file, snapshot_path) as file:
        scanner = znode_tree.SnapshotScanner(file, snapshot_path)
        return max((int(CZXID_STRUCT.unpack_from(data, data_end)[0]) for _, _, data, data_end in scanner), default=0)


def _plan_removals(snapshot_path: str, snapshot_zxid: int, children: set[bytes]) -> Iterator[snapshot_editor.Edit]:
    """Yield the edits that remove the `children` with their descendants, except a child that is older than the snapshot."""
    removed: set[bytes] = set()
    with open(snapshot_path, "rb") as raw_file, data_files.open_decompressed(raw_file, snapshot_path) as file:
        scanner = znode_tree.SnapshotScanner(file, snapshot_path)
        offset = scanner.tree_offset
        for path, size, data, data_end in scanner:
            length = 2 * INT.size + len(path) + max(size, 0) + ACL_ID_AND_STAT_BYTES
            is_new_child = path in children and CZXID_STRUCT.unpack_from(data, data_end)[0] > snapshot_zxid
            if is_new_child or (removed and path.rpartition(b"/")[0] in removed):
                removed.add(path)
                yield snapshot_editor.Edit(offset, length)
            offset += length
