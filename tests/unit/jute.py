"""Transactions as ZooKeeper 3.9 logs them (`zookeeper.jute`), made by the tests."""

import struct
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from tests.lab.zk_data import LOG_HEADER, text
from zkboot.zookeeper.file_formats import data_files, transactions
from zkboot.zookeeper.file_formats.transactions import INT, LONG

BEGAN = 1_700_000_000  # seconds since 1970
ACLS = INT.pack(2) + INT.pack(1) + text("world") + text("anyone") + INT.pack(31) + text("digest") + text("admin:hash")


class Transaction(NamedTuple):
    kind: int
    body: bytes
    session: int = 7


def buffer(data: bytes | None) -> bytes:
    return INT.pack(-1) if data is None else INT.pack(len(data)) + data


def create(path: str, data: bytes | None = b"", counter: int = 1, ephemeral: bool = False) -> Transaction:
    """`counter` is the parent's new number of children ever created."""
    return Transaction(transactions.CREATE2, text(path) + buffer(data) + ACLS + bytes([ephemeral]) + INT.pack(counter))


def create_container(path: str, counter: int) -> Transaction:
    return Transaction(transactions.CREATE_CONTAINER, text(path) + buffer(b"") + ACLS + INT.pack(counter))


def create_with_ttl(path: str, counter: int, milliseconds: int) -> Transaction:
    return Transaction(transactions.CREATE_TTL, text(path) + buffer(b"") + ACLS + INT.pack(counter) + LONG.pack(milliseconds))


def set_data(path: str, data: bytes, version: int = 1) -> Transaction:
    return Transaction(transactions.SET_DATA, text(path) + buffer(data) + INT.pack(version))


def delete(path: str) -> Transaction:
    return Transaction(transactions.DELETE, text(path))


def refused() -> Transaction:
    return Transaction(data_files.ERROR, INT.pack(-101))


def multi(*parts: Transaction) -> Transaction:
    return Transaction(transactions.MULTI, INT.pack(len(parts)) + b"".join(INT.pack(p.kind) + buffer(p.body) for p in parts))


def open_session(session: int) -> Transaction:
    return Transaction(data_files.CREATE_SESSION, INT.pack(4000), session)


def close_session(session: int, *ephemerals: str) -> Transaction:
    return Transaction(data_files.CLOSE_SESSION, INT.pack(len(ephemerals)) + b"".join(map(text, ephemerals)), session)


def records(first: int, logged: Iterable[Transaction]) -> list[bytes]:
    """Return the records of consecutive transactions. Each is made as many seconds after BEGAN as its zxid's counter says."""
    return [
        data_files.encode_record(struct.pack(">qiqqi", session, 1, zxid, (BEGAN + zxid % 2**32) * 1000, kind) + body)
        for zxid, (kind, body, session) in enumerate(logged, first)
    ]


def write_log(folder: Path, first: int, *logged: Transaction) -> Path:
    path = folder / f"log.{first:x}"
    folder.mkdir(parents=True, exist_ok=True)
    path.write_bytes(LOG_HEADER + b"".join(records(first, logged)))
    return path
