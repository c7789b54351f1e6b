"""Sends the committed transactions of this node's server to the bucket, every few seconds.

Every voter does this: each alone would miss transactions when it rejoins from a snapshot, or when it dies. The leader sends most
often. Nothing is written without a leader, so its turns limit what the bucket lacks, whichever other voters are dead. The
followers spread their turns by their places in the configuration. The server's log is the buffer while the bucket is away.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from threading import Event, Lock
from typing import NamedTuple, Protocol

from zkboot import files
from zkboot.backup.place import stream_prefix
from zkboot.backup.repository import Repository
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.model import SERVING, Identity, Mode
from zkboot.settings import sizing
from zkboot.settings.keys import Settings
from zkboot.stream import beginnings, segments, sent
from zkboot.stream.tail import Batch, Tail
from zkboot.zookeeper import configuration, formats, fourletter
from zkboot.zookeeper.generation import Generation

STEP = 3.0  # seconds between the leader's turns: with the time for sending, the bucket lacks less than 4 s of writes
INTERVAL = 3 * STEP  # seconds between two turns of a follower
QUIET = 60.0  # seconds after which an empty segment says that nothing was written
AWAIT = 1.0  # seconds between two looks at the server: what it serves after an election may be on no other disk
FORMER = 3  # generations whose streams are not sent again; older transactions are hardly ever in a log

Tell = Callable[[str], None]


class Bucket(Protocol):
    """A bucket for segments. Every method may raise UnknownFact."""

    bucket: str

    def put(self, key: str, body: bytes) -> None: ...

    def list(self, prefix: str, after: str) -> Iterator[tuple[str, float]]:
        """The keys that begin with `prefix` and follow `after`, in order, each with the time when it was written."""


class Served(NamedTuple):
    """What this node's server serves: its data's identity, the last transaction, and the server's place among the voters."""

    identity: Identity
    server_id: int
    zxid: int
    place: int
    voters: int
    leads: bool = False


def look(settings: Settings) -> Served | None:
    """Ask this node's server; None if it does not serve, or is no voter. Raises UnknownFact."""
    node = settings.node
    with files.unknown_on_error():
        generation = Generation.read(node.data_dir)
        members = configuration.committed(node.conf_dir)
        if generation is None or members is None:
            return None
        ids = [voter.id for voter in members.voters]
        own = members.server(generation.server_id)
        if own is None or own.id not in ids:
            return None
        endpoint = own.address, own.client_port
        answer = fourletter.send_word(b"srvr", [endpoint], settings.timing.ask_timeout)[endpoint]
        peer = fourletter.parse_srvr(answer or "")
        # If the data was replaced meanwhile, it is not known which of the two the server answered for.
        if peer.mode not in SERVING or Generation.read(node.data_dir) != generation:
            return None
    return Served(generation.identity, own.id, peer.zxid, ids.index(own.id), len(ids), peer.mode is not Mode.FOLLOWER)


def pause(now: float, served: Served | None) -> float:
    """The seconds until this node's next turn, by the clock."""
    if served is None:
        return AWAIT
    interval, offset = (STEP, 0.0) if served.leads else (INTERVAL, INTERVAL * served.place / served.voters)
    return (offset - now) % interval or interval


def wait_for_turn(settings: Settings, served: Served | None, stop: Event) -> bool:
    """Returns whether `stop` is set.

    An election ends the wait, because a new leader must send what the former one has left. So does a new generation: only its
    seed's log leads there from the former stream.
    """
    due = time.time() + (left := pause(time.time(), served))
    while served and left > AWAIT:
        if stop.wait(AWAIT):
            return True
        with suppress(UnknownFact):
            if (now := look(settings)) is None or (now.identity, now.leads) != (served.identity, served.leads):
                return False
        left = min(left - AWAIT, due - time.time())  # the clock may be set back
    return stop.wait(max(left, 0.0))


