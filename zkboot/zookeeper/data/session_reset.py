"""Writes one more transaction log for a seed before its server starts, because the data may have gone back in time.

The log ends all sessions, so that no client trusts a lock or a watch from the lost time. It also skips sequence numbers below
each parent, so that no number is given out twice. Its transactions are in the cluster record's epoch, in which no server ever
leads. So their zxids are unique, and followers, backups and the stream read them like any other transactions.
"""

import os
import struct
from collections.abc import Collection, Iterable, Iterator
from itertools import chain

from zkboot import files
from zkboot.errors import DamagedData, ZkbootError
from zkboot.settings.keys import Node
from zkboot.text import escape_unprintable
from zkboot.zookeeper.data import acl_repair, folder_contents
from zkboot.zookeeper.data.quarantine import Quarantine
from zkboot.zookeeper.data.snapshot_verifier import SnapshotVerifier
from zkboot.zookeeper.file_formats import data_files, log_blocks, znode_tree
from zkboot.zookeeper.file_formats.transactions import CREATE, DELETE, INT, MULTI, TXN_HEADER_STRUCT
from zkboot.zxids import epoch_of, make_zxid

SEQUENCE_SKIP_PER_GENERATION = 100_000  # twice the numbers that 5,000 writes a second use in the 10 s that the stream may lack
EPOCHS_PER_GENERATION = 65_536  # each generation begins at least this many epochs above all before it
# A sequence counter is a signed 32-bit number, and skipping must not use up its last values.
MAX_SEQUENCE_COUNTER = (1 << 31) - 1 - SEQUENCE_SKIP_PER_GENERATION
MAX_MULTI_BYTES = 32 << 10
COUNTER_AND_OWNER_STRUCT = struct.Struct(">44xi4xq")  # behind the data of a znode in a snapshot

EncodedOperation = tuple[int, bytes]  # the operation's type and its body


