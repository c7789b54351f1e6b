"""What one turn stores on the root disk for the next: how long conditions have held, and the facts for the quick check.

Durations are measured by the clock since boot. So a new boot forgets them and keeps only the facts in `KEPT_OVER_BOOTS`.
"""

from typing import Any, Literal, TypedDict, cast

from zkboot.model import ConditionAge, Me, Pulse, Scope
from zkboot.world import World

KEPT_OVER_BOOTS = ("me", "copied", "created", "let_in", "server_id", "address", "version", "went_back")
Moment = Literal[
    "audited", "deleted", "reported", "started", "stuck", "progressed", "out_of_memory", "dns_failed", "blocked", "reached_leader"
]


class Noted(TypedDict, total=False):
    """The content of state.json. Other versions of zkboot read it too, so a key keeps its meaning, and unknown keys stay."""

    boot: str
    me: list[Any]  # the fields of `Me`
    copied: str  # the instance of whose disk this one is a copy
    held: dict[str, list[float]]  # when each condition was first found: seconds since boot, and S3's date
    reporters: list[str]  # instances to ask EC2 about
    paused: list[Any]  # the last pause that was read: its end in seconds since boot, `until` and `by`
    went_back: float  # when the last generation began that may lack writes, by S3's clock; for a metric
    halted: list[str]  # the reason of the last decision, and why its action has halted
    failure: str  # the error of the last turn, if it has failed
    restarts: int
    starts: int
    pulse: dict[str, Any]  # the fields of the last `Pulse`; {} if there was none
    cures: int  # this and the next: see `Vitals`
    tries: int
    moved: int  # `Process.moved` at the last progress
    impaired: str  # what is wrong with this server. This and the next three are for metrics
    stalled: bool  # no write came back, and the zxid stands still
    mute: int  # other voters that say that they serve, and answer no write
    crowded: bool  # the quorum depends on one zone, although the subnets allow better
    dns_failure: str  # why this leader could not update the DNS records; "" if they are right
    started: float  # each `Moment` is in seconds since boot
    reported: float
    deleted: float
    stuck: float
    progressed: float
    out_of_memory: float
    dns_failed: float  # when `dns_failure` began
    blocked: float  # since when each turn has found a blocker
    reached_leader: float  # when the leader's ports last accepted a probe
    audited: float  # this and what follows is for the quick check
    healthy: bool
    restart_due: bool  # this member has a rolling restart ahead
    let_in: bool  # the launch hook is completed
    created: int  # the generation
    server_id: int
    address: str
    met_version: int  # of the configuration, in the last healthy turn
    version: int  # in the last two


def last_pulse(state: Noted) -> Pulse | None:
    fields = state.get("pulse", {})
    return Pulse(**fields) if fields.keys() == set(Pulse._fields) else None


class Notes:
    """The state file. It is read once per turn, and written if something changed."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._read, boot = world.disk.load(), world.clock.boot_id()
        kept = self._read if self._read.get("boot") == boot else {k: v for k, v in self._read.items() if k in KEPT_OVER_BOOTS}
        self.state = cast(Noted, kept | {"boot": boot})

    def condition_ages(self) -> dict[str, ConditionAge]:
        now = self._world.clock.monotonic()
        return {name: ConditionAge(now - since, at) for name, (since, at) in self.state.get("held", {}).items()}

    def note(self, conditions: tuple[str, ...], store_date: float) -> None:
        """Start the time of new conditions, keep the time of those that still hold, and forget the others."""
        old, now = self.state.get("held", {}), self._world.clock.monotonic()
        self.state["held"] = {name: old.get(name, [now, store_date]) for name in conditions}

    def is_new(self, conditions: tuple[str, ...]) -> bool:
        return any(name not in self.state.get("held", {}) for name in conditions)

    def me(self) -> Me | None:
        """This node's identity when the instance metadata last answered."""
        kept = self.state.get("me")
        return Me(kept[0], kept[1], kept[2], Scope(*kept[3])) if kept else None

    def keep_me(self, me: Me) -> None:
        """Store this node's identity.

        If the notes are another instance's, this disk is a copy of that one's, server id included.
        """
        known = self.me()
        if known is not None and known.instance_id != me.instance_id:
            self.state = {"boot": self.state["boot"], "copied": known.instance_id}
        self.state["me"] = [me.instance_id, me.address, me.zone, list(me.scope)]

    def since(self, name: Moment) -> float:
        """Seconds since `mark(name)`; infinite if that was not called since boot."""
        at = self.state.get(name)
        return float("inf") if at is None else self._world.clock.monotonic() - at

    def mark(self, name: Moment) -> None:
        self.state[name] = self._world.clock.monotonic()

    def save(self) -> None:
        if self.state != self._read:
            self._world.disk.save(dict(self.state))
            self._read = dict(self.state)
