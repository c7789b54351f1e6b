"""This module has the context that every action gets, and reads the ensemble's super password."""

from collections.abc import Callable
from typing import NamedTuple

from zkboot.errors import StaleState
from zkboot.model import ClusterRecord, Decision, LocalNode, Observation
from zkboot.policy.cluster_view import ClusterView
from zkboot.settings.loading import Settings
from zkboot.world import World


class ActionContext(NamedTuple):
    """Everything that an action needs: the world, the settings, and this cycle's observation and decision."""

    world: World
    settings: Settings
    observation: Observation
    view: ClusterView
    record_etag: str  # of the record as it was observed
    decision: Decision
    log: Callable[[str], None]  # logs a message now, before a step that takes long or ends this machine
    keep_alive: Callable[[], None]  # called repeatedly during a long step, so that Auto Scaling and systemd keep waiting

    @property
    def this_instance(self) -> LocalNode:
        return self.observation.me

    @property
    def record(self) -> ClusterRecord:
        assert self.view.record is not None
        return self.view.record


def read_super_password(context: ActionContext) -> str:
    """Return the super user's password from SSM. Raises StaleState if the parameter does not exist."""
    secret = context.world.store.get_secret(context.settings.aws.secret)
    parameter_name = context.settings.aws.secret
    if secret is None and context.view.record is not None and context.view.record.started:
        raise StaleState(
            f"waiting: the parameter {parameter_name} is missing in SSM, and without it no member can join or leave. Create it"
            " again as a SecureString with a new value. Then run `systemctl stop zookeeper` on one member after the other;"
            " recovery starts each server with the new value"
        )
    if secret is None:
        raise StaleState(f"waiting: the seed has not created the parameter {parameter_name} yet")
    return secret
