"""Implements `zkboot.backup.store` on S3. Large objects are read as streams, and written by multipart upload.

"Multipart upload overview" in the S3 User Guide: an upload has at most 10,000 parts, each of 5 MiB or more. If an upload is
neither completed nor aborted, its parts stay in the bucket and cost money. S3-compatible stores may require that all parts
except the last have the same size.
"""

import base64
import hashlib
import os
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from botocore.config import Config
from botocore.exceptions import ClientError

from zkboot.aws.session import Clients, asking, code_of, date_of, get_object, listed
from zkboot.backup.store import ObjectListing
from zkboot.errors import DamagedData, StaleState
from zkboot.settings import aws_keys
from zkboot.settings.keys import Settings
from zkboot.steps import step
from zkboot.text import format_size

CREDENTIALS_FILE = "/etc/zkboot/credentials"  # holds the settings' profiles, as systemd units cannot read root's home
MIB = 1 << 20
PART = 8 * MIB
LARGEST_JSON = 32 * MIB  # enough for the manifest of a tarball of 400 GiB
LARGEST_SEGMENT = 256 * MIB  # one transaction of jute.maxbuffer bytes is allowed on top of this
MOST_PARTS = 9000  # S3 allows 10,000, but the tarball may become larger than expected
MOST_DELETED = 1000  # the limit of DeleteObjects
OF_A_PART = ("ETag", "ChecksumCRC32")  # S3 needs these fields of each part again to complete the upload
# The upload of a part takes longer than other calls, so these timeouts and retries are above the defaults.
LIMITS = {"connect_timeout": 10.0, "read_timeout": 60.0, "retries": {"mode": "standard", "total_max_attempts": 5}}
QUICK: dict[str, object] = {"retries": {"mode": "standard", "total_max_attempts": 1}}


class Bucket:
    """An S3 client for the bucket that the settings name for backups and the stream.

    `client_options` are options of botocore's `Config`. They override the default timeouts and retries.
    """

    def __init__(self, settings: Settings, **limits: object) -> None:
        backup = settings.backup
        self.bucket = backup.bucket or settings.aws.bucket
        self._largest_segment = LARGEST_SEGMENT + settings.zookeeper.jute_maxbuffer
        # S3-compatible stores rarely support S3's newer checksums, so they get Content-MD5. Amazon's S3 needs the upload's
        # kind of checksum with each part, and again at the end. A bucket with Object Lock refuses objects without any checksum.
        self._md5 = bool(backup.endpoint)
        asked = "when_required" if backup.endpoint else "when_supported"
        self._checksum = {} if backup.endpoint else {"ChecksumAlgorithm": "CRC32"}
        self._encryption: dict[str, str] = {"ServerSideEncryption": backup.sse} if backup.sse else {}
        if backup.kms_key:
            self._encryption["SSEKMSKeyId"] = backup.kms_key
        aws = settings.aws._replace(endpoint_url=backup.endpoint or settings.aws.endpoint_url)
        config = Config(request_checksum_calculation=asked, response_checksum_validation=asked, **limits)
        self._clients = Clients(aws, backup.profile, credentials_of(backup.profile, settings.node.state_dir), config)

    def _pages(self, prefix: str, after: str) -> Iterator[ObjectListing]:
        with asking("s3:ListBucket", self._name(prefix)):
            begin = {"StartAfter": after} if after else {}
            for page in self._s3.get_paginator("list_objects_v2").paginate(Bucket=self.bucket, Prefix=prefix, **begin):
                yield ObjectListing(
                    {one["Key"]: one["LastModified"].timestamp() for one in page.get("Contents", ())}, date_of(page)
                )

    def _whole(self, key: str, answer: Any) -> bytes:
        """Return the content of a small object.

        Raises `DamagedData`, before any byte is read, if the object is larger than any that zkboot writes.
        """
        largest = LARGEST_JSON if key.endswith(".json") else self._largest_segment
        if answer["ContentLength"] > largest:
            answer["Body"].close()
            raise DamagedData(
                f"{self._name(key)} has {format_size(answer['ContentLength'])}, and may have at most {format_size(largest)}"
            )
        return bytes(answer["Body"].read())

    def _put(self, key: str, body: bytes, content_type: str) -> None:
        with asking("s3:PutObject", self._name(key)):
            more = {**self._encryption, **(md5_of(body) if self._md5 else {})}
            self._s3.put_object(Bucket=self.bucket, Key=key, Body=body, ContentType=content_type, **more)

    @property
    def _s3(self) -> Any:
        return self._clients.client("s3")

    def _name(self, key: str) -> str:
        return f"s3://{self.bucket}/{key}"


