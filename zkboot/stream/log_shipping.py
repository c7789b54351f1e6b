"""Uploads the committed transactions of this node's server to the bucket, every few seconds.

Every voter uploads, because a single server misses transactions when it syncs from a snapshot, or when it dies. The leader
uploads most often. Nothing is written without a leader, so its interval limits what the bucket lacks, whichever other voters are
dead. The followers stagger their uploads by their order in the configuration. While the bucket cannot be reached, the server's
transaction log is the buffer.
"""

import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from threading import Event, Lock
from typing import NamedTuple

from zkboot import files
from zkboot.backup.backup_location import advise_on_refused_copy, stream_prefix_for
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.model import SERVING_MODES, ClusterIdentity, Mode
from zkboot.settings import sizing
from zkboot.settings.keys import Settings
from zkboot.stream import clock_jumps, fork_check, lineage_markers, segments, upload_progress
from zkboot.stream.committed_log import CommittedLogReader, RecordBatch
from zkboot.stream.fork_markers import ForkedStream
from zkboot.stream.segment_store import RepositoryBucket, SegmentBucket
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.data.generation_file import GenerationFile
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.protocol import four_letter_words
from zkboot.zxids import counter_of, epoch_of

LEADER_INTERVAL_SECONDS = 3.0  # with the time for the upload, the bucket lacks less than 4 s of writes
FOLLOWER_INTERVAL_SECONDS = 3 * LEADER_INTERVAL_SECONDS
HEARTBEAT_INTERVAL_SECONDS = 60.0  # after this long without an upload, an empty segment says that nothing was written
SERVER_POLL_SECONDS = 1.0  # short, because what the server serves after an election may be on no other disk
EARLIER_GENERATIONS_TO_CHECK = 3  # their segments are not uploaded again; a log hardly ever has transactions of older generations
GAP_GRACE_SECONDS = 20.0  # in this time each other member has uploaded what this server got only in a snapshot
MAX_UNSURE_TURNS = 3  # so often a server repeats the check for a fork if its logs cannot tell

LogCallback = Callable[[str], None]


class VoterStatus(NamedTuple):
    """The status of this node's serving voter: the identity of its data, its last zxid, and its position among the voters."""

    identity: ClusterIdentity
    server_id: int
    zxid: int
    voter_index: int
    voter_count: int
    is_leader: bool = False


def query_voter_status(settings: Settings) -> VoterStatus | None:
    """Ask this node's server for its status; None if it does not serve, or is no voter. Raises UnknownFact."""
    node = settings.node
    with files.os_errors_as_unknown_fact():
        generation = GenerationFile.read(node.data_dir)
        members = dynamic_config.read_committed(node.conf_dir)
        if generation is None or members is None:
            return None
        voter_ids = [voter.id for voter in members.voters]
        own_server = members.find_server(generation.server_id)
        if own_server is None or own_server.id not in voter_ids:
            return None
        endpoint = own_server.address, own_server.client_port
        answer = four_letter_words.send_word(b"srvr", [endpoint], settings.timing.ask_timeout)[endpoint]
        peer = four_letter_words.parse_srvr(answer or "")
        # If the data was replaced meanwhile, the server's answer may be about the old data or the new data.
        if peer.mode not in SERVING_MODES or GenerationFile.read(node.data_dir) != generation:
            return None
    return VoterStatus(
        generation.identity,
        own_server.id,
        peer.zxid,
        voter_ids.index(own_server.id),
        len(voter_ids),
        peer.mode is not Mode.FOLLOWER,
    )


def seconds_until_next_upload(now: float, status: VoterStatus | None) -> float:
    """Return the seconds until this node's next slot. Slots follow the wall clock, so the voters need no coordination."""
    if status is None:
        return SERVER_POLL_SECONDS
    interval = LEADER_INTERVAL_SECONDS if status.is_leader else FOLLOWER_INTERVAL_SECONDS
    offset = 0.0 if status.is_leader else FOLLOWER_INTERVAL_SECONDS * status.voter_index / status.voter_count
    return (offset - now) % interval or interval


