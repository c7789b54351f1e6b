"""What a move to another region leaves in the buckets: last reports, and the mark for the old ensemble."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab.stream import BACKUPS, STREAMS, Bucket, node_backups, repository
from tests.unit.backups import manifest_of
from tests.unit.streams import BEGAN, NOTHING
from zkboot.actions.seeding import LEAP
from zkboot.aws import places
from zkboot.backup import moved
from zkboot.backup.manifest import ARCHIVE, MANIFEST, VERIFIED, name_of, to_json
from zkboot.backup.moved import Mark, Why
from zkboot.backup.place import Place
from zkboot.backup.repository import Repository
from zkboot.backup.store import ReadOnly
from zkboot.errors import UnknownFact
from zkboot.model import Configuration, Data, Holds, Identity, Origin, Report, Server
from zkboot.operator.commands import Refused
from zkboot.restore import whole
from zkboot.settings.keys import Aws, Backup, Node, Settings
from zkboot.stream import beginnings, last_reports, segments
from zkboot.zookeeper.rewind import EPOCH_MARGIN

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
        ([last(1, 7, THREE), last(2, 9, voters(2, 2, 3))], [9]),
        ([last(1, 7, THREE), last(2, 9, voters(2, 2, 3, 4))], []),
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
    def _refuse(self, *_: object) -> None:
        raise UnknownFact("timeout")

    get = list = put = _refuse


class Site:
    """A stack whose cluster is `own`, and which has these copies."""

    def __init__(self, own: str, copies: Any, folder: Path) -> None:
        node = Node(state_dir=f"{folder}/{own}", data_dir=f"{folder}/data", data_log_dir=f"{folder}/data")
        self.own, self.first = own, Bucket()
        self.settings = Settings("test", Aws("b"), node=node, backup=Backup(prefix=BACKUPS, bucket="b", copy_bucket="copies"))
        self.backups = node_backups(self.first, self.settings, copies)
        self.world: Any = SimpleNamespace(store=SimpleNamespace(get=lambda key: None, secret=lambda name: None))

    @property
    def warning(self) -> str:
        return self.backups.moved(self.own)

    def restored(self, name: str, began: float, kept: bool = False, after: float = 3600.0) -> None:
        """Its seed has restored that backup from the copies, and a majority serves."""
        source, origin = f"s3://copies/{BACKUPS}{name}", Origin(began, 0x10, parent=0)
        record: Any = SimpleNamespace(cluster_id=self.own, source=source, origin=origin, created=(1,) * kept)
        self.backups.announce(record, began + after, print)


@pytest.fixture
def copies(monkeypatch: pytest.MonkeyPatch) -> Bucket:
    bucket = Bucket()
    monkeypatch.setattr(places, "read_only", lambda settings, place: Repository(ReadOnly(bucket), place))
    return bucket


def ran(bucket: Bucket, identity: Identity, until: float, epoch: int = 5) -> str:
    """That cluster has made a backup and sent a segment. Returns the backup's name."""
    name, zxid = name_of(until), (epoch << 32) + 7
    whose = {"cluster": "test", "cluster_id": identity.cluster_id, "generation": identity.generation, "epoch": epoch}
    bucket.put(f"{BACKUPS}{name}{MANIFEST}", to_json(manifest_of({**NOTHING, "last": zxid})._replace(name=name, **whose)))
    for key in (f"{BACKUPS}{name}{ARCHIVE}", f"{BACKUPS}{name}{VERIFIED}"):
        bucket.put(key, b"")
    bucket.put(key := segments.key_of(STREAMS, identity, zxid, zxid, 1), segments.pack(()))
    bucket.written[key] = until
    return name


def test_rehearsals_a_move_a_move_back_and_another_rehearsal(copies: Bucket, tmp_path: Path) -> None:
    home, there = Site("c", copies, tmp_path), Site("new", copies, tmp_path)
    name = ran(copies, OWN, BEGAN)
    with pytest.raises(UnknownFact, match="not known yet whether cluster c still runs"):
        there.restored(name, BEGAN + 1, after=60)
    for hour in (1, 2):
        ran(copies, OWN, BEGAN + hour * 3600 + 5)
        there.restored(name, BEGAN + hour * 3600, kept=hour > 1)
        assert not home.warning and "is a rehearsal with the data of cluster c" in there.warning
    for _ in range(2):
        there.restored(name, BEGAN + 9000, kept=True)
        assert "was restored in cluster new" in home.warning and not there.warning
    name = ran(copies, Identity("new", 3), BEGAN + 20_005)
    for _ in range(2):
        home.restored(name, BEGAN + 20_000, kept=True)
        assert "was restored in cluster c" in there.warning and not home.warning
    there.restored(ran(copies, OWN, BEGAN + 30_005), BEGAN + 30_000, kept=True)
    assert not home.warning and "is a rehearsal" in there.warning


