"""Sends ZooKeeper's four-letter words to many servers at once ("ZooKeeper Commands" in the administrator's guide).

The quick check of each minute asks this node's server, so this module imports nothing slow.
"""

import errno
import select
import socket
import time
from collections.abc import Iterable, Mapping

from zkboot.model import Mode
from zkboot.node_protocols import ServerStats
from zkboot.settings import sizing

Endpoint = tuple[str, int]
NOT_WHITELISTED_TEXT = "not in the whitelist"
NOT_SERVING_TEXT = "not currently serving requests"
# This metric counts the connections that were refused since the server's start because there were too many.
REJECTED_CONNECTIONS_METRIC = "zk_connection_rejected"
# This metric counts the transactions after which the tree's digest was not the leader's.
DIGEST_MISMATCHES_METRIC = "zk_digest_mismatches_count"
ALTERNATE_LOOPBACK_ADDRESS = "127.0.0.2"  # a loopback address that no client on this machine uses
EXTRA_WAIT_SECONDS = 5.0  # for the next chunk of a response that has begun, and for a server to collect its metrics
MAX_RESPONSE_SECONDS = 60.0
# A server keeps metrics for each namespace (top-level znode name) that was ever read or written, until it restarts.
PER_NAMESPACE_METRIC_TAG = b"_per_namespace"
LINES_PER_NAMESPACE = 5
UNFILTERED_RESPONSE_BYTES = 1 << 20  # after this much of a response, the lines of namespaces are dropped
DROPPED_LINES_METRIC = "zkboot_lines_left_out"  # zkboot adds this metric to a response to `mntr`


class ResponseBuffer:
    """A buffer that collects a response chunk by chunk. Its memory does not grow with the number of namespaces."""

    def __init__(self) -> None:
        self._complete_lines = bytearray()
        self._partial_line = b""
        self.dropped_line_count = 0

    def add_chunk(self, chunk: bytes) -> None:
        *lines, self._partial_line = (self._partial_line + chunk).split(b"\n")
        kept_lines = (
            lines
            if len(self._complete_lines) < UNFILTERED_RESPONSE_BYTES
            else [line for line in lines if PER_NAMESPACE_METRIC_TAG not in line]
        )
        self.dropped_line_count += len(lines) - len(kept_lines)
        self._complete_lines += b"".join(line + b"\n" for line in kept_lines)

    def to_text(self) -> str:
        return (self._complete_lines + self._partial_line).decode(errors="replace")


def query_server_stats(endpoints: Iterable[Endpoint], timeout: float) -> dict[Endpoint, ServerStats | None]:
    """Send `srvr` to each server, and also `mntr` to a leader. Returns the parsed responses.

    The result is None for a server that does not answer `srvr` within `timeout` seconds. A leader whose response to `mntr` is
    late is still a leader.
    """
    responses = send_word(b"srvr", endpoints, timeout)
    peers = {endpoint: None if response is None else parse_srvr(response) for endpoint, response in responses.items()}
    leaders = [endpoint for endpoint, peer in peers.items() if peer is not None and peer.mode is Mode.LEADER]
    for endpoint, mntr_response in send_mntr(leaders, timeout).items():
        if peer := peers[endpoint]:
            peers[endpoint] = (
                peer._replace(mntr_timed_out=True) if mntr_response is None else add_leader_metrics(peer, mntr_response)
            )
    return peers


def send_mntr(serving_endpoints: Iterable[Endpoint], timeout: float) -> dict[Endpoint, str | None]:
    """Send `mntr` to servers that are known to serve, and so are worth a longer wait. Returns the responses."""
    return send_word(b"mntr", serving_endpoints, timeout + EXTRA_WAIT_SECONDS)


def send_word(word: bytes, endpoints: Iterable[Endpoint], timeout: float) -> dict[Endpoint, str | None]:
    """Send one word to all servers at once, and return the responses.

    The result is None for a response that does not begin within `timeout` seconds. A response that has begun is read to its end,
    unless it stalls: a server logs an error for each chunk that it cannot send.
    """
    responses: dict[Endpoint, str | None] = dict.fromkeys(endpoints)
    start_time = time.monotonic()
    deadlines: dict[int, float] = {}
    poll = select.poll()
    open_connections: dict[int, tuple[socket.socket, Endpoint, ResponseBuffer]] = {}
    try:
        for endpoint in responses:
            connection = _start_nonblocking_connect(endpoint)
            if connection is not None:
                open_connections[connection.fileno()] = connection, endpoint, ResponseBuffer()
                deadlines[connection.fileno()] = start_time + timeout
                poll.register(connection, select.POLLOUT)
        while open_connections:
            seconds_left = max(deadlines[descriptor] for descriptor in open_connections) - time.monotonic()
            if seconds_left <= 0:
                break
            for descriptor, events in poll.poll(seconds_left * 1000):
                connection, endpoint, received = open_connections[descriptor]
                outcome = _handle_poll_event(connection, word, received, poll, events)
                if events & select.POLLIN:
                    deadlines[descriptor] = min(time.monotonic() + EXTRA_WAIT_SECONDS, start_time + MAX_RESPONSE_SECONDS)
                if outcome is not None:
                    dropped_lines_metric = (
                        f"{DROPPED_LINES_METRIC}\t{received.dropped_line_count}\n" if received.dropped_line_count else ""
                    )
                    responses[endpoint] = (received.to_text() + dropped_lines_metric or None) if outcome else None
                    poll.unregister(descriptor)
                    open_connections.pop(descriptor)[0].close()
    finally:
        for connection, _, _ in open_connections.values():
            connection.close()
    return responses


