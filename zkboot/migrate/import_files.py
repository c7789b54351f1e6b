"""This module finds the snapshots and transaction logs in what an operator names: a data folder, a tar archive, or one file.

The named files are only read. A tar archive may come from anywhere, so nothing in it decides where a file is written: only files
with ZooKeeper's names are taken, without their folders. Exhibitor stores each log as a separate object, mostly compressed:
`exhibitor-<host>-<number>-<number>`. Such a log gets its name back from its first transaction.
"""

import glob
import gzip
import io
import os
import struct
import tarfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import BinaryIO, NamedTuple, cast

from zkboot import files
from zkboot.aws.session import get_object_or_none, get_shared_clients, translate_aws_errors
from zkboot.backup import progress
from zkboot.backup.manifest import PIECE_BYTES, is_data_file_path
from zkboot.errors import AccessDenied, DamagedData, NotEnoughDiskSpace, UsageError, ZkbootError
from zkboot.restore import datadir_export
from zkboot.restore.seed_files import DISK_HEADROOM_BYTES
from zkboot.settings.keys import Settings
from zkboot.settings.string_formats import BUCKET_NAME
from zkboot.text import format_size
from zkboot.zookeeper.data.folder_contents import CURRENT_EPOCH_FILE
from zkboot.zookeeper.file_formats import data_files, snappy, snapshot_parser, znode_tree

EXHIBITOR_LOG_PREFIX = "exhibitor-"
GZIP_MAGIC = b"\x1f\x8b"
# The key is a file's first bytes.
UNSUPPORTED_FORMATS_BY_MAGIC = {
    b"PK\x03\x04": "zip",
    b"BZh": "bzip2",
    b"\xfd7zXZ\x00": "xz",
    b"\x28\xb5\x2f\xfd": "zstd",
}
MAX_TAR_MEMBERS = 100_000
MAX_TAR_HEADER_BYTES = 4 << 20  # the most that tarfile may read at once; an archive's header can claim any size
FIRST_ZXID_STRUCT = struct.Struct(
    f">{data_files.LOG_HEADER_STRUCT.size + data_files.RECORD_HEADER_STRUCT.size + data_files.ZXID_OFFSET}xq"
)


class ImportFolders(NamedTuple):
    """The folders with the snapshots and with the logs to import.

    `is_single_snapshot` is True if the operator named one snapshot file, without logs.
    """

    snapshot_dir: str
    log_dir: str
    is_single_snapshot: bool = False

    @property
    def is_zkboot_export(self) -> bool:
        """Whether the folder has all the files of a `zkboot restore --to`, and no others."""
        return self.snapshot_dir == self.log_dir and datadir_export.is_unmodified_export(self.snapshot_dir)


def locate_or_extract_files(path: str, log_dir: str | None, work_dir: str) -> ImportFolders:
    """Find the files at `path`, and the logs in `log_dir` if the server had a dataLogDir. Archives are extracted into `work_dir`.

    Raises UsageError if there is no such path, ZkbootError if there is no data of ZooKeeper, DamagedData, NotEnoughDiskSpace,
    OSError.
    """
    missing = [name for name in (path, log_dir) if name is not None and not os.path.exists(name)]
    if missing:
        raise UsageError(f"there is no {missing[0]!r}: nothing was done")
    if log_dir is not None and not os.path.isdir(log_dir):
        raise UsageError(f"--data-log-dir {log_dir} is not a folder: nothing was done")
    if not os.path.isdir(path) and not os.path.isfile(path):  # reading a pipe could wait for ever, and goes only forward
        raise UsageError(f"{path} is a pipe or a device:", "write its content into a file, and name that one. Nothing was done")
    files.make_folder(work_dir)
    if os.path.isdir(path):
        folders = _correct_swapped_folders(
            ImportFolders(
                _resolve_version_2_dir(path), _extract_exhibitor_logs(_resolve_version_2_dir(log_dir or path), work_dir)
            )
        )
    elif log_dir is not None:
        raise ZkbootError(f"{path} is not a folder, so --data-log-dir has no use: nothing was done")
    else:
        folders = ImportFolders(work_dir, work_dir, is_single_snapshot=_extract_file(path, work_dir))
    logs = list_data_file_names(folders.log_dir, data_files.LOG_PREFIX)
    if not logs and not list_data_file_names(folders.snapshot_dir, data_files.SNAPSHOT_PREFIX):
        example = next((f"such as {os.path.dirname(name)}" for name in _find_nested_data_dirs(path)), "or a tarball of it")
        raise ZkbootError(f"{path} holds no snapshot and no transaction log of ZooKeeper:", f"name a server's dataDir, {example}")
    if not logs and log_dir is not None:
        raise ZkbootError(f"{log_dir} holds no transaction log, so nothing was done:", "name the server's dataLogDir")
    if not logs and not folders.is_single_snapshot and not folders.is_zkboot_export:
        raise ZkbootError(
            f"{path} holds snapshots but no transaction log, so the newest data would be missing: nothing was done. If the server"
            f" has a dataLogDir, add --data-log-dir FOLDER. To import one snapshot alone, name its file"
        )
    return folders


