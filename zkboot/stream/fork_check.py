"""Checks that a server's data continues the stream of its generation, before any of that data is uploaded.

Of two committed histories of one generation, one is the beginning of the other. That also holds for a deposed leader, for a
follower that lags, and for a zxid that was read before the listing. So being behind the stream proves nothing, and neither does
being ahead. The check takes the stream's last transaction up to the server's zxid, and looks it up in the server's log:

- The log has the same transaction: the server continues the stream.
- The log has another transaction under that zxid: the generation is forked.
- One of the two skips a committed transaction of the other: a fork, if the server leads. A follower may only have lost a log,
  but a leader has written a snapshot of all that it had when it was elected.
- The server has that time only in a snapshot, or the stream's segments of that time have expired: the logs cannot tell.

If the logs cannot tell, one more proof is left. A leader that makes a new transaction after a listing, and commits it, has had a
quorum since. So no listed transaction can be later than the new one, unless it is of another past.

Log tails are left out, because they may hold proposals that were never committed.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from zkboot import files
from zkboot.backup.repository import BackupRepository
from zkboot.errors import AccessDenied, DamagedData, UnknownFact, UnreadableObject
from zkboot.model import ClusterIdentity, KeptTransaction
from zkboot.stream import fork_markers, segments
from zkboot.stream.clock_jumps import read_time_ms
from zkboot.stream.committed_log import CommittedLogReader
from zkboot.stream.fork_markers import ForkedStream
from zkboot.stream.segment_store import RepositoryBucket, SegmentBucket
from zkboot.stream.segments import Segment
from zkboot.zookeeper.file_formats.data_files import LogEntry
from zkboot.zookeeper.file_formats.transactions import TXN_HEADER_BYTES
from zkboot.zxids import counter_of, epoch_of

MAX_SEGMENTS_TO_READ = 3  # the further ones stand in for a segment that is damaged, or was merged meanwhile


class LocalHistory(NamedTuple):
    """A server's logs up to `last_zxid`. If `is_leader`, the server has named that zxid while it led."""

    reader: CommittedLogReader
    identity: ClusterIdentity
    last_zxid: int
    is_leader: bool = False


class Comparison(NamedTuple):
    """The result of a check that has proved no fork."""

    continues_stream: bool  # False if the logs cannot tell
    later_segment: Segment | None = None  # the stream's last segment, if it goes beyond a history that the logs cannot place


class Lag(NamedTuple):
    """A leader was at `zxid` when a listing showed a later segment. `listed_at` is in seconds since 1970, by its own clock."""

    zxid: int
    later_segment: Segment
    listed_at: float


def check_history(bucket: SegmentBucket, prefix: str, history: LocalHistory, consequence: str, since_zxid: int = 0) -> Comparison:
    """Compare the history with the stream.

    Raises ForkedStream, whose text begins with `consequence`, once the marker is in the bucket. Raises UnknownFact, also for a
    suspicion that only a leader can prove. `since_zxid` is where a recent segment begins, which shortens the listing.
    """
    identity = history.identity
    last_zxid = history.last_zxid
    if identity.generation in fork_markers.list_forked_generations(bucket.list, prefix, identity.cluster_id):
        raise ForkedStream(consequence)
    listed = _list_last_segments(bucket, prefix, history, since_zxid)
    later = max((segment for segment in listed if segment.last_zxid > last_zxid), key=lambda s: s.last_zxid, default=None)
    candidates = sorted(
        (segment for segment in listed if segment.after_zxid < last_zxid),
        key=lambda segment: (min(segment.last_zxid, last_zxid), segment.after_zxid),
        reverse=True,
    )
    found = _read_last_transaction(bucket, candidates, last_zxid)
    if found is None:
        return Comparison(not listed, later)
    segment, streamed = found
    with files.os_errors_as_unknown_fact():
        logged = history.reader.read_first_record_from(streamed.zxid)
        proof = _find_proof(history, segment, streamed, logged)
    if proof:
        _mark_fork(bucket, prefix, history, segment, proof)
        raise ForkedStream(consequence)
    has_same_transaction = logged is not None and logged.zxid == streamed.zxid
    is_placed = has_same_transaction and (streamed.zxid == last_zxid or not counter_of(last_zxid))
    return Comparison(has_same_transaction, None if is_placed else later)


