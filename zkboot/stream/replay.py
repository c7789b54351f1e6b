"""Reads the stream back: the committed transactions in order, across changes of the leader and across generations.

Within an epoch, zxids have no gaps. The first transaction of an epoch follows the last transaction that the new leader had. Later
transactions of the former epoch are dead: they were never committed, or a restore has discarded them. So the path between two
zxids is found backwards: from the end to the beginning of its epoch, from there to the transaction before that epoch, and so on.

Zxids are unique only within one lineage (`lineage_markers`). So a path is searched only in a result of `Stream.split_by_lineage`.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from zkboot import parallel
from zkboot.backup import progress
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.backup.store import ObjectStore, original_write_time
from zkboot.errors import Damaged, Denied
from zkboot.model import ClusterIdentity
from zkboot.stream import beginnings, segments
from zkboot.stream.beginnings import Beginning
from zkboot.stream.segments import Segment
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.log_blocks import LogBlock
from zkboot.zookeeper.file_formats.transactions import decode_header

AT_ONCE = 8
DAMAGED = ".damaged"  # appended to a damaged segment's key, it gives the key of the marker


class DamagedStream(Damaged):
    """Needed transactions are missing, or are damaged in every segment that has them. `keys` names the damaged segments."""

    def __init__(self, text: str, keys: Iterable[str] = ()) -> None:
        super().__init__(text)
        self.keys = tuple(keys)

    def mark(self, repository: BackupRepository) -> None:
        """Write a marker beside each damaged segment, so that no reader tries it again. Raises UnknownFact."""
        for key in self.keys:
            repository.store.put(key + DAMAGED, str(self).encode())


class Span(NamedTuple):
    """Consecutive transactions of one epoch: those after `after_zxid`, up to `last_zxid`."""

    after: int
    last: int

    @property
    def is_gap(self) -> bool:
        """Whether the span stands for the unknown transactions before an epoch. It then ends with a zxid whose counter is 0."""
        return self.after < self.last and self.last & 0xFFFFFFFF == 0


class Whose(NamedTuple):
    """The facts about a stream besides its segments."""

    cluster_id: str = ""
    began: Mapping[int, Beginning] = {}
    refused: str = ""  # why S3 denied the listing; the stream is then unknown, not empty


ANYONES = Whose()


class Stream:
    """The segments of one cluster in a bucket, of all its generations.

    Other nodes merge segments at any time. So `list_again` is called if a listed segment is gone when it is read.
    """

    def __init__(
        self,
        store: ObjectStore,
        found: Iterable[Segment],
        again: Callable[[], Iterable[Segment]] | None = None,
        whose: Whose = ANYONES,
    ) -> None:
        self._store = store
        self.whose = whose
        self.segments = _in_order(found)
        self._again = again or (lambda: self.segments)
        self._before: dict[int, int | None] = {}

    def without(self, segment: Segment) -> "Stream":
        return self._only(lambda other: other != segment)

    def _only(self, keeps: Callable[[Segment], bool]) -> "Stream":
        return Stream(self._store, filter(keeps, self.segments), lambda: filter(keeps, self._again()), self.whose)

    def history_of(self, generation: int) -> int:
        return beginnings.history_of(generation, self.whose.began)

    @property
    def adopted(self) -> set[str]:
        """The names of other clusters' backups with which a lineage of this cluster begins."""
        return {began.backup for began in self.whose.began.values() if began.backup}

    def histories(self, base: Manifest) -> dict[int, "Stream"]:
        """Return a stream for each lineage that may continue a backup, newest first. An adopted backup may begin several."""
        if base.cluster_id == self.whose.cluster_id:
            firsts = [self.history_of(base.generation)]
        else:
            firsts = [began.generation for began in self.whose.began.values() if began.backup == base.name]
        return {history: self._of(history) for history in sorted(firsts, reverse=True)}

    def _of(self, history: int) -> "Stream":
        of_generation = cache(self.history_of)
        return self._only(lambda segment: of_generation(segment.generation) == history)

    def leading(self, base: Manifest, last: int) -> "Stream | None":
        """Return the stream of the lineage that leads from a backup to `last_zxid` without a gap; None if no lineage does."""
        return next((one for one in self.histories(base).values() if one.whole_way(base.last, last) is not None), None)

    def is_inherited(self, generation: int, zxid: int) -> bool:
        """Whether a transaction in that generation's segments was made by another cluster, whose data it began from."""
        began = self.whose.began.get(generation)
        return began is not None and not began.parent and zxid <= began.zxid

    def _is_merged(self, gone: Segment) -> bool:
        """Replace the listing, and return whether a segment that could not be downloaded has left it, as after a merge."""
        self.segments = _in_order(self._again())
        return all(segment.key != gone.key for segment in self.segments)

    def way(self, begin: int, last: int) -> list[Span] | None:
        """Return the spans between two transactions, oldest first; None if `last_zxid` does not descend from `after_zxid`.

        The stream may lack transactions of these spans: see `truncate_at_first_gap`.
        """
        parts: list[Span] = []
        while begin >> 32 < last >> 32:
            first = last >> 32 << 32
            parts.append(Span(first, last))
            before = self.before(last >> 32)
            if before is None:
                parts.append(Span(first - 1, first))  # a gap
                before = max(begin, self._end_before(first))
            last = before
        if last < begin:
            return None
        return [Span(begin, last), *reversed(parts)] if last > begin else parts[::-1]

    def whole_way(self, begin: int, last: int) -> list[Span] | None:
        """Return the spans between two transactions, but only if the listing shows all their transactions; else None."""
        parts = self.way(begin, last)
        return parts if parts is not None and self.reachable(parts) == parts else None

    def _end_before(self, zxid: int) -> int:
        """Return the last known transaction before a zxid.

        The zxid's own generation counts first, because a restore may have discarded the end of the former generation.
        """
        earlier = [segment for segment in self.segments if segment.last < zxid]
        generation = self.generation_of(zxid)
        same = [segment.last for segment in earlier if segment.generation == generation]
        named = [self.whose.began[generation].zxid] if generation in self.whose.began else []
        return max(same + named or (segment.last for segment in earlier), default=0)

    def before(self, epoch: int) -> int | None:
        """Return the zxid that the first transaction of an epoch follows; None if the stream does not show it."""
        if epoch not in self._before:
            self._before[epoch] = self._read_before((epoch << 32) + 1)
        return self._before[epoch]

    def _read_before(self, first: int) -> int | None:
        """Return the zxid that the segments name as the predecessor of an epoch's first transaction.

        The latest answer counts, because a member that has lost a log names too early a transaction. An answer is ignored if it
        skips a transaction that the same generation has committed.
        """
        answers = [self._told_by(segment, first) for segment in self._with(first)]
        generation = self.generation_of(first)
        committed = (s for s in self.segments if s.generation == generation and not s.key.endswith(segments.REST))
        least = max((segment.last for segment in committed if segment.after < segment.last < first), default=0)
        return max((before for before in answers if before is not None and before >= least), default=None)

    def _told_by(self, segment: Segment, first: int) -> int | None:
        """Return the zxid before `first_zxid`; None if the segment is damaged, or follows a snapshot from the epoch's start."""
        before = segment.after
        with suppress(Damaged):
            for record in self.read(segment):
                if record.zxid == first:
                    return before if before >> 32 < first >> 32 else None
                before = record.zxid
        return None

    def _with(self, zxid: int) -> list[Segment]:
        return [segment for segment in self.segments if segment.after < zxid <= segment.last]

    def instant(self, zxid: int) -> float | None:
        """Return when a transaction was made, in seconds since 1970; None if no readable segment has it."""
        for segment in self._with(zxid):
            try:
                for record in self.read(segment):
                    if record.zxid == zxid:
                        return decode_header(record).time_ms / 1000
            except Damaged:
                continue
        return None

    def still_at(self, zxid: int) -> float | None:
        """Return when a member last confirmed that this is the newest transaction, in seconds since 1970.

        The result is None if the stream has later transactions, or if the time is unknown.
        """
        senders = [segment for segment in self.segments if segment.last == zxid and segment.server_id != segments.MERGED]
        return self.last_sent(senders) if self.segments[-1].last == zxid else None

    def last_sent(self, some: Iterable[Segment]) -> float | None:
        """Return when the last of these segments was uploaded, in seconds since 1970.

        Only one segment is downloaded, unless the bucket was copied, which gives the objects later times than their headers have.
        """
        times: list[float] = []
        for segment in sorted(some, key=lambda segment: segment.written, reverse=True):
            if segment.written <= max(times, default=0):
                break
            times.append(original_write_time(segment.written, segments.sent_at(self._content(segment) or b"")))
        return max(times, default=None)

    def _content(self, segment: Segment) -> bytes | None:
        """Return a segment's bytes; None if it does not exist. An oversized object is returned empty, so it counts as damaged."""
        try:
            return self._store.get(segment.key)
        except Damaged:
            return b""

    def reachable(self, parts: Iterable[Span]) -> list[Span]:
        """Return the spans up to the first transaction that the listing lacks. No segment is read."""
        whole: list[Span] = []
        for part in parts:
            chosen = [] if part.is_gap else segments.chain(self.segments, part.after, part.last)
            reached = min(chosen[-1].last, part.last) if chosen else part.after
            if reached > part.after:
                whole.append(Span(part.after, reached))
            if reached < part.last:
                break
        return whole

    def generation_of(self, zxid: int) -> int:
        """Return the generation that made a transaction; 0 if the stream ends before it."""
        return next((segment.generation for segment in self.segments if segment.last >= zxid), 0)

    def records(self, parts: Iterable[Span]) -> Iterator[data_files.LogEntry]:
        """Yield all transactions of the spans. Raises DamagedStream, UnknownFact."""
        return (record for part in parts for block in self._part(part) for record in block.iter_records())

    def blocks(self, parts: Sequence[Span], doing: str = "reading") -> Iterator[LogBlock]:
        """Yield the transactions of the spans in blocks, which is much faster than `read_records`. A terminal shows progress."""
        with progress.show_progress_bar(
            f"{doing} the stream", sum(part.last - part.after for part in parts), "transactions"
        ) as moved:
            for block in (block for part in parts for block in self._part(part)):
                yield block
                moved(block.transaction_count)

    def _part(self, part: Span) -> Iterator[LogBlock]:
        """Yield the blocks of one span. A damaged segment is replaced by other segments with the same transactions."""
        reached = part.after
        damaged: list[str] = []
        while reached < part.last:
            chosen = segments.chain((s for s in self.segments if s.key not in damaged), reached, part.last)
            if not chosen:
                raise DamagedStream(f"the stream has no whole copy of the transactions after 0x{reached:x}", damaged)
            for segment, content in self._fetched(chosen):
                if content is None and self._is_merged(segment):
                    break
                try:
                    for whole in segments.blocks_of(content or b"", segment.key):
                        block = whole.slice_by_zxid(reached, part.last)
                        if block.transaction_count and block.after_zxid == reached:
                            reached = block.last_zxid
                            yield block
                    if reached < min(segment.last, part.last):
                        raise Damaged(f"{segment.key}: it ends with 0x{reached:x}")
                except Damaged:  # another server's segment may have the same transactions
                    damaged.append(segment.key)
                    break

    def read(self, segment: Segment) -> Iterator[data_files.LogEntry]:
        """Yield the records of one segment, also if it was merged since the listing. Raises Damaged, UnknownFact."""
        content = self._content(segment)
        if content is None and self._is_merged(segment):
            return self.records([Span(segment.after, segment.last)])
        return records_of(segment, content)

    def _fetched(self, chosen: list[Segment]) -> Iterator[tuple[Segment, bytes | None]]:
        """Yield each segment with its content, in order. Several segments are downloaded in parallel."""
        for begin in range(0, len(chosen), AT_ONCE):
            some = chosen[begin : begin + AT_ONCE]
            yield from zip(some, parallel.read(self._content, some, AT_ONCE), strict=True)


