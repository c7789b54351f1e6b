"""Finds the state of a cluster right before a time or a transaction: the backup to begin with, and the transactions after it."""

import io
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Container, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from typing import BinaryIO, NamedTuple, cast

from zkboot.backup import archive, progress
from zkboot.backup.catalogue import Catalogue, Entry
from zkboot.backup.compressed import FAST
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import Repository, Usable
from zkboot.backup.source import Source
from zkboot.errors import Damaged, UsageError, ZkbootError
from zkboot.restore import when
from zkboot.stream import replay
from zkboot.stream.replay import Span, Stream
from zkboot.stream.segments import MERGED, Segment
from zkboot.text import instant_in_ms
from zkboot.zookeeper import blocks, formats
from zkboot.zookeeper.transactions import effect_of, header_of
from zkboot.zookeeper.znodes import Depth, Subtree, Znode, parent_of

SETTLED = 60.0  # seconds: until then, another member may still send what is missing
DOUBT = 1.0  # seconds: the store's clock, and so the name of a backup, has whole seconds only
AHEAD = 5.0  # seconds that the operator's clock may be ahead of the store's


class Point(NamedTuple):
    """A moment as the operator typed it: a time or a transaction, both excluded. With neither, it is the end."""

    text: str = ""
    zxid: int | None = None
    instant: float | None = None  # seconds since 1970

    def is_past(self, record: formats.Record) -> bool:
        """Whether the transaction is left out."""
        if self.zxid is not None:
            return record.zxid >= self.zxid
        return self.instant is not None and header_of(record).time / 1000 >= self.instant

    def has_come(self, zxid: int, instant: float) -> bool:
        """Whether a transaction is from this moment on; without a moment, each is."""
        return zxid >= (self.zxid or 0) and instant >= (self.instant or 0)

    def may_follow(self, entry: Entry) -> bool:
        """Whether a backup may be from before this moment, as far as its name tells."""
        return self.instant is None or entry.began <= self.instant

    def follows(self, entry: Entry, manifest: Manifest) -> bool:
        """Whether all transactions of a backup are before this moment, as far as its manifest tells."""
        if self.zxid is not None:
            return manifest.last < self.zxid
        return self.instant is None or entry.began + manifest.seconds <= self.instant


END = Point()


class TooEarly(ZkbootError):
    """No usable backup is from before that moment."""


class Moment(NamedTuple):
    """A state of the cluster: that of a backup, and of the transactions after it up to `last`."""

    entry: Entry
    manifest: Manifest
    generation: int
    last: int
    instant: float | None  # when the last transaction was made; None if the stream does not have it
    age: float  # seconds since the cluster is known to have been in this state
    gap: str  # why this is earlier than the moment that was asked for; "" if it is not
    stream: Stream
    parts: tuple[Span, ...]  # the way from the backup to `last`

    @property
    def transactions(self) -> int:
        """The number of transactions after the backup."""
        return sum(part.last - part.after for part in self.parts)

    @property
    def cluster_id(self) -> str:
        """Whose state it is. The backup may be another cluster's, which this cluster has adopted."""
        return self.stream.whose.cluster_id if self.parts else self.manifest.cluster_id

    def source(self, prefix: str) -> Source:
        """How the record names it."""
        adopter = "" if self.cluster_id == self.manifest.cluster_id else self.cluster_id
        return Source(prefix, self.manifest.name, self.last if self.parts else None, adopter)


def point_of(text: str | None) -> Point:
    """The moment that was typed: a time (UTC if it has no time zone) or a zxid such as 0x100000a31. Raises UsageError."""
    return END if text is None else Point(text, *when.read(text))


def up_to(text: str) -> Point:
    """The same, but the time or the transaction itself still counts. Raises UsageError."""
    point = point_of(text)
    if point.zxid is not None:
        return point._replace(zxid=point.zxid + 1)
    assert point.instant is not None
    return point._replace(instant=point.instant + 0.0005)  # the times of transactions are in whole milliseconds


