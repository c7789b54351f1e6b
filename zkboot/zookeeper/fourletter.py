"""Sends ZooKeeper's four-letter words to many servers at once ("ZooKeeper Commands" in the administrator's guide).

The quick check of each minute asks this node's server, so this module imports nothing slow.
"""

import errno
import select
import socket
import time
from collections.abc import Iterable, Mapping

from zkboot.model import Mode
from zkboot.world import Peer

Endpoint = tuple[str, int]
WHITELIST = "4lw.commands.whitelist=srvr, mntr"  # the line of zoo.cfg that lets a server answer these words
REFUSED = "not in the whitelist"
NOT_SERVING = "not currently serving requests"
REJECTED = "zk_connection_rejected"  # in `mntr`: connections refused since the server's start because there were too many
MISMATCHES = "zk_digest_mismatches_count"  # in `mntr`: transactions after which the tree's digest was not the leader's
APART = "127.0.0.2"  # a loopback address that no client on this machine uses


def ask(endpoints: Iterable[Endpoint], timeout: float) -> dict[Endpoint, Peer | None]:
    """The answer of each server to `srvr`, and of a leader also to `mntr`. None for a server that does not answer in time.

    `timeout` is in seconds, for each of the two words.
    """
    answers = send_word(b"srvr", endpoints, timeout)
    peers = {endpoint: None if answer is None else parse_srvr(answer) for endpoint, answer in answers.items()}
    leaders = [endpoint for endpoint, peer in peers.items() if peer is not None and peer.mode is Mode.LEADER]
    for endpoint, figures in send_word(b"mntr", leaders, timeout).items():
        peer = peers[endpoint]
        peers[endpoint] = None if figures is None or peer is None else add_mntr(peer, figures)
    return peers


def send_word(word: bytes, endpoints: Iterable[Endpoint], timeout: float) -> dict[Endpoint, str | None]:
    """Send one word to all servers at once. Returns the answers; None for an answer that did not end within `timeout` seconds."""
    answers: dict[Endpoint, str | None] = dict.fromkeys(endpoints)
    deadline = time.monotonic() + timeout
    poll = select.poll()
    open_ones: dict[int, tuple[socket.socket, Endpoint, bytearray]] = {}
    try:
        for endpoint in answers:
            connection = _connect(endpoint)
            if connection is not None:
                open_ones[connection.fileno()] = connection, endpoint, bytearray()
                poll.register(connection, select.POLLOUT)
        while open_ones and (left := deadline - time.monotonic()) > 0:
            for descriptor, events in poll.poll(left * 1000):
                connection, endpoint, received = open_ones[descriptor]
                ended = _go_on(connection, word, received, poll, events)
                if ended is not None:
                    answers[endpoint] = received.decode(errors="replace") if ended and received else None
                    poll.unregister(descriptor)
                    open_ones.pop(descriptor)[0].close()
    finally:
        for connection, _, _ in open_ones.values():
            connection.close()
    return answers


def parse_srvr(answer: str) -> Peer:
    """The server's answer to `srvr`. The mode is NONE for a server that runs but does not serve: it answers with a sentence."""
    values = dict(line.split(": ", 1) for line in answer.splitlines() if ": " in line)
    try:
        return Peer(Mode(values["Mode"].strip()), int(values["Zxid"], 16))
    except (KeyError, ValueError):
        return Peer(Mode.NONE, 0)


def add_mntr(peer: Peer, answer: str) -> Peer | None:
    """Add the leader's figures to `peer`.

    Returns `peer` unchanged if the server refuses the word. Returns None if the figures are missing, because the server has just
    stopped leading.
    """
    if REFUSED in answer:
        return peer
    values = parse_mntr(answer)
    voters, followers = number(values, "zk_quorum_size"), number(values, "zk_synced_followers")
    if voters is None or followers is None:
        return None
    strangers = number(values, "zk_synced_non_voting_followers") or 0
    observers = number(values, "zk_synced_observers")
    return peer._replace(
        synced_followers=int(followers - strangers),
        quorum_size=int(voters),
        synced_observers=None if observers is None else int(observers),
    )


def parse_mntr(answer: str) -> Mapping[str, str]:
    return dict(line.split("\t", 1) for line in answer.splitlines() if "\t" in line)


def number(values: Mapping[str, str], name: str) -> float | None:
    """One figure of `mntr`; None if it is missing. PrometheusMetricsProvider writes each number with a decimal point, as 2.0."""
    try:
        value = float(values[name])
    except (KeyError, ValueError):
        return None
    return int(value) if value.is_integer() else value


def _connect(endpoint: Endpoint) -> socket.socket | None:
    """A connection that is being opened; None if that is not possible (refused, unknown name, no file descriptor left)."""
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
    """Connect to a server on this machine from another address than its local clients use.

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


def _go_on(connection: socket.socket, word: bytes, received: bytearray, poll: select.poll, events: int) -> bool | None:
    """Send the word when the connection is open, and receive the answer.

    Returns True at the answer's end, False if the connection failed, None while more is expected.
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
    received += piece
    return None if piece else True
