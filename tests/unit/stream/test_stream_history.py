"""The history that the reader finds in a stream of overlapping segments, over lost leaders and restores to earlier moments."""

import time

import pytest

from tests.lab.stream import (
    BACKUPS_PREFIX,
    STREAMS_PREFIX,
    make_node_backups,
    make_repository,
    read_catalogue,
    read_chain_records,
)
from tests.unit.streams import SETTINGS, START_TIME, Cluster, TimedTransaction, cluster_with_two_backups
from zkboot.backup import catalogue, retention
from zkboot.backup import manifest as manifests
from zkboot.backup.manifest import DIFFERS_SUFFIX, MANIFEST_SUFFIX, VERIFIED_SUFFIX
from zkboot.errors import UsageError
from zkboot.history import restore_point_parser, stream_coverage
from zkboot.restore.planning import find_best_chain
from zkboot.stream import compaction, point_in_time, search, segments
from zkboot.upkeep import backup_copies, schedule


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


def found_at(cluster: Cluster, point: point_in_time.RestorePoint) -> tuple[list[int], str]:
    """The zxids of the history up to that moment, from the backup on, and the gap."""
    found = search.find_restore_chain(make_repository(cluster.bucket), point, "c")
    zxids = [found.manifest.last, *(record.zxid for record in read_chain_records(found))]
    assert zxids[-1] == found.last_zxid
    return zxids, found.gap_reason


def tail(history: list[TimedTransaction], length: int) -> list[int]:
    return [one.zxid for one in history[-length:]]


@pytest.mark.parametrize("seed", range(30))
def test_every_moment_is_found_exactly(seed: int) -> None:
    cluster = life(seed)
    zxids, gap = found_at(cluster, point_in_time.LATEST)
    assert (zxids, gap) == (tail(cluster.history, len(zxids)), "")
    for one, history, until_then in cluster.random.sample(cluster.states[6:], 8):
        zxids, gap = found_at(cluster, restore_point_parser.parse_restore_point(hex(one.zxid)))
        assert (zxids, gap) == (tail(history, len(zxids)), ""), one
        zxids, gap = found_at(cluster, point_in_time.RestorePoint("then", timestamp=one.instant))
        assert (zxids, gap) == (tail(until_then, len(zxids)), ""), one
    for one, history, _ in {state.one.zxid >> 32: state for state in cluster.states}.values():  # the last one of each epoch
        zxids, gap = found_at(cluster, restore_point_parser.parse_inclusive_restore_point(hex(one.zxid)))
        assert (zxids, gap) == (tail([*history, one], len(zxids)), ""), one


@pytest.mark.parametrize("seed", range(20))
def test_one_damaged_segment_loses_nothing_and_a_gap_is_told(seed: int) -> None:
    cluster = life(seed)
    whole, _ = found_at(cluster, point_in_time.LATEST)
    sent = list(segments.parse_segment_keys(cluster.bucket.written.items(), STREAMS_PREFIX, "c"))
    needed = [zxid for zxid in whole[1:] if zxid & 0xFFFFFFFF > 1]
    lost = cluster.random.choice(needed)
    holding = [segment for segment in sent if segment.after_zxid < lost <= segment.last_zxid]
    damaged = cluster.random.choice(holding).key
    cluster.bucket.objects[damaged] = cluster.bucket.objects[damaged][:-20]
    assert found_at(cluster, point_in_time.LATEST) == (whole, "")
    for segment in holding:
        cluster.bucket.delete(segment.key)
    zxids, gap = found_at(cluster, point_in_time.LATEST)
    assert zxids == whole[: len(zxids)] and zxids[-1] < lost
    if any(segment.last_zxid > lost for segment in sent if segment not in holding):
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
    zxids, gap = found_at(cluster, point_in_time.LATEST)
    assert zxids[-1] == sent
    last = cluster.history[-1].zxid
    assert gap.startswith(
        f"the stream lacks the transactions after 0x{sent:x}, up to 0x{last:x}; another member may still send them"
    )
    for key in cluster.bucket.written:
        cluster.bucket.written[key] -= 2 * search.UPLOAD_GRACE_SECONDS
    assert found_at(cluster, point_in_time.LATEST)[1] == f"the stream lacks the transactions after 0x{sent:x}, up to 0x{last:x}"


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
    assert found_at(cluster, point_in_time.LATEST)[0][-1] == cluster.history[-1].zxid
    cluster.put_backup(time.time() + 60, 1, left_out)
    assert found_at(cluster, point_in_time.LATEST) == ([left_out], "")


