"""Reads a znode's history: when it was created, changed and deleted, by which session, and in which transaction."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.restore import coverage, moment
from zkboot.restore.coverage import Gap
from zkboot.stream.point_in_time import END, Moment, Point
from zkboot.zookeeper.file_formats.transactions import SET_DATA_TYPES, ZnodeChange, decode_effect, decode_header
from zkboot.zookeeper.file_formats.znode_tree import SubtreeDepth, Znode

LONGEST_PAUSE = 30.0  # between two steps of a recursive delete
LONGEST_DELETE = 3600.0  # for all steps together


class Event(NamedTuple):
    """One change of a znode."""

    zxid: int
    instant: float  # seconds since 1970, by the leader's clock
    what: str  # created, changed, ACLs changed, deleted
    path: str
    session: int | None  # None if the event is known only from the znode's stat
    size: int | None  # bytes of its data after the change; None if that is unknown


class History(NamedTuple):
    """The known events of a znode. `chain` has the backup and the spans of the stream from which they were read.

    For the time before that backup, and for the `gaps`, the only evidence is the stat of the znodes in a backup: when they were
    created, and when they were last changed.
    """

    path: str
    events: tuple[Event, ...]
    whole: Moment
    since: Point = END
    # If the last event ended a recursive delete: the delete's first zxid, and the number of deleted descendants.
    cleared: tuple[int, int] | None = None
    gaps: tuple[Gap, ...] = ()
    deleted_in_gaps: tuple[str, ...] = ()  # the paths of znodes that existed before a gap, and are not in the backup after it
    unread_backups: int = 0  # the backups that are older than the chain's backup

    @property
    def is_complete(self) -> bool:
        """Whether every transaction from the backup to the end of the bucket was read."""
        return not self.gaps and not self.whole.gap


def read(repository: BackupRepository, cluster_id: str, path: str, below: bool, since: Point = END) -> History:
    """Return the history of the znode `path`, and optionally of its descendants. Raises ZkbootError, Damaged, UnknownFact."""
    covered = coverage.find(repository, cluster_id, since)
    depth = SubtreeDepth.ALL if below else SubtreeDepth.ZNODE_ONLY
    whole = covered.end
    tree = moment.subtree_of(repository, whole.manifest, path, depth)
    events = sorted(event for name, znode in tree.znodes.items() for event in _of_znode(name, znode))
    for record in (
        record
        for block in whole.stream.blocks(whole.parts)
        for record in block.find_records_containing(tree.relevant_byte_patterns)
    ):
        header = decode_header(record)
        for change in tree.apply_transaction(record, "the stream"):
            size = len(change.data) if change.is_create or change.kind in SET_DATA_TYPES else None
            if covered.gaps or since.has_come(
                header.zxid, header.time_ms / 1000
            ):  # earlier events tell what existed before a gap
                events.append(Event(header.zxid, header.time_ms / 1000, _what(change), change.path, header.session, size))
    deleted: set[str] = set()
    for backup in covered.backups_after_gaps:
        znodes = moment.subtree_of(repository, backup, path, depth).znodes
        deleted |= _existing(events, backup) - znodes.keys()
        traces = {event for name, znode in znodes.items() for event in _of_znode(name, znode)} - set(events)
        events += sorted(event for event in traces if any(gap.after < event.zxid <= gap.last for gap in covered.gaps))
        events.sort(key=lambda event: event.zxid)  # stable, so the changes of one transaction keep their order
    events = [event for event in events if since.has_come(event.zxid, event.instant)]
    cleared = None
    if events and events[-1].what == "deleted":
        deletion = events[-1]
        has_all_descendant_events = below and since == END
        cleared = _cleared(deletion, events if has_all_descendant_events else _before(whole, deletion))
    return History(path, tuple(events), whole, since, cleared, covered.gaps, tuple(sorted(deleted)), covered.unread_backups)


def _existing(events: Iterable[Event], backup: Manifest) -> set[str]:
    """Return the paths that a backup should have, if these events were all that happened before it."""
    latest = {event.path: event.what for event in events if event.zxid <= backup.last}
    return {path for path, what in latest.items() if what != "deleted"}


def _before(whole: Moment, last: Event) -> Iterator[Event]:
    """Yield the changes in the transactions that lead up to a deletion, and that name a descendant of the deleted znode."""
    for block in whole.stream.blocks(whole.parts):
        if block.transaction_count and block.timestamp_at(block.transaction_count - 1) >= last.instant - LONGEST_DELETE:
            for record in block.slice_by_zxid(0, last.zxid).find_records_containing([f"{last.path}/".encode()]):
                header = decode_header(record)
                for change in decode_effect(record, "the stream").changes:
                    yield Event(header.zxid, header.time_ms / 1000, _what(change), change.path, header.session, None)
        if block.last_zxid >= last.zxid:
            return


def _cleared(last: Event, events: Iterable[Event]) -> tuple[int, int] | None:
    """Return the first zxid and the number of descendants of the recursive delete that ended with `deletion`; None if none did.

    ZooKeeper has no recursive delete: a client deletes the descendants one after the other, and then the znode itself.
    """
    first_zxid = last.zxid
    count = 0
    previous_at = 0.0
    for event in events:
        if event.session != last.session or not event.path.startswith(f"{last.path}/"):
            continue
        if event.what != "deleted" or event.instant - previous_at > LONGEST_PAUSE:
            count = 0
        if event.what == "deleted":
            if not count:
                first_zxid = event.zxid
            count += 1
            previous_at = event.instant
    return (first_zxid, count) if count and last.instant - previous_at <= LONGEST_PAUSE else None


def _of_znode(path: str, znode: Znode) -> list[Event]:
    stat = znode.stat
    size = len(znode.data)
    created = Event(stat.czxid, stat.ctime / 1000, "created", path, None, size if stat.mzxid == stat.czxid else None)
    if stat.mzxid == stat.czxid:
        return [created]
    return [created, Event(stat.mzxid, stat.mtime / 1000, "changed", path, None, size)]


def _what(change: ZnodeChange) -> str:
    if change.is_create:
        return "created"
    if change.is_delete:
        return "deleted"
    return "changed" if change.kind in SET_DATA_TYPES else "ACLs changed"