def find(repository: Repository, point: Point, cluster_id: str, differed: bool = False) -> Moment:
    """The last state of the cluster before that moment, as the bucket has it. Raises TooEarly.

    A backup that differed in its drill is used only with `differed`. Nothing is verified, except the few segments that are read.
    Raises UsageError if the moment is in the future, UnknownFact.
    """
    listed = repository.catalogue()
    if point.instant is not None and point.instant > listed.date + AHEAD:
        raise UsageError(
            f"{point.text} is in the future: it is {instant_in_ms(listed.date)} now, and a time without a zone is UTC",
            "add your time zone, as in 2026-11-22T10:47+05:30, or write '10m ago'",
        )

    def backups(adopted: Container[str] = ()) -> Iterator[Usable]:
        usable = repository.usable(listed, cluster_id, lambda e: point.may_follow(e) and (differed or e.differs is None), adopted)
        return (one for one in usable if point.follows(*one))

    newest = list(islice(backups(), 1))
    stream = replay.stream_of(repository, cluster_id, newest[0][1] if newest else None)
    state = _find(newest, stream, point, listed.date)
    if state is None or state.gap or not state.parts:  # mostly the newest backup and the stream after it are enough
        stream = replay.stream_of(repository, cluster_id)
        state = _find(backups(stream.adopted), stream, point, listed.date)
    if state is None:
        raise _too_early(repository, listed, point, cluster_id)
    return state._replace(gap=_why_earlier(repository, stream, state, point, listed.date))


def _why_earlier(repository: Repository, stream: Stream, state: Moment, point: Point, now: float) -> str:
    """Why a state is earlier than the moment that was asked for; "" if it is not."""
    if stream.whose.refused and repository.streamed:
        return f"the stream after the backup cannot be read ({stream.whose.refused})"
    if repository.streamed and not stream.segments and point.zxid != state.last + 1:
        places = " or ".join(f"s3://{repository.place.bucket}/{prefix}{state.cluster_id}/" for prefix in repository.stream_places)
        return " and ".join(filter(None, (not_yet(point.zxid, state.last), f"there is no stream under {places}")))
    end = stream.segments[-1].last if stream.segments else 0
    after_gap = [segment for segment in stream.segments if segment.after > state.last]
    if not after_gap:  # the gap may be a damaged segment at the end of the stream
        after_gap = [
            segment for segment in stream.segments if segment.generation == state.generation and segment.last > state.last
        ]
    if state.gap and all(now - segment.written < SETTLED for segment in after_gap):
        return f"{state.gap}; another member may still send them, which takes some seconds"
    if state.gap or state.last < end or not (repository.streamed or end):
        return state.gap
    too_new = point.instant is not None and point.instant > now - state.age
    return behind(state.last) if too_new else not_yet(point.zxid, state.last)


def of_backup_alone(repository: Repository, backup: Usable, now: float) -> Moment:
    """The state of a backup that an operator has named. The stream is not read."""
    entry, manifest = backup
    return Moment(
        entry, manifest, manifest.generation, manifest.last, None, now - entry.as_of, "", Stream(repository.store, ()), ()
    )


def not_yet(before: int | None, last: int) -> str:
    """Why the bucket's last transaction may not be the one right before `before`; "" if it is."""
    return "" if before is None or before <= last + 1 else behind(last)


def behind(last: int) -> str:
    return f"the bucket may not have the transactions after 0x{last:x} yet, which takes some seconds"


