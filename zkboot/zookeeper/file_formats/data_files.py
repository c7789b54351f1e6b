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

from zkboot.errors import DamagedData
from zkboot.settings import sizing
from zkboot.zookeeper.file_formats import snappy, snapshot_parser

LOG_PREFIX = "log"
SNAPSHOT_PREFIX = "snapshot"

LOG_HEADER_STRUCT = struct.Struct(">4siq")
LOG_MAGIC_AND_VERSION = b"ZKLG\x00\x00\x00\x02"
RECORD_HEADER_STRUCT = struct.Struct(">qi")
RECORD_ZXID_STRUCT = struct.Struct(">q")
ZXID_OFFSET = 12  # offset in a payload
RECORD_TYPE_STRUCT = struct.Struct(">i")
TYPE_OFFSET = 28  # offset in a payload
TRANSACTION_BODY_OFFSET = 32  # offset in a payload
RECORD_END_BYTE = b"B"

# These types of transactions are from `ZooDefs.OpCode`.
ERROR = -1
CREATE_SESSION = -10
CLOSE_SESSION = -11

SEAL_STRUCT = snapshot_parser.SEAL_STRUCT
DIGEST_STRUCT = snapshot_parser.DIGEST_STRUCT
LAST_ZXID_STRUCT = snapshot_parser.LAST_ZXID_STRUCT
MAX_LENGTH_BYTES = snapshot_parser.MAX_LENGTH_BYTES  # also the limit for a record
CHUNK_BYTES = snapshot_parser.CHUNK_BYTES
ZERO_CHUNK = bytes(CHUNK_BYTES)


class ExceedsJuteMaxBuffer(DamagedData):
    """An intact record or znode that is longer than a server accepts. `length` is in bytes.

    The disk is not damaged. Either the setting was lowered, or a session with very many ephemeral znodes ended: ZooKeeper writes
    the end of such a session as one long record.
    """

    def __init__(self, text: str, length: int) -> None:
        limit = sizing.compute_min_jute_maxbuffer(length)
        super().__init__(f"{text}. It is not damaged: set zookeeper.jute_maxbuffer to {limit} or more on every node")


class DataFile(NamedTuple):
    """A log or snapshot, with the zxid from its name."""

    zxid: int
    path: str


class SnapshotInfo(NamedTuple):
    """The facts about a verified snapshot.

    `zxid` is the zxid in the file's name. `fuzzy_end_zxid` is the last transaction that the server had finished when the tree was
    written. The snapshot may also hold changes of the next transaction.
    """

    zxid: int
    fuzzy_end_zxid: int
    size: int  # bytes of the file
    digest: tuple[int, int, int] | None = None  # zxid, version and value of the tree's digest; None before ZooKeeper 3.6
    znode_count: int = 0
    largest_data_bytes: int = 0  # the largest data of any znode
    checksum: int = 0  # Adler32 of the content
    paths_missing_acls: tuple[str, ...] = ()  # the znodes whose ACL list is missing: see `acl_repair`
    may_have_ttl_znodes: bool = False  # an owner begins with 0xff, as a time to live does


class LogEntry(NamedTuple):
    """One transaction in a log, with the position of its record in the file."""

    zxid: int
    offset: int  # the offset of its first byte
    end_offset: int
    changes_tree: bool  # whether the transaction changes the tree, as far as its type tells
    payload: bytes = b""


def list_data_files(folder: str, prefix: str) -> list[DataFile]:
    """Return the logs or the snapshots of a version-2 folder, oldest first. Raises OSError.

    The files are recognised by their names, as ZooKeeper does.
    """
    try:
        names = os.listdir(folder)
    except FileNotFoundError:
        return []
    return sorted(DataFile(zxid, f"{folder}/{name}") for name in names if (zxid := zxid_from_file_name(name, prefix)) >= 0)


def find_snapshot_path(folder: str, zxid: int) -> str:
    """Return the path of the snapshot with this zxid in a version-2 folder, whatever its compression. Raises OSError."""
    if (path := dict(list_data_files(folder, SNAPSHOT_PREFIX)).get(zxid)) is None:
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), f"{folder}/{SNAPSHOT_PREFIX}.{zxid:x}")
    return path


def zxid_from_file_name(name: str, prefix: str) -> int:
    """Return the zxid in a file's name; -1 if the name has another prefix or no zxid.

    As in ZooKeeper, the text after a second dot is ignored.
    """
    parts = name.split(".")
    if len(parts) < 2 or parts[0] != prefix:
        return -1
    try:
        return int(parts[1], 16)
    except ValueError:
        return -1


def read_and_check_log_header(file: BinaryIO, path: str) -> None:
    """Read the header of a log. Raises DamagedData if the file does not begin with such a header."""
    header = file.read(LOG_HEADER_STRUCT.size)
    if len(header) < LOG_HEADER_STRUCT.size or header[:8] != LOG_MAGIC_AND_VERSION:
        raise DamagedData(f"{path}, offset 0: not the header of a transaction log")


