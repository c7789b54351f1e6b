"""A backup location names the backups and the stream under a prefix of any bucket, as they are now or were at an earlier time.

Its text form is `s3://BUCKET/PREFIX/`. The cluster record adds the time, in Unix seconds: `s3://BUCKET@1795344420/PREFIX/`.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from zkboot.errors import AccessDenied, UsageError
from zkboot.settings import string_formats

URL_PATTERN = re.compile(r"s3://(?P<bucket>[^/@]+)(?:@(?P<as_of>[0-9]{1,10}))?/(?P<prefix>.+)")


class BackupLocation(NamedTuple):
    bucket: str
    prefix: str
    as_of: int | None = None  # what was written or deleted from this second on, by S3's clock, does not count

    def __str__(self) -> str:
        return self.url if self.as_of is None else f"s3://{self.bucket}@{self.as_of}/{self.prefix}"

    @property
    def url(self) -> str:
        return f"s3://{self.bucket}/{self.prefix}"


def parse_location(text: str) -> BackupLocation:
    """Parse the text form of a backup location. Raises UsageError."""
    url_match = URL_PATTERN.fullmatch(text) if text.isprintable() else None
    if (
        url_match is None
        or not string_formats.BUCKET_NAME.matches(url_match["bucket"])
        or not string_formats.KEY_PREFIX.matches(url_match["prefix"])
    ):
        raise UsageError(f"{text!r} is no place of backups", "write the bucket and the prefix, as in s3://BUCKET/backups/orders/")
    return BackupLocation(url_match["bucket"], url_match["prefix"], int(url_match["as_of"]) if url_match["as_of"] else None)


@contextmanager
def advise_on_refused_copy(copy_bucket: str, backup_prefix: str) -> Iterator[None]:
    """Extend the advice of a refusal by the copy bucket. S3 does not tell another account which policy lacks the permission."""
    try:
        yield
    except AccessDenied as denied:
        if f"s3://{copy_bucket}/" not in denied.problem:
            raise
        advice = f"the copy bucket's own policy must admit the role for {backup_prefix} too (`writers` of terraform/copy)"
        raise AccessDenied(denied.problem, f"{denied.next_step}; {advice}") from denied


def stream_prefix_for(backup_prefix: str) -> str:
    """Return the prefix of a cluster's segments: the `backup.prefix` `backups/orders/` gives `streams/orders/`.

    The stream has its own prefix, because every search for backups lists all objects under the backups' prefix.
    """
    return f"streams/{backup_prefix.removeprefix('backups/')}"


def candidate_stream_prefixes(backup_prefix: str) -> list[str]:
    """Return the usual stream prefix, and the prefix beside `backups/` for a bucket that was copied into a folder."""
    folder, separator, cluster = backup_prefix.rpartition("/backups/")
    prefixes = [stream_prefix_for(backup_prefix)]
    if separator:
        prefixes.append(f"{folder}/streams/{cluster}")
    return prefixes
