"""Finds that the server is near its limit of open files, and which address holds the most connections.

ZooKeeper does not count a connection that has sent nothing, and at the limit it answers no new connection. So the numbers come
from /proc (proc(5)). The quick check of each minute calls this module, so it imports slow modules only if there is a doubt.
"""

import os
import socket
import struct
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress

from zkboot import files
from zkboot.errors import ZkbootError
from zkboot.settings.keys import Settings
from zkboot.zookeeper.protocol.four_letter_words import metric_value

WARNING_SHARE = 0.8
OPEN_FILES_PAGE = "docs/troubleshooting.md#too-many-open-files"
TCP_STATE_LISTEN = "0A"  # in the column `st` of /proc/net/tcp


def describe_shortage(settings: Settings, mntr: Mapping[str, str]) -> str:
    """Return the warning, or "" if this node's server is not known to be near its limit.

    `mntr` has the server's own numbers, if it has answered. They save the search for its process.
    """
    count, limit = (metric_value(mntr, f"zk_{name}_file_descriptor_count") for name in ("open", "max"))
    if count is not None and limit is not None and 0 < count <= WARNING_SHARE * limit:
        return ""
    from zkboot.zookeeper.process import server_service

    with suppress(OSError, ZkbootError):
        if pid := server_service.from_settings(settings).pid():
            return describe_shortage_of_process(pid)
    return ""


def describe_shortage_of_process(pid: int) -> str:
    """Return the warning, or "" if the process is not near its limit. Raises OSError.

    For a process of another user, the caller needs CAP_SYS_PTRACE.
    """
    descriptors = os.listdir(f"/proc/{pid}/fd")
    limit = _read_limit(pid)
    if not limit or len(descriptors) <= WARNING_SHARE * limit:
        return ""
    targets = set()
    for descriptor in descriptors:
        with suppress(FileNotFoundError):  # the process has just closed the file
            targets.add(os.readlink(f"/proc/{pid}/fd/{descriptor}"))
    peers = Counter(address for name, address in _list_tcp_peers(pid) if name in targets)
    busiest = "".join(f"; the address with the most connections is {peer}, with {count}" for peer, count in peers.most_common(1))
    return (
        f"the server has {len(descriptors)} open files of at most {limit}, and accepts no new client at that limit{busiest};"
        f" see {OPEN_FILES_PAGE}"
    )


def _read_limit(pid: int) -> int:
    """Return the process's soft limit of open files, or 0 if the process has ended."""
    lines = (files.read_text(f"/proc/{pid}/limits") or "").splitlines()
    return next((int(line.split()[3]) for line in lines if line.startswith("Max open files")), 0)


def _list_tcp_peers(pid: int) -> Iterator[tuple[str, str]]:
    """Yield each connection in the process's network: the socket's name as in /proc/PID/fd, and the other end's address."""
    for table, family in (("tcp", socket.AF_INET), ("tcp6", socket.AF_INET6)):
        for line in (files.read_text(f"/proc/{pid}/net/{table}") or "").splitlines()[1:]:
            _, _, remote, state, _, _, _, _, _, inode, *_ = line.split()
            if state != TCP_STATE_LISTEN:
                # The kernel prints each 32 bits of the address as a number in the machine's byte order.
                words = struct.iter_unpack(">I", bytes.fromhex(remote.partition(":")[0]))
                packed = b"".join(struct.pack("=I", word) for (word,) in words)
                yield f"socket:[{inode}]", socket.inet_ntop(family, packed).removeprefix("::ffff:")
