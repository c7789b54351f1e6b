"""Restores a backup to this node's disk: finds the newest one, and unpacks its files beside the data.

Each byte is verified before it is kept. `zookeeper.disk` then builds the new data from these files.
"""

import errno
import os
import time
from collections.abc import Callable
from contextlib import suppress

from zkboot import files
from zkboot.aws import places
from zkboot.aws.backups import S3Backups
from zkboot.backup import catalogue, moved, progress
from zkboot.backup.manifest import ARCHIVE, Manifest
from zkboot.backup.repository import IMPORT, Repository
from zkboot.backup.sequence import expect_fit
from zkboot.backup.source import Source, source_of
from zkboot.backup.store import Store
from zkboot.backup.verify import Tell, figures, mark_damaged
from zkboot.errors import HALTED, Damaged, Halted, NoRoom, UnknownFact
from zkboot.model import Archive, Backup, Identity, Origin, Report
from zkboot.restore import moment, traces
from zkboot.restore.moment import TooEarly
from zkboot.restore.unpacked import Files, Folders
from zkboot.settings.loading import Settings
from zkboot.stream import beginnings, last_reports, replay, segments, ship
from zkboot.stream.beginnings import Beginning
from zkboot.stream.replay import DamagedStream, Stream
from zkboot.stream.tail import Tail
from zkboot.text import mib, span
from zkboot.zookeeper.archives import Archives
from zkboot.zookeeper.generation import Generation

SPARE = 128 << 20  # bytes that a server needs beside its data: it allocates logs in steps of 64 MiB


class DoesNotFit(NoRoom, Halted):
    """The seed's disk is too small for the restore. Waiting does not help."""

    exit_code = HALTED


