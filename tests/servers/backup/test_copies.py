"""Copies of backups in a second bucket, in another region, with the credentials of another account."""

import re
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.lab.aws import AwsNode, open_aws_node
from tests.lab.iam import ADMIN_KEY, ADMIN_SECRET
from tests.lab.servers import Machine, open_machines
from tests.lab.stream import read_catalogue
from tests.servers.backup.ensemble import PREFIX, BackupNode, client, write_identity_znode
from zkboot import steps
from zkboot.aws import credentials
from zkboot.aws.backup_bucket import S3BackupStore
from zkboot.backup import age_file
from zkboot.backup import manifest as manifests
from zkboot.backup.manifest import MANIFEST_SUFFIX, TARBALL_SUFFIX, VERIFIED_SUFFIX, backup_name_at
from zkboot.errors import UnknownFact
from zkboot.upkeep import lease, schedule

SECOND = "copies-of-another-account"
KEY = "alias/copies"


@pytest.fixture(scope="module")
def aws() -> Iterator[AwsNode]:
    with open_aws_node() as found:
        there = {"LocationConstraint": "us-west-2"}
        found.region.client("s3", "us-west-2").create_bucket(Bucket=SECOND, CreateBucketConfiguration=there)
        yield found


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    with open_machines(tmp_path_factory.mktemp("one"), 1) as (machine,):
        machine.create()
        write_identity_znode(machine)
        yield machine


@pytest.fixture
def vault(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Write the credentials file of the second account's profile, and return its path."""
    path = tmp_path / "credentials"
    path.write_text(f"[vault]\naws_access_key_id = {ADMIN_KEY}\naws_secret_access_key = {ADMIN_SECRET}\n")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(path))
    return path


@pytest.fixture
def place(aws: AwsNode, server: Machine, vault: Path) -> Iterator[BackupNode]:
    more = {"copy_bucket": SECOND, "copy_region": "us-west-2", "copy_profile": "vault", "sse": "aws:kms", "copy_kms_key": KEY}
    found = BackupNode(aws, server, **more)
    found.remove_all()
    for key in copied(found):
        found._admin.delete_object(Bucket=SECOND, Key=PREFIX + key)
    with client(server) as zk:
        zk.create("/n-", sequence=True)
    yield found
    steps.hook = lambda when, name: None


def copied(place: BackupNode) -> set[str]:
    listed = place._admin.list_objects_v2(Bucket=SECOND, Prefix=PREFIX).get("Contents", ())
    return {entry["Key"].removeprefix(PREFIX) for entry in listed}


def remembered(place: BackupNode) -> str | None:
    known = age_file.read_newest_backup(place.settings.node.state_dir)
    return known.name if known else None


def whole(name: str) -> set[str]:
    return {name + TARBALL_SUFFIX, name + MANIFEST_SUFFIX, name + VERIFIED_SUFFIX}


def test_each_backup_is_copied_and_read_back_there(place: BackupNode, server: Machine) -> None:
    place.typed()
    name = place.newest().name
    assert copied(place) == whole(name)
    assert re.fullmatch(rf"copied {name} to s3://{SECOND}/{PREFIX}: .* in .* s \(.*/s\)", place.said[-2]), place.said
    assert place.said[-1].startswith(f"in {SECOND}: verified {name} to its last record")
    for ending in (TARBALL_SUFFIX, MANIFEST_SUFFIX):
        assert place._admin.get_object(Bucket=SECOND, Key=PREFIX + name + ending)["Body"].read() == place.get(name + ending)
        head = place._admin.head_object(Bucket=SECOND, Key=PREFIX + name + ending)
        assert (head["ServerSideEncryption"], head["SSEKMSKeyId"]) == ("aws:kms", KEY)
    place.typed()
    assert place.said[-1] == f"nothing was written since backup {name}: it is still current", "nothing is copied twice"
    assert S3BackupStore.for_copy_bucket(place.settings._replace(backup=place.settings.backup._replace(copy_bucket=""))) is None


