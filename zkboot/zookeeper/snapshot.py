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

from zkboot.errors import Damaged
from zkboot.text import readable

PIECE = 1 << 20
LONGEST = 1 << 29  # zkboot reads strings and buffers up to this length, even if this node's server accepts less
SHOWN = 200

BEGIN = b"ZKSN\x00\x00\x00\x02"
HEADER = struct.Struct(">4siq")
INT, LONG = struct.Struct(">i"), struct.Struct(">q")
SESSION = 12
LEAST_ACL = 12  # the size of an ACL without its strings, and of a list without its ACLs
OPEN = -1  # the id that needs no list of ACLs: everybody may do everything
NODE = 8 + 60  # these follow a znode's data
# A znode's data is followed by the id of its ACL list, its stat, and the length of the next znode's path.
BEHIND = struct.Struct(">q60xi")
END = b"/"  # stands in place of a path after the last znode
SEAL = struct.Struct(">qi1s")
DIGEST = struct.Struct(">qiq")
LAST_ZXID = struct.Struct(">q")


class Content(NamedTuple):
    without_acls: tuple[str, ...]  # the paths of znodes whose list of ACLs is missing in the snapshot
    longest: int  # the largest data of any znode: no server loads data above its limit
    digest: tuple[int, int, int] | None  # zxid, version and value of the tree's digest; None before ZooKeeper 3.6
    checksum: int  # Adler32 of the whole content


def read(file: BinaryIO, name: str) -> Generator[list[bytes], None, Content]:
    """Read `file` from its beginning to its end, yield the paths of all znodes in batches, and return a summary.

    Raises Damaged with the offset of the first error that would stop a server.
    """
    pieces = Pieces(file, name)
    if pieces.take(HEADER.size)[: len(BEGIN)] != BEGIN:
        raise Damaged(f"{name}, offset 0: not the header of a snapshot")
    pieces.skip(pieces.length(SESSION) * SESSION)
    listed = {OPEN}
    for _ in range(pieces.length(LEAST_ACL)):
        listed.update(LONG.unpack(pieces.take(LONG.size)))
        for _ in range(pieces.length(LEAST_ACL)):
            pieces.skip(INT.size)
            pieces.skip(pieces.length())
            pieces.skip(pieces.length())
    longest, without_acls = yield from _znodes(pieces, listed)
    pieces.expect_seal()
    digest = None
    left = pieces.left(DIGEST.size + LAST_ZXID.size + 2 * SEAL.size)
    if left >= DIGEST.size + SEAL.size:
        digest = DIGEST.unpack(pieces.take(DIGEST.size))
        pieces.expect_seal()
        left -= DIGEST.size + SEAL.size
    if left:
        pieces.skip(LAST_ZXID.size)
        pieces.expect_seal()
    if pieces.left(1):
        raise pieces.damage("more bytes after the snapshot's end")
    return Content(tuple(path.decode(errors="replace") for path in without_acls), longest, digest, pieces.checksum())


def _znodes(pieces: "Pieces", listed: set[int]) -> Generator[list[bytes], None, tuple[int, list[bytes]]]:
    """Yield the paths of all znodes in batches, from the root to the end of the tree.

    Returns the size of the largest data, and the paths of the znodes whose ACL list is not in `known_acl_ids`. The inner loop
    runs once for each znode, perhaps millions of times.
    """
    if pieces.number() != 0:
        raise pieces.damage("the tree does not begin with its root")
    longest = -1
    path = b""
    without_acls: list[bytes] = []
    int_at = INT.unpack_from
    behind_at = BEHIND.unpack_from
    no_path = len(END)
    length = 0
    while length != no_path:
        # This znode is read step by step, because it may reach into later chunks. The inner loop takes the znodes that lie
        # completely within the current chunk.
        last = path
        path, size, behind = pieces.znode(length)
        acls, length = BEHIND.unpack(behind)
        parent = _parent(pieces, path, last)
        if acls not in listed:
            without_acls.append(path)
        longest = max(longest, size)
        data = pieces.data
        at = pieces.at
        found = [path]
        with suppress(struct.error):  # raised if a znode continues in the next chunk
            while length > no_path:
                end = at + length
                (size,) = int_at(data, end)
                if size < -1:
                    break
                after = end + INT.size + size if size > 0 else end + INT.size
                acls, following = behind_at(data, after)
                if size > longest:
                    longest = size
                last = path
                path = data[at:end]
                if path.rpartition(b"/")[0] != parent:
                    pieces.at = at
                    parent = _parent(pieces, path, last)
                if acls not in listed:
                    without_acls.append(path)
                found.append(path)
                length = following
                at = after + BEHIND.size
        pieces.at = at
        yield found
        if 0 <= length < no_path:
            break
    if length != no_path or pieces.take(no_path) != END:
        raise pieces.damage("neither a znode nor the end of the tree")
    return longest, without_acls


