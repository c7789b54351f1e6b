"""Sends ZooKeeper's four-letter words to many servers at once ("ZooKeeper Commands" in the administrator's guide).

The quick check of each minute asks this node's server, so this module imports nothing slow.
"""

import errno
import select
import socket
import time
from collections.abc import Iterable, Mapping

from zkboot.model import Mode
from zkboot.node_protocols import Peer

Endpoint = tuple[str, int]
REFUSED = "not in the whitelist"
NOT_SERVING = "not currently serving requests"
# This metric counts the connections that were refused since the server's start because there were too many.
REJECTED = "zk_connection_rejected"
# This metric counts the transactions after which the tree's digest was not the leader's.
MISMATCHES = "zk_digest_mismatches_count"
APART = "127.0.0.2"  # a loopback address that no client on this machine uses
PATIENCE = 5.0  # for the next chunk of a response that has begun, and for a server to collect its metrics
LONGEST_ANSWER = 60.0
# A server keeps metrics for each namespace (top-level znode name) that was ever read or written, until it restarts.
PER_NAME = b"_per_namespace"
LINES_PER_NAME = 5
KEPT = 1 << 20  # after this much of a response, the lines of namespaces are dropped
LEFT_OUT = "zkboot_lines_left_out"  # zkboot adds this metric to a response to `mntr`


class Lines:
    """A buffer that collects a response chunk by chunk. Its memory does not grow with the number of namespaces."""

    def __init__(self) -> None:
        self._kept = bytearray()
        self._open = b""
        self.left_out = 0

    def add(self, piece: bytes) -> None:
        *lines, self._open = (self._open + piece).split(b"\n")
        wanted = lines if len(self._kept) < KEPT else [line for line in lines if PER_NAME not in line]
        self.left_out += len(lines) - len(wanted)
        self._kept += b"".join(line + b"\n" for line in wanted)

    def text(self) -> str:
        return (self._kept + self._open).decode(errors="replace")


def ask(endpoints: Iterable[Endpoint], timeout: float) -> dict[Endpoint, Peer | None]:
    """Send `srvr` to each server, and also `mntr` to a leader. Returns the parsed responses.

    The result is None for a server that does not answer `srvr` within `timeout` seconds. A leader whose response to `mntr` is
    late is still a leader.
    """
    answers = send_word(b"srvr", endpoints, timeout)
    peers = {endpoint: None if answer is None else parse_srvr(answer) for endpoint, answer in answers.items()}
    leaders = [endpoint for endpoint, peer in peers.items() if peer is not None and peer.mode is Mode.LEADER]
    for endpoint, figures in monitor(leaders, timeout).items():
        if peer := peers[endpoint]:
            peers[endpoint] = peer._replace(late=True) if figures is None else add_mntr(peer, figures)
    return peers


def monitor(serving: Iterable[Endpoint], timeout: float) -> dict[Endpoint, str | None]:
    """Send `mntr` to servers that are known to serve, and so are worth a longer wait. Returns the responses."""
    return send_word(b"mntr", serving, timeout + PATIENCE)


def send_word(word: bytes, endpoints: Iterable[Endpoint], timeout: float) -> dict[Endpoint, str | None]:
    """Send one word to all servers at once, and return the responses.

    The result is None for a response that does not begin within `timeout` seconds. A response that has begun is read to its end,
    unless it stalls: a server logs an error for each chunk that it cannot send.
    """
    answers: dict[Endpoint, str | None] = dict.fromkeys(endpoints)
    began = time.monotonic()
    deadlines: dict[int, float] = {}
    poll = select.poll()
    open_ones: dict[int, tuple[socket.socket, Endpoint, Lines]] = {}
    try:
        for endpoint in answers:
            connection = _connect(endpoint)
            if connection is not None:
                open_ones[connection.fileno()] = connection, endpoint, Lines()
                deadlines[connection.fileno()] = began + timeout
                poll.register(connection, select.POLLOUT)
        while open_ones:
            left = max(deadlines[descriptor] for descriptor in open_ones) - time.monotonic()
            if left <= 0:
                break
            for descriptor, events in poll.poll(left * 1000):
                connection, endpoint, received = open_ones[descriptor]
                ended = _go_on(connection, word, received, poll, events)
                if events & select.POLLIN:
                    deadlines[descriptor] = min(time.monotonic() + PATIENCE, began + LONGEST_ANSWER)
                if ended is not None:
                    more = f"{LEFT_OUT}\t{received.left_out}\n" if received.left_out else ""
                    answers[endpoint] = (received.text() + more or None) if ended else None
                    poll.unregister(descriptor)
                    open_ones.pop(descriptor)[0].close()
    finally:
        for connection, _, _ in open_ones.values():
            connection.close()
    return answers


