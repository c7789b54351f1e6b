"""The file that holds the age of the newest verified backup."""

from pathlib import Path

import pytest

from zkboot.backup import age_file
from zkboot.backup.age_file import NewestBackup


def test_what_was_seen_is_read_again(tmp_path: Path) -> None:
    state = f"{tmp_path}/state"
    assert age_file.read_newest_backup(state) is None
    age_file.write_newest_backup(state, NewestBackup("20261122T104700Z", 5.0, 7.0))
    assert age_file.read_newest_backup(state) == NewestBackup("20261122T104700Z", 5.0, 7.0)
    age_file.delete_age_file(state)
    age_file.delete_age_file(state)
    assert age_file.read_newest_backup(state) is None


def test_that_there_is_none_is_known_since_it_was_first_seen(tmp_path: Path) -> None:
    state = str(tmp_path)
    age_file.write_newest_backup(state, NewestBackup(None, 5.0, 5.0))
    for now in (7.0, 9.0):
        age_file.write_newest_backup(state, NewestBackup(None, now, now))
        assert age_file.read_newest_backup(state) == NewestBackup(None, 5.0, now)
    age_file.write_newest_backup(state, NewestBackup("20261122T104700Z", 8.0, 11.0))
    age_file.write_newest_backup(state, NewestBackup(None, 12.0, 12.0))
    assert age_file.read_newest_backup(state) == NewestBackup(None, 12.0, 12.0)


@pytest.mark.parametrize(
    "text", ["", "[]", "{", '{"schema": 2, "name": null, "as_of": 1, "seen": 1}', '{"schema": 1, "name": "x"}']
)
def test_what_is_none_of_ours_says_nothing(tmp_path: Path, text: str) -> None:
    Path(age_file.age_file_path(str(tmp_path))).write_text(text)
    assert age_file.read_newest_backup(str(tmp_path)) is None