def read_records(file: BinaryIO, path: str, offset: int, max_record_bytes: int) -> Iterator[LogEntry]:
    """Verify and yield the records of an open log. The file's position must be the first byte of a record.

    Unlike `txnlog.read_log`, this function does not check the bytes after the last record.
    """
    while (record := _read_record(file, path, offset, max_record_bytes)) is not None:
        yield record
        offset = record.end_offset


def encode_record(payload: bytes) -> bytes:
    """Return the payload with the checksum, length and end byte that a log has around it."""
    return RECORD_HEADER_STRUCT.pack(zlib.adler32(payload), len(payload)) + payload + RECORD_END_BYTE


def _read_record(file: BinaryIO, path: str, offset: int, max_record_bytes: int) -> LogEntry | None:
    header = file.read(RECORD_HEADER_STRUCT.size)
    if len(header) < RECORD_HEADER_STRUCT.size:
        return None
    checksum, length = RECORD_HEADER_STRUCT.unpack(header)
    if length in (0, -1):
        return None
    if not 0 < length <= max_record_bytes:
        problem = f"{path}, offset {offset}: a record of {length} bytes (at most {max_record_bytes} are possible)"
        raise ExceedsJuteMaxBuffer(problem, length) if _is_record_intact(file, length, checksum) else DamagedData(problem)
    if length > CHUNK_BYTES and file.seekable() and _is_long_record_truncated(file, length, checksum, f"{path}, offset {offset}"):
        return None
    payload = file.read(length)
    end_byte = file.read(1)
    if end_byte != RECORD_END_BYTE:  # the power failed during this write: no client was told that the transaction is stored
        if _starts_with_shorter_valid_record([payload], checksum):
            raise DamagedData(f"{path}, offset {offset}: the length of a record is wrong")
        if file.seekable():
            file.seek(-len(end_byte), os.SEEK_CUR)
        return None
    if zlib.adler32(payload) != checksum:
        raise DamagedData(f"{path}, offset {offset}: a record fails its checksum")
    if length < ZXID_OFFSET + RECORD_ZXID_STRUCT.size:
        raise DamagedData(f"{path}, offset {offset}: a record of {length} bytes is too short for a transaction")
    end_offset = offset + RECORD_HEADER_STRUCT.size + length + 1
    return LogEntry(
        RECORD_ZXID_STRUCT.unpack_from(payload, ZXID_OFFSET)[0], offset, end_offset, payload_changes_tree(payload), payload
    )


def _is_record_intact(file: BinaryIO, length: int, checksum: int) -> bool:
    """Whether the next `length` bytes are a payload with this checksum, followed by the end byte.

    The payload is read in chunks, because the length may be wrong, and memory may be short.
    """
    if not 0 < length <= MAX_LENGTH_BYTES:
        return False
    running_checksum = 1
    for chunk in _read_chunks(file, length):
        running_checksum = zlib.adler32(chunk, running_checksum)
    return file.read(1) == RECORD_END_BYTE and running_checksum == checksum


def _is_long_record_truncated(file: BinaryIO, length: int, checksum: int, location: str) -> bool:
    """Whether a long record was only partly written. Raises DamagedData.

    The check runs before memory is allocated for the record. If the record is intact, the file's position stays.
    """
    payload_offset = file.tell()
    is_intact = _is_record_intact(file, length, checksum)
    file.seek(payload_offset)
    if is_intact:
        return False
    if _starts_with_shorter_valid_record(_read_chunks(file, length), checksum):
        raise DamagedData(f"{location}: the length of a record is wrong")
    end_byte = file.read(1)
    if end_byte == RECORD_END_BYTE:
        raise DamagedData(f"{location}: a record fails its checksum")
    file.seek(-len(end_byte), os.SEEK_CUR)
    return True


def _read_chunks(file: BinaryIO, size: int) -> Iterator[bytes]:
    """Yield the next `size` bytes in chunks, or all bytes that are left."""
    while size and (chunk := file.read(min(size, CHUNK_BYTES))):
        size -= len(chunk)
        yield chunk


def payload_changes_tree(payload: bytes) -> bool:
    """Whether a transaction changes the tree.

    These transactions change nothing: a refused request, the beginning of a session, and the end of a session without ephemeral
    znodes (`CloseSessionTxn` has the number of paths that are deleted with the session, then the paths).
    """
    if len(payload) < TRANSACTION_BODY_OFFSET:
        return True
    kind = RECORD_TYPE_STRUCT.unpack_from(payload, TYPE_OFFSET)[0]
    if kind == CLOSE_SESSION:
        return payload[TRANSACTION_BODY_OFFSET : TRANSACTION_BODY_OFFSET + 4] != bytes(4)
    return kind not in (ERROR, CREATE_SESSION)


def _starts_with_shorter_valid_record(payload_chunks: Iterable[bytes], checksum: int) -> bool:
    """Whether the payload begins with an intact, shorter record. In this case the length in the record's header is wrong."""
    running_checksum = 1
    for chunk in payload_chunks:
        start = 0
        while (end := chunk.find(RECORD_END_BYTE, start)) >= 0:
            running_checksum = zlib.adler32(chunk[start:end], running_checksum)
            if running_checksum == checksum:
                return True
            running_checksum = zlib.adler32(RECORD_END_BYTE, running_checksum)
            start = end + 1
        running_checksum = zlib.adler32(chunk[start:], running_checksum)
    return False


