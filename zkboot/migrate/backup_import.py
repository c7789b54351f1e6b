"""An import makes a backup from the files of another ZooKeeper, of any version from 3.4 on.

A scratch server of this node's version loads the files, and writes the tree as a new snapshot. The backup holds only that
snapshot, so nothing of an old format is left. Then a drill starts a server from the backup.

zkboot treats an import as the backup of another cluster. So zkboot never restores an import by itself, and an import never
counts as this cluster's newest backup.
"""

import time
import uuid
from contextlib import suppress

from zkboot import __version__
from zkboot.backup.log_messages import LogCallback
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import IMPORT_MODE, BackupRepository
from zkboot.errors import UnknownFact
from zkboot.migrate import snapshot_conversion
from zkboot.migrate.snapshot_conversion import ImportRequest
from zkboot.model import ClusterIdentity
from zkboot.record import store as records
from zkboot.restore import drill
from zkboot.settings.loading import Settings
from zkboot.settings.sasl_properties import get_managed_jaas_path
from zkboot.tls.sasl_users import read_user_passwords
from zkboot.upkeep import backup_creation, lease, prune
from zkboot.world import World
from zkboot.zookeeper.data.ttl_znodes import has_extended_types
from zkboot.zxids import epoch_of


def import_as_backup(
    world: World, repository: BackupRepository, settings: Settings, request: ImportRequest, log: LogCallback
) -> Manifest:
    """Make a backup from the files, and drill the backup. After an error or a signal, nothing is left of the backup.

    Raises DamagedData, NotEnoughDiskSpace, UnknownFact, ZkbootError.
    """
    me = world.metadata.get_instance_identity()
    started_at = time.monotonic()
    with lease.hold_lease(world.store, settings.cluster, me.instance_id) as (held_lease, _):
        if held_lease.last_upload_key:
            repository.store.abort_unfinished(held_lease.last_upload_key)
        with snapshot_conversion.convert_to_snapshot(settings, request, log, _read_sasl_users(world, settings, log)) as converted:
            backups = repository.list_backups()
            identity = _choose_foreign_identity(world, settings, converted.identity)
            name, written = backup_creation.upload_tarball(repository, settings, converted.file_set, backups, held_lease, log)
        manifest = Manifest(
            name=name,
            cluster=settings.cluster,
            cluster_id=identity.cluster_id,
            generation=identity.generation,
            server_id=0,
            instance_id=me.instance_id,
            mode=IMPORT_MODE,
            had_quorum=False,  # other servers of that ensemble may have newer data
            epoch=epoch_of(written.last),
            extended_types=has_extended_types(settings),
            seconds=round(time.monotonic() - started_at, 3),
            zkboot=__version__,
            zookeeper=backup_creation.detect_zookeeper_version(settings),
            **written._asdict(),
        )
        try:
            backup_creation.commit_manifest(repository, manifest, held_lease, lambda: None)
            drill.run_drill(repository, settings, manifest, me.instance_id, log)
        except (drill.LostAcls, drill.DigestMismatch) as fault:  # the source had this fault; a refusal repairs nothing
            log(f"WARNING: {fault}")
        except BaseException:
            with suppress(UnknownFact):
                prune.delete_backup(repository, name)
            raise
    return manifest


def _read_sasl_users(world: World, settings: Settings, log: LogCallback) -> set[str] | None:
    """Return the names in the SSM parameter, or None if the servers do not take their users from there, or it cannot be read."""
    if not get_managed_jaas_path(settings):
        return None
    try:
        return set(read_user_passwords(world.store, settings.cluster))
    except UnknownFact as error:
        log(f"WARNING: the SASL users in the ACLs are not checked: {error}")
        return None


def _choose_foreign_identity(world: World, settings: Settings, identity: ClusterIdentity | None) -> ClusterIdentity:
    """Return the identity for the manifest: the data's own identity if another zkboot cluster made the data, else a new identity.

    Data of this cluster itself gets a new identity too: the data may be old, and must not count as this cluster's newest backup.
    """
    stored = records.read_record(world.store, settings.cluster)
    own_cluster_id = stored[0].cluster_id if stored else world.store.get_secret(settings.aws.witness)
    return identity if identity is not None and identity.cluster_id != own_cluster_id else ClusterIdentity(uuid.uuid4().hex, 1)
