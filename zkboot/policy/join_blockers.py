"""The signs that this node's server cannot join. They change no decision: `zkboot.loop.blockers` looks for the cause."""

from zkboot.model import Server
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.common_rules import CRASH_LOOP_START_COUNT
from zkboot.policy.member import is_waiting_in_launch_hook
from zkboot.policy.row_helpers import condition_has_lasted, seconds_without_serving, server_is_loading_data
from zkboot.policy.terms import CONDITION_NO_QUORUM


def is_in_crash_loop(view: ClusterView) -> bool:
    """Whether the server is in a crash loop. This also holds in the moments between a start and the next crash."""
    observation = view.observation
    just_started = (
        observation.seconds_since_start < observation.limits.start and observation.server.age < observation.limits.start / 2
    )
    return observation.rapid_starts >= CRASH_LOOP_START_COUNT and just_started and not view.is_serving


def find_unreachable_leader(view: ClusterView, was_blocked: bool) -> Server | None:
    """Return the leader if this node's server should follow it by now and does not, or else None.

    A server that reads or writes data may be syncing a large tree. But a restarted JVM reads as much. So if the previous cycle
    found a blocker (`was_blocked`), neither a restart nor that progress clears the finding.
    """
    if view.quorum is None or view.is_leader or view.is_serving:
        return None
    still_blocked = was_blocked and (view.observation.restarts > 0 or is_overdue_to_serve(view))
    suspect = still_blocked or (is_overdue_to_serve(view) and not server_is_loading_data(view))
    return view.quorum.configuration.find_server(view.quorum.leader) if suspect else None


def is_overdue_to_serve(view: ClusterView) -> bool:
    """Whether the server has run without serving for longer than it needs to find a leader."""
    return seconds_without_serving(view) > view.observation.limits.start / 3


def restarts_did_not_help(view: ClusterView) -> bool:
    """Whether the server was restarted because it did not follow the leader, and still shows no progress."""
    failed_restarts = view.observation.restarts - (0 if is_overdue_to_serve(view) else 1)  # the last restart may still help
    return failed_restarts > 0 and not server_is_loading_data(view)


def list_unreachable_member_addresses(view: ClusterView) -> list[str]:
    """Return the addresses of the members that EC2 calls running, if this new instance has found no quorum for a while.

    A host that Auto Scaling calls unhealthy is left out, because its silence says nothing about the network.
    """
    if view.record is None or view.group is None or view.observation.quorum is not None:
        return []
    if not is_waiting_in_launch_hook(view) or not condition_has_lasted(
        view, CONDITION_NO_QUORUM, view.observation.limits.start / 3
    ):
        return []
    running = {
        instance.id for instance in view.group.instances.values() if instance.state == "running" and not instance.unhealthy
    }
    others = running - {view.observation.me.instance_id}
    return sorted(claim.address for claim in view.record.members.values() if claim.instance_id in others)
