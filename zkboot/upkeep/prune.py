"""Deletes the backups and the parts of the stream that no retention rule keeps.

If the bucket keeps versions of its objects (or locks them), a deleted backup is only hidden: zkboot never deletes versions. The
bucket's own lifecycle rules do.
"""

from collections.abc import Callable, Collection, Mapping

from zkboot.backup import catalogue, retention
from zkboot.backup.manifest import ARCHIVE, CURRENT, DAMAGED, DIFFERS, DRILLED, MANIFEST, NAME_LENGTH, VERIFIED, Manifest, is_name
from zkboot.backup.repository import Repository, Usable
from zkboot.backup.retention import Plan
from zkboot.backup.source import source_of
from zkboot.backup.store import Listing
from zkboot.backup.verify import Tell
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.model import Record, State
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.stream import keep
from zkboot.upkeep import table
from zkboot.upkeep.lease import Lease, attempt
from zkboot.upkeep.node import identity_on_disk
from zkboot.upkeep.table import Listed
from zkboot.world import World

# The manifest is deleted first: without it there is no backup. If zkboot is interrupted, the next prune deletes the rest.
OBJECTS = (MANIFEST, VERIFIED, DAMAGED, CURRENT, DRILLED, DIFFERS, ARCHIVE)
LEFT = 86_400.0  # seconds after which objects without a manifest count as left over
MAY_RUN = "the stream cannot be listed, so it is unknown whether its cluster still runs"


def delete_old(
    world: World, repository: Repository, settings: Settings, held: Lease, tell: Tell, first: Listed | None = None
) -> bool:
    """Delete old backups, and merge the stream. Returns whether there was anything to delete. For `first` see `plan`."""
    planned = plan(world, repository, settings, first)
    prune(repository, settings, planned, held.confirm, tell)
    attempt("the stream is not merged", lambda: merge_stream(repository, settings, held, tell), tell)
    return bool(planned.delete or planned.left or planned.segments)


def merge_stream(repository: Repository, settings: Settings, held: Lease, tell: Tell) -> None:
    if own := identity_on_disk(settings):
        keep.merge_small(repository, own.cluster_id, held.confirm, tell)


def plan(world: World, repository: Repository, settings: Settings, first: Listed | None = None) -> Plan:
    """Decide which backups are deleted. A backup that a restore needs is always kept.

    For copies in a second bucket, `first` has the backups of the first bucket: a copy is as current as its backup there. Another
    region may copy there too, and its cluster may have the same name.

    Raises UnknownFact if the store does not answer. Raises ZkbootError with the name of a manifest that cannot be read: then
    nothing is deleted, because the manifest's content is unknown.
    """
    listing = repository.listing()
    listed = catalogue.of_listing(listing, repository.prefix)
    if first is not None:
        listed = listed.as_current_as(entry for entry, _ in first.rows)
    backups = _all_readable(table.of_catalogue(repository, listed))
    record, _ = records.read(world.store, settings.cluster) or (None, "")
    streams = _streams(repository)
    # If two clusters share a prefix, each deletes only its own backups, and those of a cluster that has ended here.
    here = _cluster_ids(first.readable if first else backups)
    if record and streams:
        here -= _running(streams, repository.streams) - {record.cluster_id}
    kept = {entry.name: why for entry, manifest in backups if (why := foreign(manifest, settings.cluster, here))}
    if record and streams is None:
        kept = {entry.name: MAY_RUN for entry, manifest in backups if manifest.cluster_id != record.cluster_id} | kept
    own = [(entry, manifest) for entry, manifest in backups if entry.name not in kept]
    kept |= _kept_by_rules(own, settings, listed.date)
    needed = restored(record) if record else ()
    kept |= {entry.name: "a restore needs it" for entry, _ in backups if repository.prefix + entry.name in needed}
    names = [entry.name for entry in listed.entries]
    staying = [(entry, manifest) for entry, manifest in own if entry.name in kept]
    others, own_id = _cluster_ids(backups) - _cluster_ids(own), record.cluster_id if record else None
    return Plan(
        delete=tuple(name for name in names if name not in kept),
        kept=kept,
        left=_left(listing.objects, repository.prefix, set(names), listed.date),
        segments=_segments(streams, repository.streams, settings, staying, others, own_id) if streams else (),
    )


def _all_readable(listed: Listed) -> list[Usable]:
    if listed.unreadable:
        why = "; ".join(manifest for _, manifest in listed.rows if isinstance(manifest, str))
        raise ZkbootError(
            f"no backup is deleted, because a manifest cannot be read: {why}", "if you do not need that backup, delete it by hand"
        )
    return listed.readable