def wait_for_next_upload(settings: Settings, status: VoterStatus | None, stop: Event) -> bool:
    """Wait for this node's next slot, and return whether `stop` is set.

    An election ends the wait, because a new leader must upload what the former leader has left. A new generation ends it too,
    because only the seed's log connects that generation to the earlier stream.
    """
    began = time.time()
    remaining_seconds = seconds_until_next_upload(time.time(), status)
    due = began + remaining_seconds
    while status and remaining_seconds > SERVER_POLL_SECONDS:
        if stop.wait(SERVER_POLL_SECONDS):
            return True
        with suppress(UnknownFact):
            current = query_voter_status(settings)
            if current is None or (current.identity, current.is_leader) != (status.identity, status.is_leader):
                return False
        remaining_seconds = min(remaining_seconds - SERVER_POLL_SECONDS, due - time.time())  # the clock may be set back
    return stop.wait(max(remaining_seconds, 0.0))


class LogShipper:
    """The uploader for one bucket. For the copy bucket, it also copies the lineage markers from the `primary` bucket."""

    def __init__(self, bucket: SegmentBucket, settings: Settings, log: LogCallback, primary: SegmentBucket | None = None) -> None:
        self._bucket = bucket
        self._primary = primary
        # The generation whose marker, if any, this bucket is known to have.
        self._markers_copied_for: ClusterIdentity | None = None
        self._settings = settings
        self._log = log
        self._prefix = stream_prefix_for(settings.backup.prefix)
        self._identity: ClusterIdentity | None = None
        self._reader: CommittedLogReader | None = None
        self._unsent_batch: RecordBatch | None = None
        self._last_upload_at = 0.0
        self._last_transaction_ms = 0  # the time of the last uploaded transaction
        self._failed_since = 0.0
        self._deferred_batch: RecordBatch | None = None
        self._previous_served_zxid = 0  # the server's zxid at the previous upload
        self._last_segment_start = 0  # the zxid that this node's last segment with transactions follows
        self._checked_term: tuple[object, ...] = ()  # the server's term in which its data was last checked for a fork
        self._unsure_turns = 0
        self._lag: fork_check.Lag | None = None
        self._unlogged_zxids: list[tuple[float, int]] = []  # the last zxid of each range that this server skipped, and when
        self.is_forked = False  # the generation has a fork marker in this bucket
        self.max_defer_seconds = 0.0  # how long transactions that change no znode may wait for the next segment

    def ship_committed(self, status: VoterStatus) -> bool:
        """Upload all committed transactions that the bucket lacks. Return False if some are left for the next call."""
        backup = self._settings.backup
        try:
            with files.os_errors_as_unknown_fact(), advise_on_refused_copy(backup.copy_bucket, backup.prefix):
                if not self._may_upload(status):
                    return False
                self._upload_new_batches(status)
        except ForkedStream as fork:
            self._log(str(fork))
            self.is_forked = True
            return False
        except ZkbootError as error:
            if not self._failed_since:
                self._failed_since = time.monotonic()
            kept = "and the server's log keeps the transactions"
            self._log(f"the stream to {self._bucket.bucket} is interrupted, {kept}: {error}")
            return False
        if self._failed_since:
            self._log(f"the stream to {self._bucket.bucket} goes on, after {time.monotonic() - self._failed_since:.0f} s")
            self._failed_since = 0.0
        return True

    def find_gap_zxid(self) -> int:
        """Return a transaction that this server has not logged, and that nobody else has uploaded; else 0. Raises UnknownFact."""
        if (
            self._identity is None
            or not self._unlogged_zxids
            or time.monotonic() < self._unlogged_zxids[0][0] + GAP_GRACE_SECONDS
        ):
            return 0
        zxid = self._unlogged_zxids[0][1]
        is_uploaded = any(
            segment.after_zxid < zxid <= segment.last_zxid
            for start_key in (segments.build_listing_start_key(self._prefix, self._identity, start) for start in (zxid, 0))
            for segment in segments.parse_segment_keys(
                self._bucket.list(f"{start_key.rpartition('/')[0]}/", start_key),
                self._prefix,
                self._identity.cluster_id,
                include_log_tails=True,
            )
        )
        del self._unlogged_zxids[0]
        return 0 if is_uploaded else zxid

    def forget_check(self) -> None:
        """Check for a fork again before the next upload. A server that has not served may come back with other data."""
        self._checked_term = ()
        self._lag = None
        self.is_forked = False

    def _may_upload(self, status: VoterStatus) -> bool:
        """Check for a fork after each election, and again after its first transaction. Raises the errors of that check.

        A follower whose logs cannot tell holds back for some turns, so that the leader's check comes first. No such server
        uploads while it is below the stream's end: either it catches up, or the leader proves a fork.
        """
        term = status.identity, epoch_of(status.zxid), counter_of(status.zxid) == 0, status.is_leader
        if term == self._checked_term:
            return True
        reader = self._reader if self._reader and status.identity == self._identity else self._open_log_reader()
        history = fork_check.LocalHistory(reader, status.identity, status.zxid, status.is_leader)
        consequence = f"nothing is sent to {self._bucket.bucket}"
        if self._lag:
            fork_check.require_lag_is_no_fork(self._bucket, self._prefix, history, self._lag, consequence)
        comparison = fork_check.check_history(self._bucket, self._prefix, history, consequence, self._last_segment_start)
        self.is_forked = False
        if comparison.later_segment:
            self._lag = fork_check.Lag(status.zxid, comparison.later_segment, time.time()) if status.is_leader else None
            return False
        self._lag = None
        if not comparison.continues_stream and self._unsure_turns < MAX_UNSURE_TURNS:
            self._unsure_turns += 1
            return status.is_leader
        self._checked_term = term
        self._unsure_turns = 0
        return True

    def _upload_new_batches(self, status: VoterStatus) -> None:
        if self._primary is not None and self._markers_copied_for != status.identity:
            with suppress(UnknownFact):  # the transactions must not wait for the other bucket
                self._copy_lineage_markers(self._primary, status.identity)
        if self._reader is None or status.identity != self._identity:
            self._reader = self._open_reader_at_first_unsent(status.identity)
            self._identity = status.identity
            self._unsent_batch = self._deferred_batch = None
            self._previous_served_zxid = self._last_transaction_ms = 0
            log_start = self._reader.find_zxid_before_oldest_log()
            self._unlogged_zxids = [(time.monotonic(), log_start)] if 0 < log_start == self._reader.reached_zxid else []
        reader = self._reader
        start_zxid = reached_zxid = reader.reached_zxid
        while batch := self._unsent_batch or reader.read_batch(status.zxid):
            self._unsent_batch = batch
            if batch.after_zxid > reached_zxid:
                missing_range = f"the transactions after 0x{reached_zxid:x}, up to 0x{batch.after_zxid:x}"
                self._log(f"this server got {missing_range}, in a snapshot: other members send them, or the next backup has them")
                self._unlogged_zxids.append((time.monotonic(), batch.after_zxid))
            reached_zxid = batch.last_zxid
            self._upload_or_defer(status, batch)
            self._unsent_batch = None
        if self._deferred_batch and time.monotonic() - self._last_upload_at >= self.max_defer_seconds:
            self._upload_batch(status, self._deferred_batch)
        if reader.read_error and reader.reached_zxid == start_zxid < status.zxid:
            raise UnknownFact(reader.read_error)
        previous_zxid = self._previous_served_zxid
        self._previous_served_zxid = status.zxid
        is_epoch_start = counter_of(status.zxid) == 0  # a new leader names this zxid, which no transaction has
        if reader.reached_zxid == start_zxid < previous_zxid < status.zxid and not is_epoch_start:
            raise UnknownFact(f"the server commits writes, but its log does not lead on from 0x{start_zxid:x}")
        if time.monotonic() - self._last_upload_at >= HEARTBEAT_INTERVAL_SECONDS and (
            status.zxid <= reader.reached_zxid or is_epoch_start
        ):
            self._put_segment(status, reader.reached_zxid, reader.reached_zxid, ())

    def _upload_or_defer(self, status: VoterStatus, batch: RecordBatch) -> None:
        """Upload a batch, or hold it back if it has only sessions and refused writes.

        Each member's health probe makes such transactions, and an idle cluster would pay for a request each time.
        """
        deferred = self._deferred_batch
        if (
            deferred
            and deferred.last_zxid == batch.after_zxid
            and len(deferred.payloads) + len(batch.payloads) <= segments.MAX_SEGMENT_TRANSACTIONS
        ):
            batch = RecordBatch(deferred.after_zxid, batch.last_zxid, deferred.payloads + batch.payloads)
        elif deferred:
            self._upload_batch(status, deferred)
        if self.max_defer_seconds and epoch_of(batch.after_zxid) == epoch_of(batch.last_zxid) and not batch.may_change_znodes:
            self._deferred_batch = batch
        else:
            self._upload_batch(status, batch)

    def _upload_batch(self, status: VoterStatus, batch: RecordBatch) -> None:
        times_ms = [self._last_transaction_ms, *map(clock_jumps.read_time_ms, batch.payloads)]
        for jump in clock_jumps.find_jumps(times_ms):
            self._bucket.put(clock_jumps.build_marker_key(self._prefix, status.identity.cluster_id, jump), b"")
        self._put_segment(status, batch.after_zxid, batch.last_zxid, map(data_files.encode_record, batch.payloads))
        self._last_transaction_ms = times_ms[-1]
        self._last_segment_start = batch.after_zxid
        self._deferred_batch = None

    def _put_segment(self, status: VoterStatus, after_zxid: int, last_zxid: int, records: Iterable[bytes]) -> None:
        key = segments.build_segment_key(self._prefix, status.identity, after_zxid, last_zxid, status.server_id)
        self._bucket.put(key, segments.encode_segment(records, time.time()))
        self._last_upload_at = time.monotonic()

    def _open_log_reader(self) -> CommittedLogReader:
        """Return a reader of the server's transaction logs. The simulation overrides this method."""
        return open_log_reader(self._settings)

    def _copy_lineage_markers(self, primary: SegmentBucket, identity: ClusterIdentity) -> None:
        """Copy the missing lineage markers. The primary bucket is asked only if this generation's marker is missing here."""
        present_keys = _list_lineage_marker_keys(self._bucket.list, self._prefix, identity)
        if identity.generation not in lineage_markers.parse_marker_keys(present_keys, self._prefix, identity.cluster_id):
            for key in _list_lineage_marker_keys(primary.list, self._prefix, identity) - present_keys:
                self._bucket.put(key, b"")
        self._markers_copied_for = identity

    def _open_reader_at_first_unsent(self, identity: ClusterIdentity) -> CommittedLogReader:
        return seek_to_first_unsent(self._open_log_reader(), self._bucket.list, self._prefix, identity)


