"""This module extracts the snapshots and transaction logs of an import from a tar archive, or from one file.

A tar archive may come from anywhere, so nothing in it decides where a file is written: only files with ZooKeeper's names are
taken, without their folders.

ZooKeeper purges nothing by default, and pads each log to 64 MiB. So only the files that a purge would keep are extracted, and
their zeros take no room.
"""

import gzip
import io
import os
import re
import struct
import tarfile
import zlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import BinaryIO, NamedTuple, cast

from zkboot import files
from zkboot.backup import progress
from zkboot.backup.file_selection import logs_replayed_after
from zkboot.backup.manifest import PIECE_BYTES, is_data_file_path
from zkboot.errors import DamagedData, NotEnoughDiskSpace, ZkbootError
from zkboot.restore import datadir_export
from zkboot.restore.seed_files import DISK_HEADROOM_BYTES
from zkboot.text import format_size
from zkboot.zookeeper.data.folder_contents import CURRENT_EPOCH_FILE
from zkboot.zookeeper.file_formats import data_files, snappy, snapshot_parser, znode_tree

EXHIBITOR_LOG_PREFIX = "exhibitor-"
STORED_LOG_PATTERN = re.compile(rf"{EXHIBITOR_LOG_PREFIX}.*-\d+-\d+|log\.[0-9a-f]+\.(bz2|xz|zst|zip)")
GZIP_MAGIC = b"\x1f\x8b"
# The key is a file's first bytes.
UNSUPPORTED_FORMATS_BY_MAGIC = {
    b"PK\x03\x04": "zip",
    b"BZh": "bzip2",
    b"\xfd7zXZ\x00": "xz",
    b"\x28\xb5\x2f\xfd": "zstd",
}
USED_SNAPSHOTS = 3  # as many as ZooKeeper's own purge keeps: the newest may be damaged
SEAL_END = b"\x00\x00\x00\x01/"  # the last bytes of a finished snapshot without compression
# A member that runs the command for an operator's machine accepts neither a folder nor --set.
REPACK_ADVICE = "unpack it yourself, and pack one server's data folder version-2 with `tar czhf`. On an instance, name the folder"
FOLLOW_LINKS_ADVICE = "pack with `tar czhf`, which follows links"
LARGER_DISK_ADVICE = (
    "run the command on an instance, without --cluster, and add --set node.state_dir=FOLDER with a folder on a larger disk"
)
HEAD_BYTES = 4096  # enough for the first transaction of a log, also with gzip
MAX_TAR_MEMBERS = 100_000
MAX_TAR_HEADER_BYTES = 4 << 20  # the most that tarfile may read at once; an archive's header can claim any size
FIRST_ZXID_STRUCT = struct.Struct(
    f">{data_files.LOG_HEADER_STRUCT.size + data_files.RECORD_HEADER_STRUCT.size + data_files.ZXID_OFFSET}xq"
)


class ExtractionResult(NamedTuple):
    is_single_snapshot: bool
    unused_logs: tuple[str, ...]  # the archive's logs in other folders, or with other names


def extract_file(path: str, file: BinaryIO, folder: str) -> ExtractionResult:
    """Write the snapshots and logs of a file into `folder`.

    The file is a snapshot, a log, or a tar of them, and may be compressed with gzip.
    """
    size = file.seek(0, os.SEEK_END)
    file.seek(0)
    with open_content(path, file) as (stream, head):
        is_snapshot = head.startswith((snapshot_parser.MAGIC_AND_VERSION, snappy.MAGIC))
        selection = None
        if not is_snapshot and not head.startswith(data_files.LOG_MAGIC_AND_VERSION):
            with _show_position(f"listing {os.path.basename(path)}", file, size) as show_progress:
                selection = _select_tar_members(path, _list_tar_files(path, stream, show_progress))
        with _show_position(f"reading {os.path.basename(path)}", file, size) as show_progress:
            target = _ExtractionFolder(path, folder, show_progress)
            if selection is not None:
                _extract_tar(path, stream, selection.names_by_source, target)
            elif is_snapshot:
                target.require_space_for_stream(stream, copies=3)  # a scratch server gets a copy, and writes a new snapshot
                target.write_file(_derive_snapshot_name(path, stream, head.startswith(snappy.MAGIC)), stream)
            elif log_name := derive_log_name(head):
                target.require_space_for_stream(stream)
                target.write_file(log_name, stream)
    return ExtractionResult(is_snapshot, selection.unused_logs if selection else ())