def _cluster_ids(backups: list[Usable]) -> set[str]:
    return {manifest.cluster_id for _, manifest in backups}


def _kept_by_rules(backups: list[Usable], settings: Settings, date: float) -> dict[str, str]:
    """The backups that the retention rules keep, and why. Those of an earlier cluster with the same name count apart."""
    by_volume = {entry.name for entry, manifest in backups if manifest.by_volume and any(rules(settings))}
    streamed, interval = (settings.backup.stream_days + 1) * retention.DAY, settings.backup.interval or retention.DAY
    kept: dict[str, str] = {}
    for cluster_id in _cluster_ids(backups):
        entries = [entry for entry, manifest in backups if manifest.cluster_id == cluster_id]
        kept |= retention.kept(retention.thinned(entries, by_volume, date, streamed, interval), rules(settings), date)
    return kept


def foreign(manifest: Manifest, cluster: str, here: Collection[str]) -> str:
    """Why a backup is not deleted by this cluster; "" if its rules hold for it.

    `here` are the ids of the clusters that have backups in the first bucket.
    """
    if manifest.cluster != cluster:
        return f"it belongs to cluster {manifest.cluster}"
    return "" if manifest.cluster_id in here else "another region has copied it"


def _streams(repository: Repository) -> Listing | None:
    """None if the stream cannot be listed: a role of an earlier version may not do it, and its own backups are pruned still."""
    try:
        return repository.store.list(repository.streams)
    except UnknownFact:
        return None


def _owner(key: str, prefix: str) -> str:
    return key.removeprefix(prefix).partition("/")[0]


def _running(streams: Listing, prefix: str) -> set[str]:
    """The clusters that have written within a day, such as production, whose copy is the first bucket of a rehearsal."""
    return {_owner(key, prefix) for key, written in streams.objects.items() if streams.date - written < retention.DAY}


def _segments(
    streams: Listing, prefix: str, settings: Settings, backups: list[Usable], others: Collection[str], own: str | None
) -> tuple[str, ...]:
    """The stream's segments that no rule keeps. `backups` are those that stay. The clusters `others` delete their own."""
    objects = {key: written for key, written in streams.objects.items() if _owner(key, prefix) not in others}
    return keep.outdated(streams._replace(objects=objects), prefix, settings.backup.stream_days, backups, own)


def restored(record: Record) -> tuple[str, ...]:
    """The backups (prefix and name) that an operator command or a restore in progress needs."""
    asked = (record.intent.source,) if record.intent else ()
    sources = (*asked, record.source) if record.state is State.RESTORING else asked
    return tuple(source_of(source).backup for source in sources if source)


def prune(repository: Repository, settings: Settings, planned: Plan, confirm: Callable[[], None], tell: Tell) -> None:
    """Delete the planned backups. `confirm` raises if this node no longer has the lease.

    Raises UnknownFact with the name of an object that could not be deleted.
    """
    for name in planned.delete:
        confirm()
        delete(repository, name)
        tell(f"deleted backup {name}, which no rule keeps")
    for name in planned.left:
        confirm()
        delete(repository, name)
        tell(f"deleted the incomplete backup {name}, which has no manifest")
    if planned.segments:
        confirm()
        with step("delete segments"):
            repository.store.delete_all(planned.segments)
        tell(f"deleted {len(planned.segments)} segments of the stream, older than {settings.backup.stream_days:g} d")


def rules(settings: Settings) -> retention.Rules:
    backup = settings.backup
    return retention.Rules(backup.keep_count, backup.keep_days, backup.keep_daily, backup.keep_weekly, backup.keep_monthly)


def delete(repository: Repository, name: str) -> None:
    """Delete all objects of a backup."""
    for ending in OBJECTS:
        with step("delete"):
            repository.store.delete(repository.key(name, ending))


def _left(objects: Mapping[str, float], prefix: str, names: set[str], date: float) -> tuple[str, ...]:
    """The names that have objects but no manifest, if none of their objects was written recently (see LEFT)."""
    written: dict[str, float] = {}
    for key, modified in objects.items():
        name = key.removeprefix(prefix)[:NAME_LENGTH]
        if is_name(name) and key.removeprefix(prefix + name) in OBJECTS:
            written[name] = max(written.get(name, 0.0), modified)
    return tuple(sorted(name for name, modified in written.items() if name not in names and date - modified > LEFT))