def download_from_s3(settings: Settings, url: str, folder: str) -> str:
    """Copy the object at an s3:// URL into `folder`, and return its path.

    Raises UsageError, UnknownFact, NotEnoughDiskSpace, OSError.
    """
    bucket, _, key = url.removeprefix("s3://").partition("/")
    name = os.path.basename(key)
    if not BUCKET_NAME.matches(bucket) or name in ("", ".", "..") or not name.isprintable():
        raise UsageError(f"{url!r} names no object", "write s3://BUCKET/KEY of a tarball or a snapshot")
    files.make_folder(folder)
    try:
        with translate_aws_errors("s3:GetObject", url):
            answer = get_object_or_none(get_shared_clients(settings.aws).get_client("s3"), bucket, key)
            if answer is None:
                raise UsageError(f"there is no {url!r}: nothing was done")
            with progress.show_progress_bar(f"downloading {name}", answer["ContentLength"]) as advance:
                target = _ExtractionFolder(url, folder, answer["Body"], advance)
                target.require_space(answer["ContentLength"])
                target.write_file(name, answer["Body"])
    except AccessDenied as error:
        readable_prefix = f"s3://{settings.backup.bucket}/{settings.backup.prefix}import/"
        raise AccessDenied(f"this node's role may not read {url}", f"copy the object to {readable_prefix}") from error
    return f"{folder}/{name}"


def _resolve_version_2_dir(path: str) -> str:
    """Return the folder with ZooKeeper's files. `path` is either a dataDir or that folder itself."""
    subfolder = f"{path.rstrip('/') or '/'}/version-2"
    return subfolder if os.path.isdir(subfolder) else path


def _correct_swapped_folders(folders: ImportFolders) -> ImportFolders:
    """Swap the folders if necessary: ZooKeeper 3.4.11 wrote snapshots into the dataLogDir, and logs into the dataDir."""
    is_swapped = list_data_file_names(folders.snapshot_dir, data_files.LOG_PREFIX) and not list_data_file_names(
        folders.snapshot_dir, data_files.SNAPSHOT_PREFIX
    )
    return (
        ImportFolders(folders.log_dir, folders.snapshot_dir)
        if is_swapped and not list_data_file_names(folders.log_dir, data_files.LOG_PREFIX)
        else folders
    )


def _find_nested_data_dirs(path: str) -> list[str]:
    """Return the folders named version-2 inside the subfolders of `path`, up to two levels down."""
    return sorted(name for depth in ("*", "*/*") for name in glob.glob(f"{glob.escape(path.rstrip('/'))}/{depth}/version-2"))


def list_data_file_names(folder: str, kind: str) -> list[str]:
    """Return the names of the snapshots or logs in a folder, without files such as `snapshot.5.tmp`."""
    return [
        name
        for name in files.list_folder(folder)
        if is_data_file_path(f"version-2/{name}") and data_files.zxid_from_file_name(name, kind) >= 0
    ]


def _extract_exhibitor_logs(source: str, folder: str) -> str:
    """Extract Exhibitor's logs from `source` into `folder`, if there are any. Return the folder that then has the logs."""
    exhibitor_logs = [name for name in files.list_folder(source) if name.startswith(EXHIBITOR_LOG_PREFIX)]
    for name in exhibitor_logs:
        _extract_file(f"{source}/{name}", folder)
    return folder if exhibitor_logs else source


# --- single files and archives


def _extract_file(path: str, folder: str) -> bool:
    """Write the snapshots and logs of a file into `folder`, and return whether the file is a single snapshot.

    The file is a snapshot, a log, or a tar of them, and may be compressed with gzip.
    """
    with (
        open(path, "rb") as file,
        progress.show_progress_bar(f"reading {os.path.basename(path)}", os.fstat(file.fileno()).st_size) as advance,
    ):
        magic = file.read(8)
        is_gzip = magic.startswith(GZIP_MAGIC)
        kind = next(
            (format_name for signature, format_name in UNSUPPORTED_FORMATS_BY_MAGIC.items() if magic.startswith(signature)), None
        )
        if kind:
            raise ZkbootError(f"{path} is packed with {kind}: unpack it yourself, and name the data folder. Nothing was done")
        file.seek(0)
        with _translate_extraction_errors(path):
            stream = cast(BinaryIO, gzip.GzipFile(fileobj=file)) if is_gzip else file
            head = stream.read(FIRST_ZXID_STRUCT.size)
            stream.seek(0)
            target = _ExtractionFolder(path, folder, file, advance)
            if head.startswith(data_files.LOG_MAGIC_AND_VERSION):
                zxid = FIRST_ZXID_STRUCT.unpack(head)[0] if len(head) == FIRST_ZXID_STRUCT.size else 0
                if zxid > 0:  # else the log has no transaction
                    target.require_space_for_stream(stream)
                    target.write_file(f"{data_files.LOG_PREFIX}.{zxid:x}", stream)
            elif head.startswith((snapshot_parser.MAGIC_AND_VERSION, snappy.MAGIC)):
                target.require_space_for_stream(stream, copies=3)  # a scratch server gets a copy, and writes a new snapshot
                target.write_file(_derive_snapshot_name(path, stream, head.startswith(snappy.MAGIC)), stream)
                return True
            else:
                _extract_tar(path, stream, target)
    return False


