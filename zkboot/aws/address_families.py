"""Connects to AWS over IPv6 and IPv4 side by side, so that a family which the network drops holds up no call (RFC 8305).

urllib3 tries a name's addresses one after the other, each for the whole connect timeout. With DNS64, S3's name begins with eight
IPv6 addresses, and a security group may drop them all. A preference for IPv4 would move that delay to networks that drop IPv4.
"""

import os
import selectors
import socket
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from urllib3.util import Timeout
from urllib3.util import connection as urllib3_connection

# The head start of the family that the resolver prefers. The other family can still win, as after one lost packet.
HEAD_START_SECONDS = 0.1

_connect_in_turn = urllib3_connection.create_connection


def use_both_families() -> None:
    """Replace urllib3's way to connect, in the whole process.

    botocore has no option for this, and it creates further clients by itself, which fetch credentials.
    """
    urllib3_connection.create_connection = _connect


def _connect(
    address: tuple[str, int],
    timeout: Any = Timeout.DEFAULT_TIMEOUT,
    source_address: tuple[str, int] | None = None,
    socket_options: Any = None,
) -> socket.socket:
    if source_address or not timeout or not isinstance(timeout, int | float):  # the caller is not one of zkboot's clients
        return _connect_in_turn(address, timeout, source_address, socket_options)
    host, port = address
    addresses_by_family: dict[int, list[Any]] = {}
    for family, *_, resolved in socket.getaddrinfo(
        host.strip("[]"), port, urllib3_connection.allowed_gai_family(), socket.SOCK_STREAM
    ):
        addresses_by_family.setdefault(family, []).append(resolved)
    connected = _race_families(addresses_by_family, timeout, socket_options or ())
    connected.settimeout(timeout)
    return connected


def _race_families(untried: dict[int, list[Any]], timeout: float, options: Sequence[Any]) -> socket.socket:
    """Return the first connection, or raise the last OSError. Each family tries its addresses in turn, each for `timeout`."""
    next_attempt_at = {family: time.monotonic() + rank * HEAD_START_SECONDS for rank, family in enumerate(untried)}
    attempts: dict[int, socket.socket] = {}
    error = OSError("the name has no address")
    try:
        while next_attempt_at:
            family = min(next_attempt_at, key=next_attempt_at.__getitem__)
            if attempts and (ended := _wait_for_attempt(attempts, next_attempt_at[family])):
                family = ended.family
                if not (code := ended.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)):
                    return attempts.pop(family)
                error = OSError(code, os.strerror(code))
            elif family in attempts:
                error = TimeoutError("timed out")
            if family in attempts:
                attempts.pop(family).close()
            if not untried[family]:
                del next_attempt_at[family]
                continue
            try:
                attempts[family] = _begin_attempt(family, untried[family].pop(0), options)
                next_attempt_at[family] = time.monotonic() + timeout
            except OSError as failure:  # for example, there is no route
                error = failure
                next_attempt_at[family] = time.monotonic()
        raise error
    finally:
        for attempt in attempts.values():
            attempt.close()


def _begin_attempt(family: int, address: Any, options: Sequence[Any]) -> socket.socket:
    attempt = socket.socket(family, socket.SOCK_STREAM)
    try:
        for option in options:
            attempt.setsockopt(*option)
        attempt.setblocking(False)
        with suppress(BlockingIOError):
            attempt.connect(address)
    except OSError:
        attempt.close()
        raise
    return attempt


def _wait_for_attempt(attempts: dict[int, socket.socket], deadline: float) -> socket.socket | None:
    """Return an attempt that has connected or failed, or None at the deadline."""
    with selectors.DefaultSelector() as selector:
        for attempt in attempts.values():
            selector.register(attempt, selectors.EVENT_WRITE)
        ended = {key.fileobj for key, _ in selector.select(deadline - time.monotonic())}
    return next((attempt for attempt in attempts.values() if attempt in ended), None)
