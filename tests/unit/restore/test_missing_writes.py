"""`--clients-stay-here` warns of missing writes if any other cluster may have some."""

from pathlib import Path

import pytest

from tests.lab.stream import MemoryBucket
from tests.unit.jute import START_TIME
from tests.unit.regions import Site, ran
from zkboot.model import ClusterIdentity
from zkboot.restore.missing_writes import find_missing_writes

LAST_ZXID = (5 << 32) + 7  # of a cluster that `ran`


@pytest.mark.parametrize(
    ("common_zxids", "is_possible"), [((LAST_ZXID, LAST_ZXID), False), ((LAST_ZXID, 0), True), ((0, LAST_ZXID), True)]
)
def test_one_of_two_other_clusters_is_enough_for_the_warning(
    tmp_path: Path, common_zxids: tuple[int, int], is_possible: bool
) -> None:
    copies = MemoryBucket()
    competitors = dict(zip("ab", common_zxids, strict=True))
    for minute, cluster_id in enumerate(competitors):
        ran(copies, ClusterIdentity(cluster_id, 1), START_TIME + 60 * minute)
    missing = find_missing_writes(Site("new", copies, tmp_path).buckets, "cluster new", competitors, is_marked=False)
    assert missing.is_possible == is_possible
