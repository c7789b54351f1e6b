"""A restore crosses generations only by what they say they began from, and never over what a member has lost."""

import time

import pytest

from tests.lab.stream import (
    BACKUPS_PREFIX,
    STREAMS_PREFIX,
    make_node_backups,
    make_repository,
    read_chain_records,
)
from tests.unit.backups import make_manifest
from tests.unit.streams import EMPTY_MANIFEST_FIELDS, SETTINGS, Cluster, TimedTransaction
from zkboot.backup import manifest as manifests
from zkboot.backup.manifest import MANIFEST_SUFFIX, TARBALL_SUFFIX
from zkboot.backup.restore_source import parse_restore_source
from zkboot.backup.store import ObjectListing
from zkboot.errors import AccessDenied
from zkboot.model import ClusterIdentity, GenerationOrigin
from zkboot.stream import lineage_markers, point_in_time, search
from zkboot.stream.lineage_markers import LineageMarker

E1, E2, E7 = (epoch << 32 for epoch in (1, 2, 7))


class Known(Cluster):
    """A cluster with five transactions, of which its only backup has two."""

    def __init__(self) -> None:
        super().__init__(0)
        self.backups = make_node_backups(self.bucket, SETTINGS)
        self.write(2)
        self.back_up()
        self.write(3)
        self.ship()

    def imported(self, last: int) -> str:
        self.now += 10
        name = manifests.backup_name_at(self.now)
        made = make_manifest({**EMPTY_MANIFEST_FIELDS, "last": last})._replace(name=name, cluster_id="other", epoch=last >> 32)
        self.bucket.put(f"{BACKUPS_PREFIX}{name}{TARBALL_SUFFIX}", b"")
        self.bucket.put(f"{BACKUPS_PREFIX}{name}{MANIFEST_SUFFIX}", manifests.serialize_manifest(made))
        return name

    def begin(self, zxid: int, parent: int, name: str = "") -> None:
        """The next generation begins, and makes three transactions."""
        self.generation, self.epoch = self.generation + 1, self.epoch + 65_536
        self.backups.write_lineage(
            ClusterIdentity("c", self.generation), GenerationOrigin(0.0, zxid, parent=parent), name and BACKUPS_PREFIX + name
        )
        self.history, self.after = [TimedTransaction(zxid, self.now)], zxid
        self.write(3)
        self.ship()

    def found(self, point: point_in_time.RestorePoint = point_in_time.LATEST) -> tuple[str, list[int]]:
        found = search.find_restore_chain(make_repository(self.bucket), point, "c")
        return found.manifest.cluster_id, [
            found.manifest.last,
            *(record.zxid for record in read_chain_records(found)),
        ]


@pytest.mark.parametrize("last", [E7 + 100, E1 + 4, E1 + 1], ids=["a later epoch", "a zxid of both", "before the backup"])
def test_an_import_and_the_writes_after_it_come_back(last: int) -> None:
    cluster = Known()
    name, until = cluster.imported(last), cluster.now
    cluster.begin(last, 0, name)
    assert cluster.found() == ("other", [one.zxid for one in cluster.history])
    newest, end = cluster.backups.find_newest_restorable("c"), cluster.history[-1].zxid
    assert newest is not None and (newest.name, newest.identity, newest.zxid) == (name, ClusterIdentity("c", 2), end)
    for again in (
        cluster.backups.describe_backup(BACKUPS_PREFIX + newest.source_name),
        cluster.backups.find_restorable_ending_at("c", end),
    ):
        assert again is not None and again._replace(age=0) == newest._replace(age=0)
    assert parse_restore_source(BACKUPS_PREFIX + newest.source_name).backup_path == BACKUPS_PREFIX + name
    assert cluster.found(point_in_time.RestorePoint("then", timestamp=until + 5)) == ("c", [E1 + 2, E1 + 3, E1 + 4, E1 + 5])


def test_a_restore_to_before_the_import_continues_the_first_history() -> None:
    cluster = Known()
    cluster.begin(E1 + 3, 0, cluster.imported(E1 + 3))
    cluster.begin(E1 + 3, 1)
    assert cluster.found() == ("c", [E1 + 2, *(one.zxid for one in cluster.history)])


@pytest.mark.parametrize("zxid", [0, E1 + 4], ids=["an empty tree", "a backup in another place"])
def test_replaced_data_does_not_pass_for_the_new_generation(zxid: int) -> None:
    cluster = Known()
    cluster.begin(zxid, 0)
    newest = cluster.backups.find_newest_restorable("c")
    assert newest is not None and newest.identity.generation == 1
    assert cluster.backups.find_restorable_ending_at("c", cluster.history[-1].zxid) is None


def test_a_gap_leaves_the_data_in_the_generation_that_it_reaches() -> None:
    cluster = Known()
    cluster.begin(E1 + 3, 1)
    for key in [key for key in cluster.bucket.objects if f"/{2:08}/" in key]:
        cluster.bucket.delete(key)
    cluster.put(1, cluster.epoch << 32, cluster.history[1:])
    newest = cluster.backups.find_newest_restorable("c")
    assert newest is not None and (newest.identity.generation, newest.zxid) == (1, E1 + 3)


@pytest.mark.parametrize("others_tell", [True, False])
def test_a_member_that_has_lost_a_log_hides_no_writes(others_tell: bool) -> None:
    cluster = Known()
    cluster.epoch = 2
    cluster.write(2)
    cluster.put(3, E1 + 3, cluster.log)
    if others_tell:
        cluster.ship()
    assert cluster.found()[1] == [E1 + 2, E1 + 3, E1 + 4, E1 + 5, *((E2 + 1, E2 + 2) if others_tell else ())]
    assert bool(search.find_restore_chain(make_repository(cluster.bucket), point_in_time.LATEST, "c").gap_reason) != others_tell


def test_a_stream_that_may_not_be_listed_is_not_empty(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Known()
    cluster.put_backup(time.time() - 60, 1, E1 + 3)
    listing = cluster.bucket.list

    def refusing(prefix: str, after: str = "") -> ObjectListing:
        if prefix.startswith(STREAMS_PREFIX):
            raise AccessDenied("s3:ListBucket: AccessDenied")
        return listing(prefix, after)

    monkeypatch.setattr(cluster.bucket, "list", refusing)
    newest = cluster.backups.find_newest_restorable("c")
    assert newest is not None and newest.age is None and "AccessDenied" in newest.stream_read_error
    assert "AccessDenied" in search.find_restore_chain(make_repository(cluster.bucket), point_in_time.LATEST, "c").gap_reason


def test_generations_of_older_versions_continue_the_one_before() -> None:
    keys = [
        lineage_markers.build_marker_key(STREAMS_PREFIX, "c", began)
        for began in (LineageMarker(3, 0), LineageMarker(5, E1, parent_generation=2))
    ]
    known = lineage_markers.parse_marker_keys(keys, STREAMS_PREFIX, "c")
    assert [lineage_markers.find_lineage(generation, known) for generation in range(1, 7)] == [0, 0, 3, 3, 0, 0]
