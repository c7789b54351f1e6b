"""Uploads the committed transactions of this node's server to the bucket, every few seconds.

Every voter uploads, because a single server misses transactions when it syncs from a snapshot, or when it dies. The leader
uploads most often. Nothing is written without a leader, so its interval limits what the bucket lacks, whichever other voters are
dead. The followers stagger their uploads by their order in the configuration. While the bucket cannot be reached, the server's
transaction log is the buffer.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from threading import Event, Lock
from typing import NamedTuple, Protocol

from zkboot import files
from zkboot.backup.backup_location import stream_prefix_for
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.model import SERVING_MODES, ClusterIdentity, Mode
from zkboot.settings import sizing
from zkboot.settings.keys import Settings
from zkboot.stream import beginnings, segments, sent
from zkboot.stream.tail import Batch, Tail
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.data.generation_file import GenerationFile
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.protocol import four_letter_words

STEP = 3.0  # with the time for the upload, the bucket lacks less than 4 s of writes
INTERVAL = 3 * STEP
QUIET = 60.0  # after this long without an upload, an empty segment says that nothing was written
AWAIT = 1.0  # short, because what the server serves after an election may be on no other disk
FORMER = 3  # their segments are not uploaded again; a log hardly ever has transactions of older generations

Tell = Callable[[str], None]


class Bucket(Protocol):
    """A bucket for segments. Every method may raise UnknownFact."""

    bucket: str

    def put(self, key: str, body: bytes) -> None: ...

    def list(self, prefix: str, after: str) -> Iterator[tuple[str, float]]:
        """Yield the keys that begin with `prefix` and sort after `after`, in order, each with the time when it was written."""


class Served(NamedTuple):
    """The status of this node's serving voter: the identity of its data, its last zxid, and its position among the voters."""

    identity: ClusterIdentity
    server_id: int
    zxid: int
    place: int
    voters: int
    leads: bool = False


def look(settings: Settings) -> Served | None:
    """Ask this node's server for its status; None if it does not serve, or is no voter. Raises UnknownFact."""
    node = settings.node
    with files.unknown_on_error():
        generation = GenerationFile.read(node.data_dir)
        members = dynamic_config.read_committed(node.conf_dir)
        if generation is None or members is None:
            return None
        ids = [voter.id for voter in members.voters]
        own = members.find_server(generation.server_id)
        if own is None or own.id not in ids:
            return None
        endpoint = own.address, own.client_port
        answer = four_letter_words.send_word(b"srvr", [endpoint], settings.timing.ask_timeout)[endpoint]
        peer = four_letter_words.parse_srvr(answer or "")
        # If the data was replaced meanwhile, the server's answer may be about the old data or the new data.
        if peer.mode not in SERVING_MODES or GenerationFile.read(node.data_dir) != generation:
            return None
    return Served(generation.identity, own.id, peer.zxid, ids.index(own.id), len(ids), peer.mode is not Mode.FOLLOWER)


def pause(now: float, served: Served | None) -> float:
    """Return the seconds until this node's next slot. Slots follow the wall clock, so the voters need no coordination."""
    if served is None:
        return AWAIT
    interval = STEP if served.leads else INTERVAL
    offset = 0.0 if served.leads else INTERVAL * served.place / served.voters
    return (offset - now) % interval or interval


def wait_for_turn(settings: Settings, served: Served | None, stop: Event) -> bool:
    """Wait for this node's next slot, and return whether `stop` is set.

    An election ends the wait, because a new leader must upload what the former leader has left. A new generation ends it too,
    because only the seed's log connects that generation to the earlier stream.
    """
    began = time.time()
    left = pause(time.time(), served)
    due = began + left
    while served and left > AWAIT:
        if stop.wait(AWAIT):
            return True
        with suppress(UnknownFact):
            current = look(settings)
            if current is None or (current.identity, current.leads) != (served.identity, served.leads):
                return False
        left = min(left - AWAIT, due - time.time())  # the clock may be set back
    return stop.wait(max(left, 0.0))


