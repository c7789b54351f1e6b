"""Stores a cluster's shared state: objects in S3 with conditional writes, and secrets in SSM's parameter store.

See "Preventing object overwrites with conditional writes" in the S3 User Guide.

S3 shows each write at once. SSM does not: for a moment, a read may miss a new parameter, or show the former value of a changed or
deleted one. So a write of a parameter ends only when SSM shows it, and a read counts only when the next read agrees with it.
"""

import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from zkboot.aws.session import (
    build_encryption_arguments,
    get_error_code,
    get_object_or_none,
    get_shared_clients,
    is_denied_by_kms,
    parse_response_date,
    translate_aws_errors,
)
from zkboot.errors import StaleState, UnknownFact
from zkboot.settings.loading import Settings
from zkboot.world import ListingEntry, StoredObject

# The delays before each retry of a write. S3 answers 409 if another write happened at the same time, and asks for a retry.
CONFLICT_BACKOFF_SECONDS = (0.05, 0.1, 0.2, 0.4)
MAX_OBJECT_BYTES = 32 << 20
# The delays before each further read of a parameter, while SSM's answers are late.
LATE_READ_BACKOFF_SECONDS = (0.1, 0.2, 0.4, 0.8, 1.5, 3.0, 3.0, 3.0, 3.0)
# The delays before each further write of a parameter. By default, SSM takes three writes a second from a whole account.
THROTTLED_WRITE_BACKOFF_SECONDS = (1.0, 2.0, 4.0, 8.0)


class _Parameter(NamedTuple):
    version: int
    value: str


