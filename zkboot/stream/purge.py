"""Deletes a server's old snapshots and logs when its disk fills. ZooKeeper's hourly purge comes too late for a busy ensemble.

The quick check of each minute calls this module, so it imports nothing slow at its top.
"""

import os
from contextlib import suppress

from zkboot import files
from zkboot.settings.keys import Settings
from zkboot.stream import sent
from zkboot.zookeeper.config import dynamic_config

FILLING = 0.60  # from this usage on, files that neither the server nor the stream needs are deleted
# From this usage on, logs that were not uploaded are deleted too. A minute at 5,000 transactions a second adds 5 % to the
# default disk.
SHORT = 0.72


def purge(settings: Settings) -> str:
    """Delete the snapshots and logs that the purge policy gives up. Return a log message, or "" if nothing was deleted.

    Raises OSError.
    """
    node = settings.node
    if not settings.zookeeper.autopurge_interval:
        return ""
    level = max(used(node.data_dir), used(node.log_dir))
    if level < FILLING:
        return ""
    from zkboot.policy.purge import find_purgeable_files, snapshots_to_delete_before_logs
    from zkboot.zookeeper.file_formats import data_files

    snapshots = dict(data_files.list_data_files(f"{node.data_dir}/version-2", data_files.SNAPSHOT_PREFIX))
    logs = dict(data_files.list_data_files(f"{node.log_dir}/version-2", data_files.LOG_PREFIX))
    sealed = [zxid for zxid, path in snapshots.items() if data_files.is_snapshot_finished(path)]
    old = find_purgeable_files(
        list(snapshots),
        list(logs),
        retained=set(sealed[-settings.zookeeper.autopurge_retain :]),
        read_by_backups={zxid for zxid, path in snapshots.items() if _is_read(path)},
        streamed_zxid=sent.last(node.run_dir) if _sends(settings) else float("inf"),
    )
    before = len(snapshots)
    unsent = 0
    for zxid in old.snapshots:
        files.remove(snapshots.pop(zxid))
    for count, log in enumerate([*old.streamed_logs, *old.unstreamed_logs], 1):
        if count > len(old.streamed_logs):
            if used(node.log_dir) < SHORT:
                break
            unsent += 1
        for zxid in snapshots_to_delete_before_logs(list(snapshots), list(logs), count):
            files.remove(snapshots.pop(zxid))
        files.remove(logs[log])
    deleted = before - len(snapshots) + len(old.streamed_logs) + unsent
    if not deleted:
        return ""
    warning = f"; this member had not sent {unsent} of them to the stream" if unsent else ""
    return f"the disk was {level:.0%} full: deleted {deleted} old snapshots and logs{warning}"


def _sends(settings: Settings) -> bool:
    """Whether the stream may need this server's logs. An observer uploads no segments. Raises OSError."""
    members = dynamic_config.read_committed(settings.node.conf_dir)
    own = dynamic_config.read_myid(settings.node.data_dir)
    observes = members is not None and any(server.id == own for server in members.observers)
    return settings.backup.stream != "off" and not observes


def used(folder: str) -> float:
    """Return the used fraction of a folder's disk, as df(1) computes it; 0 if the folder does not exist."""
    with suppress(FileNotFoundError, ZeroDivisionError):
        blocks = os.statvfs(folder)
        taken = blocks.f_blocks - blocks.f_bfree
        return taken / (taken + blocks.f_bavail)
    return 0.0


def _is_read(snapshot: str) -> bool:
    """Whether a running backup has locked the snapshot."""
    return files.is_locked(snapshot, os.O_NOFOLLOW | os.O_NONBLOCK)