def open_log_reader(settings: Settings) -> CommittedLogReader:
    log_folder = f"{settings.node.log_dir}/version-2"
    snapshot_folder = f"{settings.node.data_dir}/version-2"
    return CommittedLogReader(log_folder, snapshot_folder, 0, sizing.compute_max_record_bytes(settings.zookeeper.jute_maxbuffer))


def seek_to_first_unsent(
    reader: CommittedLogReader,
    list_objects: Callable[[str, str], Iterable[tuple[str, float]]],
    prefix: str,
    identity: ClusterIdentity,
) -> CommittedLogReader:
    """Move the reader to the first logged transaction that the bucket lacks, whichever server uploaded the earlier ones.

    A seed's logs begin in earlier generations of its lineage, whose streams may have transactions that the seed discarded.
    """
    reader.reached_zxid = reader.find_zxid_before_oldest_log()
    markers = lineage_markers.parse_marker_keys(
        _list_lineage_marker_keys(list_objects, prefix, identity), prefix, identity.cluster_id
    )
    lineage = lineage_markers.find_lineage(identity.generation, markers)
    for generation in range(max(identity.generation - EARLIER_GENERATIONS_TO_CHECK, 1), identity.generation + 1):
        if lineage_markers.find_lineage(generation, markers) != lineage:
            continue
        after_zxid = reader.reached_zxid
        start_key = segments.build_listing_start_key(prefix, identity._replace(generation=generation), after_zxid)
        uploaded = segments.parse_segment_keys(
            list_objects(f"{start_key.rpartition('/')[0]}/", start_key), prefix, identity.cluster_id
        )
        if generation == identity.generation:
            reader.reached_zxid = find_contiguous_end_zxid(uploaded, after_zxid)
        else:
            reader.reached_zxid = (
                reader.find_latest_logged_zxid(
                    [segment.last_zxid for segment in segments.select_covering_segments(uploaded, after_zxid)]
                )
                or after_zxid
            )
    return reader


