"""The moved marker says that a cluster's data continues in another cluster: `<prefix><cluster id>.moved.json` (schema 1).

`restore.active_cluster` decides which cluster gets a marker. A node caches the resulting warning in a small file, for the
metrics of each minute, and for times when a bucket is unreachable. So this module imports nothing slow.
"""

from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from zkboot import files, versioned_json
from zkboot.errors import DamagedData
from zkboot.text import escape_unprintable

if TYPE_CHECKING:
    from zkboot.backup.repository import BackupRepository

SCHEMA = 1
MOVED_SUFFIX = ".moved.json"


class MoveReason(StrEnum):
    MOVE = "move"  # also the default for markers of zkboot 0.9.0, which state no reason
    MOVE_BACK = "move back"  # only zkboot 0.10.0 writes it; it means the same as MOVE
    REHEARSAL = "rehearsal"


class MovedMarker(NamedTuple):
    successor_cluster_id: str  # the cluster in which the data continues; "" if the marker cannot be read
    last_common_zxid: int  # the last transaction that both clusters have; 0 if that is unknown
    reason: MoveReason = MoveReason.MOVE
    stated: bool = False  # an operator has stated the reason; up to 0.20.0, zkboot also guessed it from the stream

    @property
    def is_stated_rehearsal(self) -> bool:
        return self.stated and self.reason is MoveReason.REHEARSAL

    def __str__(self) -> str:
        if self.reason is MoveReason.REHEARSAL:
            return f"a rehearsal with the data of cluster {self.successor_cluster_id}"
        destination = f"in cluster {self.successor_cluster_id}" if self.successor_cluster_id else "elsewhere"
        return f"its data was restored {destination}"


def write_marker(repository: "BackupRepository", cluster_id: str, marker: MovedMarker) -> None:
    """Write the moved marker of a cluster. After a move, the successor's own marker is deleted. Raises UnknownFact."""
    document = {
        "zxid": hex(marker.last_common_zxid),
        "to": marker.successor_cluster_id,
        "why": marker.reason,
        "stated": marker.stated,
    }
    repository.store.put(repository.object_key(cluster_id, MOVED_SUFFIX), versioned_json.dump(document, SCHEMA).encode())
    if marker.reason is not MoveReason.REHEARSAL and read_marker(repository, marker.successor_cluster_id) is not None:
        repository.store.delete(repository.object_key(marker.successor_cluster_id, MOVED_SUFFIX))


def read_marker(repository: "BackupRepository", cluster_id: str) -> MovedMarker | None:
    """Return the moved marker of a cluster, or None. Raises UnknownFact.

    A marker that is damaged, or has a newer schema, counts as a move to an unknown cluster.
    """
    try:
        body = repository.store.get(repository.object_key(cluster_id, MOVED_SUFFIX))
        if body is None:
            return None
        fields = versioned_json.parse_or_empty(body, SCHEMA)
        return MovedMarker(
            escape_unprintable(fields["to"])[:40],
            int(fields["zxid"], 16),
            MoveReason(fields.get("why", MoveReason.MOVE)),
            fields.get("stated") is True,
        )
    except (DamagedData, ValueError, LookupError, TypeError):
        return MovedMarker("", 0)


def cache_warning(state_dir: str, warning: str) -> None:
    """Store the warning about a move on this node. Raises OSError."""
    if warning != read_cached_warning(state_dir):
        files.make_folder(state_dir)
        files.write_atomically(f"{state_dir}/moved", warning)


def read_cached_warning(state_dir: str) -> str:
    """Return the warning from the last time that this node could read the buckets. Raises OSError."""
    return files.read_text(f"{state_dir}/moved") or ""
