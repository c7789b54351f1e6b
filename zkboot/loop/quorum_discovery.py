"""This module finds the serving quorum: which addresses to query, which leader belongs to this cluster, and its members."""

from functools import partial

from zkboot.errors import NoSession
from zkboot.loop.server_health import try_health_probe
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import (
    SERVING_MODES,
    ClusterIdentity,
    ClusterRecord,
    Configuration,
    Disk,
    ForeignLeader,
    Group,
    LocalNode,
    Mode,
    Quorum,
    Unknown,
    majority_of,
)
from zkboot.node_protocols import ConfigurationAndIdentity, ServerStats
from zkboot.policy.trust import leader_has_outdated_configuration, leader_is_of_our_generation
from zkboot.world import World
from zkboot.zookeeper.config.zoo_cfg import FOUR_LETTER_WHITELIST_LINE
from zkboot.zxids import epoch_of


def candidate_addresses(
    me: LocalNode, disk: Disk, record: ClusterRecord | None | Unknown, group: Group | Unknown
) -> frozenset[str]:
    """Return every address at which a member may answer."""
    addresses = {me.address}
    if isinstance(record, ClusterRecord):
        addresses |= {claim.address for claim in record.members.values()}
    if isinstance(group, Group):
        addresses |= {
            instance.address
            for instance in group.instances.values()
            if instance.lifecycle and instance.state == "running" and instance.address
        }
    if disk.data:
        for configuration in (disk.data.committed, disk.data.pending):
            if configuration:
                addresses |= {server.address for server in configuration.servers}
    return frozenset(addresses)


def addresses_of_terminated_members(
    me: LocalNode, record: ClusterRecord | None | Unknown, group: Group | Unknown
) -> frozenset[str]:
    """Return the addresses that only terminated members have. AWS may give such an address to a new instance later."""
    if not isinstance(record, ClusterRecord) or isinstance(group, Unknown):
        return frozenset()
    terminated_ids = {instance.id for instance in group.instances.values() if instance.state == "terminated"}
    claims = record.members.values()
    used_addresses = {me.address, *(claim.address for claim in claims if claim.instance_id not in terminated_ids)}
    used_addresses |= {instance.address for instance in group.instances.values() if instance.id not in terminated_ids}
    return frozenset(claim.address for claim in claims) - used_addresses


def find_quorum(
    world: World,
    me: LocalNode,
    disk: Disk,
    record: ClusterRecord | None | Unknown,
    server_stats: dict[str, ServerStats | None],
    stalled_address: str = "",
) -> tuple[Quorum | None | Unknown, ForeignLeader | None]:
    """Find the quorum of this cluster and generation, and a leader of another cluster that lists this node's server as a member.

    A leader at `stalled_address` commits nothing, so no time is spent on reading its configuration.
    """
    leaders = {
        address: stats
        for address, stats in server_stats.items()
        if stats is not None and stats.mode is Mode.LEADER and 1 + stats.synced_followers >= majority_of(stats.quorum_size)
    }
    expected_identity = (
        ClusterIdentity(record.cluster_id, record.generation) if isinstance(record, ClusterRecord) else disk.identity
    )
    quorum: Quorum | None | Unknown = None
    foreign = None
    for address, leader in leaders.items():
        if leader.mntr_timed_out:
            quorum = quorum or Unknown(f"the leader at {address} answers `mntr` too late: raise timing.ask_timeout if this lasts")
            continue
        if not leader.quorum_size:
            quorum = quorum or Unknown(
                f"the leader at {address} refuses `mntr`: write {FOUR_LETTER_WHITELIST_LINE} into its zoo.cfg, restart it"
            )
            continue
        if address == stalled_address:
            quorum = quorum or Unknown(f"the leader at {address} commits nothing")
            continue
        leader_state = read_or_unknown(partial(read_leader_state, world, address, leader.epoch, server_stats))
        if isinstance(leader_state, Unknown):
            quorum = quorum or Unknown(
                f"the leader at {address} answers, but its configuration could not be read: {leader_state.why}"
            )
            continue
        if leader_is_of_our_generation(
            leader_state.identity, expected_identity, is_own_server=address == me.address and disk.identity == expected_identity
        ):
            if leader_has_outdated_configuration(disk, expected_identity, leader_state.configuration, leader.epoch):
                continue
            if not isinstance(quorum, Quorum) or leader_state.configuration.version > quorum.configuration.version:
                unqueried = frozenset(server.address for server in leader_state.configuration.servers) - server_stats.keys()
                all_stats = {**server_stats, **(world.server.query_stats(unqueried) if unqueried else {})}
                quorum = build_quorum(address, all_stats, leader_state.configuration, leader_state.identity == expected_identity)
        elif (
            leader_state.identity is not None
            and expected_identity is not None
            and leader_state.identity.cluster_id != expected_identity.cluster_id
        ):
            own_server = leader_state.configuration.find_server(disk.server_id) if disk.server_id is not None else None
            if own_server is not None and own_server.address == me.address:
                foreign = ForeignLeader(address, leader_state.identity.cluster_id)
    return quorum, foreign


def read_leader_state(
    world: World, leader_address: str, epoch: int, server_stats: dict[str, ServerStats | None]
) -> ConfigurationAndIdentity:
    """Read the leader's configuration and identity znode. Raises UnknownFact.

    A leader with a bad setting may refuse all sessions, and still commit the writes of the other servers' clients. A server that
    has just got a write committed in this leader's epoch then stands in for the leader. Otherwise no member could join or leave.
    """
    try:
        return world.server.read_configuration_and_identity(leader_address)
    except NoSession:
        if try_health_probe(world, leader_address) is not None:
            raise  # the leader refuses nobody, but is stuck or slow
        for address, stats in sorted(server_stats.items()):
            probe = try_health_probe(world, address) if stats and stats.mode in (Mode.FOLLOWER, Mode.OBSERVER) else None
            if probe is not None and probe.seconds is not None and epoch_of(probe.zxid) == epoch:
                return world.server.read_configuration_and_identity(address)
        raise


def build_quorum(
    leader_address: str, server_stats: dict[str, ServerStats | None], configuration: Configuration, proved: bool
) -> Quorum | None:
    """Build the `Quorum` from the servers' answers. Return None if the leader is not in its own configuration."""
    serving_addresses = {address for address, stats in server_stats.items() if stats is not None and stats.mode in SERVING_MODES}
    leader_id = next((server.id for server in configuration.servers if server.address == leader_address), None)
    leader_stats = server_stats.get(leader_address)
    if leader_id is None or leader_stats is None:
        return None  # a leader that is not in its own configuration is leaving
    return Quorum(
        leader=leader_id,
        epoch=leader_stats.epoch,
        configuration=configuration,
        serving=frozenset(server.id for server in configuration.servers if server.address in serving_addresses),
        synced=frozenset(serving_addresses - {leader_address}),
        proved=proved,
        znodes=leader_stats.znode_count,
    )