def _find(backups: Iterable[Usable], stream: Stream, point: Point, now: float) -> Moment | None:
    """The moment, from the first of these backups that leads to it."""
    wanted = target(stream, point)
    for entry, manifest in backups:
        histories, own = stream.histories(manifest), manifest.cluster_id == stream.whose.cluster_id
        leads = histories.get(stream.history_of(wanted.generation)) if wanted else None
        history = leads or next(iter(histories.values()))
        if _ends_later(entry, manifest, history, point, wanted):
            continue
        alone = Moment(entry, manifest, manifest.generation, manifest.last, None, now - entry.as_of, "", history, ())
        gap = ""
        if wanted is not None:
            newer = own and (manifest.generation, manifest.last) >= (wanted.generation, wanted.last)
            if newer and (point.zxid is None or (leads and manifest.last >= wanted.last)):  # a zxid is unique in its history
                gap = missing(manifest.last, wanted.upto)
            elif leads and (parts := leads.way(manifest.last, wanted.last)) is not None:
                return _along(alone, parts, wanted, now)
            elif point != END or entry.began <= (stream.still_at(wanted.last) or stream.instant(wanted.last) or now):
                continue  # else an operator has backed up data that an earlier restore had left out
        if own:
            return alone._replace(instant=history.instant(manifest.last), gap=gap)
    return None


def _ends_later(entry: Entry, manifest: Manifest, stream: Stream, point: Point, wanted: "Target | None") -> bool:
    """Whether the backup may hold a transaction from that time on. The stream knows it best: it has the leader's clock."""
    if point.instant is None or (wanted is not None and manifest.last <= wanted.last):
        return False
    return (stream.instant(manifest.last) or entry.began + manifest.seconds + DOUBT) >= point.instant


def _too_early(repository: Repository, listed: Catalogue, point: Point, cluster_id: str) -> TooEarly:
    if not listed.entries:
        error = repository.no_backup()
        return TooEarly(error.problem, error.next_step)
    differed = ", ".join(entry.name for entry in listed.entries if entry.differs is not None)
    but = f" (not used, because of a failed drill: {differed})" if differed else ""
    if point == END:
        by_name = "type zkboot restore and the name of a backup, as zkboot backups lists them"
        return TooEarly(f"no backup is left from which the stream of cluster {cluster_id} continues{but}", by_name)
    return TooEarly(f"no backup of cluster {cluster_id} is from before {point.text}{but}", "zkboot backups lists them all")


def earliest(repository: Repository, cluster_id: str, since: Point = END) -> Moment:
    """The end, from the oldest backup that the stream continues without a gap; but from none older than `since` needs.

    Raises TooEarly, UsageError, UnknownFact.
    """
    end, first = find(repository, END, cluster_id), None
    if since != END:
        with suppress(TooEarly):
            first = find(repository, since, cluster_id)
    names = first.entry.name if first else "", end.entry.name
    stream = first.stream if first else replay.stream_of(repository, cluster_id)
    usable = repository.usable(
        repository.catalogue(), cluster_id, lambda e: names[0] <= e.name < names[1] and not e.differs, stream.adopted
    )
    for entry, manifest in (older := list(usable)[::-1]):
        history = stream.histories(manifest).get(stream.history_of(end.generation))
        if history and (parts := history.whole_way(manifest.last, end.last)):
            return end._replace(entry=entry, manifest=manifest, stream=history, parts=tuple(parts))
    return earliest(repository, cluster_id) if first and older else end  # a restore has given that moment up


def reaching(repository: Repository, cluster_id: str, last: int) -> Moment | None:
    """The state that ends exactly with a transaction that a stopped member has named. None if the bucket lacks a part of it."""
    listed = repository.catalogue()

    def backups(adopted: Container[str] = ()) -> Iterator[Usable]:
        return (one for one in repository.usable(listed, cluster_id, lambda e: e.differs is None, adopted) if one[1].last <= last)

    if newest := list(islice(backups(), 1)):  # mostly the newest backup and the stream after it are enough
        stream = replay.stream_of(repository, cluster_id, newest[0][1], rests=True)
        if state := _reaching(newest, stream, last, listed.date):
            return state
    stream = replay.stream_of(repository, cluster_id, rests=True)
    return _reaching(backups(stream.adopted), stream, last, listed.date)