class NodeBackups:
    """See zkboot.world.BackupsApi."""

    def __init__(self, store: Store, settings: Settings, copy: Callable[[Tell], None]) -> None:
        """`copy` makes a backup of this node's data."""
        self._store = store
        self._settings = settings
        self._copy = copy
        self._too_large = f"{settings.node.run_dir}/too-large"

    def traces(self) -> str:
        return traces.in_buckets(self._store, self._settings)

    def newest(self, cluster_id: str) -> Backup | None:
        """The newest state of a cluster in the bucket: a backup and the stream after it, or the newest usable backup alone."""
        try:
            found = moment.find(self._store, self._settings, moment.END, cluster_id)
        except TooEarly:
            return self._newest_alone(cluster_id)
        if found.parts:
            return of_moment(found)
        alone, refused = self._newest_alone(cluster_id), found.stream.whose.refused
        return alone._replace(age=None, unread=found.gap) if alone and refused and found.gap else alone

    def _newest_alone(self, cluster_id: str) -> Backup | None:
        """The newest usable backup, even if nobody has read it back: `unpack` verifies it.

        A backup that was made without a quorum counts as old as the last one that is known to hold all data. One that differed in
        its drill is the last choice, and has no age: only an operator restores it.
        """
        backups, found = Repository(self._store, self._settings.backup.prefix), None
        for entry, manifest in backups.usable(cluster_id, lambda entry: entry.differs is None):
            found = found or of_manifest(manifest, None)
            if catalogue.has_all(entry, manifest):
                return found._replace(age=backups.listed.date - entry.as_of)
        return found or next((of_manifest(manifest, None) for _, manifest in backups.usable(cluster_id)), None)

    def reaching(self, cluster_id: str, zxid: int) -> Backup | None:
        found = moment.reaching(self._store, self._settings, cluster_id, zxid)
        return of_moment(found) if found is not None and found.cluster_id == cluster_id else None

    def begin(self, identity: Identity, origin: Origin, source: str) -> None:
        backup, wanted = self._settings.backup, source_of(source)
        if backup.stream == "off" or origin.parent is None:
            return
        adopted = wanted.name if not origin.parent and wanted.prefix == backup.prefix else ""
        began = Beginning(identity.generation, origin.zxid, origin.parent, adopted)
        self._store.put(beginnings.key_of(segments.prefix_of(backup.prefix), identity.cluster_id, began), b"")

    def send_rest(self, identity: Identity, server_id: int, zxid: int) -> None:
        if self._settings.backup.stream != "off":
            ship.send_rest(self._store, self._settings.backup.prefix, self._logs(), identity, server_id, zxid)

    def hand_over(self, report: Report) -> None:
        backup = self._settings.backup
        if backup.stream == "off":
            return
        last_reports.write(self._store, backup.prefix, report)
        if second := self._second():
            assert report.identity is not None and report.server_id is not None and report.data is not None
            last_reports.write(second, backup.prefix, report)
            ship.send_rest(second, backup.prefix, self._logs(), report.identity, report.server_id, report.data.zxid)

    def moved(self, cluster_id: str) -> str:
        if (second := self._second()) is None:
            return ""
        backup, state_dir = self._settings.backup, self._settings.node.state_dir
        said = ""
        with suppress(OSError):
            said = moved.remembered(state_dir)
        with suppress(UnknownFact, OSError):  # the failure of another region must not stop this one from healing
            said = moved.read(second, backup.copy_bucket, backup.prefix, cluster_id)
            moved.remember(state_dir, said)
        return said

    def _mark_moved(self, old: Backup, identity: Identity, tell: Tell) -> None:
        backup = self._settings.backup
        mark = backup.prefix, old.identity.cluster_id, old.zxid, identity.cluster_id
        moved.write(self._store, *mark)
        try:
            if second := self._second():
                moved.write(second, *mark)
        except UnknownFact as error:
            tell(f"WARNING: if the backup's ensemble returns, it cannot learn that its data goes on here: {error}")

    def _second(self) -> Store | None:
        return S3Backups.of_copies(self._settings, quick=True)

    def _logs(self) -> Tail:
        """The server's transaction logs. The simulation has its own in this place."""
        return ship.logs_of(self._settings)

    def last(self, tell: Tell, keep: Callable[[], None]) -> None:
        with progress.kept(keep):
            self._copy(tell)

    def backup(self, source: str) -> Backup:
        wanted = source_of(source)
        manifest = self._load(wanted)
        if wanted.last is None:
            return of_manifest(manifest, 0.0)
        return streamed(manifest, self._stream(wanted, manifest).generation_of(wanted.last), wanted.last, 0.0, wanted.cluster_id)

    def unpack(self, source: str, name: str, identity: Identity, server_id: int, tell: Tell, keep: Callable[[], None]) -> None:
        settings, wanted = self._settings, source_of(source)
        try:
            manifest = self._load(wanted)
            archives = Archives(settings.node.data_dir, settings.node.data_log_dir, settings.node.conf_dir)
            with files.unknown_on_error():
                data, log = archives.clear(name)
                expect_fit(manifest, settings)
                expect_room(manifest, settings, self._known_size(wanted))
                room = room_for_stream(manifest, settings)
                try:
                    with progress.kept(keep), Files(Folders(data, log)) as unpacked:
                        self._download(manifest, wanted, unpacked, tell)
                        self._replay(manifest, wanted, unpacked, room, tell)
                except BaseException as error:
                    archives.clear(name)
                    if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
                        raise NoRoom(full(manifest, settings, self._known_size(wanted))) from error
                    raise
                Generation(identity, server_id, seeded=True).write(data)
                found = self.backup(source)
                is_successor = manifest.cluster == settings.cluster and found.identity.cluster_id != identity.cluster_id
                if is_successor and (manifest.mode != IMPORT or wanted.cluster_id):
                    self._mark_moved(found, identity, tell)
                archives.enter(Archive(name, found.identity, found.epoch, found.zxid))
        except NoRoom as short:
            raise DoesNotFit(f"halted: {short}", "the restore then goes on by itself") from short
        except DamagedStream as damage:
            if wanted.prefix == settings.backup.prefix:
                replay.mark_damaged(self._store, damage)
            raise
        except Damaged as damage:
            if wanted.prefix == settings.backup.prefix:  # this node must not write under another cluster's prefix
                mark_damaged(self._store, settings, wanted.name, os.uname().nodename, damage)
            raise

    def _load(self, wanted: Source) -> Manifest:
        return self._repository(wanted).manifest(wanted.name)

    def _repository(self, wanted: Source) -> Repository:
        if place := wanted.place:
            return Repository(places.reader(self._settings, place), place.prefix)
        return Repository(self._store, wanted.prefix)

    def _stream(self, wanted: Source, manifest: Manifest) -> Stream:
        there = self._repository(wanted)
        return replay.leading(there.store, there.prefix, manifest, wanted.last or 0, wanted.cluster_id)

    def _known_size(self, wanted: Source) -> int:
        """The bytes of its stream, if an earlier attempt found that they do not fit; else 0."""
        size, _, source = (files.read_text(self._too_large) or "").partition(" ")
        return int(size) if source == str(wanted) else 0

    def _download(self, manifest: Manifest, wanted: Source, unpacked: Files, tell: Tell) -> None:
        name, began = manifest.name, time.monotonic()
        tell(f"restoring {name}: an archive of {mib(manifest.size)}, {mib(manifest.bytes)} in {len(manifest.files)} files")
        there = self._repository(wanted)
        unpacked.unpack(manifest, there.store.read(f"{there.prefix}{name}{ARCHIVE}"), "restoring")
        tell(f"the backup {name} is whole: verified to 0x{manifest.last:x}, {figures(manifest, time.monotonic() - began)}")

    def _replay(self, manifest: Manifest, wanted: Source, unpacked: Files, room: int, tell: Tell) -> None:
        """Write the stream's transactions after the backup. Raises OSError if they are more than `room` bytes."""
        if wanted.last is None:
            return
        began, stream = time.monotonic(), self._stream(wanted, manifest)
        parts = stream.way(manifest.last, wanted.last) or ()
        if (size := unpacked.add(stream.blocks(parts, "adding"), room)) > room:
            files.make_folder(self._settings.node.run_dir)
            files.write(self._too_large, f"{size} {wanted}")
            raise OSError(errno.ENOSPC, "the stream does not fit")
        count = sum(part.last - part.after for part in parts)
        tell(f"the stream is whole: {count} transactions, up to 0x{wanted.last:x}, in {span(time.monotonic() - began)}")


