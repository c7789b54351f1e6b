"""Collects a cycle's metrics, and writes them as one line into the journal, and into a file for Prometheus.

`zkboot ship` sends the journal's line to CloudWatch.

Each node reports what it sees itself. Only the leader reports the metrics of the whole ensemble, because its own server knows
which members are in sync. So an alarm can use the best value that any node reports: a minority that is cut off does not hide a
quorum, and if there is no leader, no node reports that all is well.

The quick check of each minute writes the metrics, so this module imports nothing slow, and queries only the servers.
"""

import contextlib
import json
import os
import socket
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from zkboot import __version__, files
from zkboot.backup import age_file, moved_marker
from zkboot.errors import UnknownFact
from zkboot.host import clock, image
from zkboot.model import SERVING_MODES, Mode
from zkboot.monitoring import metrics
from zkboot.settings import sizing
from zkboot.settings.keys import Settings
from zkboot.stream import upload_progress
from zkboot.tls.problems import find_auth_problem
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.config import tls_files as certificates
from zkboot.zookeeper.data import node_state_file
from zkboot.zookeeper.protocol import four_letter_words, tcp_timeouts
from zkboot.zookeeper.protocol.four_letter_words import metric_value
from zkboot.zookeeper.protocol.health_probe import MAX_PROBE_SECONDS

JOURNAL = "/run/systemd/journal/socket"
IDENTIFIER = "zkboot-metrics"
NOTICED = 7  # `journalctl --priority=info` leaves out messages of this priority
NEW = 3600.0  # how long a generation counts as new
STALLED = 300.0  # a voter's stream counts as stalled after this time without an upload
ZNODE = 350  # without the znode's path and data
LATENCIES = ("readlatency", "updatelatency")
# The sum of milliseconds, and the number of requests. Each has two names: from ZooKeeper's default metrics provider, and from
# PrometheusMetricsProvider.
SUMS = (("zk_sum_{}", "zk_{}_sum"), ("zk_cnt_{}", "zk_{}_count"))


class Verdict(NamedTuple):
    """The outcome of a cycle. `quorum` is whether the cycle found a serving leader, or None if that is unknown."""

    row: int
    action: str
    quorum: bool | None
    halted: bool
    reason: str = ""  # for `zkboot status --cluster`; "" if the node is healthy
    record_unknown: bool = False
    code: str = ""  # `code`, `detail` and `choices` are copied from the cycle's decision
    detail: str = ""
    choices: tuple[str, ...] = ()


HEALTHY = Verdict(6, "healthy", quorum=True, halted=False)


def write(settings: Settings, verdict: Verdict) -> None:
    """Write the metrics into the journal if the settings name a log group, and into a file if they name a port for Prometheus.

    If the journal is missing or full, the line is dropped: a cycle never waits for the journal.
    """
    if not settings.aws.log_group and not settings.zookeeper.metrics_port:
        return
    notes = node_state_file.read_node_state(settings.node)
    me = notes.get("me")
    if not me:
        return  # no cycle has stored this node's instance id and address yet
    instance = me[0]
    address = me[1]
    values = {name: value for name, value in measure(settings, verdict, address) if value is not None}
    more = {"Decision": verdict.action, "Row": verdict.row, "Version": __version__}
    if verdict.reason:
        more |= {"Reason": verdict.reason, "RecordUnknown": verdict.record_unknown}
        more |= {"Code": verdict.code, "Detail": verdict.detail, "Choices": verdict.choices}
    if values.get("DnsFailure"):
        more["DnsError"] = notes.get("dns_failure", "")
    if values.get("AuthProblem"):
        with contextlib.suppress(OSError):
            more["AuthError"] = find_auth_problem(settings)
    told = metrics.document(settings.cluster, instance, clock.NodeClock().now(), values, more)
    if settings.zookeeper.metrics_port:
        with contextlib.suppress(OSError):
            files.write_atomically(last(settings), json.dumps(told))
    if settings.aws.log_group:
        to_journal(json.dumps(told), IDENTIFIER, NOTICED)


def last(settings: Settings) -> str:
    """Return the path of the file with the latest metrics."""
    return f"{settings.node.run_dir}/figures.json"


def to_journal(line: str, identifier: str, priority: int) -> None:
    entry = f"MESSAGE={line}\nPRIORITY={priority}\nSYSLOG_IDENTIFIER={identifier}\n"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as journal:
        try:
            journal.sendto(entry.encode(), JOURNAL)
        except OSError:
            return