def test_a_stream_without_its_backup_leaves_the_newest_backup_alone() -> None:
    """After a restore, the backup from which the new generation began is lost. A later one has what the restore had left out."""
    cluster = Cluster(3)
    cluster.write(5)
    cluster.back_up()
    (first,) = read_catalogue(cluster.bucket, BACKUPS_PREFIX).entries
    cluster.write(20)
    cluster.back_up()
    cluster.ship()
    cluster.history = cluster.history[:10]
    cluster.generation, cluster.epoch, cluster.after = 2, 9, cluster.history[-1].zxid
    cluster.write(5)
    cluster.ship()
    cluster.bucket.delete(f"{BACKUPS_PREFIX}{first.name}{MANIFEST_SUFFIX}")
    with pytest.raises(search.NoBackupBeforeRestorePoint, match="no backup is left from which the stream"):
        search.find_restore_chain(make_repository(cluster.bucket), point_in_time.LATEST, "c")
    (second,) = read_catalogue(cluster.bucket, BACKUPS_PREFIX).entries
    cluster.bucket.put(f"{BACKUPS_PREFIX}{second.name}{VERIFIED_SUFFIX}", b"")
    newest = make_node_backups(cluster.bucket, SETTINGS).find_newest_restorable("c")
    assert newest and newest.name == second.name and not newest.streamed


def test_what_was_not_sent_yet_is_named_before_the_first_segment_too() -> None:
    cluster = Cluster(4)
    cluster.write(5)
    cluster.back_up()
    last = cluster.history[-1].zxid
    assert found_at(cluster, restore_point_parser.parse_restore_point(hex(last + 1))) == ([last], "")
    assert "after 0x100000005 yet" in found_at(cluster, restore_point_parser.parse_restore_point(hex(last + 2)))[1]


def test_a_backup_gives_no_write_from_after_the_time_whatever_its_name_says() -> None:
    cluster, _, second = cluster_with_two_backups()
    before, last = cluster.history[-2:]
    cluster.put_backup(last.instant - 5, 1, last.zxid)  # the leader's clock is ahead
    assert found_at(cluster, point_in_time.RestorePoint("then", timestamp=last.instant))[0][-1] == before.zxid
    cluster.bucket.delete_all(list(cluster.bucket.list(STREAMS_PREFIX).objects))
    ended = manifests.start_time_from_name(second) + catalogue.load_manifest(cluster.bucket, BACKUPS_PREFIX, second).seconds
    assert found_at(cluster, point_in_time.RestorePoint("then", timestamp=ended + 0.5))[0] == [cluster.history[4].zxid]


@pytest.mark.parametrize("typed", ["2023-11-14 22:13:20 UTC", "2023-11-15T03:43:20+05:30", "20231114T221320Z", "1700000000"])
def test_the_ways_to_write_a_time(typed: str) -> None:
    assert restore_point_parser.parse_restore_point(typed).timestamp == START_TIME


@pytest.mark.parametrize("typed", ["10m ago", "10m", "600s ago", "10 minutes ago"])
def test_the_ways_to_write_how_long_ago(typed: str) -> None:
    assert time.time() - 600 <= (restore_point_parser.parse_restore_point(typed).timestamp or 0) <= time.time() - 600


def test_the_future_is_refused() -> None:
    cluster, _, _ = cluster_with_two_backups()
    local = time.strftime("%Y-%m-%d %H:%M", time.gmtime(time.time() + 3600))
    for typed, why in ((local, "in the future: it is 20"), ("2400000000000", "in the future"), ("0x1000000007", "later epoch")):
        with pytest.raises(UsageError, match=why):
            find_best_chain(make_repository(cluster.bucket), restore_point_parser.parse_restore_point(typed), "c")


