"""A backup that cannot be restored never takes the place of one that can."""

import pytest

from zkboot.backup.catalogue import BackupEntry
from zkboot.backup.retention import RetentionRules, select_backups_to_keep

NOW = 1_800_000_000.0  # in January 2027


@pytest.mark.parametrize("period", ["keep_daily", "keep_weekly", "keep_monthly"])
@pytest.mark.parametrize("damaged_at", [NOW, None], ids=["damaged", "never verified"])
def test_the_last_verified_backup_stands_for_its_period(period: str, damaged_at: float | None) -> None:
    intact, newest = (BackupEntry(name, NOW, None, None) for name in ("20261122T100000Z", "20270110T100000Z"))
    unusable = BackupEntry("20261122T110000Z", None, damaged_at, None)
    rules = RetentionRules(0, 0, 0, 0, 0)._replace(**{period: 2})
    assert select_backups_to_keep((intact, unusable, newest), rules, NOW).keys() == {intact.name, newest.name}
