"""This module creates one backup: it uploads the tarball, then the manifest.

Only the manifest turns the tarball into a backup. If zkboot is killed before the manifest is written, there is no backup. The
next node that holds the lease aborts the unfinished upload.
"""

import contextlib
import os
import time
from collections.abc import Callable
from typing import NamedTuple

from zkboot import __version__, files
from zkboot.backup import archive, progress
from zkboot.backup import manifest as manifests
from zkboot.backup.catalogue import Catalogue, Entry
from zkboot.backup.manifest import ARCHIVE, CURRENT, MANIFEST, Manifest
from zkboot.backup.repository import Repository
from zkboot.backup.sequence import extended_types, largest
from zkboot.backup.survey import DataFolders, Survey, survey
from zkboot.backup.verify import Tell, figures, read_back
from zkboot.errors import Damaged, Stale, UnknownFact
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.text import mib
from zkboot.upkeep import cold, lease, schedule
from zkboot.upkeep.node import Node, expect_same_tree, identity_on_disk, read_node
from zkboot.world import World
from zkboot.zookeeper.config import zoo_cfg
from zkboot.zookeeper.data import folder_contents

ATTEMPTS = 3  # an attempt fails if the server changes a file during the copy
COLD = "cold"  # a value of the setting backup.mode


class Begun(NamedTuple):
    """The facts at the start of a backup.

    `earlier_backups` also has the store's clock, from which the backup's name is made. `monotonic_time` is the machine's clock.
    `epoch` is the server's current epoch. A later epoch must not be used: if the epoch changed during the copy, the backup would
    count as newer than servers that hold more data.
    """

    listed: Catalogue
    monotonic: float
    epoch: int


def make(world: World, repository: Repository, settings: Settings, node: Node, held: lease.Lease, tell: Tell) -> Manifest | None:
    """Create one backup and verify it. This node must hold the lease. Returns None if no new backup was necessary.

    Raises Stale if the lease was lost, Damaged, UnknownFact. A failed upload leaves no objects.
    """
    expect_same_tree(world, node)
    if held.upload and repository.store.abort_unfinished(held.upload):
        tell("aborted the unfinished upload of an interrupted backup")
    if settings.backup.mode == COLD and world.server.process().running:
        made = stopped(world, repository, settings, node, held, tell)
    else:
        made = hot(repository, settings, node, held, tell)
    if made is not None:
        tell(f"backup {made.name}, up to 0x{made.last:x}: {figures(made, made.seconds)}")
        read_back(repository, made, node.me.instance_id, tell, known=True)
    return made


def hot(repository: Repository, settings: Settings, node: Node, held: lease.Lease, tell: Tell) -> Manifest | None:
    """Create a backup while the server may keep running and writing."""
    begun = begin(repository, settings)
    for attempt in range(1, ATTEMPTS + 1):
        try:
            with survey(source(settings), node.wanted, doubting=True) as found:
                if already_backed_up(repository, settings, node, begun, found, tell):
                    return None
                return copy(repository, settings, node, found, begun, held, tell)
        except Damaged as damage:
            if attempt == ATTEMPTS:
                raise
            tell(f"copying again, because files changed during the copy or are damaged: {damage}")
    raise AssertionError("the last attempt returns or raises")


def stopped(
    world: World, repository: Repository, settings: Settings, node: Node, held: lease.Lease, tell: Tell
) -> Manifest | None:
    """Create a backup while the server is stopped. The server is not stopped if an existing backup suffices."""
    begun = begin(repository, settings)
    with survey(source(settings), node.wanted) as found:
        if already_backed_up(repository, settings, node, begun, found, tell):
            return None
    with (
        cold.stopped(world, settings, lambda: read_node(world, settings), tell) as then,
        survey(source(settings), found.last, doubting=True) as whole,
    ):
        return copy(repository, settings, then._replace(by_volume=node.by_volume), whole, begun, held, tell)


def begin(repository: Repository, settings: Settings) -> Begun:
    monotonic = time.monotonic()
    return Begun(repository.catalogue(), monotonic, current_epoch(settings))


def source(settings: Settings) -> DataFolders:
    with files.unknown_on_error():
        zoo_cfg.check_data_dirs_match_settings(settings.node)
    return DataFolders(f"{settings.node.data_dir}/version-2", f"{settings.node.log_dir}/version-2", largest(settings))


def new_name(listed: Catalogue) -> str:
    """Return a name for a backup that begins now, by the store's clock. The name sorts after those of all other backups."""
    return manifests.name_of(max(listed.date, listed.latest.began + 1 if listed.latest else 0.0))