class S3Store:
    """The cluster's state store: the S3 bucket that the settings name, and the SSM parameters."""

    def __init__(self, settings: Settings) -> None:
        self._bucket = settings.aws.bucket
        self._backup = settings.backup
        self._clients = get_shared_clients(settings.aws)
        self._cached_objects: dict[str, StoredObject] = {}  # reused while a listing shows the same ETag

    def get(self, key: str, listing_entry: ListingEntry | None = None) -> StoredObject | None:
        if listing_entry is not None and key in self._cached_objects and self._cached_objects[key].etag == listing_entry.etag:
            return self._cached_objects[key]._replace(modified=listing_entry.modified)
        with translate_aws_errors("s3:GetObject", self._format_s3_url(key)):
            response = get_object_or_none(self._s3_client, self._bucket, key)
            if response is None:
                return None
            # An oversized object is returned with an empty body, which every reader treats as damaged.
            body = response["Body"].read() if response["ContentLength"] <= MAX_OBJECT_BYTES else b""
            stored = StoredObject(body, response["ETag"], response["LastModified"].timestamp(), parse_response_date(response))
            if listing_entry is not None:
                self._cached_objects[key] = stored
            return stored

    def put(self, key: str, body: bytes, if_match: str | None) -> str:
        condition = {"IfNoneMatch": "*"} if if_match is None else {"IfMatch": if_match}
        with translate_aws_errors("s3:PutObject", self._format_s3_url(key)):
            put = partial(self._put_object, Bucket=self._bucket, Key=key, Body=body, ContentType="application/json", **condition)
            try:
                return str(_retry_on("ConditionalRequestConflict", CONFLICT_BACKOFF_SECONDS, put)["ETag"])
            except ClientError as error:
                # If the object no longer exists, S3 answers a write with If-Match with 404.
                if get_error_code(error) in ("PreconditionFailed", "NoSuchKey"):
                    raise StaleState(f"{self._format_s3_url(key)} was changed by another node; reading it again") from error
                raise

    def list(self, prefix: str) -> tuple[ListingEntry, ...]:
        with translate_aws_errors("s3:ListBucket", self._format_s3_url(prefix)):
            pages = self._s3_client.get_paginator("list_objects_v2").paginate(Bucket=self._bucket, Prefix=prefix)
            return tuple(
                ListingEntry(entry["Key"], entry["ETag"], entry["LastModified"].timestamp())
                for page in pages
                for entry in page.get("Contents", ())
            )

    def delete(self, key: str) -> None:
        with translate_aws_errors("s3:DeleteObject", self._format_s3_url(key)):
            self._s3_client.delete_object(Bucket=self._bucket, Key=key)

    def get_secret(self, name: str) -> str | None:
        parameter = self._read_parameter_until_confirmed(name)
        return parameter.value if parameter else None

    def read_previous_secret_version(self, name: str) -> str | None:
        """Return the value of the parameter's previous version, or None if there is none. Raises `UnknownFact`."""
        parameter = self._read_parameter_until_confirmed(name)
        return self.get_secret(f"{name}:{parameter.version - 1}") if parameter and parameter.version > 1 else None

    def create_secret(self, name: str, value: str) -> bool:
        was_created = True
        with translate_aws_errors("ssm:PutParameter", f"the parameter {name}"):
            ssm = self._clients.get_client("ssm")
            try:
                ssm.put_parameter(Name=name, Value=value, Type="SecureString", Overwrite=False)
            except ssm.exceptions.ParameterAlreadyExists:
                was_created = False
        self._wait_until_shown(name, lambda shown: shown is not None)
        return was_created

    def overwrite_secret(self, name: str, value: str, read_back: bool = True) -> None:
        """Write a SecureString parameter, whether it exists or not. The nodes' role may not do this. Raises `UnknownFact`.

        `read_back` is False for a parameter that the caller may not read.
        """
        with translate_aws_errors("ssm:PutParameter", f"the parameter {name}"):
            tier = "Intelligent-Tiering"  # the free tier, unless a company's large CA makes the value longer than 4 KB
            ssm = self._clients.get_client("ssm")
            put = partial(ssm.put_parameter, Name=name, Value=value, Type="SecureString", Overwrite=True, Tier=tier)
            version = _retry_on("ThrottlingException", THROTTLED_WRITE_BACKOFF_SECONDS, put)["Version"]
        if read_back:
            self._wait_until_shown(name, lambda shown: shown is not None and shown.version >= version)

    def delete_secret(self, name: str) -> None:
        """Delete a parameter. A missing parameter is no error. The nodes' role may not do this. Raises `UnknownFact`."""
        with translate_aws_errors("ssm:DeleteParameter", f"the parameter {name}"):
            ssm = self._clients.get_client("ssm")
            with suppress(ssm.exceptions.ParameterNotFound):
                ssm.delete_parameter(Name=name)
        self._wait_until_shown(name, lambda shown: shown is None)

    def _put_object(self, **arguments: object) -> Any:
        """Write with the bucket's default encryption. If S3 refuses that, name the encryption of the backups.

        The default comes first, because another key changes who can read the cluster record: a viewer may be shut out of the
        backups' key, and AES256 would replace the bucket's own key.
        """
        try:
            return self._s3_client.put_object(**arguments)
        except ClientError as error:
            if not self._backup.sse or get_error_code(error) != "AccessDenied" or is_denied_by_kms(error):
                raise
        return self._s3_client.put_object(**arguments, **build_encryption_arguments(self._backup.sse, self._choose_kms_key()))

    def _choose_kms_key(self) -> str:
        """Return the backups' key, or "" for the AWS managed key if the backups' key is in another region or outside AWS."""
        key = self._backup.kms_key
        if self._backup.bucket in ("", self._bucket):
            return key
        is_usable = f":kms:{self._s3_client.meta.region_name}:" in key if key.startswith("arn:") else not self._backup.endpoint
        return key if is_usable else ""

    def _read_parameter_until_confirmed(self, name: str) -> _Parameter | None:
        """Return the first answer that SSM gives twice in a row. Raises `UnknownFact`."""
        answer = self._read_parameter(name)
        for delay in LATE_READ_BACKOFF_SECONDS:
            earlier_answer, answer = answer, self._read_parameter(name)
            if answer == earlier_answer:
                return answer
            time.sleep(delay)
        raise UnknownFact(f"SSM gives changing answers for the parameter {name}", "try again in a minute")

    def _wait_until_shown(self, name: str, shows_write: Callable[[_Parameter | None], bool]) -> None:
        for delay in (0.0, *LATE_READ_BACKOFF_SECONDS):
            time.sleep(delay)
            if shows_write(self._read_parameter(name)):
                return
        raise UnknownFact(f"SSM has accepted a change of the parameter {name}, but does not show it yet", "try again in a minute")

    def _read_parameter(self, name: str) -> _Parameter | None:
        with translate_aws_errors("ssm:GetParameter", f"the parameter {name}"):
            ssm = self._clients.get_client("ssm")
            try:
                fields = ssm.get_parameter(Name=name, WithDecryption=True)["Parameter"]
            except ssm.exceptions.ParameterNotFound:
                return None
            return _Parameter(fields["Version"], fields["Value"])

    @property
    def _s3_client(self) -> Any:
        return self._clients.get_client("s3")

    def _format_s3_url(self, key: str) -> str:
        return f"s3://{self._bucket}/{key}"


def _retry_on(error_code: str, delays: tuple[float, ...], call: Callable[[], Any]) -> Any:
    """Return the call's answer. While AWS answers with this error, repeat the call after each of the delays."""
    for delay in delays:
        try:
            return call()
        except ClientError as error:
            if get_error_code(error) != error_code:
                raise
        time.sleep(delay)
    return call()
