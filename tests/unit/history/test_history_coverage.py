"""What `zkboot history` reads of a stream with gaps, over lost leaders and restores."""

import pytest

from tests.lab.stream import STREAMS_PREFIX, make_repository
from tests.unit.streams import Cluster
from zkboot.history import stream_coverage
from zkboot.stream import lineage_markers


def read_zxids(cluster: Cluster) -> tuple[list[int], stream_coverage.StreamCoverage]:
    covered = stream_coverage.find_stream_coverage(make_repository(cluster.bucket), "c")
    return [record.zxid for record in covered.chain.stream.read_records(covered.chain.spans)], covered


@pytest.mark.parametrize("seed", range(20))
def test_each_transaction_is_read_or_lies_in_a_gap(seed: int) -> None:
    cluster = Cluster(seed)
    for _ in range(4):
        cluster.write(8)
        cluster.back_up()
        cluster.write(8)
        cluster.lose_leader()
    cluster.ship()
    keys = [key for key in cluster.bucket.objects if key.startswith(STREAMS_PREFIX)]
    cluster.bucket.delete_all(cluster.random.sample(keys, len(keys) * 2 // 3))

    zxids, covered = read_zxids(cluster)
    wanted = [one.zxid for one in cluster.history if covered.chain.manifest.last < one.zxid <= covered.chain.last_zxid]
    assert zxids == [zxid for zxid in wanted if not any(gap.after_zxid < zxid <= gap.last_zxid for gap in covered.gaps)]


def test_what_a_restore_gave_up_is_not_read_although_the_new_generation_has_no_stream() -> None:
    cluster = Cluster(1)
    cluster.write(2)
    cluster.back_up()
    cluster.write(8)
    cluster.back_up()
    cluster.ship()
    kept = [one.zxid for one in cluster.history[2:5]]
    cluster.bucket.put(
        lineage_markers.build_marker_key(STREAMS_PREFIX, "c", lineage_markers.LineageMarker(2, kept[-1], parent_generation=1)),
        b"",
    )
    cluster.put_backup(cluster.now + 60, 2, newest := (65_537 << 32) + 3)

    zxids, covered = read_zxids(cluster)
    assert zxids == kept
    assert [gap[:2] for gap in covered.gaps] == [(kept[-1], newest)]
