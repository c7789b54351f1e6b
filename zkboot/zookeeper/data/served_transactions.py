"""Notes one served transaction of each log in the generation file, so that the loss of an epoch's last log is noticed.

The first transaction of an epoch may follow any earlier one, so the logs alone show no gap there. A served transaction is
committed: no truncation removes it, and a sync from a snapshot or a purge leaves it in a snapshot. So logs that skip it have lost
a file. The logs need not reach it, because a follower may serve a transaction before it has flushed it.
"""

from contextlib import suppress

from zkboot.errors import UnknownFact
from zkboot.settings.keys import Node
from zkboot.zookeeper.data.generation_file import GenerationFile
from zkboot.zookeeper.file_formats import data_files
from zkboot.zxids import counter_of

MAX_NOTED_ZXIDS = 32


def read_noted_zxids(data_dir: str) -> tuple[int, ...]:
    """Raises UnknownFact, OSError."""
    generation_file = GenerationFile.read(data_dir)
    return generation_file.noted_zxids if generation_file else ()


def note_if_due(node: Node, generation: int, served_zxid: int) -> None:
    """Note the transaction, unless the newest log has a note that no snapshot covers. The caller holds the node lock.

    A failure is ignored: without the note, the logs count as whole.
    """
    with suppress(OSError, UnknownFact):
        generation_file = GenerationFile.read(node.data_dir)
        if generation_file is None or generation_file.identity.generation != generation or not counter_of(served_zxid):
            return
        logs = data_files.list_data_files(f"{node.log_dir}/version-2", data_files.LOG_PREFIX)
        snapshots = data_files.list_data_files(f"{node.data_dir}/version-2", data_files.SNAPSHOT_PREFIX)
        first_uncovered_zxid = max([0, *(log.zxid for log in logs), *(snapshot.zxid + 1 for snapshot in snapshots)])
        if max(generation_file.noted_zxids, default=0) < first_uncovered_zxid <= served_zxid:
            noted_zxids = (*generation_file.noted_zxids, served_zxid)[-MAX_NOTED_ZXIDS:]
            generation_file._replace(noted_zxids=noted_zxids).write(node.data_dir)
