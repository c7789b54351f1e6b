"""What each generation began from. A restore crosses from one generation into another only by that.

Zxids alone cannot tell it: an imported tree has those of another ensemble, and this cluster may have given out the same.

The seed writes an empty object, `<prefix><cluster id>/began/<generation>-<zxid>-<source>`, before it builds its disk. The zxid
is the last transaction of its data. The source is a generation of this cluster, the name of another cluster's backup under the
same prefix, or `nothing`. These keys follow those of all segments, so each listing of the stream has them.

The generations that go back to the same data are one **history**, which has the number of its first generation.
"""

import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

FOLDER = "began/"
NOTHING = "nothing"  # an empty tree, or a backup that is in another place
NAME = re.compile(r"(?P<generation>[0-9]{8})-(?P<zxid>[0-9a-f]{16})-(?P<source>\w+)")


class Beginning(NamedTuple):
    """The data that a generation began from, up to transaction `zxid`."""

    generation: int
    zxid: int
    parent: int = 0  # the generation whose data it is; 0 if a new history begins
    backup: str = ""  # the backup of another cluster with which that history begins


def folder_of(prefix: str, cluster_id: str) -> str:
    """What the keys begin with. `prefix` is that of the cluster's stream."""
    return f"{prefix}{cluster_id}/{FOLDER}"


def key_of(prefix: str, cluster_id: str, began: Beginning) -> str:
    source = f"{began.parent:08}" if began.parent else began.backup or NOTHING
    return f"{folder_of(prefix, cluster_id)}{began.generation:08}-{began.zxid:016x}-{source}"


def listed(keys: Iterable[str], prefix: str, cluster_id: str) -> dict[int, Beginning]:
    """The beginnings in a listing, by generation. A generation with two has no known past."""
    folder, began = folder_of(prefix, cluster_id), dict[int, Beginning]()
    for key in keys:
        if key.startswith(folder) and (name := NAME.fullmatch(key, len(folder))):
            generation, zxid, source = int(name["generation"]), int(name["zxid"], 16), name["source"]
            if generation in began or source == NOTHING:
                began[generation] = Beginning(generation, zxid)
            elif source.isdecimal():
                began[generation] = Beginning(generation, zxid, parent=min(int(source), generation - 1))
            else:
                began[generation] = Beginning(generation, zxid, backup=source)
    return began


def history_of(generation: int, known: Mapping[int, Beginning]) -> int:
    """The history of a generation. One of zkboot 0.8.0 or older says nothing, and continues the generation before it."""
    while named := max((earlier for earlier in known if earlier <= generation), default=0):
        if not known[named].parent:
            return named
        generation = known[named].parent
    return 0
