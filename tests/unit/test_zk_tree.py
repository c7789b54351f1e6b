"""How many znodes snapshots and logs describe together."""

import struct
from pathlib import Path

from tests.lab.zk_data import LOG_HEADER, own, record, text, tree, write_snapshot, znode
from zkboot.zookeeper import transactions
from zkboot.zookeeper.tree import of_files


def test_a_znode_that_an_old_snapshot_has_already_counts_once(tmp_path: Path) -> None:
    """ZooKeeper 3.5 does not write into a snapshot how far it reaches beyond the transaction in its name."""
    snapshot = write_snapshot(tmp_path, 5, version="3.4", content=tree(*own(b""), znode("/six")))
    log = tmp_path / "log.6"
    log.write_bytes(LOG_HEADER + created(6, "/six") + created(7, "/seven") + bytes(1000))
    assert of_files(str(snapshot), [str(log)], 1000).nodes == len(own(b"")) + 2


def created(zxid: int, path: str) -> bytes:
    """Return the record of a transaction that creates a znode without data and ACLs."""
    return record(zxid, text(path) + text("") + struct.pack(">i?i", 0, False, 1), transactions.CREATE)
