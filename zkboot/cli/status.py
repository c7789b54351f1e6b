"""The facts for `zkboot status` on a node: a cycle that changes nothing, each server's statistics, TLS, and the upcoming tasks.

To show more, add a field to `Status` and fill it in `gather_status`. `node_status_output` prints the field, and `json_schema` has
its key.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from zkboot import files, parallel
from zkboot.backup import age_file
from zkboot.backup.repository import BackupRepository
from zkboot.backup.store import ObjectStore
from zkboot.errors import EXIT_DONE, EXIT_HALTED, EXIT_WAITING
from zkboot.host.clock import SystemClock
from zkboot.loop import pause, quick_check
from zkboot.loop.cycle import CycleResult, plan_cycle
from zkboot.loop.node_state import NodeState
from zkboot.loop.pause import Pause
from zkboot.loop.server_health import try_health_probe
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import ClusterRecord, Mode, ProbeResult, Quorum, Server, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import failure_tolerance
from zkboot.settings.keys import Settings
from zkboot.stream import upload_progress
from zkboot.text import format_duration
from zkboot.tls import stage_selection
from zkboot.tls.auth_problems import find_auth_problem
from zkboot.tls.status import TlsStatus
from zkboot.upkeep import schedule
from zkboot.world import World
from zkboot.zookeeper.config import tls_files
from zkboot.zookeeper.protocol import four_letter_words, tcp_timeouts

Due = float | None | Unknown  # seconds until something is due: 0 if it is due now, None if it is switched off


class Figures(NamedTuple):
    """The statistics that one server reports through `srvr` and `mntr`. A value that the server does not report is None."""

    version: str | None = None
    behind: int | None = None  # transactions by which it is behind the leader
    connections: int | None = None
    uptime: float | None = None  # seconds
    refused: int = 0  # connections refused since its start, because one address had too many
    mismatches: int = 0  # transactions since its start after which its tree was not the leader's; 0 if they agree now
    stalls: bool = False  # the server says that it serves, but a health probe through it did not return
    unknown: bool = False  # the server serves, but sent no counters: `refused` and `mismatches` mean nothing


class Next(NamedTuple):
    """The times until the ensemble's next backup and next drill, and until this node's next full check."""

    backup: Due
    drill: Due
    audit: Due

    def line(self) -> str:
        return f"due next: backup {_when(self.backup)}; drill {_when(self.drill)}; full check of this node {_when(self.audit)}"


class Stream(NamedTuple):
    """The state of the stream, as far as this node knows it."""

    age: float | None  # seconds since this node had sent all its transactions to the bucket; None if it sends nothing
    gap: str | None  # why the stream does not go on from the newest backup; "" if it does, None if that is unknown

    def line(self) -> str:
        sends = (
            "sends nothing (only voters do)"
            if self.age is None
            else f"sent its last transactions {format_duration(self.age)} ago"
        )
        return f"stream: this node {sends}{f'; {self.gap}: a new backup is due' if self.gap else ''}"


class Status(NamedTuple):
    """Everything that `zkboot status` shows. `servers` has the statistics of each server by its id."""

    turn: CycleResult
    servers: Mapping[int, Figures] = {}
    tls: TlsStatus | None = None
    next: Next | None = None
    stream: Stream | None = None  # None if the stream is off
    pause: Pause | None | Unknown = None
    drill_failure: str | None = None  # why the last drill failed or could not run; "" if it passed, None if that is unknown
    dns_failure: str | None = None  # why this leader cannot update the DNS records; "" if it can, None on other members
    silence_failure: str = ""  # why this member cannot set timing.silence_limit

    @property
    def tolerance(self) -> int | None:
        """The number of further voters that may fail, or None unless a quorum is known to serve."""
        view = ClusterView(self.turn.observation) if self.turn.observation else None
        return (
            failure_tolerance(len(view.serving_voters), len(view.quorum.configuration.voters)) if view and view.quorum else None
        )

    @property
    def verdict(self) -> int:
        """The exit code for the whole ensemble. It is 0 only if all members serve, and the group lacks no instance."""
        view = ClusterView(self.turn.observation) if self.turn.observation else None
        if view and view.quorum and view.group and self.turn.exit_code != EXIT_HALTED:
            wanted = max(len(view.quorum.configuration.servers), view.group.desired)
            return EXIT_DONE if len(view.quorum.serving) >= wanted else EXIT_WAITING
        return max(self.turn.exit_code, EXIT_WAITING)

    @property
    def refused_connections(self) -> dict[int, int]:
        return {server_id: own.refused for server_id, own in self.servers.items() if own.refused}


def gather(world: World, settings: Settings, store: ObjectStore) -> Status:
    """Collect the status without changing anything. `store` has the backups.

    Raises ZkbootError if the state of this node itself is unknown.
    """
    turn = plan_cycle(world, settings)
    seen = turn.observation
    quorum = seen.quorum if seen else None
    servers = quorum.configuration.servers if isinstance(quorum, Quorum) else ()
    claims = seen.record.members if seen and isinstance(seen.record, ClusterRecord) else {}
    with files.os_errors_as_unknown_fact():
        days = tls_files.days_until_expiry(settings.node.conf_dir, SystemClock().now())
        stream = streamed(settings)
        backup = age_file.read_newest_backup(settings.node.state_dir)
        unwatched = tcp_timeouts.read_last_failure(settings)
        auth_problem = find_auth_problem(settings)
    levels = {server.id: claims[server.id].tls for server in servers if server.id in claims}
    figures = ask(servers, settings.timing.ask_timeout)
    pulses = parallel.map_in_threads(lambda server: try_health_probe(world, server.address), servers, len(servers))
    figures = {server.id: with_pulse(figures[server.id], pulse) for server, pulse in zip(servers, pulses, strict=True)}
    stalling = {server_id for server_id, own in figures.items() if own.stalls}
    if seen and isinstance(quorum, Quorum):  # only the leader's cycle probes the other servers
        turn = turn._replace(observation=seen._replace(quorum=quorum._replace(serving=quorum.serving - stalling)))
    return Status(
        turn,
        servers=figures,
        tls=TlsStatus(
            levels,
            stage_selection.resolve_tls_setting(settings.zookeeper, levels.values()),
            days,
            stage_selection.explain_why_tls_is_off(settings.zookeeper, levels.values()),
            auth_problem,
        ),
        pause=read_or_unknown(lambda: pause.read_pause(world.store, settings.cluster)),
        next=coming(world, settings, store, seen.server.mode if seen else Mode.NONE),
        stream=stream,
        drill_failure=backup.drill if backup else None,
        dns_failure=NodeState(world).fields.get("dns_failure"),
        silence_failure=unwatched,
    )


def with_pulse(own: Figures, later: ProbeResult | None) -> Figures:
    """Add the result of the health probe to a server's statistics.

    Equal trees count digest mismatches too, so the mismatches are kept only if the probe has found a divergence.
    """
    stalls = later is not None and later.seconds is None
    differs = later is not None and later.differs
    return own._replace(stalls=stalls, mismatches=own.mismatches if differs else 0)


def streamed(settings: Settings) -> Stream | None:
    """Return the state of the stream, or None if the stream is off. Raises OSError."""
    if settings.backup.stream == "off":
        return None
    known = age_file.read_newest_backup(settings.node.state_dir)
    return Stream(upload_progress.read_seconds_since_upload(settings.node.run_dir), known.gap if known else None)


def ask(servers: Iterable[Server], timeout: float) -> dict[int, Figures]:
    """Ask all servers at once for their statistics. `timeout` is in seconds; servers that serve get longer for `mntr`."""
    endpoints = {server.id: (server.address, server.client_port) for server in servers}
    states = four_letter_words.send_word(b"srvr", endpoints.values(), timeout)
    peers = {server_id: four_letter_words.parse_srvr(states[endpoint] or "") for server_id, endpoint in endpoints.items()}
    serving = [endpoints[server_id] for server_id, peer in peers.items() if peer.mode is not Mode.NONE]
    counts = four_letter_words.send_mntr(serving, timeout)
    leader = next((peer for peer in peers.values() if peer.mode is Mode.LEADER), None)
    found = {}
    for server_id, endpoint in endpoints.items():
        values = four_letter_words.parse_mntr(counts.get(endpoint) or "")
        connections, uptime = (four_letter_words.metric_value(values, name) for name in ("zk_num_alive_connections", "zk_uptime"))
        found[server_id] = Figures(
            version=values["zk_version"].partition("-")[0] if "zk_version" in values else None,
            behind=peers[server_id].transactions_behind(leader) if leader else None,
            connections=None if connections is None else max(int(connections) - 1, 0),  # minus the connection for `mntr`
            uptime=None if uptime is None else uptime / 1000,
            refused=int(four_letter_words.metric_value(values, four_letter_words.REJECTED_CONNECTIONS_METRIC) or 0),
            mismatches=int(four_letter_words.metric_value(values, four_letter_words.DIGEST_MISMATCHES_METRIC) or 0),
            unknown=endpoint in serving
            and not {four_letter_words.REJECTED_CONNECTIONS_METRIC, four_letter_words.DIGEST_MISMATCHES_METRIC} <= values.keys(),
        )
    return found


def coming(world: World, settings: Settings, store: ObjectStore, mode: Mode) -> Next:
    """Return when the timers next have work.

    `mode` is the mode of this node's server: the leader makes full checks more often.
    """
    backup: Due = None
    drill: Due = None
    if settings.backup.interval or settings.backup.drill_interval:
        listed = read_or_unknown(BackupRepository.from_settings(store, settings).list_backups)
        if isinstance(listed, Unknown):
            backup = drill = listed
        else:
            backup = max(0.0, -schedule.seconds_backup_overdue(listed, settings.backup.interval))
            drill = max(0.0, -schedule.seconds_drill_overdue(listed, settings.backup.drill_interval))
    return Next(
        backup=backup if settings.backup.interval else None,
        drill=drill if settings.backup.drill_interval else None,
        audit=quick_check.seconds_until_full_check(
            NodeState(world).fields, world.clock.boot_id(), world.clock.monotonic(), settings.timing.audit_interval, mode
        ),
    )


def _when(due: Due) -> str:
    if isinstance(due, Unknown):
        return f"unknown ({due.why})"
    if due is None:
        return "switched off"
    return f"in {format_duration(due)}" if due else "now"
