"""The choice of the ensemble configuration with which a server starts."""

from typing import Protocol

from zkboot.errors import StaleState
from zkboot.model import ClusterRecord, Configuration, Decision, Role, Server, Unknown, majority_of
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import election_rank
from zkboot.zxids import make_zxid


class DecisionContext(Protocol):
    """A decision, and the view on which it was made."""

    @property
    def view(self) -> ClusterView: ...
    @property
    def decision(self) -> Decision: ...


def first_configuration_version(record: ClusterRecord) -> int:
    """Return the version of a generation's first configuration.

    The version is above all versions of earlier generations. It is 0 for the first generation.
    """
    return make_zxid(record.zk_epoch + 1, 0) if record.zk_epoch else 0


def with_self_as_observer(configuration: Configuration, own_server: Server) -> Configuration:
    """Return the configuration that a joining server starts with: the members, and the joining server as an observer.

    A former server with the same id or address is left out. A member that joins again keeps the ports of its entry.

    A server that looks for a leader takes over the first newer configuration that it receives, and then asks only those members.
    So the version is one below that of `configuration`. The server then accepts the current configuration from any serving
    member. It accepts no older configuration from other waiting servers, which could name members that are gone.
    """
    others = tuple(s for s in configuration.servers if s.id != own_server.id and s.address != own_server.address)
    own_entry = next((s for s in configuration.servers if s.id == own_server.id and s.address == own_server.address), own_server)
    return Configuration(max(configuration.version - 1, 0), (*others, own_entry._replace(role=Role.OBSERVER)))


def seed_only_configuration(context: DecisionContext, record: ClusterRecord) -> Configuration:
    """Return the configuration for a server that joins the seed. It contains only the seed."""
    for server_id, claim in record.members.items():
        if claim.instance_id == record.seed:
            return Configuration(first_configuration_version(record), (context.view.make_voter_entry(server_id, claim.address),))
    raise StaleState("waiting: the seed has no claim in the record yet")


def choose_replacement_configuration(context: DecisionContext, on_disk: Configuration) -> Configuration | None:
    """Return the configuration that replaces the committed configuration on this disk before a start, or None if that stays.

    `on_disk` is the committed configuration. It has no servers if the root disk was replaced.
    """
    # The quorum's configuration counts even if it is older: then no other member knows the newer one on this disk.
    chosen = (
        context.view.quorum.configuration if context.view.quorum is not None else choose_election_configuration(context, on_disk)
    )
    return chosen if chosen != on_disk else None


def choose_election_configuration(context: DecisionContext, on_disk: Configuration) -> Configuration:
    """Return the configuration with which this server takes part in an election, if no quorum is seen.

    The configuration on this disk can be outdated. If all other members were replaced meanwhile, the server would wait for the
    former members forever. And if a power cut undid the reconfiguration that added voters to a single voter, that voter would
    lead alone beside them.
    """
    committed_proposal = find_proposal_committed_by_peers(context.view)
    if committed_proposal is not None:
        return committed_proposal
    reported = newest_reported_configuration(context) or on_disk
    reported_is_better = reported.version > on_disk.version and (
        context.view.find_own_server_entry(reported) is not None or context.view.find_own_server_entry(on_disk) is None
    )
    chosen = reported if reported_is_better else on_disk
    if not chosen.servers:
        raise StaleState("waiting: it is not known yet with which servers this one elects a leader")
    return with_self_as_voter(context, chosen)


def find_proposal_committed_by_peers(view: ClusterView) -> Configuration | None:
    """Return the pending configuration on this disk if it may count as committed, or else None.

    It counts if this node is the only voter of the committed configuration, and enough other voters of the proposal have at
    least as much data. Together they are a majority of the proposal, so they have all acknowledged writes. Otherwise ZooKeeper
    may elect no leader: by its committed configuration, this server does not know a better candidate.
    """
    own_data = view.observation.disk.data
    if (
        view.record is None
        or not view.disk_is_of_current_generation
        or own_data is None
        or own_data.pending is None
        or own_data.committed is None
    ):
        return None
    if [v.id for v in own_data.committed.voters] != [view.own_server_id] or view.find_own_server_entry(own_data.pending) is None:
        return None
    peer_data = [
        view.data_by_instance[view.instance_id_of(v) or ""]
        for v in own_data.pending.voters
        if v.id != view.own_server_id and view.server_is_alive_with_known_data(v)
    ]
    up_to_date_voters = 1 + sum(election_rank(data) >= election_rank(own_data) for data in peer_data)
    return own_data.pending if up_to_date_voters >= majority_of(len(own_data.pending.voters)) else None


def with_self_as_voter(context: DecisionContext, configuration: Configuration) -> Configuration:
    """Return the configuration with this node as a voter, if a pending reconfiguration makes this node a voter.

    The proposal may have been committed before a power cut undid the commit on this disk. The other members then count this
    server's vote. As an observer it would vote for anybody, whatever data it has itself. And a server that is missing in its own
    configuration does not start. With one voter more, each majority still contains a former voter.
    """
    own_entry = context.view.find_own_server_entry(configuration)
    data = context.view.observation.disk.data
    if own_entry is not None and (
        own_entry.role is Role.PARTICIPANT or context.view.own_voter_entry is None or context.decision.aside
    ):
        return configuration
    assert context.view.own_server_id is not None
    voter_entry = context.view.own_voter_entry or context.view.make_voter_entry(
        context.view.own_server_id, context.view.observation.me.address
    )
    others = (s for s in configuration.servers if s.id != voter_entry.id and s.address != voter_entry.address)
    # Other members may know this server as an observer, and taking over their configuration would demote it again. So the
    # version stays. A server that was never a member must take theirs over (`with_self_as_observer`), so its version is lower.
    may_be_known_as_observer = own_entry is not None or data is None or data.committed is None
    version = configuration.version if may_be_known_as_observer else max(configuration.version - 1, 0)
    return Configuration(version, tuple(sorted((*others, voter_entry))))


def newest_reported_configuration(context: DecisionContext) -> Configuration | None:
    """Return the newest committed configuration that a member of this generation has reported.

    Return None if the record or the reports are unknown.
    """
    readable = context.view.record is not None and not isinstance(context.view.observation.reports, Unknown)
    return context.view.newest_committed_configuration if readable else None


def address_of_server(configuration: Configuration, server_id: int) -> str:
    server = configuration.find_server(server_id)
    assert server is not None
    return server.address
