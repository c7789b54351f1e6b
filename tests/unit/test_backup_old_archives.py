"""The archives of a node that a verified backup makes unnecessary."""

import pytest

from zkboot.model import Archive, Backup, Identity
from zkboot.upkeep.old_archives import KEPT_FOR, outdated

HOUR = 3600.0
SECOND, THIRD = Identity("c0ffee", 2), Identity("c0ffee", 3)
BACKUP = Backup("20261122T104700Z", THIRD, 7, 0x700000010, HOUR)
REACHED = 7, 0x700000010


@pytest.mark.parametrize(
    ("whose", "held", "age", "goes"),
    [
        (THIRD, REACHED, 2 * HOUR, True),
        (THIRD, REACHED, HOUR / 2, False),  # the backup is older than the archive, so only the next backup counts
        (THIRD, (7, 0x700000011), 2 * HOUR, False),
        (THIRD, (8, 0x700000010), 2 * HOUR, False),
        (SECOND, (1, 0x100000001), KEPT_FOR - HOUR, False),  # no backup holds the data that was lost with that generation
        (SECOND, (9, 0x900000001), KEPT_FOR + HOUR, True),
        (Identity("c0ffee", 4), (1, 1), 2 * KEPT_FOR, False),
        (Identity("beef", 1), (1, 1), 2 * KEPT_FOR, False),
        (None, (1, 1), 2 * KEPT_FOR, False),
    ],
    ids=str,
)
def test_an_archive_goes_once_a_newer_backup_is_verified(
    whose: Identity | None, held: tuple[int, int], age: float, goes: bool
) -> None:
    assert outdated(Archive("a", whose, *held), age, BACKUP) is goes
