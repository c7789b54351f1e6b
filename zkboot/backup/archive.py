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
from typing import NamedTuple

from zkboot.backup.compressed import FAST, GZIP, Checksums, Inflated, Inflater, verified
from zkboot.backup.manifest import ARCHIVE, PIECE, File, Manifest
from zkboot.backup.sequence import Sequence, Watched
from zkboot.backup.survey import Survey
from zkboot.errors import Damaged
from zkboot.zookeeper.file_formats.data_files import SnapshotInfo

# This is a level of ISA-L. For ZooKeeper's files, it is 3 times as fast as zlib's level 1, and its result is a tenth smaller.
# It is 8 times as fast as tar's level 6. Speed matters because a backup shares the machine with a server.
LEVEL = 2
BLOCK = tarfile.BLOCKSIZE
END = bytes(2 * BLOCK)
MODE = 0o600


class Written(NamedTuple):
    """The description of a tarball that was written. The fields become the manifest's fields of the same names.

    `size` (in bytes), `sha256` and `pieces` describe the compressed stream.
    """

    files: tuple[File, ...]
    first: int  # the snapshot's zxid
    last: int  # the zxid of the last transaction
    largest: int  # bytes: the longest payload of a record, or the longest data of a znode
    size: int
    sha256: str
    pieces: tuple[str, ...]


def nothing(count: int) -> None:
    """Do nothing: this is the progress callback for callers that show no progress."""


def write(
    survey: Survey, instant: float, largest: int, send: Callable[[bytes], None], moved: Callable[[int], None] = nothing
) -> Written:
    """Stream the files to `send` as a tarball, and verify exactly the bytes that are sent.

    `mtime` is the modification time of the files in the tar. `on_progress` is called with the number of bytes that were
    compressed since its last call. Raises Damaged if a file has changed since it was selected. Then the bytes that were sent are
    no backup.
    """
    checksums = Checksums()

    def pass_on(compressed: bytes) -> None:
        if compressed:
            checksums.add(compressed)
            send(compressed)

    compressor = FAST.compressobj(LEVEL, zlib.DEFLATED, GZIP)

    def pack(plain: bytes) -> None:
        pass_on(compressor.compress(plain))

    def pack_content(plain: bytes) -> None:
        pack(plain)
        moved(len(plain))

    sequence = Sequence(largest, survey.sequence.snapshot)
    files = []
    for part in survey.parts:
        pack(_header(part.path, part.size, instant))
        os.lseek(part.descriptor, 0, os.SEEK_SET)
        with io.FileIO(part.descriptor, closefd=False) as file:
            stream = Watched(file.read, part.path, part.size, pack_content)
            sequence.file(stream, part.path, part.size)
        pack(bytes(-part.size % BLOCK))
        files.append(File(part.path, part.size, stream.sha256))
    sequence.end(survey.parts[0].path)
    if sequence.last != survey.last:
        raise Damaged(f"{survey.parts[-1].path} ends with transaction 0x{sequence.last:x}, and ended with 0x{survey.last:x}")
    pack(END)
    pass_on(compressor.flush())
    return Written(tuple(files), sequence.first, sequence.last, sequence.longest, *checksums.end())


def check(
    manifest: Manifest,
    archive: Iterator[bytes],
    keep: Callable[[str, bytes], None],
    known: bool = False,
    library: Inflater = zlib,
) -> SnapshotInfo | None:
    """Verify a tarball while it streams in: a server must be able to start from its files.

    `on_content(path, bytes)` gets the content of the files, in order. `checksums_only` is for files whose content was verified
    before: only their SHA-256 is compared. Raises Damaged with the tarball's name and the offset of the first difference from the
    manifest. The decompressor gets only verified bytes, and `on_content` never gets more bytes than the manifest states.

    `gzip_library` is the decompressor. `FAST_ZLIB` wrote the tarball and needs half the time of `zlib`. But only `zlib` proves
    that `tar xzf` can extract the tarball too. Returns the facts about the snapshot, or None with `checksums_only`.
    """
    sequence = Sequence(manifest.largest)
    for file, stream in opened(manifest, archive, keep, library):
        if known:
            while stream.take(PIECE):
                pass
        else:
            sequence.file(stream, stream.path, file.size)
    if not known:
        _expect_all(sequence, manifest, name_of(manifest))
    return sequence.snapshot


def opened(
    manifest: Manifest, archive: Iterator[bytes], keep: Callable[[str, bytes], None], library: Inflater = zlib
) -> Iterator[tuple[File, Watched]]:
    """Yield the files of a tarball in order, each as a stream. The caller must read each stream to its end before the next.

    Only the checksums are verified here. `on_content`, `gzip_library` and the errors are the same as in `verify_tarball`.
    """
    name = name_of(manifest)
    plain = Inflated(name, verified(manifest, name, archive), library)
    for file in manifest.files:
        _expect_header(plain.exactly(BLOCK), file, name)
        stream = Watched(plain.read, f"{name}: {file.path}", file.size, lambda piece, path=file.path: keep(path, piece))  # type: ignore[misc]
        yield file, stream
        if stream.sha256 != file.sha256:
            raise Damaged(f"{name}: {file.path}: its SHA-256 is {stream.sha256}, in the manifest {file.sha256}")
        if any(plain.exactly(-file.size % BLOCK)):
            raise Damaged(f"{name}: {file.path}: bytes after its end")
    if any(plain.exactly(len(END))) or plain.read(1):
        raise Damaged(f"{name}: the archive has more than the {len(manifest.files)} files of its manifest")
    plain.expect_end()


def name_of(manifest: Manifest) -> str:
    return f"{manifest.name}{ARCHIVE}"


def _expect_all(sequence: Sequence, manifest: Manifest, name: str) -> None:
    sequence.end(name)
    if (sequence.first, sequence.last) != (manifest.first, manifest.last):
        said = f"0x{manifest.first:x} to 0x{manifest.last:x}"
        raise Damaged(f"{name} holds transactions 0x{sequence.first:x} to 0x{sequence.last:x}, by its manifest {said}")


def _header(path: str, size: int, instant: float) -> bytes:
    about = tarfile.TarInfo(path)
    about.size = size
    about.mtime = int(instant)
    about.mode = MODE
    return about.tobuf(tarfile.GNU_FORMAT)


def _expect_header(block: bytes, file: File, name: str) -> None:
    try:
        about = tarfile.TarInfo.frombuf(block, "utf-8", "surrogateescape")
    except tarfile.HeaderError as error:
        raise Damaged(f"{name}: where {file.path} should begin: {error}") from error
    if about.type != tarfile.REGTYPE or about.linkname or (about.name, about.size) != (file.path, file.size):
        kind = "a link or a device" if about.type != tarfile.REGTYPE else f"{about.size} bytes"
        raise Damaged(f"{name}: holds {about.name!r} ({kind}) where its manifest has {file.path} of {file.size} bytes")
