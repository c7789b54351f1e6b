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
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import IMPORT, Repository
from zkboot.backup.sequence import extended_types
from zkboot.backup.verify import Tell
from zkboot.errors import UnknownFact
from zkboot.migrate import loading
from zkboot.migrate.loading import Asked
from zkboot.model import ClusterIdentity
from zkboot.record import store as records
from zkboot.restore import drill
from zkboot.settings.loading import Settings
from zkboot.upkeep import lease, making, prune
from zkboot.world import World


def bring(world: World, repository: Repository, settings: Settings, asked: Asked, tell: Tell) -> Manifest:
    """Make a backup from the files, and drill the backup. After an error or a signal, nothing is left of the backup.

    Raises Damaged, NoRoom, UnknownFact, ZkbootError.
    """
    me = world.metadata.me()
    began = time.monotonic()
    with lease.held(world.store, settings.cluster, me.instance_id) as (held, _):
        if held.upload:
            repository.store.abort_unfinished(held.upload)
        with loading.loaded(settings, asked, tell) as found:
            listed = repository.catalogue()
            whose = _foreign(world, settings, found.identity)
            name, written = making.upload(repository, settings, found.survey, listed, held, tell)
        made = Manifest(
            name=name,
            cluster=settings.cluster,
            cluster_id=whose.cluster_id,
            generation=whose.generation,
            server_id=0,
            instance_id=me.instance_id,
            mode=IMPORT,
            had_quorum=False,  # other servers of that ensemble may have newer data
            epoch=written.last >> 32,
            extended_types=extended_types(settings),
            seconds=round(time.monotonic() - began, 3),
            zkboot=__version__,
            zookeeper=making.zookeeper_version(settings),
            **written._asdict(),
        )
        try:
            making.finish(repository, made, held, lambda: None)
            drill.drill(repository, settings, made, me.instance_id, tell)
        except (drill.LostAcls, drill.DigestMismatch) as fault:  # the source had this fault; a refusal repairs nothing
            tell(f"WARNING: {fault}")
        except BaseException:
            with suppress(UnknownFact):
                prune.delete(repository, name)
            raise
    return made


def _foreign(world: World, settings: Settings, identity: ClusterIdentity | None) -> ClusterIdentity:
    """Return the identity for the manifest: the data's own identity if another zkboot cluster made the data, else a new identity.

    Data of this cluster itself gets a new identity too: the data may be old, and must not count as this cluster's newest backup.
    """
    found = records.read(world.store, settings.cluster)
    own = found[0].cluster_id if found else world.store.secret(settings.aws.witness)
    return identity if identity is not None and identity.cluster_id != own else ClusterIdentity(uuid.uuid4().hex, 1)
