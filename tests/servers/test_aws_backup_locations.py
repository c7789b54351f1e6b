"""Places that are only read, on the lab's S3: older versions, another account's bucket, and a bucket with a wrong owner."""

import json
from collections.abc import Iterator
from typing import Any

import pytest
from botocore.exceptions import ClientError

from tests.lab import laptop, vault
from tests.lab.aws import BUCKET, REGION, AwsNode, open_aws_node, set_page_size
from tests.lab.iam import ACCOUNT, OTHER_ADMIN_KEY
from tests.lab.vault import VAULT_BUCKET
from zkboot.aws import backup_locations
from zkboot.aws.backup_bucket import S3BackupStore
from zkboot.backup.backup_location import BackupLocation, parse_location
from zkboot.backup.restore_source import RestoreSource, parse_restore_source
from zkboot.backup.store import ReadOnlyStore
from zkboot.errors import AccessDenied, DamagedData, UsageError, ZkbootError
from zkboot.restore import leftover_backups
from zkboot.settings.keys import Backup, Settings

ROLE = vault.node_role_arn(REGION)


@pytest.fixture(scope="module")
def found() -> Iterator[AwsNode]:
    with open_aws_node() as one:
        vault.create_locked_bucket(one.region)
        vault.put_vault_policy(one.region, [ROLE])
        vault.grant_to_role(one.region, ROLE, vault.copy_statements())
        yield one


def under(found: AwsNode, name: str, **more: Any) -> Settings:
    return found.settings._replace(backup=Backup(**{"prefix": f"backups/zk/{name}/", "bucket": BUCKET, **more}))


def test_the_bucket_as_it_was(found: AwsNode) -> None:
    settings = under(found, "was", bucket=VAULT_BUCKET)
    store, prefix = S3BackupStore(settings), settings.backup.prefix
    for name in ("changed", "deleted", "deleted before", "kept"):
        store.put(prefix + name, b"first")
    store.put(f"{prefix}changed", b"second")
    store.delete(f"{prefix}deleted before")
    last = store.list(prefix).listed_at + 1
    found.region.wait_until(lambda: store.list(prefix).listed_at > last, "S3's clock has gone on")
    then = int(store.list(prefix).listed_at)
    for name in ("changed", "added", "deleted before"):
        store.put(prefix + name, b"wrong")
    store.delete(f"{prefix}deleted")

    as_of = backup_locations.PointInTimeBucketReader(settings, then)
    set_page_size(as_of._s3_client, "ListObjectVersions", "MaxKeys", 2)
    assert as_of.get(f"{prefix}changed") == b"second" and as_of.get(f"{prefix}added") is None
    assert b"".join(as_of.read(f"{prefix}deleted")) == b"first"
    assert {prefix + name for name in ("changed", "deleted", "kept")} <= as_of.list(prefix).objects.keys()
    assert f"{prefix}added" not in as_of.list(prefix).objects
    assert as_of.get(f"{prefix}deleted before") != b"wrong"
    with pytest.raises(DamagedData, match="added did not exist at"):
        b"".join(as_of.read(f"{prefix}added"))
    with pytest.raises(UsageError, match="is in the future"):
        backup_locations.PointInTimeBucketReader(settings, then + 3600).list(prefix)


def test_an_object_that_is_too_large_is_damaged(found: AwsNode, monkeypatch: pytest.MonkeyPatch) -> None:
    settings, key = under(found, "large", bucket=VAULT_BUCKET), "backups/zk/large/20261122T104700Z.manifest.json"
    store = S3BackupStore(settings)
    store.put(key, bytes(101))
    written = store.list(key).objects[key]
    found.region.wait_until(lambda: store.list(key).listed_at > written, "S3's clock has gone on")
    monkeypatch.setattr("zkboot.aws.backup_bucket.MAX_JSON_BYTES", 100)
    for reader in (store, backup_locations.PointInTimeBucketReader(settings, int(written) + 1)):
        with pytest.raises(DamagedData, match="may have at most"):
            reader.get(key)


def test_a_place_is_not_changed_even_by_a_writer(found: AwsNode) -> None:
    store = backup_locations.open_read_only_repository(
        under(found, "read"), BackupLocation(VAULT_BUCKET, "backups/zk/read/")
    ).store
    assert isinstance(store, ReadOnlyStore) and not store.list("backups/zk/read/").objects
    with pytest.raises(ZkbootError, match="changes nothing"):
        store.put("backups/zk/read/a", b"")


