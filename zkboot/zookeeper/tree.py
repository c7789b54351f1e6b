"""Summarises the tree that snapshots and logs describe: the number of its znodes, and ZooKeeper's own digest of all znodes.

The digest is `DigestCalculator`'s sum over the path, data and stat of every znode except those below /zookeeper. A leader
computes the digest when it makes a transaction, and writes the digest behind the transaction into the log.
"""

import sys
from collections.abc import Iterable
from typing import NamedTuple

from zkboot.errors import Damaged
from zkboot.zookeeper import formats, txnlog
from zkboot.zookeeper.transactions import CREATES, DELETES, SET_ACL, Change, Digest, effect_of, is_old_close


class Tree(NamedTuple):
    """The number of znodes and the digest of a tree. Each is None if the files do not contain it."""

    nodes: int | None
    digest: Digest | None


class Obstacle(Damaged):
    """The reason to skip the snapshot with this zxid. A server would load the snapshot, so it must be renamed before a start."""

    def __init__(self, text: str, zxid: int) -> None:
        super().__init__(text)
        self.zxid = zxid


class WithoutAcls:
    """A tracker of the znodes whose ACL lists are missing in a snapshot, through the transactions after the snapshot.

    `paths` are the znodes whose ACLs no transaction has shown yet. The root's path is empty. `acl_repair` explains the fault.
    """

    def __init__(self, snapshot: formats.Snapshot) -> None:
        self.paths = set(snapshot.without_acls)

    def follow(self, record: formats.Record, log: str) -> list[Change]:
        """Apply the next transaction. Returns its changes that create or delete one of the `paths`, or set such a path's ACL."""
        settling = []
        for change in effect_of(record, log).changes if self.paths else ():
            path = change.path.rstrip("/")
            if path in self.paths and change.kind in (*CREATES, *DELETES, SET_ACL):
                self.paths.remove(path)
                settling.append(change)
        return settling


def of_snapshot(path: str) -> Tree:
    """Verify a snapshot, and return the summary of its tree. Raises Damaged (with the offset), OSError."""
    found = formats.read_snapshot(path)
    return Tree(found.nodes, _digest(found))


def _digest(snapshot: formats.Snapshot) -> Digest | None:
    """Return the digest of a snapshot's tree; None if the snapshot has no digest.

    If a server has loaded a snapshot and no transaction after it, it writes zeros in place of the digest into its next snapshot.
    """
    if snapshot.digest is None or (snapshot.zxid > 0 and snapshot.digest[0] == 0):
        return None
    return Digest(*snapshot.digest[1:])


def of_files(snapshot: str, logs: Iterable[str], largest: int) -> Tree:
    """Return the summary of the tree that a server would load from these files, computed without a server.

    The snapshot may already contain the transactions from its zxid to the end of its fuzzy range, and the next transaction: a
    server changes its tree before it records the zxid. So for each path that these transactions create or delete, the last of
    them decides whether the path exists. A snapshot without a digest, as ZooKeeper 3.4 and 3.5 write it, does not tell where its
    fuzzy range ends. Then this rule holds for all transactions.

    `max_record_bytes` is the longest payload that a server accepts. Raises Damaged (with file and offset), OSError.
    """
    begin = formats.read_snapshot(snapshot)
    fuzzy_end = begin.fuzzy_end if begin.digest else sys.maxsize
    digest = _digest(begin) if fuzzy_end == begin.zxid else None
    touched: dict[bytes, bool] = {}
    more = begin.nodes
    reached = begin.zxid
    counted = True
    for log in logs:
        for record in txnlog.read_log(log, largest):
            if record.zxid <= reached:
                continue
            fuzzy = reached <= fuzzy_end
            reached = record.zxid
            effect = effect_of(record, log)
            digest = effect.digest or (None if record.changes else digest)
            counted = counted and not (record.changes and is_old_close(record.payload))
            for path, there in effect.paths:
                if fuzzy:
                    touched[path.encode()] = there
                else:
                    more += 1 if there else -1
    if touched:
        with open(snapshot, "rb") as file:
            more -= sum(path in touched for znodes in formats.read_znodes(file, snapshot) for path in znodes)
    return Tree(more + sum(touched.values()) if counted else None, digest)
