"""This module writes and reads a backup's tarball: a gzip-compressed tar of a snapshot and its logs under `version-2/`.

Tarballs are written and read as a stream, in constant memory. `tar xzf` can extract a tarball too: into an empty dataDir, from
which a server can start.

The format has the headers of GNU tar (sizes above 8 GiB in base 256). Each file is padded to blocks of 512 bytes, and two blocks
of zeros end the tarball. A tarball contains only regular files, with the names and in the order of the manifest. Anything else
is damage.
"""

import io
import os
import tarfile
import zlib
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from zkboot.backup.file_selection import BackupFileSet
from zkboot.backup.gzip_stream import FAST_ZLIB, GZIP_WINDOW_BITS, GzipLibrary, GzipReader, StreamHasher, iter_verified_pieces
from zkboot.backup.manifest import PIECE_BYTES, TARBALL_SUFFIX, Manifest, TarballFile
from zkboot.backup.sequence_verifier import HashingReader, SequenceVerifier
from zkboot.errors import DamagedData

# This is a level of ISA-L. For ZooKeeper's files, it is 3 times as fast as zlib's level 1, and its result is a tenth smaller.
# It is 8 times as fast as tar's level 6. Speed matters because a backup shares the machine with a server.
COMPRESSION_LEVEL = 2
TAR_BLOCK_BYTES = tarfile.BLOCKSIZE
END_OF_TAR = bytes(2 * TAR_BLOCK_BYTES)
FILE_MODE = 0o600


class WrittenTarball(NamedTuple):
    """The description of a tarball that was written. The fields become the manifest's fields of the same names.

    `size` (in bytes), `sha256` and `pieces` describe the compressed stream.
    """

    files: tuple[TarballFile, ...]
    first: int  # the snapshot's zxid
    last: int  # the zxid of the last transaction
    largest: int  # bytes: the longest payload of a record, or the longest data of a znode
    size: int
    sha256: str
    pieces: tuple[str, ...]


def ignore_progress(byte_count: int) -> None:
    """Do nothing: this is the progress callback for callers that show no progress."""


def write_tarball(
    file_set: BackupFileSet,
    mtime: float,
    max_record_bytes: int,
    send: Callable[[bytes], None],
    on_progress: Callable[[int], None] = ignore_progress,
) -> WrittenTarball:
    """Stream the files to `send` as a tarball, and verify exactly the bytes that are sent.

    `mtime` is the modification time of the files in the tar. `on_progress` is called with the number of bytes that were
    compressed since its last call. Raises DamagedData if a file has changed since it was selected. Then the bytes that were sent
    are no backup.
    """
    checksums = StreamHasher()

    def send_compressed(compressed: bytes) -> None:
        if compressed:
            checksums.update(compressed)
            send(compressed)

    compressor = FAST_ZLIB.compressobj(COMPRESSION_LEVEL, zlib.DEFLATED, GZIP_WINDOW_BITS)

    def compress(plain: bytes) -> None:
        send_compressed(compressor.compress(plain))

    def compress_file_content(plain: bytes) -> None:
        compress(plain)
        on_progress(len(plain))

    verifier = SequenceVerifier(max_record_bytes, file_set.verifier.snapshot)
    files = []
    for source_file in file_set.files:
        compress(_build_tar_header(source_file.path, source_file.size, mtime))
        os.lseek(source_file.descriptor, 0, os.SEEK_SET)
        with io.FileIO(source_file.descriptor, closefd=False) as file:
            stream = HashingReader(file.read, source_file.path, source_file.size, compress_file_content)
            verifier.verify_file(stream, source_file.path, source_file.size)
        compress(bytes(-source_file.size % TAR_BLOCK_BYTES))
        files.append(TarballFile(source_file.path, source_file.size, stream.sha256))
    verifier.require_complete(file_set.files[0].path)
    if verifier.last_zxid != file_set.last_zxid:
        raise DamagedData(
            f"{file_set.files[-1].path} ends with transaction 0x{verifier.last_zxid:x}, and ended with 0x{file_set.last_zxid:x}"
        )
    compress(END_OF_TAR)
    send_compressed(compressor.flush())
    return WrittenTarball(
        tuple(files), verifier.snapshot_zxid, verifier.last_zxid, verifier.longest_payload_bytes, *checksums.finish()
    )