class Shipper:
    """The uploader for one bucket. For the copy bucket, it also copies the lineage markers from the `primary` bucket."""

    def __init__(self, bucket: Bucket, settings: Settings, tell: Tell, first: Bucket | None = None) -> None:
        self._bucket = bucket
        self._first = first
        self._named: ClusterIdentity | None = None  # the generation whose marker, if any, this bucket is known to have
        self._settings = settings
        self._tell = tell
        self._prefix = stream_prefix_for(settings.backup.prefix)
        self._identity: ClusterIdentity | None = None
        self._tail: Tail | None = None
        self._unsent: Batch | None = None
        self._last_put = 0.0
        self._failed_since = 0.0
        self._idle: Batch | None = None
        self._served_before = 0  # the server's zxid at the previous upload
        self.patience = 0.0  # how long transactions that change no znode may wait for the next segment

    def ship(self, served: Served) -> bool:
        """Upload all committed transactions that the bucket lacks. Return False after a failure; the next call resumes there."""
        try:
            with files.unknown_on_error():
                self._ship(served)
        except ZkbootError as error:
            if not self._failed_since:
                self._failed_since = time.monotonic()
            kept = "and the server's log keeps the transactions"
            self._tell(f"the stream to {self._bucket.bucket} is interrupted, {kept}: {error}")
            return False
        if self._failed_since:
            self._tell(f"the stream to {self._bucket.bucket} goes on, after {time.monotonic() - self._failed_since:.0f} s")
            self._failed_since = 0.0
        return True

    def _ship(self, served: Served) -> None:
        if self._first is not None and self._named != served.identity:
            with suppress(UnknownFact):  # the transactions must not wait for the other bucket
                self._copy_beginnings(self._first, served.identity)
        if self._tail is None or served.identity != self._identity:
            self._tail = self._begin(served.identity)
            self._identity = served.identity
            self._unsent = self._idle = None
            self._served_before = 0
        tail = self._tail
        began = reached = tail.reached
        while batch := self._unsent or tail.read(served.zxid):
            self._unsent = batch
            if batch.after > reached:
                missing = f"the transactions after 0x{reached:x}, up to 0x{batch.after:x}"
                self._tell(f"this server got {missing}, in a snapshot: other members send them, or the next backup has them")
            reached = batch.last
            self._send(served, batch)
            self._unsent = None
        if self._idle and time.monotonic() - self._last_put >= self.patience:
            self._flush(served, self._idle)
        if tail.damage and tail.reached == began < served.zxid:
            raise UnknownFact(tail.damage)
        previous_zxid = self._served_before
        self._served_before = served.zxid
        is_epoch_start = served.zxid & 0xFFFFFFFF == 0  # a new leader names this zxid, which no transaction has
        if tail.reached == began < previous_zxid < served.zxid and not is_epoch_start:
            raise UnknownFact(f"the server commits writes, but its log does not lead on from 0x{began:x}")
        if time.monotonic() - self._last_put >= QUIET and (served.zxid <= tail.reached or is_epoch_start):
            self._put(served, tail.reached, tail.reached, ())

    def _send(self, served: Served, batch: Batch) -> None:
        """Upload a batch, or hold it back if it has only sessions and refused writes.

        Each member's health probe makes such transactions, and an idle cluster would pay for a request each time.
        """
        idle = self._idle
        if idle and idle.last == batch.after and len(idle.payloads) + len(batch.payloads) <= segments.MOST:
            batch = Batch(idle.after, batch.last, idle.payloads + batch.payloads)
        elif idle:
            self._flush(served, idle)
        if self.patience and batch.after >> 32 == batch.last >> 32 and not batch.changes:
            self._idle = batch
        else:
            self._flush(served, batch)

    def _flush(self, served: Served, batch: Batch) -> None:
        self._put(served, batch.after, batch.last, map(data_files.encode_record, batch.payloads))
        self._idle = None

    def _put(self, served: Served, after: int, last: int, records: Iterable[bytes]) -> None:
        key = segments.key_of(self._prefix, served.identity, after, last, served.server_id)
        self._bucket.put(key, segments.pack(records, time.time()))
        self._last_put = time.monotonic()

    def _logs(self) -> Tail:
        """Return a reader of the server's transaction logs. The simulation overrides this method."""
        return logs_of(self._settings)

    def _copy_beginnings(self, first: Bucket, identity: ClusterIdentity) -> None:
        """Copy the missing lineage markers. The primary bucket is asked only if this generation's marker is missing here."""
        there = _beginnings(self._bucket.list, self._prefix, identity)
        if identity.generation not in beginnings.listed(there, self._prefix, identity.cluster_id):
            for key in _beginnings(first.list, self._prefix, identity) - there:
                self._bucket.put(key, b"")
        self._named = identity

    def _begin(self, identity: ClusterIdentity) -> Tail:
        return unsent(self._logs(), self._bucket.list, self._prefix, identity)