@pytest.mark.parametrize(("call", "of"), [("list", STREAMS), ("get", f"{BACKUPS}new{moved.MOVED}"), ("get", f"{BACKUPS}c.")])
def test_a_failed_call_to_the_source_decides_nothing(copies: Bucket, tmp_path: Path, call: str, of: str) -> None:
    home, there = Site("c", copies, tmp_path), Site("new", copies, tmp_path)
    name, answer = ran(copies, OWN, BEGAN + 5), getattr(copies, call)
    setattr(copies, call, lambda key, *more: Away().get() if key.startswith(of) else answer(key, *more))
    with pytest.raises(UnknownFact, match="timeout"):
        there.restored(name, BEGAN)
    delattr(copies, call)
    assert not home.warning and not there.warning


def test_a_rehearsal_without_any_mark_is_known_by_the_newer_backups_of_its_source(copies: Bucket, tmp_path: Path) -> None:
    home, there = Site("c", copies, tmp_path), Site("new", copies, tmp_path)
    ran(copies, OWN, BEGAN)
    ran(copies, Identity("new", 3), BEGAN + 10, epoch=5 + LEAP * EPOCH_MARGIN)
    assert not home.warning and not there.warning
    ran(copies, OWN, BEGAN + 20)
    assert not home.warning and f"`zkboot restore --from s3://copies/{BACKUPS} --of c`" in there.warning
    moved.write(repository(copies), "c", Mark("new", 1))
    assert home.warning and not there.warning, "the old region has returned"


def test_a_node_keeps_what_the_copy_said_last(copies: Bucket, tmp_path: Path) -> None:
    site, cut_off = Site("c", copies, tmp_path), Site("c", Away(), tmp_path)
    assert cut_off.warning == site.warning == ""
    moved.write(repository(copies), "c", Mark("new\x1b", 0x10))
    assert "in cluster new\\x1b" in site.warning and f"--since 0x11 --from s3://copies/{BACKUPS} --of c`" in cut_off.warning
    copies.put(f"{BACKUPS}c{moved.MOVED}", b"[")
    assert "restored elsewhere" in site.warning
    moved.write(repository(copies), "new", Mark("c", 0x20))
    assert site.warning == cut_off.warning == ""
    moved.write(repository(cut_off.first), "c", Mark("other", 1, Why.REHEARSAL))
    assert "is a rehearsal" in cut_off.warning


def test_the_copy_counts_for_the_next_generation_and_for_a_halt(copies: Bucket, tmp_path: Path) -> None:
    backups = Site("c", copies, tmp_path).backups
    ran(copies, OWN, BEGAN)
    copies.put(segments.key_of(STREAMS, Identity("other", 99), 1, 2, 1), b"")
    assert backups.better_copy("c", END).startswith(f"`zkboot restore --from s3://copies/{BACKUPS} --of c` goes back to")
    assert backups.better_copy("c", END + 7) == ""
    assert "once the copy can be read" in Site("c", Away(), tmp_path).backups.better_copy("c", END)
    copies.put(segments.key_of(STREAMS, Identity("c", 66), 9 << 32, 9 << 32, 1), b"")
    assert backups.highest("c") == (66, 9)


def test_last_reports_in_a_copy_prove_nothing_without_the_operators_word(copies: Bucket, tmp_path: Path) -> None:
    site, there = Site("new", copies, tmp_path), Repository(ReadOnly(copies), Place("copies", BACKUPS))
    ran(copies, OWN, BEGAN)

    def chosen(planned: bool) -> whole.Chosen:
        return whole.choose(site.world, there, site.settings, whole.Asked(None, None, True, of="c", planned=planned), print)

    with pytest.raises(Refused, match="has no proof that cluster c has stopped"):
        chosen(planned=True)
    last_reports.write(repository(copies), last(1, 7, voters(1, 1)))
    assert chosen(planned=True).whole and "; nothing was lost" in chosen(planned=True).done
    assert not chosen(planned=False).whole and "add --planned-move" in chosen(planned=False).effect
