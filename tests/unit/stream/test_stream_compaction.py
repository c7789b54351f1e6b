"""How long the stream is kept, and the merging of its small segments."""

import random
import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.lab import zk_data
from tests.lab.stream import STREAMS_PREFIX, MemoryBucket, make_repository
from zkboot.backup.catalogue import BackupEntry
from zkboot.backup.manifest import Manifest, backup_name_at
from zkboot.backup.retention import DAY_SECONDS
from zkboot.backup.store import ObjectListing
from zkboot.model import ClusterIdentity
from zkboot.stream import compaction, segments
from zkboot.stream.replay import Stream
from zkboot.stream.segment_reader import Span
from zkboot.stream.segments import Segment

NOW = 1_795_000_000.0
E1 = 1 << 32
ENSEMBLE = ClusterIdentity("c", 1)


def backup(days: float, last: int, verified: bool, cluster_id: str = "c") -> tuple[BackupEntry, Manifest]:
    began = NOW - days * DAY_SECONDS
    entry = BackupEntry(backup_name_at(began), began if verified else None, None, None)
    names = dict.fromkeys(Manifest._fields, "")
    return entry, Manifest(**names | {"cluster_id": cluster_id, "generation": 1, "last": last, "had_quorum": True})  # type: ignore[arg-type]


def outdated(days: float, backups: list[tuple[BackupEntry, Manifest]], cluster_id: str = "c", own: str = "c") -> set[int]:
    """Return the days whose segments are deleted. Each day has one, and transaction 100 - N is the last one N days ago."""
    ensemble = ClusterIdentity(cluster_id, 1)
    keys = {
        segments.build_segment_key(STREAMS_PREFIX, ensemble, 99 - day, 100 - day, 1): NOW - day * DAY_SECONDS for day in range(60)
    }
    found = compaction.find_expired_segment_keys(ObjectListing(keys, NOW), STREAMS_PREFIX, days, backups, own)
    return {round((NOW - keys[key]) / DAY_SECONDS) for key in found}


@given(st.lists(st.tuples(st.integers(0, 50), st.booleans()), unique_by=lambda one: one[0]), st.integers(0, 30))
def test_every_moment_of_the_last_days_can_be_restored(ages: list[tuple[int, bool]], days: int) -> None:
    found = outdated(days, [backup(age, 100 - age, verified) for age, verified in ages])
    verified = [age for age, good in ages if good]
    if not verified:
        assert not found
        return
    older = [age for age in verified if age >= days]
    begin = min(older) if older else max(verified)
    assert found == {day for day in range(60) if day >= max(days, begin)}
    assert min(found, default=60) >= min(verified), "all since the newest verified backup is kept"


def test_the_stream_of_another_cluster_never_expires() -> None:
    assert outdated(7, [backup(0, 100, True), backup(0, 100, True, "other")], cluster_id="other") == set()


class Killed(Exception):
    pass


def test_merging_changes_no_transaction_and_can_end_at_any_moment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compaction, "MERGED_SEGMENT_BYTES", 2000)
    random.seed(5)
    bucket = MemoryBucket()
    for server in (1, 2, 3):
        after = E1
        while after < E1 + 300:
            last = min(after + random.randrange(9), E1 + 300)
            if not E1 + 100 <= after < E1 + 120:  # a gap
                records = map(zk_data.pack_log_entry, range(after + 1, last + 1))
                bucket.put(
                    segments.build_segment_key(STREAMS_PREFIX, ENSEMBLE, after, last, server), segments.encode_segment(records)
                )
            after = last
    spanning = segments.build_segment_key(STREAMS_PREFIX, ENSEMBLE, E1 + 300, 2 * E1 + 1, 1)
    bucket.put(spanning, segments.encode_segment([zk_data.pack_log_entry(2 * E1 + 1)]))
    before = held(bucket)
    assert len(before) < 300
    bucket.written = dict.fromkeys(bucket.written, time.time() - 2 * compaction.MERGE_AFTER_SECONDS)
    few, calls = len(bucket.objects), 0

    def confirm() -> None:
        nonlocal calls
        calls += 1
        if calls % 3 == 0:
            raise Killed

    said: list[str] = []
    for _ in range(30):
        try:
            compaction.merge_small_segments(make_repository(bucket), "c", confirm, said.append)
        except Killed:
            assert held(bucket) == before
    assert held(bucket) == before and spanning in bucket.objects
    assert len(bucket.objects) < few / 4, sorted(bucket.objects)
    assert said and said[-1].startswith("merged ")


def test_a_reader_finds_everything_although_its_segments_are_merged_meanwhile() -> None:
    bucket = MemoryBucket()
    for after in range(E1, E1 + 40, 10):
        records = map(zk_data.pack_log_entry, range(after + 1, after + 11))
        bucket.put(segments.build_segment_key(STREAMS_PREFIX, ENSEMBLE, after, after + 10, 1), segments.encode_segment(records))
    bucket.written = dict.fromkeys(bucket.written, time.time() - 2 * compaction.MERGE_AFTER_SECONDS)

    def listed() -> list[Segment]:
        return list(segments.parse_segment_keys(bucket.list(STREAMS_PREFIX).objects.items(), STREAMS_PREFIX, "c"))

    before = listed()
    for_all, for_one, for_instant = (Stream(bucket, before, listed) for _ in range(3))
    instant = for_instant.read_timestamp(E1 + 15)
    compaction.merge_small_segments(make_repository(bucket), "c", lambda: None, lambda text: None)
    assert not set(before) & set(listed()), "all were merged"
    assert [record.zxid for record in for_all.read_records([Span(E1, E1 + 40)])] == list(range(E1 + 1, E1 + 41))
    assert [record.zxid for block in for_one.read_segment_blocks(before[1]) for record in block.iter_records()] == list(
        range(E1 + 11, E1 + 21)
    )
    assert instant is not None and for_instant.read_timestamp(E1 + 15) == instant


def held(bucket: MemoryBucket) -> set[int]:
    """Return the transactions of the first epoch that the reader of the stream finds."""
    listing = bucket.list(STREAMS_PREFIX)
    stream = Stream(bucket, segments.parse_segment_keys(listing.objects.items(), STREAMS_PREFIX, "c"))
    parts = compaction.find_contiguous_spans(sorted(s for s in stream.segments if compaction.is_within_epoch(s)))
    return {record.zxid for part in parts if part.after_zxid < part.last_zxid for record in stream.read_records([Span(*part)])}
