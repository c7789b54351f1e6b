"""This module finds the serving quorum: which addresses to query, which leader belongs to this cluster, and its members."""

from zkboot.loop.unknown_facts import learn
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
)
from zkboot.node_protocols import Peer
from zkboot.policy.terms import majority_of
from zkboot.policy.trust import leader_has_outdated_configuration, leader_is_of_our_generation
from zkboot.world import World
from zkboot.zookeeper.config.zoo_cfg import FOUR_LETTER_WHITELIST_LINE


def candidates(me: LocalNode, disk: Disk, record: ClusterRecord | None | Unknown, group: Group | Unknown) -> frozenset[str]:
    """Return every address at which a member may answer."""
    found = {me.address}
    if isinstance(record, ClusterRecord):
        found |= {c.address for c in record.members.values()}
    if isinstance(group, Group):
        found |= {i.address for i in group.instances.values() if i.lifecycle and i.state == "running" and i.address}
    if disk.data:
        for configuration in (disk.data.committed, disk.data.pending):
            if configuration:
                found |= {s.address for s in configuration.servers}
    return frozenset(found)


def of_terminated(me: LocalNode, record: ClusterRecord | None | Unknown, group: Group | Unknown) -> frozenset[str]:
    """Return the addresses that only terminated members have. AWS may give such an address to a new instance later."""
    if not isinstance(record, ClusterRecord) or isinstance(group, Unknown):
        return frozenset()
    ended = {i.id for i in group.instances.values() if i.state == "terminated"}
    claims = record.members.values()
    used = {me.address, *(c.address for c in claims if c.instance_id not in ended)}
    used |= {i.address for i in group.instances.values() if i.id not in ended}
    return frozenset(c.address for c in claims) - used


def find_quorum(
    world: World,
    me: LocalNode,
    disk: Disk,
    record: ClusterRecord | None | Unknown,
    peers: dict[str, Peer | None],
    stalled: str = "",
) -> tuple[Quorum | None | Unknown, ForeignLeader | None]:
    """Find the quorum of this cluster and generation, and a leader of another cluster that lists this node's server as a member.

    A leader at `stalled_address` commits nothing, so no time is spent on reading its configuration.
    """
    leaders = {
        a: p
        for a, p in peers.items()
        if p is not None and p.mode is Mode.LEADER and 1 + p.synced_followers >= majority_of(p.quorum_size)
    }
    expected = ClusterIdentity(record.cluster_id, record.generation) if isinstance(record, ClusterRecord) else disk.identity
    found: Quorum | None | Unknown = None
    foreign = None
    for address, leader in leaders.items():
        if leader.late:
            found = found or Unknown(f"the leader at {address} answers `mntr` too late: raise timing.ask_timeout if this lasts")
            continue
        if not leader.quorum_size:
            found = found or Unknown(
                f"the leader at {address} refuses `mntr`: write {FOUR_LETTER_WHITELIST_LINE} into its zoo.cfg, restart it"
            )
            continue
        if address == stalled:
            found = found or Unknown(f"the leader at {address} commits nothing")
            continue
        view = learn(lambda at=address: world.server.view(at))  # type: ignore[misc]
        if isinstance(view, Unknown):
            found = found or Unknown(f"the leader at {address} answers, but its configuration could not be read: {view.why}")
            continue
        if leader_is_of_our_generation(
            view.identity, expected, is_own_server=address == me.address and disk.identity == expected
        ):
            if leader_has_outdated_configuration(disk, expected, view.configuration, leader.epoch):
                continue
            if not isinstance(found, Quorum) or view.configuration.version > found.configuration.version:
                more = frozenset(s.address for s in view.configuration.servers) - peers.keys()
                everyone = {**peers, **(world.server.ask(more) if more else {})}
                found = assemble(address, everyone, view.configuration, view.identity == expected)
        elif view.identity is not None and expected is not None and view.identity.cluster_id != expected.cluster_id:
            own = view.configuration.find_server(disk.server_id) if disk.server_id is not None else None
            if own is not None and own.address == me.address:
                foreign = ForeignLeader(address, view.identity.cluster_id)
    return found, foreign


def assemble(leader: str, peers: dict[str, Peer | None], configuration: Configuration, proved: bool) -> Quorum | None:
    """Build the `Quorum` from the servers' answers. Return None if the leader is not in its own configuration."""
    serving = {a for a, p in peers.items() if p is not None and p.mode in SERVING_MODES}
    leading = next((s.id for s in configuration.servers if s.address == leader), None)
    leads = peers.get(leader)
    if leading is None or leads is None:
        return None  # a leader that is not in its own configuration is leaving
    return Quorum(
        leader=leading,
        epoch=leads.epoch,
        configuration=configuration,
        serving=frozenset(s.id for s in configuration.servers if s.address in serving),
        synced=frozenset(serving - {leader}),
        proved=proved,
        znodes=leads.znodes,
    )
