"""The way by which an operator's command makes the serving members read the cluster record at once."""

from contextlib import suppress

from zkboot.actions.context import ActionContext, read_super_password
from zkboot.actions.membership_changes import can_own_server_take_admin_request
from zkboot.errors import StaleState, UnknownFact
from zkboot.loop.fact_gathering import ObservedState
from zkboot.model import Action, Decision, Observation, Quorum, Reconfiguration
from zkboot.policy.cluster_view import ClusterView
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World


def wake_members(world: World, settings: Settings, seen: Observation | None) -> bool:
    """Make the serving members read the record, by writing their configuration again unchanged. Return whether that worked.

    Members that serve read the record only after a reconfiguration. One call is not enough, because a member may have read the
    record right before the intent was written. The write goes through this node's own server if possible, which stops last.
    """
    quorum = seen.quorum if seen is not None else None
    if seen is None or not isinstance(quorum, Quorum):
        return False
    leader = quorum.configuration.find_server(quorum.leader)
    assert leader is not None
    with suppress(StaleState, UnknownFact):
        secret = read_super_password(context_for_command(world, settings, ObservedState(seen, "")))
        with step("wake"):
            through = seen.me.address if can_own_server_take_admin_request(ClusterView(seen)) else leader.address
            world.server.reconfigure(through, secret, Reconfiguration((leader,), (), quorum.configuration.version))
        return True
    return False


def context_for_command(world: World, settings: Settings, found: ObservedState) -> ActionContext:
    """Build the context that actions need, for an operator's command instead of a cycle."""
    seen = found.observation
    return ActionContext(
        world,
        settings,
        seen,
        ClusterView(seen),
        found.record_etag,
        Decision(1, Action.STOP_FOR_INTENT, ""),
        lambda text: None,
        lambda: None,
    )
