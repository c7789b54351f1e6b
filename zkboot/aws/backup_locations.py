"""Opens backup repositories: the cluster's backup bucket and copy bucket, and the locations that `--from` and `--as-of` name.

"Retaining multiple versions of objects with S3 Versioning" in the S3 User Guide: a deletion only adds a delete marker. S3 itself
sets the time of each version and delete marker, in whole seconds. So an intruder cannot change what the bucket held earlier.
"""

from collections.abc import Iterator
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from zkboot.aws.backup_bucket import MIB, TRANSFER_CLIENT_OPTIONS, BackupBucketClient, S3BackupStore, derive_copy_bucket_settings
from zkboot.aws.session import get_error_code, parse_response_date, translate_aws_errors
from zkboot.backup.backup_location import BackupLocation
from zkboot.backup.repository import BackupRepository
from zkboot.backup.store import ObjectListing, ReadOnlyStore
from zkboot.errors import DamagedData, UnknownFact, UsageError
from zkboot.settings.keys import Settings
from zkboot.stream.buckets import BackupBuckets
from zkboot.text import format_time


class ObjectVersion(NamedTuple):
    """A version of an S3 object, or a delete marker. The fields before `id` sort the versions from earlier to later."""

    written_at: float
    is_latest: bool
    # S3 does not tell the order of a noncurrent version and a delete marker of the same second. The version counts as later.
    exists: bool
    id: str


class VersionedBucket(BackupBucketClient):
    """A client that lists the object versions in a backup bucket. Every method may raise `UnknownFact`."""

    def list_version_pages(self, prefix: str, after: str = "") -> Iterator[tuple[list[tuple[str, ObjectVersion]], float]]:
        """Yield each page of (key, version) pairs, with the time of S3's clock. The versions of one key come newest first."""
        with translate_aws_errors("s3:ListBucketVersions", self._format_s3_url(prefix)):
            start_arguments = {"KeyMarker": after} if after else {}
            for page in self._s3_client.get_paginator("list_object_versions").paginate(
                Bucket=self.bucket, Prefix=prefix, **start_arguments
            ):
                versions = [
                    (
                        entry["Key"],
                        ObjectVersion(
                            entry["LastModified"].timestamp(), entry["IsLatest"], kind == "Versions", entry["VersionId"]
                        ),
                    )
                    for kind in ("Versions", "DeleteMarkers")
                    for entry in page.get(kind, ())
                ]
                yield versions, parse_response_date(page)

    def has_readable_version(self, prefix: str) -> bool:
        """Whether any object under `prefix` still has a readable version, even if the object is deleted."""
        try:
            return any(version.exists for versions, _ in self.list_version_pages(prefix) for _, version in versions)
        except UnknownFact as error:
            if isinstance(error.__cause__, ClientError) and get_error_code(error.__cause__) == "NotImplemented":
                return False  # this S3-compatible store keeps no versions
            raise


class PointInTimeBucketReader(VersionedBucket):
    """A reader (see `zkboot.backup.store`) of the bucket as it was right before the time `as_of`."""

    def __init__(self, settings: Settings, as_of: int) -> None:
        super().__init__(settings, **TRANSFER_CLIENT_OPTIONS)
        self._as_of = as_of
        self._version_by_key: dict[str, ObjectVersion] = {}  # the version at `as_of` of each key that was listed

    def list(self, prefix: str, after: str = "") -> ObjectListing:
        version_by_key: dict[str, ObjectVersion] = {}
        date = 0.0
        for versions, date in self.list_version_pages(prefix, after):
            if self._as_of > date:
                raise UsageError(
                    f"--as-of {format_time(self._as_of)} is in the future: it is {format_time(date)} now",
                    "a time without a zone is UTC; add your zone, as in 2026-11-22T10:47+05:30",
                )
            for key, version in versions:
                if version.written_at < self._as_of and (key not in version_by_key or version[:-1] > version_by_key[key][:-1]):
                    version_by_key[key] = version
        self._version_by_key |= version_by_key
        return ObjectListing({key: version.written_at for key, version in sorted(version_by_key.items()) if version.exists}, date)

    def get(self, key: str) -> bytes | None:
        with translate_aws_errors("s3:GetObjectVersion", self._format_s3_url(key)):
            response = self._get_object_version(key)
            return None if response is None else self._read_body_within_limit(key, response)

    def read(self, key: str) -> Iterator[bytes]:
        with translate_aws_errors("s3:GetObjectVersion", self._format_s3_url(key)):
            response = self._get_object_version(key)
            if response is None:
                raise DamagedData(
                    f"{self._format_s3_url(key)} did not exist at {format_time(self._as_of)}, or that version has expired"
                )
            yield from response["Body"].iter_chunks(MIB)

    def _get_object_version(self, key: str) -> Any:
        if key not in self._version_by_key:
            self.list(key)
        version = self._version_by_key.get(key)
        if version is None or not version.exists:
            return None
        try:
            return self._s3_client.get_object(Bucket=self.bucket, Key=key, VersionId=version.id)
        except ClientError as error:
            if get_error_code(error) == "NoSuchVersion":  # the version has expired since the listing
                return None
            raise


def open_cluster_buckets(settings: Settings, fail_fast: bool = False) -> BackupBuckets:
    """Open the cluster's backup and copy buckets. With `fail_fast`, a call to the copy bucket gives up after some seconds."""
    return BackupBuckets.from_settings(settings, S3BackupStore(settings), S3BackupStore.for_copy_bucket(settings, fail_fast))


def open_read_only_repository(settings: Settings, location: BackupLocation) -> BackupRepository:
    bucket_settings = _derive_settings_for_bucket(settings, location.bucket)
    reader = (
        S3BackupStore(bucket_settings) if location.as_of is None else PointInTimeBucketReader(bucket_settings, location.as_of)
    )
    return BackupRepository(ReadOnlyStore(reader), location, settings.backup.stream != "off")


def has_object_versions(settings: Settings, location: BackupLocation) -> bool:
    return VersionedBucket(_derive_settings_for_bucket(settings, location.bucket)).has_readable_version(location.prefix)


def _derive_settings_for_bucket(settings: Settings, bucket: str) -> Settings:
    """Return the settings for a client of `bucket`.

    The cluster's own buckets are reached as the settings say. Any other bucket is taken to be in Amazon's S3, which redirects the
    client to the bucket's region.
    """
    backup = settings.backup
    if bucket == backup.copy_bucket:
        return derive_copy_bucket_settings(settings)
    if bucket == backup.bucket:
        return settings
    return settings._replace(backup=backup._replace(bucket=bucket, endpoint="", profile=""))
