"""Reads snapshots that ZooKeeper has compressed with Snappy, and writes that format without compressing.

Only imported or adopted data has such snapshots. So a slow reader is enough, and nodes need no native library for Snappy.

The format is that of snappy-java's `SnappyOutputStream`: a header of 16 bytes, then blocks, each after its length as a big-endian
int. Snappy's `format_description.txt` describes a block. There is no checksum: the snapshot's own seal detects wrong bytes.
"""

import io
from typing import Any, BinaryIO

from zkboot.errors import DamagedData

MAGIC = b"\x82SNAPPY\0"
HEADER_BYTES = 16
HEADER_VERSION_FIELDS = b"\0\0\0\1" * 2  # the format's version, and the oldest version that can read the file
BLOCK_CONTENT_BYTES = 1 << 15  # ZooKeeper writes blocks of this size
MAX_BLOCK_BYTES = 1 << 20
LITERAL_TAG = 61 << 2  # this tag is followed by the literal's length minus one in two bytes, and then by the literal


class SnappyReader(io.RawIOBase):
    """A stream of the uncompressed content of a Snappy file. Reading raises DamagedData."""

    def __init__(self, file: BinaryIO, path: str) -> None:
        if not file.read(HEADER_BYTES).startswith(MAGIC):
            raise DamagedData(f"{path}, offset 0: not the header of Snappy data")
        self._file = file
        self._path = path
        self._block = io.BytesIO()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not (count := self._block.readinto(buffer)):
            length = self._file.read(4)
            if not length:
                break
            try:
                self._block = io.BytesIO(_decompress_block(self._file.read(min(int.from_bytes(length), MAX_BLOCK_BYTES))))
            except ValueError:
                raise DamagedData(f"{self._path}, offset {self._file.tell()}: the Snappy data is incomplete or damaged") from None
        return count


class SnappyLiteralWriter:
    """A writer of the Snappy format that does not compress: each block holds one literal."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        file.write(MAGIC + HEADER_VERSION_FIELDS)

    def write(self, content: bytes) -> None:
        for offset in range(0, len(content), BLOCK_CONTENT_BYTES):
            literal = content[offset : offset + BLOCK_CONTENT_BYTES]
            block = _encode_varint(len(literal)) + bytes([LITERAL_TAG]) + (len(literal) - 1).to_bytes(2, "little") + literal
            self._file.write(len(block).to_bytes(4) + block)


def _encode_varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _encode_varint(number >> 7)


def _decompress_block(block: bytes) -> bytes:
    """Return the uncompressed content of one block. Raises ValueError."""
    read = io.BytesIO(block).read
    content = bytearray()
    size = 0
    for shift in range(0, 35, 7):
        (byte,) = read(1)
        size |= (byte & 0x7F) << shift
        if byte < 0x80:
            break
    while tag := read(1):
        number, kind = divmod(tag[0], 4)
        if kind == 0:  # a literal
            content += read(1 + (number if number < 60 else int.from_bytes(read(number - 59), "little")))
            continue
        if kind == 1:
            length = 4 + number % 8
            distance = number // 8 * 256 + int.from_bytes(read(1))
        else:
            length = 1 + number
            distance = int.from_bytes(read(2 if kind == 2 else 4), "little")
        if not 0 < distance <= len(content):
            raise ValueError("a copy begins outside the block")
        if length < distance:
            content += content[-distance : length - distance]
        else:  # the copy overlaps its own output, and so repeats the last bytes
            content += (content[-distance:] * (length // distance + 1))[:length]
    if len(content) != size:
        raise ValueError("the block has another size than it says")
    return bytes(content)
