"""A cluster that has all writes of one other cluster may still lack those of a second."""

from pathlib import Path

import pytest

from tests.unit.regions import END, OWN, Site, make_copy_bucket, ran
from tests.unit.streams import START_TIME
from zkboot.restore.missing_writes import find_missing_writes


def test_one_cluster_with_further_writes_is_enough_for_the_warning(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    copies = make_copy_bucket(monkeypatch)
    buckets = Site("new", copies, tmp_path).buckets
    ran(copies, OWN, START_TIME)
    complete = {"c": END + 7}
    assert not find_missing_writes(buckets, "cluster new", complete, is_marked=False).is_possible
    assert find_missing_writes(buckets, "cluster new", complete | {"unrelated": 0}, is_marked=False).is_possible
