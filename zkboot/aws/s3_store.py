"""Stores a cluster's shared state: objects in S3 with conditional writes, and secrets in SSM's parameter store.

See "Preventing object overwrites with conditional writes" in the S3 User Guide.
"""

import time
from typing import Any

from botocore.exceptions import ClientError

from zkboot.aws.session import get_error_code, get_object_or_none, get_shared_clients, parse_response_date, translate_aws_errors
from zkboot.errors import StaleState
from zkboot.settings.loading import Settings
from zkboot.world import ListingEntry, StoredObject

# The delays before each retry of a write. S3 answers 409 if another write happened at the same time, and asks for a retry.
CONFLICT_BACKOFF_SECONDS = (0.05, 0.1, 0.2, 0.4)
MAX_OBJECT_BYTES = 32 << 20


class S3Store:
    """The cluster's state store: the S3 bucket that the settings name, and the SSM parameters."""

    def __init__(self, settings: Settings) -> None:
        self._bucket = settings.aws.bucket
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
            try:
                return self._put_with_conflict_retries(
                    Bucket=self._bucket, Key=key, Body=body, ContentType="application/json", **condition
                )
            except ClientError as error:
                # If the object no longer exists, S3 answers a write with If-Match with 404.
                if get_error_code(error) in ("PreconditionFailed", "NoSuchKey"):
                    raise StaleState(f"{self._format_s3_url(key)} was changed by another node; reading it again") from error
                raise

    def _put_with_conflict_retries(self, **parameters: Any) -> str:
        for delay in CONFLICT_BACKOFF_SECONDS:
            try:
                return str(self._s3_client.put_object(**parameters)["ETag"])
            except ClientError as error:
                if get_error_code(error) != "ConditionalRequestConflict":
                    raise
            time.sleep(delay)
        return str(self._s3_client.put_object(**parameters)["ETag"])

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
        with translate_aws_errors("ssm:GetParameter", f"the parameter {name}"):
            ssm = self._clients.get_client("ssm")
            try:
                return str(ssm.get_parameter(Name=name, WithDecryption=True)["Parameter"]["Value"])
            except ssm.exceptions.ParameterNotFound:
                return None

    def read_previous_secret_version(self, name: str) -> str | None:
        """Return the value of the parameter's previous version, or None if there is none. Raises `UnknownFact`."""
        with translate_aws_errors("ssm:GetParameter", f"the parameter {name}"):
            ssm = self._clients.get_client("ssm")
            try:
                version = ssm.get_parameter(Name=name)["Parameter"]["Version"]
            except ssm.exceptions.ParameterNotFound:
                return None
        return self.get_secret(f"{name}:{version - 1}") if version > 1 else None

    def create_secret(self, name: str, value: str) -> bool:
        with translate_aws_errors("ssm:PutParameter", f"the parameter {name}"):
            ssm = self._clients.get_client("ssm")
            try:
                ssm.put_parameter(Name=name, Value=value, Type="SecureString", Overwrite=False)
            except ssm.exceptions.ParameterAlreadyExists:
                return False
            return True

    @property
    def _s3_client(self) -> Any:
        return self._clients.get_client("s3")

    def _format_s3_url(self, key: str) -> str:
        return f"s3://{self._bucket}/{key}"