def test_hidden_backups_and_copies_are_traces(found: AwsNode) -> None:
    settings = under(found, "traces", copy_bucket=VAULT_BUCKET)
    first, second, key = S3BackupStore(settings), S3BackupStore.for_copy_bucket(settings), "backups/zk/traces/a"
    assert (
        second is not None
        and leftover_backups.describe_leftover_backups(backup_locations.open_cluster_buckets(settings), settings) == ""
    )
    second.put(key, b"")
    assert f"backup data under s3://{VAULT_BUCKET}/backups/zk/traces/" in leftover_backups.describe_leftover_backups(
        backup_locations.open_cluster_buckets(settings), settings
    )
    second.delete(key)
    assert f"--from s3://{VAULT_BUCKET}/backups/zk/traces/ --as-of TIME`" in leftover_backups.suggest_restore_command(
        backup_locations.open_cluster_buckets(settings), settings
    )
    first.put(key, b"")
    first.delete(key)
    assert leftover_backups.describe_leftover_backups(backup_locations.open_cluster_buckets(settings), settings).startswith(
        f"a deleted backup under s3://{BUCKET}/backups/zk/traces/ and "
    )
    with found.region.deny("s3:ListBucketVersions"), pytest.raises(AccessDenied):
        leftover_backups.describe_leftover_backups(backup_locations.open_cluster_buckets(settings), settings)


def test_a_bucket_of_that_name_in_another_account_gets_nothing(found: AwsNode) -> None:
    """Its new owner lets everybody write."""
    stranger, name = found.region.client("s3", "us-east-1", OTHER_ADMIN_KEY), "taken-over"
    stranger.create_bucket(Bucket=name)
    everything = {"Effect": "Allow", "Action": "s3:*", "Resource": f"arn:aws:s3:::{name}/*"}
    stranger.put_bucket_policy(Bucket=name, Policy=json.dumps({"Statement": [everything | {"Principal": "*"}]}))
    store = S3BackupStore(under(found, "owner", bucket=name))
    vault.grant_to_role(found.region, ROLE, [*vault.copy_statements(), everything])
    store.put("a", b"")
    vault.grant_to_role(
        found.region,
        ROLE,
        [*vault.copy_statements(), everything, *vault.render_statements("policies/owner", bucket=name, owner=ACCOUNT)],
    )
    with pytest.raises(AccessDenied):
        store.put("a", b"")


def test_the_administrator_of_the_writers_account_is_a_stranger_to_the_copy(found: AwsNode) -> None:
    with pytest.raises(ClientError, match="AccessDenied"):
        found.region.client("s3").list_objects_v2(Bucket=VAULT_BUCKET, Prefix="backups/zk/")


@pytest.mark.parametrize("place", [BackupLocation("a.b-c", "backups/x/"), BackupLocation("abc", "x@1-", 1795344420)])
def test_the_record_names_a_place(place: BackupLocation) -> None:
    source = parse_restore_source(str(RestoreSource(str(place), "20261122T104700Z", 0x100000A31)))
    assert (source.location, source.backup_name, source.end_zxid) == (place, "20261122T104700Z", 0x100000A31)
    assert parse_restore_source("backups/x/20261122T104700Z").location is None


@pytest.mark.parametrize(
    "text", ["", "abc/backups/", "s3://abc", "s3://abc/", "s3://ABC/x/", "s3://abc/control/", "s3://abc/\x1b/"]
)
def test_what_is_no_place(text: str) -> None:
    with pytest.raises(UsageError, match="is no place of backups"):
        parse_location(text)


@pytest.mark.parametrize(
    ("typed", "said"),
    [
        ("backups --from production", "is no place of backups"),
        ("backups --from s3://abc/backups/a/ --copies", "not allowed with"),
        ("backups --from s3://abc/backups/a/ --as-of 0x5", "write a time"),
        ("show / --from s3://abc/backups/a/ --of ../a", "this is no cluster id"),
        ("verify --from s3://abc/backups/a/ --drill", "a drill uses the cluster's own backups"),
        ("restore --from s3://abc/backups/a/", "--region work only with --cluster"),
    ],
)
def test_wrong_flags_are_refused_before_any_call(typed: str, said: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("ZKBOOT_CONFIG", raising=False)
    done = laptop.run_zkboot_cli(*typed.split(), "--region", REGION, cluster="")
    assert done.code == 2 and said in done.err, done
