"""These checks look for signs that files of another ZooKeeper are missing: at the beginning, in the middle or at the end.

Within an epoch, zxids count up, and `open_consistent_files` finds each gap. But a zxid does not tell where the epoch before it
ended, and nothing says which log was the last. A sign that proves a loss raises Damaged. A sign that complete data can show too
is returned as a warning.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress

from zkboot import files
from zkboot.errors import Damaged
from zkboot.migrate.inputs import Given, names
from zkboot.text import instant
from zkboot.zookeeper.data.folder_contents import CURRENT_EPOCH_FILE
from zkboot.zookeeper.file_formats import data_files, txnlog, znode_tree
from zkboot.zookeeper.file_formats.transactions import SET_DATA, ZnodeChange, decode_effect, decode_header

FIRST = (1, 1 << 32 | 1)  # the first zxid of a single server, and of an ensemble
OTHER_FOLDER = "If the server has a dataLogDir, name it with --data-log-dir"


def last_transaction(found: Given) -> str:
    """Return a sentence that names the last readable transaction in the logs, with its time."""
    for log in reversed(_named(found.logs, data_files.LOG_PREFIX)):
        if record := _last_record(log.path):
            return f"the last transaction in the logs is {_dated(record)}"
    return "there is no transaction log"


def at_the_beginning(found: Given) -> None:
    """Raise Damaged unless logs without a snapshot begin with the very first transaction.

    ZooKeeper 3.4 often writes no snapshot before its 100,000th transaction.
    """
    first = _named(found.logs, data_files.LOG_PREFIX)[0].zxid
    if first not in FIRST:
        raise Damaged(
            f"there is no snapshot, and the logs begin with transaction 0x{first:x}: all earlier data is missing",
            "put the newest snapshot.* file of a server's dataDir beside the logs",
        )


def in_the_middle(snapshot: str, logs: Sequence[str]) -> Iterator[str]:
    """Check each change of the epoch after the snapshot, and yield warnings.

    Since ZooKeeper 3.6, the tree's digest finds such gaps more reliably.
    """
    first = data_files.zxid_from_file_name(os.path.basename(snapshot), data_files.SNAPSHOT_PREFIX)
    last = first
    jumps: list[data_files.LogEntry] = []
    touched: set[bytes] = set()
    for record, changes in _transactions(logs, first):
        if record.zxid != last + 1:
            jumps.append(record)
        if jumps:
            touched.update(path.encode() for change in changes for path in (change.path.rstrip("/"), _parent(change)))
        last = record.zxid
    if jumps:
        _expect_no_contradiction(snapshot, _transactions(logs, first), touched, jumps[0].zxid)
    unproved = [_dated(record) for record in jumps if record.zxid not in FIRST or first]
    if unproved:
        yield (
            f"a new epoch begins with transaction {', '.join(unproved)}, and these files have no digest to prove that no log is"
            " missing before it"
        )


def _expect_no_contradiction(
    snapshot: str, transactions: Iterator[tuple[data_files.LogEntry, Sequence[ZnodeChange]]], touched: set[bytes], since: int
) -> None:
    """Raise Damaged if a change from `since_zxid` on does not find its znode, or skips a version or a count of children."""
    counts: dict[str, list[int]] = {}  # by path, with "" for the root: the version, and the children that were ever created
    with open(snapshot, "rb") as plain, data_files.open_decompressed(plain, snapshot) as file:
        for path, znode in znode_tree.read_snapshot_znodes(file, snapshot, touched.__contains__):
            counts[path.rstrip("/")] = [znode.stat.version, znode.stat.children_ever_created]
            since = max(since, znode.stat.mzxid + 1, znode.stat.pzxid + 1)  # writes went on while the snapshot was written
    for record, changes in transactions:
        for change in changes:
            path = _parent(change) if change.is_create else change.path.rstrip("/")
            known = counts.get(path)
            counted = change.is_create or change.kind == SET_DATA
            counter = 1 if change.is_create else 0  # a create raises the parent's count of children, a setData the version
            follows = known is not None and (not counted or change.version <= known[counter] + 1)
            if not follows and record.zxid >= since and not path.startswith("/zookeeper/"):
                raise Damaged(f"a log is missing: transaction {_dated(record)} needs earlier changes of {path or '/'!r}")
            if known is not None and counted:
                known[counter] = max(known[counter], change.version)
            if change.is_create:
                counts[change.path] = [0, 0]


def at_the_end(found: Given, last: int) -> Iterator[str]:
    """Check that the server did not get further than `last_zxid`, and yield warnings."""
    snapshot = _named(found.snapshots, data_files.SNAPSHOT_PREFIX)[-1]
    logs = _named(found.logs, data_files.LOG_PREFIX)
    if snapshot.zxid > last:
        raise Damaged(f"{snapshot.path} is incomplete, and the logs end before it: the newest data is missing")
    if found.exported:
        return
    if not logs:
        yield "a snapshot alone lacks all that was written after it"
        return
    log = logs[-1]
    if log.zxid > last + 1 and log.zxid & 0xFFFFFFFF != 1:
        raise Damaged(f"{log.path} is empty, and the log before it is missing")
    record = _last_record(log.path)
    if record is None:
        yield f"{os.path.basename(log.path)} has no transaction: its copy may have been cut short"
    elif record.end_offset == os.path.getsize(log.path):
        yield f"{os.path.basename(log.path)} lacks the zeros that end a server's log: its copy may have been cut short"
    elif _ends_in_a_record(log.path, record.end_offset):
        raise Damaged(
            f"{log.path} is cut short in the middle of a transaction",
            f"copy it again. If the original ends there too, drop that transaction in the copy: truncate -s {record.end_offset} FILE",
        )
    if log.zxid <= snapshot.zxid:
        yield (
            f"no log begins after {os.path.basename(snapshot.path)}: if clients wrote after that snapshot, a log is missing."
            f" {OTHER_FOLDER}"
        )
    epoch = (files.read_text(f"{found.snapshots}/{CURRENT_EPOCH_FILE}") or "").strip()
    if epoch.isdecimal() and int(epoch) > last >> 32:
        yield (
            f"{CURRENT_EPOCH_FILE} is {epoch}, but the data ends in epoch {last >> 32}: if clients wrote after the last election, a"
            f" log is missing. {OTHER_FOLDER}"
        )


def _ends_in_a_record(log: str, offset: int) -> bool:
    """Whether the file ends before the log entry at `offset` does. After a mere crash, the preallocated zeros still follow."""
    with open(log, "rb") as file:
        head = os.pread(file.fileno(), data_files.RECORD_HEADER_STRUCT.size, offset)
    return len(head) < data_files.RECORD_HEADER_STRUCT.size or (
        offset + len(head) + data_files.RECORD_HEADER_STRUCT.unpack(head)[1] >= os.path.getsize(log)
    )


def _transactions(logs: Sequence[str], after: int) -> Iterator[tuple[data_files.LogEntry, Sequence[ZnodeChange]]]:
    for log in logs:
        for record in txnlog.read_log(log, data_files.MAX_LENGTH_BYTES):
            if record.zxid > after:
                after = record.zxid
                yield record, decode_effect(record, log).changes


def _last_record(log: str) -> data_files.LogEntry | None:
    last = None
    with suppress(Damaged):
        for record in txnlog.read_log(log, data_files.MAX_LENGTH_BYTES):
            last = record
    return last


def _named(folder: str, kind: str) -> list[data_files.DataFile]:
    return sorted(
        data_files.DataFile(data_files.zxid_from_file_name(name, kind), f"{folder}/{name}") for name in names(folder, kind)
    )


def _parent(change: ZnodeChange) -> str:
    return change.path.rpartition("/")[0]


def _dated(record: data_files.LogEntry) -> str:
    return f"0x{record.zxid:x} of {instant(decode_header(record).time_ms / 1000)}"
