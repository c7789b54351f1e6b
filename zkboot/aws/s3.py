"""Stores a cluster's shared state: objects in S3 with conditional writes, and secrets in SSM's parameter store.

See "Preventing object overwrites with conditional writes" in the S3 User Guide.
"""

import time
from typing import Any

from botocore.exceptions import ClientError

from zkboot.aws.session import asking, clients, code_of, date_of, get_object
from zkboot.errors import StaleState
from zkboot.settings.loading import Settings
from zkboot.world import ListingEntry, StoredObject

# The delays before each retry of a write. S3 answers 409 if another write happened at the same time, and asks for a retry.
CONFLICT_PAUSES = (0.05, 0.1, 0.2, 0.4)
LARGEST = 32 << 20


class S3Store:
    """The cluster's state store: the S3 bucket that the settings name, and the SSM parameters."""

    def __init__(self, settings: Settings) -> None:
        self._bucket = settings.aws.bucket
        self._clients = clients(settings.aws)
        self._read: dict[str, StoredObject] = {}  # reused while a listing shows the same ETag

    def get(self, key: str, listing_entry: ListingEntry | None = None) -> StoredObject | None:
        if listing_entry is not None and key in self._read and self._read[key].etag == listing_entry.etag:
            return self._read[key]._replace(modified=listing_entry.modified)
        with asking("s3:GetObject", self._name(key)):
            answer = get_object(self._s3, self._bucket, key)
            if answer is None:
                return None
            # An oversized object is returned with an empty body, which every reader treats as damaged.
            body = answer["Body"].read() if answer["ContentLength"] <= LARGEST else b""
            found = StoredObject(body, answer["ETag"], answer["LastModified"].timestamp(), date_of(answer))
            if listing_entry is not None:
                self._read[key] = found
            return found

    def put(self, key: str, body: bytes, if_match: str | None) -> str:
        condition = {"IfNoneMatch": "*"} if if_match is None else {"IfMatch": if_match}
        with asking("s3:PutObject", self._name(key)):
            try:
                return self._put(Bucket=self._bucket, Key=key, Body=body, ContentType="application/json", **condition)
            except ClientError as error:
                # If the object no longer exists, S3 answers a write with If-Match with 404.
                if code_of(error) in ("PreconditionFailed", "NoSuchKey"):
                    raise StaleState(f"{self._name(key)} was changed by another node; reading it again") from error
                raise

    def _put(self, **parameters: Any) -> str:
        for pause in CONFLICT_PAUSES:
            try:
                return str(self._s3.put_object(**parameters)["ETag"])
            except ClientError as error:
                if code_of(error) != "ConditionalRequestConflict":
                    raise
            time.sleep(pause)
        return str(self._s3.put_object(**parameters)["ETag"])

    def list(self, prefix: str) -> tuple[ListingEntry, ...]:
        with asking("s3:ListBucket", self._name(prefix)):
            pages = self._s3.get_paginator("list_objects_v2").paginate(Bucket=self._bucket, Prefix=prefix)
            return tuple(
                ListingEntry(entry["Key"], entry["ETag"], entry["LastModified"].timestamp())
                for page in pages
                for entry in page.get("Contents", ())
            )

    def delete(self, key: str) -> None:
        with asking("s3:DeleteObject", self._name(key)):
            self._s3.delete_object(Bucket=self._bucket, Key=key)

    def get_secret(self, name: str) -> str | None:
        with asking("ssm:GetParameter", f"the parameter {name}"):
            ssm = self._clients.client("ssm")
            try:
                return str(ssm.get_parameter(Name=name, WithDecryption=True)["Parameter"]["Value"])
            except ssm.exceptions.ParameterNotFound:
                return None

    def former_secret(self, name: str) -> str | None:
        """Return the value of the parameter's previous version, or None if there is none. Raises `UnknownFact`."""
        with asking("ssm:GetParameter", f"the parameter {name}"):
            ssm = self._clients.client("ssm")
            try:
                version = ssm.get_parameter(Name=name)["Parameter"]["Version"]
            except ssm.exceptions.ParameterNotFound:
                return None
        return self.get_secret(f"{name}:{version - 1}") if version > 1 else None

    def create_secret(self, name: str, value: str) -> bool:
        with asking("ssm:PutParameter", f"the parameter {name}"):
            ssm = self._clients.client("ssm")
            try:
                ssm.put_parameter(Name=name, Value=value, Type="SecureString", Overwrite=False)
            except ssm.exceptions.ParameterAlreadyExists:
                return False
            return True

    @property
    def _s3(self) -> Any:
        return self._clients.client("s3")

    def _name(self, key: str) -> str:
        return f"s3://{self._bucket}/{key}"
