"""Deletes the backups and the parts of the stream that no retention rule keeps.

If the bucket keeps versions of its objects (or locks them), a deleted backup is only hidden: zkboot never deletes versions. The
bucket's own lifecycle rules do.
"""

from collections.abc import Callable, Collection, Mapping

from zkboot.backup import catalogue, retention
from zkboot.backup.catalogue import Entry
from zkboot.backup.manifest import ARCHIVE, CURRENT, DAMAGED, DIFFERS, DRILLED, MANIFEST, NAME_LENGTH, VERIFIED, Manifest, is_name
from zkboot.backup.retention import Plan
from zkboot.backup.source import source_of
from zkboot.backup.store import Store
from zkboot.backup.verify import Tell
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.model import Record, State
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.stream import keep, segments
from zkboot.upkeep import table
from zkboot.upkeep.table import Listed
from zkboot.world import World

# The manifest is deleted first: without it there is no backup. If zkboot is interrupted, the next prune deletes the rest.
OBJECTS = (MANIFEST, VERIFIED, DAMAGED, CURRENT, DRILLED, DIFFERS, ARCHIVE)
LEFT = 86_400.0  # seconds after which objects without a manifest count as left over


def plan(world: World, store: Store, settings: Settings, first: Listed | None = None) -> Plan:
    """Decide which backups are deleted. A backup that a restore needs is always kept.

    For copies in a second bucket, `first` has the backups of the first bucket: a copy is as current as its backup there. Another
    region may copy there too, and its cluster may have the same name.

    Raises UnknownFact if the store does not answer. Raises ZkbootError with the name of a manifest that cannot be read: then
    nothing is deleted, because the manifest's content is unknown.
    """
    prefix = settings.backup.prefix
    listing = store.list(prefix)
    known = catalogue.of_listing(listing, prefix)
    if first is not None:
        known = known.as_current_as(entry for entry, _ in first.rows)
    listed = table.of_catalogue(store, prefix, known)
    whole = [(entry, manifest) for entry, manifest in listed.rows if isinstance(manifest, Manifest)]
    if listed.unreadable:
        why = "; ".join(manifest for _, manifest in listed.rows if isinstance(manifest, str))
        raise ZkbootError(
            f"no backup is deleted, because a manifest cannot be read: {why}", "if you do not need that backup, delete it by hand"
        )
    # If two clusters share a prefix, each deletes only its own backups. If the cluster's name was used before, the backups of the
    # earlier cluster do not count for the present one.
    here = {manifest.cluster_id for _, manifest in (first or listed).rows if isinstance(manifest, Manifest)}
    kept = {entry.name: why for entry, manifest in whole if (why := foreign(manifest, settings.cluster, here))}
    own = [(entry, manifest) for entry, manifest in whole if entry.name not in kept]
    own_ids = {manifest.cluster_id for _, manifest in own}
    by_volume = {entry.name for entry, manifest in own if manifest.by_volume and any(rules(settings))}
    streamed, interval = (settings.backup.stream_days + 1) * retention.DAY, settings.backup.interval or retention.DAY
    for cluster_id in own_ids:
        of_cluster = [entry for entry, manifest in own if manifest.cluster_id == cluster_id]
        kept |= retention.kept(
            retention.thinned(of_cluster, by_volume, listed.date, streamed, interval), rules(settings), listed.date
        )
    found = records.read(world.store, settings.cluster)
    needed = restored(found[0]) if found else ()
    kept |= {entry.name: "a restore needs it" for entry, _ in whole if prefix + entry.name in needed}
    delete = tuple(entry.name for entry, _ in whole if entry.name not in kept)
    left = _left(listing.objects, prefix, {entry.name for entry, _ in whole}, listing.date)
    staying = [(entry, manifest) for entry, manifest in own if entry.name in kept]
    others = {manifest.cluster_id for _, manifest in whole} - own_ids
    old = _segments(store, settings, staying, others, found[0].cluster_id if found else None)
    return Plan(delete, kept, left, old)


def foreign(manifest: Manifest, cluster: str, here: Collection[str]) -> str:
    """Why a backup is not deleted by this cluster; "" if its rules hold for it.

    `here` are the ids of the clusters that have backups in the first bucket.
    """
    if manifest.cluster != cluster:
        return f"it belongs to cluster {manifest.cluster}"
    return "" if manifest.cluster_id in here else "another region has copied it"


def _segments(
    store: Store, settings: Settings, backups: list[tuple[Entry, Manifest]], others: Collection[str], own: str | None
) -> tuple[str, ...]:
    """The stream's segments that no rule keeps. `backups` are those that stay. The clusters `others` delete their own segments.

    None if the stream cannot be listed: a role of an earlier version may not do it, and its old backups are deleted all the same.
    """
    prefix = segments.prefix_of(settings.backup.prefix)
    try:
        listing = store.list(prefix)
    except UnknownFact:
        return ()
    objects = {key: time for key, time in listing.objects.items() if key.removeprefix(prefix).partition("/")[0] not in others}
    return keep.outdated(listing._replace(objects=objects), prefix, settings.backup.stream_days, backups, own)


def restored(record: Record) -> tuple[str, ...]:
    """The backups (prefix and name) that an operator command or a restore in progress needs."""
    asked = (record.intent.source,) if record.intent else ()
    sources = (*asked, record.source) if record.state is State.RESTORING else asked
    return tuple(source_of(source).backup for source in sources if source)


def prune(store: Store, settings: Settings, planned: Plan, confirm: Callable[[], None], tell: Tell) -> None:
    """Delete the planned backups. `confirm` raises if this node no longer has the lease.

    Raises UnknownFact with the name of an object that could not be deleted.
    """
    for name in planned.delete:
        confirm()
        delete(store, f"{settings.backup.prefix}{name}")
        tell(f"deleted backup {name}, which no rule keeps")
    for name in planned.left:
        confirm()
        delete(store, f"{settings.backup.prefix}{name}")
        tell(f"deleted the incomplete backup {name}, which has no manifest")
    if planned.segments:
        confirm()
        with step("delete segments"):
            store.delete_all(planned.segments)
        tell(f"deleted {len(planned.segments)} segments of the stream, older than {settings.backup.stream_days:g} d")


def rules(settings: Settings) -> retention.Rules:
    backup = settings.backup
    return retention.Rules(backup.keep_count, backup.keep_days, backup.keep_daily, backup.keep_weekly, backup.keep_monthly)


def delete(store: Store, stem: str) -> None:
    """Delete all objects of a backup. `stem` is the prefix and the name."""
    for ending in OBJECTS:
        with step("delete"):
            store.delete(f"{stem}{ending}")


def _left(objects: Mapping[str, float], prefix: str, names: set[str], date: float) -> tuple[str, ...]:
    """The names that have objects but no manifest, if none of their objects was written recently (see LEFT)."""
    written: dict[str, float] = {}
    for key, modified in objects.items():
        name = key.removeprefix(prefix)[:NAME_LENGTH]
        if is_name(name) and key.removeprefix(prefix + name) in OBJECTS:
            written[name] = max(written.get(name, 0.0), modified)
    return tuple(sorted(name for name, modified in written.items() if name not in names and date - modified > LEFT))