def _in_order(listed: Iterable[Segment]) -> list[Segment]:
    return sorted(listed, key=lambda segment: (segment.generation, segment.last, segment.after))


def records_of(segment: Segment, content: bytes | None) -> Iterator[data_files.LogEntry]:
    if content is None:
        raise Damaged(f"{segment.key} was listed but no longer exists")
    return segments.unpack(content, segment.key, data_files.MAX_LENGTH_BYTES)


def stream_of(repository: BackupRepository, cluster_id: str, since: Manifest | None = None, rests: bool = False) -> Stream:
    """List the stream of a cluster, as the bucket has it now. Raises UnknownFact.

    A week may have 150,000 segments. With `since_backup`, the listing begins shortly before the end of that backup.
    """
    store = repository.store
    prefix = repository.stream_prefix
    after = ""
    if since is not None and since.cluster_id == cluster_id:
        zxid = since.last - segments.MOST if since.last & 0xFFFFFFFF > segments.MOST else 0
        after = segments.key_of(prefix, ClusterIdentity(cluster_id, since.generation), zxid, 0, 0)

    def listing() -> Mapping[str, float]:
        return store.list(f"{prefix}{cluster_id}/", after).objects

    def undamaged(objects: Mapping[str, float]) -> Iterator[Segment]:
        whole = [(key, written) for key, written in objects.items() if key + DAMAGED not in objects]
        return segments.listed(whole, prefix, cluster_id, rests)

    try:
        objects = listing()
    except Denied as refusal:
        return Stream(store, (), whose=Whose(cluster_id, refused=refusal.problem))
    whose = Whose(cluster_id, beginnings.listed(objects, prefix, cluster_id))
    return Stream(store, undamaged(objects), lambda: undamaged(listing()), whose)


def leading(repository: BackupRepository, begin: Manifest, last: int, cluster_id: str = "") -> Stream:
    """List as much of the stream as leads from a backup to a known transaction, including the log tails of stopped members.

    `cluster_id` names the stream if the backup is another cluster's. Raises DamagedStream if there is a gap, UnknownFact.
    """
    for since in (begin, None):
        stream = stream_of(repository, cluster_id or begin.cluster_id, since, rests=True)
        if stream.whose.refused:
            raise Denied(stream.whose.refused)
        if history := stream.leading(begin, last):
            return history
    raise DamagedStream(f"the stream does not lead from the backup {begin.name} to 0x{last:x}")
