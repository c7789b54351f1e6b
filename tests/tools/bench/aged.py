"""What `show` and the plan of a restore to a recent moment cost on a bucket of 60 days, and on a bucket of one day.

The buckets are generated, and look as the default retention leaves them. The tree is tiny and the newest backup is only ten
minutes old, so that little hides the cost of the bucket's age. The bucket is in memory, and each request waits for `latency`.
"""

import struct
import tempfile
import time
from bisect import bisect_right
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple
from unittest.mock import Mock, patch

from tests.lab.servers import IDENTITY
from tests.lab.stream import BACKUPS_PREFIX, STREAMS_PREFIX, MemoryBucket, back_up_data_dir, make_repository
from tests.lab.zk_data import pack_string, write_snapshot
from tests.tools.bench.figures import Figure, Figures, Step
from zkboot.backup import manifest as manifests
from zkboot.backup.store import ObjectListing
from zkboot.history import past_znodes
from zkboot.restore import planning, plans
from zkboot.settings.keys import Aws, Backup, Node, Settings
from zkboot.stream import search, segments
from zkboot.stream.point_in_time import RestorePoint
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.transactions import SET_DATA, TXN_HEADER_STRUCT
from zkboot.zxids import make_zxid

DAY = 86_400
BACKED_UP_AT = 1_790_000_000  # the newest backup
NOW = BACKED_UP_AT + 600
RECENT = RestorePoint(timestamp=NOW - 120)
STREAM_FOLDER = f"{STREAMS_PREFIX}{IDENTITY.cluster_id}/"
KEYS_PER_ANSWER = 1000
LATENCY_SECONDS = 0.01  # S3 is seldom faster
WRITE = pack_string("/") + pack_string("data") + struct.pack(">i", 1)


class Load(NamedTuple):
    transactions_per_minute: int
    upload_seconds: int
    elected_before_backup: int  # seconds