def require_only_zeros_to_end(file: BinaryIO, path: str) -> None:
    """Check that the file contains only zeros from its position to its end. Raises DamagedData at the first other byte.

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
        chunk = os.pread(descriptor, CHUNK_BYTES, offset)
        if not chunk:
            return
        if chunk != ZERO_CHUNK[: len(chunk)]:
            nonzero_offset = offset + len(chunk) - len(chunk.lstrip(b"\0"))
            raise DamagedData(f"{path}, offset {nonzero_offset}: bytes after the end of the records")
        offset += len(chunk)


def is_snapshot_finished(path: str) -> bool:
    """Whether ZooKeeper would try to load this snapshot: an uncompressed snapshot must end with a seal. Raises OSError."""
    if path.endswith((".gz", ".snappy")):
        return os.stat(path).st_size >= 10
    with open(path, "rb") as file:
        size = file.seek(0, os.SEEK_END)
        if size < 10:
            return False
        file.seek(size - 5)
        return file.read(5) == b"\x00\x00\x00\x01/"


def verify_snapshot_file(path: str, max_data_bytes: int = MAX_LENGTH_BYTES) -> SnapshotInfo:
    """Read a snapshot as a server loads it, from its first byte to its last seal, and return its facts.

    `max_data_bytes` is the largest data of a znode that the server accepts. Raises DamagedData (with file and offset),
    ExceedsJuteMaxBuffer, OSError.
    """
    with open(path, "rb") as raw_file:
        return verify_snapshot_stream(raw_file, path, os.fstat(raw_file.fileno()).st_size, max_data_bytes)


def verify_snapshot_stream(raw_file: BinaryIO, path: str, size: int, max_data_bytes: int = MAX_LENGTH_BYTES) -> SnapshotInfo:
    """Do the same as `verify_snapshot_file` for an open file of `size` bytes. The file is read from its beginning to its end."""
    path_batches = read_znode_paths(raw_file, path)
    znode_count = 0
    while True:
        try:
            znode_count += len(next(path_batches))
        except StopIteration as end:
            summary: snapshot_parser.ParseSummary = end.value
            break
    if summary.largest_data_bytes > max_data_bytes:
        raise ExceedsJuteMaxBuffer(
            f"{path}: a znode with {summary.largest_data_bytes} bytes of data (at most {max_data_bytes} are possible)",
            summary.largest_data_bytes,
        )
    zxid = zxid_from_file_name(os.path.basename(path), SNAPSHOT_PREFIX)
    fuzzy_end = max(zxid, summary.digest[0]) if summary.digest else zxid
    return SnapshotInfo(
        zxid,
        fuzzy_end,
        size,
        summary.digest,
        znode_count,
        summary.largest_data_bytes,
        summary.checksum,
        summary.paths_missing_acls,
        summary.may_have_ttl_znodes,
    )


def read_znode_paths(raw_file: BinaryIO, path: str) -> Generator[list[bytes], None, snapshot_parser.ParseSummary]:
    """Do the same as `snapshot_parser.verify_and_yield_paths` for a file that may be compressed."""
    with open_decompressed(raw_file, path) as file:
        return (yield from snapshot_parser.verify_and_yield_paths(file, path))


def compute_snapshot_checksum(raw_file: BinaryIO, path: str) -> int:
    """Return the checksum of a snapshot's uncompressed content, which is the same as `SnapshotInfo.checksum`."""
    running_checksum = 1
    with open_decompressed(raw_file, path) as file:
        while chunk := file.read(CHUNK_BYTES):
            running_checksum = zlib.adler32(chunk, running_checksum)
    return running_checksum


@contextmanager
def open_decompressed(raw_file: BinaryIO, path: str) -> Iterator[BinaryIO]:
    """Yield a stream of a snapshot's uncompressed content. Raises DamagedData if the compressed data is damaged."""
    if not path.endswith(".gz"):
        yield io.BufferedReader(snappy.SnappyReader(raw_file, path)) if path.endswith(".snappy") else raw_file
        return
    import gzip

    try:
        yield cast(BinaryIO, gzip.GzipFile(fileobj=raw_file))
    except (EOFError, gzip.BadGzipFile, zlib.error) as error:
        raise DamagedData(f"{path}, offset {raw_file.tell()}: the gzip data is incomplete or damaged: {error}") from error


@contextmanager
def open_compressing_writer(raw_file: BinaryIO, path: str) -> Iterator[BinaryIO]:
    """Yield a stream that writes a snapshot's content to `raw_file`, in the format that the suffix of `path` calls for."""
    if not path.endswith(".gz"):
        yield cast(BinaryIO, snappy.SnappyLiteralWriter(raw_file)) if path.endswith(".snappy") else raw_file
        return
    import gzip

    with gzip.GzipFile("", "wb", 1, raw_file) as file:
        yield cast(BinaryIO, file)
