"""Reads a snapshot's content as a server loads it. A correct checksum alone is not enough for a server to start.

Format (`FileSnap`, `SerializeUtils`, `DataTree.serialize`, all of 3.9): numbers are big-endian. An int before each string or
buffer is its length; -1 means that there is no string or buffer. The parts, in order:

- `ZKSN`, int 2, long -1
- the sessions: int count; each long id, int timeout
- the lists of ACLs: int count; each long id, int count, and for each ACL int permissions and two strings
- the znodes, first the root with the path "", each before its children: string path, buffer data, long id of a list of ACLs,
  60 bytes of stat
- the string "/", and a seal: long Adler32 of everything before the seal, the string "/"
- since 3.6: a digest (long zxid, int version, long value), and a seal
- since 3.9: long zxid, and a seal
"""

import struct
import zlib
from collections.abc import Callable, Generator
from contextlib import suppress
from typing import BinaryIO, NamedTuple

from zkboot.errors import DamagedData
from zkboot.text import escape_unprintable

CHUNK_BYTES = 1 << 20
MAX_LENGTH_BYTES = 1 << 29  # zkboot reads strings and buffers up to this length, even if this node's server accepts less
MAX_QUOTED_PATH_BYTES = 200

MAGIC_AND_VERSION = b"ZKSN\x00\x00\x00\x02"
HEADER_STRUCT = struct.Struct(">4siq")
INT, LONG = struct.Struct(">i"), struct.Struct(">q")
SESSION_BYTES = 12
MIN_ACL_BYTES = 12  # the size of an ACL without its strings, and of a list without its ACLs
OPEN_ACL_ID = -1  # the id that needs no list of ACLs: everybody may do everything
ACL_ID_AND_STAT_BYTES = 8 + 60  # these follow a znode's data
# A znode's data is followed by the id of its ACL list, its stat, and the length of the next znode's path.
ZNODE_TRAILER_STRUCT = struct.Struct(">q60xi")
OWNER_TRAILER_STRUCT = struct.Struct(">q44xq8xi")  # the same bytes, with the stat's ephemeral owner
MIN_EXTENDED_OWNER = -(1 << 56)  # the owners from this one up to -1 begin with 0xff
END_OF_TREE = b"/"  # stands in place of a path after the last znode
SEAL_STRUCT = struct.Struct(">qi1s")
DIGEST_STRUCT = struct.Struct(">qiq")
LAST_ZXID_STRUCT = struct.Struct(">q")


class ParseSummary(NamedTuple):
    paths_missing_acls: tuple[str, ...]  # the paths of znodes whose list of ACLs is missing in the snapshot
    largest_data_bytes: int  # the largest data of any znode: no server loads data above its limit
    digest: tuple[int, int, int] | None  # zxid, version and value of the tree's digest; None before ZooKeeper 3.6
    checksum: int  # Adler32 of the whole content
    may_have_ttl_znodes: bool = False  # an owner begins with 0xff, as a time to live does


def verify_and_yield_paths(file: BinaryIO, name: str) -> Generator[list[bytes], None, ParseSummary]:
    """Read `file` from its beginning to its end, yield the paths of all znodes in batches, and return a summary.

    Raises DamagedData with the offset of the first error that would stop a server.
    """
    reader = ChunkedReader(file, name)
    if reader.read_bytes(HEADER_STRUCT.size)[: len(MAGIC_AND_VERSION)] != MAGIC_AND_VERSION:
        raise DamagedData(f"{name}, offset 0: not the header of a snapshot")
    reader.skip_bytes(reader.read_length(SESSION_BYTES) * SESSION_BYTES)
    known_acl_ids = {OPEN_ACL_ID}
    for _ in range(reader.read_length(MIN_ACL_BYTES)):
        known_acl_ids.update(LONG.unpack(reader.read_bytes(LONG.size)))
        for _ in range(reader.read_length(MIN_ACL_BYTES)):
            reader.skip_bytes(INT.size)
            reader.skip_bytes(reader.read_length())
            reader.skip_bytes(reader.read_length())
    longest, paths_missing_acls, may_have_ttl = yield from _parse_znode_tree(reader, known_acl_ids)
    reader.read_and_verify_seal()
    digest = None
    remaining = reader.count_remaining_bytes(DIGEST_STRUCT.size + LAST_ZXID_STRUCT.size + 2 * SEAL_STRUCT.size)
    if remaining >= DIGEST_STRUCT.size + SEAL_STRUCT.size:
        digest = DIGEST_STRUCT.unpack(reader.read_bytes(DIGEST_STRUCT.size))
        reader.read_and_verify_seal()
        remaining -= DIGEST_STRUCT.size + SEAL_STRUCT.size
    if remaining:
        reader.skip_bytes(LAST_ZXID_STRUCT.size)
        reader.read_and_verify_seal()
    if reader.count_remaining_bytes(1):
        raise reader.make_damage_error("more bytes after the snapshot's end")
    return ParseSummary(
        tuple(path.decode(errors="replace") for path in paths_missing_acls),
        longest,
        digest,
        reader.checksum_so_far(),
        may_have_ttl,
    )


