"""A cluster's primary bucket and its copy bucket, and what each of them gets.

| what | the primary bucket | the copy bucket |
|---|---|---|
| a backup, and the result of its drill | at once | once the backup is verified (`zkboot.upkeep`) |
| the marker `current` | at once | never |
| a segment | at once | at once, in a thread of its own (`log_shipping.ship_until_stopped`) |
| a generation's lineage marker | before its seed starts | before the generation's first segment there |
| a log tail at a shutdown | at once | only with a shutdown report |
| the shutdown report of a group that was scaled to zero | at once | at once |
| the marker of a move or a rehearsal | at once | at once; a failure is only a warning |

Nothing in the primary region waits for the copy bucket. So any object may be missing there, and its absence proves nothing.
"""

from collections.abc import Callable
from typing import NamedTuple

from zkboot.backup import moved_marker
from zkboot.backup.repository import BackupRepository
from zkboot.backup.store import ObjectStore
from zkboot.errors import Denied, UnknownFact
from zkboot.model import ClusterIdentity, Report
from zkboot.settings.keys import Settings
from zkboot.stream import beginnings, last_reports, ship
from zkboot.stream.beginnings import Beginning
from zkboot.stream.tail import Tail


class Buckets(NamedTuple):
    """The repositories in the primary bucket and in the optional copy bucket. Every method may raise UnknownFact."""

    first: BackupRepository
    copy: BackupRepository | None = None

    @classmethod
    def of(cls, settings: Settings, first: ObjectStore, copy: ObjectStore | None = None) -> "Buckets":
        own = BackupRepository.from_settings(first, settings)
        there = own.location._replace(bucket=settings.backup.copy_bucket)
        return cls(own, None if copy is None else BackupRepository(copy, there, own.stream_enabled))

    @property
    def both(self) -> tuple[BackupRepository, ...]:
        return (self.first, self.copy) if self.copy else (self.first,)

    def begin(self, cluster_id: str, began: Beginning) -> None:
        if self.first.stream_enabled:
            self.first.store.put(beginnings.key_of(self.first.stream_prefix, cluster_id, began), b"")

    def send_rest(self, logs: Tail, identity: ClusterIdentity, server_id: int, last: int) -> None:
        if self.first.stream_enabled:
            ship.send_rest(self.first, logs, identity, server_id, last)

    def hand_over(self, logs: Callable[[], Tail], report: Report) -> None:
        """Write a shutdown report to both buckets, and the log tail to the copy bucket. The primary has the log tail already."""
        if not self.first.stream_enabled:
            return
        assert report.identity is not None and report.server_id is not None and report.data is not None
        for repository in self.both:
            last_reports.write(repository, report)
        if self.copy:
            ship.send_rest(self.copy, logs(), report.identity, report.server_id, report.data.zxid)

    def mark_moved(self, cluster_id: str, mark: moved_marker.MovedMarker, tell: Callable[[str], None]) -> None:
        """Write a cluster's moved marker to both buckets. A denied write, or a failure of the copy bucket, is only a warning."""
        for repository in self.both:
            try:
                moved_marker.write_marker(repository, cluster_id, mark)
            except UnknownFact as error:
                if repository is self.first and not isinstance(error, Denied):
                    raise
                tell(f"WARNING: {repository.location} lacks the mark for cluster {cluster_id} ({mark}): {error}")
