"""A restore source is the cluster record's name for the input of a restore: a backup, and the stream's transactions after it.

The text form is the backup's prefix and name, such as `backups/orders/20261122T104700Z`. If the stream continues the backup, the
last transaction follows: `backups/orders/20261122T104700Z@0x100000a31`. If the stream belongs to another cluster than the backup,
as after an import, `+` and that cluster's id follow. A backup in a read-only location has that location as its prefix
(`zkboot.backup.backup_location`).
"""

import re
from typing import NamedTuple

from zkboot.backup.manifest import NAME_LENGTH
from zkboot.backup.place import Place, parse_place

LAST = re.compile(r"@0x([0-9a-f]+)(?:\+([^/]+))?\Z")


class Source(NamedTuple):
    prefix: str
    name: str
    last: int | None = None  # None if the backup is restored without the stream
    cluster_id: str = ""  # "" if the stream belongs to the same cluster as the backup

    def __str__(self) -> str:
        if self.last is None:
            return self.backup
        return f"{self.backup}@0x{self.last:x}" + (f"+{self.cluster_id}" if self.cluster_id else "")

    @property
    def backup(self) -> str:
        """The backup's prefix and name, without the part about the stream."""
        return self.prefix + self.name

    @property
    def place(self) -> Place | None:
        """The backup's location, or None if the backup is in the cluster's own bucket."""
        return parse_place(self.prefix) if self.prefix.startswith("s3://") else None


def source_of(text: str) -> Source:
    last = LAST.search(text)
    backup = text[: last.start()] if last else text
    alone = Source(backup[:-NAME_LENGTH], backup[-NAME_LENGTH:])
    return alone._replace(last=int(last[1], 16), cluster_id=last[2] or "") if last else alone