def parse_srvr(answer: str) -> Peer:
    """Parse a response to `srvr`. The mode is NONE for a server that runs but does not serve: it answers with a sentence."""
    values = dict(line.split(": ", 1) for line in answer.splitlines() if ": " in line)
    try:
        return Peer(Mode(values["Mode"].strip()), int(values["Zxid"], 16), znodes=int(values.get("Node count", 0)))
    except (KeyError, ValueError):
        return Peer(Mode.NONE, 0)


def add_mntr(peer: Peer, answer: str) -> Peer | None:
    """Return `peer` with the leader's metrics from its response to `mntr`.

    Returns `peer` unchanged if the server refuses the word. Returns None if the server has just stopped leading.
    """
    if REFUSED in answer:
        return peer
    values = parse_mntr(answer)
    voters = number(values, "zk_quorum_size")
    followers = number(values, "zk_synced_followers")
    if voters is None or followers is None:
        # A server closes a connection without a session after 10 s, also in the middle of its answer.
        return peer._replace(late=True) if values and values.get("zk_server_state", Mode.LEADER) == Mode.LEADER else None
    strangers = number(values, "zk_synced_non_voting_followers") or 0
    observers = number(values, "zk_synced_observers")
    return peer._replace(
        synced_followers=int(followers - strangers),
        quorum_size=int(voters),
        synced_observers=None if observers is None else int(observers),
        snapshot_seconds=_snapshot_seconds(values),
    )


def _snapshot_seconds(values: Mapping[str, str]) -> float | None:
    """Return how long the server's slowest snapshot since its start took.

    PrometheusMetricsProvider keeps only the sum and the count of these times. With that provider the result is their mean.
    """
    if (slowest := number(values, "zk_max_snapshottime")) is not None:
        return slowest / 1000
    total = number(values, "zk_snapshottime_sum")
    count = number(values, "zk_snapshottime_count")
    return total / count / 1000 if total is not None and count else None


def parse_mntr(answer: str) -> Mapping[str, str]:
    return dict(line.split("\t", 1) for line in answer.splitlines() if "\t" in line)


def number(values: Mapping[str, str], name: str) -> float | None:
    """Return one metric of `mntr`; None if the metric is missing.

    PrometheusMetricsProvider writes each number with a decimal point, as in 2.0.
    """
    try:
        value = float(values[name])
    except (KeyError, ValueError):
        return None
    return int(value) if value.is_integer() else value


def _connect(endpoint: Endpoint) -> socket.socket | None:
    """Begin to open a connection. Returns None if that fails at once (refused, unknown name, no file descriptor left)."""
    connection = None
    try:
        connection = socket.socket(socket.AF_INET6 if ":" in endpoint[0] else socket.AF_INET, socket.SOCK_STREAM)
        connection.setblocking(False)
        come_apart(connection, endpoint)
        if connection.connect_ex(endpoint) in (0, errno.EINPROGRESS):
            return connection
    except OSError:
        pass
    if connection is not None:
        connection.close()
    return None


def come_apart(connection: socket.socket, endpoint: Endpoint) -> None:
    """If the server is on this machine, bind the socket to another source address than the server's local clients use.

    A server accepts `maxClientCnxns` connections from one address. It closes the next connection without reading it, and would
    look dead. If there is no other address, as with IPv6, the usual address is used.
    """
    try:
        with socket.socket(connection.family, socket.SOCK_DGRAM) as route:
            route.connect(endpoint)  # sends nothing
            if route.getsockname()[0] in (endpoint[0], "127.0.0.1"):
                connection.bind((APART, 0))
    except OSError:
        return


def _go_on(connection: socket.socket, word: bytes, received: Lines, poll: select.poll, events: int) -> bool | None:
    """Send the word when the connection has opened, or receive the next chunk of the response.

    Returns True at the end of the response, False if the connection failed, and None while more is expected.
    """
    try:
        if events & select.POLLOUT:
            connection.send(word)
            poll.modify(connection, select.POLLIN)
            return None
        piece = connection.recv(65536)
    except BlockingIOError:
        return None
    except OSError:
        return False
    received.add(piece)
    return None if piece else True
