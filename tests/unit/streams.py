"""A cluster's writes, backups and segments, made by the tests."""

import random
import struct
from typing import NamedTuple

from tests.lab.stream import BACKUPS, STREAMS, Bucket
from tests.unit.backups import manifest_of
from zkboot.backup import catalogue
from zkboot.backup import manifest as manifests
from zkboot.backup.manifest import MANIFEST_SUFFIX, TARBALL_SUFFIX, VERIFIED_SUFFIX, TarballFile
from zkboot.model import ClusterIdentity
from zkboot.settings.keys import Aws, Backup, Settings
from zkboot.stream import segments
from zkboot.zookeeper.file_formats import data_files

BEGAN = 1_700_000_000  # seconds
SETTINGS = Settings("test", Aws(bucket="b"), backup=Backup(prefix=BACKUPS, bucket="b"))
NOTHING = {
    "first": 1,
    "largest": 1,
    "size": 0,
    "sha256": "0" * 64,
    "pieces": (),
    "files": (TarballFile("version-2/snapshot.1", 1, "0" * 64),),
}


class Written(NamedTuple):
    """A transaction, and when it was written, in seconds."""

    zxid: int
    instant: int


class State(NamedTuple):
    """The data before a transaction: `history` goes by the zxids, and `until_then` by the clock.

    The two differ after a restore. The writes that the restore discarded count as present until the new generation writes.
    """

    one: Written
    history: list[Written]
    until_then: list[Written]


class Cluster:
    """A cluster's life, one transaction each ten seconds, and what it puts into the bucket."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.bucket = Bucket()
        self.now, self.generation, self.epoch = BEGAN, 1, 1
        self.history: list[Written] = []
        self.states: list[State] = []
        self.written = self.history  # the history when something was written last
        self.log: list[Written] = []  # what the servers have logged and not sent yet
        self.after = 0

    def write(self, count: int) -> None:
        for _ in range(count):
            self.now += 10
            last = self.history[-1].zxid if self.history else 0
            zxid = last + 1 if last >> 32 == self.epoch else (self.epoch << 32) + 1
            one = Written(zxid, self.now)
            self.states.append(State(one, self.history, self.written))
            self.history = self.written = [*self.history, one]
            self.log.append(one)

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

    def put(self, server: int, after: int, found: list[Written], ending: str = "") -> None:
        key = segments.build_segment_key(
            STREAMS, ClusterIdentity("c", self.generation), after, found[-1].zxid if found else after, server
        )
        self.bucket.put(key + ending, segments.encode_segment(map(record, found)))

    def back_up(self) -> None:
        self.put_backup(self.now + 1, self.generation, self.history[-1].zxid)

    def put_backup(self, began: float, generation: int, last: int) -> None:
        name = manifests.backup_name_at(began)
        made = manifest_of({**NOTHING, "last": last})._replace(name=name, generation=generation)
        self.bucket.put(f"{BACKUPS}{name}{TARBALL_SUFFIX}", b"")
        self.bucket.put(f"{BACKUPS}{name}{MANIFEST_SUFFIX}", manifests.serialize_manifest(made))

    def lose_leader(self) -> None:
        """Elect a new leader. It may lack the old leader's last proposals, which that server uploaded as its log tail."""
        self.ship()
        last = self.history[-1].zxid
        if last >> 32 == self.epoch and self.random.random() < 0.5:
            dead = [Written(last + 1 + number, self.now + 1) for number in range(self.random.randint(1, 9))]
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


def record(one: Written) -> bytes:
    return data_files.encode_record(struct.pack(">qiqqi", 7, 1, one.zxid, one.instant * 1000, 1) + b"x")


def backed_up_twice() -> tuple[Cluster, str, str]:
    """Return a cluster with two verified backups and a whole stream, and the names of the backups."""
    cluster = Cluster(1)
    for _ in range(2):
        cluster.write(5)
        cluster.back_up()
    cluster.write(5)
    cluster.ship()
    first, second = (entry.name for entry in catalogue.read_catalogue(cluster.bucket, BACKUPS).entries)
    for name in (first, second):
        cluster.bucket.put(f"{BACKUPS}{name}{VERIFIED_SUFFIX}", b"")
    return cluster, first, second