def test_a_backup_that_differed_gives_way_to_the_older_one_and_the_stream() -> None:
    cluster, first, second = cluster_with_two_backups()
    bucket, backups = cluster.bucket, make_node_backups(cluster.bucket, SETTINGS)
    bucket.put(f"{BACKUPS_PREFIX}{second}{DIFFERS_SUFFIX}", b"")
    newest = backups.find_newest_restorable("c")
    assert newest and (newest.name, newest.zxid) == (first, cluster.history[-1].zxid)
    assert find_best_chain(make_repository(bucket), point_in_time.LATEST, "c").entry.name == first
    bucket.put(f"{BACKUPS_PREFIX}{first}{DIFFERS_SUFFIX}", b"")
    newest = backups.find_newest_restorable("c")
    assert newest and newest.age is None, "only an operator restores it"
    assert find_best_chain(make_repository(bucket), point_in_time.LATEST, "c").entry.name == second


def test_a_backup_that_differed_replaces_nothing_and_its_copy_and_successor_are_doubted() -> None:
    cluster, first, second = cluster_with_two_backups()
    bucket, copy = cluster.bucket, cluster_with_two_backups()[0].bucket
    bucket.put(f"{BACKUPS_PREFIX}{second}{DIFFERS_SUFFIX}", b"")
    listed = read_catalogue(bucket, BACKUPS_PREFIX)
    assert first in retention.select_backups_to_keep(listed.entries, retention.RetentionRules(keep_count=1), listed.listed_at)
    both = list(make_repository(bucket).iter_undamaged_backups(listed, "c"))[::-1]
    bucket.delete_all(compaction.find_expired_segment_keys(bucket.list(STREAMS_PREFIX), STREAMS_PREFIX, 0, both, "c"))
    assert found_at(cluster, point_in_time.LATEST) == (tail(cluster.history, 11), "")
    backup_copies.copy_missing_backups(make_repository(bucket), make_repository(copy), "i-1", lambda: None, print)
    assert search.find_restore_chain(make_repository(copy), point_in_time.LATEST, "c").entry.name == first
    cluster.back_up()
    assert (
        schedule.seconds_drill_overdue(listed, 3600)
        < 0
        <= schedule.seconds_drill_overdue(read_catalogue(bucket, BACKUPS_PREFIX), 3600)
    )


def restored_to_the_seventh_of_ten() -> tuple[Cluster, int]:
    """Return a cluster whose second generation has not sent anything yet, and the last zxid that the restore has left out."""
    cluster = Cluster(7)
    cluster.write(5)
    cluster.back_up()
    cluster.write(5)
    cluster.ship()
    left_out = cluster.history[-1].zxid
    cluster.history = cluster.history[:7]
    cluster.generation, cluster.epoch, cluster.after = 2, 9, cluster.history[-1].zxid
    cluster.write(5)
    return cluster, left_out


def test_a_later_backup_of_what_was_left_out_also_wins_over_a_merged_stream() -> None:
    """A merged segment does not tell when it was sent, so the time of its last transaction counts."""
    cluster, left_out = restored_to_the_seventh_of_ten()
    cluster.put(segments.MERGED_SERVER_ID, cluster.after, cluster.log)
    cluster.put_backup(cluster.now + 60, 1, left_out)
    assert found_at(cluster, point_in_time.LATEST) == ([left_out], "")


def test_a_zxid_behind_the_end_of_a_history_that_was_given_up_is_a_gap() -> None:
    cluster, left_out = restored_to_the_seventh_of_ten()
    cluster.ship()
    zxids, gap = found_at(cluster, restore_point_parser.parse_restore_point(hex(left_out + 5)))
    assert zxids[-1] == left_out and hex(left_out + 4) in gap
    zxids, gap = found_at(cluster, restore_point_parser.parse_restore_point(hex((2 << 32) + 5)))
    assert zxids[-1] == left_out and hex((2 << 32) + 4) in gap


