"""These checks look for signs that files of another ZooKeeper are missing: at the beginning, in the middle or at the end.

Within an epoch, zxids count up, and `open_consistent_files` finds each gap. But a zxid does not tell where the epoch before it
ended, and nothing says which log was the last. A sign that proves a loss raises DamagedData. A sign that complete data can show
too is returned as a warning.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress

from zkboot import files
from zkboot.errors import DamagedData
from zkboot.migrate.import_files import ImportFolders, list_data_file_names
from zkboot.text import format_time
from zkboot.zookeeper.data.folder_contents import CURRENT_EPOCH_FILE
from zkboot.zookeeper.file_formats import data_files, txnlog, znode_tree
from zkboot.zookeeper.file_formats.transactions import SET_DATA, ZnodeChange, decode_effect, decode_header
from zkboot.zxids import counter_of, epoch_of, make_zxid

INITIAL_ZXIDS = (1, make_zxid(1, 1))  # the first zxid of a single server, and of an ensemble
MAX_NAMED_LOGS = 5


def describe_last_transaction(folders: ImportFolders) -> str:
    """Return a sentence that names the last readable transaction in the logs, with its time."""
    for log in reversed(_list_files_by_zxid(folders.log_dir, data_files.LOG_PREFIX)):
        if record := _read_last_record(log.path):
            return f"the last transaction in the logs is {_format_zxid_and_time(record)}"
    return "there is no transaction log"


def describe_unused_logs(folders: ImportFolders) -> Iterator[str]:
    """Yield a warning if the operator has given logs that the import does not read."""
    if folders.unused_logs:
        named = ", ".join(map(repr, folders.unused_logs[-MAX_NAMED_LOGS:]))
        more = f" and {len(folders.unused_logs) - MAX_NAMED_LOGS} more" if folders.unused_logs[MAX_NAMED_LOGS:] else ""
        yield (
            f"these transaction logs were not used: {named}{more}. If the server wrote them last, put them beside its other logs,"
            f" uncompressed and with their names log.ZXID. {folders.log_dir_advice}"
        )


def require_logs_from_first_zxid(folders: ImportFolders) -> None:
    """Raise DamagedData unless logs without a snapshot begin with the very first transaction.

    ZooKeeper 3.4 often writes no snapshot before its 100,000th transaction.
    """
    first_zxid = _list_files_by_zxid(folders.log_dir, data_files.LOG_PREFIX)[0].zxid
    if first_zxid not in INITIAL_ZXIDS:
        raise DamagedData(
            f"there is no snapshot, and the logs begin with transaction 0x{first_zxid:x}: all earlier data is missing",
            "put the newest snapshot.* file of a server's dataDir beside the logs",
        )


def check_gaps_between_epochs(snapshot: str, logs: Sequence[str]) -> Iterator[str]:
    """Check each change of the epoch after the snapshot, and yield warnings.

    Since ZooKeeper 3.6, the tree's digest finds such gaps more reliably.
    """
    snapshot_zxid = data_files.zxid_from_file_name(os.path.basename(snapshot), data_files.SNAPSHOT_PREFIX)
    previous_zxid = snapshot_zxid
    epoch_starts: list[data_files.LogEntry] = []
    touched_paths: set[bytes] = set()
    for record, changes in _iter_transactions(logs, snapshot_zxid):
        if record.zxid != previous_zxid + 1:
            epoch_starts.append(record)
        if epoch_starts:
            touched_paths.update(path.encode() for change in changes for path in (change.path.rstrip("/"), _parent_path(change)))
        previous_zxid = record.zxid
    if epoch_starts:
        _require_consistent_znode_versions(snapshot, _iter_transactions(logs, snapshot_zxid), touched_paths, epoch_starts[0].zxid)
    unproved = [_format_zxid_and_time(record) for record in epoch_starts if record.zxid not in INITIAL_ZXIDS or snapshot_zxid]
    if unproved:
        yield (
            f"a new epoch begins with transaction {', '.join(unproved)}, and these files have no digest to prove that no log is"
            " missing before it"
        )


def _require_consistent_znode_versions(
    snapshot: str,
    transactions: Iterator[tuple[data_files.LogEntry, Sequence[ZnodeChange]]],
    touched_paths: set[bytes],
    since_zxid: int,
) -> None:
    """Raise DamagedData if a change from `since_zxid` on does not find its znode, or skips a version or a count of children."""
    counts: dict[str, list[int]] = {}  # by path, with "" for the root: the version, and the children that were ever created
    with open(snapshot, "rb") as plain, data_files.open_decompressed(plain, snapshot) as file:
        for path, znode in znode_tree.read_snapshot_znodes(file, snapshot, touched_paths.__contains__):
            counts[path.rstrip("/")] = [znode.stat.version, znode.stat.children_ever_created]
            # Writes went on while the snapshot was written.
            since_zxid = max(since_zxid, znode.stat.mzxid + 1, znode.stat.pzxid + 1)
    for record, changes in transactions:
        for change in changes:
            path = _parent_path(change) if change.is_create else change.path.rstrip("/")
            znode_counts = counts.get(path)
            is_counted = change.is_create or change.kind == SET_DATA
            counter = 1 if change.is_create else 0  # a create raises the parent's count of children, a setData the version
            is_consistent = znode_counts is not None and (not is_counted or change.version <= znode_counts[counter] + 1)
            if not is_consistent and record.zxid >= since_zxid and not path.startswith("/zookeeper/"):
                raise DamagedData(
                    f"a log is missing: transaction {_format_zxid_and_time(record)} needs earlier changes of {path or '/'!r}"
                )
            if znode_counts is not None and is_counted:
                znode_counts[counter] = max(znode_counts[counter], change.version)
            if change.is_create:
                counts[change.path] = [0, 0]


def check_for_missing_newest_data(folders: ImportFolders, last_zxid: int) -> Iterator[str]:
    """Check that the server did not get further than `last_zxid`, and yield warnings."""
    snapshot = _list_files_by_zxid(folders.snapshot_dir, data_files.SNAPSHOT_PREFIX)[-1]
    logs = _list_files_by_zxid(folders.log_dir, data_files.LOG_PREFIX)
    if snapshot.zxid > last_zxid:
        raise DamagedData(f"{snapshot.path} is incomplete, and the logs end before it: the newest data is missing")
    if folders.is_zkboot_export:
        return
    if not logs:
        yield "a snapshot alone lacks all that was written after it"
        return
    log = logs[-1]
    if log.zxid > last_zxid + 1 and counter_of(log.zxid) != 1:
        raise DamagedData(f"{log.path} is empty, and the log before it is missing")
    record = _read_last_record(log.path)
    if record is None:
        yield f"{os.path.basename(log.path)} has no transaction: its copy may have been cut short"
    elif record.end_offset == os.path.getsize(log.path):
        yield f"{os.path.basename(log.path)} lacks the zeros that end a server's log: its copy may have been cut short"
    elif _is_truncated_mid_record(log.path, record.end_offset):
        raise DamagedData(
            f"{log.path} is cut short in the middle of a transaction",
            "copy it again. If the original ends there too, drop that transaction in the copy:"
            f" truncate -s {record.end_offset} FILE",
        )
    if log.zxid <= snapshot.zxid:
        yield (
            f"no log begins after {os.path.basename(snapshot.path)}: if clients wrote after that snapshot, a log is missing."
            f" {folders.log_dir_advice}"
        )
    epoch = (files.read_text(f"{folders.snapshot_dir}/{CURRENT_EPOCH_FILE}") or "").strip()
    if epoch.isdecimal() and int(epoch) > epoch_of(last_zxid):
        yield (
            f"{CURRENT_EPOCH_FILE} is {epoch}, but the data ends in epoch {epoch_of(last_zxid)}: if clients wrote after the last"
            f" election, a log is missing. {folders.log_dir_advice}"
        )


def _is_truncated_mid_record(log_path: str, offset: int) -> bool:
    """Whether the file ends before the log entry at `offset` does. After a mere crash, the preallocated zeros still follow."""
    with open(log_path, "rb") as file:
        header = os.pread(file.fileno(), data_files.RECORD_HEADER_STRUCT.size, offset)
    return len(header) < data_files.RECORD_HEADER_STRUCT.size or (
        offset + len(header) + data_files.RECORD_HEADER_STRUCT.unpack(header)[1] >= os.path.getsize(log_path)
    )


def _iter_transactions(logs: Sequence[str], after_zxid: int) -> Iterator[tuple[data_files.LogEntry, Sequence[ZnodeChange]]]:
    for log in logs:
        for record in txnlog.read_log(log, data_files.MAX_LENGTH_BYTES):
            if record.zxid > after_zxid:
                after_zxid = record.zxid
                yield record, decode_effect(record, log).changes


def _read_last_record(log_path: str) -> data_files.LogEntry | None:
    last_record = None
    with suppress(DamagedData):
        for record in txnlog.read_log(log_path, data_files.MAX_LENGTH_BYTES):
            last_record = record
    return last_record


def _list_files_by_zxid(folder: str, kind: str) -> list[data_files.DataFile]:
    return sorted(
        data_files.DataFile(data_files.zxid_from_file_name(name, kind), f"{folder}/{name}")
        for name in list_data_file_names(folder, kind)
    )


def _parent_path(change: ZnodeChange) -> str:
    return change.path.rpartition("/")[0]


def _format_zxid_and_time(record: data_files.LogEntry) -> str:
    return f"0x{record.zxid:x} of {format_time(decode_header(record).time_ms / 1000)}"
