"""Lists, reads and verifies ZooKeeper's transaction logs and snapshots, without holding a whole file in memory.

The formats are those of `FileTxnLog`, `FileSnap`, `SnapStream` and `Util` in ZooKeeper's `server/persistence` (3.9). All numbers
are big-endian.

A log is named `log.<zxid of its first record, hex>`. It has a 16-byte header (`ZKLG`, int 2, long), and then records: long
Adler32 of the payload, int length, payload, `B`. The payload begins with long session, int cxid, long zxid, long time (ms), int
type. A length of 0 ends the records: the remainder of the file is preallocated and contains only zeros.

A snapshot is named `snapshot.<zxid, hex>[.gz|.snappy]`. `snapshot_parser` describes its content.
"""

import errno
import io
import os
import struct
import zlib
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager
from typing import BinaryIO, NamedTuple, cast

from zkboot.errors import Damaged
from zkboot.settings import sizing
from zkboot.zookeeper import snappy, snapshot

LOG = "log"
SNAPSHOT = "snapshot"

LOG_HEADER = struct.Struct(">4siq")
LOG_BEGIN = b"ZKLG\x00\x00\x00\x02"
RECORD_HEADER = struct.Struct(">qi")
RECORD_ZXID = struct.Struct(">q")
ZXID_AT = 12  # offset in a payload
RECORD_TYPE = struct.Struct(">i")
TYPE_AT = 28  # offset in a payload
TRANSACTION_AT = 32  # offset in a payload
RECORD_END = b"B"

# These types of transactions are from `ZooDefs.OpCode`.
ERROR = -1
CREATE_SESSION = -10
CLOSE_SESSION = -11

SEAL = snapshot.SEAL
DIGEST = snapshot.DIGEST
LAST_ZXID = snapshot.LAST_ZXID
LONGEST = snapshot.LONGEST  # also the limit for a record
PIECE = snapshot.PIECE
ZEROS = bytes(PIECE)


class TooLong(Damaged):
    """An intact record or znode that is longer than a server accepts. `length` is in bytes.

    The disk is not damaged. Either the setting was lowered, or a session with very many ephemeral znodes ended: ZooKeeper writes
    the end of such a session as one long record.
    """

    def __init__(self, text: str, length: int) -> None:
        limit = sizing.least_limit(length)
        super().__init__(f"{text}. It is not damaged: set zookeeper.jute_maxbuffer to {limit} or more on every node")


class Named(NamedTuple):
    """A log or snapshot, with the zxid from its name."""

    zxid: int
    path: str


class Snapshot(NamedTuple):
    """The facts about a verified snapshot.

    `zxid` is the zxid in the file's name. `fuzzy_end_zxid` is the last transaction that the server had finished when the tree was
    written. The snapshot may also hold changes of the next transaction.
    """

    zxid: int
    fuzzy_end: int
    size: int  # bytes of the file
    digest: tuple[int, int, int] | None = None  # zxid, version and value of the tree's digest; None before ZooKeeper 3.6
    nodes: int = 0
    longest: int = 0  # the largest data of any znode
    checksum: int = 0  # Adler32 of the content
    without_acls: tuple[str, ...] = ()  # the znodes whose ACL list is missing: see `acl_repair`


class Record(NamedTuple):
    """One transaction in a log, with the position of its record in the file."""

    zxid: int
    offset: int  # the offset of its first byte
    end: int
    changes: bool  # whether the transaction changes the tree, as far as its type tells
    payload: bytes = b""


def named(folder: str, kind: str) -> list[Named]:
    """Return the logs or the snapshots of a version-2 folder, oldest first. Raises OSError.

    The files are recognised by their names, as ZooKeeper does.
    """
    try:
        names = os.listdir(folder)
    except FileNotFoundError:
        return []
    return sorted(Named(zxid, f"{folder}/{name}") for name in names if (zxid := zxid_of_name(name, kind)) >= 0)


def zxid_of_name(name: str, kind: str) -> int:
    """Return the zxid in a file's name; -1 if the name has another prefix or no zxid.

    As in ZooKeeper, the text after a second dot is ignored.
    """
    parts = name.split(".")
    if len(parts) < 2 or parts[0] != kind:
        return -1
    try:
        return int(parts[1], 16)
    except ValueError:
        return -1


def expect_header(file: BinaryIO, path: str) -> None:
    """Read the header of a log. Raises Damaged if the file does not begin with such a header."""
    header = file.read(LOG_HEADER.size)
    if len(header) < LOG_HEADER.size or header[:8] != LOG_BEGIN:
        raise Damaged(f"{path}, offset 0: not the header of a transaction log")