def _list_lineage_marker_keys(
    list_objects: Callable[[str, str], Iterable[tuple[str, float]]], prefix: str, identity: ClusterIdentity
) -> set[str]:
    """Return the keys of the cluster's lineage markers. The first generation has no parent, and needs no listing."""
    folder = lineage_markers.build_folder_key(prefix, identity.cluster_id)
    return {key for key, _ in list_objects(folder, "")} if identity.generation > 1 else set()


def upload_log_tail(
    repository: BackupRepository, reader: CommittedLogReader, identity: ClusterIdentity, server_id: int, last_zxid: int
) -> None:
    """Upload what the bucket lacks of a stopped server's logs, which end with `last_zxid`.

    Raises UnknownFact, ForkedStream.
    """
    fork_check.require_no_fork(repository, fork_check.LocalHistory(reader, identity, last_zxid), "the log tail is not sent")
    store = repository.store
    prefix = repository.stream_prefix
    with files.os_errors_as_unknown_fact():
        seek_to_first_unsent(reader, RepositoryBucket(repository).list, prefix, identity)
        while batch := reader.read_batch(last_zxid):
            key = (
                segments.build_segment_key(prefix, identity, batch.after_zxid, batch.last_zxid, server_id)
                + segments.LOG_TAIL_SUFFIX
            )
            store.put(key, segments.encode_segment(map(data_files.encode_record, batch.payloads), time.time()))
    if reader.read_error and reader.reached_zxid < last_zxid:
        raise UnknownFact(reader.read_error)


