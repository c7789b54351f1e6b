"""An import notices a missing log by a znode's version and by its count of children, and does not confuse the two."""

from pathlib import Path

import pytest

from tests.lab.zk_data import write_snapshot
from tests.unit.jute import Transaction, create, set_data, write_log
from zkboot.errors import DamagedData
from zkboot.migrate import gap_detection

E1, E2 = 1 << 32, 2 << 32
TWO_CHILDREN = [create("/made/a", counter=1), create("/made/b", counter=2)]
TWO_VERSIONS = [set_data("/made", b"", 1), set_data("/made", b"", 2)]


def check_next_epoch(folder: Path, before: list[Transaction], after: Transaction) -> list[str]:
    snapshot = write_snapshot(folder, E1 + 5, version="3.4")
    logs = write_log(folder, E1 + 6, *before), write_log(folder, E2 + 1, after)
    return list(gap_detection.check_gaps_between_epochs(str(snapshot), list(map(str, logs))))


@pytest.mark.parametrize(
    ("before", "next_one", "other_kind"),
    [
        (TWO_CHILDREN, create("/made/c", counter=3), set_data("/made", b"", 3)),
        (TWO_VERSIONS, set_data("/made", b"", 3), create("/made/c", counter=3)),
    ],
    ids=["children", "versions"],
)
def test_each_counter_continues_only_itself(
    tmp_path: Path, before: list[Transaction], next_one: Transaction, other_kind: Transaction
) -> None:
    check_next_epoch(tmp_path, before, next_one)
    with pytest.raises(DamagedData, match="a log is missing"):
        check_next_epoch(tmp_path, before, other_kind)
