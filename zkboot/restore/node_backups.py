"""Gives a cycle access to the backups and the stream. `zkboot.world.BackupsApi` documents each method."""

import json
import os
from collections.abc import Callable
from contextlib import suppress

from zkboot import files
from zkboot.actions.seeding import LEAP
from zkboot.aws import places
from zkboot.backup import catalogue, moved_marker, progress
from zkboot.backup.repository import BackupRepository
from zkboot.backup.restore_source import RestoreSource, parse_restore_source
from zkboot.backup.verify import LogCallback
from zkboot.errors import Damaged, UnknownFact, ZkbootError
from zkboot.model import BackupSummary, ClusterIdentity, ClusterRecord, GenerationOrigin, Report
from zkboot.restore import succession, traces, unpack
from zkboot.restore.unpack import of_manifest, streamed
from zkboot.settings.loading import Settings
from zkboot.stream import log_tails, replay, search, ship
from zkboot.stream.beginnings import Beginning
from zkboot.stream.buckets import Buckets
from zkboot.stream.point_in_time import END, Moment
from zkboot.stream.replay import DamagedStream
from zkboot.stream.search import TooEarly
from zkboot.stream.tail import Tail
from zkboot.text import span
from zkboot.zookeeper.data.session_reset import EPOCHS_PER_GENERATION

# The margin of generations for a bucket that cannot be read. An earlier restore may have skipped generations there, and its
# cluster may have begun more since.
UNSEEN = 2 * LEAP


class NodeBackups:
    """The implementation of `BackupsApi` on a cluster's buckets."""

    def __init__(self, buckets: Buckets, settings: Settings, back_up: Callable[[LogCallback], None]) -> None:
        """`back_up` makes a backup of this node's data."""
        self._buckets = buckets
        self._first = buckets.first
        self._settings = settings
        self._back_up = back_up

    # What the buckets have

    def traces(self) -> str:
        return traces.in_buckets(self._buckets, self._settings)

    def newest(self, cluster_id: str) -> BackupSummary | None:
        return newest_in(self._first, cluster_id)

    def reaching(self, cluster_id: str, zxid: int) -> BackupSummary | None:
        end = log_tails.reaching(self._first, cluster_id, zxid)
        return of_moment(end) if end is not None and end.cluster_id == cluster_id else None

    def better_copy(self, cluster_id: str, zxid: int) -> str:
        copy = self._buckets.copy
        if copy is None:
            return ""
        command = f"`zkboot restore --from {copy.location} --of {cluster_id}`"
        try:
            newest = newest_in(copy, cluster_id)
        except ZkbootError as error:
            return f"{command} may bring newer data, once the copy can be read ({error.problem})"
        if newest is None or newest.zxid <= zxid:
            return ""
        age = "" if newest.age is None else f", {span(newest.age)} old"
        return f"{command} goes back to {newest.zxid:#x}{age}: the copy has the newest data"

    def copy_ahead(self, cluster_id: str, zxid: int) -> BackupSummary | None:
        copy = self._buckets.copy
        if copy is None:
            return None
        # The answer is cached: a node that has halted for the copy bucket's writes must not give them up after a failed request.
        note = f"{self._settings.node.state_dir}/copy-ahead"
        try:
            ahead = newest_with_writes_after(copy, cluster_id, zxid)
        except ZkbootError as error:
            noted = _read_note(note)
            if noted and noted.identity.cluster_id == cluster_id and noted.zxid > zxid:
                return noted
            raise UnknownFact(error.problem) from error
        if ahead:
            _write_note(note, ahead)
        return ahead

    def highest(self, cluster_id: str) -> tuple[int, int]:
        used = [(0, 0)]  # pairs of a generation and an epoch
        leap = 0
        for repository in self._buckets.both:
            try:
                backups = repository.iter_undamaged_backups(repository.list_backups(), cluster_id)
                used += [(manifest.generation, manifest.epoch) for _, manifest in backups]
                stream = replay.stream_of(repository, cluster_id, rests=True)
            except UnknownFact:
                leap = UNSEEN
                continue
            if stream.whose.refused and repository.stream_enabled:
                leap = UNSEEN
            used += [(segment.generation, segment.last >> 32) for segment in stream.segments]
            used += [(generation, 0) for generation in stream.whose.began]
        generations, epochs = zip(*used, strict=True)
        return max(generations) + leap, max(epochs) + leap * EPOCHS_PER_GENERATION

    def moved(self, cluster_id: str) -> str:
        state_dir = self._settings.node.state_dir
        warning = ""
        with suppress(OSError):
            warning = moved_marker.read_cached_warning(state_dir)
        with suppress(ZkbootError, OSError):  # the failure of another region must not stop this cluster from healing
            warning = succession.warning(self._buckets, cluster_id)
            moved_marker.cache_warning(state_dir, warning)
        return warning

    # A new generation

    def begin(self, identity: ClusterIdentity, origin: GenerationOrigin, source: str) -> None:
        if origin.parent is not None:
            wanted = parse_restore_source(source)
            adopted = wanted.backup_name if not origin.parent and wanted.prefix == self._first.prefix else ""
            self._buckets.begin(identity.cluster_id, Beginning(identity.generation, origin.zxid, origin.parent, adopted))

    def backup(self, source: str) -> BackupSummary:
        wanted = parse_restore_source(source)
        return unpack.find(self._repository(wanted), wanted).backup

    def unpack(
        self, source: str, name: str, identity: ClusterIdentity, server_id: int, tell: LogCallback, keep: Callable[[], None]
    ) -> None:
        wanted = parse_restore_source(source)
        own = wanted.prefix == self._first.prefix  # this node must not write under another cluster's prefix
        try:
            with progress.call_on_progress(keep):
                resolved = unpack.find(self._repository(wanted), wanted)
                unpack.to_archive(resolved, self._settings, name, identity, server_id, tell)
        except DamagedStream as damage:
            if own:
                damage.mark(self._first)
            raise
        except Damaged as damage:
            if own:
                self._first.mark_damaged(wanted.backup_name, os.uname().nodename, damage)
            raise

    def announce(self, record: ClusterRecord, now: float, tell: LogCallback) -> None:
        succession.announce(self._buckets, self._settings, record, now, tell)

    def _repository(self, wanted: RestoreSource) -> BackupRepository:
        if wanted.location:
            return places.read_only(self._settings, wanted.location)
        return BackupRepository(self._first.store, self._first.location._replace(prefix=wanted.prefix))

    # A shutdown

    def send_rest(self, identity: ClusterIdentity, server_id: int, zxid: int) -> None:
        self._buckets.send_rest(self._logs(), identity, server_id, zxid)

    def hand_over(self, report: Report) -> None:
        self._buckets.hand_over(self._logs, report)

    def last(self, tell: LogCallback, keep: Callable[[], None]) -> None:
        with progress.call_on_progress(keep):
            self._back_up(tell)

    def _logs(self) -> Tail:
        """Return a reader of the server's transaction logs. The simulation overrides this method."""
        return ship.logs_of(self._settings)


