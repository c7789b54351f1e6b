"""A prune deletes the backups and the stream's segments that no retention rule keeps.

If the bucket keeps versions of its objects (or locks them), a deleted backup is only hidden. zkboot never deletes versions: the
bucket's own lifecycle rules do.
"""

from collections.abc import Callable, Collection, Mapping

from zkboot.backup import catalogue, retention
from zkboot.backup.manifest import ARCHIVE, CURRENT, DAMAGED, DIFFERS, DRILLED, MANIFEST, NAME_LENGTH, VERIFIED, Manifest, is_name
from zkboot.backup.repository import IMPORT, Repository, Usable
from zkboot.backup.retention import Plan
from zkboot.backup.source import source_of
from zkboot.backup.verify import Tell
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.model import ClusterRecord, GenerationState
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
LEFT = 86_400.0  # after this time, objects without a manifest count as left over


def delete_old(
    world: World, repository: Repository, settings: Settings, held: Lease, tell: Tell, first: Listed | None = None
) -> bool:
    """Delete old backups and merge the stream's small segments. Return whether there was anything to delete.

    `plan_prune` explains `primary_listing`.
    """
    planned = plan(world, repository, settings, first)
    prune(repository, settings, planned, held.confirm, tell)
    attempt("the stream is not merged", lambda: merge_stream(repository, settings, held, tell), tell)
    return bool(planned.delete or planned.left or planned.segments)


def merge_stream(repository: Repository, settings: Settings, held: Lease, tell: Tell) -> None:
    if own := identity_on_disk(settings):
        keep.merge_small(repository, own.cluster_id, held.confirm, tell)


def plan(world: World, repository: Repository, settings: Settings, first: Listed | None = None) -> Plan:
    """Decide which backups are deleted. A backup that a restore needs is always kept, and so is every backup of another cluster.

    When the copy bucket is pruned, `primary_listing` has the backups of the primary bucket: a copy is as current as its original.
    Another region may write to the same copy bucket, and its cluster may have the same name.

    Raises UnknownFact if the store does not answer. Raises ZkbootError with the name of a manifest that cannot be read: then
    nothing is deleted, because the manifest's content is unknown.
    """
    listing = repository.listing()
    listed = catalogue.of_listing(listing, repository.prefix)
    if first is not None:
        listed = listed.as_current_as(entry for entry, _ in first.rows)
    backups = _all_readable(table.of_catalogue(repository, listed))
    record, _ = records.read(world.store, settings.cluster) or (None, "")
    own_id = _find_own_cluster_id(record, settings)
    here = _prunable_ids(backups, own_id)
    kept = {entry.name: why for entry, manifest in backups if (why := foreign(manifest, settings.cluster, here))}
    own = [(entry, manifest) for entry, manifest in backups if entry.name not in kept]
    kept |= _kept_by_rules(own, settings, listed.date)
    needed = restored(record) if record else ()
    kept |= {entry.name: "a restore needs it" for entry, _ in backups if repository.prefix + entry.name in needed}
    names = [entry.name for entry in listed.entries]
    staying = [(entry, manifest) for entry, manifest in own if entry.name in kept]
    return Plan(
        delete=tuple(name for name in names if name not in kept),
        kept=kept,
        left=_left(listing.objects, repository.prefix, set(names), listed.date),
        segments=_outdated_segments(repository, settings, staying, own_id) if own_id else (),
    )


def _find_own_cluster_id(record: ClusterRecord | None, settings: Settings) -> str | None:
    """Return the cluster id from the cluster record or, without a record, from this node's disk."""
    if record:
        return record.cluster_id
    identity = identity_on_disk(settings)
    return identity.cluster_id if identity else None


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
    """Return the backups that the retention rules keep, with the reasons. The rules apply to each cluster id separately."""
    by_volume = {entry.name for entry, manifest in backups if manifest.by_volume and any(rules(settings))}
    streamed = (settings.backup.stream_days + 1) * retention.DAY
    interval = settings.backup.interval or retention.DAY
    kept: dict[str, str] = {}
    for cluster_id in _cluster_ids(backups):
        entries = [entry for entry, manifest in backups if manifest.cluster_id == cluster_id]
        kept |= retention.kept(retention.thinned(entries, by_volume, date, streamed, interval), rules(settings), date)
    return kept


def _prunable_ids(backups: list[Usable], own_id: str | None) -> set[str]:
    """Return the cluster ids whose backups this cluster's rules apply to: its own id, and the ids of its imports.

    Nothing proves that another cluster has ended: its stream may be off, or its region cut off. If another cluster has backups
    here, the imports may be that cluster's too.
    """
    if own_id is None:
        return set()
    is_shared = any(manifest.cluster_id != own_id and manifest.mode != IMPORT for _, manifest in backups)
    return {own_id} if is_shared else {own_id, *_cluster_ids(backups)}


def foreign(manifest: Manifest, cluster: str, here: Collection[str]) -> str:
    """Return why this cluster must not delete a backup, or "" if the cluster's retention rules apply to the backup."""
    if manifest.cluster != cluster:
        return f"it belongs to cluster {manifest.cluster}"
    return "" if manifest.cluster_id in here else f"it belongs to cluster {manifest.cluster_id}, which may still run"


def _outdated_segments(repository: Repository, settings: Settings, staying: list[Usable], own_id: str) -> tuple[str, ...]:
    """Return the segments of this cluster's own stream that no rule keeps. `retained` are the backups that are not deleted."""
    try:
        stream = repository.store.list(f"{repository.streams}{own_id}/")
    except UnknownFact:  # the IAM role of an earlier version may not list the stream, but backups must still be pruned
        return ()
    return keep.outdated(stream, repository.streams, settings.backup.stream_days, staying, own_id)


def restored(record: ClusterRecord) -> tuple[str, ...]:
    """Return the backups (prefix and name) that an intent or a restore in progress needs."""
    asked = (record.intent.source,) if record.intent else ()
    sources = (*asked, record.source) if record.state is GenerationState.RESTORING else asked
    return tuple(source_of(source).backup for source in sources if source)


def prune(repository: Repository, settings: Settings, planned: Plan, confirm: Callable[[], None], tell: Tell) -> None:
    """Delete the planned backups and segments. `renew_lease` raises if this node has lost the lease.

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
    """Return the names that have objects but no manifest, and no object younger than `INCOMPLETE_GRACE_SECONDS`."""
    written: dict[str, float] = {}
    for key, modified in objects.items():
        name = key.removeprefix(prefix)[:NAME_LENGTH]
        if is_name(name) and key.removeprefix(prefix + name) in OBJECTS:
            written[name] = max(written.get(name, 0.0), modified)
    return tuple(sorted(name for name, modified in written.items() if name not in names and date - modified > LEFT))
