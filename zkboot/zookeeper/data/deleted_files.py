"""Finds what was deleted from the folders of a running server, for example by a job that cleans up old files.

The server does not notice the loss: it serves from its memory, and writes into the log that it has open. The quick check of each
minute calls this module, so it imports nothing slow.
"""

import os
import re
from collections.abc import Iterable

from zkboot import files
from zkboot.settings.keys import Node

OPEN_LOG_PATTERN = re.compile(r".*/version-2/(log\.[0-9a-f]+)( \(deleted\))?")  # the target of a link in /proc/PID/fd


def list_missing_rewritable_files(node: Node) -> tuple[str, ...]:
    """Return the names of the missing files that zkboot can write again while the server runs. Raises OSError.

    The folder `version-2` counts too, because the server writes its epoch files there at each election.
    """
    folders = {"myid": node.data_dir, "zkboot.json": node.data_dir, "version-2": node.data_dir, "zoo.cfg": node.conf_dir}
    return tuple(name for name, folder in folders.items() if not files.exists(f"{folder}/{name}"))


def includes_deleted_log(open_paths: Iterable[str], log_dir: str) -> bool:
    """Whether one of the files that a server writes is a transaction log that its log folder lacks. Raises OSError."""
    return any(
        not files.exists(f"{log_dir}/version-2/{log[1]}") for path in open_paths if (log := OPEN_LOG_PATTERN.fullmatch(path))
    )


def read_log_change_times(log_dir: str) -> set[int]:
    """Return when each transaction log was last written, in nanoseconds since 1970. Raises OSError."""
    folder = f"{log_dir}/version-2"
    return {os.stat(f"{folder}/{name}").st_mtime_ns for name in files.list_folder(folder) if name.startswith("log.")}