def _parse_znode_tree(
    reader: "ChunkedReader", known_acl_ids: set[int]
) -> Generator[list[bytes], None, tuple[int, list[bytes], bool]]:
    """Yield the paths of all znodes in batches, from the root to the end of the tree.

    Returns the size of the largest data, the paths of the znodes whose ACL list is not in `known_acl_ids`, and whether a znode
    may have a time to live. The inner loop runs once for each znode, perhaps millions of times.
    """
    if reader.read_int() != 0:
        raise reader.make_damage_error("the tree does not begin with its root")
    longest = -1
    path = b""
    paths_missing_acls: list[bytes] = []
    may_have_ttl = False
    int_at = INT.unpack_from
    trailer_at = OWNER_TRAILER_STRUCT.unpack_from
    end_marker_length = len(END_OF_TREE)
    length = 0
    while length != end_marker_length:
        # This znode is read step by step, because it may reach into later chunks. The inner loop takes the znodes that lie
        # completely within the current chunk.
        previous_path = path
        path, size, trailer = reader.read_znode(length)
        acl_id, owner, length = trailer_at(trailer)
        may_have_ttl |= MIN_EXTENDED_OWNER <= owner < 0
        parent = _checked_parent_path(reader, path, previous_path)
        if acl_id not in known_acl_ids:
            paths_missing_acls.append(path)
        longest = max(longest, size)
        data = reader.buffer
        offset = reader.position
        paths = [path]
        with suppress(struct.error):  # raised if a znode continues in the next chunk
            while length > end_marker_length:
                path_end = offset + length
                (size,) = int_at(data, path_end)
                if size < -1:
                    break
                data_end = path_end + INT.size + size if size > 0 else path_end + INT.size
                acl_id, owner, next_length = trailer_at(data, data_end)
                if owner and MIN_EXTENDED_OWNER <= owner < 0:
                    may_have_ttl = True
                if size > longest:
                    longest = size
                previous_path = path
                path = data[offset:path_end]
                if path.rpartition(b"/")[0] != parent:
                    reader.position = offset
                    parent = _checked_parent_path(reader, path, previous_path)
                if acl_id not in known_acl_ids:
                    paths_missing_acls.append(path)
                paths.append(path)
                length = next_length
                offset = data_end + ZNODE_TRAILER_STRUCT.size
        reader.position = offset
        yield paths
        if 0 <= length < end_marker_length:
            break
    if length != end_marker_length or reader.read_bytes(end_marker_length) != END_OF_TREE:
        raise reader.make_damage_error("neither a znode nor the end of the tree")
    return longest, paths_missing_acls, may_have_ttl


def _checked_parent_path(reader: "ChunkedReader", path: bytes, previous_path: bytes) -> bytes:
    """Return the parent of `path`, which follows `previous_path`. Raises DamagedData if that parent has not come before."""
    parent = path.rpartition(b"/")[0]
    if not (previous_path + b"/").startswith(parent + b"/"):
        raise reader.make_damage_error(
            f"the znode {escape_unprintable(path[:MAX_QUOTED_PATH_BYTES].decode(errors='replace'))} without its parent"
        )
    return parent


