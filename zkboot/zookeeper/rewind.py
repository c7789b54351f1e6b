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
from zkboot.errors import Damaged, ZkbootError
from zkboot.settings.keys import Node
from zkboot.text import readable
from zkboot.zookeeper import acls, blocks, contents, formats, znodes
from zkboot.zookeeper.archives import Archives
from zkboot.zookeeper.transactions import CREATE, DELETE, HEAD, INT, MULTI
from zkboot.zookeeper.walks import Walks

SKIPPED = 100_000  # twice the numbers that 5,000 writes a second use in the 10 s that the stream may lack
EPOCH_MARGIN = 65_536  # each generation begins at least this many epochs above all before it
# A sequence counter is a signed 32-bit number, and skipping must not use up its last values.
HIGHEST = (1 << 31) - 1 - SKIPPED
TOGETHER = 32 << 10
COUNTER_AND_OWNER = struct.Struct(">44xi4xq")  # behind the data of a znode in a snapshot

Operation = tuple[int, bytes]  # the operation's type and its body


class Held:
    """The sessions in a server's files, the owner of each ephemeral znode, and the sequence counter of each parent.

    A sequence counter is the number of children that a znode has ever had. `sequence_counters` also has those `extra_parents`
    that exist and never had a child. The constructor raises Damaged, UnknownFact, OSError.
    """

    def __init__(self, reader: contents.Reader, wanted: Collection[bytes] = (), found: contents.Contents | None = None) -> None:
        found = found or reader.read()
        if found.snapshot is None or found.damage:
            raise Damaged(found.damage or f"{reader.snapshots} holds no data")
        self.last = found.zxid
        begin = found.snapshot.zxid
        self.owners: dict[bytes, int] = {}
        self.counters: dict[bytes, int] = {}  # the root's path is empty
        self._wanted = wanted
        self._ended: set[int] = set()  # the transactions that closed these sessions do not name their znodes
        snapshot = dict(formats.named(reader.snapshots, formats.SNAPSHOT))[begin]
        with open(snapshot, "rb") as plain, formats.unpacked(plain, snapshot) as file:
            self._load(znodes.Walk(file, snapshot))
        logs = formats.named(reader.logs, formats.LOG)
        first = max((log.zxid for log in logs if log.zxid <= begin), default=0)
        for path in (log.path for log in logs if log.zxid >= first and os.stat(log.path).st_size):
            with open(path, "rb") as file:
                for block in blocks.of_log(file, path, reader.largest):
                    self._follow(block.between(begin))
        if self._ended:
            self.owners = {path: owner for path, owner in self.owners.items() if owner not in self._ended}

    def _load(self, walk: znodes.Walk) -> None:
        self.sessions = walk.sessions
        for path, _, data, end in walk:
            counter, owner = COUNTER_AND_OWNER.unpack_from(data, end)
            # The session ids of server 255 look like a time to live, so the list of sessions is asked first.
            if owner and (owner in self.sessions or znodes.kind_of(owner) == "ephemeral"):
                self.owners[path] = owner
            elif counter or path in self._wanted:
                self.counters[path] = counter

    def _follow(self, block: blocks.Block) -> None:
        owners = self.owners
        counters = self.counters
        wanted = self._wanted
        for session, kind, path, size, counter, ephemeral in block.steps():
            if kind == CREATE:
                parent = path.rpartition(b"/")[0]
                counters[parent] = counters.get(parent, 0) + 1 if counter == -1 else counter
                if ephemeral:
                    owners[path] = session
                elif wanted and path in wanted:
                    counters.setdefault(path, 0)
            elif kind == DELETE:
                if path in owners:
                    del owners[path]
                if path in counters:
                    del counters[path]
            elif kind == formats.CREATE_SESSION:
                self.sessions.add(session)
            elif kind == formats.CLOSE_SESSION:
                self.sessions.discard(session)
                if size < 0:
                    self._ended.add(session)

    def skip(self, epoch: int) -> dict[bytes, int]:
        """Raise the counters for the generation that begins with `epoch`, and return them.

        The counters skip once for each generation in between, because each of them may have begun from the same data. They are
        changed in place, because a tree may have millions of parents.
        """
        more = SKIPPED * max((epoch - (self.last >> 32)) // EPOCH_MARGIN, 1)
        for path in list(self.counters):
            if (path + b"/").startswith(b"/zookeeper/"):
                del self.counters[path]
            else:
                self.counters[path] += more
        return self.counters


def write(node: Node, largest: int, epoch: int, now: float, skip: bool, found: contents.Contents | None = None) -> str:
    """Write the log atomically. Returns a message for zkboot's log; "" if the transaction log exists already, or would be empty.

    `max_record_bytes` is the longest payload that the server loads. `now` is in seconds since 1970. Without
    `skip_sequence_numbers`, only the sessions end. Pass `disk_contents` if they were read already. Raises Damaged, UnknownFact,
    OSError.
    """
    first = (epoch << 32) + 1
    logs = formats.named(f"{node.log_dir}/version-2", formats.LOG)
    if logs and logs[-1].zxid >= first:
        return ""
    former, unread = _given_up(node, largest, epoch) if skip else ({}, "")
    held = Held(contents.Reader(node.data_dir, node.log_dir, largest), former, found)
    counters = held.skip(epoch) if skip else {}
    for path, count in counters.items():
        counters[path] = max(count, former.get(path, 0))
    full = sorted(path for path, count in counters.items() if not 0 < count <= HIGHEST)
    for path in full:
        del counters[path]
    if not (held.sessions or held.owners or counters):
        return ""
    if logs and os.stat(logs[-1].path).st_size == 0:  # a server accepts an empty file only as its last log
        files.remove(logs[-1].path)
    with files.replacing(f"{node.log_dir}/version-2/log.{first:x}", f"{node.log_dir}/rewound") as log:
        log.write(formats.LOG_BEGIN + bytes(8))
        for zxid, (session, (kind, body)) in enumerate(_transactions(held, counters, epoch, min(largest, TOGETHER)), first):
            log.write(formats.pack_record(HEAD.pack(session, 0, zxid, int(now * 1000), kind) + body))
    sessions = _some(len(held.sessions), "session")
    ephemerals = _some(len(held.owners), "ephemeral znode")
    said = f"history may have gone back: ended {sessions} with {ephemerals}"
    if skip:
        said += f", and skipped at least {SKIPPED:,} sequence numbers below {_some(len(counters), 'parent')}"
    if full:
        example = readable(full[0].decode() or "/")
        said += f". WARNING: {len(full)} counters are at the end of their 32 bits and may repeat, first {example}"
    if unread:
        said += f". WARNING: sequence numbers that only the replaced data had may repeat, because it cannot be read: {unread}"
    return said


def _given_up(node: Node, largest: int, epoch: int) -> tuple[dict[bytes, int], str]:
    """Return the counters that follow from this node's newest quarantined data: a restore may leave out days of that data.

    Also returns the reason why the newest data cannot be read, or "".
    """
    archives = Archives(node.data_dir, node.log_dir, node.conf_dir)
    unread = ""
    for archive in sorted(archives.whole(), key=lambda archive: archive.zxid, reverse=True):
        try:
            reader = contents.Reader(*archives.folders(archive.name), largest, Walks(largest, node.run_dir))
            return Held(reader).skip(epoch), unread
        except ZkbootError as error:  # no restore may fail because of the data that it replaces
            unread = unread or (error.problem if archive.zxid > 0 else "")
    return {}, unread


def _transactions(held: Held, counters: dict[bytes, int], epoch: int, limit: int) -> Iterator[tuple[int, Operation]]:
    """Yield each transaction of the log with its session id.

    The ephemeral znodes are deleted before their sessions end, because all paths of one session may not fit into one record.
    """
    deleted = ([(DELETE, _string(path))] for path in sorted(held.owners))
    counted = (_counting(b"%b/zkboot-%d" % (path, epoch), counters[path]) for path in sorted(counters))
    for body in _multis(chain(deleted, counted), limit):
        yield 0, (MULTI, body)
    for session in sorted(held.sessions):
        yield session, (formats.CLOSE_SESSION, INT.pack(0))


def _counting(child: bytes, count: int) -> list[Operation]:
    """Return the operations that set a parent's sequence counter: they create a child, and delete it again.

    The child's `CreateTxn` has path, data, ACLs, "not ephemeral", and the parent's new counter.
    """
    created = _string(child) + _string(b"") + acls.pack_list(znodes.ANYBODY) + b"\0" + INT.pack(count)
    return [(CREATE, created), (DELETE, _string(child))]


def _multis(groups: Iterable[list[Operation]], limit: int) -> Iterator[bytes]:
    """Yield the bodies of multi transactions of at most `max_bytes`. The operations of a group stay in one transaction."""
    count = 0
    body = bytearray()
    for group in groups:
        more = b"".join(INT.pack(kind) + INT.pack(len(part)) + part for kind, part in group)
        if count and HEAD.size + INT.size + len(body) + len(more) > limit:
            yield INT.pack(count) + body
            count = 0
            body = bytearray()
        count += len(group)
        body += more
    if count:
        yield INT.pack(count) + body


def _string(text: bytes) -> bytes:
    return INT.pack(len(text)) + text


def _some(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"
