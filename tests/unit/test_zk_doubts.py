"""A snapshot from after a zxid that is logged twice: a start and a backup begin before it, if the logs allow that."""

from pathlib import Path

import pytest

from tests.lab.zk_data import write_log, write_snapshot
from zkboot.backup import survey
from zkboot.zookeeper import contents

LARGEST = 2_000_000
E1, E2, E3 = 1 << 32, 2 << 32, 3 << 32
TWICE = [E1 + 1, E1 + 2, E1 + 2, E1 + 3]
CASES = {  # the snapshots, the logs, and the snapshot to begin with
    "elected again": ([E1, E1 + 3], [TWICE], E1),
    "right after it": ([E1, E1 + 2], [TWICE], E1),
    "elected twice": ([E1, E1 + 3, E2 + 1], [TWICE, [E2 + 1], [E3 + 1]], E1),
    "nothing twice": ([E1, E1 + 2], [[E1 + 1, E1 + 2, E1 + 3]], E1 + 2),
    "before it": ([E1, E1 + 1], [TWICE], E1 + 1),
    "no older one": ([E1 + 2, E1 + 3], [TWICE], E1 + 3),
    "copied from a leader": ([E1, E1 + 9], [TWICE, [E2 + 1]], E1 + 9),
    "copied, and no later write": ([E1, E2], [TWICE], E2),
}


@pytest.mark.parametrize(("snapshots", "logs", "first"), CASES.values(), ids=list(CASES))
def test_the_snapshot_to_begin_with(tmp_path: Path, snapshots: list[int], logs: list[list[int]], first: int) -> None:
    folder = tmp_path / "version-2"
    paths = {zxid: str(write_snapshot(folder, zxid)) for zxid in snapshots}
    for zxids in logs:
        write_log(folder, zxids)
    last = max(*snapshots, *logs[-1])
    held = contents.Reader(str(tmp_path), str(tmp_path), LARGEST).to_load()
    assert (held.zxid, held.damage) == (last, "")
    assert held.obstacles == tuple(path for zxid, path in paths.items() if zxid > first)
    with survey.survey(survey.DataFolders(str(folder), str(folder), LARGEST), last, doubting=True) as found:
        assert (found.sequence.first, found.last) == (first, last)
