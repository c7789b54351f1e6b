"""`zkboot top`: ranks large and growing subtrees, and the paths and sessions that write most, from a backup and the stream.

Memory does not grow with the tree: znodes are counted at their parent, and if there are too many parents, the small parents are
counted at their own parents. So sums are right for large subtrees, and may be too low for small subtrees.

A change or a deletion in the log does not say how large the data was before. So the sizes of up to `MAX_SAMPLED_SIZES` znodes are
remembered. In a larger tree these sizes are a sample. Data of at least a threshold size is always in the sample. Smaller data is
in it with the probability size / threshold, drawn by its path, and counts as large as the threshold. So each sum is unbiased.
"""

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from heapq import nlargest
from itertools import chain
from typing import BinaryIO, NamedTuple
from zlib import crc32

from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact
from zkboot.history import past_znodes, stream_coverage
from zkboot.history.session_selection import format_session_id
from zkboot.settings.keys import Settings
from zkboot.settings.sizing import HEAP_BYTES_PER_ZNODE
from zkboot.stream import search
from zkboot.stream.point_in_time import LATEST, RestoreChain, RestorePoint
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.file_formats.log_blocks import LogBlock
from zkboot.zookeeper.file_formats.transactions import CREATE, DELETE, SET_DATA
from zkboot.zookeeper.file_formats.znode_tree import SnapshotScanner
from zkboot.zookeeper.protocol import four_letter_words

MAX_TALLIES = 50_000  # for paths, and again for sessions
MAX_SAMPLED_SIZES = 100_000
LARGE_DATA_BYTES = 16 << 10  # such data is counted at the znode itself, and not at its parent
HASH_MULTIPLIER = 2_654_435_761  # multiplying by it spreads the checksums of similar paths over 32 bits
DEFAULT_WINDOW_SECONDS = 3600.0  # before the last transaction, if the operator gives no --since
CONNECTION_PATTERN = re.compile(r"/(\S+:[0-9]+)\[[0-9]+\]\(.*?\bsid=(0x[0-9a-f]+)")  # in the answer to `cons`
DOMINANT_CHILD_SHARE = 0.9  # a subtree is not listed if one of its children has this share of it


@dataclass(slots=True)
class Tally:
    """The counters for one path or one session."""

    created: int = 0  # the znodes in the snapshot, and those created since
    deleted: int = 0
    size: int = 0  # bytes of paths and data
    writes: int = 0
    written_bytes: int = 0
    znodes_before: int = 0  # when the time window began
    size_before: int = 0

    @property
    def znodes(self) -> int:
        return self.created - self.deleted

    def add(self, other: "Tally") -> None:
        for name in self.__slots__:
            setattr(self, name, getattr(self, name) + getattr(other, name))


class UsageRow(NamedTuple):
    """A path or a session, with a number of znodes or writes, and their bytes."""

    name: str
    quantity: int
    size: int


class UsageReport(NamedTuple):
    """The rankings that `zkboot top` prints. Growth and writes are those of a time window that ends with the last transaction."""

    chain: RestoreChain
    period: tuple[float, float] | None  # the times of the first and the last transaction in the window
    total: UsageRow
    largest: list[UsageRow]
    growing: list[UsageRow]
    busiest_paths: list[UsageRow]
    busiest_sessions: list[UsageRow]
    session_addresses: Mapping[str, str]  # of the sessions that are connected now


