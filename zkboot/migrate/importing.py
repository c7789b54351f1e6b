"""Makes a backup from the files of another ZooKeeper, of any version from 3.4 on.

A scratch server of this node's version loads the files, and writes the tree as a new snapshot. The backup holds this snapshot
alone, so nothing of an old format is left. Then a drill starts a server from the backup.

To zkboot, it is the backup of another cluster. So zkboot never restores it by itself, and
it never counts as this cluster's newest one.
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
from zkboot.model import Identity
from zkboot.record import store as records
from zkboot.restore import drill
from zkboot.settings.loading import Settings
from zkboot.upkeep import lease, making, prune
from zkboot.world import World


def bring(world: World, repository: Repository, settings: Settings, asked: Asked, tell: Tell) -> Manifest:
    """Make a backup from the files, and start a server from it. After an error or a signal, nothing is left of it.

    Raises Damaged, NoRoom, UnknownFact, ZkbootError.
    """
    me, began = world.metadata.me(), time.monotonic()
    with lease.held(world.store, settings.cluster, me.instance_id) as (held, _):
        if held.upload:
            repository.store.abort_unfinished(held.upload)
        with loading.loaded(settings, asked, tell) as found:
            listed, whose = repository.catalogue(), _foreign(world, settings, found.identity)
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
        except (drill.LostAcls, drill.DigestMismatch) as fault:  # the other ensemble had it, and a refusal repairs nothing
            tell(f"WARNING: {fault}")
        except BaseException:
            with suppress(UnknownFact):
                prune.delete(repository, name)
            raise
    return made


def _foreign(world: World, settings: Settings, identity: Identity | None) -> Identity:
    """The identity for the manifest: that of the data if another zkboot has made them, else a new one.

    Data of this cluster itself get a new one too: they may be old, and must not count as this cluster's newest backup.
    """
    found = records.read(world.store, settings.cluster)
    own = found[0].cluster_id if found else world.store.secret(settings.aws.witness)
    return identity if identity is not None and identity.cluster_id != own else Identity(uuid.uuid4().hex, 1)
