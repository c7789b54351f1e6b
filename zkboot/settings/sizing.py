"""Calculates limits from the machine and the data: the heap, how long a follower may sync, and how often snapshots are taken."""

import math
import re
from collections.abc import Mapping

MIB = 1024 * 1024
MIN_HEAP_BYTES = 128 * MIB
MAX_HEAP_BYTES = 8192 * MIB
HEAP_STEP_BYTES = 64 * MIB
HEAP_BYTES_PER_ZNODE = 350  # besides the znode's path and data
# With a path of 50 characters, which a server does not report. A further session's watch on the same path takes about half.
HEAP_BYTES_PER_WATCH = 300
SERVER_BYTES_PER_HEAP_BYTE = 1.1  # a server that has used its whole heap; the garbage collector's tables grow with the heap
MIN_AVAILABLE_SHARE = 1 / 32  # of the memory; commands and drills leave it for zkboot's cycles and for the page cache

# For records that ZooKeeper itself writes: enough for the paths of a million ephemeral nodes.
INTERNAL_RECORD_HEADROOM_BYTES = 64 * MIB
MAX_JUTE_BUFFER_BYTES = 2**31 - 1  # ZooKeeper cannot read a longer record or buffer

INITIAL_HEAP_FLAG_PATTERN = re.compile(r"-(?:Xms|XX:InitialHeapSize=|XX:MinHeapSize=)([0-9]{1,20}[kKmMgGtT]?)")

BASE_INIT_LIMIT_TICKS = 10
MIN_SYNC_BYTES_PER_SECOND = 10 * MIB  # from the leader's tree to a snapshot on the follower's disk

DEFAULT_SNAP_COUNT = 100_000  # transactions
MAX_SNAP_COUNT = 1_000_000  # transactions
ZNODES_PER_TRANSACTION = 3  # with this ratio of znodes to snapCount, the log after a snapshot stays smaller than the snapshot
# A larger snapCount needs these properties too. They depend on each other, because ZooKeeper counts a log file's preallocated
# size: with its usual 64 MiB, every transaction would begin a new file.
LARGE_SNAP_COUNT_PROPERTIES: Mapping[str, int] = {
    "snapSizeLimitInKb": 192 * 1024,  # the most log between two snapshots, also if transactions are large
    # A server reads its newest log file from the beginning before each election. And a leader sends its whole tree to a
    # follower that is a little behind, if the missing transactions are in a large file.
    "txnLogSizeLimitInKb": 16 * 1024,
    "preAllocSize": 2 * 1024,
}


def compute_heap_size(memory_bytes: int) -> str:
    """Return the value of -Xmx for a machine's memory: half the memory, in steps of 64 MiB, from 128 MiB to 8 GiB.

    ZooKeeper holds the whole tree in the heap. The other half is for the JVM itself, for zkboot, and for the page cache that
    writes the logs. Above 8 GiB, a pause of the garbage collector can be nearly as long as a session's timeout: an operator with
    that much data sets the heap in the settings.
    """
    half = memory_bytes // 2 // HEAP_STEP_BYTES * HEAP_STEP_BYTES
    return f"{min(max(half, MIN_HEAP_BYTES), MAX_HEAP_BYTES) // MIB}m"


def estimate_used_heap_bytes(data_bytes: float, znode_count: float, watch_count: float) -> float:
    """Estimate the heap that a server needs for its tree and its watches. The JVM's own figure would count garbage too."""
    return data_bytes + HEAP_BYTES_PER_ZNODE * znode_count + HEAP_BYTES_PER_WATCH * watch_count


def compute_init_limit(snapshot_bytes: int, tick_time: int) -> int:
    """Return initLimit in ticks of `tick_time` ms: ZooKeeper's usual 10, plus the time to copy the snapshot at 10 MiB/s."""
    return BASE_INIT_LIMIT_TICKS + math.ceil(snapshot_bytes * 1000 / (MIN_SYNC_BYTES_PER_SECOND * tick_time))