def read_records(file: BinaryIO, path: str, offset: int, largest: int) -> Iterator[Record]:
    """Verify and yield the records of an open log. The file's position must be the first byte of a record.

    Unlike `txnlog.read_log`, this function does not check the bytes after the last record.
    """
    while (record := _read_record(file, path, offset, largest)) is not None:
        yield record
        offset = record.end


def pack_record(payload: bytes) -> bytes:
    """Return the payload with the checksum, length and end byte that a log has around it."""
    return RECORD_HEADER.pack(zlib.adler32(payload), len(payload)) + payload + RECORD_END


def _read_record(file: BinaryIO, path: str, offset: int, largest: int) -> Record | None:
    head = file.read(RECORD_HEADER.size)
    if len(head) < RECORD_HEADER.size:
        return None
    checksum, length = RECORD_HEADER.unpack(head)
    if length in (0, -1):
        return None
    if not 0 < length <= largest:
        found = f"{path}, offset {offset}: a record of {length} bytes (at most {largest} are possible)"
        raise TooLong(found, length) if _is_whole(file, length, checksum) else Damaged(found)
    if length > PIECE and file.seekable() and _is_unfinished(file, length, checksum, f"{path}, offset {offset}"):
        return None
    payload = file.read(length)
    end = file.read(1)
    if end != RECORD_END:  # the power failed during this write: no client was told that the transaction is stored
        if _holds_a_shorter_one([payload], checksum):
            raise Damaged(f"{path}, offset {offset}: the length of a record is wrong")
        if file.seekable():
            file.seek(-len(end), os.SEEK_CUR)
        return None
    if zlib.adler32(payload) != checksum:
        raise Damaged(f"{path}, offset {offset}: a record fails its checksum")
    if length < ZXID_AT + RECORD_ZXID.size:
        raise Damaged(f"{path}, offset {offset}: a record of {length} bytes is too short for a transaction")
    end_at = offset + RECORD_HEADER.size + length + 1
    return Record(RECORD_ZXID.unpack_from(payload, ZXID_AT)[0], offset, end_at, _changes(payload), payload)


def _is_whole(file: BinaryIO, length: int, checksum: int) -> bool:
    """Whether the next `length` bytes are a payload with this checksum, followed by the end byte.

    The payload is read in chunks, because the length may be wrong, and memory may be short.
    """
    if not 0 < length <= LONGEST:
        return False
    value = 1
    for piece in _pieces(file, length):
        value = zlib.adler32(piece, value)
    return file.read(1) == RECORD_END and value == checksum


def _is_unfinished(file: BinaryIO, length: int, checksum: int, where: str) -> bool:
    """Whether a long record was only partly written. Raises Damaged.

    The check runs before memory is allocated for the record. If the record is intact, the file's position stays.
    """
    begin = file.tell()
    whole = _is_whole(file, length, checksum)
    file.seek(begin)
    if whole:
        return False
    if _holds_a_shorter_one(_pieces(file, length), checksum):
        raise Damaged(f"{where}: the length of a record is wrong")
    end = file.read(1)
    if end == RECORD_END:
        raise Damaged(f"{where}: a record fails its checksum")
    file.seek(-len(end), os.SEEK_CUR)
    return True


def _pieces(file: BinaryIO, size: int) -> Iterator[bytes]:
    """Yield the next `size` bytes in chunks, or all bytes that are left."""
    while size and (piece := file.read(min(size, PIECE))):
        size -= len(piece)
        yield piece


def _changes(payload: bytes) -> bool:
    """Whether a transaction changes the tree.

    These transactions change nothing: a refused request, the beginning of a session, and the end of a session without ephemeral
    znodes (`CloseSessionTxn` has the number of paths that are deleted with the session, then the paths).
    """
    if len(payload) < TRANSACTION_AT:
        return True
    kind = RECORD_TYPE.unpack_from(payload, TYPE_AT)[0]
    if kind == CLOSE_SESSION:
        return payload[TRANSACTION_AT : TRANSACTION_AT + 4] != bytes(4)
    return kind not in (ERROR, CREATE_SESSION)


def _holds_a_shorter_one(payload: Iterable[bytes], checksum: int) -> bool:
    """Whether the payload begins with an intact, shorter record. In this case the length in the record's header is wrong."""
    value = 1
    for piece in payload:
        start = 0
        while (at := piece.find(RECORD_END, start)) >= 0:
            value = zlib.adler32(piece[start:at], value)
            if value == checksum:
                return True
            value = zlib.adler32(RECORD_END, value)
            start = at + 1
        value = zlib.adler32(piece[start:], value)
    return False