class S3Backups(Bucket):
    """The object store for backups, in one S3 bucket."""

    def __init__(self, settings: Settings, quick: bool = False) -> None:
        super().__init__(settings, **(QUICK if quick else LIMITS))

    @classmethod
    def of_copies(cls, settings: Settings, quick: bool = False) -> "S3Backups | None":
        """Return the store in the copy bucket, or None if the settings name no copy bucket.

        With `fail_fast`, a call is not retried, and gives up after some seconds.
        """
        return cls(of_second_bucket(settings), quick) if settings.backup.copy_bucket else None

    def list(self, prefix: str, after: str = "") -> ObjectListing:
        pages = list(self._pages(prefix, after))
        return ObjectListing({key: written for page in pages for key, written in page.objects.items()}, pages[-1].listed_at)

    def get(self, key: str) -> bytes | None:
        with asking("s3:GetObject", self._name(key)):
            answer = get_object(self._s3, self.bucket, key)
            return None if answer is None else self._whole(key, answer)

    def put(self, key: str, body: bytes) -> None:
        self._put(key, body, "application/json")

    def delete(self, key: str) -> None:
        with asking("s3:DeleteObject", self._name(key)):
            self._s3.delete_object(Bucket=self.bucket, Key=key)

    def delete_all(self, keys: Sequence[str]) -> None:
        if self._md5:  # S3-compatible stores refuse DeleteObjects without Content-MD5, which botocore does not send
            for key in keys:
                self.delete(key)
            return
        for begin in range(0, len(keys), MOST_DELETED):
            some = keys[begin : begin + MOST_DELETED]
            with asking("s3:DeleteObject", f"{self._name(some[0])} and {len(some) - 1} more"):
                asked = {"Objects": [{"Key": key} for key in some], "Quiet": True}
                for error in self._s3.delete_objects(Bucket=self.bucket, Delete=asked).get("Errors", ()):
                    raise ClientError({"Error": error}, "DeleteObjects")

    def read(self, key: str) -> Iterator[bytes]:
        with asking("s3:GetObject", self._name(key)):
            answer = get_object(self._s3, self.bucket, key)
            if answer is None:
                raise DamagedData(f"{self._name(key)} does not exist, although its manifest does")
            yield from answer["Body"].iter_chunks(MIB)

    def upload(self, key: str, size: int) -> "S3Upload":
        with asking("s3:PutObject", self._name(key)), step("begin upload"):
            answer = self._s3.create_multipart_upload(
                Bucket=self.bucket, Key=key, ContentType="application/gzip", **self._encryption, **self._checksum
            )
        part_mib = -(-size // MOST_PARTS // MIB)  # the negations make the division round up
        part = max(PART, part_mib * MIB)
        target = {"Bucket": self.bucket, "Key": key, "UploadId": answer["UploadId"]}
        return S3Upload(self._s3, target, part, md5_of if self._md5 else lambda body: self._checksum)

    def abort_unfinished(self, key: str) -> int:
        with asking("s3:ListBucketMultipartUploads", self._name(key)):
            pages = self._s3.get_paginator("list_multipart_uploads").paginate(Bucket=self.bucket, Prefix=key)
            found = [upload["UploadId"] for page in pages for upload in page.get("Uploads", ()) if upload["Key"] == key]
        for upload_id in found:
            S3Upload(self._s3, {"Bucket": self.bucket, "Key": key, "UploadId": upload_id}, PART, md5_of).abort()
        return len(found)


def md5_of(body: bytes) -> dict[str, str]:
    return {"ContentMD5": base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()}


def of_second_bucket(settings: Settings) -> Settings:
    """Return settings in which the copy bucket takes the place of the backup bucket."""
    backup = settings.backup
    aws = settings.aws
    there = backup._replace(
        bucket=backup.copy_bucket,
        endpoint=backup.copy_endpoint,
        profile=backup.copy_profile,
        kms_key=backup.copy_kms_key,
    )
    return settings._replace(aws=aws._replace(region=backup.copy_region or aws.region), backup=there)


def credentials_of(profile: str, state_dir: str) -> str:
    """Return the path of the credentials file that holds `profile`, or "" to let botocore follow the environment."""
    if profile == aws_keys.PROFILE:
        return aws_keys.path(state_dir)
    return CREDENTIALS_FILE if profile and "AWS_SHARED_CREDENTIALS_FILE" not in os.environ else ""


class S3Upload:
    """One multipart upload to S3.

    A thread sends one part while the caller fills the next part, so at most two parts are in memory.
    """

    def __init__(self, s3: Any, target: dict[str, str], part: int, checksum: Callable[[bytes], dict[str, str]]) -> None:
        self._s3 = s3
        self._target = target
        self._part = part
        self._checksum = checksum
        self._name = f"s3://{target['Bucket']}/{target['Key']}"
        self._filled = bytearray()
        self._sent: list[dict[str, Any]] = []
        self._size = 0
        self._sender = ThreadPoolExecutor(1)
        self._sending: Future[None] | None = None

    def send(self, data: bytes) -> None:
        self._filled += data
        while len(self._filled) >= self._part:
            self._send_part()

    def complete(self) -> None:
        self._wait()
        if self._filled or not self._sent:
            self._send_part()
        self._wait()
        with asking("s3:PutObject", self._name), step("complete upload"):
            try:
                self._s3.complete_multipart_upload(**self._target, MultipartUpload={"Parts": self._sent})
            except ClientError as error:
                # S3 also answers NoSuchUpload for a completed upload: an earlier attempt succeeded, but its response was lost.
                if code_of(error) != "NoSuchUpload" or not self._is_there():
                    self._expect_there(error)
                    raise
        self._sender.shutdown()

    def abort(self) -> None:
        self._sender.shutdown(cancel_futures=True)
        with asking("s3:AbortMultipartUpload", self._name), step("abort upload"):
            try:
                self._s3.abort_multipart_upload(**self._target)
            except ClientError as error:
                if code_of(error) != "NoSuchUpload":
                    raise

    def _send_part(self) -> None:
        self._wait()
        body = bytes(self._filled[: self._part])
        del self._filled[: self._part]
        self._sending = self._sender.submit(self._put_part, body)

    def _put_part(self, body: bytes) -> None:
        number = len(self._sent) + 1
        with asking("s3:PutObject", self._name), step("upload part"):
            try:
                answer = self._s3.upload_part(**self._target, PartNumber=number, Body=body, **self._checksum(body))
            except ClientError as error:
                self._expect_there(error)
                raise
            self._sent.append({"PartNumber": number, **{name: answer[name] for name in OF_A_PART if name in answer}})
            self._size += len(body)

    def _wait(self) -> None:
        if self._sending is not None:
            self._sending.result()
            self._sending = None

    def _is_there(self) -> bool:
        """Whether S3 lists the object with the uploaded size. The size is enough, because each backup is read back later."""
        entry = listed(self._s3, self._target["Bucket"], self._target["Key"])
        return entry is not None and entry["Size"] == self._size

    def _expect_there(self, error: ClientError) -> None:
        """Raise `StaleState` if the upload no longer exists: another node has taken over the lease and aborted the upload."""
        if code_of(error) == "NoSuchUpload":
            raise StaleState(
                f"the upload of {self._name} was aborted by another node, because this node did not renew its lease in time"
            ) from error