class SessionsAndCounters:
    """The sessions in a server's files, the owner of each ephemeral znode, and the sequence counter of each parent.

    A sequence counter is the number of children that a znode has ever had. `sequence_counters` also has those `extra_parents`
    that exist and never had a child. The constructor raises DamagedData, UnknownFact, OSError.
    """

    def __init__(
        self,
        reader: folder_contents.DataFolderReader,
        extra_parents: Collection[bytes] = (),
        disk_contents: folder_contents.FolderContents | None = None,
    ) -> None:
        disk_contents = disk_contents or reader.read_contents()
        if disk_contents.snapshot is None or disk_contents.damage:
            raise DamagedData(disk_contents.damage or f"{reader.snapshot_folder} holds no data")
        self.last_zxid = disk_contents.zxid
        snapshot_zxid = disk_contents.snapshot.zxid
        self.ephemeral_owners: dict[bytes, int] = {}
        self.sequence_counters: dict[bytes, int] = {}  # the root's path is empty
        self._extra_parents = extra_parents
        # The transactions that closed these sessions do not name their znodes.
        self._sessions_closed_without_paths: set[int] = set()
        snapshot_path = data_files.find_snapshot_path(reader.snapshot_folder, snapshot_zxid)
        with open(snapshot_path, "rb") as raw_file, data_files.open_decompressed(raw_file, snapshot_path) as file:
            self._load_snapshot(znode_tree.SnapshotScanner(file, snapshot_path))
        for block, _ in log_blocks.read_blocks_after(snapshot_zxid, reader.log_folder, reader.max_record_bytes):
            self._apply_log_block(block)
        if self._sessions_closed_without_paths:
            self.ephemeral_owners = {
                path: owner for path, owner in self.ephemeral_owners.items() if owner not in self._sessions_closed_without_paths
            }

    def _load_snapshot(self, scanner: znode_tree.SnapshotScanner) -> None:
        self.sessions = scanner.sessions
        for path, _, data, data_end in scanner:
            counter, owner = COUNTER_AND_OWNER_STRUCT.unpack_from(data, data_end)
            # The session ids of server 255 look like a time to live, so the list of sessions is asked first.
            if owner and (owner in self.sessions or znode_tree.znode_kind_from_owner(owner) == "ephemeral"):
                self.ephemeral_owners[path] = owner
            elif counter or path in self._extra_parents:
                self.sequence_counters[path] = counter

    def _apply_log_block(self, block: log_blocks.LogBlock) -> None:
        owners = self.ephemeral_owners
        counters = self.sequence_counters
        extra_parents = self._extra_parents
        for session, kind, path, size, counter, ephemeral in block.iter_operations():
            if kind == CREATE:
                parent = path.rpartition(b"/")[0]
                counters[parent] = counters.get(parent, 0) + 1 if counter == -1 else counter
                if ephemeral:
                    owners[path] = session
                elif extra_parents and path in extra_parents:
                    counters.setdefault(path, 0)
            elif kind == DELETE:
                if path in owners:
                    del owners[path]
                if path in counters:
                    del counters[path]
            elif kind == data_files.CREATE_SESSION:
                self.sessions.add(session)
            elif kind == data_files.CLOSE_SESSION:
                self.sessions.discard(session)
                if size < 0:
                    self._sessions_closed_without_paths.add(session)

    def advance_sequence_counters(self, epoch: int) -> dict[bytes, int]:
        """Raise the counters for the generation that begins with `epoch`, and return them.

        The counters skip once for each generation in between, because each of them may have begun from the same data. They are
        changed in place, because a tree may have millions of parents.
        """
        increment = SEQUENCE_SKIP_PER_GENERATION * max((epoch - epoch_of(self.last_zxid)) // EPOCHS_PER_GENERATION, 1)
        for path in list(self.sequence_counters):
            if (path + b"/").startswith(b"/zookeeper/"):
                del self.sequence_counters[path]
            else:
                self.sequence_counters[path] += increment
        return self.sequence_counters


def write_reset_log(
    node: Node,
    max_record_bytes: int,
    epoch: int,
    now: float,
    skip_sequence_numbers: bool,
    disk_contents: folder_contents.FolderContents | None = None,
) -> str:
    """Write the log atomically. Returns a message for zkboot's log; "" if the transaction log exists already, or would be empty.

    `max_record_bytes` is the longest payload that the server loads. `now` is in seconds since 1970. Without
    `skip_sequence_numbers`, only the sessions end. Pass `disk_contents` if they were read already. Raises DamagedData,
    UnknownFact, OSError.
    """
    first_zxid = make_zxid(epoch, 1)
    logs = data_files.list_data_files(f"{node.log_dir}/version-2", data_files.LOG_PREFIX)
    if logs and logs[-1].zxid >= first_zxid:
        return ""
    former_counters, read_error = (
        _counters_from_quarantined_data(node, max_record_bytes, epoch) if skip_sequence_numbers else ({}, "")
    )
    state = SessionsAndCounters(
        folder_contents.DataFolderReader(node.data_dir, node.log_dir, max_record_bytes), former_counters, disk_contents
    )
    counters = state.advance_sequence_counters(epoch) if skip_sequence_numbers else {}
    for path, count in counters.items():
        counters[path] = max(count, former_counters.get(path, 0))
    exhausted_paths = sorted(path for path, count in counters.items() if not 0 < count <= MAX_SEQUENCE_COUNTER)
    for path in exhausted_paths:
        del counters[path]
    if not (state.sessions or state.ephemeral_owners or counters):
        return ""
    if logs and os.stat(logs[-1].path).st_size == 0:  # a server accepts an empty file only as its last log
        files.remove_if_exists(logs[-1].path)
    with files.replace_atomically(f"{node.log_dir}/version-2/log.{first_zxid:x}", f"{node.log_dir}/rewound") as log_file:
        log_file.write(data_files.LOG_MAGIC_AND_VERSION + bytes(8))
        for zxid, (session, (kind, body)) in enumerate(
            _build_reset_transactions(state, counters, epoch, min(max_record_bytes, MAX_MULTI_BYTES)), first_zxid
        ):
            log_file.write(data_files.encode_record(TXN_HEADER_STRUCT.pack(session, 0, zxid, int(now * 1000), kind) + body))
    sessions = _format_count(len(state.sessions), "session")
    ephemerals = _format_count(len(state.ephemeral_owners), "ephemeral znode")
    message = f"because writes may be missing, ended {sessions} with {ephemerals}"
    if skip_sequence_numbers:
        message += (
            f", and skipped at least {SEQUENCE_SKIP_PER_GENERATION:,} sequence numbers below "
            f"{_format_count(len(counters), 'parent')}"
        )
    if exhausted_paths:
        example = escape_unprintable(exhausted_paths[0].decode() or "/")
        message += f". WARNING: {len(exhausted_paths)} counters are at the end of their 32 bits and may repeat, first {example}"
    if read_error:
        message += (
            f". WARNING: sequence numbers that only the replaced data had may repeat, because it cannot be read: {read_error}"
        )
    return message


def _counters_from_quarantined_data(node: Node, max_record_bytes: int, epoch: int) -> tuple[dict[bytes, int], str]:
    """Return the counters that follow from this node's newest quarantined data: a restore may leave out days of that data.

    Also returns the reason why the newest data cannot be read, or "".
    """
    quarantine = Quarantine(node.data_dir, node.log_dir, node.conf_dir)
    read_error = ""
    for entry in sorted(quarantine.list_complete_entries(), key=lambda entry: entry.zxid, reverse=True):
        try:
            reader = folder_contents.DataFolderReader(
                *quarantine.entry_data_and_log_dirs(entry.name),
                max_record_bytes,
                SnapshotVerifier(max_record_bytes, node.run_dir),
            )
            return SessionsAndCounters(reader).advance_sequence_counters(epoch), read_error
        except ZkbootError as error:  # no restore may fail because of the data that it replaces
            read_error = read_error or (error.problem if entry.zxid > 0 else "")
    return {}, read_error


def _build_reset_transactions(
    state: SessionsAndCounters, counters: dict[bytes, int], epoch: int, max_bytes: int
) -> Iterator[tuple[int, EncodedOperation]]:
    """Yield each transaction of the log with its session id.

    The ephemeral znodes are deleted before their sessions end, because all paths of one session may not fit into one record.
    """
    deletions = ([(DELETE, _encode_jute_string(path))] for path in sorted(state.ephemeral_owners))
    counter_updates = (_operations_to_set_counter(b"%b/zkboot-%d" % (path, epoch), counters[path]) for path in sorted(counters))
    for body in _batch_into_multis(chain(deletions, counter_updates), max_bytes):
        yield 0, (MULTI, body)
    for session in sorted(state.sessions):
        yield session, (data_files.CLOSE_SESSION, INT.pack(0))


def _operations_to_set_counter(child_path: bytes, counter: int) -> list[EncodedOperation]:
    """Return the operations that set a parent's sequence counter: they create a child, and delete it again.

    The child's `CreateTxn` has path, data, ACLs, "not ephemeral", and the parent's new counter.
    """
    create_body = (
        _encode_jute_string(child_path)
        + _encode_jute_string(b"")
        + acl_repair.encode_acl_list(znode_tree.OPEN_ACL)
        + b"\0"
        + INT.pack(counter)
    )
    return [(CREATE, create_body), (DELETE, _encode_jute_string(child_path))]


def _batch_into_multis(groups: Iterable[list[EncodedOperation]], max_bytes: int) -> Iterator[bytes]:
    """Yield the bodies of multi transactions of at most `max_bytes`. The operations of a group stay in one transaction."""
    count = 0
    body = bytearray()
    for group in groups:
        encoded_group = b"".join(INT.pack(kind) + INT.pack(len(part)) + part for kind, part in group)
        if count and TXN_HEADER_STRUCT.size + INT.size + len(body) + len(encoded_group) > max_bytes:
            yield INT.pack(count) + body
            count = 0
            body = bytearray()
        count += len(group)
        body += encoded_group
    if count:
        yield INT.pack(count) + body


def _encode_jute_string(text: bytes) -> bytes:
    return INT.pack(len(text)) + text


def _format_count(count: int, noun: str) -> str:
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"
