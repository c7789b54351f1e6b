"""This module hashes, verifies and decompresses a tarball's gzip stream, whose checksums are in the manifest."""

import hashlib
import zlib
from collections.abc import Iterable, Iterator
from typing import Any, Protocol

from isal import isal_zlib

from zkboot.backup.manifest import PIECE_BYTES, Manifest
from zkboot.errors import DamagedData

FAST_ZLIB = isal_zlib
GZIP_ERRORS: tuple[Any, ...] = (zlib.error, isal_zlib.error)
GZIP_WINDOW_BITS = 31  # this value of zlib's window bits means: with gzip's header and trailer


class GzipLibrary(Protocol):
    """A library that decompresses gzip streams: `zlib` or `FAST_ZLIB`."""

    def decompressobj(self, wbits: int, /) -> Any: ...


class StreamHasher:
    """A hasher that calculates the SHA-256 of a whole stream, and of each piece of `PIECE_BYTES`."""

    def __init__(self) -> None:
        self._size = 0
        self._stream_hash = hashlib.sha256()
        self._piece_hash = hashlib.sha256()
        self._piece_digests: list[str] = []

    def update(self, data: bytes) -> None:
        self._stream_hash.update(data)
        while data:
            portion = data[: PIECE_BYTES - self._size % PIECE_BYTES]
            self._piece_hash.update(portion)
            self._size += len(portion)
            if self._size % PIECE_BYTES == 0:
                self._finish_piece()
            data = data[len(portion) :]

    def finish(self) -> tuple[int, str, tuple[str, ...]]:
        """Return the stream's size in bytes, its SHA-256, and the SHA-256 of each piece."""
        if self._size % PIECE_BYTES:
            self._finish_piece()
        return self._size, self._stream_hash.hexdigest(), tuple(self._piece_digests)

    def _finish_piece(self) -> None:
        self._piece_digests.append(self._piece_hash.hexdigest())
        self._piece_hash = hashlib.sha256()


class GzipReader:
    """A reader for the uncompressed content of a gzip stream. Each read has a size limit, which protects against a zip bomb."""

    def __init__(self, name: str, compressed: Iterator[bytes], library: GzipLibrary) -> None:
        self._name = name
        self._compressed = compressed
        self._unconsumed_input = b""
        self._decompressor = library.decompressobj(GZIP_WINDOW_BITS)

    def read(self, size: int) -> bytes:
        """Return at most `size` bytes, or no bytes at the end of the stream."""
        while not self._decompressor.eof:
            if not self._unconsumed_input:
                self._unconsumed_input = next(self._compressed, b"")
                if not self._unconsumed_input:
                    raise DamagedData(f"{self._name}: ends before its gzip data do")
            try:
                plain: bytes = self._decompressor.decompress(self._unconsumed_input, size)
            except GZIP_ERRORS as error:
                raise DamagedData(f"{self._name}: not gzip data: {error}") from error
            self._unconsumed_input = self._decompressor.unconsumed_tail
            if plain:
                return plain
        return b""

    def read_exactly(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            piece = self.read(size - len(data))
            if not piece:
                raise DamagedData(f"{self._name}: ends before its last file does")
            data += piece
        return data

    def require_end_of_stream(self) -> None:
        if not self._decompressor.eof or self._decompressor.unused_data or next(self._compressed, b""):
            raise DamagedData(f"{self._name}: more bytes after the end of its gzip data")


def iter_verified_pieces(manifest: Manifest, tarball_name: str, chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the tarball piece by piece, each piece only after its checksum was verified."""
    stream_hash = hashlib.sha256()
    offset = 0
    for piece in _split_into_pieces(chunks):
        piece_index = offset // PIECE_BYTES
        expected_size = min(PIECE_BYTES, manifest.size - offset)
        if len(piece) != expected_size:
            mismatch_offset = offset + min(len(piece), max(expected_size, 0))
            raise DamagedData(
                f"{tarball_name}, offset {mismatch_offset}: the tarball is shorter or longer than the"
                f" {manifest.size} bytes in its manifest"
            )
        if hashlib.sha256(piece).hexdigest() != manifest.pieces[piece_index]:
            raise DamagedData(f"{tarball_name}, offset {offset}: the {expected_size} bytes from here fail their SHA-256")
        stream_hash.update(piece)
        offset += len(piece)
        yield piece
    if offset != manifest.size:
        raise DamagedData(
            f"{tarball_name}, offset {offset}: the tarball ends here, but its manifest says that it has {manifest.size} bytes"
        )
    if stream_hash.hexdigest() != manifest.sha256:
        raise DamagedData(f"{tarball_name}: its SHA-256 is {stream_hash.hexdigest()}, in the manifest {manifest.sha256}")


def _split_into_pieces(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the same bytes in pieces of `PIECE_BYTES`. The last piece may be shorter."""
    buffer = bytearray()
    for data in chunks:
        if len(data) == PIECE_BYTES and not buffer:
            yield data
            continue
        buffer += data
        while len(buffer) >= PIECE_BYTES:
            yield bytes(buffer[:PIECE_BYTES])
            del buffer[:PIECE_BYTES]
    if buffer:
        yield bytes(buffer)