def parse_srvr(response: str) -> ServerStats:
    """Parse a response to `srvr`. The mode is NONE for a server that runs but does not serve: it answers with a sentence."""
    values = dict(line.split(": ", 1) for line in response.splitlines() if ": " in line)
    try:
        return ServerStats(Mode(values["Mode"].strip()), int(values["Zxid"], 16), znode_count=int(values.get("Node count", 0)))
    except (KeyError, ValueError):
        return ServerStats(Mode.NONE, 0)


def add_leader_metrics(peer: ServerStats, mntr_response: str) -> ServerStats | None:
    """Return `peer` with the leader's metrics from its response to `mntr`.

    Returns `peer` unchanged if the server refuses the word. Returns None if the server has just stopped leading.
    """
    if NOT_WHITELISTED_TEXT in mntr_response:
        return peer
    values = parse_mntr(mntr_response)
    voters = metric_value(values, "zk_quorum_size")
    followers = metric_value(values, "zk_synced_followers")
    if voters is None or followers is None:
        # A server closes a connection without a session after 10 s, also in the middle of its answer.
        return (
            peer._replace(mntr_timed_out=True) if values and values.get("zk_server_state", Mode.LEADER) == Mode.LEADER else None
        )
    non_voting_followers = metric_value(values, "zk_synced_non_voting_followers") or 0
    observers = metric_value(values, "zk_synced_observers")
    return peer._replace(
        synced_followers=int(followers - non_voting_followers),
        quorum_size=int(voters),
        synced_observers=None if observers is None else int(observers),
        snapshot_seconds=_snapshot_duration_seconds(values),
    )


def _snapshot_duration_seconds(mntr_values: Mapping[str, str]) -> float | None:
    """Return how long the server's slowest snapshot since its start took.

    PrometheusMetricsProvider keeps only the sum and the count of these times. With that provider the result is their mean.
    """
    if (slowest := metric_value(mntr_values, "zk_max_snapshottime")) is not None:
        return slowest / 1000
    total = metric_value(mntr_values, "zk_snapshottime_sum")
    count = metric_value(mntr_values, "zk_snapshottime_count")
    return total / count / 1000 if total is not None and count else None


def parse_mntr(response: str) -> Mapping[str, str]:
    return dict(line.split("\t", 1) for line in response.splitlines() if "\t" in line)


def metric_value(mntr_values: Mapping[str, str], name: str) -> float | None:
    """Return one metric of `mntr`; None if the metric is missing.

    PrometheusMetricsProvider writes each number with a decimal point, as in 2.0.
    """
    try:
        value = float(mntr_values[name])
    except (KeyError, ValueError):
        return None
    return int(value) if value.is_integer() else value


def estimate_used_heap_bytes(mntr_values: Mapping[str, str]) -> float | None:
    """Estimate the heap that the server needs for its tree and its watches; None if the server does not serve."""
    data_bytes = metric_value(mntr_values, "zk_approximate_data_size")
    znode_count = metric_value(mntr_values, "zk_znode_count")
    if data_bytes is None or znode_count is None:
        return None
    return sizing.estimate_used_heap_bytes(data_bytes, znode_count, metric_value(mntr_values, "zk_watch_count") or 0)


def _start_nonblocking_connect(endpoint: Endpoint) -> socket.socket | None:
    """Begin to open a connection. Returns None if that fails at once (refused, unknown name, no file descriptor left)."""
    connection = None
    try:
        connection = socket.socket(socket.AF_INET6 if ":" in endpoint[0] else socket.AF_INET, socket.SOCK_STREAM)
        connection.setblocking(False)
        bind_alternate_loopback_if_local(connection, endpoint)
        if connection.connect_ex(endpoint) in (0, errno.EINPROGRESS):
            return connection
    except OSError:
        pass
    if connection is not None:
        connection.close()
    return None


def bind_alternate_loopback_if_local(connection: socket.socket, endpoint: Endpoint) -> None:
    """If the server is on this machine, bind the socket to another source address than the server's local clients use.

    A server accepts `maxClientCnxns` connections from one address. It closes the next connection without reading it, and would
    look dead. If there is no other address, as with IPv6, the usual address is used.
    """
    try:
        with socket.socket(connection.family, socket.SOCK_DGRAM) as route:
            route.connect(endpoint)  # sends nothing
            if route.getsockname()[0] in (endpoint[0], "127.0.0.1"):
                connection.bind((ALTERNATE_LOOPBACK_ADDRESS, 0))
    except OSError:
        return


def _handle_poll_event(
    connection: socket.socket, word: bytes, received: ResponseBuffer, poll: select.poll, events: int
) -> bool | None:
    """Send the word when the connection has opened, or receive the next chunk of the response.

    Returns True at the end of the response, False if the connection failed, and None while more is expected.
    """
    try:
        if events & select.POLLOUT:
            connection.send(word)
            poll.modify(connection, select.POLLIN)
            return None
        chunk = connection.recv(65536)
    except BlockingIOError:
        return None
    except OSError:
        return False
    received.add_chunk(chunk)
    return None if chunk else True
