"""Both readers of transactions, the quick one for blocks and the thorough one for records, tell what each transaction does."""

import io

import pytest

from tests.unit import jute
from tests.unit.jute import Transaction
from zkboot.errors import DamagedData
from zkboot.zookeeper.file_formats import data_files, log_blocks, transactions
from zkboot.zookeeper.file_formats.data_files import CLOSE_SESSION, CREATE_SESSION
from zkboot.zookeeper.file_formats.transactions import (
    CONTAINER_OWNER,
    CREATE,
    DELETE,
    SET_DATA,
    TTL_OWNER_FLAG,
    TXN_DIGEST_STRUCT,
)

FIRST = (1 << 32) + 5
# Each change with its step (type, path, bytes of data, the parent's counter, whether ephemeral) and the znode's owner.
CHANGES = {
    "create": (jute.create("/a/b", b"data", counter=3), (CREATE, b"/a/b", 4, 3, False), 0),
    "create with null": (jute.create("/a", None, counter=2), (CREATE, b"/a", -1, 2, False), 0),
    "ephemeral": (jute.create("/lock", b"me", counter=9, ephemeral=True), (CREATE, b"/lock", 2, 9, True), 7),
    "container": (jute.create_container("/box", 4), (CREATE, b"/box", 0, 4, False), CONTAINER_OWNER),
    "time to live": (jute.create_with_ttl("/brief", 6, 5000), (CREATE, b"/brief", 0, 6, False), TTL_OWNER_FLAG | 5000),
    "set": (jute.set_data("/a", b"other"), (SET_DATA, b"/a", 5, 0, False), 0),
    "delete": (jute.delete("/a/b"), (DELETE, b"/a/b", 0, 0, False), 0),
}


def block_of(*logged: Transaction) -> log_blocks.LogBlock:
    (block,), _ = log_blocks.parse_blocks(b"".join(jute.pack_log_entries(FIRST, logged)), 0)
    return block


@pytest.mark.parametrize("in_multi", [False, True])
@pytest.mark.parametrize(("change", "step", "owner"), CHANGES.values(), ids=list(CHANGES))
def test_both_readers_tell_a_change(change: Transaction, step: tuple, owner: int, in_multi: bool) -> None:
    logged = jute.multi(change, change) if in_multi else change
    block, times = block_of(logged._replace(body=logged.body + TXN_DIGEST_STRUCT.pack(2, 99))), 2 if in_multi else 1
    assert list(block.iter_operations()) == [(7, *step)] * times
    effect = transactions.decode_effect(next(block.iter_records()), "a log")
    kind, path = step[0], step[1].decode()
    assert [(change.path, change.owner) for change in effect.changes] == [(path, owner)] * times
    assert list(effect.created_and_deleted_paths) == ([] if kind == SET_DATA else [(path, kind == CREATE)] * times)
    assert effect.digest == (2, 99)


@pytest.mark.parametrize("chunk_bytes", [1, 7, 4096])
def test_all_records_of_a_log_are_read_but_not_its_preallocated_rest(chunk_bytes: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(data_files, "CHUNK_BYTES", chunk_bytes)
    records = block_of(*[jute.set_data("/zeros", bytes(100))] * 3).raw_records
    log = io.BytesIO(b"ZKLG\0\0\0\2" + bytes(8) + records + bytes(1 << 20))
    assert b"".join(block.raw_records for block in log_blocks.read_blocks(log, "log.1", 1 << 20)) == records
    assert log.tell() < 8192


def test_a_refused_multi_changes_nothing() -> None:
    block = block_of(jute.multi(jute.create("/a"), jute.error_transaction()))
    assert not list(block.iter_operations()) and not transactions.decode_effect(next(block.iter_records()), "a log").changes


def test_a_session_ends_after_its_znodes() -> None:
    block = block_of(jute.open_session(8), jute.error_transaction(), jute.close_session(8, "/x", "/y"), jute.close_session(9))
    assert [step[:3] for step in block.iter_operations()] == [
        (8, CREATE_SESSION, b""),
        (8, DELETE, b"/x"),
        (8, DELETE, b"/y"),
        (8, CLOSE_SESSION, b""),
        (9, CLOSE_SESSION, b""),
    ]
    assert [block.timestamp_at(place) for place in (0, 3)] == [jute.START_TIME + 5, jute.START_TIME + 8]


def test_only_a_write_makes_a_new_backup_necessary() -> None:
    quiet = jute.open_session(8), jute.error_transaction(), jute.close_session(8)
    writes = jute.close_session(9, "/x"), jute.set_data("/a", b"")
    assert [record.changes_tree for record in block_of(*quiet, *writes).iter_records()] == [False] * 3 + [True] * 2


def test_a_transaction_that_cannot_be_read_is_damage() -> None:
    with pytest.raises(DamagedData, match="not a transaction"):
        list(block_of(Transaction(CREATE, b"")).iter_operations())
    with pytest.raises(DamagedData, match="type 99"):
        transactions.decode_effect(next(block_of(Transaction(99, b"")).iter_records()), "a log")


@pytest.mark.parametrize("position", [-1, -6], ids=["the end byte", "the data"])
def test_parsing_stops_before_a_record_with_one_wrong_byte(position: int) -> None:
    first, second = jute.pack_log_entries(1, [jute.create("/a"), jute.set_data("/a", b"data")])
    data = bytearray(first + second)
    data[position] ^= 1
    assert log_blocks.parse_blocks(bytes(data), 0)[1] == len(first)
