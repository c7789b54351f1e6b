"""Decides whose data a command reads, because one backup location can hold the backups of several clusters."""

from collections.abc import Iterator, Mapping

from zkboot.backup import moved_marker
from zkboot.backup.catalogue import Catalogue
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository, BackupWithManifest
from zkboot.errors import UnreadableObject
from zkboot.operator.preconditions import CommandRefused
from zkboot.record import store as records
from zkboot.restore.plans import RestoreRequest
from zkboot.settings.loading import Settings
from zkboot.stream import replay
from zkboot.stream.point_in_time import LATEST
from zkboot.text import escape_unprintable
from zkboot.world import World

NAME_CLUSTER_ADVICE = "to use only the later backups, add --of and the cluster's id, which `zkboot backups --json` shows"


def select_backup(
    repository: BackupRepository, listing: Catalogue, request: RestoreRequest, preferred_cluster_id: str | None, node_name: str
) -> BackupWithManifest:
    """Return the backup that the request names, or else the newest backup before its restore point.

    That backup is of the requested cluster, of the preferred cluster, or of the only cluster with backups. If several other
    clusters have backups, only the operator can choose. Raises CommandRefused.
    """
    if request.backup_name is not None:
        entry = listing.require_backup(request.backup_name)
        return entry, repository.read_manifest_or_mark_damaged(entry.name, node_name)
    restore_point = request.before or LATEST
    others: dict[str, list[BackupWithManifest]] = {}  # by cluster id, newest first
    candidates = repository.iter_undamaged_backups(listing, request.source_cluster_id, restore_point.may_be_after_backup)
    try:
        for entry, manifest in candidates:
            if restore_point.is_after_backup(entry, manifest):
                if manifest.cluster_id in (preferred_cluster_id, request.source_cluster_id):
                    return entry, manifest
                others.setdefault(manifest.cluster_id, []).append((entry, manifest))
    except UnreadableObject as error:
        if not others or preferred_cluster_id:  # the unreadable backup may be the wanted one
            raise
        raise error.with_way_around(NAME_CLUSTER_ADVICE) from error
    if not listing.entries:
        raise refuse_none_or_many_clusters(repository, {}, "")
    if len(others) != 1:
        cluster_clause = f" of cluster {request.source_cluster_id}" if request.source_cluster_id else ""
        time_clause = "" if restore_point == LATEST else " from before then"
        manifests = {cluster_id: [manifest for _, manifest in backups] for cluster_id, backups in others.items()}
        raise refuse_none_or_many_clusters(repository, manifests, cluster_clause + time_clause)
    return next(iter(others.values()))[0]


def decide_source_cluster_id(
    repository: BackupRepository, settings: Settings, request: RestoreRequest, selected: Manifest, own_cluster_id: str | None
) -> str:
    """Return the id of the cluster whose data is restored.

    Raises CommandRefused for another cluster, unless the request allows it.
    """
    if selected.cluster_id == own_cluster_id:
        return own_cluster_id
    if (
        own_cluster_id
        and not request.backup_name
        and not request.source_cluster_id
        and replay.list_stream(repository, own_cluster_id).adopted_backup_names
    ):
        return own_cluster_id  # this cluster has no backup of its own yet, and its stream continues an adopted backup
    if not request.allow_other_cluster:
        raise CommandRefused(describe_foreign_backup(selected, settings.cluster, own_cluster_id))
    return selected.cluster_id


def read_own_cluster_id(world: World, settings: Settings) -> str | None:
    """Return this cluster's id, from the cluster record or the cluster id marker; None if no cluster has existed here."""
    stored = records.read_record(world.store, settings.cluster)
    return stored[0].cluster_id if stored else world.store.get_secret(settings.aws.witness)


def find_default_cluster_id(world: World, repository: BackupRepository, settings: Settings) -> str:
    """Return the id of this cluster, or else of the only cluster with backups in the repository. Raises CommandRefused."""
    any_cluster = RestoreRequest(None, None, allow_other_cluster=True)
    return (
        read_own_cluster_id(world, settings)
        or select_backup(repository, repository.list_backups(), any_cluster, None, "")[1].cluster_id
    )


def find_only_cluster_id(repository: BackupRepository) -> str:
    """Return the id of the only cluster with backups in the repository. Raises CommandRefused if there are none or several."""
    try:
        writers = repository.manifests_by_cluster_id()
    except UnreadableObject as error:
        if not repository.manifests_by_cluster_id(stop_at_unreadable=True):
            raise
        raise error.with_way_around(NAME_CLUSTER_ADVICE) from error
    if len(writers) != 1:
        raise refuse_none_or_many_clusters(repository, writers, "")
    return next(iter(writers))


def refuse_none_or_many_clusters(
    repository: BackupRepository, backups: Mapping[str, list[Manifest]], filter_clause: str
) -> CommandRefused:
    """Return the refusal for a location with the backups of no cluster, or of several.

    `backups` has the backups of each cluster, newest first. `filter_clause` says which backups were looked for.
    """
    if not backups and not filter_clause:
        error = repository.no_backup_error()
        return CommandRefused(error.problem, error.next_step)
    if not backups:
        return CommandRefused(f"there is no backup under {repository.location.url}{filter_clause}", "zkboot backups lists them")
    return CommandRefused(
        f"{repository.location.url} has backups of {len(backups)} clusters, and it is not known which of them you mean: "
        f"nothing was done. Add {' or '.join(describe_cluster_choices(repository, backups))}"
    )


def describe_cluster_choices(repository: BackupRepository, backups: Mapping[str, list[Manifest]]) -> Iterator[str]:
    """Yield the `--of` flag for each cluster, with the facts that tell it from the others.

    Clusters without a moved marker come first, and among them the oldest.
    """
    markers = {cluster_id: moved_marker.read_marker(repository, cluster_id) for cluster_id in backups}

    def rank_cluster(cluster_id: str) -> tuple[bool, int, str]:
        oldest = backups[cluster_id][-1]
        return markers[cluster_id] is not None, oldest.epoch, oldest.name

    for cluster_id in sorted(backups, key=rank_cluster):
        newest = backups[cluster_id][0]
        oldest = backups[cluster_id][-1]
        maker = escape_unprintable(f"{newest.instance_id} in {newest.region}" if newest.region else newest.instance_id)
        facts = f"its newest backup is {newest.name}, made by {maker}; its oldest is {oldest.name}"
        if marker := markers[cluster_id]:
            facts = f"{marker}; {facts}"
        yield f"`--of {escape_unprintable(cluster_id)}` ({facts})"


def describe_foreign_backup(manifest: Manifest, cluster: str, own_cluster_id: str | None) -> str:
    """Return the message that another cluster's backup needs `--adopt-cluster-id`."""
    origin = f"backup {manifest.name} is of cluster {manifest.cluster} ({manifest.cluster_id})"
    if own_cluster_id is not None:
        return (
            f"{origin}, but this cluster is {own_cluster_id}: nothing was done. To restore its data here anyway, "
            "add --adopt-cluster-id"
        )
    return (
        f"{origin}, and no cluster {cluster} has existed here: nothing was done. To create it here from that backup, add "
        "--adopt-cluster-id. If the backup's ensemble still serves elsewhere, the two will have different data from then on"
    )
