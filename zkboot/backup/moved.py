"""The moved marker says that a cluster's data continues in another cluster: `<prefix><cluster id>.moved.json` (schema 1).

`restore.succession` decides which cluster gets a marker. A node caches the resulting warning in a small file, for the metrics of
each minute, and for times when a bucket is unreachable. So this module imports nothing slow.
"""

import json
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from zkboot import files
from zkboot.errors import Damaged
from zkboot.text import readable

if TYPE_CHECKING:
    from zkboot.backup.repository import Repository

SCHEMA = 1
MOVED = ".moved.json"


class Why(StrEnum):
    MOVE = "move"  # also the default for markers of zkboot 0.9.0, which state no reason
    MOVE_BACK = "move back"  # only zkboot 0.10.0 writes it; it means the same as MOVE
    REHEARSAL = "rehearsal"


class Mark(NamedTuple):
    to: str  # the cluster in which the data continues; "" if the marker cannot be read
    zxid: int  # the last transaction that both clusters have; 0 if that is unknown
    why: Why = Why.MOVE

    def __str__(self) -> str:
        if self.why is Why.REHEARSAL:
            return f"a rehearsal with the data of cluster {self.to}"
        destination = f"in cluster {self.to}" if self.to else "elsewhere"
        return f"its data was restored {destination}"


def write(repository: "Repository", cluster_id: str, mark: Mark) -> None:
    """Write the moved marker of a cluster. After a move, the successor's own marker is deleted. Raises UnknownFact."""
    document = {"schema": SCHEMA, "zxid": hex(mark.zxid), "to": mark.to, "why": mark.why}
    repository.store.put(repository.key(cluster_id, MOVED), json.dumps(document).encode())
    if mark.why is not Why.REHEARSAL and read(repository, mark.to) is not None:
        repository.store.delete(repository.key(mark.to, MOVED))


def read(repository: "Repository", cluster_id: str) -> Mark | None:
    """Return the moved marker of a cluster, or None. An unreadable marker counts as a move. Raises UnknownFact."""
    try:
        body = repository.store.get(repository.key(cluster_id, MOVED))
        if body is None:
            return None
        fields = json.loads(body)
        return Mark(readable(fields["to"])[:40], int(fields["zxid"], 16), Why(fields.get("why", Why.MOVE)))
    except (Damaged, ValueError, LookupError, TypeError, RecursionError):
        return Mark("", 0)


def remember(state_dir: str, warning: str) -> None:
    """Store the warning about a move on this node. Raises OSError."""
    if warning != remembered(state_dir):
        files.make_folder(state_dir)
        files.write(f"{state_dir}/moved", warning)


def remembered(state_dir: str) -> str:
    """Return the warning from the last time that this node could read the buckets. Raises OSError."""
    return files.read_text(f"{state_dir}/moved") or ""