def logs_of(settings: Settings) -> Tail:
    logs = f"{settings.node.log_dir}/version-2"
    snapshots = f"{settings.node.data_dir}/version-2"
    return Tail(logs, snapshots, 0, sizing.longest_record(settings.zookeeper.jute_maxbuffer))


def unsent(
    tail: Tail, listing: Callable[[str, str], Iterable[tuple[str, float]]], prefix: str, identity: ClusterIdentity
) -> Tail:
    """Move the reader to the first logged transaction that the bucket lacks, whichever server uploaded the earlier ones.

    A seed's logs begin in earlier generations of its lineage, whose streams may have transactions that the seed discarded.
    """
    tail.reached = tail.beginning()
    began = beginnings.listed(_beginnings(listing, prefix, identity), prefix, identity.cluster_id)
    history = beginnings.history_of(identity.generation, began)
    for generation in range(max(identity.generation - FORMER, 1), identity.generation + 1):
        if beginnings.history_of(generation, began) != history:
            continue
        begin = tail.reached
        start = max(begin - segments.MOST, begin >> 32 << 32)
        first = segments.key_of(prefix, identity._replace(generation=generation), start, 0, 0)
        found = segments.listed(listing(f"{first.rpartition('/')[0]}/", first), prefix, identity.cluster_id)
        if generation == identity.generation:
            tail.reached = end_of(found, begin)
        else:
            tail.reached = tail.last_of([segment.last for segment in segments.chain(found, begin)]) or begin
    return tail


def _beginnings(listing: Callable[[str, str], Iterable[tuple[str, float]]], prefix: str, identity: ClusterIdentity) -> set[str]:
    """Return the keys of the cluster's lineage markers. The first generation has no parent, and needs no listing."""
    folder = beginnings.folder_of(prefix, identity.cluster_id)
    return {key for key, _ in listing(folder, "")} if identity.generation > 1 else set()


def send_rest(repository: BackupRepository, tail: Tail, identity: ClusterIdentity, server_id: int, last: int) -> None:
    """Upload what the bucket lacks of a stopped server's logs, which end with `last_zxid`. Raises UnknownFact."""
    store = repository.store
    prefix = repository.stream_prefix
    with files.unknown_on_error():
        unsent(tail, lambda folder, after: sorted(store.list(folder, after).objects.items()), prefix, identity)
        while batch := tail.read(last):
            key = segments.key_of(prefix, identity, batch.after, batch.last, server_id) + segments.REST
            store.put(key, segments.pack(map(data_files.encode_record, batch.payloads), time.time()))
    if tail.damage and tail.reached < last:
        raise UnknownFact(tail.damage)


def end_of(found: Iterable[segments.Segment], begin: int) -> int:
    """Return the last zxid that the segments reach from `after_zxid` without a gap. They are sorted by their keys."""
    reached = begin
    for segment in found:
        if segment.after > reached:
            break
        reached = max(reached, segment.last)
    return reached


def run(settings: Settings, buckets: Sequence[Bucket], tell: Tell, stop: Event) -> None:
    """Upload until `stop` is set, and then once more. Each bucket has a thread, so that a slow bucket delays no other."""
    progress = sent.Progress(settings.node.run_dir, len(buckets))
    telling = Lock()

    def tell_alone(sentence: str) -> None:
        with telling:
            tell(sentence)

    def to(number: int) -> None:
        shipper = Shipper(buckets[number], settings, tell_alone, buckets[0] if number else None)
        try:
            _run(settings, shipper, partial(progress.note, number), tell_alone, stop)
        except BaseException:
            stop.set()
            raise

    with ThreadPoolExecutor(len(buckets)) as threads:
        others = threads.map(to, range(1, len(buckets)))
        to(0)
        list(others)


def _run(settings: Settings, shipper: Shipper, note: Callable[[int], None], tell: Tell, stop: Event) -> None:
    served: Served | None = None
    unknown = False
    while True:
        stopping = stop.wait(INTERVAL) if unknown else wait_for_turn(settings, served, stop)
        try:
            served = look(settings)
            unknown = False
        except UnknownFact as error:
            tell(f"nothing is sent: {error}")
            served = None
            unknown = True
        shipper.patience = 0.0 if stopping else min(QUIET, settings.timing.recover_interval)
        if served and shipper.ship(served):
            with suppress(OSError):
                note(served.zxid)
        if stopping:
            return
