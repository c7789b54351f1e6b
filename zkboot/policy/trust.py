"""The checks by which this node decides whether to trust a leader, and its own disk."""

from zkboot.model import ClusterIdentity, ClusterRecord, Configuration, Disk, DiskState, Unknown
from zkboot.policy.terms import majorities_intersect, server_id_of
from zkboot.zxids import counter_of, epoch_of


def leader_is_of_our_generation(
    leader_identity: ClusterIdentity | None, expected: ClusterIdentity | None, is_own_server: bool
) -> bool:
    """Whether a leader whose identity znode has `leader_identity` leads the expected generation.

    `is_own_server` says that the leader is this node's server, with a disk of that generation. A seed shows the former identity,
    or none, until it has proved its quorum. Until then only its own node trusts it.
    """
    return expected is not None and (
        leader_identity == expected
        or (is_own_server and (leader_identity is None or leader_identity.generation <= expected.generation))
    )


def leader_has_outdated_configuration(
    disk: Disk, expected: ClusterIdentity | None, leader_configuration: Configuration, leader_epoch: int
) -> bool:
    """Whether a leader uses an outdated configuration, because this disk has a newer committed configuration.

    A power cut can undo a reconfiguration on the leader's disk, and the leader then leads alone. The disk was read before the
    leader was asked, so a reconfiguration in between cannot look like that.

    A leader of a later epoch is not outdated if each majority of its voters shares a voter with each majority of the newer
    configuration. Its members then have all acknowledged writes, and this node returns to their configuration.
    """
    committed = disk.data.committed if disk.data is not None and disk.identity == expected else None
    if committed is None or leader_configuration.version >= committed.version:
        return False
    return leader_epoch <= epoch_of(committed.version) or not majorities_intersect(leader_configuration.voters, committed.voters)


def mark_damaged_if_foreign_disk(disk: Disk, record: ClusterRecord | None | Unknown, instance_id: str) -> Disk:
    """Return the disk, marked as damaged if it belongs to another server of the generation.

    That happens if an operator clones or attaches another server's volume. ZooKeeper would start as that server, and writes that
    this server has acknowledged could be missing.
    """
    if not isinstance(record, ClusterRecord) or disk.state is not DiskState.DATA or disk.server_id is None:
        return disk
    claimed_id = server_id_of(instance_id, record)
    if claimed_id in (None, disk.server_id) or disk.identity != ClusterIdentity(record.cluster_id, record.generation):
        return disk
    return disk._replace(state=DiskState.DAMAGED, why=f"it is server {disk.server_id}'s, and this node is server {claimed_id}")


def describe_files_deleted_while_serving(disk: Disk, served_zxid: int) -> str:
    """Return which files were deleted while the server ran, so that the disk lacks what was served, or "" if none is known.

    `served_zxid` is the last zxid that the server has served. A new leader has the first zxid of its epoch, which is no
    transaction. A server writes a snapshot before it serves, and a log with its first transaction. It never deletes the newest of
    either.
    """
    if disk.identity is None or not counter_of(served_zxid):
        return ""
    if disk.state is DiskState.EMPTY:
        return "all snapshots and logs were deleted while the server ran"
    if disk.state is DiskState.DATA and not disk.logged and disk.data is not None and disk.data.zxid < served_zxid:
        return "all transaction logs were deleted while the server ran"
    return ""
