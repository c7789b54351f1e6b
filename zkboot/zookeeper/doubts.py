"""Snapshots that may lack a write which the logs have.

After a malformed request, a leader logs an error under the zxid of the write before it, and may apply the error in place of that
write. Each log is whole then. But that server's snapshots lack the write, and no digest in its own files shows it. So a start
and a backup prefer a snapshot from before the repeated zxid: with the logs it gives the tree that clients were told of.
"""

import os
from collections.abc import Iterator
from contextlib import suppress

from zkboot.errors import Damaged
from zkboot.zookeeper import blocks, formats

LOOK_BACK = 64 << 20  # bytes of logs, if there is more than one: each start reads them


def of_snapshots(snapshots: str, logs: str, largest: int) -> dict[int, Damaged]:
    """The doubtful snapshots in these version-2 folders: the zxid of each, and the reason. Raises OSError."""
    taken = [snapshot.zxid for snapshot in formats.named(snapshots, formats.SNAPSHOT)]
    if len(taken) < 2:
        return {}
    recent = _recent([log for log in formats.named(logs, formats.LOG) if log.zxid <= taken[-1]], taken[0])
    repeated = min((zxid for path in recent for zxid in _repeated(path, largest) if zxid > taken[0]), default=taken[-1] + 1)
    return {zxid: Damaged(f"snapshot.{zxid:x} may lack transaction {repeated:#x}") for zxid in taken if zxid >= repeated}


def _recent(logs: list[formats.Named], since: int) -> Iterator[str]:
    """The paths of the last logs with transactions after `since`, newest first."""
    size = 0
    for log in reversed(logs):
        with suppress(FileNotFoundError):  # the server has just purged it
            size += os.stat(log.path).st_blocks * 512  # the room that a server reserves at the end of a log is a hole
        if size > LOOK_BACK and log is not logs[-1]:
            return
        yield log.path
        if log.zxid <= since:
            return


def _repeated(path: str, largest: int) -> Iterator[int]:
    """The zxids that the log has twice in a row."""
    last = -1
    with suppress(Damaged, FileNotFoundError), open(path, "rb") as file:  # whoever uses the log finds its damage
        for block in blocks.of_log(file, path, largest):
            if block.after + 1 == last:
                yield last
            last = block.last
