"""Deletes a server's old snapshots and logs when its disk fills. ZooKeeper's hourly purge comes too late for a busy ensemble.

The quick check of each minute calls this module, so it imports nothing slow at its top.
"""

import os
from contextlib import suppress

from zkboot import files
from zkboot.settings.keys import Settings
from zkboot.stream import upload_progress
from zkboot.zookeeper.config import dynamic_config

PURGE_AT_DISK_FRACTION = 0.60  # from this usage on, files that neither the server nor the stream needs are deleted
# From this usage on, logs that were not uploaded are deleted too. A minute at 5,000 transactions a second adds 5 % to the
# default disk.
PURGE_UNSENT_AT_DISK_FRACTION = 0.72


def purge_if_disk_is_filling(settings: Settings) -> str:
    """Delete the snapshots and logs that the purge policy gives up. Return a log message, or "" if nothing was deleted.

    Raises OSError.
    """
    node = settings.node
    if not settings.zookeeper.autopurge_interval:
        return ""
    disk_usage = max(measure_disk_usage(node.data_dir), measure_disk_usage(node.log_dir))
    if disk_usage < PURGE_AT_DISK_FRACTION:
        return ""
    from zkboot.policy.purge import find_purgeable_files, snapshots_to_delete_before_logs
    from zkboot.zookeeper.data.folder_contents import NOT_LOADED_PREFIX
    from zkboot.zookeeper.file_formats import data_files

    not_loaded = [name for name in files.list_folder(f"{node.data_dir}/version-2") if name.startswith(NOT_LOADED_PREFIX)]
    for name in not_loaded:  # they are kept only for a diagnosis, and ZooKeeper's own purge does not know them
        files.remove_if_exists(f"{node.data_dir}/version-2/{name}")
    snapshots = dict(data_files.list_data_files(f"{node.data_dir}/version-2", data_files.SNAPSHOT_PREFIX))
    logs = dict(data_files.list_data_files(f"{node.log_dir}/version-2", data_files.LOG_PREFIX))
    sealed = [zxid for zxid, path in snapshots.items() if data_files.is_snapshot_finished(path)]
    purgeable = find_purgeable_files(
        list(snapshots),
        list(logs),
        retained=set(sealed[-settings.zookeeper.autopurge_retain :]),
        read_by_backups={zxid for zxid, path in snapshots.items() if _is_locked_by_backup(path)},
        streamed_zxid=upload_progress.read_last_uploaded_zxid(node.run_dir) if _is_streaming_member(settings) else float("inf"),
    )
    snapshots_before = len(snapshots)
    unsent_count = 0
    for zxid in purgeable.snapshots:
        files.remove_if_exists(snapshots.pop(zxid))
    for count, log_zxid in enumerate([*purgeable.streamed_logs, *purgeable.unstreamed_logs], 1):
        if count > len(purgeable.streamed_logs):
            if measure_disk_usage(node.log_dir) < PURGE_UNSENT_AT_DISK_FRACTION:
                break
            unsent_count += 1
        for zxid in snapshots_to_delete_before_logs(list(snapshots), list(logs), count):
            files.remove_if_exists(snapshots.pop(zxid))
        files.remove_if_exists(logs[log_zxid])
    deleted_count = len(not_loaded) + snapshots_before - len(snapshots) + len(purgeable.streamed_logs) + unsent_count
    if not deleted_count:
        return ""
    warning = f"; this member had not sent {unsent_count} of them to the stream" if unsent_count else ""
    return f"the disk was {disk_usage:.0%} full: deleted {deleted_count} old snapshots and logs{warning}"


def _is_streaming_member(settings: Settings) -> bool:
    """Whether the stream may need this server's logs. An observer uploads no segments. Raises OSError."""
    members = dynamic_config.read_committed(settings.node.conf_dir)
    own_id = dynamic_config.read_myid(settings.node.data_dir)
    is_observer = members is not None and any(server.id == own_id for server in members.observers)
    return settings.backup.stream != "off" and not is_observer


def measure_disk_usage(folder: str) -> float:
    """Return the used fraction of a folder's disk, as df(1) computes it; 0 if the folder does not exist."""
    with suppress(FileNotFoundError, ZeroDivisionError):
        stats = os.statvfs(folder)
        used_blocks = stats.f_blocks - stats.f_bfree
        return used_blocks / (used_blocks + stats.f_bavail)
    return 0.0


def _is_locked_by_backup(snapshot_path: str) -> bool:
    """Whether a running backup has locked the snapshot."""
    return files.is_locked(snapshot_path, os.O_NOFOLLOW | os.O_NONBLOCK)
