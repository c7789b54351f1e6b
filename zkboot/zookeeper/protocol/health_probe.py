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
from zkboot.node_protocols import ServerStats
from zkboot.settings.keys import Settings
from zkboot.zookeeper.config import dynamic_config, tls_files
from zkboot.zookeeper.protocol import four_letter_words
from zkboot.zxids import epoch_of

IDENTITY_ZNODE = b"/zkboot"
PROBE_ZNODE = IDENTITY_ZNODE + b"/none"
CONNECT_REQUEST = struct.pack(">iqiqi16s?", 0, 0, 30_000, 0, 16, b"", False)  # a new session of 30 s
WRITE_REQUEST = struct.pack(f">iii{len(PROBE_ZNODE)}sii", 1, 5, len(PROBE_ZNODE), PROBE_ZNODE, 0, -1)  # setData
READ_REQUEST = struct.pack(f">iii{len(IDENTITY_ZNODE)}s?", 2, 3, len(IDENTITY_ZNODE), IDENTITY_ZNODE, False)  # exists
MZXID_SLICE = slice(24, 32)  # in the answer to `exists`; the answer ends before it if the znode is missing
CLOSE_REQUEST = struct.pack(">ii", 3, -11)
XID_SLICE = slice(4)  # a request and its answer begin with the same number
PROGRESS_METRICS = "updatelatency", "sync_processor_queue_flush_time_ms"  # summaries in `mntr`
MAX_PROBE_SECONDS = 5.0  # after 10 s, a stuck server closes the connection, which looks like a refusal
TCP_STATE_LISTEN = "0A"  # a socket's state in /proc/net/tcp


class _SessionResult(NamedTuple):
    """The result of one session of the health probe."""

    write_seconds: float | None  # until the write was answered; None if it was not answered in time
    read_skipped: bool
    identity_zxid: int | None  # see `ProbeResult`


def probe_member(settings: Settings, address: str) -> ProbeResult | None:
    """Return the result of a member's health probe; None if the server does not say that it serves, or refuses the connection.

    If the member's count of digest mismatches grows, the member is also compared with the leader. Raises OSError.
    """
    first_probe = _probe_once(settings, address)
    if first_probe is None or first_probe.seconds is None or not first_probe.mismatches or first_probe.mode is Mode.LEADER:
        return first_probe
    second_probe = _probe_once(settings, address)
    # A server never forgets a mismatch.
    if second_probe is None or second_probe.seconds is None or second_probe.mismatches == first_probe.mismatches:
        return second_probe
    return second_probe._replace(differs=_has_diverged_from_leader(settings, address))


def _has_diverged_from_leader(settings: Settings, address: str) -> bool:
    """Whether this member provably has another tree than the leader.

    Each server, also the leader, counts the transactions after which its tree does not have the digest that the leader had
    predicted. For some writes the prediction is wrong, such as a container that go-zookeeper creates. Equal trees then count
    the same transactions. So a growing counter proves nothing, but a counter that grows faster than the leader's does.

    Each probe writes before it reads the counter. So all transactions between the member's two probes also lie between the
    leader's two probes.
    """
    leader = _find_leader_address(settings)
    if leader is None:
        return False
    probes = []
    mismatch_counts = []
    for server in (leader, address, address, leader):
        probe = _probe_once(settings, server)
        if probe is None or probe.seconds is None or probe.mismatches is None:
            return False
        probes.append(probe)
        mismatch_counts.append(probe.mismatches)
    if len({epoch_of(probe.zxid) for probe in probes}) > 1:  # there was an election, perhaps after a restart that reset a counter
        return False
    leader_before, member_before, member_after, leader_after = mismatch_counts
    return member_after - member_before > leader_after - leader_before >= 0


def _find_leader_address(settings: Settings) -> str | None:
    """Return the address of the voter that says that it leads; None if that is unknown."""
    try:
        members = dynamic_config.read_committed(settings.node.conf_dir)
    except UnknownFact:
        return None
    endpoints = [(voter.address, voter.client_port) for voter in members.voters] if members else []
    responses = four_letter_words.send_word(b"srvr", endpoints, settings.timing.ask_timeout)
    leaders = [
        address for (address, _), text in responses.items() if four_letter_words.parse_srvr(text or "").mode is Mode.LEADER
    ]
    return leaders[0] if len(leaders) == 1 else None


