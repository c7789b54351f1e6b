"""`zkboot history --below --since` keeps only as much of the earlier time as its advice needs."""

import tracemalloc
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.lab.servers import IDENTITY
from tests.lab.stream import STREAMS_PREFIX, MemoryBucket, back_up_data_dir, make_repository
from tests.lab.zk_data import write_snapshot
from tests.unit import jute
from tests.unit.jute import Transaction, create, delete, set_data
from zkboot.cli.history_output import format_history
from zkboot.history.reader import read_znode_history
from zkboot.history.znode_history import ZnodeHistory
from zkboot.stream import segments
from zkboot.stream.point_in_time import RestorePoint

BACKED_UP = (1 << 32) + 1
SEGMENT_LENGTH = 20
OTHER = set_data("/", b"")


def fill_bucket(folder: Path, streamed: Sequence[Transaction], lost: Sequence[Transaction] = ()) -> MemoryBucket:
    """Return a bucket with a backup of /shop and a stream. Only a second backup has the `lost` transactions that follow."""
    bucket = MemoryBucket()
    write_snapshot(folder / "version-2", BACKED_UP - 1)
    jute.write_log(folder / "version-2", BACKED_UP, create("/shop"))
    back_up_data_dir(bucket, folder)
    for offset in range(0, len(streamed), SEGMENT_LENGTH):
        after, part = BACKED_UP + offset, streamed[offset : offset + SEGMENT_LENGTH]
        key = segments.build_segment_key(STREAMS_PREFIX, IDENTITY, after, after + len(part), 1)
        bucket.put(key, segments.encode_segment(jute.pack_log_entries(after + 1, part)))
    if lost:
        jute.write_log(folder / "version-2", BACKED_UP, create("/shop"), *streamed, *lost)
        back_up_data_dir(bucket, folder)
    return bucket


def read_history(bucket: MemoryBucket, skipped_count: int) -> ZnodeHistory:
    zxid = BACKED_UP + skipped_count + 1
    return read_znode_history(make_repository(bucket), IDENTITY.cluster_id, "/shop", True, RestorePoint(hex(zxid), zxid=zxid))


@pytest.mark.parametrize("lost", [[], [OTHER]], ids=["whole stream", "later gap"])
def test_znodes_that_came_and_went_before_take_no_memory(tmp_path: Path, lost: list[Transaction]) -> None:
    """The same stream is read twice, once with the znodes beside the subtree, so the buffers have the same size."""
    names = [str(number).zfill(4000) for number in range(400)]

    def measure_peak_bytes(parent: str) -> int:
        earlier = [create("/else")]
        for number, name in enumerate(names):
            earlier += [create(f"{parent}/{name}", ephemeral=bool(number % 2)), delete(f"{parent}/{name}")]
        bucket = fill_bucket(tmp_path / parent.strip("/"), [*earlier, create("/shop/last")], lost)
        tracemalloc.start()
        try:
            history = read_history(bucket, len(earlier))
            assert [event.path for event in history.events] == ["/shop/last"] and len(history.gaps) == len(lost)
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    baseline = measure_peak_bytes("/else")
    assert measure_peak_bytes("/shop") - baseline < sum(map(len, names)) / 4


@pytest.mark.parametrize("ephemeral", [False, True])
def test_the_last_earlier_creation_decides_whether_a_restore_is_offered(tmp_path: Path, ephemeral: bool) -> None:
    path = "/shop/a"
    earlier = [create(path, ephemeral=not ephemeral), delete(path), create(path, ephemeral=ephemeral), set_data(path, b"new")]
    text = format_history(read_history(fill_bucket(tmp_path, [*earlier, delete(path)]), len(earlier)), below=True)
    assert "zkboot show /shop/a --before" in text and ("zkboot restore" in text) is not ephemeral


def test_only_a_znode_that_still_existed_is_missed_after_a_gap(tmp_path: Path) -> None:
    earlier = [create("/shop/a"), create("/shop/b"), create("/shop/c"), delete("/shop/a")]
    bucket = fill_bucket(tmp_path, [*earlier, OTHER], lost=[delete("/shop/b")])
    assert read_history(bucket, len(earlier)).deleted_in_gaps == ("/shop/b",)


def test_a_deletion_in_a_gap_is_not_hidden_by_a_leader_whose_clock_is_behind(tmp_path: Path) -> None:
    """The times of these transactions begin anew in each epoch. So the new leader dates its creation before `--since`."""
    streamed = [create("/shop/a"), *[OTHER] * 10]
    bucket = fill_bucket(tmp_path, streamed, lost=[delete("/shop/a")])
    after_gap, next_epoch = BACKED_UP + len(streamed) + 2, (2 << 32) + 1
    for after, zxid, transaction in ((after_gap - 1, after_gap, OTHER), (after_gap, next_epoch, create("/shop/a"))):
        key = segments.build_segment_key(STREAMS_PREFIX, IDENTITY, after, zxid, 1)
        bucket.put(key, segments.encode_segment(jute.pack_log_entries(zxid, [transaction])))
    since = RestorePoint("a time", timestamp=jute.START_TIME + 5)
    history = read_znode_history(make_repository(bucket), IDENTITY.cluster_id, "/shop", True, since)
    assert history.chain.last_zxid == next_epoch and history.deleted_in_gaps == ("/shop/a",)


def test_an_old_change_is_shown_although_an_older_backup_cannot_be_read(tmp_path: Path) -> None:
    bucket = fill_bucket(tmp_path, [])
    bucket.unreadable = set(bucket.objects)
    jute.write_log(tmp_path / "version-2", BACKED_UP, create("/shop"), set_data("/shop", b"new"), OTHER)
    back_up_data_dir(bucket, tmp_path)
    history = read_znode_history(make_repository(bucket), IDENTITY.cluster_id, "/shop", False)
    assert history.events[-1].action == "changed" and "zkboot restore" not in format_history(history, below=False)
