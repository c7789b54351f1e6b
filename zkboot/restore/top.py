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
from zkboot.restore import coverage, moment
from zkboot.settings.keys import Settings
from zkboot.stream import search
from zkboot.stream.point_in_time import END, Moment, Point
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.file_formats.log_blocks import LogBlock
from zkboot.zookeeper.file_formats.transactions import CREATE, DELETE, SET_DATA
from zkboot.zookeeper.file_formats.znode_tree import SnapshotScanner
from zkboot.zookeeper.protocol import four_letter_words

MOST = 50_000  # for paths, and again for sessions
KEPT = 100_000
LARGE = 16 << 10  # such data is counted at the znode itself, and not at its parent
SPREAD = 2_654_435_761  # multiplying by it spreads the checksums of similar paths over 32 bits
IN_HEAP = 350  # besides the znode's path and data
RECENT = 3600.0  # before the last transaction, if the operator gives no --since
CONNECTION = re.compile(r"/(\S+:[0-9]+)\[[0-9]+\]\(.*?\bsid=(0x[0-9a-f]+)")  # in the answer to `cons`
EXPLAINS = 0.9  # a subtree is not listed if one of its children has this share of it


@dataclass(slots=True)
class Tally:
    """The counters for one path or one session."""

    seen: int = 0  # the znodes in the snapshot, and those created since
    deleted: int = 0
    size: int = 0  # bytes of paths and data
    writes: int = 0
    written: int = 0
    znodes_before: int = 0  # when the time window began
    size_before: int = 0

    @property
    def znodes(self) -> int:
        return self.seen - self.deleted

    def add(self, other: "Tally") -> None:
        for name in self.__slots__:
            setattr(self, name, getattr(self, name) + getattr(other, name))


class Line(NamedTuple):
    """A path or a session, with a number of znodes or writes, and their bytes."""

    name: str
    number: int
    size: int


class Top(NamedTuple):
    """The rankings that `zkboot top` prints. Growth and writes are those of a time window that ends with the last transaction."""

    end: Moment
    period: tuple[float, float] | None  # the times of the first and the last transaction in the window
    whole: Line
    largest: list[Line]
    growing: list[Line]
    paths: list[Line]
    sessions: list[Line]
    addresses: Mapping[str, str]  # of the sessions that are connected now


