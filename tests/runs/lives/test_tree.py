"""The model of the lives writes the same bytes as a real server that gets the same requests."""

import io
import struct
from contextlib import ExitStack
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any

from tests.lab.ensemble import client
from tests.lab.servers import open_machines
from tests.lab.settings import SMALL_JVM_FLAGS
from tests.lab.stream import read_log_entries
from tests.tools.lives import tree
from tests.tools.lives.clients import SERVER_SESSION, close_session, draw_requests
from tests.tools.lives.member import list_files
from tests.tools.lives.tree import INT, Op, Request, State, Write
from zkboot.model import Mode
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.transactions import decode_effect
from zkboot.zookeeper.file_formats.znode_tree import SnapshotScanner, read_snapshot_znodes

ANY_VERSION = INT.pack(-1)
MULTI_HEADER = struct.Struct(">i?i")
CREATE_FLAGS = {Op.CREATE_CONTAINER: INT.pack(4), Op.CREATE_TTL: INT.pack(5) + tree.LONG.pack(tree.TTL_MS)}
JVM_FLAGS = (*SMALL_JVM_FLAGS, "-Dzookeeper.extendedTypesEnabled=true", "-Dznode.container.checkIntervalMs=3600000")


def pack_write(write: Write) -> bytes:
    """Return a write as a client sends it."""
    path = tree.pack_buffer(write.path.encode())
    data = tree.pack_buffer(write.data)
    if write.op in tree.CREATES:
        return path + data + tree.pack_acl(write.acl) + CREATE_FLAGS.get(write.op, INT.pack(write.is_ephemeral))
    return path + {Op.SET_DATA: data, Op.SET_ACL: tree.pack_acl(write.acl), Op.DELETE: b""}[write.op] + ANY_VERSION


def send(session: Any, request: Request) -> None:
    """Send a request with its exact type, which kazoo's own methods cannot do."""
    writes = request.writes or [Write(Op.DELETE, "/missing")]
    op, body = writes[0].op, pack_write(writes[0])
    if request.op is Op.MULTI:
        parts = (MULTI_HEADER.pack(write.op, False, -1) + pack_write(write) for write in writes)
        op, body = Op.MULTI, b"".join(parts) + MULTI_HEADER.pack(-1, True, -1)
    result = session.handler.async_result()
    session._call(SimpleNamespace(type=op, serialize=lambda: body, deserialize=lambda *_: []), result)
    assert result.wait(60)


def send_drawn_requests(address: str, count: int) -> list[Request]:
    """Send the requests that the clients of a life draw, and return them. Only a server itself may delete a container."""
    random = Random(1)
    state = State()
    sent: list[Request] = []
    with ExitStack() as open_sessions:
        sessions = {}
        while len(sent) < count or state.sessions:
            closing = [close_session(state, session) for session in state.sessions]
            for request in draw_requests(random, state) if len(sent) < count else closing:
                if request.op is Op.CREATE_SESSION:
                    sessions[request.session] = open_sessions.enter_context(client(address, tree.SESSION_TIMEOUT_MS / 1000))
                elif request.op is Op.CLOSE_SESSION:
                    sessions[request.session].stop()
                elif request.session == SERVER_SESSION:
                    continue
                else:
                    send(sessions[request.session], request)
                state = state.after(request, state.zxid + 1, 0)
                sent.append(request)
    return sent


def read_snapshot(content: bytes) -> tuple[object, ...]:
    znodes = dict(read_snapshot_znodes(io.BytesIO(content), "", lambda path: not path.startswith(b"/zookeeper")))
    digest = data_files.verify_snapshot_stream(io.BytesIO(content), "", len(content)).digest
    assert digest
    return znodes, SnapshotScanner(io.BytesIO(content), "").sessions, digest[:2]


def test_logs_and_snapshots_are_those_of_a_real_server(tmp_path: Path) -> None:
    with open_machines(tmp_path, 1, jvm_flags=JVM_FLAGS, tick_time=2000) as (machine,):
        machine.create()
        requests = send_drawn_requests(machine.address, 300)
        machine.server.stop()
        machine.start()
        machine.wait_for(Mode.LEADER)
    assert {request.op for request in requests} == set(Op) - {Op.DELETE_CONTAINER}

    state = State()
    for request, entry in zip(requests, read_log_entries(machine.data), strict=True):
        session, _, zxid, time_ms, _ = tree.HEADER.unpack_from(entry.payload)
        writes = request.writes
        if request.op is Op.CLOSE_SESSION:  # a server lists the ephemeral znodes in no certain order
            order = [change.path for change in decode_effect(entry, "").changes]
            writes = sorted(writes, key=lambda write: order.index(write.path))
        state = state.after(Request(session, request.op, writes), zxid, time_ms)
        compared = slice(12, None if request.op is Op.ERROR else -8)  # all but the cxid and the value of the digest
        assert state.payload[compared] == entry.payload[compared], request

    folder = machine.data / "version-2"
    ((_, log),) = list_files(folder, "log")
    content = log.read_bytes()
    assert content.rstrip(b"\0") == tree.LOG_HEADER + b"".join(map(tree.pack_log_entry, tree.unpack_log(content)))
    zxid, snapshot = list_files(folder, "snapshot")[-1]
    assert zxid == state.zxid
    assert read_snapshot(tree.pack_snapshot(state)) == read_snapshot(snapshot.read_bytes())
