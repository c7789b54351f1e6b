"""Reads snapshots that ZooKeeper has compressed with Snappy, and writes that format without compressing.

Only data that is imported or adopted has them, so a slow reader is enough, and nodes need no native library for it.

Format (snappy-java's `SnappyOutputStream`): a header of 16 bytes, then blocks, each after its length as a big-endian int.
Snappy's `format_description.txt` describes a block. There is no checksum: the snapshot's own seal finds wrong bytes.
"""

import io
from typing import Any, BinaryIO

from zkboot.errors import Damaged

BEGIN = b"\x82SNAPPY\0"
HEADER = 16  # bytes
VERSIONS = b"\0\0\0\1" * 2  # the rest of the header: the format's version, and the oldest one that can read it
BLOCK = 1 << 15  # bytes of content in a block, as ZooKeeper writes it
LONGEST_BLOCK = 1 << 20  # bytes
LITERAL = 61 << 2  # the tag of bytes that stand as they are, after their number less one in two bytes


class Reader(io.RawIOBase):
    """The uncompressed content of a file. Raises Damaged."""

    def __init__(self, file: BinaryIO, path: str) -> None:
        if not file.read(HEADER).startswith(BEGIN):
            raise Damaged(f"{path}, offset 0: not the header of Snappy data")
        self._file = file
        self._path = path
        self._block = io.BytesIO()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not (count := self._block.readinto(buffer)) and (length := self._file.read(4)):
            try:
                self._block = io.BytesIO(_expanded(self._file.read(min(int.from_bytes(length), LONGEST_BLOCK))))
            except ValueError:
                raise Damaged(f"{self._path}, offset {self._file.tell()}: the Snappy data is incomplete or damaged") from None
        return count


class Writer:
    """Writes content to a file as blocks that each hold one literal."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        file.write(BEGIN + VERSIONS)

    def write(self, content: bytes) -> None:
        for at in range(0, len(content), BLOCK):
            literal = content[at : at + BLOCK]
            block = _varint(len(literal)) + bytes([LITERAL]) + (len(literal) - 1).to_bytes(2, "little") + literal
            self._file.write(len(block).to_bytes(4) + block)


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)


def _expanded(block: bytes) -> bytes:
    """The content of one block. Raises ValueError."""
    read, content, size = io.BytesIO(block).read, bytearray(), 0
    for shift in range(0, 35, 7):
        (byte,) = read(1)
        size |= (byte & 0x7F) << shift
        if byte < 0x80:
            break
    while tag := read(1):
        number, kind = divmod(tag[0], 4)
        if kind == 0:  # bytes as they are
            content += read(1 + (number if number < 60 else int.from_bytes(read(number - 59), "little")))
            continue
        if kind == 1:
            length, back = 4 + number % 8, number // 8 * 256 + int.from_bytes(read(1))
        else:
            length, back = 1 + number, int.from_bytes(read(2 if kind == 2 else 4), "little")
        if not 0 < back <= len(content):
            raise ValueError("a copy begins outside the block")
        content += content[-back : length - back] if length < back else (content[-back:] * (length // back + 1))[:length]
    if len(content) != size:
        raise ValueError("the block has another size than it says")
    return bytes(content)