def copy_log(path: str, folder: str) -> str:
    """Copy a log into `folder`, and return the path of the copy. Raises NotEnoughDiskSpace, OSError."""
    with open(path, "rb") as file:
        _ExtractionFolder(path, folder, lambda: None).write_file(os.path.basename(path), file)
    return f"{folder}/{os.path.basename(path)}"


def select_used_files(names: Iterable[str], finished_snapshots: Iterable[str]) -> set[str]:
    """Return the names without the snapshots and logs that a purge would delete."""
    zxids = sorted({data_files.zxid_from_file_name(name, data_files.SNAPSHOT_PREFIX) for name in finished_snapshots})
    oldest_zxid = min(zxids[-USED_SNAPSHOTS:], default=0)
    used = set()
    logs = []
    for name in names:
        if (log_zxid := data_files.zxid_from_file_name(name, data_files.LOG_PREFIX)) >= 0:
            logs.append(data_files.DataFile(log_zxid, name))
        elif not 0 <= data_files.zxid_from_file_name(name, data_files.SNAPSHOT_PREFIX) < oldest_zxid:
            used.add(name)
    return used | {log.path for log in logs_replayed_after(oldest_zxid, logs)}


def looks_like_log(name: str, file: BinaryIO) -> bool:
    """Whether the file begins with a transaction, with or without gzip. Otherwise its name decides."""
    head = file.read(HEAD_BYTES)
    if head.startswith(GZIP_MAGIC):
        with suppress(zlib.error):
            head = zlib.decompressobj(wbits=zlib.MAX_WBITS + 16).decompress(head, HEAD_BYTES)
    if head.startswith(data_files.LOG_MAGIC_AND_VERSION):
        return bool(derive_log_name(head[: FIRST_ZXID_STRUCT.size]))
    return bool(STORED_LOG_PATTERN.fullmatch(name))


@contextmanager
def open_content(path: str, file: BinaryIO) -> Iterator[tuple[BinaryIO, bytes]]:
    """Yield the content of a file that may be compressed with gzip, and the first bytes of that content."""
    magic = file.read(8)
    if kind := next((name for signature, name in UNSUPPORTED_FORMATS_BY_MAGIC.items() if magic.startswith(signature)), None):
        raise ZkbootError(f"{path} is packed with {kind}: nothing was done", REPACK_ADVICE)
    file.seek(0)
    with _translate_extraction_errors(path):
        stream = cast(BinaryIO, gzip.GzipFile(fileobj=file, mode="rb")) if magic.startswith(GZIP_MAGIC) else file
        head = stream.read(FIRST_ZXID_STRUCT.size)
        stream.seek(0)
        yield stream, head


@contextmanager
def _show_position(label: str, file: BinaryIO, size: int) -> Iterator[Callable[[], None]]:
    """Yield a function that moves a progress bar to the position in the file."""
    shown = 0

    def show() -> None:
        nonlocal shown
        position = max(file.tell(), shown)
        advance(position - shown)
        shown = position

    with progress.show_progress_bar(label, size) as advance:
        yield show


def derive_log_name(head: bytes) -> str:
    """Return the name of the log that begins with these bytes, or "" if they show no transaction."""
    is_log = head.startswith(data_files.LOG_MAGIC_AND_VERSION) and len(head) == FIRST_ZXID_STRUCT.size
    zxid = FIRST_ZXID_STRUCT.unpack(head)[0] if is_log else 0
    return f"{data_files.LOG_PREFIX}.{zxid:x}" if zxid > 0 else ""


