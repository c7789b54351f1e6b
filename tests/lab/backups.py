"""The backups of a group, as an administrator of the bucket sees them."""

from tests.lab.group import Group

MANIFEST_SUFFIX = ".manifest.json"
VERIFIED_SUFFIX = ".verified.json"
TARBALL_SUFFIX = ".tar.gz"


def backup_key_prefix(zk: Group) -> str:
    return f"backups/{zk.plan.cluster}/"


def list_backup_names(zk: Group, ending: str = MANIFEST_SUFFIX) -> set[str]:
    """Return the names of the backups that have an object with this ending."""
    return {
        key.removeprefix(backup_key_prefix(zk)).removesuffix(ending)
        for key in zk.region.objects(backup_key_prefix(zk), zk.plan.bucket)
        if key.endswith(ending)
    }


def newest_backup_name(zk: Group) -> str:
    return max(list_backup_names(zk))


def count_unfinished_uploads(zk: Group) -> int:
    """Return the number of uploads that were begun and neither completed nor aborted."""
    return len(zk.region.client("s3").list_multipart_uploads(Bucket=zk.plan.bucket).get("Uploads", ()))


def corrupt_backup(zk: Group, name: str) -> None:
    """Change a byte in the middle of the archive. The backup is still marked as verified."""
    key = f"{backup_key_prefix(zk)}{name}{TARBALL_SUFFIX}"
    body = bytearray(zk.region.objects(key, zk.plan.bucket)[key])
    body[len(body) // 2] ^= 0xFF
    zk.region.client("s3").put_object(Bucket=zk.plan.bucket, Key=key, Body=bytes(body))


def delete_backup(zk: Group, name: str) -> None:
    """Delete all objects of a backup."""
    for key in zk.region.objects(f"{backup_key_prefix(zk)}{name}", zk.plan.bucket):
        zk.region.client("s3").delete_object(Bucket=zk.plan.bucket, Key=key)