def measure(settings: Settings, verdict: Verdict, address: str) -> Iterator[tuple[str, float | None]]:
    """Yield the name and the value of each metric, for the node at `address`. An unknown value is None, or is left out."""
    server = _ask_own(settings, address)
    notes = node_state_file.read_node_state(settings.node)
    mode = server.get("zk_server_state", "")
    serves = mode in SERVING_MODES
    # A leader may continue for a while although it can commit nothing. So if the cycle got no session, a server that says that it
    # serves does not prove a quorum.
    quorum = True if serves and verdict.quorum is not None else verdict.quorum
    if serves and notes.get("stalled"):
        yield "Quorum", 0
    else:
        yield "Quorum", None if quorum is None else int(quorum)
    yield "Halted", int(verdict.halted)
    yield "NewGeneration", int(clock.NodeClock().now() - notes.get("went_back", 0) < NEW)
    yield "Impaired", int(bool(notes.get("impaired")))
    yield "RestartDue", 1 if notes.get("restart_due") else None
    yield "ImageDays", image.days(clock.NodeClock().now())
    yield "DiskUsed", _disk_used(settings)
    yield from _backups(settings)
    yield "CertificateDays", _certificate_days(settings)
    if serves:
        yield "Znodes", metric_value(server, "zk_znode_count")
        yield "HeapUsed", _heap_used(settings, server)
        if pulse := notes.get("pulse"):
            limit = min(settings.timing.client_timeout / 3, MAX_PROBE_SECONDS)
            yield "Pulse", round(1000 * (limit if pulse["seconds"] is None else pulse["seconds"]), 1)
        alive = metric_value(server, "zk_num_alive_connections")
        yield "Connections", alive and alive - 1  # without the connection that asks
        yield "ZxidLag", 0 if mode == Mode.LEADER else _lag(settings, address)
        if "zk_version" in server:  # the server has answered `mntr` in time
            yield from _since_before(settings, server)
        # Only a serving server reports the stream: without a leader there is nothing to upload, and `Quorum` shows that.
        yield from _stream(settings, server)
        with contextlib.suppress(OSError):
            yield "SlowFailover", int(bool(tcp_timeouts.read_last_failure(settings)))
        with contextlib.suppress(OSError):
            yield "AuthProblem", int(bool(find_auth_problem(settings)))
    if mode == Mode.LEADER:
        yield from _of_the_leader(server, notes)