def _derive_snapshot_name(path: str, stream: BinaryIO, is_snappy: bool) -> str:
    """Return the name under which a server loads a single snapshot. Raises DamagedData.

    The file may have any name, like a snapshot from the AdminServer, or an invented zxid. So the zxid is taken from its content.
    """
    content = cast(BinaryIO, io.BufferedReader(snappy.SnappyReader(stream, path))) if is_snappy else stream
    zxid = znode_tree.find_highest_zxid_in_snapshot(content, path)
    stream.seek(0)
    return f"{data_files.SNAPSHOT_PREFIX}.{zxid:x}{'.snappy' if is_snappy else ''}"


class _TarFile(NamedTuple):
    """A file in a tar. tar stores the content once: each further mention of the same file is a hard link to `source`."""

    folder: str
    name: str
    source: str
    is_log: bool  # by its content
    is_finished_snapshot: bool


class _TarSelection(NamedTuple):
    names_by_source: dict[str, str]  # the name to extract, by the member that has the content
    unused_logs: tuple[str, ...]


def _is_extracted_name(name: str) -> bool:
    return is_data_file_path(f"version-2/{name}") or name in (CURRENT_EPOCH_FILE, datadir_export.INVENTORY_FILE)


def _list_tar_files(path: str, stream: BinaryIO, show_progress: Callable[[], None]) -> list[_TarFile]:
    """Return the files with ZooKeeper's names, and all logs. A tar has no index and no order, so all of it is read."""
    found: dict[str, _TarFile] = {}
    for tar, member in _iter_tar_members(path, stream):
        folder, name = os.path.split(member.name)
        if member.isreg():
            content = cast(BinaryIO, tar.extractfile(member))
            is_log, is_finished = False, False
            if not name.startswith(data_files.SNAPSHOT_PREFIX):
                is_log = looks_like_log(name, content)
            elif _is_extracted_name(name) and member.size > len(SEAL_END):
                content.seek(member.size - len(SEAL_END))
                is_finished = name.endswith((".gz", ".snappy")) or content.read(len(SEAL_END)) == SEAL_END
            if is_log or _is_extracted_name(name):
                found[member.name] = _TarFile(folder, name, member.name, is_log, is_finished)
        elif member.islnk() and member.linkname in found:
            found[member.name] = found[member.linkname]._replace(folder=folder, name=name)
        elif _is_extracted_name(name) and not member.isdir():
            raise ZkbootError(f"{path}: {member.name!r} is a link or a device, not a file: nothing was done", FOLLOW_LINKS_ADVICE)
        show_progress()
    return list(found.values())


def _select_tar_members(path: str, tar_files: Collection[_TarFile]) -> _TarSelection:
    """Take each kind of file from one folder. Raises ZkbootError if that folder is not clear."""
    files_by_kind: dict[str, list[_TarFile]] = {}
    for file in (file for file in tar_files if _is_extracted_name(file.name)):
        files_by_kind.setdefault(file.name.partition(".")[0], []).append(file)
    snapshot_folders = {file.folder for file in files_by_kind.get(data_files.SNAPSHOT_PREFIX, ())}
    chosen: list[_TarFile] = []
    for kind, of_kind in files_by_kind.items():
        # A server reads no copy such as version-2.old. With a dataLogDir, it reads no log that was left in its dataDir.
        read = [file for file in of_kind if os.path.basename(file.folder) == "version-2"]
        apart = [file for file in read if kind == data_files.LOG_PREFIX and file.folder not in snapshot_folders]
        first, *others = apart or read or of_kind
        chosen += [file for file in (first, *others) if file.folder == first.folder]
        sources = {file.source for file in chosen}
        if other := next((file for file in others if file.source not in sources), None):
            raise ZkbootError(
                f"{path} holds data of several servers, in {first.folder!r} and {other.folder!r}: nothing was done", REPACK_ADVICE
            )
    used = select_used_files([file.name for file in chosen], [file.name for file in chosen if file.is_finished_snapshot])
    sources = {file.source for file in chosen}
    return _TarSelection(
        {file.source: file.name for file in chosen if file.name in used},
        tuple(sorted(os.path.join(file.folder, file.name) for file in tar_files if file.is_log and file.source not in sources)),
    )


