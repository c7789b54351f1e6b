"""What each znode must be: its data, its ACL and its stat. Nothing here does I/O, or knows zkboot's code.

A znode's data is its path, and its ACL names the write that has set it. So a tree shows which writes it has, and `model.py`
judges a lost change of an ACL like any other lost write. ZooKeeper's digests do not cover ACLs.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL, OPEN_ACL_UNSAFE, make_acl

Acl = tuple[ACL, ...]


class Znode(NamedTuple):
    data: bytes
    acl: Acl
    stat: ZnodeStat


Tree = Mapping[str, Znode | None]  # by the path without its first slash; None if the server refuses to read the znode


def acl_named(write: str) -> Acl:
    """Return an ACL that allows everything, and that only this write sets."""
    return *OPEN_ACL_UNSAFE, make_acl("digest", f"{write}:x", read=True)


def first_acl(path: str) -> Acl:
    """Return the ACL with which the znode is created. One write creates a top-level znode and all that is below it."""
    return acl_named(path.partition("/")[0])


class ExpectedZnodes:
    """The stat that each znode had when it was first read, and the ACLs that the client has tried to give it since."""

    def __init__(self) -> None:
        self._first_stats: dict[str, ZnodeStat] = {}
        self._acl_writes: dict[tuple[str, Acl], tuple[str, ...]] = {}  # all writes that have led to this ACL of this path

    def remember_stats(self, tree: Tree) -> None:
        for path, znode in tree.items():
            if znode:
                self._first_stats.setdefault(path, znode.stat)

    def expect_acl(self, write: str, path: str, old: Acl, new: Acl) -> None:
        """Call this before the request is sent: the server may carry it out without an answer."""
        self._acl_writes[path, new] = (*self.acl_writes(path, old), write)

    def acl_writes(self, path: str, acl: Acl) -> tuple[str, ...]:
        """Return the names of the writes by which the znode has come from its first ACL to this one, oldest first."""
        return self._acl_writes.get((path, acl), ())

    def writes_in(self, tree: Tree) -> frozenset[str]:
        """Return the names of all writes that the tree has."""
        creations = {path for path in tree if "/" not in path}
        return frozenset(creations).union(*(self.acl_writes(path, znode.acl) for path, znode in tree.items() if znode))

    def faults_of(self, tree: Tree) -> list[str]:
        """Return one sentence for each way in which znodes differ from what the client has written."""
        self.remember_stats(tree)
        paths_by_fault = defaultdict(list)
        for path, znode in sorted(tree.items()):
            for fault in self._faults_of_znode(path, znode):
                paths_by_fault[fault].append(path)
        return [f"{len(paths)} znodes {fault}, such as /{paths[0]}" for fault, paths in paths_by_fault.items()]

    def _faults_of_znode(self, path: str, znode: Znode | None) -> Iterator[str]:
        if znode is None:
            yield "cannot be read"
            return
        if znode.data != path.encode():
            yield "have other data"
        acl_writes = self.acl_writes(path, znode.acl)
        if not acl_writes and znode.acl != first_acl(path):
            yield "have an ACL that the client never gave them"
        elif znode.stat.aversion != len(acl_writes):
            yield "have an ACL of another version than their stat says"
        expected = self._first_stats[path]._replace(aversion=znode.stat.aversion)
        if expected.numChildren:  # to skip sequence numbers, a restore creates and deletes a child below each parent
            cversion, pzxid = max(expected.cversion, znode.stat.cversion), max(expected.pzxid, znode.stat.pzxid)
            expected = expected._replace(cversion=cversion, pzxid=pzxid)
        if fields := [field for field in expected._fields if getattr(znode.stat, field) != getattr(expected, field)]:
            yield f"have another {' and '.join(fields)} in their stat"
