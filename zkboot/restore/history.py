"""What happened to a znode: when it was created, changed and deleted, by which session, and in which transaction."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from zkboot.backup.repository import Repository
from zkboot.restore import moment
from zkboot.restore.moment import END, Moment, Point
from zkboot.zookeeper.transactions import SETS, Change, effect_of, header_of
from zkboot.zookeeper.znodes import Depth, Znode

LONGEST_PAUSE = 30.0  # seconds between two steps of a recursive delete
LONGEST_DELETE = 3600.0  # seconds that all its steps take


class Event(NamedTuple):
    """One change of a znode."""

    zxid: int
    instant: float  # seconds since 1970, by the leader's clock
    what: str  # created, changed, ACLs changed, deleted
    path: str
    session: int | None  # None if only the znode itself tells of the change
    size: int | None  # bytes of its data after the change; None if that is unknown


class History(NamedTuple):
    """All events since a backup. `whole.manifest` is this backup, and `whole` the moment up to which they are known.

    From before the backup there is only what the znodes in it tell: when they were created, and when they were changed last.
    """

    path: str
    events: tuple[Event, ...]
    whole: Moment
    since: Point = END
    cleared: tuple[int, int] | None = None  # if the last event ended a recursive delete: its first zxid, and its other znodes


def read(repository: Repository, cluster_id: str, path: str, below: bool, since: Point = END) -> History:
    """The life of the znode `path`; with `below`, also of all znodes below it. Raises ZkbootError, Damaged, UnknownFact."""
    whole = moment.earliest(repository, cluster_id, since)
    tree = moment.subtree_of(repository, whole.manifest, path, Depth.ALL if below else Depth.ALONE)
    events = sorted(event for name, znode in tree.znodes.items() for event in _of_znode(name, znode))
    events = [event for event in events if since.has_come(event.zxid, event.instant)]
    for record in (record for block in whole.stream.blocks(whole.parts) for record in block.having(tree.signs)):
        header = header_of(record)
        for change in tree.follow(record, "the stream"):
            size = len(change.data) if change.creates or change.kind in SETS else None
            if since.has_come(header.zxid, header.time / 1000):
                events.append(Event(header.zxid, header.time / 1000, _what(change), change.path, header.session, size))
    cleared = None
    if events and (last := events[-1]).what == "deleted":
        cleared = _cleared(last, events if below and since == END else _before(whole, last))
    return History(path, tuple(events), whole, since, cleared)


def _before(whole: Moment, last: Event) -> Iterator[Event]:
    """The changes in the transactions that lead up to this event, and name a znode below its own."""
    for block in whole.stream.blocks(whole.parts):
        if block.transactions and block.instant(block.transactions - 1) >= last.instant - LONGEST_DELETE:
            for record in block.between(0, last.zxid).having([f"{last.path}/".encode()]):
                header = header_of(record)
                for change in effect_of(record, "the stream").changes:
                    yield Event(header.zxid, header.time / 1000, _what(change), change.path, header.session, None)
        if block.last >= last.zxid:
            return


def _cleared(last: Event, events: Iterable[Event]) -> tuple[int, int] | None:
    """ZooKeeper has no recursive delete: a client deletes the znodes below one after the other, and then the znode itself."""
    first, count, instant = last.zxid, 0, 0.0
    for event in events:
        if event.session != last.session or not event.path.startswith(f"{last.path}/"):
            continue
        if event.what != "deleted" or event.instant - instant > LONGEST_PAUSE:
            count = 0
        if event.what == "deleted":
            first, count, instant = first if count else event.zxid, count + 1, event.instant
    return (first, count) if count and last.instant - instant <= LONGEST_PAUSE else None


def _of_znode(path: str, znode: Znode) -> list[Event]:
    stat, size = znode.stat, len(znode.data)
    created = Event(stat.czxid, stat.ctime / 1000, "created", path, None, size if stat.mzxid == stat.czxid else None)
    if stat.mzxid == stat.czxid:
        return [created]
    return [created, Event(stat.mzxid, stat.mtime / 1000, "changed", path, None, size)]


def _what(change: Change) -> str:
    if change.creates:
        return "created"
    if change.deletes:
        return "deleted"
    return "changed" if change.kind in SETS else "ACLs changed"
