"""Selects the events that a command can take back. Those of an ephemeral znode's own session are not among them."""

from collections.abc import Iterable, Iterator, Mapping

from zkboot.history.znode_events import ZnodeEvent
from zkboot.history.znode_paths import PROTECTED_PATHS, is_in_any_subtree
from zkboot.stream.point_in_time import RestorePoint
from zkboot.zookeeper.file_formats.znode_tree import Znode

EphemeralCreations = dict[tuple[str, int], int]  # the owner of each ephemeral znode, by its path and the zxid of its creation


def list_ephemeral_creations(znodes: Mapping[str, Znode]) -> EphemeralCreations:
    return {(path, znode.stat.czxid): znode.stat.ephemeral_owner for path, znode in znodes.items() if znode.kind == "ephemeral"}


def select_restorable_events(
    events: Iterable[ZnodeEvent], since: RestorePoint, ephemeral_creations: EphemeralCreations
) -> Iterator[ZnodeEvent]:
    """Yield the events from the first listed one on that a command can take back. ZooKeeper's and zkboot's znodes have none."""
    has_begun = False
    ephemerals = Ephemerals()
    for event in events:
        is_restorable = ephemerals.follow(event, ephemeral_creations.get((event.path, event.zxid), 0))
        has_begun = has_begun or since.is_reached_at(event.zxid, event.timestamp)
        if is_restorable and has_begun and not is_in_any_subtree(event.path, PROTECTED_PATHS):
            yield event


class Ephemerals:
    """An ephemeral znode belongs to its session. A command can only take back what others have written into it."""

    def __init__(self) -> None:
        self._owners: dict[str, int] = {}

    def follow(self, event: ZnodeEvent, created_owner: int) -> bool:
        """Note an event, and return whether a command can take it back."""
        if event.action == "deleted":
            return not self._owners.pop(event.path, 0)
        if event.action == "created":
            self._owners.pop(event.path, 0)  # a gap may hide its deletion
            if created_owner:
                self._owners[event.path] = created_owner
            return not created_owner
        return self._owners.get(event.path, 0) != event.session
