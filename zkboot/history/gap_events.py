"""Finds what has happened in the gaps of the stream. The only evidence is the znodes of the backups after the gaps."""

from collections.abc import Iterable, Mapping, Sequence

from zkboot.backup.manifest import Manifest
from zkboot.history.stream_coverage import StreamGap
from zkboot.history.znode_events import ZnodeEvent, infer_events_from_stat
from zkboot.zookeeper.file_formats.znode_tree import Znode


class GapEvents:
    """Adds the events of the gaps to those of the stream, from one backup after the other."""

    def __init__(self, events: list[ZnodeEvent], first_backup: Manifest, gaps: Sequence[StreamGap]) -> None:
        self.events = events
        self.last_seen_zxids: dict[str, int] = {}  # of the znodes that were deleted in a gap
        self._gaps = gaps
        self._previous_zxid = first_backup.last

    def add_backup(self, backup: Manifest, znodes: Mapping[str, Znode]) -> None:
        gap_start = min(gap.after_zxid for gap in self._gaps if gap.last_zxid > self._previous_zxid)
        for name, changed_zxid in _find_znodes_expected_in_backup(self.events, backup).items():
            if name not in znodes and self.last_seen_zxids.get(name, -1) < changed_zxid:
                self.last_seen_zxids[name] = max(self._previous_zxid, gap_start, changed_zxid)
        self._previous_zxid = backup.last
        inferred = {event for name, znode in znodes.items() for event in infer_events_from_stat(name, znode)} - set(self.events)
        self.events += sorted(
            event for event in inferred if any(gap.after_zxid < event.zxid <= gap.last_zxid for gap in self._gaps)
        )
        self.events.sort(key=lambda event: event.zxid)  # stable, so the changes of one transaction keep their order


def _find_znodes_expected_in_backup(events: Iterable[ZnodeEvent], backup: Manifest) -> dict[str, int]:
    """Return the paths that a backup should have if these events were all that happened before it, each with its last zxid."""
    last_events = {event.path: event for event in events if event.zxid <= backup.last}
    return {path: event.zxid for path, event in last_events.items() if event.action != "deleted"}
