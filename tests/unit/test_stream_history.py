"""The history that the reader finds in a stream of overlapping segments, over lost leaders and restores to earlier moments."""

import random
import struct
import time
from typing import NamedTuple

import pytest

from tests.stream.bucket import BACKUPS, STREAMS, Bucket
from tests.unit.test_backup_archive import manifest_of
from zkboot.backup import catalogue, retention
from zkboot.backup import manifest as manifests
from zkboot.backup.manifest import ARCHIVE, DIFFERS, MANIFEST, VERIFIED, File
from zkboot.backup.repository import Repository
from zkboot.errors import UsageError
from zkboot.model import Identity
from zkboot.restore import moment
from zkboot.restore.unpack import NodeBackups
from zkboot.restore.whole import moment_of
from zkboot.settings.keys import Aws, Backup, Settings
from zkboot.stream import keep, segments
from zkboot.upkeep import copies, schedule
from zkboot.zookeeper import formats

BEGAN = 1_700_000_000  # seconds
SETTINGS = Settings("test", Aws(bucket="b"), backup=Backup(prefix=BACKUPS, bucket="b"))
NOTHING = {
    "first": 1,
    "largest": 1,
    "size": 0,
    "sha256": "0" * 64,
    "pieces": (),
    "files": (File("version-2/snapshot.1", 1, "0" * 64),),
}


class Written(NamedTuple):
    """A transaction, and when it was written, in seconds."""

    zxid: int
    instant: int


