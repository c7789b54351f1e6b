"""The age file caches the age of the newest verified backup, so that this node can report the age each minute without AWS.

Only backups that were made with a quorum count. Each run of the backup timer (`zkboot backup --scheduled`) writes the file. The
file is `<state_dir>/backup.json`, schema 1. Times are from the store's clock, in seconds since 1970. The quick check of each
minute may read the file, so this module imports nothing slow.
"""

from typing import NamedTuple

from zkboot import files, versioned_json

SCHEMA = 1


class NewestBackup(NamedTuple):
    """The newest verified backup at zkboot's last check. The field names are the keys of the age file.

    `name` is None if there was no verified backup. Then `as_of` is the time since which no backup has been found.
    """

    name: str | None
    as_of: float  # the time up to which the backup is known to hold all data
    seen: float  # when zkboot last listed the backups
    gap: str | None = None  # why the stream does not continue the backup; "" if there is no gap, None if unknown
    drill: str | None = None  # why the last drill failed or could not run; "" if it passed, None if that is unknown


def age_file_path(state_dir: str) -> str:
    return f"{state_dir}/backup.json"


def read_newest_backup(state_dir: str) -> NewestBackup | None:
    """Return the content of the age file, or None if the file is missing or not in zkboot's format. Raises OSError."""
    text = files.read_text(age_file_path(state_dir))
    try:
        document = versioned_json.parse_or_empty(text, SCHEMA)
        name = document["name"]
        return NewestBackup(
            None if name is None else str(name),
            float(document["as_of"]),
            float(document["seen"]),
            document.get("gap"),
            document.get("drill"),
        )
    except (ValueError, LookupError, TypeError):
        return None


def write_newest_backup(state_dir: str, newest: NewestBackup) -> None:
    """Write the age file. As long as there is no backup, `as_of` keeps its first value. Raises OSError."""
    previous = read_newest_backup(state_dir)
    if newest.name is None and previous is not None and previous.name is None:
        newest = newest._replace(as_of=previous.as_of)
    files.make_folder(state_dir)
    files.write_atomically(age_file_path(state_dir), versioned_json.dump(newest._asdict(), SCHEMA) + "\n")


def delete_age_file(state_dir: str) -> None:
    """Delete the age file, because backups are switched off and their age must not be reported. Raises OSError."""
    files.remove_if_exists(age_file_path(state_dir))
