"""Finds backups that an earlier cluster has left in the buckets. No empty cluster is created over such backups."""

from zkboot.aws import backup_locations
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact
from zkboot.restore import active_cluster
from zkboot.restore.source_selection import describe_cluster_choices
from zkboot.settings.keys import Settings
from zkboot.stream.buckets import BackupBuckets
from zkboot.text import escape_unprintable, quote_for_shell


def describe_leftover_backups(buckets: BackupBuckets, settings: Settings) -> str:
    """Return the words that name the leftover backups; "" if there are none. Raises UnknownFact."""
    in_primary = _describe_leftovers_in_bucket(buckets.primary, settings)
    try:
        in_copy = _describe_leftovers_in_bucket(buckets.copy, settings) if buckets.copy else ""
    except UnknownFact:
        if not in_primary:
            raise
        return in_primary
    return " and ".join(filter(None, (in_primary, in_copy)))


def _describe_leftovers_in_bucket(repository: BackupRepository, settings: Settings) -> str:
    if repository.store.list(repository.prefix).objects:
        return f"backup data under {repository.location}"
    if backup_locations.has_object_versions(settings, repository.location):
        return f"a deleted backup under {repository.location}"
    return ""


def suggest_restore_command(buckets: BackupBuckets, settings: Settings) -> str:
    """Return the command that restores the active cluster's leftover backups; "" if there are none. Raises ZkbootError.

    If several clusters may be the active one, the text has each `--of`, with the facts that tell the clusters apart.
    """
    commands = []
    named_ids: set[str] = set()
    for repository in buckets.repositories:
        flag = "--adopt-cluster-id" if repository is buckets.primary else f"--from {repository.location}"
        candidates = {
            cluster_id: manifests
            for cluster_id, manifests in repository.manifests_by_cluster_id().items()
            if cluster_id not in named_ids
            and not any(active_cluster.is_stated_inactive(other, cluster_id) for other in {repository, buckets.repositories[-1]})
        }
        named_ids |= candidates.keys()
        if len(candidates) > 1:
            commands.append(f"`zkboot restore {flag}` with {' or '.join(describe_cluster_choices(repository, candidates))}")
        elif candidates:
            ((cluster_id, (newest, *_)),) = candidates.items()
            origin = f", for the data of the cluster in {newest.region}" if newest.region else ""
            commands.append(escape_unprintable(f"`zkboot restore {flag} --of {quote_for_shell(cluster_id)}`{origin}"))
    return ", or ".join(commands) or _suggest_restore_of_other_backups(buckets, settings)


def _suggest_restore_of_other_backups(buckets: BackupBuckets, settings: Settings) -> str:
    """Return the command for backups that are imported, of inactive clusters, or deleted."""
    for repository in buckets.repositories:
        if repository.list_backups().entries:
            return "" if repository is buckets.primary else f"`zkboot restore --from {repository.location}`"
    for repository in buckets.repositories:
        if backup_locations.has_object_versions(settings, repository.location):
            return f"`zkboot restore --from {repository.location} --as-of TIME`, with a time before the deletion"
    return ""
