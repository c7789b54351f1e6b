"""A restore source is the cluster record's name for the input of a restore: a backup, and the stream's transactions after it.

The text form is the backup's prefix and name, such as `backups/orders/20261122T104700Z`. If the stream continues the backup, the
last transaction follows: `backups/orders/20261122T104700Z@0x100000a31`. If the stream belongs to another cluster than the backup,
as after an import, `+` and that cluster's id follow. A backup in a read-only location has that location as its prefix
(`zkboot.backup.backup_location`).
"""

import re
from typing import NamedTuple

from zkboot.backup.backup_location import BackupLocation, parse_location
from zkboot.backup.manifest import NAME_LENGTH

STREAM_END_PATTERN = re.compile(r"@0x([0-9a-f]+)(?:\+([^/]+))?\Z")


class RestoreSource(NamedTuple):
    prefix: str
    backup_name: str
    end_zxid: int | None = None  # None if the backup is restored without the stream
    stream_cluster_id: str = ""  # "" if the stream belongs to the same cluster as the backup

    def __str__(self) -> str:
        if self.end_zxid is None:
            return self.backup_path
        return f"{self.backup_path}@0x{self.end_zxid:x}" + (f"+{self.stream_cluster_id}" if self.stream_cluster_id else "")

    @property
    def backup_path(self) -> str:
        """The backup's prefix and name, without the part about the stream."""
        return self.prefix + self.backup_name

    @property
    def location(self) -> BackupLocation | None:
        """The backup's location, or None if the backup is in the cluster's own bucket."""
        return parse_location(self.prefix) if self.prefix.startswith("s3://") else None


def parse_restore_source(text: str) -> RestoreSource:
    end_match = STREAM_END_PATTERN.search(text)
    backup_path = text[: end_match.start()] if end_match else text
    backup_only = RestoreSource(backup_path[:-NAME_LENGTH], backup_path[-NAME_LENGTH:])
    return (
        backup_only._replace(end_zxid=int(end_match[1], 16), stream_cluster_id=end_match[2] or "") if end_match else backup_only
    )
