"""This module has the context that every action gets, and reads the ensemble's super password."""

from collections.abc import Callable
from typing import NamedTuple

from zkboot.errors import Stale
from zkboot.model import ClusterRecord, Decision, LocalNode, Observation
from zkboot.policy.cluster_view import ClusterView
from zkboot.settings.loading import Settings
from zkboot.world import World


class ActionContext(NamedTuple):
    """Everything that an action needs: the world, the settings, and this cycle's observation and decision."""

    world: World
    settings: Settings
    seen: Observation
    view: ClusterView
    etag: str  # of the record as it was observed
    decision: Decision
    tell: Callable[[str], None]  # logs a message now, before a step that takes long or ends this machine
    keep: Callable[[], None]  # called repeatedly during a long step, so that Auto Scaling and systemd keep waiting

    @property
    def me(self) -> LocalNode:
        return self.seen.me

    @property
    def record(self) -> ClusterRecord:
        assert self.view.record is not None
        return self.view.record


def password(a: ActionContext) -> str:
    """Return the super user's password from SSM. Raises StaleState if the parameter does not exist."""
    found = a.world.store.secret(a.settings.aws.secret)
    name = a.settings.aws.secret
    if found is None and a.view.record is not None and a.view.record.started:
        raise Stale(
            f"waiting: the parameter {name} is missing in SSM, and without it no member can join or leave. Create it again as a "
            "SecureString with a new value. Then run `systemctl stop zookeeper` on one member after the other; recovery starts "
            "each server with the new value"
        )
    if found is None:
        raise Stale(f"waiting: the seed has not created the parameter {name} yet")
    return found
