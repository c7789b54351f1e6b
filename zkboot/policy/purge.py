"""The choice of the snapshots and logs to delete from a disk that fills up. A file is identified by the zxid in its name."""

from collections.abc import Sequence, Set
from itertools import pairwise
from typing import NamedTuple


class Outdated(NamedTuple):
    """The files that neither the server nor a backup needs, oldest first."""

    snapshots: Sequence[int] = ()
    sent: Sequence[int] = ()  # logs that the stream has
    unsent: Sequence[int] = ()  # logs that stay while there is room


def outdated(snapshots: Sequence[int], logs: Sequence[int], retained: Set[int], read: Set[int], shipped: float) -> Outdated:
    """Return the snapshots and logs that may be deleted.

    The `retained` snapshots of the server stay, and so do those that backups read, each with the logs after it. `snapshots` and
    `logs` are sorted. `streamed_zxid` is the last transaction that the stream no longer needs.
    """
    if not retained or not logs:
        return Outdated()
    needed = min(retained | read)
    ends = {log: following - 1 for log, following in pairwise(logs) if following <= needed}
    sent = [log for log, end in ends.items() if end <= shipped]
    old = []
    for snapshot, following in pairwise(snapshots):
        epoch = (following - 1) >> 32 << 32
        # The last snapshot before an epoch tells the stream which records before it were committed (see `stream.tail`).
        tells_the_stream = snapshot <= epoch and logs[len(sent)] <= epoch + 1
        if snapshot < min(retained) and snapshot not in read and not tells_the_stream:
            old.append(snapshot)
    return Outdated(old, sent, logs[len(sent) : len(ends)])


def misleading(snapshots: Sequence[int], logs: Sequence[int], deleted: int) -> list[int]:
    """Return the snapshots that must be deleted before that many of the oldest logs are deleted.

    Without the logs after it, the stream and a server would take such a snapshot for the end of its epoch.
    """
    return [snapshot for snapshot in snapshots if deleted and snapshot + 1 < logs[deleted]]
