"""Summarises the tree that snapshots and logs describe: the number of its znodes, and ZooKeeper's own digest of all znodes.

The digest is `DigestCalculator`'s sum over the path, data and stat of every znode except those below /zookeeper. A leader
computes the digest when it makes a transaction, and writes the digest behind the transaction into the log.
"""

import sys
from collections.abc import Iterable
from typing import NamedTuple

from zkboot.errors import DamagedData
from zkboot.zookeeper.file_formats import data_files, txnlog
from zkboot.zookeeper.file_formats.transactions import (
    CREATE_TYPES,
    DELETE_TYPES,
    SET_ACL,
    TreeDigest,
    ZnodeChange,
    decode_effect,
    is_close_session_without_paths,
)


class TreeSummary(NamedTuple):
    """The number of znodes and the digest of a tree. Each is None if the files do not contain it."""

    znode_count: int | None
    digest: TreeDigest | None


class UnusableSnapshot(DamagedData):
    """The reason to skip the snapshot with this zxid. A server would load the snapshot, so it must be renamed before a start."""

    def __init__(self, text: str, zxid: int) -> None:
        super().__init__(text)
        self.zxid = zxid


class MissingAclTracker:
    """A tracker of the znodes whose ACL lists are missing in a snapshot, through the transactions after the snapshot.

    `paths` are the znodes whose ACLs no transaction has shown yet. The root's path is empty. `acl_repair` explains the fault.
    """

    def __init__(self, snapshot: data_files.SnapshotInfo) -> None:
        self.paths = set(snapshot.paths_missing_acls)

    def apply_transaction(self, record: data_files.LogEntry, log_path: str) -> list[ZnodeChange]:
        """Apply the next transaction. Returns its changes that create or delete one of the `paths`, or set such a path's ACL."""
        resolving_changes = []
        for change in decode_effect(record, log_path).changes if self.paths else ():
            path = change.path.rstrip("/")
            if path in self.paths and change.kind in (*CREATE_TYPES, *DELETE_TYPES, SET_ACL):
                self.paths.remove(path)
                resolving_changes.append(change)
        return resolving_changes


def summarize_snapshot(path: str) -> TreeSummary:
    """Verify a snapshot, and return the summary of its tree. Raises DamagedData (with the offset), OSError."""
    snapshot = data_files.verify_snapshot_file(path)
    return TreeSummary(snapshot.znode_count, _snapshot_digest(snapshot))


def _snapshot_digest(snapshot: data_files.SnapshotInfo) -> TreeDigest | None:
    """Return the digest of a snapshot's tree; None if the snapshot has no digest.

    If a server has loaded a snapshot and no transaction after it, it writes zeros in place of the digest into its next snapshot.
    """
    if snapshot.digest is None or (snapshot.zxid > 0 and snapshot.digest[0] == 0):
        return None
    return TreeDigest(*snapshot.digest[1:])


def summarize_snapshot_and_logs(snapshot_path: str, log_paths: Iterable[str], max_record_bytes: int) -> TreeSummary:
    """Return the summary of the tree that a server would load from these files, computed without a server.

    The snapshot may already contain the transactions from its zxid to the end of its fuzzy range, and the next transaction: a
    server changes its tree before it records the zxid. So for each path that these transactions create or delete, the last of
    them decides whether the path exists. A snapshot without a digest, as ZooKeeper 3.4 and 3.5 write it, does not tell where its
    fuzzy range ends. Then this rule holds for all transactions.

    `max_record_bytes` is the longest payload that a server accepts. Raises DamagedData (with file and offset), OSError.
    """
    snapshot = data_files.verify_snapshot_file(snapshot_path)
    fuzzy_end = snapshot.fuzzy_end_zxid if snapshot.digest else sys.maxsize
    digest = _snapshot_digest(snapshot) if fuzzy_end == snapshot.zxid else None
    exists_after_fuzzy_range: dict[bytes, bool] = {}
    znode_count = snapshot.znode_count
    last_zxid = snapshot.zxid
    is_countable = True
    for log_path in log_paths:
        for record in txnlog.read_log(log_path, max_record_bytes):
            if record.zxid <= last_zxid:
                continue
            fuzzy = last_zxid <= fuzzy_end
            last_zxid = record.zxid
            effect = decode_effect(record, log_path)
            digest = effect.digest or (None if record.changes_tree else digest)
            is_countable = is_countable and not (record.changes_tree and is_close_session_without_paths(record.payload))
            for path, exists in effect.created_and_deleted_paths:
                if fuzzy:
                    exists_after_fuzzy_range[path.encode()] = exists
                else:
                    znode_count += 1 if exists else -1
    if exists_after_fuzzy_range:
        with open(snapshot_path, "rb") as file:
            znode_count -= sum(
                path in exists_after_fuzzy_range for paths in data_files.read_znode_paths(file, snapshot_path) for path in paths
            )
    return TreeSummary(znode_count + sum(exists_after_fuzzy_range.values()) if is_countable else None, digest)