def already_backed_up(repository: Repository, settings: Settings, node: Node, begun: Begun, found: Survey, tell: Tell) -> bool:
    """Return whether no new backup is necessary, because an intact backup already holds all data of this node.

    If this node has all data of the ensemble, the backup is also marked as current. Without a quorum, an earlier backup may hold
    more data than this node, or may be of a later generation. Then no backup is made, because the new backup would wrongly count
    as the newest.

    This function examines this cluster's newest verified backup, and the later backups that were not read back yet.
    """
    identity = node.identity
    here = identity.generation, max(begun.epoch, found.last >> 32), found.last
    by = node.me.instance_id

    def ignore(entry: Entry, damage: Damaged) -> None:
        tell(f"backup {entry.name} is damaged and is ignored: {damage}")

    def mark_and_ignore(entry: Entry, damage: Damaged) -> None:
        repository.mark_damaged(entry.name, by, damage)
        ignore(entry, damage)

    earlier = repository.usable(begun.listed, identity.cluster_id, lambda entry: not entry.differs, on_damage=mark_and_ignore)
    for entry, other in earlier:
        same = other.generation == identity.generation and found.sequence.unchanged_since(other.last)
        if same and node.has_all and settings.backup.copy_bucket and schedule.needs_new_lock(begun.listed, entry):
            tell(f"nothing was written since backup {entry.name}, but a new backup is made: Object Lock protects only new copies")
            return False
        ahead = node.quorum is None and (other.generation, other.epoch, other.last) > here
        try:
            if (same or ahead) and entry.verified is None:
                read_back(repository, other, by, tell)
        except Damaged as damage:
            ignore(entry, damage)
            continue
        if same and entry.verified is None:  # reading the backup back took time, and clients may have written meanwhile
            tell(f"no new backup is made: {entry.name} holds all data that this node had before that backup was verified")
        elif same:
            still_current(repository, node, other, tell)
        elif ahead:
            one = f"0x{other.last:x} of generation {other.generation}"
            two = f"0x{found.last:x} of generation {identity.generation}"
            tell(f"no new backup is made: {other.name} ({one}) is newer than this node's data ({two})")
        if same or ahead or entry.verified is not None:
            return same or ahead
    return False


def still_current(repository: Repository, node: Node, newest: Manifest, tell: Tell) -> None:
    """Mark a backup that has all of this node's data as current, unless other nodes may have newer data."""
    if not node.has_all:
        tell(f"no new backup is made: {newest.name} holds all of this node's data; other nodes may have newer data")
        return
    with step("mark current"):
        repository.mark(newest.name, CURRENT, by=node.me.instance_id)
    tell(f"nothing was written since backup {newest.name}: it is still current")


def copy(
    repository: Repository, settings: Settings, node: Node, found: Survey, begun: Begun, held: lease.Lease, tell: Tell
) -> Manifest:
    """Upload the tarball, then the manifest. Raises Damaged if a file changed meanwhile. After an error the upload is aborted."""
    name, written = upload(repository, settings, found, begun.listed, held, tell)
    made = Manifest(
        name=name,
        cluster=settings.cluster,
        cluster_id=node.identity.cluster_id,
        generation=node.identity.generation,
        server_id=node.server_id or 0,
        instance_id=node.me.instance_id,
        mode=settings.backup.mode,
        had_quorum=node.has_all,
        by_volume=node.by_volume,
        region=node.me.scope.region,
        epoch=max(begun.epoch, written.last >> 32),
        extended_types=extended_types(settings),
        seconds=round(time.monotonic() - begun.monotonic, 3),
        zkboot=__version__,
        zookeeper=zookeeper_version(settings),
        **written._asdict(),
    )
    finish(repository, made, held, lambda: expect_same(settings, node))
    return made


def upload(
    repository: Repository, settings: Settings, found: Survey, listed: Catalogue, held: lease.Lease, tell: Tell
) -> tuple[str, archive.Written]:
    """Upload the tarball of a new backup, and return the backup's name and contents. After an error the upload is aborted."""
    name = new_name(listed)
    size = sum(part.size for part in found.parts)
    held.begin(repository.key(name, ARCHIVE))
    tell(f"copying {mib(size)} of {len(found.parts)} files to {held.upload}")
    upload = repository.store.upload(held.upload, size)
    try:
        with progress.shown(f"copying {name}", size) as moved:
            written = archive.write(found, manifests.instant_of(name), largest(settings), upload.send, moved)
        held.confirm()
        upload.complete()
    except BaseException:
        with contextlib.suppress(UnknownFact):  # the next backup aborts this upload
            upload.abort()
        raise
    return name, written


def finish(repository: Repository, made: Manifest, held: lease.Lease, check: Callable[[], None]) -> None:
    """Write the manifest, which turns the tarball into a backup. `before_commit` runs right before the write, and may raise."""
    key = repository.key(made.name, MANIFEST)
    body = manifests.to_json(made)
    manifests.of_json(body, key)  # raises an error if the manifest could not be read again later
    held.confirm()
    check()
    with step("write manifest"):
        repository.store.put(key, body)


def expect_same(settings: Settings, node: Node) -> None:
    """Raise Stale if this node's data was replaced by that of another cluster or generation during the copy."""
    if identity_on_disk(settings) != node.identity:
        raise Stale("this node's data was replaced during the copy; the backup is discarded")


def current_epoch(settings: Settings) -> int:
    """Return the server's current epoch, or 0 if its file is missing: then the epoch of the last transaction counts."""
    with files.unknown_on_error():
        text = files.read_text(f"{settings.node.data_dir}/version-2/{folder_contents.CURRENT_EPOCH_FILE}") or ""
    return int(text) if text.strip().isdecimal() else 0


def zookeeper_version(settings: Settings) -> str:
    """Return the version in the name of ZooKeeper's own jar, or "" if the version is unknown."""
    with files.unknown_on_error():
        names = files.listing(os.path.join(settings.node.zookeeper_home, "lib"))
    versions = [name.removeprefix("zookeeper-").removesuffix(".jar") for name in names if name.startswith("zookeeper-")]
    return next((version for version in versions if version[:1].isdecimal()), "")
