"""Compares a subtree as it was with the same subtree as it is now, and plans the transactions that bring the past back.

The functions are pure, without I/O. `past` and `current` each map paths to a znode and all its descendants. `past` may also have
the ancestors of that znode, if they are missing now.
"""

import collections
import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import repeat
from typing import NamedTuple

from zkboot.zookeeper.data.session_reset import SEQUENCE_SKIP_PER_GENERATION
from zkboot.zookeeper.file_formats.transactions import Acl
from zkboot.zookeeper.file_formats.znode_tree import OPEN_ACL, Stat, Znode, parent_path

Tree = Mapping[str, Znode]
SEQUENTIAL = re.compile("[0-9]{10}$")  # the end of the name that a server gives to a sequential znode
MAY_CREATE = 4  # the bit in an ACL that allows the creation of children
COUNTING = Znode(b"", OPEN_ACL, Stat(0, 0, 0, 0, 0, 0, 0, 0, 0))  # created and deleted to raise its parent's counter
AROUND = 64  # at least what ZooKeeper adds to the path, the data and the ACLs of a change in a transaction
AROUND_ACL = 12  # at least what ZooKeeper adds to the scheme and the id of each ACL


class Change(NamedTuple):
    """A znode to be created (`current` is None), changed, or deleted (`past` is None)."""

    path: str
    then: Znode | None
    now: Znode | None

    @property
    def size(self) -> int:
        """The most bytes that this change takes in a transaction."""
        size = AROUND + len(self.path.encode())
        if self.then is not None:
            size += len(self.then.data)
            size += sum(AROUND_ACL + len(acl.scheme.encode()) + len(acl.id.encode()) for acl in self.then.acl)
        return size

    @property
    def frees(self) -> bool:
        """Whether the change makes room under a quota."""
        return self.now is not None and (self.then is None or len(self.then.data) < len(self.now.data))


class Count(Change):
    """A child that is created and deleted in one transaction. It raises its parent's sequence counter, and no client sees it."""

    @property
    def size(self) -> int:
        return 2 * super().size


class Acls(NamedTuple):
    """New ACLs for an existing znode. ZooKeeper's multi has no operation for ACLs, so each change is a request of its own."""

    path: str
    then: tuple[Acl, ...]
    now: tuple[Acl, ...]
    version: int


class Counter(NamedTuple):
    """A parent that would give out sequence numbers again: its next number would be `current`, and must be `past`."""

    path: str
    then: int
    now: int


class Plan(NamedTuple):
    """The changes that bring a subtree back. Each list is in the order of execution, so no znode is ever without its parent."""

    create: tuple[Change, ...]
    change: tuple[Change, ...]
    acls: tuple[Acls, ...]
    delete: tuple[Change, ...]
    counters: tuple[Counter, ...]
    keep: tuple[str, ...]  # the znodes that came later and stay, without ephemeral ones

    @property
    def changes(self) -> tuple[Change, ...]:
        """The deletions, data changes and creations, beginning with all changes that make room under a quota."""
        return tuple(sorted(self.delete + self.change + self.create, key=lambda change: not change.frees))

    @property
    def numbers(self) -> int:
        """The number of sequence numbers to be used up. Each takes two writes."""
        return sum(counter.then - counter.now for counter in self.counters)

    @property
    def empty(self) -> bool:
        return not (self.changes or self.acls or self.counters)


