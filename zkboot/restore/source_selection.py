"""Decides whose data a command reads, because one backup location can hold the backups of several clusters."""

from collections.abc import Iterator, Mapping

from zkboot.backup import moved_marker
from zkboot.backup.catalogue import Catalogue
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository, BackupWithManifest
from zkboot.operator.preconditions import Refused
from zkboot.record import store as records
from zkboot.restore.plans import Asked
from zkboot.settings.loading import Settings
from zkboot.stream import replay
from zkboot.stream.point_in_time import END
from zkboot.text import readable
from zkboot.world import World


def pick(repository: BackupRepository, listed: Catalogue, asked: Asked, own: str | None, by: str) -> BackupWithManifest:
    """Return the backup that the request names, or else the newest backup before its restore point.

    That backup is of the requested cluster, of the preferred cluster, or of the only cluster with backups. If several other
    clusters have backups, only the operator can choose. Raises Refused.
    """
    if asked.name is not None:
        entry = listed.require_backup(asked.name)
        return entry, repository.read_manifest_or_mark_damaged(entry.name, by)
    point = asked.before or END
    others: dict[str, list[BackupWithManifest]] = {}  # by cluster id, newest first
    for entry, manifest in repository.iter_undamaged_backups(listed, asked.of, point.may_follow):
        if point.follows(entry, manifest):
            if manifest.cluster_id in (own, asked.of):
                return entry, manifest
            others.setdefault(manifest.cluster_id, []).append((entry, manifest))
    if not listed.entries:
        raise not_one(repository, {}, "")
    if len(others) != 1:
        cluster_clause = f" of cluster {asked.of}" if asked.of else ""
        time_clause = "" if point == END else " from before then"
        manifests = {cluster_id: [manifest for _, manifest in backups] for cluster_id, backups in others.items()}
        raise not_one(repository, manifests, cluster_clause + time_clause)
    return next(iter(others.values()))[0]


def cluster_of(repository: BackupRepository, settings: Settings, asked: Asked, picked: Manifest, own: str | None) -> str:
    """Return the id of the cluster whose data is restored. Raises Refused for another cluster, unless the request allows it."""
    if picked.cluster_id == own:
        return own
    if own and not asked.name and not asked.of and replay.stream_of(repository, own).adopted:
        return own  # this cluster has no backup of its own yet, and its stream continues an adopted backup
    if not asked.adopt:
        raise Refused(foreign(picked, settings.cluster, own))
    return picked.cluster_id


def own_id(world: World, settings: Settings) -> str | None:
    """Return this cluster's id, from the cluster record or the cluster id marker; None if no cluster has existed here."""
    stored = records.read(world.store, settings.cluster)
    return stored[0].cluster_id if stored else world.store.secret(settings.aws.witness)


def whose(world: World, repository: BackupRepository, settings: Settings) -> str:
    """Return the id of this cluster, or else of the only cluster with backups in the repository. Raises Refused."""
    anyones = Asked(None, None, adopt=True)
    return own_id(world, settings) or pick(repository, repository.list_backups(), anyones, None, "")[1].cluster_id


def only_writer(repository: BackupRepository) -> str:
    """Return the id of the only cluster with backups in the repository. Raises Refused if there are none or several."""
    writers = repository.manifests_by_cluster_id()
    if len(writers) != 1:
        raise not_one(repository, writers, "")
    return next(iter(writers))


def not_one(repository: BackupRepository, backups: Mapping[str, list[Manifest]], when: str) -> Refused:
    """Return the refusal for a location with the backups of no cluster, or of several.

    `backups` has the backups of each cluster, newest first. `filter_clause` says which backups were looked for.
    """
    if not backups and not when:
        error = repository.no_backup_error()
        return Refused(error.problem, error.next_step)
    if not backups:
        return Refused(f"there is no backup under {repository.location.url}{when}", "zkboot backups lists them")
    return Refused(
        f"{repository.location.url} has backups of {len(backups)} clusters, and it is not known which of them you mean: "
        f"nothing was done. Add {' or '.join(to_choose_from(repository, backups))}"
    )


def to_choose_from(repository: BackupRepository, backups: Mapping[str, list[Manifest]]) -> Iterator[str]:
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
        maker = readable(f"{newest.instance_id} in {newest.region}" if newest.region else newest.instance_id)
        facts = f"its newest backup is {newest.name}, made by {maker}; its oldest is {oldest.name}"
        if marker := markers[cluster_id]:
            facts = f"{marker}; {facts}"
        yield f"`--of {readable(cluster_id)}` ({facts})"


def foreign(manifest: Manifest, cluster: str, own: str | None) -> str:
    """Return the message that another cluster's backup needs `--adopt-cluster-id`."""
    of = f"backup {manifest.name} is of cluster {manifest.cluster} ({manifest.cluster_id})"
    if own is not None:
        return f"{of}, but this cluster is {own}: nothing was done. To restore its data here anyway, add --adopt-cluster-id"
    return (
        f"{of}, and no cluster {cluster} has existed here: nothing was done. To create it here from that backup, add "
        "--adopt-cluster-id. If the backup's ensemble still serves elsewhere, the two will have different data from then on"
    )
