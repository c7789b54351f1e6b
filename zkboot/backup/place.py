"""A place: the backups under a prefix of any bucket, with their stream, as they are now or were at a time.

As text it is `s3://BUCKET/PREFIX/`. The record names the time too, in Unix seconds: `s3://BUCKET@1795344420/PREFIX/`.
"""

import re
from typing import NamedTuple

from zkboot.errors import UsageError
from zkboot.settings import forms

URL = re.compile(r"s3://(?P<bucket>[^/@]+)(?:@(?P<as_of>[0-9]+))?/(?P<prefix>.+)")


class Place(NamedTuple):
    bucket: str
    prefix: str
    as_of: int | None = None  # what was written or deleted from this second on, by S3's clock, does not count

    def __str__(self) -> str:
        return self.url if self.as_of is None else f"s3://{self.bucket}@{self.as_of}/{self.prefix}"

    @property
    def url(self) -> str:
        return f"s3://{self.bucket}/{self.prefix}"


def parse_place(text: str) -> Place:
    """Raises UsageError."""
    found = URL.fullmatch(text) if text.isprintable() else None
    if found is None or not forms.BUCKET.fits(found["bucket"]) or not forms.PREFIX.fits(found["prefix"]):
        raise UsageError(f"{text!r} is no place of backups", "write the bucket and the prefix, as in s3://BUCKET/backups/orders/")
    return Place(found["bucket"], found["prefix"], int(found["as_of"]) if found["as_of"] else None)


def stream_prefix(backups: str) -> str:
    """What the keys of a cluster's segments begin with. `backups` is `backup.prefix`: `backups/orders/` gives `streams/orders/`.

    Every look for backups lists all that is under their prefix, so the stream has its own.
    """
    return f"streams/{backups.removeprefix('backups/')}"


def stream_prefixes(backups: str) -> list[str]:
    """The same, and where the stream is if the whole bucket was copied into a folder: beside `backups/`."""
    folder, within, cluster = backups.rpartition("/backups/")
    return [stream_prefix(backups), *([f"{folder}/streams/{cluster}"] if within else [])]
