"""Lineage markers, which say what data each generation began from. A restore crosses generations only along these markers.

Zxids alone cannot show the lineage: an imported tree has the zxids of another ensemble, and this cluster may have used the same.

The seed writes an empty object, `<prefix><cluster id>/began/<generation>-<zxid>-<source>`, before it builds its disk. The zxid
is the last transaction of the seed's data. The source is a generation of this cluster, the name of another cluster's backup
under the same prefix, or `nothing`. These keys sort after those of all segments, so each listing of the stream includes them.

The generations that go back to the same data are one **lineage**, which has the number of its first generation.
"""

import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

FOLDER = "began/"
NOTHING = "nothing"  # the source for an empty tree, or for a backup in another location
NAME = re.compile(r"(?P<generation>[0-9]{8})-(?P<zxid>[0-9a-f]{16})-(?P<source>\w+)")


class Beginning(NamedTuple):
    """The statement of which data a generation began from. That data ends with the transaction `zxid`."""

    generation: int
    zxid: int
    parent: int = 0  # the generation whose data is continued; 0 if a new lineage begins
    backup: str = ""  # the backup of another cluster with which a new lineage begins


def folder_of(prefix: str, cluster_id: str) -> str:
    """Return the common prefix of a cluster's lineage markers. `prefix` is the prefix of the cluster's stream."""
    return f"{prefix}{cluster_id}/{FOLDER}"


def key_of(prefix: str, cluster_id: str, began: Beginning) -> str:
    source = f"{began.parent:08}" if began.parent else began.backup or NOTHING
    return f"{folder_of(prefix, cluster_id)}{began.generation:08}-{began.zxid:016x}-{source}"


def listed(keys: Iterable[str], prefix: str, cluster_id: str) -> dict[int, Beginning]:
    """Return the lineage markers in a listing, by generation. A generation with two markers has no known parent."""
    folder = folder_of(prefix, cluster_id)
    began: dict[int, Beginning] = {}
    for key in keys:
        name = NAME.fullmatch(key, len(folder)) if key.startswith(folder) else None
        if name:
            generation = int(name["generation"])
            zxid = int(name["zxid"], 16)
            source = name["source"]
            if generation in began or source == NOTHING:
                began[generation] = Beginning(generation, zxid)
            elif source.isdecimal():
                began[generation] = Beginning(generation, zxid, parent=min(int(source), generation - 1))
            else:
                began[generation] = Beginning(generation, zxid, backup=source)
    return began


def history_of(generation: int, known: Mapping[int, Beginning]) -> int:
    """Return the lineage of a generation.

    A generation of zkboot 0.8.0 or older has no marker, and continues the generation before it.
    """
    while named := max((earlier for earlier in known if earlier <= generation), default=0):
        if not known[named].parent:
            return named
        generation = known[named].parent
    return 0