def test_a_second_bucket_that_denies_costs_the_backup_nothing_and_gets_it_later(
    place: BackupNode, server: Machine, vault: Path
) -> None:
    # A backup's name is its second, so another test's backup may have the same name.
    age_file.delete_age_file(place.settings.node.state_dir)
    good = vault.read_text()
    vault.write_text(good.replace(ADMIN_SECRET, "x").replace(ADMIN_KEY, "AKIANOBODY"))
    credentials.clear_credentials_cache()
    place.second = S3BackupStore.for_copy_bucket(place.settings)
    place.scheduled()
    name = place.newest().name
    assert place.listed().newest_undamaged and place.listed().newest_undamaged.verified_at and not copied(place)
    assert any(said.startswith(f"copying to {SECOND} failed and is tried again later: ") for said in place.said), place.said
    assert remembered(place) != name, "without a copy the backups' age goes on growing, and its alarm rings"
    place.said.clear()
    vault.write_text(good)
    credentials.clear_credentials_cache()
    place.second = S3BackupStore.for_copy_bucket(place.settings)
    # The node that made the backup may still be copying it. After one more look, every node may copy it.
    place.scheduled()
    assert place.said == ["no backup is due: the next one in 24 h"]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(schedule, "TIMER_PERIOD_SECONDS", -1.0)
        place.scheduled()
    assert copied(place) == whole(name), place.said
    assert remembered(place) == name