class Counts:
    """The tallies by path and by session. Call `load_snapshot` first, and then `count_transactions` for each later block."""

    def __init__(self) -> None:
        self.paths = defaultdict[bytes, Tally](Tally)  # the root's path is empty
        self.sessions = defaultdict[int, Tally](Tally)
        self._sizes: dict[bytes, int] = {}
        self._threshold = 1  # bytes

    def load(self, file: BinaryIO, name: str) -> None:
        paths = self.paths
        for path, size, _, _ in SnapshotScanner(file, name):
            tally = paths[path.rpartition(b"/")[0]]
            tally.seen += 1
            tally.size += len(path)
            if size > 0:
                self._resize(path, size)
            if len(paths) > MOST:
                self._fold()

    def follow(self, block: LogBlock) -> None:
        paths = self.paths
        sessions = self.sessions
        for session, kind, path, size, _, _ in block.iter_operations():
            length = len(path) + size if size > 0 else len(path)
            if kind == CREATE:
                tally = paths[path.rpartition(b"/")[0]]
                tally.seen += 1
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
            self._resize(path, size)
            tally.writes += 1
            tally.written += length
            session_tally = sessions[session]
            session_tally.writes += 1
            session_tally.written += length
        if len(paths) > MOST:
            self._fold()
        if len(sessions) > MOST:
            self.sessions = defaultdict(Tally, nlargest(MOST // 2, sessions.items(), key=lambda one: one[1].writes))

    def begin(self) -> None:
        """Begin the time window: reset the counts of writes, and remember the present sizes as the base for growth."""
        self.sessions.clear()
        for tally in self.paths.values():
            tally.writes = tally.written = 0
            tally.znodes_before = tally.znodes
            tally.size_before = tally.size

    def _resize(self, path: bytes, size: int) -> None:
        """Replace the znode's remembered data size by `size`, in the sample and in the tallies."""
        sizes = self._sizes
        threshold = self._threshold
        if path in sizes:
            former = sizes.pop(path)
            self._tally(path, former).size -= max(former, threshold)
        if size > 0 and _drawn(path, threshold) < size:
            sizes[path] = size
            self._tally(path, size).size += max(size, threshold)
            if len(sizes) > KEPT:
                self._thin_out()

    def _tally(self, path: bytes, size: int) -> Tally:
        return self.paths[path if size >= LARGE else path.rpartition(b"/")[0]]

    def _thin_out(self) -> None:
        """Double the threshold until a quarter of the sample is gone. The resulting change of a sum does not count as growth."""
        while len(self._sizes) > KEPT * 3 // 4:
            old_threshold = self._threshold
            self._threshold *= 2
            for path, size in [item for item in self._sizes.items() if item[1] < self._threshold]:
                stays = _drawn(path, self._threshold) < size
                if not stays:
                    del self._sizes[path]
                correction = (self._threshold if stays else 0) - max(size, old_threshold)
                tally = self._tally(path, size)
                tally.size += correction
                tally.size_before += correction

    def _fold(self) -> None:
        """Add the tallies of the lightest paths to their parents, until at most half of `MAX_TALLIES` remain."""
        paths = self.paths

        def weigh_path(path: bytes) -> int:
            tally = paths[path]
            return tally.seen + tally.writes + abs(tally.size) // IN_HEAP

        while len(paths) > MOST // 2:
            lightest_first = sorted(paths, key=weigh_path)
            for path in sorted(lightest_first[: -MOST // 4], reverse=True):  # children first
                if path:
                    paths[path.rpartition(b"/")[0]].add(paths.pop(path))

    def subtrees(self, measure: Callable[[Tally], tuple[int, int]], most: int) -> list[Line]:
        """Return the subtrees with the highest sums of `measure`, ranked by the heap that their znodes and bytes would take."""
        sums = {path: measure(tally) for path, tally in self.paths.items()}
        for path in self.paths:
            while (path := path.rpartition(b"/")[0]) not in sums:
                sums[path] = 0, 0
        for path in sorted(filter(None, sums), key=len, reverse=True):  # children first
            above = path.rpartition(b"/")[0]
            sums[above] = sums[above][0] + sums[path][0], sums[above][1] + sums[path][1]
        weights = {path: number * IN_HEAP + size for path, (number, size) in sums.items()}
        explained = set()
        for path in filter(None, weights):
            above = path.rpartition(b"/")[0]
            if weights[path] >= EXPLAINS * weights[above]:
                explained.add(above)
        listed = (path for path, weight in weights.items() if weight > 0 and path not in explained)
        return [Line(_name(path), *sums[path]) for path in nlargest(most, listed, key=weights.__getitem__)]


def _drawn(path: bytes, limit: int) -> int:
    """Return a number below `limit` that looks random, and is always the same for a path."""
    return (crc32(path) * SPREAD & 0xFFFFFFFF) * limit >> 32


def _name(path: bytes) -> str:
    return path.decode(errors="replace") or "/"


def read(repository: BackupRepository, settings: Settings, cluster_id: str, since: Point = END, most: int = 10) -> Top:
    """Return the rankings, each with at most `limit` rows. Raises ZkbootError.

    Without `since`, the time window is the last hour, as far as that hour follows the snapshot of the newest backup.
    """
    if since == END:
        end = search.find(repository, END, cluster_id, differed=True)
        since = Point(instant=(end.instant or end.entry.started_at) - RECENT)
    else:
        end = coverage.earliest(repository, cluster_id, since)
    counts = Counts()
    period = None
    for block in chain(moment.of_backup(repository, end.manifest, counts.load), end.stream.blocks(end.parts)):
        recent = block if period else _from(block, since)
        counts.follow(block.slice_by_zxid(0, recent.after_zxid))
        if recent.transaction_count:
            if period is None:
                counts.begin()
            window_start = period[0] if period else recent.timestamp_at(0)
            period = window_start, recent.timestamp_at(recent.transaction_count - 1)
            counts.follow(recent)
    if period is None:
        counts.begin()
    sessions = (Line(f"0x{session % (1 << 64):x}", one.writes, one.written) for session, one in counts.sessions.items())
    return Top(
        end,
        period,
        Line("/", sum(tally.znodes for tally in counts.paths.values()), sum(tally.size for tally in counts.paths.values())),
        counts.subtrees(lambda tally: (tally.znodes, tally.size), most),
        counts.subtrees(lambda tally: (tally.znodes - tally.znodes_before, tally.size - tally.size_before), most),
        counts.subtrees(lambda tally: (tally.writes, tally.written), most),
        nlargest(most, sessions, key=lambda line: line.number * IN_HEAP + line.size),
        addresses(settings),
    )


def _from(block: LogBlock, since: Point) -> LogBlock:
    earlier = bisect_left(
        range(block.transaction_count), True, key=lambda at: since.has_come(block.after_zxid + at + 1, block.timestamp_at(at))
    )
    return block.slice_by_zxid(block.after_zxid + earlier)


def addresses(settings: Settings) -> dict[str, str]:
    """Return the client address of each connected session; {} unless this machine is a member, which can reach the servers."""
    with suppress(OSError, UnknownFact):
        members = dynamic_config.read_committed(settings.node.conf_dir)
        servers = [(server.address, server.client_port) for server in members.servers] if members else []
        answers = four_letter_words.send_word(b"cons", servers, settings.timing.ask_timeout).values() if servers else ()
        return {session: address for answer in answers for address, session in CONNECTION.findall(answer or "")}
    return {}
