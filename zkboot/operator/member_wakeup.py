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


def wake_members(world: World, settings: Settings, observation: Observation | None) -> bool:
    """Make the serving members read the record, by writing their configuration again unchanged. Return whether that worked.

    Members that serve read the record only after a reconfiguration. One call is not enough, because a member may have read the
    record right before the intent was written. The write goes through this node's own server if possible, which stops last.
    """
    quorum = observation.quorum if observation is not None else None
    if observation is None or not isinstance(quorum, Quorum):
        return False
    leader = quorum.configuration.find_server(quorum.leader)
    assert leader is not None
    with suppress(StaleState, UnknownFact):
        secret = read_super_password(build_action_context(world, settings, ObservedState(observation, "")))
        with step("wake"):
            address = observation.me.address if can_own_server_take_admin_request(ClusterView(observation)) else leader.address
            world.server.reconfigure(address, secret, Reconfiguration((leader,), (), quorum.configuration.version))
        return True
    return False


def build_action_context(world: World, settings: Settings, observed: ObservedState) -> ActionContext:
    """Build the context that actions need, for an operator's command instead of a cycle."""
    observation = observed.observation
    return ActionContext(
        world,
        settings,
        observation,
        ClusterView(observation),
        observed.record_etag,
        Decision(1, Action.STOP_FOR_INTENT, ""),
        lambda text: None,
        lambda: None,
    )