class ChunkedReader:
    """A reader of a snapshot's content in chunks. `buffer` is the part in memory, which is consumed up to `position`."""

    def __init__(self, file: BinaryIO, name: str) -> None:
        self.buffer = b""
        self.position = 0
        self._file = file
        self._name = name
        self._discarded_bytes = 0  # the number of bytes before `buffer`
        self._discarded_checksum = 1  # the checksum of the bytes before `buffer`
        # The last length field that exceeded a chunk: its offset, its value, and the offset at which its bytes end.
        self._last_large_length = (0, 0, 0)

    @property
    def offset(self) -> int:
        """The number of consumed bytes."""
        return self._discarded_bytes + self.position

    def refill_buffer(self) -> None:
        """Discard the consumed bytes, and read more. Raises DamagedData if the stream has ended."""
        unread = self.buffer[self.position :]
        chunk = self._file.read(max(CHUNK_BYTES, len(unread)))
        if not chunk:
            raise self.make_damage_error("the snapshot ends in the middle, or a length in it is wrong")
        self._discarded_checksum = self.checksum_so_far()
        self._discarded_bytes += self.position
        self.buffer = unread + chunk
        self.position = 0

    def count_remaining_bytes(self, limit: int) -> int:
        """Return the number of bytes that follow, but at most `limit`."""
        with suppress(DamagedData):
            while len(self.buffer) - self.position < limit:
                self.refill_buffer()
        return min(len(self.buffer) - self.position, limit)

    def read_bytes(self, size: int) -> bytes:
        while len(self.buffer) - self.position < size:
            self.refill_buffer()
        self.position += size
        return self.buffer[self.position - size : self.position]

    def skip_bytes(self, size: int) -> None:
        """Skip `size` bytes, without keeping them. A negative size skips nothing."""
        while size > 0:
            if self.position == len(self.buffer):
                self.refill_buffer()
            step = min(size, len(self.buffer) - self.position)
            self.position += step
            size -= step

    def read_int(self) -> int:
        return int(INT.unpack(self.read_bytes(INT.size))[0])

    def read_length(self, item_bytes: int = 1) -> int:
        """Read the length of a buffer, or a count of items of at least `item_bytes` each.

        Raises DamagedData if it is impossible.
        """
        return self._validate_length(self.read_int(), item_bytes)

    def _validate_length(self, length: int, item_bytes: int = 1) -> int:
        """Return the length that was read last. Raises DamagedData if no snapshot can have that length."""
        end = self.offset
        if not -1 <= length <= MAX_LENGTH_BYTES // item_bytes:
            raise self.make_damage_error(f"the length {length} is wrong", INT.size)
        if length * item_bytes > CHUNK_BYTES:
            self._last_large_length = (end - INT.size, length, end + length * item_bytes)
        return length

    def read_string(self, length: int) -> bytes:
        """Read the string whose length was read last.

        No path and no name in an ACL has a zero byte. So a wrong length is detected before that many bytes are in memory.
        """
        self._validate_length(length)
        checked_bytes = 0
        while length > CHUNK_BYTES and checked_bytes < length:
            checked_bytes = min(len(self.buffer) - self.position, length)
            if self.buffer.find(b"\0", self.position, self.position + checked_bytes) >= 0:
                raise self.make_damage_error(f"the length {length} is wrong", INT.size)
            if checked_bytes < length:
                self.refill_buffer()
        return self.read_bytes(max(length, 0))

    def read_znode(self, path_length: int, needs_data: Callable[[bytes], bool] | None = None) -> tuple[bytes, int, bytes]:
        """Read the znode whose path length was read last. Returns its path, the size of its data, and its trailer.

        The trailer has the bytes of `ZNODE_TRAILER_STRUCT`. If `needs_data` accepts the path, the znode's data stands before the
        trailer. Otherwise the data is never in memory.
        """
        if path_length < 0:
            raise self.make_damage_error(f"the length {path_length} is wrong", INT.size)
        path = self.read_string(path_length)
        size = self.read_length()
        kept_bytes = max(size, 0) if needs_data and needs_data(path) else 0
        self.skip_bytes(size - kept_bytes)
        return path, size, self.read_bytes(kept_bytes + ZNODE_TRAILER_STRUCT.size)

    def checksum_so_far(self) -> int:
        """Return the checksum of all consumed bytes."""
        return zlib.adler32(memoryview(self.buffer)[: self.position], self._discarded_checksum)

    def read_and_verify_seal(self) -> None:
        checksum = self.checksum_so_far()
        if SEAL_STRUCT.unpack(self.read_bytes(SEAL_STRUCT.size)) != (checksum, 1, b"/"):
            self.position -= SEAL_STRUCT.size
            raise self.make_damage_error("the snapshot's seal is missing or wrong")

    def make_damage_error(self, problem: str, bytes_back: int = 0) -> DamagedData:
        """Return the error for the offset `bytes_back` bytes before the current position.

        If a large length field has led to this offset, the message names that field as the likely cause.
        """
        offset = self.offset - bytes_back
        length_offset, length, end = self._last_large_length
        cause = (
            f" (check the length {length} at offset {length_offset})"
            if length and length_offset < offset <= end + 2 * ACL_ID_AND_STAT_BYTES
            else ""
        )
        return DamagedData(f"{self._name}, offset {offset}: {problem}{cause}")
