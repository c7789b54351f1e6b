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

from zkboot.errors import DamagedData, UnsupportedSetup
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.file_formats import data_files, log_blocks, znode_tree

CONFIG_ZNODE = b"/zookeeper/config"
# A busy server keeps gigabytes of logs between two purges, and each start would have to read them. So the search has a limit.
MIN_SNAPSHOTS_SEARCHED = 3  # the logs since this many snapshots are always searched: ZooKeeper's purge keeps at least as many
LOG_SEARCH_LIMIT_BYTES = 64 << 20  # older logs are searched while all searched logs together have at most this many bytes


def find_snapshots_that_may_lack_a_write(snapshot_folder: str, log_folder: str, max_record_bytes: int) -> dict[int, DamagedData]:
    """Return the zxids of the suspect snapshots in these version-2 folders, each with the reason. Raises OSError."""
    snapshot_files = data_files.list_data_files(snapshot_folder, data_files.SNAPSHOT_PREFIX)
    if len(snapshot_files) < 2:
        return {}
    earlier_logs = [
        log for log in data_files.list_data_files(log_folder, data_files.LOG_PREFIX) if log.zxid <= snapshot_files[-1].zxid
    ]
    for repeated_zxid in _find_repeated_zxids(_select_logs_to_search(earlier_logs, snapshot_files), max_record_bytes):
        later_snapshots = [snapshot for snapshot in snapshot_files if snapshot.zxid >= repeated_zxid]
        if repeated_zxid > snapshot_files[0].zxid and not _had_single_voter_at(later_snapshots, repeated_zxid):
            return {
                zxid: DamagedData(f"snapshot.{zxid:x} may lack transaction {repeated_zxid:#x}") for zxid, _ in later_snapshots
            }
    return {}


def _select_logs_to_search(logs: list[data_files.DataFile], snapshots: list[data_files.DataFile]) -> list[str]:
    """Return the paths of the newest logs that are within the limits of the search, oldest first."""
    mandatory_since_zxid = snapshots[-MIN_SNAPSHOTS_SEARCHED:][0].zxid
    paths: list[str] = []
    total_bytes = 0
    is_optional = False
    for log in reversed(logs):
        with suppress(FileNotFoundError):  # the server has just purged the log
            total_bytes += os.stat(log.path).st_blocks * 512  # the room that a server reserves at the end of a log is a hole
        if is_optional and total_bytes > LOG_SEARCH_LIMIT_BYTES:
            break
        paths.append(log.path)
        if log.zxid <= snapshots[0].zxid:
            break
        is_optional = log.zxid <= mandatory_since_zxid
    return paths[::-1]


def _find_repeated_zxids(log_paths: Iterable[str], max_record_bytes: int) -> Iterator[int]:
    """Yield the zxids that these logs have twice in a row, also at the end of one log and the beginning of the next."""
    last_zxid = -1
    for path in log_paths:
        with suppress(DamagedData, FileNotFoundError), open(path, "rb") as file:  # the code that replays a log reports its damage
            for block in log_blocks.read_blocks(file, path, max_record_bytes):
                if block.after_zxid + 1 == last_zxid:
                    yield last_zxid
                last_zxid = block.last_zxid


def _had_single_voter_at(later_snapshots: Iterable[data_files.DataFile], zxid: int) -> bool:
    """Whether the first readable snapshot after a transaction proves that the ensemble had one voter at that transaction.

    The present configuration cannot tell: the last survivor of three voters is the only member when it starts as a seed.
    """
    for _, path in later_snapshots:
        with (
            suppress(DamagedData, FileNotFoundError),
            open(path, "rb") as raw_file,
            data_files.open_decompressed(raw_file, path) as file,
        ):
            _, config_znode = next(znode_tree.read_snapshot_znodes(file, path, lambda name: name == CONFIG_ZNODE), ("", None))
            try:
                members = dynamic_config.parse_configuration(config_znode.data.decode() if config_znode else "")
            except (ValueError, UnsupportedSetup):
                return False
            return members.version <= zxid and len(members.voters) == 1
    return False