def _derive_snapshot_name(path: str, stream: BinaryIO, is_snappy: bool) -> str:
    """Return the name under which a server loads a single snapshot. Raises DamagedData.

    The file may have any name, like a snapshot from the AdminServer, or an invented zxid. So the zxid is taken from its content.
    """
    content = cast(BinaryIO, io.BufferedReader(snappy.SnappyReader(stream, path))) if is_snappy else stream
    zxid = znode_tree.find_highest_zxid_in_snapshot(content, path)
    stream.seek(0)
    return f"{data_files.SNAPSHOT_PREFIX}.{zxid:x}{'.snappy' if is_snappy else ''}"


def _extract_tar(path: str, stream: BinaryIO, target: "_ExtractionFolder") -> None:
    folders: dict[str, str] = {}  # the folder in the tar for each kind of file
    with tarfile.open(fileobj=cast(BinaryIO, _SizeLimitedReader(path, stream)), mode="r:") as tar:
        count = 0
        while (member := tar.next()) is not None:
            tar.members = []  # type: ignore[attr-defined]  # else tarfile remembers every member
            count += 1
            if count > MAX_TAR_MEMBERS:
                raise ZkbootError(f"{path} holds more than {MAX_TAR_MEMBERS} files: unpack it yourself, and name the data folder")
            folder, name = os.path.split(member.name)
            if (
                not (is_data_file_path(f"version-2/{name}") or name in (CURRENT_EPOCH_FILE, datadir_export.INVENTORY_FILE))
                or member.isdir()
            ):
                continue
            if not member.isreg():
                raise ZkbootError(
                    f"{path}: {member.name!r} is a link or a device, not a file: nothing was done. Make a tarball of the files"
                )
            if folders.setdefault(name.partition(".")[0], folder) != folder:
                raise ZkbootError(
                    f"{path} holds data of several servers, one of them in {folder!r}: nothing was done. Unpack it yourself, and"
                    " name one server's data folder"
                )
            content = tar.extractfile(member)
            assert content is not None  # a regular file has content
            target.require_space(member.size)
            target.write_file(name, cast(BinaryIO, content))


class _SizeLimitedReader:
    """A stream that refuses large reads, because tarfile reads a header into memory at any length that the archive claims."""

    def __init__(self, path: str, stream: BinaryIO) -> None:
        self._path = path
        self._stream = stream
        self.seek, self.tell = stream.seek, stream.tell

    def read(self, size: int) -> bytes:
        if size > MAX_TAR_HEADER_BYTES:
            raise DamagedData(f"{self._path}: not a valid tarball: one of its headers has {size} bytes")
        return self._stream.read(size)


class _ExtractionFolder:
    """The folder into which files are extracted, as long as its disk has room for them and for a server."""

    def __init__(self, path: str, folder: str, file: BinaryIO, advance: Callable[[int], None]) -> None:
        self._source_path = path
        self._folder = folder
        self._source_file = file  # the position in this file is the progress
        self._advance_progress = advance
        self._source_offset = 0

    def require_space(self, size: int) -> None:
        """Raise NotEnoughDiskSpace if a file of `size` bytes does not fit."""
        free = files.free_bytes(self._folder)
        if free < size + DISK_HEADROOM_BYTES:
            raise NotEnoughDiskSpace(
                f"{self._source_path} needs more room than {self._folder} has ({format_size(free)} free): nothing was done. Add"
                " --set node.state_dir=... with a folder on a larger disk"
            )

    def require_space_for_stream(self, content: BinaryIO, copies: int = 1) -> None:
        """Raise NotEnoughDiskSpace, before anything is written, if the content does not fit.

        Only reading tells its uncompressed size.
        """
        while content.read(PIECE_BYTES):
            self.require_space(copies * content.tell())
        content.seek(0)

    def write_file(self, name: str, content: BinaryIO) -> None:
        path = f"{self._folder}/{name}"
        if files.exists(path):
            raise ZkbootError(f"{name} is there twice: nothing was done. Name the files of one server, from one backup of it")
        with os.fdopen(files.create_private_file(path), "wb") as file:
            while piece := content.read(PIECE_BYTES):
                self.require_space(len(piece))
                file.write(piece)
                previous_offset = self._source_offset
                self._source_offset = self._source_file.tell()
                self._advance_progress(self._source_offset - previous_offset)


@contextmanager
def _translate_extraction_errors(path: str) -> Iterator[None]:
    """Turn the errors of tarfile, gzip and zlib into DamagedData."""
    try:
        yield
    except (tarfile.TarError, EOFError, gzip.BadGzipFile, zlib.error) as error:
        raise DamagedData(f"{path} is no complete tarball, snapshot or transaction log: {error}", "copy it again") from error
