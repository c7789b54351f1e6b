"""Signs that a file is missing from what `zkboot import` was given, and what the data needs."""

import os
import struct
from pathlib import Path

import pytest

from tests.lab.zk_data import LOG_HEADER, pack_log_entry, pack_string, write_log, write_snapshot
from zkboot.errors import DamagedData
from zkboot.migrate import gap_detection, required_settings
from zkboot.migrate.import_files import ImportFolders
from zkboot.settings.keys import Aws, Settings
from zkboot.zookeeper.file_formats.transactions import CREATE, SET_DATA, TTL_OWNER_FLAG, Acl
from zkboot.zookeeper.file_formats.znode_tree import Stat, Znode

E1, E2 = 1 << 32, 2 << 32


def given(folder: Path) -> ImportFolders:
    return ImportFolders(str(folder), str(folder))


def test_logs_without_a_snapshot_must_begin_in_the_first_epoch(tmp_path: Path) -> None:
    write_log(tmp_path, [E2 + 1])
    with pytest.raises(DamagedData, match="all earlier data is missing"):
        gap_detection.require_logs_from_first_zxid(given(tmp_path))
    write_log(tmp_path, [E1 + 1])
    gap_detection.require_logs_from_first_zxid(given(tmp_path))
    assert gap_detection.describe_last_transaction(given(tmp_path)).endswith("0x200000001 of 2023-11-14T22:13:20Z")


@pytest.mark.parametrize(
    ("kind", "path", "count", "follows"),
    [
        (SET_DATA, "/made", 1, True),
        (SET_DATA, "/made", 2, False),
        (SET_DATA, "/unknown", 1, False),
        (CREATE, "/first", 1, True),
        (CREATE, "/made/second", 2, False),
        (CREATE, "/unknown/child", 1, False),
    ],
)
def test_a_new_epoch_must_continue_the_tree(tmp_path: Path, kind: int, path: str, count: int, follows: bool) -> None:
    body = (
        pack_string(path)
        + pack_string("data")
        + (struct.pack(">i?", 0, False) if kind == CREATE else b"")
        + struct.pack(">i", count)
    )
    (log := tmp_path / "log.200000001").write_bytes(LOG_HEADER + pack_log_entry(E2 + 1, body, kind))
    signs = gap_detection.check_gaps_between_epochs(str(write_snapshot(tmp_path, E1 + 5, version="3.4")), [str(log)])
    if follows:
        assert "no digest to prove" in next(signs)
    else:
        with pytest.raises(DamagedData, match="a log is missing"):
            next(signs)


@pytest.mark.parametrize(
    ("name", "change", "said"),
    [
        ("currentEpoch", "1", ""),
        ("currentEpoch", "2", "warned: currentEpoch is 2"),
        ("snapshot.100000007", "", "warned: no log begins after snapshot.100000007: --data-log-dir"),
        ("snapshot.100000009", "", "refused: the newest data is missing"),
        ("log.100000008", "", "warned: has no transaction"),
        ("log.100000009", "", "refused: the log before it is missing"),
        ("log.100000020", "", "refused: the log before it is missing"),
        ("log.200000001", "", "warned: has no transaction"),
        ("log.100000006", 1000, "warned: may have been cut short"),
        ("log.100000006", 1010, "refused: is cut short"),
    ],
)
def test_signs_that_the_server_got_further(tmp_path: Path, name: str, change: str | int, said: str) -> None:
    """`change` is the text of a new file, or the bytes that are cut off."""
    write_snapshot(tmp_path, E1 + 5)
    write_log(tmp_path, [E1 + 6, E1 + 7], padding=1000)
    if isinstance(change, str):
        (tmp_path / name).write_text(change)
    else:
        os.truncate(tmp_path / name, (tmp_path / name).stat().st_size - change)
    try:
        found = "".join(f"warned: {sign}" for sign in gap_detection.check_for_missing_newest_data(given(tmp_path), E1 + 7))
    except DamagedData as damage:
        found = f"refused: {damage}"
    assert bool(found) == bool(said) and all(part in found for part in said.split(": "))


def test_a_time_to_live_and_acls_of_old_certificates_are_named() -> None:
    znode = Znode(
        b"", (Acl(31, "x509", "CN=app"), Acl(1, "ip", "10.0.0.0/8")), Stat(1, 1, 0, 0, 0, 0, 0, TTL_OWNER_FLAG | 5000, 1)
    )
    (setting,), (warning,) = required_settings.find_data_requirements([("/lease", znode)], Settings("orders", Aws("bucket")))
    assert "'/lease'" in setting and "extendedTypesEnabled = true" in setting and "'x509'" in warning