class Shipper:
    """Ships to one bucket. A second bucket also gets the generations' beginnings from the `first` one."""

    def __init__(self, bucket: Bucket, settings: Settings, tell: Tell, first: Bucket | None = None) -> None:
        self._bucket = bucket
        self._first = first
        self._named: Identity | None = None  # this bucket has the beginning of that generation, if there is one
        self._settings = settings
        self._tell = tell
        self._prefix = stream_prefix(settings.backup.prefix)
        self._identity: Identity | None = None
        self._tail: Tail | None = None
        self._unsent: Batch | None = None
        self._last_put = 0.0
        self._failed_since = 0.0
        self._idle: Batch | None = None
        self._served_before = 0  # at the last turn
        self.patience = 0.0  # seconds for which transactions that change no znode wait for the next segment

    def ship(self, served: Served) -> bool:
        """Send everything that is committed and not in the bucket yet. If that fails, the next turn goes on there: False."""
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
            self._identity, self._unsent, self._idle, self._served_before = served.identity, None, None, 0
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
        before, self._served_before = self._served_before, served.zxid
        if tail.reached == began < before < served.zxid and served.zxid & 0xFFFFFFFF:
            raise UnknownFact(f"the server commits writes, but its log does not lead on from 0x{began:x}")
        if time.monotonic() - self._last_put >= QUIET and (served.zxid <= tail.reached or served.zxid & 0xFFFFFFFF == 0):
            self._put(served, tail.reached, tail.reached, ())

    def _send(self, served: Served, batch: Batch) -> None:
        """Sessions and refused writes wait: each member's pulse makes them, and an idle cluster would pay for each."""
        if (idle := self._idle) and idle.last == batch.after and len(idle.payloads) + len(batch.payloads) <= segments.MOST:
            batch = Batch(idle.after, batch.last, idle.payloads + batch.payloads)
        elif idle:
            self._flush(served, idle)
        if self.patience and batch.after >> 32 == batch.last >> 32 and not batch.changes:
            self._idle = batch
        else:
            self._flush(served, batch)

    def _flush(self, served: Served, batch: Batch) -> None:
        self._put(served, batch.after, batch.last, map(formats.pack_record, batch.payloads))
        self._idle = None

    def _put(self, served: Served, after: int, last: int, records: Iterable[bytes]) -> None:
        key = segments.key_of(self._prefix, served.identity, after, last, served.server_id)
        self._bucket.put(key, segments.pack(records, time.time()))
        self._last_put = time.monotonic()

    def _logs(self) -> Tail:
        """The server's transaction logs. The simulation has its own in this place."""
        return logs_of(self._settings)

    def _copy_beginnings(self, first: Bucket, identity: Identity) -> None:
        """The first bucket is asked only if this generation's beginning is missing here."""
        there = _beginnings(self._bucket.list, self._prefix, identity)
        if identity.generation not in beginnings.listed(there, self._prefix, identity.cluster_id):
            for key in _beginnings(first.list, self._prefix, identity) - there:
                self._bucket.put(key, b"")
        self._named = identity

    def _begin(self, identity: Identity) -> Tail:
        return unsent(self._logs(), self._bucket.list, self._prefix, identity)


def logs_of(settings: Settings) -> Tail:
    logs, snapshots = f"{settings.node.log_dir}/version-2", f"{settings.node.data_dir}/version-2"
    return Tail(logs, snapshots, 0, sizing.longest_record(settings.zookeeper.jute_maxbuffer))


def unsent(tail: Tail, listing: Callable[[str, str], Iterable[tuple[str, float]]], prefix: str, identity: Identity) -> Tail:
    """The logs, from the first transaction that they have and the bucket lacks, whoever sent those before it.

    A seed's logs begin in former generations of its history, whose streams may lead on to transactions that it has left out.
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


def _beginnings(listing: Callable[[str, str], Iterable[tuple[str, float]]], prefix: str, identity: Identity) -> set[str]:
    """The keys that say what the generations began from. The first generation began from nothing."""
    folder = beginnings.folder_of(prefix, identity.cluster_id)
    return {key for key, _ in listing(folder, "")} if identity.generation > 1 else set()


def send_rest(repository: Repository, tail: Tail, identity: Identity, server_id: int, last: int) -> None:
    """Send what the bucket lacks of a stopped server's logs, which end with `last`. Raises UnknownFact."""
    store, prefix = repository.store, repository.streams
    with files.unknown_on_error():
        unsent(tail, lambda folder, after: sorted(store.list(folder, after).objects.items()), prefix, identity)
        while batch := tail.read(last):
            key = segments.key_of(prefix, identity, batch.after, batch.last, server_id) + segments.REST
            store.put(key, segments.pack(map(formats.pack_record, batch.payloads), time.time()))
    if tail.damage and tail.reached < last:
        raise UnknownFact(tail.damage)


def end_of(found: Iterable[segments.Segment], begin: int) -> int:
    """How far the segments lead on from transaction `begin`. They are in the order of their keys."""
    reached = begin
    for segment in found:
        if segment.after > reached:
            break
        reached = max(reached, segment.last)
    return reached


def run(settings: Settings, buckets: Sequence[Bucket], tell: Tell, stop: Event) -> None:
    """Ship until `stop` is set. Then send what was written since. Each bucket has a thread: a slow one delays no other."""
    progress, telling = sent.Progress(settings.node.run_dir, len(buckets)), Lock()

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
            served, unknown = look(settings), False
        except UnknownFact as error:
            tell(f"nothing is sent: {error}")
            served, unknown = None, True
        shipper.patience = 0.0 if stopping else min(QUIET, settings.timing.recover_interval)
        if served and shipper.ship(served):
            with suppress(OSError):
                note(served.zxid)
        if stopping:
            return
