"""The stream's segments in S3. A call gives up soon, because the stream sends the same transactions again."""

from collections.abc import Iterator

from zkboot.aws.backup_bucket import TRANSFER_CLIENT_OPTIONS, BackupBucketClient
from zkboot.settings.keys import Settings
from zkboot.steps import step


class S3SegmentStore(BackupBucketClient):
    """The store for the stream's segments in the backup bucket. Every method may raise `UnknownFact`."""

    def __init__(self, settings: Settings) -> None:
        # The second attempt is for a connection that S3 has closed since the last upload.
        retries = {"mode": "standard", "total_max_attempts": 2}
        super().__init__(settings, retries=retries)
        # A listing may have to cross a great many delete markers, and no segment is sent before the listing has ended.
        self._listing_client = BackupBucketClient(settings, retries=retries, read_timeout=TRANSFER_CLIENT_OPTIONS["read_timeout"])

    def put(self, key: str, body: bytes) -> None:
        with step("put segment"):
            self._put_object(key, body, "application/gzip")

    def list(self, prefix: str, after: str) -> Iterator[tuple[str, float]]:
        """Yield the keys that begin with `prefix` and sort after `after`, in order, each with the time when it was written."""
        return (entry for page in self._listing_client._list_pages(prefix, after) for entry in page.objects.items())
