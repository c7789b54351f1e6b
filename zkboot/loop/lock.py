"""The node lock admits one cycle at a time on a node.

The lock is a `flock` on `<state_dir>/lock`. The kernel releases it when its holder ends, and close-on-exec keeps a started server
from inheriting it. A command that waits for the lock holds `<state_dir>/next` meanwhile. On an unhealthy node the timer's cycles
follow each other without a gap, so they check `next` and let an operator's command go first.
"""

import errno
import fcntl
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from zkboot import files
from zkboot.errors import WAITING, ZkbootError
from zkboot.node_protocols import Clock

PAUSE = 0.2


class Busy(ZkbootError):
    """Another zkboot holds the node's lock."""

    exit_code = WAITING


@contextmanager
def node_lock(state_dir: str, patience: float, say: Callable[[str], None], clock: Clock) -> Iterator[None]:
    """Hold the node lock, after waiting at most `timeout_seconds` for it.

    Raises NodeLockBusy, which names the holder, after the timeout, and ZkbootError if the lock file cannot be opened.
    """
    lock = _open(os.path.join(state_dir, "lock"))
    try:
        if not _taken(lock):
            _wait(lock, os.path.join(state_dir, "next"), patience, say, clock)
        with suppress(OSError):  # on a full disk, the only loss is that other processes cannot name the holder
            os.ftruncate(lock, 0)
            os.pwrite(lock, f"{os.getpid()}\n".encode(), 0)
        yield
    finally:
        os.close(lock)


def wanted(state_dir: str) -> bool:
    """Whether another zkboot waits for the lock."""
    with suppress(OSError):
        return files.is_locked(_or_folder(os.path.join(state_dir, "next")))
    return False


def _wait(lock: int, path: str, patience: float, say: Callable[[str], None], clock: Clock) -> None:
    deadline = clock.monotonic() + patience
    place = _open(path)
    try:
        while not _taken(lock):
            sentence = f"another zkboot (pid {_holder(lock) or 'unknown'}) is running on this node"
            if clock.monotonic() >= deadline:
                raise Busy(f"{sentence}; nothing was done")
            _taken(place)  # if another command holds `next`, that is enough
            say(f"waiting: {sentence}")
            clock.sleep(PAUSE)
    finally:
        os.close(place)


def _open(path: str) -> int:
    try:
        os.makedirs(os.path.dirname(path), mode=0o700, exist_ok=True)
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        if error.errno == errno.EROFS:  # cycles must go on, to ask for a replacement; `flock` needs no write access
            with suppress(OSError):
                return os.open(_or_folder(path), os.O_RDONLY | os.O_CLOEXEC)
        advice = "run zkboot as root, and put node.state_dir on a writable disk"
        raise ZkbootError(f"{path}: the node's lock cannot be opened: {error.strerror}", advice) from error


def _or_folder(path: str) -> str:
    """Return the path if it exists, else its folder. On a read-only disk, the folder is locked instead of a missing file."""
    return path if os.path.exists(path) else os.path.dirname(path)


def _holder(lock: int) -> str:
    with suppress(OSError):
        return os.pread(lock, 20, 0).decode().strip()
    return ""


def _taken(lock: int) -> bool:
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