def test_the_earliest_backup_is_none_older_than_the_moment_needs_and_none_before_a_gap() -> None:
    cluster, first, second = cluster_with_two_backups()
    there = make_repository(cluster.bucket)
    assert stream_coverage.find_longest_chain(there, "c").entry.name == first
    assert (
        stream_coverage.find_longest_chain(
            there, "c", restore_point_parser.parse_restore_point(hex(cluster.history[-2].zxid))
        ).entry.name
        == second
    )
    sent = segments.parse_segment_keys(cluster.bucket.written.items(), STREAMS_PREFIX, "c")
    cluster.bucket.delete_all(
        [segment.key for segment in sent if segment.after_zxid < cluster.history[5].zxid <= segment.last_zxid]
    )
    assert stream_coverage.find_longest_chain(there, "c").entry.name == second


def test_a_damaged_segment_that_was_written_at_that_very_time_is_a_gap() -> None:
    cluster = Cluster(1)
    cluster.write(5)
    cluster.back_up()
    cluster.write(15)
    history, bucket = cluster.history, cluster.bucket
    for begin in (5, 10, 15):
        cluster.put(1, history[begin - 1].zxid, history[begin : begin + 5])
    _, damaged, _ = sorted(bucket.list(STREAMS_PREFIX).objects)
    bucket.objects[damaged], bucket.written[damaged] = bucket.objects[damaged][:-20], history[14].instant + 2
    zxids, gap = found_at(cluster, point_in_time.RestorePoint("then", timestamp=bucket.written[damaged]))
    assert zxids[-1] == history[9].zxid and hex(history[14].zxid) in gap


def streamed_in_segments(count: int) -> Cluster:
    """Return a cluster with a backup of five transactions, and `count` segments of five more, all uploaded after the last."""
    cluster = Cluster(1)
    cluster.write(5)
    cluster.back_up()
    cluster.write(5 * count)
    for begin in range(5, 5 + 5 * count, 5):
        cluster.put(1, cluster.history[begin - 1].zxid, cluster.history[begin : begin + 5])
    for key in cluster.bucket.list(STREAMS_PREFIX).objects:
        cluster.bucket.written[key] = cluster.now + 2
    return cluster


def damage_segment(cluster: Cluster, index: int) -> None:
    key = sorted(cluster.bucket.list(STREAMS_PREFIX).objects)[index]
    cluster.bucket.objects[key] = cluster.bucket.objects[key][:-20]


@pytest.mark.parametrize(("count", "damaged"), [(2, 1), (1, 0), (2, 0)], ids=["last", "only", "first"])
def test_a_time_within_a_damaged_segment_without_a_copy_is_a_gap(count: int, damaged: int) -> None:
    cluster = streamed_in_segments(count)
    damage_segment(cluster, damaged)
    before, *inside = cluster.history[4 + 5 * damaged : 10 + 5 * damaged]
    zxids, gap = found_at(cluster, point_in_time.RestorePoint("then", timestamp=inside[2].instant))
    assert zxids[-1] == before.zxid
    assert gap == f"the stream lacks the transactions after 0x{before.zxid:x}, up to 0x{inside[-1].zxid:x}"


@pytest.mark.parametrize(("copied", "last", "has_gap"), [(5, 11, False), (3, 11, False), (1, 10, True)])
def test_a_damaged_segment_is_a_gap_only_if_its_copy_ends_before_the_time(copied: int, last: int, has_gap: bool) -> None:
    cluster = streamed_in_segments(2)
    damage_segment(cluster, 1)
    cluster.put(2, cluster.history[9].zxid, cluster.history[10 : 10 + copied])
    zxids, gap = found_at(cluster, point_in_time.RestorePoint("then", timestamp=cluster.history[12].instant))
    assert (zxids[-1], bool(gap)) == (cluster.history[last].zxid, has_gap)


@pytest.mark.parametrize(("first_excluded", "has_gap"), [(12, True), (10, False)])
def test_a_zxid_within_a_damaged_segment_is_a_gap_if_earlier_transactions_are_there(first_excluded: int, has_gap: bool) -> None:
    cluster = streamed_in_segments(2)
    damage_segment(cluster, 1)
    zxids, gap = found_at(cluster, point_in_time.RestorePoint("then", zxid=cluster.history[first_excluded].zxid))
    assert (zxids[-1], bool(gap)) == (cluster.history[9].zxid, has_gap)