def verify_tarball(
    manifest: Manifest,
    chunks: Iterator[bytes],
    on_content: Callable[[str, bytes], None],
    checksums_only: bool = False,
    gzip_library: GzipLibrary = zlib,
) -> SequenceVerifier:
    """Verify a tarball while it streams in: a server must be able to start from its files.

    `on_content(path, bytes)` gets the content of the files, in order. `checksums_only` is for files whose content was verified
    before: only their SHA-256 is compared. Raises DamagedData with the tarball's name and the offset of the first difference from
    the manifest. The decompressor gets only verified bytes, and `on_content` never gets more bytes than the manifest states.

    `gzip_library` is the decompressor. `FAST_ZLIB` wrote the tarball and needs half the time of `zlib`. But only `zlib` proves
    that `tar xzf` can extract the tarball too. Returns the facts about the files; `checksums_only` finds none.
    """
    verifier = SequenceVerifier(manifest.largest)
    for file, stream in iter_files(manifest, chunks, on_content, gzip_library):
        if checksums_only:
            while stream.read_piece(PIECE_BYTES):
                pass
        else:
            verifier.verify_file(stream, stream.path, file.size)
    if not checksums_only:
        _require_manifest_zxid_range(verifier, manifest, file_name_of(manifest))
    return verifier


def iter_files(
    manifest: Manifest, chunks: Iterator[bytes], on_content: Callable[[str, bytes], None], gzip_library: GzipLibrary = zlib
) -> Iterator[tuple[TarballFile, HashingReader]]:
    """Yield the files of a tarball in order, each as a stream. The caller must read each stream to its end before the next.

    Only the checksums are verified here. `on_content`, `gzip_library` and the errors are the same as in `verify_tarball`.
    """
    tarball_name = file_name_of(manifest)
    reader = GzipReader(tarball_name, iter_verified_pieces(manifest, tarball_name, chunks), gzip_library)
    for file in manifest.files:
        _require_matching_header(reader.read_exactly(TAR_BLOCK_BYTES), file, tarball_name)
        stream = HashingReader(reader.read, f"{tarball_name}: {file.path}", file.size, partial(on_content, file.path))
        yield file, stream
        if stream.sha256 != file.sha256:
            raise DamagedData(f"{tarball_name}: {file.path}: its SHA-256 is {stream.sha256}, in the manifest {file.sha256}")
        if any(reader.read_exactly(-file.size % TAR_BLOCK_BYTES)):
            raise DamagedData(f"{tarball_name}: {file.path}: bytes after its end")
    if any(reader.read_exactly(len(END_OF_TAR))) or reader.read(1):
        raise DamagedData(f"{tarball_name}: the tarball has more than the {len(manifest.files)} files of its manifest")
    reader.require_end_of_stream()


def file_name_of(manifest: Manifest) -> str:
    return f"{manifest.name}{TARBALL_SUFFIX}"


def _require_manifest_zxid_range(verifier: SequenceVerifier, manifest: Manifest, tarball_name: str) -> None:
    verifier.require_complete(tarball_name)
    if (verifier.snapshot_zxid, verifier.last_zxid) != (manifest.first, manifest.last):
        manifest_range = f"0x{manifest.first:x} to 0x{manifest.last:x}"
        raise DamagedData(
            f"{tarball_name} holds transactions 0x{verifier.snapshot_zxid:x} to 0x{verifier.last_zxid:x}, by"
            f" its manifest {manifest_range}"
        )


def _build_tar_header(path: str, size: int, mtime: float) -> bytes:
    header = tarfile.TarInfo(path)
    header.size = size
    header.mtime = int(mtime)
    header.mode = FILE_MODE
    return header.tobuf(tarfile.GNU_FORMAT)


def _require_matching_header(block: bytes, file: TarballFile, tarball_name: str) -> None:
    try:
        header = tarfile.TarInfo.frombuf(block, "utf-8", "surrogateescape")
    except tarfile.HeaderError as error:
        raise DamagedData(f"{tarball_name}: where {file.path} should begin: {error}") from error
    if header.type != tarfile.REGTYPE or header.linkname or (header.name, header.size) != (file.path, file.size):
        kind = "a link or a device" if header.type != tarfile.REGTYPE else f"{header.size} bytes"
        raise DamagedData(
            f"{tarball_name}: holds {header.name!r} ({kind}) where its manifest has {file.path} of {file.size} bytes"
        )
