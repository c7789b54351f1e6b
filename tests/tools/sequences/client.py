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

from kazoo.protocol.serialization import Connect, Create, GetChildren, GetData, ReplyHeader, SetData
from kazoo.security import OPEN_ACL_UNSAFE

from tests.lab.ensemble import CLIENT_PORT
from tests.tools.sequences.model import Sight, Write

SESSION = 1_800_000  # milliseconds
ANSWER = 5.0  # seconds
PAUSE = 0.15  # seconds between two writes
AGAIN = 0.25  # seconds between two attempts to connect
NO_SESSION = (0, bytes(16))
OWN = {"zookeeper", "zkboot", "applications"}  # znodes of others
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
        self._send(Connect(0, seen, SESSION, *session, False).serialize())
        answer, _ = Connect.deserialize(self._receive(), 0)
        return (answer.session_id, answer.passwd) if answer.time_out > 0 else NO_SESSION

    def touch(self) -> int:
        """Write without a change of the tree, and return the zxid. Later reads have all earlier writes."""
        return int(self._ask(SetData("/", b"", -1)).mzxid)

    def create(self, name: str, flags: int = 0) -> int:
        """Return the zxid."""
        self.send_create(name, flags)
        return self.created()

    def send_create(self, name: str, flags: int = 0, then: bytes = b"") -> None:
        self._send(self._packed(Create(f"/{name}", name.encode(), OPEN_ACL_UNSAFE, flags)), then)

    def created(self) -> int:
        return self._answer()[0]

    def names(self) -> frozenset[str]:
        return frozenset(self._ask(GetChildren("/", None))) - OWN

    def tree(self) -> dict[str, tuple[bytes, Any]]:
        """Return the data and the stat of each znode."""
        self.touch()
        return {name: self._ask(GetData(f"/{name}", None)) for name in self.names()}

    def _ask(self, request: Any) -> Any:
        self._send(self._packed(request))
        return request.deserialize(self._answer()[1], 0)

    def _packed(self, request: Any) -> bytes:
        return struct.pack("!ii", next(self._numbers), request.type) + bytes(request.serialize())

    def _answer(self) -> tuple[int, bytes]:
        """Return the zxid and the body."""
        header, offset = ReplyHeader.deserialize(answer := self._receive(), 0)
        if header.err:
            raise ConnectionError(f"ZooKeeper's error {header.err}")
        return header.zxid, answer[offset:]

    def _send(self, *messages: bytes) -> None:
        self._socket.sendall(b"".join(LENGTH.pack(len(message)) + message for message in messages if message))

    def _receive(self) -> bytes:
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
        self.ending = ""  # of each name
        self.odd: list[Callable[[Connection, str], int]] = []  # each makes one write in its own way, and returns the zxid
        self.resting = False
        self.acknowledged = 0
        self._overslept = 0.0
        self._writing = threading.Lock()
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

    def rest(self) -> None:
        """Return when no write is under way any more."""
        self.resting = True
        with self._writing:
            pass

    def go_on(self) -> None:
        self.resting = False

    def _run(self) -> None:
        for address, certificate in self._attempts():
            with suppress(OSError), closing(Connection(address, certificate)) as connection:
                self._write(connection)

    def _attempts(self) -> Iterator[tuple[str, Path | None]]:
        while not self._stopped.wait(AGAIN):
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
        while self._sleep():
            with self._writing:
                if not self.resting:
                    self._create(connection, sight)

    def _sleep(self) -> bool:
        """Return whether to go on. How much too late this thread wakes tells how busy the machine is."""
        until = time.monotonic() + (pause := self.pause)
        stopped = self._stopped.wait(pause)
        self._overslept += max(0.0, time.monotonic() - until)
        return not stopped

    def _create(self, connection: Connection, sight: Sight) -> None:
        self.unanswered.add(name := next(self._names) + self.ending)
        create, *_ = *self.odd, Connection.create
        try:
            self._seen = create(connection, name)
        finally:
            self.odd = [other for other in self.odd if other is not create]
        self.unanswered.remove(name)
        sight.writes.append(Write(name, self._seen, time.monotonic(), self._overslept))
        self.acknowledged += 1