def compute_snap_count(znode_count: int) -> int:
    """Return snapCount for a tree: a third of its znodes, in steps of ZooKeeper's default of 100,000, up to a million.

    A snapshot costs CPU time for each znode. With the default, a busy server with a large tree is always writing a snapshot.
    """
    third = znode_count // ZNODES_PER_TRANSACTION // DEFAULT_SNAP_COUNT * DEFAULT_SNAP_COUNT
    return min(max(third, DEFAULT_SNAP_COUNT), MAX_SNAP_COUNT)


def estimate_max_tree_bytes(configured_heap: str) -> int:
    """Return the upper bound for the size of a tree that this server has not received yet: the tree must fit into the heap.

    initLimit is calculated from this size. If initLimit is too small, a leader drops new servers while they write a large tree to
    their disks. A server that joined keeps its own limit when it later leads. If initLimit is too large, it costs time when a
    machine stops answering during an election or a sync: the other servers wait for that machine so long. zkboot shortens this
    wait, because it restarts a server that has not served for `timing.start_limit`.
    """
    return parse_jvm_size(configured_heap or compute_heap_size(read_total_memory_bytes()))


def compute_max_record_bytes(jute_maxbuffer: int) -> int:
    """Return the size of the longest record, and of the longest znode data, that a server with enough memory loads.

    Requests are limited to `jute_maxbuffer`. ZooKeeper itself writes longer records: the end of a session is one record with the
    paths of all its ephemeral nodes. If a server cannot read such a record, from its own disk or from its leader, the server
    exits at each start.
    """
    return min(jute_maxbuffer + max(INTERNAL_RECORD_HEADROOM_BYTES, jute_maxbuffer), MAX_JUTE_BUFFER_BYTES)


def compute_min_jute_maxbuffer(record_bytes: int) -> int:
    """Return the smallest `jute_maxbuffer` with which a server loads a record of `record_bytes`."""
    return max(min(record_bytes - INTERNAL_RECORD_HEADROOM_BYTES, math.ceil(record_bytes / 2)), 0)


def compute_jute_extrasize(jute_maxbuffer: int, heap_bytes: int) -> int:
    """Return ZooKeeper's `jute.maxbuffer.extrasize`: by how many bytes a record may be longer than a request.

    A connection announces how much it will send, and the server reserves that much memory, up to the sum of both limits. So a
    small heap gets a smaller value: an eighth of the heap is more than the longest record that a server with this heap could
    write. The value is never below ZooKeeper's own default, `jute_maxbuffer`.
    """
    return max(min(INTERNAL_RECORD_HEADROOM_BYTES, heap_bytes // 8), jute_maxbuffer)


def read_total_memory_bytes() -> int:
    """Return the machine's memory, from /proc/meminfo. Raises OSError."""
    return _read_meminfo_bytes("MemTotal")


def read_available_memory_bytes() -> int:
    """Return the memory that can be used without swapping, from /proc/meminfo. Raises OSError."""
    return _read_meminfo_bytes("MemAvailable")


def parse_jvm_size(size: str) -> int:
    """Return the number of bytes in a size that is written as in the JVM's options, such as "512m", "2g" or "1048576"."""
    if not size[-1].isalpha():
        return int(size)
    unit_bytes: int = 1024 ** (1 + "kmgt".index(size[-1].lower()))
    return int(size[:-1]) * unit_bytes


def is_initial_heap_above_max(flag: str, max_heap: str) -> bool:
    """Whether the JVM option `flag` asks for a larger initial heap than `max_heap`, with which the JVM does not start."""
    initial_heap = INITIAL_HEAP_FLAG_PATTERN.fullmatch(flag)
    return initial_heap is not None and parse_jvm_size(initial_heap[1]) > parse_jvm_size(max_heap)


def _read_meminfo_bytes(name: str) -> int:
    with open("/proc/meminfo", encoding="ascii") as file:
        line = next(line for line in file if line.startswith(f"{name}:"))
    return int(line.split()[1]) * 1024
