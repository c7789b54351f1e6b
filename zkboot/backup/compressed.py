"""This module hashes, verifies and decompresses a tarball's gzip stream, whose checksums are in the manifest."""

import hashlib
import zlib
from collections.abc import Iterable, Iterator
from typing import Any, Protocol

from isal import isal_zlib

from zkboot.backup.manifest import PIECE, Manifest
from zkboot.errors import Damaged

FAST = isal_zlib
NOT_GZIP: tuple[Any, ...] = (zlib.error, isal_zlib.error)
GZIP = 31  # this value of zlib's window bits means: with gzip's header and trailer


class Inflater(Protocol):
    """A library that decompresses gzip streams: `zlib` or `FAST_ZLIB`."""

    def decompressobj(self, wbits: int, /) -> Any: ...


class Checksums:
    """A hasher that calculates the SHA-256 of a whole stream, and of each piece of `PIECE_BYTES`."""

    def __init__(self) -> None:
        self._size = 0
        self._whole = hashlib.sha256()
        self._piece = hashlib.sha256()
        self._pieces: list[str] = []

    def add(self, data: bytes) -> None:
        self._whole.update(data)
        while data:
            now = data[: PIECE - self._size % PIECE]
            self._piece.update(now)
            self._size += len(now)
            if self._size % PIECE == 0:
                self._end_piece()
            data = data[len(now) :]

    def end(self) -> tuple[int, str, tuple[str, ...]]:
        """Return the stream's size in bytes, its SHA-256, and the SHA-256 of each piece."""
        if self._size % PIECE:
            self._end_piece()
        return self._size, self._whole.hexdigest(), tuple(self._pieces)

    def _end_piece(self) -> None:
        self._pieces.append(self._piece.hexdigest())
        self._piece = hashlib.sha256()


class Inflated:
    """A reader for the uncompressed content of a gzip stream. Each read has a size limit, which protects against a zip bomb."""

    def __init__(self, name: str, compressed: Iterator[bytes], library: Inflater) -> None:
        self._name = name
        self._compressed = compressed
        self._pending = b""
        self._unit = library.decompressobj(GZIP)

    def read(self, size: int) -> bytes:
        """Return at most `size` bytes, or no bytes at the end of the stream."""
        while not self._unit.eof:
            if not self._pending:
                self._pending = next(self._compressed, b"")
                if not self._pending:
                    raise Damaged(f"{self._name}: ends before its gzip data do")
            try:
                plain: bytes = self._unit.decompress(self._pending, size)
            except NOT_GZIP as error:
                raise Damaged(f"{self._name}: not gzip data: {error}") from error
            self._pending = self._unit.unconsumed_tail
            if plain:
                return plain
        return b""

    def exactly(self, size: int) -> bytes:
        found = b""
        while len(found) < size:
            piece = self.read(size - len(found))
            if not piece:
                raise Damaged(f"{self._name}: ends before its last file does")
            found += piece
        return found

    def expect_end(self) -> None:
        if not self._unit.eof or self._unit.unused_data or next(self._compressed, b""):
            raise Damaged(f"{self._name}: more bytes after the end of its gzip data")


def verified(manifest: Manifest, name: str, archive: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the tarball piece by piece, each piece only after its checksum was verified."""
    whole = hashlib.sha256()
    offset = 0
    for piece in _pieces(archive):
        number = offset // PIECE
        wanted = min(PIECE, manifest.size - offset)
        if len(piece) != wanted:
            at = offset + min(len(piece), max(wanted, 0))
            raise Damaged(f"{name}, offset {at}: the archive is shorter or longer than the {manifest.size} bytes in its manifest")
        if hashlib.sha256(piece).hexdigest() != manifest.pieces[number]:
            raise Damaged(f"{name}, offset {offset}: the {wanted} bytes from here fail their SHA-256")
        whole.update(piece)
        offset += len(piece)
        yield piece
    if offset != manifest.size:
        raise Damaged(f"{name}, offset {offset}: the archive ends here, but its manifest says that it has {manifest.size} bytes")
    if whole.hexdigest() != manifest.sha256:
        raise Damaged(f"{name}: its SHA-256 is {whole.hexdigest()}, in the manifest {manifest.sha256}")


def _pieces(archive: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the same bytes in pieces of `PIECE_BYTES`. The last piece may be shorter."""
    kept = bytearray()
    for data in archive:
        if len(data) == PIECE and not kept:
            yield data
            continue
        kept += data
        while len(kept) >= PIECE:
            yield bytes(kept[:PIECE])
            del kept[:PIECE]
    if kept:
        yield bytes(kept)
