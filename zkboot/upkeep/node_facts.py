"""A backup needs these facts about its node: to which cluster the data belongs, and whether the ensemble has a quorum."""

from typing import NamedTuple

from zkboot import files
from zkboot.backup.log_messages import LogCallback
from zkboot.errors import UnknownFact
from zkboot.loop import quorum_discovery
from zkboot.loop.lost_acls import read_lost_acls
from zkboot.loop.server_health import try_health_probe
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import ClusterIdentity, ClusterRecord, Configuration, Disk, DiskData, DiskState, LocalNode, Quorum, Unknown
from zkboot.model.acls import LostAcls
from zkboot.policy.lost_acls import another_member_may_have_acls, describe_lost_acls
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.world import World
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.data import folder_contents
from zkboot.zookeeper.data.generation_file import GenerationFile
from zkboot.zxids import counter_of


class NodeFacts(NamedTuple):
    """The facts about this node at the start of a backup.

    `quorum` is None if no quorum was found. `required_zxid` is the zxid that the backup must reach. A sole voter is a quorum by
    itself, even if its server is stopped: it is the last node of a group whose desired capacity is 0.
    """

    me: LocalNode
    identity: ClusterIdentity
    server_id: int | None
    quorum: Quorum | None
    required_zxid: int
    is_sole_voter: bool
    due_by_volume: bool = False  # the backup is due only because the stream has grown long
    is_last_resort: bool = False  # every other member has had its turn to make this backup
    leader_instance_id: str = ""  # by the cluster record, for messages

    @property
    def has_all_acknowledged_writes(self) -> bool:
        """Whether a backup that reaches `required_zxid` holds all acknowledged writes. If not, other nodes may have more."""
        return self.quorum is not None or self.is_sole_voter

    @property
    def is_leader(self) -> bool:
        return self.quorum is not None and self.quorum.leader == self.server_id

    @property
    def leader_backup_advice(self) -> str:
        instance = self.leader_instance_id or "ID"
        return f"the leader makes a backup in any case: run `zkboot backup` on it, or choose it with `--instance {instance}`"


def read_node_facts(world: World, settings: Settings) -> NodeFacts:
    """Collect the facts about this node. Raises UnknownFact if the node has no data of the cluster in the cluster record."""
    me = world.metadata.get_instance_identity()
    with files.os_errors_as_unknown_fact():
        generation = GenerationFile.read(settings.node.data_dir)
        committed = dynamic_config.read_committed(settings.node.conf_dir)
    if generation is None:
        raise UnknownFact(f"{settings.node.data_dir} holds no data of a cluster: there is nothing to back up")
    recorded = records.read_record(world.store, settings.cluster)
    record = recorded[0] if recorded else None
    disk = Disk(
        DiskState.DATA,
        identity=generation.identity,
        server_id=generation.server_id,
        data=DiskData(0, 0, folder_contents.EMPTY_DATABASE_ZXID, committed),
    )
    peers = world.server.query_stats(quorum_discovery.candidate_addresses(me, disk, record, Unknown("not asked")))
    observed_quorum, _ = quorum_discovery.find_quorum(world, me, disk, record, peers)
    if record is not None and not data_belongs_to_cluster(generation.identity, record, observed_quorum):
        raise UnknownFact(
            f"this node's data is of {generation.identity}, the cluster is in generation {record.generation}: no backup is made"
        )
    quorum = observed_quorum if isinstance(observed_quorum, Quorum) else None
    required_zxid = highest_applied_zxid(world, quorum) if quorum is not None else folder_contents.EMPTY_DATABASE_ZXID
    sole_voter = is_sole_voter(generation.identity, generation.server_id, record, committed)
    leader = record.members.get(quorum.leader) if record and quorum else None
    facts = NodeFacts(me, generation.identity, generation.server_id, quorum, required_zxid, sole_voter)
    return facts._replace(leader_instance_id=leader.instance_id) if leader else facts