def require_lag_is_no_fork(bucket: SegmentBucket, prefix: str, history: LocalHistory, lag: Lag, consequence: str) -> None:
    """Raise ForkedStream if the leader has made and committed a transaction since the listing, and is still below its end.

    A deposed leader may commit what it had proposed before the listing. So the transaction's own time must be later.
    """
    last_zxid = history.last_zxid
    if (
        not history.is_leader
        or epoch_of(last_zxid) != epoch_of(lag.zxid)
        or not lag.zxid < last_zxid < lag.later_segment.last_zxid
    ):
        return
    with files.os_errors_as_unknown_fact():
        served = history.reader.read_first_record_from(last_zxid)
    if served is not None and served.zxid == last_zxid and read_time_ms(served.payload) > lag.listed_at * 1000:
        proof = f"the leader has made and committed the transaction {last_zxid:#x} after {lag.later_segment.key} was listed"
        _mark_fork(bucket, prefix, history, lag.later_segment, proof)
        raise ForkedStream(consequence)


def _mark_fork(bucket: SegmentBucket, prefix: str, history: LocalHistory, segment: Segment, proof: str) -> None:
    """Write the marker, with the last transaction that both pasts have. `segment` is of the stream's past.

    The members' own past began after all of the stream's. So what they have logged before the segment's end is common to both.
    """
    fork_point = None
    if found := _read_last_transaction(bucket, [segment], segment.last_zxid):
        with suppress(OSError):
            common = history.reader.read_last_record_made_until(read_time_ms(found[1].payload))
            fork_point = common and KeptTransaction(common.zxid, read_time_ms(common.payload) / 1000)
    bucket.put(fork_markers.build_marker_key(prefix, history.identity), fork_markers.encode_marker(proof, fork_point))


def require_no_fork(repository: BackupRepository, history: LocalHistory, consequence: str) -> None:
    """Raise the errors of `check_history`. A node that may not use the stream goes on without it."""
    if repository.stream_enabled:
        with suppress(AccessDenied):
            check_history(RepositoryBucket(repository), repository.stream_prefix, history, consequence)


def _find_proof(history: LocalHistory, segment: Segment, streamed: LogEntry, logged: LogEntry | None) -> str:
    """Return the proof of a fork, or "". Raises UnknownFact for a suspicion.

    `logged` is the server's first record from the zxid of `streamed` on.
    """
    last_zxid = history.last_zxid
    if logged is None and history.is_leader and streamed.zxid < last_zxid and counter_of(last_zxid):
        raise UnknownFact(f"the server has not logged the transaction {last_zxid:#x} yet")  # the followers were faster
    if logged is None or logged.zxid > last_zxid:
        return ""
    if logged.zxid == streamed.zxid:
        # The header has the session and the leader's time. The rest may be written differently by each version of ZooKeeper.
        if logged.payload[:TXN_HEADER_BYTES] != streamed.payload[:TXN_HEADER_BYTES]:
            return f"a server has another transaction {logged.zxid:#x} than {segment.key}"
    elif history.reader.skips_to(logged.zxid, streamed.zxid):
        if not history.is_leader:
            raise UnknownFact(f"this server's log skips the transaction {streamed.zxid:#x}, which the stream has")
        return f"the leader lacks the transaction {streamed.zxid:#x} of {segment.key}"
    if history.is_leader and streamed.zxid < last_zxid < segment.last_zxid:
        served = history.reader.read_first_record_from(last_zxid)
        if served is not None and served.zxid == last_zxid:
            return f"{segment.key} skips the transaction {last_zxid:#x}, which the leader has committed"
    return ""


def _list_last_segments(bucket: SegmentBucket, prefix: str, history: LocalHistory, since_zxid: int) -> list[Segment]:
    """Return the generation's last segments with transactions. One of them begins before the history's end, if any does."""
    identity = history.identity
    last_zxid = history.last_zxid
    recent_key = (
        segments.build_segment_key(prefix, identity, since_zxid, 0, 0)
        if since_zxid
        else segments.build_listing_start_key(prefix, identity, last_zxid)
    )
    for start_key in (recent_key, ""):
        objects = bucket.list(f"{recent_key.rpartition('/')[0]}/", start_key)
        parsed = segments.parse_segment_keys(objects, prefix, identity.cluster_id)
        listed = [segment for segment in parsed if segment.after_zxid < segment.last_zxid]
        if any(segment.after_zxid < last_zxid for segment in listed):
            break
    return listed


def _read_last_transaction(
    bucket: SegmentBucket, candidates: Sequence[Segment], last_zxid: int
) -> tuple[Segment, LogEntry] | None:
    """Return the stream's last transaction up to `last_zxid`, and the first segment that could be read; None if there is none.

    A segment that leads past `last_zxid` into a later epoch may have no such transaction. The segment before it then has one.
    """
    first_readable = None
    for segment in candidates[:MAX_SEGMENTS_TO_READ]:
        with suppress(DamagedData, AccessDenied, UnreadableObject):
            records = segments.decode_records(bucket.get(segment.key) or b"", segment.key)
            last = max((record for record in records if record.zxid <= last_zxid), key=lambda record: record.zxid, default=None)
            first_readable = first_readable or segment
            if last is not None:
                return first_readable, last
    return None
