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
from zkboot.errors import EXIT_WAITING, ZkbootError
from zkboot.node_protocols import Clock

RETRY_INTERVAL_SECONDS = 0.2


class NodeLockBusy(ZkbootError):
    """Another zkboot holds the node's lock."""

    exit_code = EXIT_WAITING


@contextmanager
def hold_node_lock(state_dir: str, timeout_seconds: float, log: Callable[[str], None], clock: Clock) -> Iterator[None]:
    """Hold the node lock, after waiting at most `timeout_seconds` for it.

    Raises NodeLockBusy, which names the holder, after the timeout, and ZkbootError if the lock file cannot be opened.
    """
    descriptor = _open_lock_file(os.path.join(state_dir, "lock"))
    try:
        if not _try_lock(descriptor):
            _wait_for_lock(descriptor, os.path.join(state_dir, "next"), timeout_seconds, log, clock)
        with suppress(OSError):  # on a full disk, the only loss is that other processes cannot name the holder
            os.ftruncate(descriptor, 0)
            os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)
        yield
    finally:
        os.close(descriptor)


def is_lock_awaited(state_dir: str) -> bool:
    """Whether another zkboot waits for the lock."""
    with suppress(OSError):
        return files.is_locked(_file_or_parent_folder(os.path.join(state_dir, "next")))
    return False


def _wait_for_lock(descriptor: int, waiter_path: str, timeout_seconds: float, log: Callable[[str], None], clock: Clock) -> None:
    deadline = clock.monotonic() + timeout_seconds
    waiter_descriptor = _open_lock_file(waiter_path)
    try:
        while not _try_lock(descriptor):
            message = f"another zkboot (pid {_read_holder_pid(descriptor) or 'unknown'}) is running on this node"
            if clock.monotonic() >= deadline:
                raise NodeLockBusy(f"{message}; nothing was done")
            _try_lock(waiter_descriptor)  # if another command holds `next`, that is enough
            log(f"waiting: {message}")
            clock.sleep(RETRY_INTERVAL_SECONDS)
    finally:
        os.close(waiter_descriptor)


def _open_lock_file(path: str) -> int:
    try:
        os.makedirs(os.path.dirname(path), mode=0o700, exist_ok=True)
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        if error.errno == errno.EROFS:  # cycles must go on, to ask for a replacement; `flock` needs no write access
            with suppress(OSError):
                return os.open(_file_or_parent_folder(path), os.O_RDONLY | os.O_CLOEXEC)
        advice = "run zkboot as root, and put node.state_dir on a writable disk"
        raise ZkbootError(f"{path}: the node's lock cannot be opened: {error.strerror}", advice) from error


def _file_or_parent_folder(path: str) -> str:
    """Return the path if it exists, else its folder. On a read-only disk, the folder is locked instead of a missing file."""
    return path if os.path.exists(path) else os.path.dirname(path)


def _read_holder_pid(descriptor: int) -> str:
    with suppress(OSError):
        return os.pread(descriptor, 20, 0).decode().strip()
    return ""


def _try_lock(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