def plan(then: Tree, now: Tree, delete_newer: bool) -> Plan:
    """Return the changes that turn the current subtree into the past subtree.

    Ephemeral znodes belong to the session of a live client, so they are neither created, nor changed, nor deleted.
    """
    past = {path: znode for path, znode in then.items() if znode.kind != "ephemeral"}
    lasting = {path: znode for path, znode in now.items() if znode.kind != "ephemeral"}
    both = [(path, past[path], lasting[path]) for path in sorted(past.keys() & lasting.keys())]
    newer = sorted(lasting.keys() - past.keys())
    in_use = set(above(now.keys() - lasting.keys())) if delete_newer else set(newer)
    return Plan(
        create=tuple(Change(path, past[path], None) for path in sorted(past.keys() - now.keys())),
        change=tuple(Change(path, old, new) for path, old, new in both if old.data_or_none != new.data_or_none),
        acls=tuple(Acls(path, old.acl, new.acl, new.stat.aversion) for path, old, new in both if set(old.acl) != set(new.acl)),
        delete=tuple(Change(path, None, now[path]) for path in reversed(newer) if path not in in_use),
        counters=tuple(counters(past, now)),
        keep=tuple(path for path in newer if path in in_use),
    )


def counters(past: Tree, now: Tree) -> Iterator[Counter]:
    """Yield the parents whose sequence counter must be raised, so that new sequential names follow the old ones.

    ZooKeeper numbers a new sequential znode by how many children its parent has ever had. Programs draw numbers with znodes that
    they delete at once, so any parent may need its counter. There are two exceptions. The server would delete an empty container,
    with its counter. And a plain folder's children have names of their own, while all its other numbers are those that new
    generations skipped.
    """
    children = collections.Counter(parent_path(path) for path in past if path != "/")
    missing = collections.Counter(parent_path(path) for path in past if path not in now)
    numbered = {parent_path(path) for path in past if SEQUENTIAL.search(path)}
    for path, znode in sorted(past.items()):
        reached = missing[path] + (now[path].stat.children_ever_created if path in now else 0)
        plain = (
            children[path]
            and path not in numbered
            and (znode.stat.children_ever_created - children[path]) % SEQUENCE_SKIP_PER_GENERATION == 0
        )
        if reached < znode.stat.children_ever_created and not plain and (children[path] or znode.kind != "container"):
            yield Counter(path, znode.stat.children_ever_created, reached)


def counting(counters: Iterable[Counter], name: str) -> Iterator[Change]:
    """Yield the changes that raise the counters. Only a new child does that, so each change creates and deletes `child_name`."""
    for counter in counters:
        yield from repeat(Count(f"{counter.path.rstrip('/')}/{name}", COUNTING, None), counter.then - counter.now)


def closed(acls: Iterable[Acl]) -> tuple[Acl, ...]:
    """Return the ACLs for a parent whose counter is still being raised, so that no client can draw a number there."""
    return tuple(acl._replace(perms=acl.perms & ~MAY_CREATE) for acl in acls)


def closing(plan: Plan) -> tuple[Plan, list[Acls]]:
    """Return a plan in which clients cannot create children of new parents, and the ACL changes that allow it again afterwards.

    A parent that an interrupted command has left blocked also stays blocked until its counter is raised.
    """
    counted = {counter.path for counter in plan.counters}
    opening = {acls.path: acls for acls in plan.acls if acls.path in counted and set(acls.now) == set(closed(acls.then))}
    create = []
    for path, then, _ in plan.create:
        if then is not None and path in counted:
            opening[path] = Acls(path, then.acl, closed(then.acl), 0)
            create.append(Change(path, then._replace(acl=closed(then.acl)), None))
        else:
            create.append(Change(path, then, None))
    first = tuple(acls for acls in plan.acls if acls.path not in opening)
    return plan._replace(create=tuple(create), acls=first), list(opening.values())


def above(paths: Iterable[str]) -> Iterator[str]:
    """Yield each ancestor of these paths once, except the root."""
    seen = {""}
    for path in paths:
        while (path := path.rpartition("/")[0]) not in seen:
            seen.add(path)
            yield path


def transactions(changes: Iterable[Change], limit: int) -> Iterator[list[Change]]:
    """Group the changes into as few transactions of at most `max_bytes` as possible. A larger change is a transaction alone."""
    part: list[Change] = []
    size = 0
    for change in changes:
        more = change.size
        if part and size + more > limit:
            yield part
            part = []
            size = 0
        part.append(change)
        size += more
    if part:
        yield part