@pytest.mark.parametrize("call", ["list", "upload"])
def test_no_backup_waits_for_a_second_bucket_that_hangs(
    aws: AwsNode, place: BackupNode, server: Machine, call: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The timer starts no second run, so the one that hangs makes the next backup too."""
    hangs, answers, real = threading.Event(), threading.Event(), getattr(place.second, call)

    def hanging(*arguments: Any) -> Any:
        hangs.set()
        answers.wait()
        return real(*arguments)

    monkeypatch.setattr(place.second, call, hanging)
    with ThreadPoolExecutor(1) as timer:
        try:
            with monkeypatch.context() as patch:
                patch.setattr(schedule, "DUE_CHECK_DURING_COPY_SECONDS", 0.2)
                running = timer.submit(place.scheduled)
                aws.region.wait_until(hangs.is_set, "the second bucket hangs")
                first = place.newest().name
                assert lease.can_acquire_lease(place.world.store.get(lease.lease_key(place.settings.cluster)), "i-another")
                with client(server) as zk:
                    zk.create("/n-", sequence=True)
                patch.setattr(schedule, "TIMER_PERIOD_SECONDS", place.settings.backup.interval)  # so the next one is due
                aws.region.wait_until(lambda: place.newest().name > first, "the next backup is made")
        finally:
            answers.set()
    running.result()
    assert any(key.endswith(VERIFIED_SUFFIX) for key in copied(place)), place.said


def test_an_idle_cluster_is_copied_again_before_the_lock_runs_out(place: BackupNode, monkeypatch: pytest.MonkeyPatch) -> None:
    """terraform/copy locks for at least 7 days, and a backup is due each day."""
    assert schedule.OBJECT_LOCK_RENEWAL_SECONDS + place.settings.backup.interval < 7 * 86_400
    place.typed()
    first = place.newest().name
    monkeypatch.setattr(schedule, "OBJECT_LOCK_RENEWAL_SECONDS", -60.0)
    place.typed()
    second = place.newest().name
    assert second > first and copied(place) == whole(first) | whole(second), place.said
    place.settings, place.second = place.settings._replace(backup=place.settings.backup._replace(copy_bucket="")), None
    place.typed()
    assert place.newest().name == second, "without a second bucket no lock is known"


@pytest.mark.parametrize(
    "at",
    [
        "before:write manifest of copy",
        pytest.param("before:complete upload", marks=pytest.mark.long),
        pytest.param("after:write manifest of copy", marks=pytest.mark.long),
    ],
)
def test_interrupted_while_copying(place: BackupNode, server: Machine, at: str) -> None:
    when, step = at.split(":")
    uploads: list[str] = []

    def fail(now: str, name: str) -> None:
        if name == "complete upload" and now == "before":
            uploads.append(name)
        if (now, name) == (when, step) and (step != "complete upload" or len(uploads) == 2):
            raise KeyboardInterrupt

    steps.hook = fail
    with pytest.raises(KeyboardInterrupt):
        place.typed()
    steps.hook = lambda when, name: None
    name = place.newest().name
    assert (name + MANIFEST_SUFFIX in copied(place)) == (when == "after"), "the manifest comes last there too"
    assert not place._admin.list_multipart_uploads(Bucket=SECOND).get("Uploads")
    place.typed()
    assert copied(place) == whole(name)


@pytest.mark.long
def test_a_new_bucket_begins_with_the_newest_and_misses_none_from_then_on(place: BackupNode, server: Machine) -> None:
    second, place.second = place.second, None
    names = []
    for round_ in range(4):
        with client(server) as zk:
            zk.create("/more-", sequence=True)
        if round_ == 1:
            place.second = second
        place.typed()
        names.append(place.newest().name)
        if round_ == 1:
            place.second = None
    place.second = second
    place.typed()  # the backup is still current, but its missing copies are made
    assert {key for key in copied(place) if key.endswith(MANIFEST_SUFFIX)} == {name + MANIFEST_SUFFIX for name in names[1:]}


def test_retention_holds_there_too(place: BackupNode, server: Machine) -> None:
    place.typed()
    name = place.newest().name
    old = backup_name_at(place.listed().entries[0].started_at - 90 * 86_400)
    for ending in (TARBALL_SUFFIX, MANIFEST_SUFFIX, VERIFIED_SUFFIX):
        body = place.get(name + ending).replace(name.encode(), old.encode())
        place.put(old + ending, body)
        place._admin.put_object(Bucket=SECOND, Key=PREFIX + old + ending, Body=body)
    rules = place.settings.backup._replace(keep_count=1, keep_days=7, interval=3600)
    place.settings = place.settings._replace(backup=rules)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(schedule, "TIMER_PERIOD_SECONDS", 3600.0 + 60)  # so the backup is due at once
        place.scheduled()
    assert copied(place) == whole(name) and {entry.name for entry in place.listed().entries} == {name}, place.said


def test_an_archive_that_is_damaged_meanwhile_is_not_copied(place: BackupNode, server: Machine) -> None:
    second, place.second = place.second, None
    place.typed()
    name = place.newest().name
    body = place.get(name + TARBALL_SUFFIX)
    place.put(name + TARBALL_SUFFIX, body[:-20] + bytes([body[-20] ^ 1]) + body[-19:])
    place.second = second
    place.typed()
    assert any("fail their SHA-256" in said for said in place.said), place.said
    assert not copied(place) and not place._admin.list_multipart_uploads(Bucket=SECOND).get("Uploads")
    (entry,) = place.listed().entries
    assert entry.damaged_at and not entry.verified_at, "who copies has read it back"
    with client(server) as zk:
        zk.create("/later-", sequence=True)
    place.typed()
    assert copied(place) == whole(place.newest().name), "a damaged one does not hold up those after it"


def test_another_regions_copies_under_the_prefix_neither_stand_for_ones_own_nor_are_disturbed(place: BackupNode) -> None:
    """The other region's cluster has the same name. It made a later backup, has copied it, and is uploading the next one."""
    second, place.second = place.second, None
    place.typed()
    own, later = place.newest(), [backup_name_at(place.listed().listed_at + seconds) for seconds in (60, 120)]
    theirs = manifests.serialize_manifest(own._replace(name=later[0], cluster_id="another"))
    for ending, body in (
        (TARBALL_SUFFIX, place.get(own.name + TARBALL_SUFFIX)),
        (MANIFEST_SUFFIX, theirs),
        (VERIFIED_SUFFIX, b"{}"),
    ):
        place._admin.put_object(Bucket=SECOND, Key=PREFIX + later[0] + ending, Body=body)
    assert second
    # And this cluster's killed copy.
    sending, _ = [second.upload(PREFIX + name + TARBALL_SUFFIX, 1) for name in (later[1], own.name)]
    place.second = second
    place.typed()
    assert copied(place) == whole(own.name) | whole(later[0]), place.said
    assert remembered(place) == own.name
    left = place._admin.list_multipart_uploads(Bucket=SECOND).get("Uploads", ())
    assert [upload["Key"] for upload in left] == [PREFIX + later[1] + TARBALL_SUFFIX]
    sending.abort()


def test_another_regions_copy_of_the_same_second_is_not_called_damaged(place: BackupNode) -> None:
    second, place.second = place.second, None
    place.typed()
    own = place.newest()
    theirs = manifests.serialize_manifest(own._replace(cluster_id="another", sha256="0" * 64, pieces=("0" * 64,)))
    for ending, body in ((TARBALL_SUFFIX, b"theirs"), (MANIFEST_SUFFIX, theirs)):
        place._admin.put_object(Bucket=SECOND, Key=PREFIX + own.name + ending, Body=body)
    place.second = second
    place.typed()
    assert copied(place) == {own.name + TARBALL_SUFFIX, own.name + MANIFEST_SUFFIX}
    assert place.said[-1] == f"{own.name} is not copied: {SECOND} has another region's backup with the same name"


def test_copies_that_cannot_be_listed_are_said(place: BackupNode) -> None:
    place.second = S3BackupStore.for_copy_bucket(
        place.settings._replace(backup=place.settings.backup._replace(copy_profile="none"))
    )
    place.scheduled()
    assert any("The config profile (none) could not be found" in said for said in place.said)
    with pytest.raises(UnknownFact):
        assert place.second and read_catalogue(place.second, PREFIX)
