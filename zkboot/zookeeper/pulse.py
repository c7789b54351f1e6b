"""The health probe: a write and a read through one server.

A server says that it serves even while one of its threads is stuck, or its disk hangs. So the probe writes, to a znode that does
not exist. The refusal is a transaction: it passes the leader and the disks, needs no password, and changes nothing. A read
follows the write. The quick check of each minute runs the probe, so this module imports nothing slow, and encodes the requests
itself (`zookeeper.jute`).
"""

import socket
import struct
import time
from contextlib import ExitStack, suppress
from itertools import islice, takewhile
from typing import NamedTuple

from zkboot.errors import UnknownFact
from zkboot.model import Mode, ProbeResult, TlsStage
from zkboot.node_protocols import Peer
from zkboot.settings.keys import Settings
from zkboot.zookeeper import configuration, fourletter, tls_folder

PATH = b"/zkboot/none"
CONNECT = struct.pack(">iqiqi16s?", 0, 0, 30_000, 0, 16, b"", False)  # a new session of 30 s
WRITE = struct.pack(f">iii{len(PATH)}sii", 1, 5, len(PATH), PATH, 0, -1)  # setData
READ = struct.pack(f">iii{len(PATH)}s?", 2, 3, len(PATH), PATH, False)  # exists
CLOSE = struct.pack(">ii", 3, -11)
XID = slice(4)  # a request and its answer begin with the same number
COUNTERS = "updatelatency", "sync_processor_queue_flush_time_ms"  # summaries in `mntr`
LONGEST = 5.0  # after 10 s, a stuck server closes the connection, which looks like a refusal
LISTENING = "0A"  # a socket's state in /proc/net/tcp


class _Session(NamedTuple):
    """The result of one session of the health probe."""

    seconds: float | None  # until the write was answered; None if it was not answered in time
    read_skipped: bool


def take(settings: Settings, address: str) -> ProbeResult | None:
    """Return the result of a member's health probe; None if the server does not say that it serves, or refuses the connection.

    If the member's count of digest mismatches grows, the member is also compared with the leader. Raises OSError.
    """
    pulse = _once(settings, address)
    if pulse is None or pulse.seconds is None or not pulse.mismatches or pulse.mode is Mode.LEADER:
        return pulse
    again = _once(settings, address)
    if again is None or again.seconds is None or again.mismatches == pulse.mismatches:  # a server never forgets a mismatch
        return again
    return again._replace(differs=_differs_from_leader(settings, address))


def _differs_from_leader(settings: Settings, address: str) -> bool:
    """Whether this member provably has another tree than the leader.

    Each server, also the leader, counts the transactions after which its tree does not have the digest that the leader had
    predicted. For some writes the prediction is wrong, such as a container that go-zookeeper creates. Equal trees then count
    the same transactions. So a growing counter proves nothing, but a counter that grows faster than the leader's does.

    Each probe writes before it reads the counter. So all transactions between the member's two probes also lie between the
    leader's two probes.
    """
    leader = _find_leader(settings)
    if leader is None:
        return False
    pulses = []
    counts = []
    for server in (leader, address, address, leader):
        pulse = _once(settings, server)
        if pulse is None or pulse.seconds is None or pulse.mismatches is None:
            return False
        pulses.append(pulse)
        counts.append(pulse.mismatches)
    if len({pulse.zxid >> 32 for pulse in pulses}) > 1:  # there was an election, perhaps after a restart that reset a counter
        return False
    leader_before, member_before, member_after, leader_after = counts
    return member_after - member_before > leader_after - leader_before >= 0


def _find_leader(settings: Settings) -> str | None:
    """Return the address of the voter that says that it leads; None if that is unknown."""
    try:
        members = configuration.committed(settings.node.conf_dir)
    except UnknownFact:
        return None
    endpoints = [(voter.address, voter.client_port) for voter in members.voters] if members else []
    answers = fourletter.send_word(b"srvr", endpoints, settings.timing.ask_timeout)
    leaders = [address for (address, _), text in answers.items() if fourletter.parse_srvr(text or "").mode is Mode.LEADER]
    return leaders[0] if len(leaders) == 1 else None


