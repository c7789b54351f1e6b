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

from zkboot.aws.session import (
    ClientCache,
    build_encryption_arguments,
    find_object_in_listing,
    get_error_code,
    get_object_or_none,
    parse_response_date,
    translate_aws_errors,
)
from zkboot.backup.store import ObjectListing
from zkboot.errors import DamagedData, StaleState
from zkboot.settings import aws_keys
from zkboot.settings.keys import Settings
from zkboot.steps import step
from zkboot.text import format_size

CREDENTIALS_FILE = "/etc/zkboot/credentials"  # holds the settings' profiles, as systemd units cannot read root's home
MIB = 1 << 20
MIN_PART_BYTES = 8 * MIB
MAX_JSON_BYTES = 32 * MIB  # enough for the manifest of a tarball of 400 GiB
MAX_SEGMENT_BYTES = 256 * MIB  # one transaction of jute.maxbuffer bytes is allowed on top of this
MAX_PARTS = 9000  # S3 allows 10,000, but the tarball may become larger than expected
MAX_KEYS_PER_DELETE = 1000  # the limit of DeleteObjects
PART_RESPONSE_FIELDS = ("ETag", "ChecksumCRC32")  # S3 needs these fields of each part again to complete the upload
# The upload of a part takes longer than other calls, so these timeouts and retries are above the defaults.
TRANSFER_CLIENT_OPTIONS = {
    "connect_timeout": 10.0,
    "read_timeout": 60.0,
    "retries": {"mode": "standard", "total_max_attempts": 5},
}
NO_RETRY_CLIENT_OPTIONS: dict[str, object] = {"retries": {"mode": "standard", "total_max_attempts": 1}}


class BackupBucketClient:
    """An S3 client for the bucket that the settings name for backups and the stream.

    `client_options` are options of botocore's `Config`. They override the default timeouts and retries.
    """

    def __init__(self, settings: Settings, **client_options: object) -> None:
        backup = settings.backup
        self.bucket = backup.bucket or settings.aws.bucket
        self._max_segment_bytes = MAX_SEGMENT_BYTES + settings.zookeeper.jute_maxbuffer
        # S3-compatible stores rarely support S3's newer checksums, so they get Content-MD5. Amazon's S3 needs the upload's
        # kind of checksum with each part, and again at the end. A bucket with Object Lock refuses objects without any checksum.
        self._uses_content_md5 = bool(backup.endpoint)
        checksum_mode = "when_required" if backup.endpoint else "when_supported"
        self._checksum_arguments = {} if backup.endpoint else {"ChecksumAlgorithm": "CRC32"}
        self._encryption_arguments = build_encryption_arguments(backup.sse, backup.kms_key)
        aws = settings.aws._replace(endpoint_url=backup.endpoint or settings.aws.endpoint_url)
        config = Config(request_checksum_calculation=checksum_mode, response_checksum_validation=checksum_mode, **client_options)
        self._clients = ClientCache(aws, backup.profile, choose_credentials_file(backup.profile, settings.node.state_dir), config)

    def get(self, key: str) -> bytes | None:
        with translate_aws_errors("s3:GetObject", self._format_s3_url(key)):
            response = get_object_or_none(self._s3_client, self.bucket, key)
            return None if response is None else self._read_body_within_limit(key, response)

    def _list_pages(self, prefix: str, after: str) -> Iterator[ObjectListing]:
        with translate_aws_errors("s3:ListBucket", self._format_s3_url(prefix)):
            start_arguments = {"StartAfter": after} if after else {}
            for page in self._s3_client.get_paginator("list_objects_v2").paginate(
                Bucket=self.bucket, Prefix=prefix, **start_arguments
            ):
                yield ObjectListing(
                    {entry["Key"]: entry["LastModified"].timestamp() for entry in page.get("Contents", ())},
                    parse_response_date(page),
                )

    def _read_body_within_limit(self, key: str, response: Any) -> bytes:
        """Return the content of a small object.

        Raises `DamagedData`, before any byte is read, if the object is larger than any that zkboot writes.
        """
        max_bytes = MAX_JSON_BYTES if key.endswith(".json") else self._max_segment_bytes
        if response["ContentLength"] > max_bytes:
            response["Body"].close()
            raise DamagedData(
                f"{self._format_s3_url(key)} has {format_size(response['ContentLength'])}, and may have at"
                f" most {format_size(max_bytes)}"
            )
        return bytes(response["Body"].read())

    def _put_object(self, key: str, body: bytes, content_type: str) -> None:
        with translate_aws_errors("s3:PutObject", self._format_s3_url(key)):
            extra_arguments = {
                **self._encryption_arguments,
                **(build_content_md5_argument(body) if self._uses_content_md5 else {}),
            }
            self._s3_client.put_object(Bucket=self.bucket, Key=key, Body=body, ContentType=content_type, **extra_arguments)

    @property
    def _s3_client(self) -> Any:
        return self._clients.get_client("s3")

    def _format_s3_url(self, key: str) -> str:
        return f"s3://{self.bucket}/{key}"