def of_moment(found: moment.Moment) -> Backup:
    if not found.parts:
        return of_manifest(found.manifest, found.age)
    return streamed(found.manifest, found.generation, found.last, found.age, found.cluster_id)


def streamed(manifest: Manifest, generation: int, last: int, age: float, cluster_id: str = "") -> Backup:
    """A backup that the stream continues up to `last`. `cluster_id` is that of the stream, if it is not the backup's."""
    identity = Identity(cluster_id or manifest.cluster_id, generation)
    adopted = identity.cluster_id != manifest.cluster_id
    return Backup(manifest.name, identity, max(manifest.epoch, last >> 32), last, age, streamed=True, adopted=adopted)


def of_manifest(manifest: Manifest, age: float | None) -> Backup:
    return Backup(manifest.name, Identity(manifest.cluster_id, manifest.generation), manifest.epoch, manifest.last, age)


# --- room


def expect_room(manifest: Manifest, settings: Settings, stream: int = 0) -> None:
    """Raises NoRoom if the disks do not have enough free space, UnknownFact.

    They need it for the backup's files, and for `stream` bytes of transactions after it.
    """
    with files.unknown_on_error():
        for folder, needed in needs(manifest, settings, stream).items():
            if files.room(folder) < needed:
                raise NoRoom(full(manifest, settings, stream))


def room_for_stream(manifest: Manifest, settings: Settings) -> int:
    """The bytes that the disk of the logs has left beside the backup. Raises OSError."""
    *_, (folder, needed) = needs(manifest, settings).items()
    return files.room(folder) - needed


def needs(manifest: Manifest, settings: Settings, stream: int = 0) -> dict[str, int]:
    """How many bytes are needed on each disk. A disk is named by a folder on it. Raises OSError."""
    node, found = settings.node, dict[int, tuple[str, int]]()
    snapshot = manifest.files[0].size  # the server writes a second one before it serves
    for folder, size in ((node.data_dir, 2 * snapshot), (node.log_dir, manifest.bytes - snapshot + stream)):
        above = os.path.dirname(folder)
        files.make_folder(above)
        device = os.stat(above).st_dev
        first, sum_so_far = found.get(device, (above, SPARE))
        found[device] = first, sum_so_far + size
    return dict(found.values())


def full(manifest: Manifest, settings: Settings, stream: int = 0) -> str:
    """The message for a full disk: how much space is missing on which disk, and what to do."""
    needed = needs(manifest, settings, stream).items()
    lines = [f"{mib(size)} in {folder}, where {mib(files.room(folder))} are free" for folder, size in needed]
    return (
        f"the backup {manifest.name} cannot be restored here: it needs {' and '.join(lines)}. The data on the disk is unchanged."
        f" Enlarge the volume, or delete earlier data from {os.path.dirname(settings.node.data_dir)}/archive"
    )
