"""The node state is what a cycle stores on the root disk for the next cycle: timers, and the facts for the quick check.

Durations are measured by the clock since boot. So a new boot forgets them, and keeps only `KEYS_KEPT_ACROSS_BOOTS`.
"""

from collections.abc import Mapping
from typing import Any, Literal, TypedDict, cast

from zkboot.model import ClusterScope, ConditionAge, LocalNode, ProbeResult
from zkboot.world import World

KEYS_KEPT_ACROSS_BOOTS = (
    "me",
    "copied",
    "created",
    "let_in",
    "server_id",
    "address",
    "version",
    "went_back",
    "acl_restarts",
    "heap_hold",
)
TimestampKey = Literal[
    "audited", "deleted", "reported", "started", "stuck", "progressed", "out_of_memory", "dns_failed", "blocked"
]


class NodeStateFields(TypedDict, total=False):
    """The content of state.json. Other versions of zkboot read it too, so a key keeps its meaning, and unknown keys stay."""

    boot: str
    me: list[Any]  # the fields of `LocalNode`
    copied: str  # the instance from which this disk was cloned
    held: dict[str, list[float]]  # when each condition was first found: seconds since boot, and S3's date
    reporters: list[str]  # instances to ask EC2 about
    paused: list[Any]  # the last pause that was read: its end in seconds since boot, `until` and `by`
    went_back: float  # when the last generation began that may lack writes, by S3's clock; for a metric
    halted: list[str]  # the reason of the last decision, and why its action has halted
    failure: str  # the error of the last cycle, if it has failed
    restarts: int  # how often zkboot has restarted the running server since it last served in a quorum
    starts: int  # how many starts have followed each other within `timing.start_limit`
    pulse: dict[str, Any]  # the fields of the last health probe; {} if there was none
    late_pulses: dict[str, dict[str, Any]]  # by server id, the last cycle's probes of other members that have timed out
    cures: int  # how often the server was restarted for a recent symptom
    tries: int  # the attempts to start the server since it last served
    acl_restarts: list[str]  # some of the znodes with unreadable ACLs for which the server was restarted as the leader
    heap_hold: str  # why this canary's heap was last found too small; it counts only until the launch ends
    moved: int  # the bytes that the server had read and written at its last progress

    # For the metrics:
    impaired: str  # what is wrong with this server
    stalled: bool  # no write came back, and the zxid stands still
    mute: int  # other voters that say that they serve, and answer no write
    closed_ports: dict[str, list[int]]  # by instance id, the ports to which this node cannot connect; [] if it reaches all
    connected: int  # the voters that serve and can elect each other; set only while some members cannot connect
    not_in_dns: list[str]  # the instances that this leader leaves out of the DNS name because they do not answer it
    crowded: bool  # the quorum depends on one zone, although the subnets allow better
    dns_failure: str  # why this leader could not update the DNS records; "" if they are right
    dns_conflict: bool  # the cause of `dns_failure` is that the records may be somebody else's

    # The `TimestampKey` fields, in seconds since boot:
    started: float  # when zkboot last started the server
    reported: float  # when a decision last had this node write its report
    deleted: float  # when files were first found deleted beneath the running server
    stuck: float  # when the server was last found stuck
    progressed: float  # when the server last made progress with loading or syncing
    out_of_memory: float  # when the server was last found to have run out of memory
    dns_failed: float  # when `dns_failure` began
    blocked: float  # since when each cycle has found a blocker
    audited: float  # when the last full check has found this node healthy

    # For the quick check:
    healthy: bool  # the last cycle has left nothing to do
    restart_due: bool  # this member has a rolling restart ahead
    let_in: bool  # the launch hook is completed
    created: int  # the generation
    server_id: int
    address: str
    port_targets: dict[str, int]  # the server ids of the instances whose ports this node probes
    met_version: int  # the configuration's version in the last healthy cycle
    version: int  # the configuration's version, once two healthy cycles in a row have seen it


def last_health_probe(state: NodeStateFields) -> ProbeResult | None:
    return _parse_probe(state.get("pulse", {}))


def last_timed_out_peer_probes(state: NodeStateFields) -> dict[int, ProbeResult]:
    stored = state.get("late_pulses", {})
    return {int(server_id): probe for server_id, fields in stored.items() if (probe := _parse_probe(fields))}


def _parse_probe(fields: Mapping[str, Any]) -> ProbeResult | None:
    return ProbeResult(**fields) if fields.keys() == set(ProbeResult._fields) else None


def merge_closed_ports(state: NodeStateFields, findings: Mapping[int, tuple[int, ...]]) -> dict[str, list[int]]:
    """Return the field `closed_ports` after a probe. A member that has no finding now keeps its last finding."""
    previous = state.get("closed_ports", {})
    return {
        instance_id: list(findings[server_id]) if server_id in findings else previous[instance_id]
        for instance_id, server_id in state.get("port_targets", {}).items()
        if server_id in findings or instance_id in previous
    }


class NodeState:
    """The node state file. It is read once per cycle, and written only if a field has changed."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._saved_fields = world.disk.load_node_state()
        boot_id = world.clock.boot_id()
        valid_fields = self._saved_fields
        if valid_fields.get("boot") != boot_id:
            valid_fields = {key: value for key, value in valid_fields.items() if key in KEYS_KEPT_ACROSS_BOOTS}
        self.fields = cast(NodeStateFields, valid_fields | {"boot": boot_id})

    def condition_ages(self) -> dict[str, ConditionAge]:
        now = self._world.clock.monotonic()
        return {name: ConditionAge(now - since, store_date) for name, (since, store_date) in self.fields.get("held", {}).items()}

    def track_conditions(self, conditions: tuple[str, ...], store_date: float) -> None:
        """Start the timers of new conditions, keep the timers of conditions that still hold, and drop all other timers."""
        timers = self.fields.get("held", {})
        now = self._world.clock.monotonic()
        self.fields["held"] = {name: timers.get(name, [now, store_date]) for name in conditions}

    def has_new_condition(self, conditions: tuple[str, ...]) -> bool:
        return any(name not in self.fields.get("held", {}) for name in conditions)

    def cached_instance_identity(self) -> LocalNode | None:
        """Return this instance's identity as the instance metadata last gave it."""
        cached = self.fields.get("me")
        return LocalNode(cached[0], cached[1], cached[2], ClusterScope(*cached[3])) if cached else None

    def cache_instance_identity(self, me: LocalNode) -> None:
        """Store this instance's identity.

        If the node state belongs to another instance, this disk is a clone of that instance's disk, server id included.
        """
        cached = self.cached_instance_identity()
        if cached is not None and cached.instance_id != me.instance_id:
            self.fields = {"boot": self.fields["boot"], "copied": cached.instance_id}
        self.fields["me"] = [me.instance_id, me.address, me.zone, list(me.scope)]

    def seconds_since(self, key: TimestampKey) -> float:
        """Return the seconds since `set_timestamp(key)`, or infinity if that was not called since boot."""
        timestamp = self.fields.get(key)
        return float("inf") if timestamp is None else self._world.clock.monotonic() - timestamp

    def set_timestamp(self, key: TimestampKey) -> None:
        self.fields[key] = self._world.clock.monotonic()

    def save(self) -> None:
        if self.fields != self._saved_fields:
            self._world.disk.save_node_state(dict(self.fields))
            self._saved_fields = dict(self.fields)