class S3BackupStore(BackupBucketClient):
    """The object store for backups, in one S3 bucket."""

    def __init__(self, settings: Settings, fail_fast: bool = False) -> None:
        super().__init__(settings, **(NO_RETRY_CLIENT_OPTIONS if fail_fast else TRANSFER_CLIENT_OPTIONS))

    @classmethod
    def for_copy_bucket(cls, settings: Settings, fail_fast: bool = False) -> "S3BackupStore | None":
        """Return the store in the copy bucket, or None if the settings name no copy bucket.

        With `fail_fast`, a call is not retried, and gives up after some seconds.
        """
        return cls(derive_copy_bucket_settings(settings), fail_fast) if settings.backup.copy_bucket else None

    def list(self, prefix: str, after: str = "") -> ObjectListing:
        pages = list(self._list_pages(prefix, after))
        return ObjectListing({key: written_at for page in pages for key, written_at in page.objects.items()}, pages[-1].listed_at)

    def put(self, key: str, body: bytes) -> None:
        self._put_object(key, body, "application/json")

    def delete(self, key: str) -> None:
        with translate_aws_errors("s3:DeleteObject", self._format_s3_url(key)):
            self._s3_client.delete_object(Bucket=self.bucket, Key=key)

    def delete_all(self, keys: Sequence[str]) -> None:
        if self._uses_content_md5:  # S3-compatible stores refuse DeleteObjects without Content-MD5, which botocore does not send
            for key in keys:
                self.delete(key)
            return
        for start in range(0, len(keys), MAX_KEYS_PER_DELETE):
            batch = keys[start : start + MAX_KEYS_PER_DELETE]
            with translate_aws_errors("s3:DeleteObject", f"{self._format_s3_url(batch[0])} and {len(batch) - 1} more"):
                request = {"Objects": [{"Key": key} for key in batch], "Quiet": True}
                for error in self._s3_client.delete_objects(Bucket=self.bucket, Delete=request).get("Errors", ()):
                    raise ClientError({"Error": error}, "DeleteObjects")

    def read(self, key: str) -> Iterator[bytes]:
        with translate_aws_errors("s3:GetObject", self._format_s3_url(key)):
            response = get_object_or_none(self._s3_client, self.bucket, key)
            if response is None:
                raise DamagedData(f"{self._format_s3_url(key)} does not exist, although its manifest does")
            yield from response["Body"].iter_chunks(MIB)

    def upload(self, key: str, size: int) -> "S3MultipartUpload":
        with translate_aws_errors("s3:PutObject", self._format_s3_url(key)), step("begin upload"):
            response = self._s3_client.create_multipart_upload(
                Bucket=self.bucket,
                Key=key,
                ContentType="application/gzip",
                **self._encryption_arguments,
                **self._checksum_arguments,
            )
        part_mib = -(-size // MAX_PARTS // MIB)  # the negations make the division round up
        part_bytes = max(MIN_PART_BYTES, part_mib * MIB)
        upload_arguments = {"Bucket": self.bucket, "Key": key, "UploadId": response["UploadId"]}
        return S3MultipartUpload(
            self._s3_client,
            upload_arguments,
            part_bytes,
            build_content_md5_argument if self._uses_content_md5 else lambda body: self._checksum_arguments,
        )

    def abort_unfinished(self, key: str) -> int:
        with translate_aws_errors("s3:ListBucketMultipartUploads", self._format_s3_url(key)):
            pages = self._s3_client.get_paginator("list_multipart_uploads").paginate(Bucket=self.bucket, Prefix=key)
            upload_ids = [upload["UploadId"] for page in pages for upload in page.get("Uploads", ()) if upload["Key"] == key]
        for upload_id in upload_ids:
            S3MultipartUpload(
                self._s3_client,
                {"Bucket": self.bucket, "Key": key, "UploadId": upload_id},
                MIN_PART_BYTES,
                build_content_md5_argument,
            ).abort()
        return len(upload_ids)


def build_content_md5_argument(body: bytes) -> dict[str, str]:
    return {"ContentMD5": base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()}


def derive_copy_bucket_settings(settings: Settings) -> Settings:
    """Return settings in which the copy bucket takes the place of the backup bucket."""
    backup = settings.backup
    aws = settings.aws
    copy_backup = backup._replace(
        bucket=backup.copy_bucket,
        endpoint=backup.copy_endpoint,
        profile=backup.copy_profile,
        kms_key=backup.copy_kms_key,
    )
    return settings._replace(aws=aws._replace(region=backup.copy_region or aws.region), backup=copy_backup)


def choose_credentials_file(profile: str, state_dir: str) -> str:
    """Return the path of the credentials file that holds `profile`, or "" to let botocore follow the environment."""
    if profile == aws_keys.GENERATED_PROFILE_NAME:
        return aws_keys.build_credentials_path(state_dir)
    return CREDENTIALS_FILE if profile and "AWS_SHARED_CREDENTIALS_FILE" not in os.environ else ""


class S3MultipartUpload:
    """One multipart upload to S3.

    A thread sends one part while the caller fills the next part, so at most two parts are in memory.
    """

    def __init__(
        self,
        s3: Any,
        upload_arguments: dict[str, str],
        part_bytes: int,
        build_checksum_arguments: Callable[[bytes], dict[str, str]],
    ) -> None:
        self._s3_client = s3
        self._upload_arguments = upload_arguments
        self._part_bytes = part_bytes
        self._build_checksum_arguments = build_checksum_arguments
        self._s3_url = f"s3://{upload_arguments['Bucket']}/{upload_arguments['Key']}"
        self._buffer = bytearray()
        self._uploaded_parts: list[dict[str, Any]] = []
        self._uploaded_bytes = 0
        self._executor = ThreadPoolExecutor(1)
        self._part_in_flight: Future[None] | None = None

    def send(self, data: bytes) -> None:
        self._buffer += data
        while len(self._buffer) >= self._part_bytes:
            self._submit_next_part()

    def complete(self) -> None:
        self._wait_for_part_in_flight()
        if self._buffer or not self._uploaded_parts:
            self._submit_next_part()
        self._wait_for_part_in_flight()
        with translate_aws_errors("s3:PutObject", self._s3_url), step("complete upload"):
            try:
                self._s3_client.complete_multipart_upload(
                    **self._upload_arguments, MultipartUpload={"Parts": self._uploaded_parts}
                )
            except ClientError as error:
                # S3 also answers NoSuchUpload for a completed upload: an earlier attempt succeeded, but its response was lost.
                if get_error_code(error) != "NoSuchUpload" or not self._is_listed_with_uploaded_size():
                    self._raise_if_upload_aborted(error)
                    raise
        self._executor.shutdown()

    def abort(self) -> None:
        self._executor.shutdown(cancel_futures=True)
        with translate_aws_errors("s3:AbortMultipartUpload", self._s3_url), step("abort upload"):
            try:
                self._s3_client.abort_multipart_upload(**self._upload_arguments)
            except ClientError as error:
                if get_error_code(error) != "NoSuchUpload":
                    raise

    def _submit_next_part(self) -> None:
        self._wait_for_part_in_flight()
        body = bytes(self._buffer[: self._part_bytes])
        del self._buffer[: self._part_bytes]
        self._part_in_flight = self._executor.submit(self._upload_part, body)

    def _upload_part(self, body: bytes) -> None:
        part_number = len(self._uploaded_parts) + 1
        with translate_aws_errors("s3:PutObject", self._s3_url), step("upload part"):
            try:
                response = self._s3_client.upload_part(
                    **self._upload_arguments, PartNumber=part_number, Body=body, **self._build_checksum_arguments(body)
                )
            except ClientError as error:
                self._raise_if_upload_aborted(error)
                raise
            self._uploaded_parts.append(
                {"PartNumber": part_number, **{name: response[name] for name in PART_RESPONSE_FIELDS if name in response}}
            )
            self._uploaded_bytes += len(body)

    def _wait_for_part_in_flight(self) -> None:
        if self._part_in_flight is not None:
            self._part_in_flight.result()
            self._part_in_flight = None

    def _is_listed_with_uploaded_size(self) -> bool:
        """Whether S3 lists the object with the uploaded size. The size is enough, because each backup is read back later."""
        entry = find_object_in_listing(self._s3_client, self._upload_arguments["Bucket"], self._upload_arguments["Key"])
        return entry is not None and entry["Size"] == self._uploaded_bytes

    def _raise_if_upload_aborted(self, error: ClientError) -> None:
        """Raise `StaleState` if the upload no longer exists: another node has taken over the lease and aborted the upload."""
        if get_error_code(error) == "NoSuchUpload":
            raise StaleState(
                f"the upload of {self._s3_url} was aborted by another node, because this node did not renew its lease in time"
            ) from error