def _of_the_leader(server: Mapping[str, str], notes: Mapping[str, Any]) -> Iterator[tuple[str, float | None]]:
    voters = metric_value(server, "zk_quorum_size")
    followers = metric_value(server, "zk_synced_followers")
    strangers = metric_value(server, "zk_synced_non_voting_followers")
    yield "Voters", voters
    if voters is not None and followers is not None:
        # A dead voter may be both out of sync and "mute" (it answers no write). `min` avoids subtracting that voter twice.
        working = min(followers - (strangers or 0) + 1, voters - notes.get("mute", 0))
        yield "Tolerance", working - (voters // 2 + 1)
    yield "Spares", metric_value(server, "zk_synced_observers")
    if "crowded" in notes:
        yield "ZoneMajority", int(notes["crowded"])
    if "dns_failure" in notes:
        if notes["dns_failure"]:
            yield "DnsFailure", max(round(clock.NodeClock().monotonic() - notes["dns_failed"]), 1)
        else:
            yield "DnsFailure", 0


def _heap_used(settings: Settings, server: Mapping[str, str]) -> float | None:
    """Estimate the share of the heap that the tree needs. The JVM's own figure for the used heap would count garbage too."""
    data = metric_value(server, "zk_approximate_data_size")
    znodes = metric_value(server, "zk_znode_count")
    heap = sizing.bytes_of(settings.zookeeper.heap or sizing.heap(sizing.memory_of_machine()))
    return None if data is None or znodes is None else round(100 * (data + ZNODE * znodes) / heap, 1)


def _ask_own(settings: Settings, address: str) -> Mapping[str, str]:
    """Return the values in this server's response to `mntr`, or only the server's mode if that response is late."""
    endpoint = (address, settings.zookeeper.client_port)
    timeout = settings.timing.ask_timeout
    mode = four_letter_words.parse_srvr(four_letter_words.send_word(b"srvr", [endpoint], timeout)[endpoint] or "").mode
    answer = four_letter_words.send_mntr([endpoint], timeout)[endpoint] if mode in SERVING_MODES else None
    return {"zk_server_state": mode, **four_letter_words.parse_mntr(answer or "")}


def _lag(settings: Settings, address: str) -> float | None:
    """Return by how many transactions this server is behind the leader. All servers are queried at the same time.

    Returns None if no leader answers, or if the leader is in another epoch.
    """
    try:
        members = dynamic_config.read_committed(settings.node.conf_dir)
    except (UnknownFact, OSError):
        return None
    own = (address, settings.zookeeper.client_port)
    voters = {(server.address, server.client_port) for server in members.voters} if members else set()
    answers = four_letter_words.send_word(b"srvr", voters | {own}, settings.timing.ask_timeout)
    peers = {endpoint: four_letter_words.parse_srvr(answer or "") for endpoint, answer in answers.items()}
    leader = next((peer for peer in peers.values() if peer.mode is Mode.LEADER), None)
    return peers[own].transactions_behind(leader) if leader else None


def _since_before(settings: Settings, server: Mapping[str, str]) -> Iterator[tuple[str, float | None]]:
    """Yield the average latency and the number of refused connections since the metrics were last collected.

    The server's previous totals are in a file that lasts until the next boot.
    """
    sum_names, count_names = SUMS
    time = sum(metric_value(server, name.format(kind)) or 0 for name in sum_names for kind in LATENCIES)
    requests = sum(metric_value(server, name.format(kind)) or 0 for name in count_names for kind in LATENCIES)
    now = {
        "milliseconds": time,
        "requests": requests,
        "refused": metric_value(server, four_letter_words.REJECTED_CONNECTIONS_METRIC) or 0,
    }
    path = f"{settings.node.run_dir}/counted.json"
    try:
        before = json.loads(files.read_text(path) or "{}")
        files.write_atomically(path, json.dumps(now))
    except (OSError, ValueError):
        return
    if any(before.get(name, 0) > count for name, count in now.items()):  # the server was restarted and counts from 0 again
        before = {}
    grown = {name: count - before.get(name, 0) for name, count in now.items()}
    yield "Latency", round(grown["milliseconds"] / grown["requests"], 3) if grown["requests"] else None
    yield "ConnectionsRefused", grown["refused"]


def _disk_used(settings: Settings) -> float | None:
    """Return how full the fullest disk is. As in df(1), the space that is reserved for root does not count as free."""
    node = settings.node
    used = []
    for folder in {node.data_dir, node.log_dir, node.state_dir}:
        try:
            found = os.statvfs(folder)
        except OSError:
            continue
        taken = found.f_blocks - found.f_bfree
        used.append(100 * taken / (taken + found.f_bavail))
    return round(max(used), 1) if used else None


def _backups(settings: Settings) -> Iterator[tuple[str, float | None]]:
    """Yield the age of the newest verified backup, whether the last drill failed, and whether the cluster has moved.

    The age is the seconds since that backup was known to hold all data. Without a verified backup, it is the seconds since zkboot
    has known that there is none.
    """
    try:
        known = age_file.read_newest_backup(settings.node.state_dir)
        elsewhere = moved_marker.read_cached_warning(settings.node.state_dir)
    except OSError:
        return
    yield "Moved", int(bool(elsewhere)) if settings.backup.copy_bucket else None
    if known is not None:
        yield "BackupAge", round(max(clock.NodeClock().now() - known.as_of, 0))
        yield "DrillFailed", None if known.drill is None else int(bool(known.drill))


def _stream(settings: Settings, server: Mapping[str, str]) -> Iterator[tuple[str, float | None]]:
    """Yield the stream's metrics, unless the stream is off. If the node has uploaded nothing, the age counts from its boot."""
    if settings.backup.stream == "off":
        return
    try:
        known = age_file.read_newest_backup(settings.node.state_dir)
        age = upload_progress.read_seconds_since_upload(settings.node.run_dir)
    except OSError:
        return
    silent = clock.NodeClock().monotonic() if age is None else age
    yield "StreamAge", round(silent)
    if server["zk_server_state"] != Mode.OBSERVER:
        serving = metric_value(server, "zk_uptime")
        if serving is not None:
            yield "StreamStalled", int(min(silent, serving / 1000) > STALLED)
    yield "StreamGap", None if known is None or known.gap is None else int(bool(known.gap))


def _certificate_days(settings: Settings) -> float | None:
    try:
        return certificates.days_until_expiry(settings.node.conf_dir, clock.NodeClock().now())
    except (OSError, ValueError):
        return None
