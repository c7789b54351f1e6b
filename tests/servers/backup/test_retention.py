"""`zkboot prune` with the lab's S3: which backups it deletes, and when it deletes nothing."""

import json
import time
from pathlib import Path
from typing import Any

import pytest

from tests.lab import faults
from tests.lab.aws import BUCKET, CLUSTER, AwsNode
from tests.lab.iam import ADMIN_KEY, ADMIN_SECRET
from tests.lab.stream import make_repository, read_catalogue
from zkboot.aws import backup_bucket as aws_backups
from zkboot.aws.backup_bucket import S3BackupStore
from zkboot.backup import manifest as manifests
from zkboot.backup.manifest import DRILLED_SUFFIX, MANIFEST_SUFFIX, TARBALL_SUFFIX, VERIFIED_SUFFIX, Manifest, TarballFile
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.host.clock import SystemClock
from zkboot.model import ClusterIdentity, ClusterRecord, ClusterScope, GenerationState, Intent
from zkboot.record import store as records
from zkboot.settings.keys import Backup
from zkboot.stream import segments
from zkboot.upkeep import backup_listing, prune, tasks
from zkboot.world import World

PREFIX = f"backups/{CLUSTER}/"
DAY = 86_400.0


@pytest.fixture(autouse=True)
def member_of_cluster_c(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node prunes only the backups of its own cluster."""
    monkeypatch.setattr(prune, "read_disk_identity", lambda settings: ClusterIdentity("c", 1))


class Shelf:
    """Backups of chosen ages in the bucket. Retention runs on them as on a node."""

    def __init__(self, aws: AwsNode, **rules: Any) -> None:
        self.settings = aws.settings._replace(backup=Backup(prefix=PREFIX, bucket=BUCKET, **rules))
        self.store = S3BackupStore(self.settings)
        self.admin = aws.region.client("s3")
        self.said: list[str] = []
        server: Any = None  # retention asks no server, disk or group
        self.world = World(aws.store, server, aws.metadata, server, server, SystemClock(), server)
        for key in self.keys():
            self.admin.delete_object(Bucket=BUCKET, Key=PREFIX + key)

    def add(
        self, days: float, *marks: str, cluster: str = CLUSTER, cluster_id: str = "c", body: bytes = b"", generation: int = 1
    ) -> str:
        name = manifests.backup_name_at(time.time() - days * DAY)
        about = {
            "cluster": cluster,
            "cluster_id": cluster_id,
            "generation": generation,
            "server_id": 1,
            "instance_id": "i-1",
            "mode": "hot",
        }
        more = {
            "had_quorum": True,
            "epoch": 1,
            "seconds": 1.0,
            "zkboot": "1",
            "zookeeper": "3.9.5",
            "first": 1,
            "last": 2,
            "largest": 2 << 20,
        }
        files = (TarballFile("version-2/snapshot.1", 1, "0" * 64),)
        archive = {"size": 0, "sha256": "0" * 64, "pieces": (), "files": files}
        made = Manifest(name=name, extended_types=False, **about, **more, **archive)  # type: ignore[arg-type]
        self.put(name + TARBALL_SUFFIX, b"")
        self.put(name + MANIFEST_SUFFIX, body or manifests.serialize_manifest(made))
        for mark in marks:
            self.put(name + mark, b"{}")
        return name

    def put(self, key: str, body: bytes) -> None:
        self.admin.put_object(Bucket=BUCKET, Key=PREFIX + key, Body=body)

    def keys(self) -> set[str]:
        listed = self.admin.list_objects_v2(Bucket=BUCKET, Prefix=PREFIX).get("Contents", ())
        return {entry["Key"].removeprefix(PREFIX) for entry in listed}

    def names(self) -> list[str]:
        return [entry.name for entry in read_catalogue(self.store, PREFIX).entries]

    def prune(self) -> None:
        tasks.run_manual_prune(
            self.world, BackupRepository.from_settings(self.store, self.settings), self.settings, self.said.append
        )


def test_what_no_rule_keeps_is_deleted_with_all_that_is_of_it(aws: AwsNode) -> None:
    shelf = Shelf(aws, keep_count=2, keep_days=7)
    old = [shelf.add(days, VERIFIED_SUFFIX, DRILLED_SUFFIX) for days in (60, 50, 40)]
    young = [shelf.add(days, VERIFIED_SUFFIX, DRILLED_SUFFIX) for days in (6, 5, 4)]
    planned = prune.plan_prune(shelf.world, BackupRepository.from_settings(shelf.store, shelf.settings), shelf.settings)
    assert planned.backups_to_delete == tuple(old)
    assert backup_listing.format_prune_plan_as_text(planned).splitlines() == [
        *(f"{name}  deleted: no rule keeps it" for name in old),
        f"{young[0]}  kept: not older than 7 d",
        f"{young[1]}  kept: one of the newest 2",
        f"{young[2]}  kept: the newest verified backup",
    ]
    told = [json.loads(line) for line in backup_listing.format_prune_plan_as_json(planned).splitlines()]
    assert [(row["name"], row["kept"] is None) for row in told] == [*((n, True) for n in old), *((n, False) for n in young)]
    assert shelf.names() == [*old, *young], "a plan deletes nothing"
    shelf.prune()
    assert shelf.keys() == {
        name + ending for name in young for ending in (TARBALL_SUFFIX, MANIFEST_SUFFIX, VERIFIED_SUFFIX, DRILLED_SUFFIX)
    }
    assert shelf.said == [f"deleted backup {name}, which no rule keeps" for name in old]
    shelf.prune()
    assert shelf.said[-1] == "nothing to delete: the retention rules keep every backup"


def test_the_newest_verified_one_outlives_every_rule_and_those_after_it_too(aws: AwsNode) -> None:
    shelf = Shelf(aws, keep_count=0, keep_days=1)
    oldest, newest = shelf.add(400, VERIFIED_SUFFIX), shelf.add(300, VERIFIED_SUFFIX)
    unread = shelf.add(200)
    shelf.prune()
    assert shelf.names() == [newest, unread] and f"deleted backup {oldest}, which no rule keeps" in shelf.said


@pytest.mark.parametrize(
    ("state", "source", "asked"),
    [
        (GenerationState.CREATED, "", True),
        (GenerationState.RESTORING, "mistaken", True),
        (GenerationState.RESTORING, "old", False),
    ],
)
def test_what_a_restore_needs_is_kept_until_it_is_done(aws: AwsNode, state: GenerationState, source: str, asked: bool) -> None:
    """An operator typed `restore --before` to undo a mistake of a week ago, some minutes before the backup was a week old."""
    shelf = Shelf(aws, keep_count=1, keep_days=7)
    old = shelf.add(7.001, VERIFIED_SUFFIX)
    shelf.add(1, VERIFIED_SUFFIX)
    intent = Intent("restore", "i-1", PREFIX + old, 0.0) if asked else None
    scope, source = ClusterScope("1", "r", "v", "g"), PREFIX + source.replace("old", old)
    restoring = ClusterRecord(1, "0" * 16, "c", scope, 2, state, "i-1", True, (1,), 0, {}, source, intent)
    found, etag = records.create_record(aws.store, CLUSTER, restoring)
    try:
        assert (
            prune.plan_prune(
                shelf.world, BackupRepository.from_settings(shelf.store, shelf.settings), shelf.settings
            ).keep_reasons[old]
            == "a restore needs it"
        )
        records.replace_record(aws.store, CLUSTER, found._replace(state=GenerationState.CREATED, intent=None), etag)
        shelf.prune()
        assert old in shelf.names(), "the restored data has no other backup yet"
        shelf.add(0, VERIFIED_SUFFIX, generation=2)
        shelf.prune()
        assert old not in shelf.names()
    finally:
        shelf.admin.delete_object(Bucket=BUCKET, Key=records.record_key(CLUSTER))


def test_nothing_is_deleted_while_a_manifest_cannot_be_read(aws: AwsNode) -> None:
    shelf = Shelf(aws, keep_count=1, keep_days=0)
    for days, body in ((3, b""), (2, b"{}"), (1, b"")):
        shelf.add(days, VERIFIED_SUFFIX, body=body)
    before = shelf.keys()
    with pytest.raises(
        ZkbootError, match=r"no backup is deleted, because a manifest cannot be read: .*not a manifest of schema 1"
    ):
        shelf.prune()
    assert shelf.keys() == before


@pytest.mark.parametrize("call", ["s3:ListBucket", "s3:GetObject"])
def test_nothing_is_deleted_while_the_bucket_does_not_tell(aws: AwsNode, call: str) -> None:
    shelf = Shelf(aws, keep_count=1, keep_days=0)
    for days in (3, 2, 1):
        shelf.add(days, VERIFIED_SUFFIX)
    before = shelf.keys()
    with aws.fault(faults.deny, call), pytest.raises(UnknownFact, match=call):
        shelf.prune()
    assert shelf.keys() == before


def test_a_denied_delete_is_said(aws: AwsNode) -> None:
    shelf = Shelf(aws, keep_count=1, keep_days=0)
    for days in (3, 2, 1):
        shelf.add(days, VERIFIED_SUFFIX)
    before = shelf.keys()
    with (
        aws.fault(faults.deny, "s3:DeleteObject"),
        pytest.raises(UnknownFact, match="the instance role needs the permission s3:DeleteObject"),
    ):
        shelf.prune()
    assert shelf.keys() == before
    # One backup is deleted only in part, because a call is denied. A later run deletes the rest.
    with aws.fault(faults.deny, "s3:DeleteObject") as fault:
        fault.only = lambda environ: environ["PATH_INFO"].endswith(TARBALL_SUFFIX)
        with pytest.raises(UnknownFact):
            shelf.prune()
    assert len(before - shelf.keys()) == 2 and len(shelf.names()) == 2
    shelf.prune()
    assert len(shelf.names()) == 1, "and what is left of a day ago will be deleted as well"


def test_what_was_left_by_a_killed_copy_is_deleted_a_day_later(aws: AwsNode, monkeypatch: pytest.MonkeyPatch) -> None:
    shelf = Shelf(aws)
    whole = shelf.add(0.1, VERIFIED_SUFFIX)
    left = manifests.backup_name_at(time.time() - 5 * DAY)
    shelf.put(left + TARBALL_SUFFIX, b"half")
    shelf.put("notes.txt", b"an operator's")
    shelf.prune()
    before = shelf.keys()
    assert left + TARBALL_SUFFIX in before, "it may be in the making"
    monkeypatch.setattr("zkboot.upkeep.prune_decision.INCOMPLETE_GRACE_SECONDS", -1.0)
    shelf.prune()
    assert shelf.keys() == {whole + TARBALL_SUFFIX, whole + MANIFEST_SUFFIX, whole + VERIFIED_SUFFIX, "notes.txt"}


def test_another_clusters_backups_under_the_same_prefix_do_not_count(aws: AwsNode) -> None:
    shelf = Shelf(aws, keep_count=1, keep_days=0)
    others = [shelf.add(days, VERIFIED_SUFFIX, cluster_id="before") for days in (30, 20)]
    own = [shelf.add(days, VERIFIED_SUFFIX) for days in (3, 2)]
    shelf.prune()
    assert shelf.names() == [*others, own[1]]


def test_of_clusters_that_share_a_prefix_each_deletes_its_own(aws: AwsNode) -> None:
    shelf = Shelf(aws, keep_count=1, keep_days=0)
    others = [shelf.add(days, VERIFIED_SUFFIX, cluster="another", cluster_id="a") for days in (30, 20)]
    own = [shelf.add(days, VERIFIED_SUFFIX) for days in (3, 2)]
    assert prune.plan_prune(
        shelf.world, BackupRepository.from_settings(shelf.store, shelf.settings), shelf.settings
    ).keep_reasons.keys() == {*others, own[1]}
    shelf.prune()
    assert shelf.names() == [*others, own[1]]


def test_of_versions_none_is_deleted(aws: AwsNode) -> None:
    """In a versioned bucket, a deletion only adds a marker, and the backup can be brought back."""
    shelf = Shelf(aws, keep_count=1, keep_days=0)
    shelf.admin.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    old, _ = shelf.add(3, VERIFIED_SUFFIX), shelf.add(2, VERIFIED_SUFFIX)
    shelf.prune()
    assert old not in shelf.names()
    found = shelf.admin.list_object_versions(Bucket=BUCKET, Prefix=PREFIX + old)
    assert {v["Key"] for v in found["Versions"]} == {
        PREFIX + old + ending for ending in (TARBALL_SUFFIX, MANIFEST_SUFFIX, VERIFIED_SUFFIX)
    }
    markers = {m["Key"] for m in found["DeleteMarkers"]}
    assert {v["Key"] for v in found["Versions"]} <= markers
    for marker in found["DeleteMarkers"]:
        shelf.admin.delete_object(Bucket=BUCKET, Key=marker["Key"], VersionId=marker["VersionId"])
    assert old in shelf.names()


def test_a_locked_bucket_takes_backups_and_hides_them_when_they_are_deleted(
    aws: AwsNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The bucket belongs to another account and has Object Lock. A profile may write there."""
    bucket = "locked-backups"
    shelf = Shelf(aws, keep_count=1, keep_days=0, profile="vault")
    shelf.admin.create_bucket(
        Bucket=bucket, ObjectLockEnabledForBucket=True, CreateBucketConfiguration={"LocationConstraint": "eu-west-1"}
    )
    rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 30}}
    lock = {"ObjectLockEnabled": "Enabled", "Rule": rule}
    shelf.admin.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=lock)
    credentials = tmp_path / "credentials"
    credentials.write_text(f"[vault]\naws_access_key_id = {ADMIN_KEY}\naws_secret_access_key = {ADMIN_SECRET}\n")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(credentials))
    store = S3BackupStore(shelf.settings._replace(backup=shelf.settings.backup._replace(bucket=bucket)))

    names = [shelf.add(days, VERIFIED_SUFFIX) for days in (3, 2)]
    for key in sorted(shelf.keys()):
        upload = store.upload(PREFIX + key, 1)
        upload.send(shelf.admin.get_object(Bucket=BUCKET, Key=PREFIX + key)["Body"].read())
        upload.complete()
    planned = prune.plan_prune(shelf.world, BackupRepository.from_settings(store, shelf.settings), shelf.settings)
    prune.execute_prune_plan(
        BackupRepository.from_settings(store, shelf.settings), shelf.settings, planned, lambda: None, shelf.said.append
    )
    assert [entry.name for entry in read_catalogue(store, PREFIX).entries] == names[1:]
    kept = shelf.admin.list_object_versions(Bucket=bucket, Prefix=PREFIX + names[0])["Versions"]
    assert len(kept) == 3


