"""Tests whether this node can connect to the ports of other members.

A server logs an error for each connection to its quorum or election port that does not speak its protocol. So the probe resets a
connection instead of completing the handshake, as HAProxy's health checks do. Only the other kernel sees such a connection.

The quick check of each minute runs the probe, so this module imports nothing slow.
"""

import errno
import os
import select
import socket
import struct
import time
from collections.abc import Collection, Iterable
from contextlib import ExitStack

from zkboot.model import SERVING_MODES, Configuration, Mode, Server
from zkboot.node_protocols import ServerStats
from zkboot.zookeeper.protocol import four_letter_words
from zkboot.zookeeper.protocol.four_letter_words import Endpoint

CONNECT_TIMEOUT_SECONDS = 1.5  # Linux sends a lost SYN again after one second
CONFIRMATION_DELAY_SECONDS = 1.0  # a server closes its election port for a moment at each reconfiguration
RESET_ON_CLOSE = struct.pack("ii", 1, 0)  # SO_LINGER in socket(7)


def try_connect_all(endpoints: Iterable[Endpoint]) -> dict[Endpoint, OSError | None]:
    """Connect to all endpoints at once. Return the error of each, or None if it accepts. Raises OSError without sockets."""
    errors: dict[Endpoint, OSError | None] = dict.fromkeys(endpoints, TimeoutError("timed out"))
    pending: dict[int, tuple[socket.socket, Endpoint]] = {}
    poll = select.poll()
    with ExitStack() as stack:
        for endpoint in errors:
            connection = stack.enter_context(socket.socket(socket.AF_INET6 if ":" in endpoint[0] else socket.AF_INET))
            connection.setblocking(False)
            # The kernel holds the last packet of the handshake back for 200 ms, and the reset comes before it.
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 0)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE)
            code = connection.connect_ex(endpoint)
            if code == errno.EINPROGRESS:
                pending[connection.fileno()] = connection, endpoint
                poll.register(connection, select.POLLOUT)
            else:
                errors[endpoint] = _to_error(code)
        deadline = time.monotonic() + CONNECT_TIMEOUT_SECONDS
        while pending and (seconds_left := deadline - time.monotonic()) > 0:
            for descriptor, _ in poll.poll(seconds_left * 1000):
                poll.unregister(descriptor)
                connection, endpoint = pending.pop(descriptor)
                with connection:
                    errors[endpoint] = _to_error(connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))
    return errors


def _to_error(code: int) -> OSError | None:
    return OSError(code, os.strerror(code)) if code else None


def find_closed_ports(
    configuration: Configuration, server_ids: Collection[int], own_address: str, ask_timeout: float
) -> dict[int, tuple[int, ...]]:
    """Return the ports of these members to which this node cannot connect, by server id. Raises OSError.

    A member whose host may be down, or whose server is stopped or starting, is left out: its ports are unknown.
    """
    members = [server for server in configuration.servers if server.id in server_ids]
    first = _probe_members(configuration, members, own_address, ask_timeout)
    if not any(first.values()):
        return first
    time.sleep(CONFIRMATION_DELAY_SECONDS)
    second = _probe_members(configuration, members, own_address, ask_timeout)
    return {server_id: ports for server_id, ports in second.items() if not ports or first.get(server_id)}


def _probe_members(
    configuration: Configuration, members: list[Server], own_address: str, ask_timeout: float
) -> dict[int, tuple[int, ...]]:
    errors = try_connect_all((member.address, port) for member in members for port in _list_ports(member))

    def is_refused(member: Server, port: int) -> bool:
        return isinstance(errors[member.address, port], ConnectionRefusedError)

    def is_reached(member: Server, port: int) -> bool:
        # Only a leader listens on its quorum port. The refusal of any other member shows that the packets arrive.
        return not errors[member.address, port] or (port == member.quorum_port and is_refused(member, port))

    failed = {member.id: tuple(port for port in _list_ports(member) if not is_reached(member, port)) for member in members}
    if not any(failed.values()):
        return failed
    answering = [
        (server.address, server.client_port)
        for server in configuration.servers
        if server.address == own_address or (server in members and is_reached(server, server.client_port))
    ]
    stats = four_letter_words.query_server_stats(answering, ask_timeout)
    all_follow = any(answer and _leads_all_members(answer, configuration) for answer in stats.values())

    def is_conclusive(member: Server) -> bool:
        if not is_reached(member, member.client_port):
            return all_follow
        answer = stats[member.address, member.client_port]
        return not is_refused(member, member.election_port) or (answer is not None and answer.mode in SERVING_MODES)

    return {member.id: failed[member.id] for member in members if is_conclusive(member)}


def _list_ports(member: Server) -> tuple[int, ...]:
    return member.client_port, member.quorum_port, member.election_port


def _leads_all_members(stats: ServerStats, configuration: Configuration) -> bool:
    """Whether this server leads, and all members are in sync with it. Then even a member that is silent here is alive."""
    return (
        stats.mode is Mode.LEADER
        and stats.synced_followers + 1 >= len(configuration.voters)
        and (stats.synced_observers or 0) >= len(configuration.observers)
    )