def newest_in(repository: BackupRepository, cluster_id: str) -> BackupSummary | None:
    """Return a cluster's newest restorable data: a backup and the stream after it, or the newest usable backup alone."""
    try:
        end = search.find(repository, END, cluster_id)
    except TooEarly:
        return newest_alone(repository, cluster_id)
    if end.parts:
        return of_moment(end)
    alone = newest_alone(repository, cluster_id)
    if alone and end.stream.whose.refused and end.gap:
        return alone._replace(age=None, stream_read_error=end.gap)
    return alone


def newest_with_writes_after(repository: BackupRepository, cluster_id: str, zxid: int) -> BackupSummary | None:
    """Return a cluster's newest restorable data; None if only sessions and refused writes follow `zxid`. Raises ZkbootError."""
    newest = newest_in(repository, cluster_id)
    if newest is None or newest.zxid <= zxid:
        if newest and newest.stream_read_error:
            raise UnknownFact(newest.stream_read_error)
        return None
    with suppress(Damaged, TooEarly):  # transactions that cannot be examined count as writes
        end = search.find(repository, END, cluster_id)
        parts = end.stream.whole_way(zxid, newest.zxid)
        if parts is not None and not any(record.changes_tree for record in end.stream.records(parts)):
            return None
    return newest


def _write_note(path: str, state: BackupSummary) -> None:
    with suppress(OSError):
        files.make_folder(os.path.dirname(path))
        files.write(path, json.dumps([state.name, *state.identity, state.epoch, state.zxid]))


def _read_note(path: str) -> BackupSummary | None:
    try:
        name, cluster_id, generation, epoch, zxid = json.loads(files.read_text(path) or "")
        return BackupSummary(name, ClusterIdentity(cluster_id, int(generation)), int(epoch), int(zxid), age=None)
    except (OSError, ValueError, TypeError):
        return None


def newest_alone(repository: BackupRepository, cluster_id: str) -> BackupSummary | None:
    """Return the newest usable backup, even if it was never read back, because `seed_files.unpack` verifies it.

    A backup that was made without a quorum counts as old as the last backup that is known to hold all data. A backup that failed
    its drill is the last choice, and has no age, so that only an operator restores it.
    """
    listed = repository.list_backups()
    newest = None
    for entry, manifest in repository.iter_undamaged_backups(listed, cluster_id, lambda entry: entry.drill_differed_at is None):
        newest = newest or of_manifest(manifest, None)
        if catalogue.has_all_acknowledged_writes(entry, manifest):
            return newest._replace(age=listed.listed_at - entry.complete_as_of)
    return newest or next(
        (of_manifest(manifest, None) for _, manifest in repository.iter_undamaged_backups(listed, cluster_id)), None
    )


def of_moment(state: Moment) -> BackupSummary:
    """Return the facts about a restore chain that the decision table needs."""
    if not state.parts:
        return of_manifest(state.manifest, state.age)
    return streamed(state.manifest, state.generation, state.last, state.age, state.cluster_id)