def _reaching(backups: Iterable[Usable], stream: Stream, last: int, now: float) -> Moment | None:
    for entry, manifest in backups:
        if (history := stream.leading(manifest, last)) is not None:
            parts = tuple(history.way(manifest.last, last) or ())
            senders = (one for one in history.segments if one.after <= last <= one.last and one.server_id != MERGED)
            instant = history.instant(last)
            written = max(entry.as_of, history.last_sent(senders) or instant or 0.0)
            generation = history.generation_of(last) if parts else manifest.generation
            return Moment(entry, manifest, generation, last, instant, now - written, "", history, parts)
    return None


def _along(base: Moment, parts: list[Span], wanted: "Target", now: float) -> Moment:
    """The moment that the stream reaches from a backup on the way to the wanted transaction."""
    whole = base.stream.reachable(parts)
    last = whole[-1].last if whole else base.last
    gap = missing(last, wanted.upto if last == wanted.last else wanted.last)
    instant = base.stream.instant(last)
    if whole:
        generation = wanted.generation if last == wanted.last else base.stream.generation_of(last)
        base = base._replace(generation=generation, age=now - (base.stream.still_at(last) or instant or now))
    return base._replace(last=last, instant=instant, gap=gap, parts=tuple(whole))


def missing(after: int, upto: int) -> str:
    """The sentence about a gap; "" if there is none."""
    return f"the stream lacks the transactions after 0x{after:x}, up to 0x{upto:x}" if after < upto else ""


class Target(NamedTuple):
    """The last transaction before a moment, as the stream tells it. `upto` is the end of a gap behind it; 0 if there is none."""

    generation: int
    last: int
    upto: int = 0


def target(stream: Stream, point: Point) -> Target | None:
    """None if the stream is empty, or begins after the moment. Raises UnknownFact."""
    if not stream.segments:
        return None
    written = _in_order(segment for segment in stream.segments if not stream.is_inherited(segment.generation, segment.last))
    at = len(written) if point == END else bisect_left(written, True, key=lambda segment: _ends_past(stream, segment, point))
    if at == len(written):
        end = stream.segments[-1]
        return Target(end.generation, end.last)
    segment, former = written[at], written[at - 1] if at else None
    try:
        held = list(stream.read(segment))
    except Damaged:
        remaining = stream.without(segment)
        cutoff = target(remaining, point)
        return cutoff if point.instant is None else _add_gap_for_damage(remaining, segment, cutoff)
    before = next((record.zxid for record in reversed(held) if not point.is_past(record)), segment.after)
    if point.zxid is None:
        return _before_time(stream, segment, former, before)
    return _before_zxid(point.zxid, any(record.zxid == point.zxid for record in held), segment, former, before)


def _add_gap_for_damage(remaining: Stream, damaged: Segment, cutoff: Target | None) -> Target | None:
    """Return the cutoff that was found without a damaged segment, with a gap if that segment may hold earlier transactions.

    Only a readable copy of the transaction after the cutoff proves that it was made at or after the requested time.
    """
    known = cutoff or Target(0, 0)  # no readable transaction is from before the time, so each backup is newer than this cutoff
    if known.last >= damaged.last:
        return cutoff
    readable_end = max(known.last, damaged.after)
    for copy in remaining.segments:
        if copy.generation == damaged.generation and copy.after <= readable_end < copy.last:
            with suppress(Damaged):
                list(remaining.read(copy))
                return cutoff
    return known._replace(upto=max(known.upto, damaged.last))


def _before_time(stream: Stream, segment: Segment, former: Segment | None, before: int) -> Target | None:
    """The time falls into `segment`, right after the transaction `before`, or between it and the `former` one."""
    end_of_former = Target(former.generation, former.last) if former else None
    if stream.is_inherited(segment.generation, before):
        return end_of_former  # the new history had not begun
    if former and former.generation < segment.generation and before <= former.last:
        return end_of_former  # the new generation had not begun, whatever it goes on from
    return _within(segment, former, before)


