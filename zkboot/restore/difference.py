"""Compares a part of the tree as it was with the same part as it is now, and plans the transactions that bring it back.

Pure decisions, without I/O. A tree is a dictionary of znodes by path. `then` and `now` each have a znode and everything below it.
`then` may also have the znodes above it, if they are missing now.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from zkboot.zookeeper.transactions import Acl
from zkboot.zookeeper.znodes import Znode

Tree = Mapping[str, Znode]
SEQUENTIAL = re.compile("[0-9]{10}$")  # the end of the name that a server gives to a sequential znode
AROUND = 64  # bytes: at least what ZooKeeper adds to the path, the data and the ACLs of a change in a transaction
AROUND_ACL = 12  # bytes: the same for each ACL


class Change(NamedTuple):
    """A znode to be created (`now` is None), changed, or deleted (`then` is None)."""

    path: str
    then: Znode | None
    now: Znode | None

    @property
    def size(self) -> int:
        """At most this many bytes of a transaction are for this change."""
        size = AROUND + len(self.path.encode())
        if self.then is not None:
            size += len(self.then.data)
            size += sum(AROUND_ACL + len(acl.scheme.encode()) + len(acl.id.encode()) for acl in self.then.acl)
        return size


class Acls(NamedTuple):
    """New ACLs for a znode that exists. ZooKeeper has no transaction for this."""

    path: str
    then: tuple[Acl, ...]
    now: tuple[Acl, ...]
    version: int


class Counter(NamedTuple):
    """The parent of sequential znodes whose names would come again: it counts its children from `now`, not from `then`."""

    path: str
    then: int
    now: int


class Plan(NamedTuple):
    """What brings the past back. Each list is in the order in which it is carried out: no znode is ever without its parent."""

    create: tuple[Change, ...]
    change: tuple[Change, ...]  # other data
    acls: tuple[Acls, ...]
    delete: tuple[Change, ...]
    counters: tuple[Counter, ...]
    keep: tuple[str, ...]  # the znodes that came later and stay, without ephemeral ones

    @property
    def changes(self) -> tuple[Change, ...]:
        """What transactions do."""
        return self.create + self.change + self.delete

    @property
    def empty(self) -> bool:
        return not (self.changes or self.acls or self.counters)


def plan(then: Tree, now: Tree, delete_newer: bool) -> Plan:
    """What is different, and what to do about it.

    Ephemeral znodes belong to the session of a living client: they are neither created, nor changed, nor deleted.
    """
    past = {path: znode for path, znode in then.items() if znode.kind != "ephemeral"}
    lasting = {path: znode for path, znode in now.items() if znode.kind != "ephemeral"}
    both = [(path, past[path], lasting[path]) for path in sorted(past.keys() & lasting.keys())]
    newer = sorted(lasting.keys() - past.keys())
    in_use = set(above(now.keys() - lasting.keys())) if delete_newer else set(newer)
    return Plan(
        create=tuple(Change(path, past[path], None) for path in sorted(past.keys() - now.keys())),
        change=tuple(Change(path, old, new) for path, old, new in both if old.data != new.data),
        acls=tuple(Acls(path, old.acl, new.acl, new.stat.aversion) for path, old, new in both if set(old.acl) != set(new.acl)),
        delete=tuple(Change(path, None, now[path]) for path in reversed(newer) if path not in in_use),
        counters=tuple(counters(past, now)),
        keep=tuple(path for path in newer if path in in_use),
    )


def counters(past: Tree, now: Tree) -> Iterator[Counter]:
    """The parents that must count on once all znodes of the past are there, so that new sequential names follow the former ones.

    ZooKeeper numbers a new sequential znode by how many children its parent has ever had.
    """
    ever = {path: now[path].stat.created if path in now else 0 for path in past}
    wanted: dict[str, int] = {}
    for path in past:
        above, _, name = path.rpartition("/")
        parent = past.get(above or "/")
        if parent is None or not name:
            continue
        ever[above or "/"] += path not in now
        # A name may end like that by chance. A sequential one has a number that its parent had reached.
        if (number := SEQUENTIAL.search(name)) and int(number[0]) < parent.stat.created:
            wanted[above or "/"] = max(wanted.get(above or "/", 0), int(number[0]) + 1)
    return (Counter(path, then, ever[path]) for path, then in wanted.items() if ever[path] < then)


def above(paths: Iterable[str]) -> Iterator[str]:
    """All znodes above these, the root excepted."""
    for path in paths:
        while path := path.rpartition("/")[0]:
            yield path


def transactions(changes: Iterable[Change], limit: int) -> Iterator[list[Change]]:
    """The changes in as few transactions as possible, each of at most `limit` bytes. A longer change is a transaction alone."""
    part: list[Change] = []
    size = 0
    for change in changes:
        if part and size + change.size > limit:
            yield part
            part, size = [], 0
        part.append(change)
        size += change.size
    if part:
        yield part
