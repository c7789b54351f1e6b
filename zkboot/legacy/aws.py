"""What is left of the trimmed botocore models and of the second S3 client. zkboot uses boto3 as it comes."""

import sys
from collections.abc import Iterable, Mapping
from typing import Any

from botocore.exceptions import ClientError
from botocore.loaders import Loader
from botocore.parsers import RestXMLParser

CALLS: Mapping[str, tuple[str, ...]] = {}  # the services whose models are trimmed
FOLDER = f"{sys.prefix}/share/zkboot"
GENERAL = ("_retry", "endpoints", "partitions", "sdk-default-configuration")
WORDS = ("documentation", "documentationUrl")
Descriptions = Loader


def write(folder: str = FOLDER) -> None:
    """`Descriptions` needs no files of its own."""


def reduced(service: Mapping[str, Any], calls: Iterable[str]) -> dict[str, Any]:
    return {**service, "operations": {name: service["operations"][name] for name in calls}}


def refusal(method: str, status: int, content: bytes) -> ClientError:
    body = content if b"<Error>" in content else b""
    return ClientError(RestXMLParser().parse({"status_code": status, "headers": {}, "body": body}, None), method)
