"""Restore points in a bucket that has aged: with a pruned stream, several lineages, log tails and damaged segments."""

import pytest

from tests.lab.stream import BACKUPS_PREFIX, STREAMS_PREFIX, make_repository
from tests.unit.streams import Cluster, TimedTransaction
from zkboot.backup.manifest import CURRENT_SUFFIX
from zkboot.backup.repository import BackupRepository
from zkboot.history import stream_coverage
from zkboot.restore.stream_verifier import verify_stream
from zkboot.stream import compaction, lineage_markers, replay, search, segment_reader, segments
from zkboot.stream.lineage_markers import LineageMarker
from zkboot.stream.point_in_time import LATEST, RestoreChain, RestorePoint
from zkboot.zxids import make_zxid


class AgedCluster(Cluster):
    """A cluster with one voter, and a backup of its first two transactions."""

    def __init__(self) -> None:
        super().__init__(0)
        self.repository = make_repository(self.bucket)
        self.upload(2)
        self.back_up()

    def upload(self, count: int, ending: str = "") -> str:
        """Make transactions, upload them as one segment, and return its key."""
        self.write(count)
        self.put(1, self.after, self.log, ending)
        self.after, self.log = self.log[-1].zxid, []
        key = next(reversed(self.bucket.written))
        self.bucket.written[key] = self.now + 1
        return key

    def begin_generation(self, zxid: int, parent: int) -> None:
        self.generation, self.epoch, self.after = self.generation + 1, self.epoch + 2 * 65_536, zxid
        self.history = [one for one in self.history if one.zxid <= zxid] if parent else [TimedTransaction(zxid, self.now)]
        self.bucket.put(lineage_markers.build_marker_key(STREAMS_PREFIX, "c", LineageMarker(self.generation, zxid, parent)), b"")

    def prune(self, generation: int) -> None:
        self.bucket.delete_all(list(self.bucket.list(f"{STREAMS_PREFIX}c/{generation:08}/").objects))

    def damage(self, key: str) -> None:
        self.bucket.objects[key] = self.bucket.objects[key][:-9]

    def find(self, point: RestorePoint = LATEST) -> RestoreChain:
        return search.find_restore_chain(self.repository, point, "c")


def read_history(repository: BackupRepository) -> tuple[list[int], list[tuple[int, int]]]:
    covered = stream_coverage.find_stream_coverage(repository, "c")
    return [record.zxid for record in covered.chain.stream.read_records(covered.chain.spans)], [gap[:2] for gap in covered.gaps]


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> AgedCluster:
    """A search that does not end fails after 1,000 steps, before it fills the memory."""
    steps = iter(range(1000))
    find = replay.Stream.find_zxid_before_epoch
    monkeypatch.setattr(replay.Stream, "find_zxid_before_epoch", lambda *arguments: (next(steps), find(*arguments))[1])
    return AgedCluster()


def test_the_search_ends_if_a_backup_has_outlived_the_stream_of_its_generation(cluster: AgedCluster) -> None:
    cluster.epoch += 1
    cluster.upload(3)
    cluster.begin_generation(cluster.after, parent=1)
    cluster.upload(2)
    cluster.back_up()
    cluster.upload(2)
    cluster.prune(1)
    assert read_history(cluster.repository) == ([one.zxid for one in cluster.history[5:]], [(make_zxid(1, 2), make_zxid(2, 3))])


@pytest.mark.parametrize("kept", [2, 5], ids=["a restore of the backup", "a lossless start"])
def test_a_point_whose_stream_was_pruned_names_the_gap(cluster: AgedCluster, kept: int) -> None:
    cluster.upload(3)
    wanted = cluster.history[-1]
    cluster.begin_generation(make_zxid(1, kept), parent=1)
    cluster.upload(2)
    cluster.prune(1)
    for point in (RestorePoint(timestamp=wanted.instant), RestorePoint(zxid=wanted.zxid)):
        assert "after 0x100000002" in cluster.find(point).gap_reason
    assert cluster.find(RestorePoint(zxid=make_zxid(1, 3))).gap_reason == ""


def test_a_gap_does_not_bring_back_the_backup_that_a_restore_has_discarded(cluster: AgedCluster) -> None:
    cluster.upload(5)
    cluster.back_up()
    cluster.begin_generation(make_zxid(1, 4), parent=1)
    cluster.bucket.delete(cluster.upload(2))
    cluster.upload(2)
    chain = cluster.find()
    assert chain.last_zxid == make_zxid(1, 4) and chain.gap_reason


def test_a_point_before_a_move_back_warns_that_the_clients_may_have_used_the_other_cluster(cluster: AgedCluster) -> None:
    cluster.upload(3)
    while_away = RestorePoint(timestamp=cluster.now - 5)
    assert cluster.find(while_away).warning == ""
    cluster.begin_generation(make_zxid(65_537, 20), parent=0)
    cluster.upload(2)
    cluster.back_up()
    cluster.upload(2)
    for point in (while_away, RestorePoint(zxid=make_zxid(65_537, 7))):
        assert "another cluster replaced in generation 2" in cluster.find(point).warning
    latest = cluster.find()
    assert latest.warning == cluster.find(RestorePoint(timestamp=cluster.now - 5)).warning == ""
    assert latest.stream.find_gapless_spans_between(make_zxid(1, 4), latest.last_zxid) is None


