"""The counts of `zkboot top` stay right for large subtrees, in bounded memory."""

import io
import struct

import pytest

from tests.lab import zk_data
from zkboot.history import tree_usage
from zkboot.zookeeper.file_formats import log_blocks
from zkboot.zookeeper.file_formats.transactions import DELETE, SET_DATA


def test_many_small_parents_and_one_large_znode(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tree_usage, "MAX_TALLIES", 40)
    topics = [f"/brokers/topics/{number}{below}" for number in range(500) for below in ("", "/partitions", "/partitions/0")]
    znodes = [
        *map(zk_data.pack_znode, ["", "/brokers", "/brokers/topics", *topics, "/small"]),
        zk_data.pack_znode("/blob", bytes(900_000)),
    ]
    counts = tree_usage.UsageCounter()
    counts.load_snapshot(io.BytesIO(struct.pack(">4siq", b"ZKSN", 2, -1) + zk_data.pack_tree(*znodes)), "snapshot")
    assert len(counts.paths) <= 40
    _, blob, many = counts.rank_subtrees(lambda tally: (tally.znodes, tally.size), 3)
    assert (blob.name, blob.size, many.name, many.quantity) == ("/blob", 900_000, "/brokers/topics", 1500)
    counts.start_window()
    grow = zk_data.pack_string("/small") + zk_data.pack_string("x" * 50_000) + bytes(4)
    log = (
        zk_data.pack_log_entry(1, zk_data.pack_string("/blob"), DELETE)
        + zk_data.pack_log_entry(2, grow, SET_DATA)
        + zk_data.pack_log_entry(3, grow, SET_DATA)
    )
    counts.count_transactions(log_blocks.parse_blocks(log, 0)[0][0])
    assert counts.rank_subtrees(lambda tally: (0, tally.size - tally.size_before), 3) == [("/small", 0, 50_000)]
