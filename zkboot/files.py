"""This module reads and writes small files. Writes are atomic, and an unreadable file is never taken for an absent file."""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import BinaryIO

from zkboot.errors import UnknownFact

PRIVATE_FILE_MODE = 0o600
PRIVATE_FOLDER_MODE = 0o700


@contextmanager
def os_errors_as_unknown_fact() -> Iterator[None]:
    """Turn an OSError into UnknownFact with the file's name: after such an error, it is unknown what the disk holds."""
    try:
        yield
    except OSError as error:
        raise UnknownFact(f"{error.filename or 'a file'}: {error.strerror or error}", "zkboot tries again") from error


def read_text(path: str) -> str | None:
    """Return the text of a small file, or None if there is no such file. Raises OSError.

    Links are not followed, for security: the server's user can write in the server's folders, and root reads them.
    """
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    except FileNotFoundError:
        return None
    with open(descriptor, encoding="utf-8", errors="replace") as file:
        return file.read()


def exists(path: str) -> bool:
    """Whether a file, folder or link exists at this path. Raises OSError if that is unknown; os.path.exists would say no."""
    try:
        os.lstat(path)
    except FileNotFoundError:
        return False
    return True


def is_locked(path: str, open_flags: int = 0) -> bool:
    """Whether a process holds a lock (`flock`) on this file or folder. `open_flags` are passed to `os.open`. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | open_flags)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    finally:
        os.close(descriptor)
    return False


def list_folder(folder: str) -> list[str]:
    """Return the sorted names in a folder, or an empty list if there is no such folder. Raises OSError."""
    try:
        return sorted(os.listdir(folder))
    except FileNotFoundError:
        return []


def free_bytes(folder: str) -> int:
    """Return the free bytes on the disk of this folder. Raises OSError."""
    stats = os.statvfs(folder)
    return stats.f_bavail * stats.f_frsize


def write_atomically(path: str, text: str) -> None:
    """Write a file so that even a power cut leaves either the old or the new content. Raises OSError.

    The file has the mode 0600 and the owner of its folder.
    """
    with replace_atomically(path, f"{path}.zkboot-new") as file:
        file.write(text.encode())


@contextmanager
def replace_atomically(path: str, temporary_path: str) -> Iterator[BinaryIO]:
    """Yield a new file at `temporary_path`, which replaces the file at `path` once it is completely written. Raises OSError."""
    remove_if_exists(temporary_path)
    try:
        with os.fdopen(create_private_file(temporary_path), "wb") as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        os.rename(temporary_path, path)
    except BaseException as error:
        remove_if_exists(temporary_path)
        if isinstance(error, OSError) and error.filename is None:
            error.filename = path  # the error of a failed write has no file name
        raise
    fsync_folder(os.path.dirname(path))


def create_private_file(path: str) -> int:
    """Create a file with the mode 0600 and the owner of its folder, and return a descriptor for writing. Raises OSError."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC, PRIVATE_FILE_MODE)
    _chown_like_folder(os.path.dirname(path), descriptor)
    return descriptor


def make_folder(path: str) -> None:
    """Create a folder and its missing parents, each with the mode 0700 and the owner of its parent. Raises OSError."""
    if os.path.isdir(path):
        return
    parent = os.path.dirname(path)
    make_folder(parent)
    os.mkdir(path, PRIVATE_FOLDER_MODE)
    _chown_like_folder(parent, path)
    fsync_folder(parent)


def remove_if_exists(path: str) -> None:
    """Remove a file if it exists. Raises OSError."""
    try:
        os.unlink(path)
    except FileNotFoundError:
        return


def rename_durably(old_path: str, new_path: str) -> None:
    """Rename a file or folder, so that the new name survives a power cut. Raises OSError."""
    os.rename(old_path, new_path)
    fsync_folder(os.path.dirname(new_path))
    fsync_folder(os.path.dirname(old_path))


def fsync_folder(path: str) -> None:
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _chown_like_folder(folder: str, file: int | str) -> None:
    """Give a file or folder the owner of `folder`.

    The server runs as its own user, and must be able to rewrite the files that zkboot, as root, creates in the server's folders.
    """
    if os.geteuid() == 0:
        owner = os.stat(folder)
        if isinstance(file, int):
            os.chown(file, owner.st_uid, owner.st_gid)
        else:
            os.chown(file, owner.st_uid, owner.st_gid, follow_symlinks=False)
