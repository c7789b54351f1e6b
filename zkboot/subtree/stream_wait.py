"""Waits for the stream to have a transaction. The leader uploads its new transactions every few seconds."""

import time
from collections.abc import Iterator

from zkboot.backup.repository import BackupRepository
from zkboot.stream import search
from zkboot.stream.point_in_time import RestoreChain, RestorePoint

UPLOAD_WAIT_SECONDS = 15
UPLOAD_POLL_SECONDS = 0.5


def list_until_uploaded(repository: BackupRepository, cluster_id: str, point: RestorePoint, zxid: int) -> Iterator[RestoreChain]:
    """Yield the chain to the restore point again and again, until the stream has `zxid`, or should have had it long ago."""
    deadline = time.monotonic() + UPLOAD_WAIT_SECONDS
    while True:
        is_late = time.monotonic() >= deadline
        chain = search.find_restore_chain(repository, point, cluster_id)
        yield chain
        if is_late or find_newest_zxid(chain) >= zxid:
            return
        time.sleep(UPLOAD_POLL_SECONDS)


def find_newest_zxid(chain: RestoreChain) -> int:
    return max((segment.last_zxid for segment in chain.stream.segments), default=0)