def expect_zeros(file: BinaryIO, path: str) -> None:
    """Check that the file contains only zeros from its position to its end. Raises Damaged at the first other byte.

    The preallocated end of a log is usually a hole in the file. Holes are skipped, not read.
    """
    descriptor = file.fileno()
    offset = file.tell()
    while True:
        try:
            offset = os.lseek(descriptor, offset, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:
                return
            raise
        piece = os.pread(descriptor, PIECE, offset)
        if not piece:
            return
        if piece != ZEROS[: len(piece)]:
            at = offset + len(piece) - len(piece.lstrip(b"\0"))
            raise Damaged(f"{path}, offset {at}: bytes after the end of the records")
        offset += len(piece)


def is_sealed(path: str) -> bool:
    """Whether ZooKeeper would try to load this snapshot: an uncompressed snapshot must end with a seal. Raises OSError."""
    if path.endswith((".gz", ".snappy")):
        return os.stat(path).st_size >= 10
    with open(path, "rb") as file:
        size = file.seek(0, os.SEEK_END)
        if size < 10:
            return False
        file.seek(size - 5)
        return file.read(5) == b"\x00\x00\x00\x01/"


def read_snapshot(path: str, largest: int = LONGEST) -> Snapshot:
    """Read a snapshot as a server loads it, from its first byte to its last seal, and return its facts.

    `max_data_bytes` is the largest data of a znode that the server accepts. Raises Damaged (with file and offset),
    ExceedsJuteMaxBuffer, OSError.
    """
    with open(path, "rb") as plain:
        return verify_snapshot(plain, path, os.fstat(plain.fileno()).st_size, largest)


def verify_snapshot(plain: BinaryIO, path: str, size: int, largest: int = LONGEST) -> Snapshot:
    """Do the same as `verify_snapshot_file` for an open file of `size` bytes. The file is read from its beginning to its end."""
    path_batches = read_znodes(plain, path)
    znode_count = 0
    while True:
        try:
            znode_count += len(next(path_batches))
        except StopIteration as end:
            content: snapshot.Content = end.value
            break
    if content.longest > largest:
        raise TooLong(f"{path}: a znode with {content.longest} bytes of data (at most {largest} are possible)", content.longest)
    zxid = zxid_of_name(os.path.basename(path), SNAPSHOT)
    fuzzy_end = max(zxid, content.digest[0]) if content.digest else zxid
    return Snapshot(zxid, fuzzy_end, size, content.digest, znode_count, content.longest, content.checksum, content.without_acls)


def read_znodes(plain: BinaryIO, path: str) -> Generator[list[bytes], None, snapshot.Content]:
    """Do the same as `snapshot_parser.verify_and_yield_paths` for a file that may be compressed."""
    with unpacked(plain, path) as file:
        return (yield from snapshot.read(file, path))


def checksum(plain: BinaryIO, path: str) -> int:
    """Return the checksum of a snapshot's uncompressed content, which is the same as `SnapshotInfo.checksum`."""
    value = 1
    with unpacked(plain, path) as file:
        while piece := file.read(PIECE):
            value = zlib.adler32(piece, value)
    return value


@contextmanager
def unpacked(plain: BinaryIO, path: str) -> Iterator[BinaryIO]:
    """Yield a stream of a snapshot's uncompressed content. Raises Damaged if the compressed data is damaged."""
    if not path.endswith(".gz"):
        yield io.BufferedReader(snappy.Reader(plain, path)) if path.endswith(".snappy") else plain
        return
    import gzip

    try:
        yield cast(BinaryIO, gzip.GzipFile(fileobj=plain))
    except (EOFError, gzip.BadGzipFile, zlib.error) as error:
        raise Damaged(f"{path}, offset {plain.tell()}: the gzip data is incomplete or damaged: {error}") from error


@contextmanager
def packed(plain: BinaryIO, path: str) -> Iterator[BinaryIO]:
    """Yield a stream that writes a snapshot's content to `raw_file`, in the format that the suffix of `path` calls for."""
    if not path.endswith(".gz"):
        yield cast(BinaryIO, snappy.Writer(plain)) if path.endswith(".snappy") else plain
        return
    import gzip

    with gzip.GzipFile("", "wb", 1, plain) as file:
        yield cast(BinaryIO, file)
