"""Reads and writes of random znodes, in ZooKeeper's protocol. A client library would take the CPU time that the servers need."""

import random
import select
import socket
import struct
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager

from tests.lab.errors import LabError

SESSIONS = 15
WRITES = 0.3  # of all requests
UNDER_WAY = 32  # requests of each session, at full speed
BURST = 4  # requests that are due together, at a steady rate
PATIENCE = 40  # seconds: the timeout of a session, and the longest wait for an answer
GET_DATA, SET_DATA = 4, 5
NO_WATCH, NEW_DATA = b"\0", struct.pack(">i100si", 100, b"x" * 100, -1)
ANSWER = struct.Struct(">i12xi")  # its length, and behind xid and zxid its error


class Session:
    """One connection, and for each of its unanswered requests the moment at which it was due."""

    def __init__(self, connection: socket.socket) -> None:
        self.connection, self.due = connection, deque[float]()
        self._xid, self._received = 0, b""
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.sendall(struct.pack(">iiqiqi16s?", 45, 0, 0, PATIENCE * 1000, 0, 16, b"", False))
        with connection.makefile("rb") as file:
            file.read(int.from_bytes(file.read(4)))

    def send(self, requests: Sequence[tuple[int, bytes]], due: float) -> None:
        numbered = enumerate(requests, self._xid + 1)
        self.connection.sendall(b"".join(struct.pack(">iii", len(body) + 8, xid, kind) + body for xid, (kind, body) in numbered))
        self._xid += len(requests)
        self.due.extend([due] * len(requests))

    def receive(self) -> list[float]:
        """Return for each answer that has come how many seconds have passed since its request was due."""
        if not (piece := self.connection.recv(1 << 16)):
            raise LabError("a server has closed a connection under load")
        received, at, now, waits = self._received + piece, 0, time.monotonic(), []
        while at + ANSWER.size <= len(received):
            length, error = ANSWER.unpack_from(received, at)
            if error:
                raise LabError(f"a server has answered with the error {error}")
            if at + 4 + length > len(received):
                break
            at += 4 + length
            waits.append(now - self.due.popleft())
        self._received = received[at:]
        return waits


class Load:
    """`path` draws a znode that exists. Each run makes the same requests."""

    def __init__(self, sessions: Sequence[Session], path: Callable[[random.Random], bytes]) -> None:
        self._sessions = {session.connection: session for session in sessions}
        self._path, self._random = path, random.Random(1)

    def at_full_speed(self, seconds: float) -> int:
        """Return how many requests were answered in that time."""
        answered, end = 0, time.monotonic() + seconds
        while (now := time.monotonic()) < end:
            for session in self._sessions.values():
                if len(session.due) <= UNDER_WAY - BURST:
                    session.send(self._requests(UNDER_WAY - len(session.due)), now)
            answered += len(self._answers(end - now))
        self._rest()
        return answered

    def at_rate(self, rate: int, seconds: float) -> list[float]:
        """Return the latency of each request. It counts from when the request was due, so a stall is felt by all behind it."""
        sessions, waits, began = list(self._sessions.values()), [], time.monotonic()
        for number in range(int(rate * seconds / BURST)):
            due = began + number * BURST / rate
            while (left := due - time.monotonic()) > 0:
                waits += self._answers(left)
            sessions[number % len(sessions)].send(self._requests(BURST), due)
        return waits + self._rest()

    def _requests(self, count: int) -> list[tuple[int, bytes]]:
        names = (len(path := self._path(self._random)).to_bytes(4) + path for _ in range(count))
        return [(SET_DATA, name + NEW_DATA) if self._random.random() < WRITES else (GET_DATA, name + NO_WATCH) for name in names]

    def _answers(self, timeout: float) -> list[float]:
        ready, _, _ = select.select(self._sessions, [], [], timeout)
        return [wait for connection in ready for wait in self._sessions[connection].receive()]

    def _rest(self) -> list[float]:
        waits, end = [], time.monotonic() + PATIENCE
        while any(session.due for session in self._sessions.values()):
            if time.monotonic() > end:
                raise LabError(f"requests have no answer after {PATIENCE} s")
            waits += self._answers(1)
        return waits


@contextmanager
def load_on(addresses: Sequence[str], path: Callable[[random.Random], bytes]) -> Iterator[Load]:
    """Yield a load whose sessions are spread evenly over these servers."""
    with ExitStack() as stack:
        endpoints = [(addresses[number % len(addresses)], 2181) for number in range(SESSIONS)]
        yield Load([Session(stack.enter_context(socket.create_connection(one, PATIENCE))) for one in endpoints], path)
