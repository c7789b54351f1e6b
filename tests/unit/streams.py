"""A cluster's writes, backups and segments, made by the tests."""

import random
import struct
from typing import NamedTuple

from tests.lab.stream import BACKUPS_PREFIX, STREAMS_PREFIX, MemoryBucket, read_catalogue
from tests.unit.backups import make_manifest
from zkboot.backup import manifest as manifests
from zkboot.backup.manifest import MANIFEST_SUFFIX, TARBALL_SUFFIX, VERIFIED_SUFFIX, TarballFile
from zkboot.model import ClusterIdentity
from zkboot.settings.keys import Aws, Backup, Settings
from zkboot.stream import segments
from zkboot.zookeeper.file_formats import data_files

START_TIME = 1_700_000_000  # seconds
SETTINGS = Settings("test", Aws(bucket="b"), backup=Backup(prefix=BACKUPS_PREFIX, bucket="b"))
EMPTY_MANIFEST_FIELDS = {
    "first": 1,
    "largest": 1,
    "size": 0,
    "sha256": "0" * 64,
    "pieces": (),
    "files": (TarballFile("version-2/snapshot.1", 1, "0" * 64),),
}


class TimedTransaction(NamedTuple):
    """A transaction, and when it was written, in seconds."""

    zxid: int
    instant: int


class StateBefore(NamedTuple):
    """The data before a transaction: `history` goes by the zxids, and `until_then` by the clock.

    The two differ after a restore. The writes that the restore discarded count as present until the new generation writes.
    """

    one: TimedTransaction
    history: list[TimedTransaction]
    until_then: list[TimedTransaction]


class Cluster:
    """A cluster's life, one transaction each ten seconds, and what it puts into the bucket."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.bucket = MemoryBucket()
        self.now, self.generation, self.epoch = START_TIME, 1, 1
        self.history: list[TimedTransaction] = []
        self.states: list[StateBefore] = []
        self.written = self.history  # the history when something was written last
        self.log: list[TimedTransaction] = []  # what the servers have logged and not sent yet
        self.after = 0

    def write(self, count: int) -> None:
        for _ in range(count):
            self.now += 10
            last = self.history[-1].zxid if self.history else 0
            zxid = last + 1 if last >> 32 == self.epoch else (self.epoch << 32) + 1
            transaction = TimedTransaction(zxid, self.now)
            self.states.append(StateBefore(transaction, self.history, self.written))
            self.history = self.written = [*self.history, transaction]
            self.log.append(transaction)

    def ship(self) -> None:
        """Upload the same transactions from three servers, each in segments of its own. Together the segments have no gap."""
        for server in (1, 2, 3):
            begin = 0
            while begin < len(self.log):
                end = min(begin + self.random.randint(1, 6), len(self.log))
                after = self.log[begin - 1].zxid if begin else self.after
                self.put(server, after, self.log[begin:end])
                begin = end
        self.after, self.log = self.log[-1].zxid if self.log else self.after, []

    def put(self, server: int, after: int, transactions: list[TimedTransaction], ending: str = "") -> None:
        key = segments.build_segment_key(
            STREAMS_PREFIX, ClusterIdentity("c", self.generation), after, transactions[-1].zxid if transactions else after, server
        )
        self.bucket.put(key + ending, segments.encode_segment(map(pack_transaction, transactions)))

    def back_up(self) -> None:
        self.put_backup(self.now + 1, self.generation, self.history[-1].zxid)

    def put_backup(self, began: float, generation: int, last: int) -> None:
        name = manifests.backup_name_at(began)
        made = make_manifest({**EMPTY_MANIFEST_FIELDS, "last": last})._replace(name=name, generation=generation)
        self.bucket.put(f"{BACKUPS_PREFIX}{name}{TARBALL_SUFFIX}", b"")
        self.bucket.put(f"{BACKUPS_PREFIX}{name}{MANIFEST_SUFFIX}", manifests.serialize_manifest(made))

    def lose_leader(self) -> None:
        """Elect a new leader. It may lack the old leader's last proposals, which that server uploaded as its log tail."""
        self.ship()
        last = self.history[-1].zxid
        if last >> 32 == self.epoch and self.random.random() < 0.5:
            dead = [TimedTransaction(last + 1 + number, self.now + 1) for number in range(self.random.randint(1, 9))]
            self.put(1, last, dead, segments.LOG_TAIL_SUFFIX)
        self.epoch += 1
        self.write(1)  # this shows that the proposals were not committed

    def restore(self) -> None:
        """Go back to an earlier moment, as a new generation, which then has no backup of its own."""
        self.ship()
        kept = self.random.randint(self.backed_up, len(self.history))
        self.history = self.history[:kept]
        self.generation, self.epoch = self.generation + 1, self.epoch + 65_536
        if self.random.random() < 0.5:  # the seed sends what its log has from before
            self.after, self.log = 0, list(self.history)
        else:
            self.after = self.history[-1].zxid
        self.put(1, self.history[-1].zxid, [])

    @property
    def backed_up(self) -> int:
        """The number of transactions that the first backup holds. Every restore keeps at least these."""
        return next(number for number, one in enumerate(self.history, 1) if one.instant + 1 >= self.first_backup)

    first_backup = 0


def pack_transaction(transaction: TimedTransaction) -> bytes:
    return data_files.encode_record(struct.pack(">qiqqi", 7, 1, transaction.zxid, transaction.instant * 1000, 1) + b"x")


def cluster_with_two_backups() -> tuple[Cluster, str, str]:
    """Return a cluster with two verified backups and a whole stream, and the names of the backups."""
    cluster = Cluster(1)
    for _ in range(2):
        cluster.write(5)
        cluster.back_up()
    cluster.write(5)
    cluster.ship()
    first, second = (entry.name for entry in read_catalogue(cluster.bucket, BACKUPS_PREFIX).entries)
    for name in (first, second):
        cluster.bucket.put(f"{BACKUPS_PREFIX}{name}{VERIFIED_SUFFIX}", b"")
    return cluster, first, second
