"""Opens backup repositories: the cluster's backup bucket and copy bucket, and the locations that `--from` and `--as-of` name.

"Retaining multiple versions of objects with S3 Versioning" in the S3 User Guide: a deletion only adds a delete marker. S3 itself
sets the time of each version and delete marker, in whole seconds. So an intruder cannot change what the bucket held earlier.
"""

from collections.abc import Iterator
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from zkboot.aws.backups import LIMITS, MIB, Bucket, S3Backups, of_second_bucket
from zkboot.aws.session import asking, code_of, date_of
from zkboot.backup.backup_location import BackupLocation
from zkboot.backup.repository import BackupRepository
from zkboot.backup.store import ObjectListing, ReadOnlyStore
from zkboot.errors import DamagedData, UnknownFact, UsageError
from zkboot.settings.keys import Settings
from zkboot.stream.buckets import BackupBuckets
from zkboot.text import format_time


class Version(NamedTuple):
    """A version of an S3 object, or a delete marker. The fields before `id` sort the versions from earlier to later."""

    written: float
    latest: bool
    # S3 does not tell the order of a noncurrent version and a delete marker of the same second. The version counts as later.
    exists: bool
    id: str


class Versions(Bucket):
    """A client that lists the object versions in a backup bucket. Every method may raise `UnknownFact`."""

    def pages(self, prefix: str, after: str = "") -> Iterator[tuple[list[tuple[str, Version]], float]]:
        """Yield each page of (key, version) pairs, with the time of S3's clock. The versions of one key come newest first."""
        with asking("s3:ListBucketVersions", self._name(prefix)):
            begin = {"KeyMarker": after} if after else {}
            for page in self._s3.get_paginator("list_object_versions").paginate(Bucket=self.bucket, Prefix=prefix, **begin):
                found = [
                    (one["Key"], Version(one["LastModified"].timestamp(), one["IsLatest"], kind == "Versions", one["VersionId"]))
                    for kind in ("Versions", "DeleteMarkers")
                    for one in page.get(kind, ())
                ]
                yield found, date_of(page)

    def has_any(self, prefix: str) -> bool:
        """Whether any object under `prefix` still has a readable version, even if the object is deleted."""
        try:
            return any(version.exists for versions, _ in self.pages(prefix) for _, version in versions)
        except UnknownFact as error:
            if isinstance(error.__cause__, ClientError) and code_of(error.__cause__) == "NotImplemented":
                return False  # this S3-compatible store keeps no versions
            raise


class BucketAsOf(Versions):
    """A reader (see `zkboot.backup.store`) of the bucket as it was right before the time `as_of`."""

    def __init__(self, settings: Settings, as_of: int) -> None:
        super().__init__(settings, **LIMITS)
        self._as_of = as_of
        self._then: dict[str, Version] = {}  # the version at `as_of` of each key that was listed

    def list(self, prefix: str, after: str = "") -> ObjectListing:
        then: dict[str, Version] = {}
        date = 0.0
        for versions, date in self.pages(prefix, after):
            if self._as_of > date:
                raise UsageError(
                    f"--as-of {format_time(self._as_of)} is in the future: it is {format_time(date)} now",
                    "a time without a zone is UTC; add your zone, as in 2026-11-22T10:47+05:30",
                )
            for key, version in versions:
                if version.written < self._as_of and (key not in then or version[:-1] > then[key][:-1]):
                    then[key] = version
        self._then |= then
        return ObjectListing({key: version.written for key, version in sorted(then.items()) if version.exists}, date)

    def get(self, key: str) -> bytes | None:
        with asking("s3:GetObjectVersion", self._name(key)):
            answer = self._answer(key)
            return None if answer is None else self._whole(key, answer)

    def read(self, key: str) -> Iterator[bytes]:
        with asking("s3:GetObjectVersion", self._name(key)):
            answer = self._answer(key)
            if answer is None:
                raise DamagedData(f"{self._name(key)} did not exist at {format_time(self._as_of)}, or that version has expired")
            yield from answer["Body"].iter_chunks(MIB)

    def _answer(self, key: str) -> Any:
        if key not in self._then:
            self.list(key)
        version = self._then.get(key)
        if version is None or not version.exists:
            return None
        try:
            return self._s3.get_object(Bucket=self.bucket, Key=key, VersionId=version.id)
        except ClientError as error:
            if code_of(error) == "NoSuchVersion":  # the version has expired since the listing
                return None
            raise


def buckets(settings: Settings, quick: bool = False) -> BackupBuckets:
    """Open the cluster's backup and copy buckets. With `fail_fast`, a call to the copy bucket gives up after some seconds."""
    return BackupBuckets.from_settings(settings, S3Backups(settings), S3Backups.of_copies(settings, quick))


def read_only(settings: Settings, place: BackupLocation) -> BackupRepository:
    there = _reaching(settings, place.bucket)
    reader = S3Backups(there) if place.as_of is None else BucketAsOf(there, place.as_of)
    return BackupRepository(ReadOnlyStore(reader), place, settings.backup.stream != "off")


def has_versions(settings: Settings, place: BackupLocation) -> bool:
    return Versions(_reaching(settings, place.bucket)).has_any(place.prefix)


def _reaching(settings: Settings, bucket: str) -> Settings:
    """Return the settings for a client of `bucket`.

    The cluster's own buckets are reached as the settings say. Any other bucket is taken to be in Amazon's S3, which redirects the
    client to the bucket's region.
    """
    backup = settings.backup
    if bucket == backup.copy_bucket:
        return of_second_bucket(settings)
    if bucket == backup.bucket:
        return settings
    return settings._replace(backup=backup._replace(bucket=bucket, endpoint="", profile=""))
