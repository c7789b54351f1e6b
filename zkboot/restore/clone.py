"""The warning before a cluster gets the data of a cluster with another name, as when staging gets production's data."""

from collections.abc import Iterable
from itertools import chain
from typing import BinaryIO

from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.restore import moment
from zkboot.settings.keys import Settings
from zkboot.stream.point_in_time import Moment
from zkboot.zookeeper.file_formats.log_blocks import LogBlock
from zkboot.zookeeper.file_formats.transactions import SET_ACL, Acl, decode_effect
from zkboot.zookeeper.file_formats.znode_tree import read_snapshot_znodes

USE = 15  # in the permissions of an ACL: read, write, create and delete


def warning(repository: BackupRepository, settings: Settings, state: Moment) -> str:
    """Return the warning about the other cluster's secrets, addresses and ACLs. Raises Damaged, UnknownFact."""
    theirs = state.manifest.cluster
    text = f"The znodes may hold secrets and addresses of {theirs}: applications of {settings.cluster} may then connect there"
    if closed := closed_znodes(repository, settings.cluster, state.manifest, state.stream.blocks(state.parts)):
        which = f"{len(closed):,} znodes, such as" if len(closed) > 1 else "the znode"
        text += f". Clients of {settings.cluster} cannot read or change {which} {min(closed)!r}"
        text += f": the ACLs name certificates of {theirs}. Change them as the super user, see docs/security.md"
    return text


def closed_znodes(repository: BackupRepository, cluster: str, manifest: Manifest, stream: Iterable[LogBlock]) -> set[str]:
    """Return the znodes on which some permission belongs only to certificates that `cluster` has not issued.

    The ACLs are those after the backup and `stream_blocks`.
    """
    closed: set[str] = set()

    def note(path: str, acls: Iterable[Acl]) -> None:
        foreign_permissions = 0  # of certificates that this cluster has not issued
        other_permissions = 0
        for acl in acls:
            if acl.scheme == "x509" and f"O={cluster}" not in acl.id.split(","):
                foreign_permissions |= acl.perms & USE
            else:
                other_permissions |= acl.perms & USE
        if foreign_permissions & ~other_permissions:
            closed.add(path)
        else:
            closed.discard(path)

    def load(file: BinaryIO, name: str) -> None:
        for path, znode in read_snapshot_znodes(file, name, lambda path: True):
            note(path, znode.acl)

    for block in chain(moment.of_backup(repository, manifest, load), stream):
        if closed or b"x509" in block.data:
            writes = (record for record in block.iter_records() if record.changes_tree)
            for change in chain.from_iterable(decode_effect(record, "a log").changes for record in writes):
                if change.is_create or change.is_delete or change.kind == SET_ACL:
                    note(change.path or "/", change.acls)
    return closed
