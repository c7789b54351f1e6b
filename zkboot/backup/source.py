"""What a restore takes, as the cluster's record names it: a backup, and the transactions that the stream has after it.

As text it is the backup's prefix and name, such as `backups/orders/20261122T104700Z`. If the stream continues it, its last
transaction follows: `backups/orders/20261122T104700Z@0x100000a31`. If that is the stream of another cluster than the backup's,
as after an import, `+` and that cluster's id follow. A backup in a place that is only read has that place for its prefix
(`zkboot.backup.place`).
"""

import re
from typing import NamedTuple

from zkboot.backup.manifest import NAME_LENGTH
from zkboot.backup.place import Place, parse_place

LAST = re.compile(r"@0x([0-9a-f]+)(?:\+([^/]+))?\Z")


class Source(NamedTuple):
    prefix: str
    name: str
    last: int | None = None  # None: the backup alone
    cluster_id: str = ""  # of the stream, if it is not the backup's

    def __str__(self) -> str:
        if self.last is None:
            return self.backup
        return f"{self.backup}@0x{self.last:x}" + (f"+{self.cluster_id}" if self.cluster_id else "")

    @property
    def backup(self) -> str:
        """Without the stream."""
        return self.prefix + self.name

    @property
    def place(self) -> Place | None:
        """None if the backup is in the cluster's own bucket."""
        return parse_place(self.prefix) if self.prefix.startswith("s3://") else None


def source_of(text: str) -> Source:
    last = LAST.search(text)
    backup = text[: last.start()] if last else text
    alone = Source(backup[:-NAME_LENGTH], backup[-NAME_LENGTH:])
    return alone._replace(last=int(last[1], 16), cluster_id=last[2] or "") if last else alone
