"""Chooses what `zkboot history` offers to take back. The last offer is about the newest change."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from zkboot.restore.change_series import ChangeSeries, ZnodeEvent
from zkboot.restore.recursive_delete import RecursiveDelete


class ZnodeVersion(NamedTuple):
    """A znode as it was right before a transaction."""

    path: str
    before_zxid: int


class Undo(NamedTuple):
    """The changes up to `last_event` that a restore of one subtree takes back: one change, a recursive delete, or a series."""

    version: ZnodeVersion
    last_event: ZnodeEvent
    recursive_delete: RecursiveDelete | None = None
    series: ChangeSeries | None = None


def list_undos(
    path: str,
    events: Sequence[ZnodeEvent],
    series: ChangeSeries | None,
    find_recursive_delete: Callable[[ZnodeEvent], RecursiveDelete | None],
) -> list[Undo]:
    """Return the undos of the znode's own last deletion, of the last series, and of the last event, in the order of time.

    Mostly these are the same changes, and there is one undo. The last event differs from the series if it concerns a lock.
    """

    def make_undo(event: ZnodeEvent) -> Undo:
        found = find_recursive_delete(event) if event.action == "deleted" else None
        return Undo(ZnodeVersion(event.path, found.first_zxid if found else event.zxid), event, found)

    def is_newer_than_undos(event: ZnodeEvent) -> bool:
        return not undos or event.zxid > undos[-1].last_event.zxid

    own_deletion = next((event for event in reversed(events) if (event.path, event.action) == (path, "deleted")), None)
    undos = [make_undo(own_deletion)] if own_deletion else []
    if series and is_newer_than_undos(last := series.last_event):
        if last.path == series.path and last.action == "deleted":
            undos.append(make_undo(last))
        else:
            undos.append(Undo(ZnodeVersion(series.path, series.first_zxid), last, series=series))
    undos += [make_undo(event) for event in events[-1:] if event.action != "created" and is_newer_than_undos(event)]
    return [undo for undo in undos if _has_existed(events, undo.version)]


def _has_existed(events: Sequence[ZnodeEvent], version: ZnodeVersion) -> bool:
    """Whether the znode was there before the transaction. One transaction can create a znode, and then change or delete it."""
    actions = (event.action for event in events if (event.path, event.zxid) == version)
    return next(actions, None) != "created"
