"""During a pause (`zkboot pause`), which lasts a limited time, no node of the cluster changes the ensemble by itself.

The pause is an object in the bucket beside the cluster record. A cycle reads it only before it changes something, so a healthy
node makes no extra request. If the object cannot be read, a member still starts and restarts its own server, unless the member
has read a pause before.
"""

import json
from typing import NamedTuple

from zkboot.errors import Stale, UnknownFact, ZkbootError
from zkboot.loop.memory import Notes
from zkboot.loop.unknown_facts import learn
from zkboot.model import Unknown
from zkboot.record import store as records
from zkboot.steps import step
from zkboot.text import instant
from zkboot.world import Store, Stored, World

SCHEMA = 1


class Pause(NamedTuple):
    """A pause that has not ended yet."""

    until: float  # seconds since 1970, by the store's clock
    left: float
    by: str  # where the command was typed: by default this instance

    def __str__(self) -> str:
        return f"paused until {instant(self.until)} (typed on {self.by})"


class NotPaused(ZkbootError):
    """There is no pause to end."""


def key_of(cluster: str) -> str:
    return f"control/{cluster}/pause.json"


def read(store: Store, cluster: str) -> Pause | None:
    """Return the cluster's pause, or None if there is no pause or it has ended. Raises UnknownFact."""
    if not store.list(key_of(cluster)):  # the object is usually missing, and then `get` would ask S3 twice
        return None
    stored = store.get(key_of(cluster))
    if stored is None:
        return None
    try:
        found = json.loads(stored.body)
        until = float(found["until"])
        by = str(found["by"])
    except (ValueError, KeyError, TypeError) as error:
        raise UnknownFact(f"{key_of(cluster)} cannot be read ({error}):", "type `zkboot resume` to write it again") from error
    return Pause(until, until - stored.date, by) if until > stored.date else None


def begin(world: World, cluster: str, seconds: float, by: str = "") -> Pause:
    """Pause the cluster for `seconds` from now, which replaces a running pause.

    Raises StaleState, UnknownFact, and NotPaused if the cluster has no record.
    """
    dated_record = records.read_dated(world.store, cluster)
    if dated_record is None:
        raise NotPaused(f"cluster {cluster} has no record yet: there is nothing to pause")
    _, _, store_date = dated_record
    pause = Pause(store_date + seconds, seconds, by or world.metadata.me().instance_id)
    _write(world.store, cluster, pause.until, pause.by, world.store.get(key_of(cluster)))
    return pause


def end(world: World, cluster: str, by: str = "") -> None:
    """End the pause. Raises NotPaused, StaleState, UnknownFact."""
    stored = world.store.get(key_of(cluster))
    if stored is None:
        raise NotPaused(f"cluster {cluster} is not paused: there is nothing to resume")
    _write(world.store, cluster, 0.0, by or world.metadata.me().instance_id, stored)


def _write(store: Store, cluster: str, until: float, by: str, stored: Stored | None) -> None:
    """Write the pause by compare-and-set, in place of the object `stored`."""
    body = json.dumps({"schema": SCHEMA, "until": until, "by": by}, sort_keys=True).encode()
    with step("write pause"):
        try:
            records.put_own(store, key_of(cluster), body, stored.etag if stored else "")
        except Stale as error:
            raise Stale(f"nothing was done, because somebody else has just typed `zkboot pause` or `resume` ({error})") from error


def current(world: World, cluster: str, notes: Notes, certain: bool = False) -> Pause | None:
    """Return the cluster's pause, or None if there is no pause.

    If the bucket cannot be read, return the pause that the node state remembers. With `must_be_fresh`, raise UnknownFact instead.
    """
    found = learn(lambda: read(world.store, cluster))
    now = world.clock.monotonic()
    if isinstance(found, Unknown):
        if certain:
            raise UnknownFact(f"waiting: it is unknown whether the cluster is paused ({found.why})")
        end, until, by = notes.state.get("paused", (0.0, 0.0, ""))
        return Pause(until, end - now, by) if end > now else None
    notes.state["paused"] = [now + found.left, found.until, found.by] if found else [0.0, 0.0, ""]
    return found