def _once(settings: Settings, address: str) -> ProbeResult | None:
    endpoint = address, settings.zookeeper.client_port

    def state() -> Peer:
        return fourletter.parse_srvr(fourletter.send_word(b"srvr", [endpoint], settings.timing.ask_timeout)[endpoint] or "")

    if state().mode is Mode.NONE:
        return None
    try:
        session = _write_and_read(settings, endpoint)
    except OSError:  # too many connections, a wrong certificate or an election: that server is not stuck
        return None
    peer = state()
    if peer.mode is Mode.NONE:
        return None
    values = fourletter.parse_mntr(fourletter.monitor([endpoint], settings.timing.ask_timeout)[endpoint] or "")

    def counter(*names: str) -> int | None:
        return next((int(found) for name in names if (found := fourletter.number(values, name)) is not None), None)

    answered, flushed = (counter(f"zk_cnt_{name}", f"zk_{name}_count") for name in COUNTERS)  # the second is Prometheus's name
    deaf = peer.mode is not Mode.OBSERVER and _is_deaf(settings, address)
    names = (counter(fourletter.LEFT_OUT) or 0) // fourletter.LINES_PER_NAME
    mismatches = counter(fourletter.MISMATCHES)
    return ProbeResult(
        session.seconds, peer.mode, peer.zxid, answered, flushed, mismatches, deaf, names, skips_reads=session.read_skipped
    )


def _write_and_read(settings: Settings, endpoint: fourletter.Endpoint) -> _Session:
    """Open a session, write, read, and close the session. Raises OSError if the server refuses the session."""
    conf_dir = settings.node.conf_dir
    began = time.monotonic()
    deadline = began + min(settings.timing.client_timeout / 3, LONGEST)
    seconds = None
    read_skipped = False
    context = None
    tls_state = tls_folder.read(conf_dir) if settings.zookeeper.tls == "required" else None
    if tls_state and tls_state.level is TlsStage.TLS_ONLY and tls_state.ends > time.time():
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
        _ask(connection, deadline, CONNECT)
        _ask(connection, deadline, WRITE)
        seconds = time.monotonic() - began
        with suppress(OSError):
            # A server answers the requests of a session in their order, however slow it is. So if it answers the close request
            # first, the read is stuck in the server. A leader can get into that state through a malformed request.
            read_skipped = _ask(connection, deadline, READ, CLOSE)[XID] == CLOSE[XID]
            _receive(connection)  # to hang up before the last answer would cause a warning in the server's log
    return _Session(seconds, read_skipped)


def _ask(connection: socket.socket, deadline: float, *requests: bytes) -> bytes:
    """Send the requests at once, and return the first answer. Raises OSError."""
    connection.settimeout(max(deadline - time.monotonic(), 0.001))
    connection.sendall(b"".join(len(request).to_bytes(4) + request for request in requests))
    return _receive(connection)


def _receive(connection: socket.socket) -> bytes:
    """Return the next answer, and leave later answers in the socket. Raises OSError."""

    def read_exactly(size: int) -> bytes:
        received = b""
        while len(received) < size:
            piece = connection.recv(size - len(received))
            if not piece:
                raise ConnectionError
            received += piece
        return received

    return read_exactly(min(int.from_bytes(read_exactly(4)), 1024))


def _is_deaf(settings: Settings, address: str) -> bool:
    """Whether `address` is this node's own server, and its election port is closed.

    The answer comes from /proc/net, because a test connection would cause a message in the server's log.
    """
    try:
        members = configuration.committed(settings.node.conf_dir)
    except UnknownFact:
        return False
    own = members.find_server(configuration.own_id(settings.node.data_dir) or 0) if members else None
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