def test_a_restore_of_another_cluster_that_was_given_up_causes_no_warning(cluster: AgedCluster) -> None:
    cluster.upload(3)
    cluster.begin_generation(make_zxid(65_537, 20), parent=0)
    cluster.begin_generation(make_zxid(1, 5), parent=1)
    assert cluster.find(RestorePoint(zxid=make_zxid(1, 4))).warning == ""


@pytest.mark.parametrize("proof", ["a backup", "the next generation"])
def test_a_log_tail_counts_as_far_as_it_is_proven(cluster: AgedCluster, proof: str) -> None:
    cluster.upload(2, segments.LOG_TAIL_SUFFIX)
    cluster.upload(3, segments.LOG_TAIL_SUFFIX)
    assert cluster.find().last_zxid == make_zxid(1, 2)
    committed = cluster.history[:-1]
    if proof == "a backup":
        cluster.put_backup(cluster.now, 1, committed[-1].zxid)
    else:
        cluster.begin_generation(committed[-1].zxid, parent=1)
        cluster.upload(2)
        committed = cluster.history
    assert read_history(cluster.repository) == ([one.zxid for one in committed[2:]], [])
    for point in (RestorePoint(zxid=committed[5].zxid), RestorePoint(timestamp=committed[5].instant)):
        chain = cluster.find(point)
        assert (chain.last_zxid, chain.gap_reason) == (committed[4].zxid, "")


def test_a_chain_that_is_cut_has_the_age_and_the_generation_of_its_new_end(cluster: AgedCluster) -> None:
    cluster.upload(2)
    last = cluster.history[-1]
    cluster.damage(cluster.upload(2))
    cluster.begin_generation(cluster.after, parent=1)
    cluster.upload(2)
    chain, _ = verify_stream(cluster.find())
    assert (chain.generation, chain.last_zxid, chain.last_timestamp) == (1, *last)
    assert chain.age_seconds == chain.listed_at - last.instant


def test_a_marked_segment_at_the_end_of_the_stream_stays_a_gap(cluster: AgedCluster) -> None:
    segment_reader.DamagedStream("", [cluster.upload(2)]).mark_segments_damaged(cluster.repository)
    assert cluster.find().gap_reason == "the stream lacks the transactions after 0x100000002, up to 0x100000004"


def test_an_intact_segment_is_not_blamed_for_transactions_that_its_generation_has_discarded(cluster: AgedCluster) -> None:
    cluster.damage(damaged := cluster.upload(2))
    cluster.upload(2)
    cluster.begin_generation(make_zxid(1, 2), parent=1)
    cluster.upload(2)
    with pytest.raises(segment_reader.DamagedStream) as raised:
        list(cluster.find().stream.read_records([segment_reader.Span(make_zxid(1, 2), make_zxid(1, 6))]))
    assert raised.value.keys == (damaged,)


def test_the_history_goes_on_after_damage_that_nobody_has_marked(cluster: AgedCluster) -> None:
    cluster.damage(cluster.upload(2))
    cluster.upload(1)
    before = dict(cluster.bucket.objects)
    history = stream_coverage.read_around_damage(cluster.repository, read_history)
    assert history == ([make_zxid(1, 5)], [(make_zxid(1, 2), make_zxid(1, 4))])
    assert cluster.bucket.objects == before


def test_a_merge_marks_damage_and_the_next_merge_continues_after_it(cluster: AgedCluster) -> None:
    cluster.damage(damaged := cluster.upload(2))
    later = {cluster.upload(1), cluster.upload(1)}
    for _ in range(2):
        compaction.merge_small_segments(cluster.repository, "c", lambda: None, print)
    assert damaged in cluster.bucket.objects and not later & cluster.bucket.objects.keys()
    assert read_history(cluster.repository) == ([make_zxid(1, 5), make_zxid(1, 6)], [(make_zxid(1, 2), make_zxid(1, 4))])


def test_a_backup_that_was_still_current_at_the_point_needs_no_later_stream(cluster: AgedCluster) -> None:
    point = RestorePoint(timestamp=cluster.now + 5)
    cluster.bucket.delete(cluster.upload(3))
    cluster.upload(2)
    assert cluster.find(point).gap_reason
    marker = f"{BACKUPS_PREFIX}{cluster.find(point).entry.name}{CURRENT_SUFFIX}"
    cluster.bucket.put(marker, b"")
    cluster.bucket.written[marker] = cluster.history[2].instant - 1
    assert not cluster.find(point).gap_reason


def test_a_backup_that_is_ahead_of_the_stream_is_no_gap(cluster: AgedCluster) -> None:
    cluster.write(3)
    cluster.back_up()
    chain = cluster.find()
    assert (chain.last_zxid, chain.gap_reason) == (make_zxid(1, 5), "")