def _extract_tar(path: str, stream: BinaryIO, names_by_source: Mapping[str, str], target: "_ExtractionFolder") -> None:
    for tar, member in _iter_tar_members(path, stream):
        if member.isreg() and (name := names_by_source.get(member.name)):
            if not name.startswith(data_files.LOG_PREFIX):  # the size of a log includes its zeros
                target.require_space(member.size)
            target.write_file(name, cast(BinaryIO, tar.extractfile(member)))
        target.show_progress()


def _iter_tar_members(path: str, stream: BinaryIO) -> Iterator[tuple[tarfile.TarFile, tarfile.TarInfo]]:
    stream.seek(0)
    with tarfile.open(fileobj=cast(BinaryIO, _SizeLimitedReader(path, stream)), mode="r:") as tar:
        count = 0
        while (member := tar.next()) is not None:
            tar.members = []  # type: ignore[attr-defined]  # else tarfile remembers every member
            count += 1
            if count > MAX_TAR_MEMBERS:
                raise ZkbootError(
                    f"{path} holds more than {MAX_TAR_MEMBERS} files: nothing was done",
                    f"pack only the {USED_SNAPSHOTS} newest snapshots, and the logs from the last one before them on",
                )
            yield tar, member


class _SizeLimitedReader:
    """A stream that refuses large reads, because tarfile reads a header into memory at any length that the archive claims."""

    def __init__(self, path: str, stream: BinaryIO) -> None:
        self._path = path
        self._stream = stream
        self.seek, self.seekable, self.tell = stream.seek, stream.seekable, stream.tell

    def read(self, size: int) -> bytes:
        if size > MAX_TAR_HEADER_BYTES:
            raise DamagedData(f"{self._path}: not a valid tarball: one of its headers has {size} bytes")
        return self._stream.read(size)


class _ExtractionFolder:
    """The folder into which files are extracted, as long as its disk has room for them and for a server."""

    def __init__(self, path: str, folder: str, show_progress: Callable[[], None]) -> None:
        self._source_path = path
        self._folder = folder
        self.show_progress = show_progress

    def require_space(self, size: int) -> None:
        """Raise NotEnoughDiskSpace if a file of `size` bytes does not fit."""
        free = files.free_bytes(self._folder)
        if free < size + DISK_HEADROOM_BYTES:
            raise NotEnoughDiskSpace(
                f"{self._source_path} needs more room than {self._folder} has ({format_size(free)} free): nothing was done",
                LARGER_DISK_ADVICE,
            )

    def require_space_for_stream(self, content: BinaryIO, copies: int = 1) -> None:
        """Raise NotEnoughDiskSpace, before anything is written, if the content does not fit.

        Only reading tells its uncompressed size.
        """
        size = 0
        while piece := content.read(PIECE_BYTES):
            size += len(piece) if copies > 1 else len(_strip_final_zeros(piece))  # the copies of a server have no holes
            self.require_space(copies * size)
        content.seek(0)

    def write_file(self, name: str, content: BinaryIO) -> None:
        path = f"{self._folder}/{name}"
        if files.exists(path):
            raise ZkbootError(f"{name} is there twice: nothing was done. Name the files of one server, from one backup of it")
        with os.fdopen(files.create_private_file(path), "wb") as file:
            while piece := content.read(PIECE_BYTES):
                data = _strip_final_zeros(piece)
                self.require_space(len(data))
                file.write(data)
                file.seek(len(piece) - len(data), os.SEEK_CUR)  # a hole reads as zeros, and takes no room
                self.show_progress()
            file.truncate()


def _strip_final_zeros(piece: bytes) -> bytes:
    return b"" if piece == bytes(len(piece)) else piece.rstrip(b"\0")  # the comparison is much faster than rstrip


@contextmanager
def _translate_extraction_errors(path: str) -> Iterator[None]:
    """Turn the errors of tarfile, gzip and zlib into DamagedData."""
    try:
        yield
    except (tarfile.TarError, EOFError, gzip.BadGzipFile, zlib.error) as error:
        raise DamagedData(f"{path} is no complete tarball, snapshot or transaction log: {error}", "copy it again") from error
