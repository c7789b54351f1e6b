"""What a move to another region leaves in the buckets: last reports, and the mark for the old ensemble."""

from pathlib import Path
from typing import Any

import pytest

from tests.lab.stream import BACKUPS, STREAMS, Bucket, node_backups, repository
from zkboot.backup import moved
from zkboot.errors import UnknownFact
from zkboot.model import Configuration, Data, Holds, Identity, Report, Server
from zkboot.settings.keys import Aws, Backup, Node, Settings
from zkboot.stream import beginnings, last_reports, segments

OWN = Identity("c", 2)
END = 5 << 32


def voters(version: int, *ids: int) -> Configuration:
    return Configuration(version, tuple(Server(number, f"10.0.0.{number}") for number in ids))


def last(number: int, zxid: int, committed: Configuration, pending: Configuration | None = None) -> Report:
    data = Data(5, 5, END + zxid, committed, pending)
    return Report(f"i-{number}", f"10.0.0.{number}", Holds.STOPPED, OWN, number, 1, data, (), ids=data.ids, last=True)


THREE = voters(1, 1, 2, 3)


@pytest.mark.parametrize(
    ("reports", "ends"),
    [
        ([], []),
        ([last(1, 9, THREE)], []),
        ([last(1, 7, THREE), last(2, 9, THREE)], [9]),
        ([last(1, 7, THREE), last(2, 8, THREE), last(3, 9, THREE)], [9, 8]),
        ([last(1, 7, THREE), last(3, 9, voters(2, 3))], [9]),
        ([last(1, 7, THREE), last(2, 9, voters(2, 2, 3))], []),
        ([last(1, 7, THREE), last(2, 9, THREE, voters(2, 2, 4, 5))], []),
        ([last(1, 7, THREE), last(2, 9, THREE)._replace(address="10.0.0.99")], []),
    ],
)
def test_only_a_majority_of_each_possible_configuration_proves_an_end(reports: list[Report], ends: list[int]) -> None:
    bucket = Bucket()
    for report in reports:
        last_reports.write(repository(bucket), report)
    assert last_reports.ends(repository(bucket), OWN) == [END + zxid for zxid in ends]


@pytest.mark.parametrize(
    "key", [segments.key_of(STREAMS, Identity("c", 3), 1, 2, 1), beginnings.key_of(STREAMS, "c", beginnings.Beginning(3, END, 2))]
)
def test_a_later_generation_ends_the_proof(key: str) -> None:
    bucket = Bucket()
    last_reports.write(repository(bucket), last(1, 7, voters(1, 1)))
    bucket.put(beginnings.key_of(STREAMS, "c", beginnings.Beginning(2, 1, 1)), b"")
    assert last_reports.ends(repository(bucket), OWN) == [END + 7]
    bucket.put(key, b"")
    assert last_reports.ends(repository(bucket), OWN) == []


class Away:
    def get(self, key: str) -> bytes:
        raise UnknownFact("timeout")


def test_a_node_keeps_what_the_copy_said_last(tmp_path: Path) -> None:
    settings = Settings("test", Aws("b"), node=Node(state_dir=str(tmp_path)), backup=Backup(prefix=BACKUPS, copy_bucket="copies"))
    copies = Bucket()

    def said(second: Any) -> str:
        return node_backups(Bucket(), settings, second).moved("c")

    assert said(Away()) == said(copies) == ""
    moved.write(repository(copies), "c", 0x10, "new\x1b")
    assert "in cluster new\\x1b" in said(copies) and f"--since 0x11 --from s3://copies/{BACKUPS} --of c`" in said(Away())
    copies.put(moved.key_of(BACKUPS, "c"), b"[")
    assert "restored elsewhere" in said(copies)
    moved.write(repository(copies), "new", 0x20, "c")
    assert said(copies) == said(Away()) == ""
