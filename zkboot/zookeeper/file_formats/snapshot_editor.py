"""Replaces parts of a snapshot's content, and computes its seals (the checksums) anew."""

import os
import zlib
from collections.abc import Iterable
from typing import BinaryIO, NamedTuple

from zkboot import files
from zkboot.errors import DamagedData
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.snapshot_parser import CHUNK_BYTES, DIGEST_STRUCT, END_OF_TREE, LAST_ZXID_STRUCT, SEAL_STRUCT

# This many bytes at the end of a snapshot hold all of its seals.
MAX_TRAILER_BYTES = 3 * SEAL_STRUCT.size + DIGEST_STRUCT.size + LAST_ZXID_STRUCT.size


class Edit(NamedTuple):
    """The `length` bytes at `offset` of the uncompressed content give way to `replacement`."""

    offset: int
    length: int
    replacement: bytes = b""


def edit_snapshot(path: str, edits: Iterable[Edit]) -> None:
    """Apply the edits, which are sorted by offset, to a snapshot in a version-2 folder. The file is replaced atomically.

    Raises DamagedData. Raises OSError, also if the disk has no room for a copy of the snapshot.
    """
    data_dir = os.path.dirname(os.path.dirname(path))
    with (
        open(path, "rb") as old_file,
        data_files.open_decompressed(old_file, path) as source,
        files.replace_atomically(path, f"{data_dir}/completed") as new_file,
        data_files.open_compressing_writer(new_file, path) as target,
    ):
        copier = _Copier(source, target)
        for edit in edits:
            copier.copy_up_to(edit.offset)
            copier.replace(source.read(edit.length), edit.replacement)
        if not copier.copy_rest_with_new_seals():
            raise DamagedData(f"{path}: the snapshot no longer matches its seal, so it was not repaired")


class _Copier:
    """A copier that keeps the checksums of all that it has read, and of all that it has written."""

    def __init__(self, source: BinaryIO, target: BinaryIO) -> None:
        self._source = source
        self._target = target
        self._offset = 0
        self._old_checksum = self._new_checksum = zlib.adler32(b"")

    def replace(self, old: bytes, new: bytes) -> None:
        self._target.write(new)
        self._offset += len(old)
        self._old_checksum = zlib.adler32(old, self._old_checksum)
        self._new_checksum = zlib.adler32(new, self._new_checksum)

    def copy_up_to(self, offset: int) -> None:
        while chunk := self._source.read(min(CHUNK_BYTES, offset - self._offset)):
            self.replace(chunk, chunk)

    def copy_rest_with_new_seals(self) -> bool:
        """Copy the rest, and return whether the source ended with a valid seal."""
        tail = b""
        while chunk := self._source.read(CHUNK_BYTES):
            tail += chunk
            body, tail = tail[:-MAX_TRAILER_BYTES], tail[-MAX_TRAILER_BYTES:]
            self.replace(body, body)
        is_sealed = False
        # A snapshot has one to three seals, and each is recognised by the checksum of everything before it.
        while tail:
            old_seal = _encode_seal(self._old_checksum)
            is_sealed = tail.startswith(old_seal)
            old = old_seal if is_sealed else tail[:1]
            self.replace(old, _encode_seal(self._new_checksum) if is_sealed else old)
            tail = tail[len(old) :]
        return is_sealed


def _encode_seal(checksum: int) -> bytes:
    return SEAL_STRUCT.pack(checksum, len(END_OF_TREE), END_OF_TREE)
