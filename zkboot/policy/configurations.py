"""The choice of the ensemble configuration with which a server starts."""

from typing import Protocol

from zkboot.errors import Stale
from zkboot.model import Configuration, Decision, Record, Role, Server, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import majority, rank


class Decided(Protocol):
    """A decision, and the view on which it was made."""

    @property
    def view(self) -> ClusterView: ...
    @property
    def decision(self) -> Decision: ...


def first_version(record: Record) -> int:
    """Return the version of a generation's first configuration.

    The version is above all versions of earlier generations. It is 0 for the first generation.
    """
    return (record.zk_epoch + 1) << 32 if record.zk_epoch else 0


def with_me_as_observer(known: Configuration, me: Server) -> Configuration:
    """Return the configuration that a joining server starts with: the members, and the joining server as an observer.

    A former server with the same id or address is left out. A member that joins again keeps the ports of its entry.

    A server that looks for a leader takes over the first newer configuration that it receives, and then asks only those members.
    So the version is one below that of `configuration`. The server then accepts the current configuration from any serving
    member. It accepts no older configuration from other waiting servers, which could name members that are gone.
    """
    others = tuple(s for s in known.servers if s.id != me.id and s.address != me.address)
    mine = next((s for s in known.servers if s.id == me.id and s.address == me.address), me)
    return Configuration(max(known.version - 1, 0), (*others, mine._replace(role=Role.OBSERVER)))


def configuration_of_seed(a: Decided, record: Record) -> Configuration:
    """Return the configuration for a server that joins the seed. It contains only the seed."""
    for server_id, claim in record.members.items():
        if claim.instance_id == record.seed:
            return Configuration(first_version(record), (a.view.line(server_id, claim.address),))
    raise Stale("waiting: the seed has no claim in the record yet")


def configuration_to_take_over(a: Decided, own: Configuration) -> Configuration | None:
    """Return the configuration that replaces the committed configuration on this disk before a start, or None if that stays.

    `on_disk` is the committed configuration. It has no servers if the root disk was replaced.
    """
    # The quorum's configuration counts even if it is older: then no other member knows the newer one on this disk.
    found = a.view.quorum.configuration if a.view.quorum is not None else to_elect(a, own)
    return found if found != own else None


def to_elect(a: Decided, own: Configuration) -> Configuration:
    """Return the configuration with which this server takes part in an election, if no quorum is seen.

    The configuration on this disk can be outdated. If all other members were replaced meanwhile, the server would wait for the
    former members forever. And if a power cut undid the reconfiguration that added voters to a single voter, that voter would
    lead alone beside them.
    """
    lost_successor = committed_without_me(a.view)
    if lost_successor is not None:
        return lost_successor
    told = newest_reported(a) or own
    newer = told.version > own.version and (a.view.is_own(told) is not None or a.view.is_own(own) is None)
    known = told if newer else own
    if not known.servers:
        raise Stale("waiting: it is not known yet with which servers this one elects a leader")
    return with_my_vote(a, known)


def committed_without_me(w: ClusterView) -> Configuration | None:
    """Return the pending configuration on this disk if it may count as committed, or else None.

    It counts if this node is the only voter of the committed configuration, and enough other voters of the proposal have at
    least as much data. Together they are a majority of the proposal, so they have all acknowledged writes. Otherwise ZooKeeper
    may elect no leader: by its committed configuration, this server does not know a better candidate.
    """
    mine = w.seen.disk.data
    if w.record is None or not w.of_generation or mine is None or mine.pending is None or mine.committed is None:
        return None
    if [v.id for v in mine.committed.voters] != [w.own_id] or w.is_own(mine.pending) is None:
        return None
    others = [w.contents[w.instance_of(v) or ""] for v in mine.pending.voters if v.id != w.own_id and w.data_is_known(v)]
    as_much = 1 + sum(rank(data) >= rank(mine) for data in others)
    return mine.pending if as_much >= majority(len(mine.pending.voters)) else None


def with_my_vote(a: Decided, known: Configuration) -> Configuration:
    """Return the configuration with this node as a voter, if a pending reconfiguration makes this node a voter.

    The proposal may have been committed before a power cut undid the commit on this disk. The other members then count this
    server's vote. As an observer it would vote for anybody, whatever data it has itself. And a server that is missing in its own
    configuration does not start. With one voter more, each majority still contains a former voter.
    """
    mine = a.view.is_own(known)
    data = a.view.seen.disk.data
    if mine is not None and (mine.role is Role.PARTICIPANT or a.view.vote is None or a.decision.aside):
        return known
    assert a.view.own_id is not None
    vote = a.view.vote or a.view.line(a.view.own_id, a.view.seen.me.address)
    others = (s for s in known.servers if s.id != vote.id and s.address != vote.address)
    # Other members may know this server as an observer, and taking over their configuration would demote it again. So the
    # version stays. A server that was never a member must take theirs over (`with_self_as_observer`), so its version is lower.
    observed = mine is not None or data is None or data.committed is None
    version = known.version if observed else max(known.version - 1, 0)
    return Configuration(version, tuple(sorted((*others, vote))))


def newest_reported(a: Decided) -> Configuration | None:
    """Return the newest committed configuration that a member of this generation has reported.

    Return None if the record or the reports are unknown.
    """
    readable = a.view.record is not None and not isinstance(a.view.seen.reports, Unknown)
    return a.view.newest if readable else None


def address_of(configuration: Configuration, server_id: int) -> str:
    server = configuration.server(server_id)
    assert server is not None
    return server.address
