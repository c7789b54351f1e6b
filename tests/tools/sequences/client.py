"""The client that writes during a sequence.

It speaks ZooKeeper's protocol on a plain socket. kazoo would send a waiting request on its next connection, and would wait for a
dead host as long as the session lasts: here that is longer than any sequence.
"""

import itertools
import socket
import ssl
import struct
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from kazoo.protocol.serialization import Connect, Create2, GetChildren, GetData, ReplyHeader, SetData
from kazoo.security import OPEN_ACL_UNSAFE

from tests.lab.ensemble import CLIENT_PORT
from tests.tools.sequences.model import Sight, Write

SESSION = 1_800_000  # milliseconds
ANSWER = 5.0  # seconds
PAUSE = 0.25  # seconds between two writes, and between two attempts to connect
NO_SESSION = (0, bytes(16))
OWN = {"zookeeper", "zkboot"}  # znodes that no client has written
LENGTH = struct.Struct("!i")


class Connection:
    """One connection to one server. Each method raises OSError if the server refuses, or does not answer."""

    def __init__(self, address: str, certificate: Path | None) -> None:
        self._socket = socket.create_connection((address, CLIENT_PORT), ANSWER)
        self._numbers = itertools.count(1)
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(certificate)
            context.load_cert_chain(certificate)
            self._socket = context.wrap_socket(self._socket, server_hostname=address)

    def close(self) -> None:
        self._socket.close()

    def attach(self, session: tuple[int, bytes] = NO_SESSION, seen: int = 0) -> tuple[int, bytes]:
        """Go on with a session, or begin one. Returns its id and password, or NO_SESSION if it has ended."""
        answer, _ = Connect.deserialize(self._exchange(Connect(0, seen, SESSION, *session, False).serialize()), 0)
        return (answer.session_id, answer.passwd) if answer.time_out > 0 else NO_SESSION

    def touch(self) -> int:
        """Write without a change of the tree, and return the zxid. Later reads have all earlier writes."""
        return int(self._ask(SetData("/", b"", -1)).mzxid)

    def create(self, name: str) -> int:
        return int(self._ask(Create2(f"/{name}", name.encode(), OPEN_ACL_UNSAFE, 0))[1].czxid)

    def names(self) -> frozenset[str]:
        return frozenset(self._ask(GetChildren("/", None))) - OWN

    def tree(self) -> dict[str, tuple[bytes, Any]]:
        """Return the data and the stat of each znode."""
        self.touch()
        return {name: self._ask(GetData(f"/{name}", None)) for name in self.names()}

    def _ask(self, request: Any) -> Any:
        answer = self._exchange(struct.pack("!ii", next(self._numbers), request.type) + request.serialize())
        header, offset = ReplyHeader.deserialize(answer, 0)
        if header.err:
            raise ConnectionError(f"ZooKeeper's error {header.err}")
        return request.deserialize(answer, offset)

    def _exchange(self, message: bytes) -> bytes:
        self._socket.sendall(LENGTH.pack(len(message)) + message)
        return self._read(LENGTH.unpack(self._read(LENGTH.size))[0])

    def _read(self, size: int) -> bytes:
        found = b""
        while len(found) < size:
            if not (more := self._socket.recv(size - len(found))):
                raise ConnectionError("the server has closed the connection")
            found += more
        return found


class Writer:
    """Writes in one session to one of `addresses()`, from `start` to `stop`. With TLS it tries all its `certificates`."""

    def __init__(self, addresses: Callable[[], Sequence[str]]) -> None:
        self.sights: list[Sight] = []
        self.unanswered: set[str] = set()
        self.certificates: list[Path] = []
        self.pause = PAUSE
        self.acknowledged = 0
        self._addresses = addresses
        self._names = (f"w{number:05}" for number in itertools.count())
        self._session, self._seen, self._session_ended = NO_SESSION, 0, False
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        self._stopped.set()
        self._thread.join()

    def _run(self) -> None:
        for address, certificate in self._attempts():
            with suppress(OSError), closing(Connection(address, certificate)) as connection:
                self._write(connection)

    def _attempts(self) -> Iterator[tuple[str, Path | None]]:
        while not self._stopped.wait(PAUSE):
            yield from itertools.product(self._addresses(), self.certificates[::-1] or [None])

    def _write(self, connection: Connection) -> None:
        self._session = connection.attach(self._session, self._seen)
        if self._session == NO_SESSION:
            self._session_ended = True
            return
        self._seen = connection.touch()
        sight = Sight(self._seen >> 32, connection.names(), self._session_ended, [])
        self.sights.append(sight)
        self._session_ended = False
        while not self._stopped.wait(self.pause):
            self.unanswered.add(name := next(self._names))
            self._seen = connection.create(name)
            self.unanswered.remove(name)
            sight.writes.append(Write(name, self._seen, time.monotonic()))
            self.acknowledged += 1