def require_no_divergence(world: World, node: NodeFacts) -> None:
    """Raise UnknownFact if this server's tree provably differs from the leader's, so that another member makes the backup.

    The leader never differs from itself, so there is always a member that makes the backup.
    """
    own_server = node.quorum.configuration.find_server(node.server_id) if node.quorum and node.server_id else None
    if node.quorum is None or own_server is None:
        return
    probe = try_health_probe(world, own_server.address)
    if probe is not None and probe.differs:
        raise UnknownFact(
            f"this node leaves the backup to another member: the tree of server {own_server.id} differs from that of the leader, "
            f"server {node.quorum.leader}",
            f"see docs/diverged-data.md; {node.leader_backup_advice}",
        )


def require_no_better_acls_elsewhere(world: World, node: NodeFacts, log: LogCallback) -> None:
    """Raise UnknownFact if this node has lost ACLs that another member may have, so that the other member makes the backup.

    Each member may lack other ACLs, and any backup is better than none. So the last member in turn only logs a warning.
    """
    lost = read_or_unknown(lambda: read_lost_acls(world, node.quorum))
    may_defer = node.quorum is not None and bool(node.quorum.serving - {node.server_id}) and not node.is_last_resort
    if isinstance(lost, Unknown) and may_defer:
        raise UnknownFact(f"it is unknown whether this node has all ACLs: {lost.why}", node.leader_backup_advice)
    if isinstance(lost, Unknown):
        log(f"WARNING: it is unknown whether this backup has all ACLs: {lost.why}")
    if not isinstance(lost, LostAcls) or not lost.paths:
        return
    if may_defer and another_member_may_have_acls(lost, node.server_id):
        problem = f"this node leaves the backup to another member: {describe_lost_acls(lost.paths)}"
        raise UnknownFact(problem, f"try a member for which `zkboot status` has no such warning; {node.leader_backup_advice}")
    log(f"WARNING: this backup may lack ACLs: {describe_lost_acls(lost.paths)}")


def is_sole_voter(
    identity: ClusterIdentity, server_id: int | None, record: ClusterRecord | None, committed: Configuration | None
) -> bool:
    """Whether this server is the only voter of the last generation.

    Then no write is acknowledged without this server, and no other configuration can be committed without it.
    """
    if record is None or committed is None or identity != ClusterIdentity(record.cluster_id, record.generation):
        return False
    return server_id is not None and [voter.id for voter in committed.voters] == [server_id]


def data_belongs_to_cluster(identity: ClusterIdentity, record: ClusterRecord, quorum: Quorum | None | Unknown) -> bool:
    """Whether the data belongs to the record's cluster and generation.

    If there is no quorum, data of an earlier generation counts, too: it may be the last data that exists, and an operator may
    need it.
    """
    generations_behind = record.generation - identity.generation
    return identity.cluster_id == record.cluster_id and (generations_behind == 0 or (generations_behind > 0 and quorum is None))


def highest_applied_zxid(world: World, quorum: Quorum) -> int:
    """Return the highest zxid that a serving member has applied. No write that was acknowledged before has a higher zxid.

    If there was no write in the leader's epoch, the leader's zxid is only the epoch, with the counter 0. Then -1 is returned,
    because the members that serve with this leader have all earlier writes.
    """
    peers = world.server.query_stats(frozenset(server.address for server in quorum.configuration.servers))
    highest = max((peer.zxid for peer in peers.values() if peer is not None), default=folder_contents.EMPTY_DATABASE_ZXID)
    return highest if counter_of(highest) else folder_contents.EMPTY_DATABASE_ZXID


def read_disk_identity(settings: Settings) -> ClusterIdentity | None:
    """Return the cluster id and generation of this node's data, or None if the node has no data. Raises UnknownFact."""
    with files.os_errors_as_unknown_fact():
        generation = GenerationFile.read(settings.node.data_dir)
    return generation.identity if generation else None
