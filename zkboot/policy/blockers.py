"""The signs that this node's server cannot join. They change no decision: `zkboot.loop.blockers` looks for the cause."""

from zkboot.model import Server
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.member import launching
from zkboot.policy.rules import STARTS
from zkboot.policy.shared import lasting, loads, not_serving_for
from zkboot.policy.terms import NO_QUORUM


def server_ends_at_start(view: ClusterView) -> bool:
    """Whether the server is in a crash loop. This also holds in the moments between a start and the next crash."""
    seen = view.seen
    just_started = seen.since_start < seen.limits.start and seen.server.age < seen.limits.start / 2
    return seen.starts >= STARTS and just_started and not view.serves


def unreached_leader(view: ClusterView, was_blocked: bool) -> Server | None:
    """Return the leader if this node's server should follow it by now and does not, or else None.

    A server that reads or writes data may be syncing a large tree. But a restarted JVM reads as much. So if the previous cycle
    found a blocker (`was_blocked`), neither a restart nor that progress clears the finding.
    """
    if view.quorum is None or view.leads or view.serves:
        return None
    still_blocked = was_blocked and (view.seen.restarts > 0 or is_overdue(view))
    suspect = still_blocked or (is_overdue(view) and not loads(view))
    return view.quorum.configuration.server(view.quorum.leader) if suspect else None


def is_overdue(view: ClusterView) -> bool:
    """Whether the server has run without serving for longer than it needs to find a leader."""
    return not_serving_for(view) > view.seen.limits.start / 3


def restarts_did_not_help(view: ClusterView) -> bool:
    """Whether the server was restarted because it did not follow the leader, and still shows no progress."""
    failed_restarts = view.seen.restarts - (0 if is_overdue(view) else 1)  # the last restart may still help
    return failed_restarts > 0 and not loads(view)


def unseen_members(view: ClusterView) -> list[str]:
    """Return the addresses of the members that EC2 calls running, if this new instance has found no quorum for a while."""
    if view.record is None or view.group is None or view.seen.quorum is not None:
        return []
    if not launching(view) or not lasting(view, NO_QUORUM, view.seen.limits.start / 3):
        return []
    running = {instance.id for instance in view.group.instances.values() if instance.state == "running"}
    others = running - {view.seen.me.instance_id}
    return sorted(claim.address for claim in view.record.members.values() if claim.instance_id in others)