LOADS = {
    "quiet": Load(9, 20, DAY // 2),
    "busy": Load(6000, 3, DAY // 2),
    "busy, after an election": Load(6000, 3, 60),
}


class AgedBucket(MemoryBucket):
    """A bucket with a backup on each day, and an election on every third. A segment's content is made when it is first read."""

    def __init__(self, root: Path, days: int, load: Load) -> None:
        super().__init__()
        self.requests: list[str] = []
        self.latency = 0.0
        self._load = load
        self._created_at = BACKED_UP_AT - 60 * DAY - load.elected_before_backup
        self._per_epoch = load.transactions_per_minute * 3 * DAY // 60
        self._numbers: dict[str, range] = {}
        node = Node(data_dir=str(root), data_log_dir=str(root))
        self.settings = Settings("test", Aws("b"), node, backup=Backup(prefix=BACKUPS_PREFIX, bucket="b"))
        for age in range(int(min(days, self.settings.backup.keep_days)) + 1):
            self._add_backup(root / str(age), BACKED_UP_AT - age * DAY)
        merged_until = BACKED_UP_AT - 3600
        after = self._count_until(BACKED_UP_AT - int(min(days, self.settings.backup.stream_days + 1)) * DAY)
        while after < self._count_until(merged_until):
            length = min(segments.MAX_SEGMENT_TRANSACTIONS, -after % self._per_epoch or 1)
            last = min(after + length, self._count_until(merged_until))
            self._add_segment(after, last, segments.MERGED_SERVER_ID, BACKED_UP_AT)
            after = last
        for at in range(merged_until + load.upload_seconds, NOW, load.upload_seconds):
            self._add_segment(self._count_until(at - load.upload_seconds), self._count_until(at), 1, at)
        self._keys = sorted(self.written)

    def _count_until(self, at: int) -> int:
        return (at - self._created_at) * self._load.transactions_per_minute // 60

    def _zxid_of(self, number: int) -> int:
        epoch, counter = divmod(number - 1, self._per_epoch)
        return make_zxid(epoch + 1, counter + 1)

    def _add_backup(self, folder: Path, at: int) -> None:
        write_snapshot(folder / "version-2", self._zxid_of(self._count_until(at)))
        manifest = back_up_data_dir(made := MemoryBucket(), folder)
        name = manifests.backup_name_at(at)
        for suffix, body in {
            manifests.TARBALL_SUFFIX: made.objects[BACKUPS_PREFIX + manifest.name + manifests.TARBALL_SUFFIX],
            manifests.MANIFEST_SUFFIX: manifests.serialize_manifest(manifest._replace(name=name)),
            manifests.VERIFIED_SUFFIX: b"{}",
            manifests.CURRENT_SUFFIX: b"{}",
        }.items():
            self.objects[BACKUPS_PREFIX + name + suffix] = body
            self.written[BACKUPS_PREFIX + name + suffix] = at

    def _add_segment(self, after: int, last: int, server_id: int, at: int) -> None:
        key = segments.build_segment_key(STREAMS_PREFIX, IDENTITY, self._zxid_of(after), self._zxid_of(last), server_id)
        self.written[key] = at
        self._numbers[key] = range(after + 1, last + 1)

    def _encode_write(self, number: int) -> bytes:
        time_ms = self._created_at * 1000 + number * 60_000 // self._load.transactions_per_minute
        return data_files.encode_record(TXN_HEADER_STRUCT.pack(7, 1, self._zxid_of(number), time_ms, SET_DATA) + WRITE)

    def _count_requests(self, key: str, count: int = 1) -> None:
        self.requests += [key] * count
        if self.latency:
            time.sleep(self.latency * count)

    def list(self, prefix: str, after: str = "") -> ObjectListing:
        keys = self._keys[bisect_right(self._keys, max(prefix, after)) : bisect_right(self._keys, f"{prefix}~")]
        self._count_requests(prefix, len(keys) // KEYS_PER_ANSWER + 1)
        return ObjectListing({key: self.written[key] for key in keys}, NOW)

    def get(self, key: str) -> bytes | None:
        self._count_requests(key)
        if key in self._numbers and key not in self.objects:
            self.objects[key] = segments.encode_segment(map(self._encode_write, self._numbers[key]))
        return super().get(key)

    def read(self, key: str) -> Iterator[bytes]:
        self._count_requests(key)
        return super().read(key)


def show(bucket: AgedBucket) -> None:
    repository = make_repository(bucket)
    chain = search.find_restore_chain(repository, RECENT, IDENTITY.cluster_id)
    assert not chain.gap_reason and past_znodes.read_znodes_at(repository, chain, "/")["/"].stat.mzxid == chain.last_zxid


def plan(bucket: AgedBucket) -> None:
    world = Mock(**{"backups.describe_move.return_value": ""})
    request = plans.RestoreRequest(None, RECENT, allow_other_cluster=False)
    with patch("zkboot.record.store.read_record", return_value=(IDENTITY, "")):
        assert not planning.plan_restore(world, make_repository(bucket), bucket.settings, request, print).gap_reason


QUESTIONS = {"show": show, "plan of a restore": plan}


def count_requests(question: Callable[[AgedBucket], None], bucket: AgedBucket) -> int:
    bucket.requests.clear()
    question(bucket)
    return len(bucket.requests)


def measure_ms(question: Callable[[AgedBucket], None], bucket: AgedBucket) -> tuple[float, float]:
    """Return the time by the clock, and the CPU time."""
    bucket.latency = LATENCY_SECONDS
    clock, cpu = time.monotonic(), time.process_time()
    question(bucket)
    return 1000 * (time.monotonic() - clock), 1000 * (time.process_time() - cpu)


def aged(samples: int, step: Step) -> Figures:
    for load_name, load in LOADS.items():
        with tempfile.TemporaryDirectory() as folder:
            old, new = (AgedBucket(Path(folder, str(days)), days, load) for days in (60, 1))
            for name, question in QUESTIONS.items():
                requests = (count_requests(question, old),), (count_requests(question, new),)
                yield Figure(f"{name} after 60 days, {load_name}", "requests", *requests, "after one day")
                times = []
                for _ in range(samples):
                    step(name)
                    times.append((*measure_ms(question, old), *measure_ms(question, new)))
                old_clock, old_cpu, new_clock, new_cpu = zip(*times, strict=True)
                yield Figure(
                    f"  time, with {1000 * LATENCY_SECONDS:.0f} ms for a request", "ms", old_clock, new_clock, "after one day"
                )
                yield Figure("  CPU time, without S3's client", "ms", old_cpu, new_cpu, "after one day")