class UsageCounter:
    """The tallies by path and by session. Call `load_snapshot` first, and then `count_transactions` for each later block."""

    def __init__(self) -> None:
        self.paths = defaultdict[bytes, Tally](Tally)  # the root's path is empty
        self.sessions = defaultdict[int, Tally](Tally)
        self._sampled_sizes: dict[bytes, int] = {}
        self._sample_threshold = 1  # bytes

    def load_snapshot(self, file: BinaryIO, name: str) -> None:
        paths = self.paths
        for path, size, _, _ in SnapshotScanner(file, name):
            tally = paths[path.rpartition(b"/")[0]]
            tally.created += 1
            tally.size += len(path)
            if size > 0:
                self._record_data_size(path, size)
            if len(paths) > MAX_TALLIES:
                self._fold_small_paths_into_parents()

    def count_transactions(self, block: LogBlock) -> None:
        paths = self.paths
        sessions = self.sessions
        for session, kind, path, size, _, _ in block.iter_operations():
            length = len(path) + size if size > 0 else len(path)
            if kind == CREATE:
                tally = paths[path.rpartition(b"/")[0]]
                tally.created += 1
                tally.size += len(path)
            elif kind == DELETE:
                tally = paths[path.rpartition(b"/")[0]]
                tally.deleted += 1
                tally.size -= len(path)
            elif kind == SET_DATA:
                path = path.rstrip(b"/")  # noqa: PLW2901 the tallies name the root by an empty path
                tally = paths[path]
            else:
                continue
            self._record_data_size(path, size)
            tally.writes += 1
            tally.written_bytes += length
            session_tally = sessions[session]
            session_tally.writes += 1
            session_tally.written_bytes += length
        if len(paths) > MAX_TALLIES:
            self._fold_small_paths_into_parents()
        if len(sessions) > MAX_TALLIES:
            self.sessions = defaultdict(Tally, nlargest(MAX_TALLIES // 2, sessions.items(), key=lambda item: item[1].writes))

    def start_window(self) -> None:
        """Begin the time window: reset the counts of writes, and remember the present sizes as the base for growth."""
        self.sessions.clear()
        for tally in self.paths.values():
            tally.writes = tally.written_bytes = 0
            tally.znodes_before = tally.znodes
            tally.size_before = tally.size

    def _record_data_size(self, path: bytes, size: int) -> None:
        """Replace the znode's remembered data size by `size`, in the sample and in the tallies."""
        sizes = self._sampled_sizes
        threshold = self._sample_threshold
        if path in sizes:
            previous_size = sizes.pop(path)
            self._get_tally_for_data(path, previous_size).size -= max(previous_size, threshold)
        if size > 0 and _hash_below(path, threshold) < size:
            sizes[path] = size
            self._get_tally_for_data(path, size).size += max(size, threshold)
            if len(sizes) > MAX_SAMPLED_SIZES:
                self._shrink_sample()

    def _get_tally_for_data(self, path: bytes, size: int) -> Tally:
        return self.paths[path if size >= LARGE_DATA_BYTES else path.rpartition(b"/")[0]]

    def _shrink_sample(self) -> None:
        """Double the threshold until a quarter of the sample is gone. The resulting change of a sum does not count as growth."""
        while len(self._sampled_sizes) > MAX_SAMPLED_SIZES * 3 // 4:
            old_threshold = self._sample_threshold
            self._sample_threshold *= 2
            for path, size in [item for item in self._sampled_sizes.items() if item[1] < self._sample_threshold]:
                stays = _hash_below(path, self._sample_threshold) < size
                if not stays:
                    del self._sampled_sizes[path]
                correction = (self._sample_threshold if stays else 0) - max(size, old_threshold)
                tally = self._get_tally_for_data(path, size)
                tally.size += correction
                tally.size_before += correction

    def _fold_small_paths_into_parents(self) -> None:
        """Add the tallies of the lightest paths to their parents, until at most half of `MAX_TALLIES` remain."""
        paths = self.paths

        def weigh_path(path: bytes) -> int:
            tally = paths[path]
            return tally.created + tally.writes + abs(tally.size) // HEAP_BYTES_PER_ZNODE

        while len(paths) > MAX_TALLIES // 2:
            lightest_first = sorted(paths, key=weigh_path)
            for path in sorted(lightest_first[: -MAX_TALLIES // 4], reverse=True):  # children first
                if path:
                    paths[path.rpartition(b"/")[0]].add(paths.pop(path))

    def rank_subtrees(self, measure: Callable[[Tally], tuple[int, int]], limit: int) -> list[UsageRow]:
        """Return the subtrees with the highest sums of `measure`, ranked by the heap that their znodes and bytes would take."""
        sums = {path: measure(tally) for path, tally in self.paths.items()}
        for path in self.paths:
            while (path := path.rpartition(b"/")[0]) not in sums:
                sums[path] = 0, 0
        for path in sorted(filter(None, sums), key=len, reverse=True):  # children first
            parent = path.rpartition(b"/")[0]
            sums[parent] = sums[parent][0] + sums[path][0], sums[parent][1] + sums[path][1]
        weights = {path: number * HEAP_BYTES_PER_ZNODE + size for path, (number, size) in sums.items()}
        dominated = set()
        for path in filter(None, weights):
            parent = path.rpartition(b"/")[0]
            if weights[path] >= DOMINANT_CHILD_SHARE * weights[parent]:
                dominated.add(parent)
        candidates = (path for path, weight in weights.items() if weight > 0 and path not in dominated)
        return [UsageRow(_decode_path(path), *sums[path]) for path in nlargest(limit, candidates, key=weights.__getitem__)]


def _hash_below(path: bytes, limit: int) -> int:
    """Return a number below `limit` that looks random, and is always the same for a path."""
    return (crc32(path) * HASH_MULTIPLIER & 0xFFFFFFFF) * limit >> 32


def _decode_path(path: bytes) -> str:
    return path.decode(errors="replace") or "/"


def build_usage_report(
    repository: BackupRepository, settings: Settings, cluster_id: str, since: RestorePoint = LATEST, limit: int = 10
) -> UsageReport:
    """Return the rankings, each with at most `limit` rows. Raises ZkbootError.

    Without `since`, the time window is the last hour, as far as that hour follows the snapshot of the newest backup.
    """
    return stream_coverage.read_around_damage(
        repository, lambda readable: _count_usage(readable, settings, cluster_id, since, limit)
    )


def _count_usage(
    repository: BackupRepository, settings: Settings, cluster_id: str, since: RestorePoint, limit: int
) -> UsageReport:
    if since == LATEST:
        restore_chain = search.find_restore_chain(repository, LATEST, cluster_id, allow_failed_drill=True)
        since = RestorePoint(timestamp=(restore_chain.last_timestamp or restore_chain.entry.started_at) - DEFAULT_WINDOW_SECONDS)
    else:
        restore_chain = stream_coverage.find_longest_chain(repository, cluster_id, since)
    counter = UsageCounter()
    period = None
    for block in chain(
        past_znodes.read_backup_blocks(repository, restore_chain.manifest, counter.load_snapshot),
        restore_chain.stream.read_blocks(restore_chain.spans),
    ):
        recent = block if period else _slice_block_since(block, since)
        counter.count_transactions(block.slice_by_zxid(0, recent.after_zxid))
        if recent.transaction_count:
            if period is None:
                counter.start_window()
            window_start = period[0] if period else recent.timestamp_at(0)
            period = window_start, recent.timestamp_at(recent.transaction_count - 1)
            counter.count_transactions(recent)
    if period is None:
        counter.start_window()
    sessions = (
        UsageRow(format_session_id(session), tally.writes, tally.written_bytes) for session, tally in counter.sessions.items()
    )
    return UsageReport(
        restore_chain,
        period,
        UsageRow("/", sum(tally.znodes for tally in counter.paths.values()), sum(tally.size for tally in counter.paths.values())),
        counter.rank_subtrees(lambda tally: (tally.znodes, tally.size), limit),
        counter.rank_subtrees(lambda tally: (tally.znodes - tally.znodes_before, tally.size - tally.size_before), limit),
        counter.rank_subtrees(lambda tally: (tally.writes, tally.written_bytes), limit),
        nlargest(limit, sessions, key=lambda line: line.quantity * HEAP_BYTES_PER_ZNODE + line.size),
        query_session_addresses(settings),
    )


def _slice_block_since(block: LogBlock, since: RestorePoint) -> LogBlock:
    earlier_count = bisect_left(
        range(block.transaction_count),
        True,
        key=lambda index: since.is_reached_at(block.after_zxid + index + 1, block.timestamp_at(index)),
    )
    return block.slice_by_zxid(block.after_zxid + earlier_count)


def query_session_addresses(settings: Settings) -> dict[str, str]:
    """Return the client address of each connected session; {} unless this machine is a member, which can reach the servers."""
    with suppress(OSError, UnknownFact):
        members = dynamic_config.read_committed(settings.node.conf_dir)
        servers = [(server.address, server.client_port) for server in members.servers] if members else []
        answers = four_letter_words.send_word(b"cons", servers, settings.timing.ask_timeout).values() if servers else ()
        return {session: address for answer in answers for address, session in CONNECTION_PATTERN.findall(answer or "")}
    return {}
