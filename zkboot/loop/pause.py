"""During a pause (`zkboot pause`), which lasts a limited time, no node of the cluster changes the ensemble by itself.

The pause is an object in the bucket beside the cluster record. A cycle reads it only before it changes something, so a healthy
node makes no extra request. If the object cannot be read, a member still starts and restarts its own server, unless the member
has read a pause before.
"""

from typing import NamedTuple

from zkboot import versioned_json
from zkboot.errors import StaleState, UnknownFact, ZkbootError
from zkboot.loop.node_state import NodeState
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import Unknown
from zkboot.record import store as records
from zkboot.steps import step
from zkboot.text import format_time
from zkboot.world import StateStore, StoredObject, World

SCHEMA = 1


class Pause(NamedTuple):
    """A pause that has not ended yet."""

    until: float  # seconds since 1970, by the store's clock
    seconds_left: float
    requested_by: str  # where the command was typed: by default this instance

    def __str__(self) -> str:
        return f"paused until {format_time(self.until)} (typed on {self.requested_by})"


class NotPaused(ZkbootError):
    """There is no pause to end."""


def pause_key(cluster: str) -> str:
    return f"control/{cluster}/pause.json"


def read_pause(store: StateStore, cluster: str) -> Pause | None:
    """Return the cluster's pause, or None if there is no pause or it has ended. Raises UnknownFact."""
    if not store.list(pause_key(cluster)):  # the object is usually missing, and then `get` would ask S3 twice
        return None
    stored = store.get(pause_key(cluster))
    if stored is None:
        return None
    try:
        document = versioned_json.parse(stored.body, pause_key(cluster), SCHEMA)
        until = float(document["until"])
        requested_by = str(document["by"])
    except (ValueError, KeyError, TypeError) as error:
        raise UnknownFact(f"{pause_key(cluster)} cannot be read ({error}):", "type `zkboot resume` to write it again") from error
    return Pause(until, until - stored.date, requested_by) if until > stored.date else None


def begin_pause(world: World, cluster: str, seconds: float, requested_by: str = "") -> Pause:
    """Pause the cluster for `seconds` from now, which replaces a running pause.

    Raises StaleState, UnknownFact, and NotPaused if the cluster has no record.
    """
    dated_record = records.read_record_with_date(world.store, cluster)
    if dated_record is None:
        raise NotPaused(f"cluster {cluster} has no record yet: there is nothing to pause")
    _, _, store_date = dated_record
    pause = Pause(store_date + seconds, seconds, requested_by or world.metadata.get_instance_identity().instance_id)
    _write_pause(world.store, cluster, pause.until, pause.requested_by, world.store.get(pause_key(cluster)))
    return pause


def end_pause(world: World, cluster: str, requested_by: str = "") -> None:
    """End the pause. Raises NotPaused, StaleState, UnknownFact."""
    stored = world.store.get(pause_key(cluster))
    if stored is None:
        raise NotPaused(f"cluster {cluster} is not paused: there is nothing to resume")
    _write_pause(world.store, cluster, 0.0, requested_by or world.metadata.get_instance_identity().instance_id, stored)


def _write_pause(store: StateStore, cluster: str, until: float, requested_by: str, stored: StoredObject | None) -> None:
    """Write the pause by compare-and-set, in place of the object `stored`."""
    body = versioned_json.dump({"until": until, "by": requested_by}, SCHEMA).encode()
    with step("write pause"):
        try:
            records.put_and_confirm(store, pause_key(cluster), body, stored.etag if stored else "")
        except StaleState as error:
            raise StaleState(
                f"nothing was done, because somebody else has just typed `zkboot pause` or `resume` ({error})"
            ) from error


def read_pause_or_cached(world: World, cluster: str, node_state: NodeState, must_be_fresh: bool = False) -> Pause | None:
    """Return the cluster's pause, or None if there is no pause.

    If the bucket cannot be read, return the pause that the node state remembers. With `must_be_fresh`, raise UnknownFact instead.
    """
    pause = read_or_unknown(lambda: read_pause(world.store, cluster))
    now = world.clock.monotonic()
    if isinstance(pause, Unknown):
        if must_be_fresh:
            raise UnknownFact(f"waiting: it is unknown whether the cluster is paused ({pause.why})")
        end, until, requested_by = node_state.fields.get("paused", (0.0, 0.0, ""))
        return Pause(until, end - now, requested_by) if end > now else None
    node_state.fields["paused"] = [now + pause.seconds_left, pause.until, pause.requested_by] if pause else [0.0, 0.0, ""]
    return pause
