"""Transactions as ZooKeeper 3.9 logs them (`zookeeper.jute`), made by the tests."""

import struct
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from tests.lab.zk_data import LOG_HEADER, pack_string
from zkboot.zookeeper.file_formats import data_files, transactions
from zkboot.zookeeper.file_formats.transactions import INT, LONG

START_TIME = 1_700_000_000  # seconds since 1970
ACLS = (
    INT.pack(2)
    + INT.pack(1)
    + pack_string("world")
    + pack_string("anyone")
    + INT.pack(31)
    + pack_string("digest")
    + pack_string("admin:hash")
)


class Transaction(NamedTuple):
    kind: int
    body: bytes
    session: int = 7


def pack_buffer(data: bytes | None) -> bytes:
    return INT.pack(-1) if data is None else INT.pack(len(data)) + data


def create(path: str, data: bytes | None = b"", counter: int = 1, ephemeral: bool = False) -> Transaction:
    """`counter` is the parent's new number of children ever created."""
    return Transaction(
        transactions.CREATE2, pack_string(path) + pack_buffer(data) + ACLS + bytes([ephemeral]) + INT.pack(counter)
    )


def create_container(path: str, counter: int) -> Transaction:
    return Transaction(transactions.CREATE_CONTAINER, pack_string(path) + pack_buffer(b"") + ACLS + INT.pack(counter))


def create_with_ttl(path: str, counter: int, milliseconds: int) -> Transaction:
    return Transaction(
        transactions.CREATE_TTL, pack_string(path) + pack_buffer(b"") + ACLS + INT.pack(counter) + LONG.pack(milliseconds)
    )


def set_data(path: str, data: bytes, version: int = 1) -> Transaction:
    return Transaction(transactions.SET_DATA, pack_string(path) + pack_buffer(data) + INT.pack(version))


def delete(path: str) -> Transaction:
    return Transaction(transactions.DELETE, pack_string(path))


def error_transaction() -> Transaction:
    return Transaction(data_files.ERROR, INT.pack(-101))


def multi(*parts: Transaction) -> Transaction:
    return Transaction(transactions.MULTI, INT.pack(len(parts)) + b"".join(INT.pack(p.kind) + pack_buffer(p.body) for p in parts))


def open_session(session: int) -> Transaction:
    return Transaction(data_files.CREATE_SESSION, INT.pack(4000), session)


def close_session(session: int, *ephemerals: str) -> Transaction:
    return Transaction(data_files.CLOSE_SESSION, INT.pack(len(ephemerals)) + b"".join(map(pack_string, ephemerals)), session)


def pack_log_entries(first: int, logged: Iterable[Transaction]) -> list[bytes]:
    """Return the records of consecutive transactions. Each is made as many seconds after BEGAN as its zxid's counter says."""
    return [
        data_files.encode_record(struct.pack(">qiqqi", session, 1, zxid, (START_TIME + zxid % 2**32) * 1000, kind) + body)
        for zxid, (kind, body, session) in enumerate(logged, first)
    ]


def write_log(folder: Path, first: int, *logged: Transaction) -> Path:
    path = folder / f"log.{first:x}"
    folder.mkdir(parents=True, exist_ok=True)
    path.write_bytes(LOG_HEADER + b"".join(pack_log_entries(first, logged)))
    return path