def _parent(pieces: "Pieces", path: bytes, last: bytes) -> bytes:
    """Return the parent of `path`, which follows `previous_path`. Raises Damaged if that parent has not come before."""
    above = path.rpartition(b"/")[0]
    if not (last + b"/").startswith(above + b"/"):
        raise pieces.damage(f"the znode {readable(path[:SHOWN].decode(errors='replace'))} without its parent")
    return above


class Pieces:
    """A reader of a snapshot's content in chunks. `buffer` is the part in memory, which is consumed up to `position`."""

    def __init__(self, file: BinaryIO, name: str) -> None:
        self.data = b""
        self.at = 0
        self._file = file
        self._name = name
        self._before = 0  # the number of bytes before `buffer`
        self._checksum = 1  # the checksum of the bytes before `buffer`
        # The last length field that exceeded a chunk: its offset, its value, and the offset at which its bytes end.
        self._long = (0, 0, 0)

    def read_on(self) -> None:
        """Discard the consumed bytes, and read more. Raises Damaged if the stream has ended."""
        rest = self.data[self.at :]
        more = self._file.read(max(PIECE, len(rest)))
        if not more:
            raise self.damage("the snapshot ends in the middle, or a length in it is wrong")
        self._checksum = self.checksum()
        self._before += self.at
        self.data = rest + more
        self.at = 0

    def left(self, most: int) -> int:
        """Return the number of bytes that follow, but at most `limit`."""
        with suppress(Damaged):
            while len(self.data) - self.at < most:
                self.read_on()
        return min(len(self.data) - self.at, most)

    def take(self, size: int) -> bytes:
        while len(self.data) - self.at < size:
            self.read_on()
        self.at += size
        return self.data[self.at - size : self.at]

    def skip(self, size: int) -> None:
        """Skip `size` bytes, without keeping them. A negative size skips nothing."""
        while size > 0:
            if self.at == len(self.data):
                self.read_on()
            step = min(size, len(self.data) - self.at)
            self.at += step
            size -= step

    def number(self) -> int:
        return int(INT.unpack(self.take(INT.size))[0])

    def length(self, each: int = 1) -> int:
        """Read the length of a buffer, or a count of items of at least `item_bytes` each. Raises Damaged if it is impossible."""
        return self._possible(self.number(), each)

    def _possible(self, length: int, each: int = 1) -> int:
        """Return the length that was read last. Raises Damaged if no snapshot can have that length."""
        end = self._before + self.at
        if not -1 <= length <= LONGEST // each:
            raise self.damage(f"the length {length} is wrong", INT.size)
        if length * each > PIECE:
            self._long = (end - INT.size, length, end + length * each)
        return length

    def text(self, length: int) -> bytes:
        """Read the string whose length was read last.

        No path and no name in an ACL has a zero byte. So a wrong length is detected before that many bytes are in memory.
        """
        self._possible(length)
        seen = 0
        while length > PIECE and seen < length:
            seen = min(len(self.data) - self.at, length)
            if self.data.find(b"\0", self.at, self.at + seen) >= 0:
                raise self.damage(f"the length {length} is wrong", INT.size)
            if seen < length:
                self.read_on()
        return self.take(max(length, 0))

    def znode(self, length: int, wanted: Callable[[bytes], bool] | None = None) -> tuple[bytes, int, bytes]:
        """Read the znode whose path length was read last. Returns its path, the size of its data, and its trailer.

        The trailer has the bytes of `ZNODE_TRAILER_STRUCT`. If `needs_data` accepts the path, the znode's data stands before the
        trailer. Otherwise the data is never in memory.
        """
        if length < 0:
            raise self.damage(f"the length {length} is wrong", INT.size)
        path = self.text(length)
        size = self.length()
        kept = max(size, 0) if wanted and wanted(path) else 0
        self.skip(size - kept)
        return path, size, self.take(kept + BEHIND.size)

    def checksum(self) -> int:
        """Return the checksum of all consumed bytes."""
        return zlib.adler32(memoryview(self.data)[: self.at], self._checksum)

    def expect_seal(self) -> None:
        checksum = self.checksum()
        if SEAL.unpack(self.take(SEAL.size)) != (checksum, 1, b"/"):
            self.at -= SEAL.size
            raise self.damage("the snapshot's seal is missing or wrong")

    def damage(self, what: str, back: int = 0) -> Damaged:
        """Return the error for the offset `bytes_back` bytes before the current position.

        If a large length field has led to this offset, the message names that field as the likely cause.
        """
        offset = self._before + self.at - back
        at, length, end = self._long
        cause = f" (check the length {length} at offset {at})" if length and at < offset <= end + 2 * NODE else ""
        return Damaged(f"{self._name}, offset {offset}: {what}{cause}")
