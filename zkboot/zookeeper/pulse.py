"""The pulse: a test write through one server. A server says that it serves also while a thread of it is stuck, or its disk hangs.

The write goes to a znode that does not exist. Its refusal is a transaction, so it passes the leader and the disks, needs no
password, and changes nothing. The quick check of each minute takes the pulse, so this module imports nothing slow, and writes
these three requests itself (`zookeeper.jute`).
"""

import socket
import struct
import time
from contextlib import ExitStack, suppress
from itertools import islice, takewhile

from zkboot.errors import UnknownFact
from zkboot.model import Level, Mode, Pulse
from zkboot.settings.keys import Settings
from zkboot.world import Peer
from zkboot.zookeeper import configuration, fourletter, tls_folder

PATH = b"/zkboot/none"
CONNECT = struct.pack(">iqiqi16s?", 0, 0, 30_000, 0, 16, b"", False)  # a new session of 30 s
WRITE = struct.pack(f">iii{len(PATH)}sii", 1, 5, len(PATH), PATH, 0, -1)  # setData
CLOSE = struct.pack(">ii", 2, -11)
COUNTERS = "updatelatency", "sync_processor_queue_flush_time_ms"  # summaries in `mntr`
LONGEST = 5.0  # seconds; after 10, a stuck server closes the connection as if it refused it
IN_A_ROW = 3  # test writes with a mismatch prove that a tree differs. Some writes of clients have one in equal trees
LISTENING = "0A"  # a socket's state in /proc/net/tcp


def take(settings: Settings, address: str) -> Pulse | None:
    """The pulse of a member; None if it does not say that it serves, or refuses the connection. Raises OSError."""
    found = _once(settings, address)
    for _ in range(IN_A_ROW):
        if found is None or found.seconds is None or not (before := found.mismatches):
            return found
        found = _once(settings, address)
        if found is None or (found.mismatches or 0) <= before:
            return found
    return found._replace(differs=True) if found else None


def _once(settings: Settings, address: str) -> Pulse | None:
    endpoint = address, settings.zookeeper.client_port

    def state() -> Peer:
        return fourletter.parse_srvr(fourletter.send_word(b"srvr", [endpoint], settings.timing.ask_timeout)[endpoint] or "")

    if state().mode is Mode.NONE:
        return None
    try:
        seconds = _write(settings, endpoint)
    except OSError:  # too many connections, a wrong certificate or an election: that server is not stuck
        return None
    if (peer := state()).mode is Mode.NONE:
        return None
    values = fourletter.parse_mntr(fourletter.monitor([endpoint], settings.timing.ask_timeout)[endpoint] or "")

    def counter(*names: str) -> int | None:
        return next((int(found) for name in names if (found := fourletter.number(values, name)) is not None), None)

    answered, flushed = (counter(f"zk_cnt_{name}", f"zk_{name}_count") for name in COUNTERS)  # the second is Prometheus's name
    deaf = peer.mode is not Mode.OBSERVER and _is_deaf(settings, address)
    names = (counter(fourletter.LEFT_OUT) or 0) // fourletter.LINES_PER_NAME
    return Pulse(seconds, peer.mode, peer.zxid, answered, flushed, counter(fourletter.MISMATCHES), deaf, names)


def _write(settings: Settings, endpoint: fourletter.Endpoint) -> float | None:
    """The seconds until a new session's write was answered; None if it was not in time. Raises OSError for a refusal."""
    conf_dir, began, seconds = settings.node.conf_dir, time.monotonic(), None
    deadline, context = began + min(settings.timing.client_timeout / 3, LONGEST), None
    if (
        settings.zookeeper.tls == "required"
        and (held := tls_folder.read(conf_dir))
        and held.level is Level.ALONE
        and held.ends > time.time()
    ):
        import ssl

        context = ssl.create_default_context(cafile=f"{tls_folder.place(conf_dir)}/members.pem")
        context.load_cert_chain(f"{tls_folder.place(conf_dir)}/node.pem")
    # Without a valid certificate, a server that requires one still opens the session, which is a transaction too.
    with suppress(TimeoutError), ExitStack() as opened:
        connection = opened.enter_context(socket.socket(socket.AF_INET6 if ":" in endpoint[0] else socket.AF_INET))
        connection.settimeout(deadline - began)
        fourletter.come_apart(connection, endpoint)
        connection.connect(endpoint)
        if context is not None:
            connection = opened.enter_context(context.wrap_socket(connection, server_hostname=endpoint[0]))
        _ask(connection, CONNECT, deadline)
        _ask(connection, WRITE, deadline)
        seconds = time.monotonic() - began
        with suppress(OSError):
            _ask(connection, CLOSE, deadline)
    return seconds


def _ask(connection: socket.socket, request: bytes, deadline: float) -> None:
    """Send a request, and wait for its answer. Raises OSError."""
    connection.settimeout(max(deadline - time.monotonic(), 0.001))
    connection.sendall(len(request).to_bytes(4) + request)
    with connection.makefile("rb") as answer:
        if not answer.read(min(int.from_bytes(answer.read(4)), 1024)):
            raise ConnectionError


def _is_deaf(settings: Settings, address: str) -> bool:
    """Whether this is the node's own server, and its election port is closed. To connect would cause a log message."""
    try:
        members = configuration.committed(settings.node.conf_dir)
    except UnknownFact:
        return False
    own = members.server(configuration.own_id(settings.node.data_dir) or 0) if members else None
    if own is None or own.address != address:
        return False
    packed = socket.inet_pton(socket.AF_INET6 if ":" in address else socket.AF_INET, address)
    local = "".join(f"{word:08X}" for (word,) in struct.iter_unpack("I", packed)) + f":{own.election_port:04X}"
    listeners = []
    for table in ("tcp", "tcp6"):
        with suppress(FileNotFoundError), open(f"/proc/net/{table}", encoding="ascii") as file:
            rows = map(str.split, islice(file, 1, None))  # listeners come first, before perhaps very many connections
            listeners += [row[1] for row in takewhile(lambda row: row[3] == LISTENING, rows)]
    return bool(listeners) and not any(listener.endswith(local) for listener in listeners)