def _probe_once(settings: Settings, address: str) -> ProbeResult | None:
    endpoint = address, settings.zookeeper.client_port

    def query_stats() -> ServerStats:
        return four_letter_words.parse_srvr(
            four_letter_words.send_word(b"srvr", [endpoint], settings.timing.ask_timeout)[endpoint] or ""
        )

    if query_stats().mode is Mode.NONE:
        return None
    try:
        session = _run_probe_session(settings, endpoint)
    except OSError:  # too many connections, a wrong certificate or an election: that server is not stuck
        return None
    peer = query_stats()
    if peer.mode is Mode.NONE:
        return None
    mntr_values = four_letter_words.parse_mntr(
        four_letter_words.send_mntr([endpoint], settings.timing.ask_timeout)[endpoint] or ""
    )

    def read_counter(*namespace_count: str) -> int | None:
        return next(
            (int(value) for name in namespace_count if (value := four_letter_words.metric_value(mntr_values, name)) is not None),
            None,
        )

    # The second is Prometheus's name.
    answered, flushed = (read_counter(f"zk_cnt_{name}", f"zk_{name}_count") for name in PROGRESS_METRICS)
    election_port_closed = peer.mode is not Mode.OBSERVER and _is_local_election_port_closed(settings, address)
    namespace_count = (read_counter(four_letter_words.DROPPED_LINES_METRIC) or 0) // four_letter_words.LINES_PER_NAMESPACE
    mismatches = read_counter(four_letter_words.DIGEST_MISMATCHES_METRIC)
    return ProbeResult(
        session.write_seconds,
        peer.mode,
        peer.zxid,
        answered,
        flushed,
        mismatches,
        election_port_closed,
        namespace_count,
        skips_reads=session.read_skipped,
        identity_zxid=session.identity_zxid,
    )


def _run_probe_session(settings: Settings, endpoint: four_letter_words.Endpoint) -> _SessionResult:
    """Open a session, write, read, and close the session. Raises OSError if the server refuses the session."""
    conf_dir = settings.node.conf_dir
    start_time = time.monotonic()
    deadline = start_time + min(settings.timing.client_timeout / 3, MAX_PROBE_SECONDS)
    seconds = None
    read_skipped = False
    identity_zxid = None
    tls_context = None
    tls_state = tls_files.read_state(conf_dir) if settings.zookeeper.tls == "required" else None
    if tls_state and tls_state.level is TlsStage.TLS_ONLY and tls_state.ends > time.time():
        import ssl

        tls_context = ssl.create_default_context(cafile=f"{tls_files.folder_path(conf_dir)}/members.pem")
        tls_context.load_cert_chain(f"{tls_files.folder_path(conf_dir)}/node.pem")
    # Without a valid certificate, a server that requires one still opens the session, which is a transaction too.
    with suppress(TimeoutError), ExitStack() as stack:
        connection = stack.enter_context(socket.socket(socket.AF_INET6 if ":" in endpoint[0] else socket.AF_INET))
        connection.settimeout(deadline - start_time)
        four_letter_words.bind_alternate_loopback_if_local(connection, endpoint)
        connection.connect(endpoint)
        if tls_context is not None:
            connection = stack.enter_context(tls_context.wrap_socket(connection, server_hostname=endpoint[0]))
        _send_and_receive_first(connection, deadline, CONNECT_REQUEST)
        _send_and_receive_first(connection, deadline, WRITE_REQUEST)
        seconds = time.monotonic() - start_time
        with suppress(OSError):
            # A server answers the requests of a session in their order, however slow it is. So if it answers the close request
            # first, the read is stuck in the server. A leader can get into that state through a malformed request.
            answer = _send_and_receive_first(connection, deadline, READ_REQUEST, CLOSE_REQUEST)
            read_skipped = answer[XID_SLICE] == CLOSE_REQUEST[XID_SLICE]
            identity_zxid = None if read_skipped else int.from_bytes(answer[MZXID_SLICE])
            _receive_response(connection)  # to hang up before the last answer would cause a warning in the server's log
    return _SessionResult(seconds, read_skipped, identity_zxid)


def _send_and_receive_first(connection: socket.socket, deadline: float, *requests: bytes) -> bytes:
    """Send the requests at once, and return the first answer. Raises OSError."""
    connection.settimeout(max(deadline - time.monotonic(), 0.001))
    connection.sendall(b"".join(len(request).to_bytes(4) + request for request in requests))
    return _receive_response(connection)


def _receive_response(connection: socket.socket) -> bytes:
    """Return the next answer, and leave later answers in the socket. Raises OSError."""

    def read_exactly(size: int) -> bytes:
        received = b""
        while len(received) < size:
            chunk = connection.recv(size - len(received))
            if not chunk:
                raise ConnectionError
            received += chunk
        return received

    return read_exactly(min(int.from_bytes(read_exactly(4)), 1024))


def _is_local_election_port_closed(settings: Settings, address: str) -> bool:
    """Whether `address` is this node's own server, and its election port is closed.

    The answer comes from /proc/net, because a test connection would cause a message in the server's log.
    """
    try:
        members = dynamic_config.read_committed(settings.node.conf_dir)
    except UnknownFact:
        return False
    local_server = members.find_server(dynamic_config.read_myid(settings.node.data_dir) or 0) if members else None
    if local_server is None or local_server.address != address:
        return False
    address_bytes = socket.inet_pton(socket.AF_INET6 if ":" in address else socket.AF_INET, address)
    election_endpoint = (
        "".join(f"{word:08X}" for (word,) in struct.iter_unpack("I", address_bytes)) + f":{local_server.election_port:04X}"
    )
    listeners = []
    for table in ("tcp", "tcp6"):
        with suppress(FileNotFoundError), open(f"/proc/net/{table}", encoding="ascii") as file:
            rows = map(str.split, islice(file, 1, None))  # listeners come first, before perhaps very many connections
            listeners += [row[1] for row in takewhile(lambda row: row[3] == TCP_STATE_LISTEN, rows)]
    return bool(listeners) and not any(listener.endswith(election_endpoint) for listener in listeners)