def find_contiguous_end_zxid(sorted_segments: Iterable[segments.Segment], after_zxid: int) -> int:
    """Return the last zxid that the segments reach from `after_zxid` without a gap. They are sorted by their keys."""
    return max((segment.last_zxid for segment in segments.join_until_gap(sorted_segments, after_zxid)), default=after_zxid)


def ship_until_stopped(settings: Settings, buckets: Sequence[SegmentBucket], log: LogCallback, stop: Event) -> None:
    """Upload until `stop` is set, and then once more. Each bucket has a thread, so that a slow bucket delays no other."""
    progress = upload_progress.UploadProgress(settings.node.run_dir, len(buckets))
    log_lock = Lock()

    def log_with_lock(message: str) -> None:
        with log_lock:
            log(message)

    def ship_to_bucket(bucket_index: int) -> None:
        shipper = LogShipper(buckets[bucket_index], settings, log_with_lock, buckets[0] if bucket_index else None)
        try:
            _run_shipping_loop(settings, shipper, progress, bucket_index, log_with_lock, stop)
        except BaseException:
            stop.set()
            raise

    with ThreadPoolExecutor(len(buckets)) as threads:
        other_buckets = threads.map(ship_to_bucket, range(1, len(buckets)))
        ship_to_bucket(0)
        list(other_buckets)


def _run_shipping_loop(
    settings: Settings,
    shipper: LogShipper,
    progress: upload_progress.UploadProgress,
    bucket_index: int,
    log: LogCallback,
    stop: Event,
) -> None:
    status: VoterStatus | None = None
    query_failed = False
    while True:
        stopping = stop.wait(FOLLOWER_INTERVAL_SECONDS) if query_failed else wait_for_next_upload(settings, status, stop)
        try:
            status = query_voter_status(settings)
            query_failed = False
        except UnknownFact as error:
            log(f"nothing is sent: {error}")
            status = None
            query_failed = True
        if status is None:
            shipper.forget_check()
        shipper.max_defer_seconds = 0.0 if stopping else min(HEARTBEAT_INTERVAL_SECONDS, settings.timing.recover_interval)
        if status and shipper.ship_committed(status):
            with suppress(OSError):
                progress.record_upload(bucket_index, status.zxid)
        if bucket_index == 0:  # both commands of the advice are about the primary bucket
            with suppress(OSError):
                upload_progress.record_fork(settings.node.run_dir, shipper.is_forked)
            with suppress(OSError, UnknownFact):  # the backup timer finds the gap too
                if not stopping and (gap_zxid := shipper.find_gap_zxid()):
                    log(f"the stream lacks the transaction {gap_zxid:#x}: a backup is made now, unless a later one exists")
                    upload_progress.record_gap(settings.node.run_dir, gap_zxid)
        if stopping:
            return
