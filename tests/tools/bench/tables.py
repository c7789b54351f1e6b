"""Generates the files of an ensemble that replicates 100 tables, as ClickHouse does. The tree keeps its size.

Each insert is five multis with 13 changes: it adds four znodes, and deletes the four oldest of its table.
"""

import hashlib
import struct
import time
import zlib
from collections.abc import Iterator
from itertools import count
from pathlib import Path

from tests.lab.zk_data import SEAL_END, pack_string, pack_znode
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.transactions import CREATE, DELETE, INT, MULTI, SET_DATA, TXN_HEADER_STRUCT

TABLES = [f"/clickhouse/tables/shard-01/table-{number:03}" for number in range(100)]
FOLDERS = ("log", "blocks", "first-parts", "second-parts")
OPEN = struct.pack(">ii", 1, 31) + pack_string("world") + pack_string("anyone")
SESSION = 1 << 56
RATE = 5000  # transactions a second


def entry(table: str, folder: str, number: int) -> tuple[str, str]:
    """Return the path and the data of a znode."""
    digest = hashlib.md5(f"{table}{number}".encode()).hexdigest()
    return f"{table}/{folder}/part-{number:010}", f"format version: 4\nsource replica: first\nblock: {digest}\n"


def rows(znodes: int) -> int:
    return znodes // len(TABLES) // len(FOLDERS)


def write_snapshot(path: Path, znodes: int) -> None:
    def pieces() -> Iterator[bytes]:
        yield struct.pack(">4siqiqii", b"ZKSN", 2, -1, 1, SESSION, 40_000, 0)
        yield from map(pack_znode, ("", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"))
        yield from (pack_znode(TABLES[0].rsplit("/", up)[0]) for up in (3, 2, 1))
        for table in TABLES:
            yield from (pack_znode(table + name) for name in ("", "/locks", "/queue", "/pointer"))
            for folder in FOLDERS:
                entries = (entry(table, folder, number) for number in range(rows(znodes)))
                yield pack_znode(f"{table}/{folder}") + b"".join(pack_znode(name, data.encode()) for name, data in entries)
        yield pack_string("/")

    checksum = 1
    with path.open("wb") as file:
        for piece in pieces():
            file.write(piece)
            checksum = zlib.adler32(piece, checksum)
        file.write(struct.pack(">q", checksum) + SEAL_END)


def insert(table: str, number: int, oldest: int) -> list[list[tuple[int, bytes]]]:
    def create(folder: str) -> tuple[int, bytes]:
        path, data = entry(table, folder, number)
        return CREATE, pack_string(path) + pack_string(data) + OPEN + struct.pack(">?i", folder == "locks", number + 1)

    def delete(folder: str, which: int = number) -> tuple[int, bytes]:
        return DELETE, pack_string(f"{table}/{folder}/part-{which:010}")

    return [
        [create("locks")],
        [*map(create, FOLDERS[:3]), delete("locks")],
        [create("queue"), (SET_DATA, pack_string(f"{table}/pointer") + pack_string(str(number)) + INT.pack(oldest + 1))],
        [create(FOLDERS[3]), delete("queue")],
        [delete(folder, oldest) for folder in FOLDERS],
    ]


def records(znodes: int, after: int) -> Iterator[bytes]:
    """Yield the records after the snapshot, without an end."""
    began = int((time.time() - 3600) * 1000)
    multis = (multi for oldest in count() for table in TABLES for multi in insert(table, rows(znodes) + oldest, oldest))
    for number, multi in enumerate(multis, 1):
        body = INT.pack(len(multi)) + b"".join(struct.pack(">ii", kind, len(part)) + part for kind, part in multi)
        yield data_files.encode_record(
            TXN_HEADER_STRUCT.pack(SESSION, number, after + number, began + number * 1000 // RATE, MULTI) + body
        )