def test_a_copy_is_as_current_as_what_it_was_made_of(aws: AwsNode) -> None:
    """Nothing was written for weeks. Only the first bucket has the mark for this."""
    shelf = Shelf(aws, keep_count=1, keep_days=30)
    quiet = shelf.add(40, VERIFIED_SUFFIX)
    shelf.add(0, VERIFIED_SUFFIX)
    listed = backup_listing.read_listing(make_repository(shelf.store, PREFIX))
    marked = tuple(
        (e._replace(confirmed_current_at=listed.listed_at - DAY) if e.name == quiet else e, manifest)
        for e, manifest in listed.rows
    )
    assert prune.plan_prune(
        shelf.world, BackupRepository.from_settings(shelf.store, shelf.settings), shelf.settings
    ).backups_to_delete == (quiet,)
    assert (
        prune.plan_prune(
            shelf.world, BackupRepository.from_settings(shelf.store, shelf.settings), shelf.settings, listed._replace(rows=marked)
        ).backups_to_delete
        == ()
    )


def test_old_segments_of_the_stream_are_deleted_in_batches(aws: AwsNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(aws_backups, "MAX_KEYS_PER_DELETE", 3)
    monkeypatch.setattr(prune, "merge_small_segments", lambda *_: None)  # these segments have no content
    shelf = Shelf(aws, keep_count=1, keep_days=0, stream_days=0)
    old, _ = shelf.add(2, VERIFIED_SUFFIX), shelf.add(1, VERIFIED_SUFFIX)  # both go up to transaction 2
    keys = [
        segments.build_segment_key(f"streams/{CLUSTER}/", ClusterIdentity("c", 1), last - 1, last, server)
        for last in (1, 2, 3)
        for server in (1, 2)
    ]
    for key in keys:
        shelf.admin.put_object(Bucket=BUCKET, Key=key, Body=b"")
    stream = aws.fault(faults.deny, "s3:ListBucket")
    stream.only = lambda environ: "streams" in environ["QUERY_STRING"]
    with stream, pytest.raises(UnknownFact):  # only the stream tells which backups a restore needs
        shelf.prune()
    assert shelf.said == []
    shelf.prune()
    assert shelf.said == [f"deleted backup {old}, which no rule keeps", "deleted 4 segments of the stream, older than 0 d"]
    assert list(aws.region.objects("streams/")) == keys[4:], "what follows the newest verified backup stays"
