"""Deletes a server's old snapshots and logs when its disk fills. ZooKeeper does so once an hour, too late for a busy ensemble.

The quick check of each minute calls this, so this module imports nothing slow.
"""

import fcntl
import os
from contextlib import suppress
from typing import TYPE_CHECKING

from zkboot import files
from zkboot.stream import sent

if TYPE_CHECKING:
    from zkboot.settings.keys import Settings

FILLING = 0.60  # of a disk: from here on, what nothing needs is deleted
SHORT = 0.72  # from here on, unsent logs too. A minute at 5,000 transactions a second adds 5 % to the default disk


def purge(settings: "Settings") -> str:
    """Delete what `policy.purge` names. Returns a log message; "" if nothing was deleted. Raises OSError."""
    node = settings.node
    if not settings.zookeeper.autopurge_interval or (level := max(used(node.data_dir), used(node.log_dir))) < FILLING:
        return ""
    from zkboot.policy.purge import outdated
    from zkboot.zookeeper import formats

    snapshots = formats.named(f"{node.data_dir}/version-2", formats.SNAPSHOT)
    logs = dict(formats.named(f"{node.log_dir}/version-2", formats.LOG))
    sealed = [zxid for zxid, path in snapshots if formats.is_sealed(path)]
    old = outdated(
        [zxid for zxid, _ in snapshots],
        list(logs),
        retained=set(sealed[-settings.zookeeper.autopurge_retain :]),
        read={zxid for zxid, path in snapshots if _is_read(path)},
        shipped=float("inf") if settings.backup.stream == "off" else sent.last(node.run_dir),
    )
    done = [path for zxid, path in snapshots if zxid in old.snapshots] + [logs[zxid] for zxid in old.sent]
    for path in done:
        files.remove(path)
    unsent = 0
    while unsent < len(old.unsent) and used(node.log_dir) >= SHORT:
        files.remove(logs[old.unsent[unsent]])
        unsent += 1
    if not done and not unsent:
        return ""
    warning = f"; this member had not sent {unsent} of them to the stream" if unsent else ""
    return f"the disk was {level:.0%} full: deleted {len(done) + unsent} old snapshots and logs{warning}"


def used(folder: str) -> float:
    """How full the disk of a folder is, as in df(1); 0 if there is no such folder."""
    with suppress(FileNotFoundError, ZeroDivisionError):
        found = os.statvfs(folder)
        taken = found.f_blocks - found.f_bfree
        return taken / (taken + found.f_bavail)
    return 0.0


def _is_read(snapshot: str) -> bool:
    """Whether a backup has locked the snapshot (`backup.survey`)."""
    descriptor = os.open(snapshot, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    finally:
        os.close(descriptor)
    return False
