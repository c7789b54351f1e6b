"""Finds the snapshots that may lack a write which the logs have.

After a malformed request, a leader logs an error under the zxid of the write before it, and may apply the error in place of that
write. Its followers apply the write and acknowledge it. Every log is complete, but the leader's snapshots lack the write, and no
digest in the leader's own files shows the loss. So a start and a backup prefer a snapshot from before the repeated zxid.

An ensemble with a single voter is the exception. No follower has applied the write, so no client has seen it, and later writes
may conflict with it. That voter's snapshots match what the clients were told, and replaying the log would undo acknowledged
writes.
"""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress

from zkboot.errors import Damaged, Unsupported
from zkboot.zookeeper import blocks, configuration, formats, znodes

CONFIG = b"/zookeeper/config"
# A busy server keeps gigabytes of logs between two purges, and each start would have to read them. So the search has a limit.
SNAPSHOTS_BACK = 3  # the logs since this many snapshots are always searched: ZooKeeper's purge keeps at least as many
LOOK_BACK = 64 << 20  # older logs are searched while all searched logs together have at most this many bytes


def of_snapshots(snapshots: str, logs: str, largest: int) -> dict[int, Damaged]:
    """Return the zxids of the suspect snapshots in these version-2 folders, each with the reason. Raises OSError."""
    taken = formats.named(snapshots, formats.SNAPSHOT)
    if len(taken) < 2:
        return {}
    before_newest = [log for log in formats.named(logs, formats.LOG) if log.zxid <= taken[-1].zxid]
    for repeated in _repeated_zxids(_logs_to_search(before_newest, taken), largest):
        later = [snapshot for snapshot in taken if snapshot.zxid >= repeated]
        if repeated > taken[0].zxid and not _had_one_voter(later, repeated):
            return {zxid: Damaged(f"snapshot.{zxid:x} may lack transaction {repeated:#x}") for zxid, _ in later}
    return {}


def _logs_to_search(logs: list[formats.Named], snapshots: list[formats.Named]) -> list[str]:
    """Return the paths of the newest logs that are within the limits of the search, oldest first."""
    always_since = snapshots[-SNAPSHOTS_BACK:][0].zxid
    paths: list[str] = []
    size = 0
    optional = False
    for log in reversed(logs):
        with suppress(FileNotFoundError):  # the server has just purged the log
            size += os.stat(log.path).st_blocks * 512  # the room that a server reserves at the end of a log is a hole
        if optional and size > LOOK_BACK:
            break
        paths.append(log.path)
        if log.zxid <= snapshots[0].zxid:
            break
        optional = log.zxid <= always_since
    return paths[::-1]


def _repeated_zxids(logs: Iterable[str], largest: int) -> Iterator[int]:
    """Yield the zxids that these logs have twice in a row, also at the end of one log and the beginning of the next."""
    last = -1
    for path in logs:
        with suppress(Damaged, FileNotFoundError), open(path, "rb") as file:  # the code that replays a log reports its damage
            for block in blocks.of_log(file, path, largest):
                if block.after + 1 == last:
                    yield last
                last = block.last


def _had_one_voter(later: Iterable[formats.Named], zxid: int) -> bool:
    """Whether the first readable snapshot after a transaction proves that the ensemble had one voter at that transaction.

    The present configuration cannot tell: the last survivor of three voters is the only member when it starts as a seed.
    """
    for _, path in later:
        with suppress(Damaged, FileNotFoundError), open(path, "rb") as plain, formats.unpacked(plain, path) as file:
            _, config = next(znodes.in_snapshot(file, path, lambda name: name == CONFIG), ("", None))
            try:
                members = configuration.parse(config.data.decode() if config else "")
            except (ValueError, Unsupported):
                return False
            return members.version <= zxid and len(members.voters) == 1
    return False