def _before_zxid(zxid: int, is_there: bool, segment: Segment, former: Segment | None, before: int) -> Target | None:
    """The same for a zxid. `is_there` says that the segment has this very transaction."""
    if former and before < former.last and not is_there:
        # That zxid is behind the end of a history that was given up, not at the beginning of the next one.
        return Target(former.generation, former.last, zxid - 1 if zxid >> 32 == former.last >> 32 else 0)
    return Target(segment.generation, before) if before < zxid else _within(segment, former, before)


def _within(segment: Segment, former: Segment | None, before: int) -> Target | None:
    """The transaction `before`, unless the moment may be in a gap between the two segments."""
    if before > segment.after or (former and before <= former.last):
        return Target(segment.generation, before)
    return Target(former.generation, former.last, segment.after) if former else None


def _in_order(segments: Iterable[Segment]) -> list[Segment]:
    """The segments that have later transactions than all before them, so that times and transactions only grow."""
    ordered: list[Segment] = []
    for segment in segments:
        if segment.after < segment.last and (not ordered or segment.last > ordered[-1].last):
            ordered.append(segment)
    return ordered


def _ends_past(stream: Stream, segment: Segment, point: Point) -> bool:
    if point.zxid is not None:
        return segment.last >= point.zxid
    assert point.instant is not None
    try:
        (last,) = deque(stream.read(segment), 1)
    except (Damaged, ValueError):
        return segment.written >= point.instant  # it was written a few seconds after its last transaction
    return point.is_past(last)


def records(found: Moment) -> Iterator[formats.Record]:
    """The transactions after the backup's last one, in order. Raises Damaged where some are missing or damaged, UnknownFact."""
    return found.stream.records(found.parts)


def znodes_at(repository: Repository, found: Moment, path: str, depth: Depth = Depth.ALL) -> dict[str, Znode]:
    """The znode `path` and all below it, as they were at that moment: {} if there was none. Raises Damaged, UnknownFact."""
    tree = subtree_of(repository, found.manifest, path, depth)
    for block in found.stream.blocks(found.parts):
        for record in block.having(tree.signs):
            tree.follow(record, "the stream")
    return tree.znodes


def counted_on(state: Moment, tree: dict[str, Znode], path: str) -> dict[str, Znode]:
    """The same znodes from `path` on, each with the highest counter of children that the stream shows after that moment."""
    tree = dict(tree)
    ends = {segment.generation: segment.last for segment in state.stream.segments}
    ways = (state.stream.way(state.last, end) for end in reversed(ends.values()))
    with suppress(Damaged):
        for block in state.stream.blocks(next(filter(None, ways), ())):
            for change in (one for record in block.having([path.encode()]) for one in effect_of(record, "the stream").changes):
                above = parent_of(change.path)
                if change.creates and above in tree and change.version > tree[above].stat.created:
                    tree[above] = tree[above]._replace(stat=tree[above].stat._replace(created=change.version))
    return tree


def subtree_of(repository: Repository, manifest: Manifest, path: str, depth: Depth = Depth.ALL) -> Subtree:
    """The znode `path` and those below it, in a backup alone."""
    tree = Subtree(path, depth)
    for block in of_backup(repository, manifest, tree.load):
        for record in block.having(tree.signs):
            tree.follow(record, manifest.name)
    return tree


def of_backup(repository: Repository, manifest: Manifest, load: Callable[[BinaryIO, str], None]) -> Iterator[blocks.Block]:
    """The transactions after a backup's snapshot. First `load` gets the snapshot's content and name. Raises Damaged."""
    archived = repository.archive(manifest.name)
    with progress.shown(f"reading backup {manifest.name}", manifest.bytes) as moved:
        for file, stream in archive.opened(manifest, archived, lambda path, piece: moved(len(piece)), FAST):
            with io.BufferedReader(stream, formats.PIECE) as buffered:
                content = cast(BinaryIO, buffered)
                if file.path.startswith("version-2/snapshot."):
                    with formats.unpacked(content, file.path) as snapshot:
                        load(snapshot, file.path)
                else:
                    yield from (block.between(manifest.first) for block in blocks.of_log(content, file.path, manifest.largest))
                while buffered.read(formats.PIECE):
                    pass