class State(NamedTuple):
    """What was there before a transaction: by the transactions, and by the clock.

    They differ after a restore: what it had given up was there until the new generation wrote.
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
        """Three servers send the same transactions, each in segments of its own. All together nothing is missing."""
        for server in (1, 2, 3):
            begin = 0
            while begin < len(self.log):
                end = min(begin + self.random.randint(1, 6), len(self.log))
                after = self.log[begin - 1].zxid if begin else self.after
                self.put(server, after, self.log[begin:end])
                begin = end
        self.after, self.log = self.log[-1].zxid if self.log else self.after, []

    def put(self, server: int, after: int, found: list[Written], ending: str = "") -> None:
        key = segments.key_of(STREAMS, Identity("c", self.generation), after, found[-1].zxid if found else after, server)
        self.bucket.put(key + ending, segments.pack(map(record, found)))

    def back_up(self) -> None:
        self.put_backup(self.now + 1, self.generation, self.history[-1].zxid)

    def put_backup(self, began: float, generation: int, last: int) -> None:
        name = manifests.name_of(began)
        made = manifest_of({**NOTHING, "last": last})._replace(name=name, generation=generation)
        self.bucket.put(f"{BACKUPS}{name}{ARCHIVE}", b"")
        self.bucket.put(f"{BACKUPS}{name}{MANIFEST}", manifests.to_json(made))

    def lose_leader(self) -> None:
        """The next leader has not got the last proposals of the former one, which sent them at its shutdown."""
        self.ship()
        last = self.history[-1].zxid
        if last >> 32 == self.epoch and self.random.random() < 0.5:
            dead = [Written(last + 1 + number, self.now + 1) for number in range(self.random.randint(1, 9))]
            self.put(1, last, dead, segments.REST)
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
        """How many transactions each later history has at least."""
        return next(number for number, one in enumerate(self.history, 1) if one.instant + 1 >= self.first_backup)

    first_backup = 0


def record(one: Written) -> bytes:
    return formats.pack_record(struct.pack(">qiqqi", 7, 1, one.zxid, one.instant * 1000, 1) + b"x")


def life(seed: int) -> Cluster:
    cluster = Cluster(seed)
    cluster.write(5)
    cluster.back_up()
    cluster.first_backup = cluster.now + 1
    for _ in range(12):
        cluster.write(cluster.random.randint(1, 20))
        cluster.random.choice([cluster.ship, cluster.ship, cluster.lose_leader, cluster.back_up, cluster.restore])()
    cluster.write(3)
    cluster.ship()
    return cluster


def found_at(cluster: Cluster, point: moment.Point) -> tuple[list[int], str]:
    """The zxids of the history up to that moment, from the backup on, and the gap."""
    found = moment.find(cluster.bucket, SETTINGS, point, "c")
    zxids = [found.manifest.last, *(record.zxid for record in moment.records(found))]
    assert zxids[-1] == found.last
    return zxids, found.gap


def tail(history: list[Written], length: int) -> list[int]:
    return [one.zxid for one in history[-length:]]


@pytest.mark.parametrize("seed", range(30))
def test_every_moment_is_found_exactly(seed: int) -> None:
    cluster = life(seed)
    zxids, gap = found_at(cluster, moment.END)
    assert (zxids, gap) == (tail(cluster.history, len(zxids)), "")
    for one, history, until_then in cluster.random.sample(cluster.states[6:], 8):
        zxids, gap = found_at(cluster, moment.point_of(hex(one.zxid)))
        assert (zxids, gap) == (tail(history, len(zxids)), ""), one
        zxids, gap = found_at(cluster, moment.Point("then", instant=one.instant))
        assert (zxids, gap) == (tail(until_then, len(zxids)), ""), one
    for one, history, _ in {state.one.zxid >> 32: state for state in cluster.states}.values():  # the last one of each epoch
        zxids, gap = found_at(cluster, moment.up_to(hex(one.zxid)))
        assert (zxids, gap) == (tail([*history, one], len(zxids)), ""), one


@pytest.mark.parametrize("seed", range(20))
def test_one_damaged_segment_loses_nothing_and_a_gap_is_told(seed: int) -> None:
    cluster = life(seed)
    whole, _ = found_at(cluster, moment.END)
    sent = list(segments.listed(cluster.bucket.written.items(), STREAMS, "c"))
    needed = [zxid for zxid in whole[1:] if zxid & 0xFFFFFFFF > 1]
    lost = cluster.random.choice(needed)
    holding = [segment for segment in sent if segment.after < lost <= segment.last]
    damaged = cluster.random.choice(holding).key
    cluster.bucket.objects[damaged] = cluster.bucket.objects[damaged][:-20]
    assert found_at(cluster, moment.END) == (whole, "")
    for segment in holding:
        cluster.bucket.delete(segment.key)
    zxids, gap = found_at(cluster, moment.END)
    assert zxids == whole[: len(zxids)] and zxids[-1] < lost
    if any(segment.last > lost for segment in sent if segment not in holding):
        assert f"lacks the transactions after 0x{zxids[-1]:x}, up to 0x" in gap


def test_an_epoch_whose_beginning_only_a_new_member_sent_is_a_gap() -> None:
    """The bucket was away. Then a member came that had got a snapshot right after an election, and only its segments arrived."""
    cluster = Cluster(5)
    cluster.write(5)
    cluster.back_up()
    cluster.write(5)
    cluster.ship()
    sent = cluster.history[-1].zxid
    cluster.write(5)
    cluster.epoch += 1
    cluster.write(5)
    cluster.put(4, cluster.epoch << 32, cluster.history[-5:])
    zxids, gap = found_at(cluster, moment.END)
    assert zxids[-1] == sent
    last = cluster.history[-1].zxid
    assert gap.startswith(
        f"the stream lacks the transactions after 0x{sent:x}, up to 0x{last:x}; another member may still send them"
    )
    for key in cluster.bucket.written:
        cluster.bucket.written[key] -= 2 * moment.SETTLED
    assert found_at(cluster, moment.END)[1] == f"the stream lacks the transactions after 0x{sent:x}, up to 0x{last:x}"


def test_what_a_restore_had_left_out_comes_back_with_a_later_backup() -> None:
    """An operator finds the former data on a disk, backs it up, and types `zkboot restore`."""
    cluster = Cluster(7)
    cluster.write(5)
    cluster.back_up()
    cluster.write(20)
    left_out = cluster.history[-1].zxid
    cluster.ship()
    cluster.history = cluster.history[:10]
    cluster.generation, cluster.epoch, cluster.after = 2, 9, cluster.history[-1].zxid
    cluster.write(5)
    cluster.ship()
    assert found_at(cluster, moment.END)[0][-1] == cluster.history[-1].zxid
    cluster.put_backup(time.time() + 60, 1, left_out)
    assert found_at(cluster, moment.END) == ([left_out], "")


def test_a_stream_without_its_backup_leaves_the_newest_backup_alone() -> None:
    """After a restore, the backup from which the new generation began is lost. A later one has what the restore had left out."""
    cluster = Cluster(3)
    cluster.write(5)
    cluster.back_up()
    (first,) = catalogue.read(cluster.bucket, BACKUPS).entries
    cluster.write(20)
    cluster.back_up()
    cluster.ship()
    cluster.history = cluster.history[:10]
    cluster.generation, cluster.epoch, cluster.after = 2, 9, cluster.history[-1].zxid
    cluster.write(5)
    cluster.ship()
    cluster.bucket.delete(f"{BACKUPS}{first.name}{MANIFEST}")
    with pytest.raises(moment.TooEarly, match="no backup is left from which the stream"):
        moment.find(cluster.bucket, SETTINGS, moment.END, "c")
    (second,) = catalogue.read(cluster.bucket, BACKUPS).entries
    cluster.bucket.put(f"{BACKUPS}{second.name}{VERIFIED}", b"")
    newest = NodeBackups(cluster.bucket, SETTINGS, lambda tell: None).newest("c")
    assert newest and newest.name == second.name and not newest.streamed


def test_what_was_not_sent_yet_is_named_before_the_first_segment_too() -> None:
    cluster = Cluster(4)
    cluster.write(5)
    cluster.back_up()
    last = cluster.history[-1].zxid
    assert found_at(cluster, moment.point_of(hex(last + 1))) == ([last], "")
    assert "after 0x100000005 yet" in found_at(cluster, moment.point_of(hex(last + 2)))[1]


def backed_up_twice() -> tuple[Cluster, str, str]:
    """Return a cluster with two verified backups and a whole stream, and the names of the backups."""
    cluster = Cluster(1)
    for _ in range(2):
        cluster.write(5)
        cluster.back_up()
    cluster.write(5)
    cluster.ship()
    first, second = (entry.name for entry in catalogue.read(cluster.bucket, BACKUPS).entries)
    for name in (first, second):
        cluster.bucket.put(f"{BACKUPS}{name}{VERIFIED}", b"")
    return cluster, first, second


def test_a_backup_gives_no_write_from_after_the_time_whatever_its_name_says() -> None:
    cluster, _, second = backed_up_twice()
    before, last = cluster.history[-2:]
    cluster.put_backup(last.instant - 5, 1, last.zxid)  # the leader's clock is ahead
    assert found_at(cluster, moment.Point("then", instant=last.instant))[0][-1] == before.zxid
    cluster.bucket.delete_all(list(cluster.bucket.list(STREAMS).objects))
    ended = manifests.instant_of(second) + catalogue.load(cluster.bucket, BACKUPS, second).seconds
    assert found_at(cluster, moment.Point("then", instant=ended + 0.5))[0] == [cluster.history[4].zxid]


@pytest.mark.parametrize("typed", ["2023-11-14 22:13:20 UTC", "2023-11-15T03:43:20+05:30", "20231114T221320Z", "1700000000"])
def test_the_ways_to_write_a_time(typed: str) -> None:
    assert moment.point_of(typed).instant == BEGAN


@pytest.mark.parametrize("typed", ["10m ago", "10m", "600s ago", "10 minutes ago"])
def test_the_ways_to_write_how_long_ago(typed: str) -> None:
    assert time.time() - 600 <= (moment.point_of(typed).instant or 0) <= time.time() - 600


def test_the_future_is_refused() -> None:
    cluster, _, _ = backed_up_twice()
    local = time.strftime("%Y-%m-%d %H:%M", time.gmtime(time.time() + 3600))
    for typed, why in ((local, "in the future: it is 20"), ("2400000000000", "in the future"), ("0x1000000007", "later epoch")):
        with pytest.raises(UsageError, match=why):
            moment_of(cluster.bucket, SETTINGS, moment.point_of(typed), "c")


def test_a_backup_that_differed_gives_way_to_the_older_one_and_the_stream() -> None:
    cluster, first, second = backed_up_twice()
    bucket, backups = cluster.bucket, NodeBackups(cluster.bucket, SETTINGS, lambda tell: None)
    bucket.put(f"{BACKUPS}{second}{DIFFERS}", b"")
    newest = backups.newest("c")
    assert newest and (newest.name, newest.zxid) == (first, cluster.history[-1].zxid)
    assert moment_of(bucket, SETTINGS, moment.END, "c").entry.name == first
    bucket.put(f"{BACKUPS}{first}{DIFFERS}", b"")
    newest = backups.newest("c")
    assert newest and newest.age is None, "only an operator restores it"
    assert moment_of(bucket, SETTINGS, moment.END, "c").entry.name == second


def test_a_backup_that_differed_replaces_nothing_and_its_copy_and_successor_are_doubted() -> None:
    cluster, first, second = backed_up_twice()
    bucket, copy = cluster.bucket, backed_up_twice()[0].bucket
    bucket.put(f"{BACKUPS}{second}{DIFFERS}", b"")
    listed = catalogue.read(bucket, BACKUPS)
    assert first in retention.kept(listed.entries, retention.Rules(newest=1), listed.date)
    both = list(Repository(bucket, BACKUPS).usable("c"))[::-1]
    bucket.delete_all(keep.outdated(bucket.list(STREAMS), STREAMS, 0, both, "c"))
    assert found_at(cluster, moment.END) == (tail(cluster.history, 11), "")
    copies.copy_missing(bucket, copy, SETTINGS, "i-1", lambda: None, print)
    assert moment.find(copy, SETTINGS, moment.END, "c").entry.name == first
    cluster.back_up()
    assert schedule.drill_due(listed, 3600) < 0 <= schedule.drill_due(catalogue.read(bucket, BACKUPS), 3600)
