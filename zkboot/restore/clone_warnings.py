"""The warning before a cluster gets the data of a cluster with another name, as when staging gets production's data."""

from collections.abc import Iterable
from itertools import chain
from typing import BinaryIO

from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.history import past_znodes
from zkboot.settings.keys import Settings
from zkboot.stream.point_in_time import RestoreChain
from zkboot.zookeeper.file_formats.log_blocks import LogBlock
from zkboot.zookeeper.file_formats.transactions import SET_ACL, Acl, decode_effect
from zkboot.zookeeper.file_formats.znode_tree import read_snapshot_znodes

DATA_PERMISSION_BITS = 15  # in the permissions of an ACL: read, write, create and delete


def describe_clone_risks(repository: BackupRepository, settings: Settings, restore_chain: RestoreChain) -> str:
    """Return the warning about the other cluster's secrets, addresses and ACLs. Raises DamagedData, UnknownFact."""
    source_name = restore_chain.manifest.cluster
    text = (
        f"The znodes may hold secrets and addresses of {source_name}: applications of {settings.cluster} may then connect there"
    )
    if inaccessible := find_inaccessible_znodes(
        repository, settings.cluster, restore_chain.manifest, restore_chain.stream.read_blocks(restore_chain.spans)
    ):
        subject = f"{len(inaccessible):,} znodes, such as" if len(inaccessible) > 1 else "the znode"
        text += f". Clients of {settings.cluster} cannot read or change {subject} {min(inaccessible)!r}"
        text += f": the ACLs name certificates of {source_name}. Change them as the super user, see docs/acls.md"
    return text


def find_inaccessible_znodes(
    repository: BackupRepository, cluster: str, manifest: Manifest, stream_blocks: Iterable[LogBlock]
) -> set[str]:
    """Return the znodes on which some permission belongs only to certificates that `cluster` has not issued.

    The ACLs are those after the backup and `stream_blocks`.
    """
    inaccessible: set[str] = set()

    def check_acls(path: str, acls: Iterable[Acl]) -> None:
        foreign_permissions = 0  # of certificates that this cluster has not issued
        other_permissions = 0
        for acl in acls:
            if acl.scheme == "x509" and f"O={cluster}" not in acl.id.split(","):
                foreign_permissions |= acl.perms & DATA_PERMISSION_BITS
            else:
                other_permissions |= acl.perms & DATA_PERMISSION_BITS
        if foreign_permissions & ~other_permissions:
            inaccessible.add(path)
        else:
            inaccessible.discard(path)

    def load_snapshot(file: BinaryIO, name: str) -> None:
        for path, znode in read_snapshot_znodes(file, name, lambda path: True):
            check_acls(path, znode.acl)

    for block in chain(past_znodes.read_backup_blocks(repository, manifest, load_snapshot), stream_blocks):
        if inaccessible or b"x509" in block.data:
            writes = (record for record in block.iter_records() if record.changes_tree)
            for change in chain.from_iterable(decode_effect(record, "a log").changes for record in writes):
                if change.is_create or change.is_delete or change.kind == SET_ACL:
                    check_acls(change.path or "/", change.acls)
    return inaccessible
