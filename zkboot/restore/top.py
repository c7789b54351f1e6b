"""`zkboot top`: which subtrees are large or grow, and which paths and sessions write most, from a backup and the stream.

Memory does not grow with the tree: znodes are counted by their parent, and if there are too many parents, the small ones are
counted with the znode above them. So sums are right for large subtrees, and may be too low for small ones.

A change or a deletion does not tell how large the data was. So the sizes of up to `KEPT` znodes are remembered. In a larger tree
these are a sample: data from a threshold on is always in it. Smaller data is in it with the chance size / threshold, drawn by its
path, and counts as large as the threshold. So each sum is right on average.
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

from zkboot.backup.repository import Repository
from zkboot.errors import UnknownFact
from zkboot.restore import moment
from zkboot.restore.moment import END, Moment, Point
from zkboot.settings.keys import Settings
from zkboot.zookeeper import configuration, fourletter
from zkboot.zookeeper.blocks import Block
from zkboot.zookeeper.transactions import CREATE, DELETE, SET_DATA
from zkboot.zookeeper.znodes import Walk

MOST = 50_000  # paths, and sessions, that are counted apart
KEPT = 100_000  # sizes of znodes that are remembered
LARGE = 16 << 10  # bytes: such data is counted at the znode itself, and not at its parent
SPREAD = 2_654_435_761  # multiplying by it spreads the checksums of similar paths over 32 bits
IN_HEAP = 350  # bytes that a server needs for a znode, beside its path and data
RECENT = 3600.0  # seconds before the last transaction, if the operator names no beginning
CONNECTION = re.compile(r"/(\S+:[0-9]+)\[[0-9]+\]\(.*?\bsid=(0x[0-9a-f]+)")  # in the answer to `cons`
EXPLAINS = 0.9  # a subtree is not listed if one of its children has this share of it


@dataclass(slots=True)
class Tally:
    """What is counted at one path."""

    seen: int = 0  # znodes that were there or were created
    deleted: int = 0
    size: int = 0  # bytes of paths and data
    writes: int = 0
    written: int = 0  # bytes
    znodes_before: int = 0  # when the recent time began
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
    end: Moment
    period: tuple[float, float] | None  # the times of the first and the last recent transaction
    whole: Line
    largest: list[Line]
    growing: list[Line]
    paths: list[Line]
    sessions: list[Line]
    addresses: Mapping[str, str]  # of the sessions that are connected now


class Counts:
    """First `load` a snapshot, then `follow` the transactions after it."""

    def __init__(self) -> None:
        self.paths = defaultdict[bytes, Tally](Tally)  # the root's path is empty
        self.sessions = defaultdict[int, Tally](Tally)
        self._sizes: dict[bytes, int] = {}  # the sample
        self._threshold = 1  # bytes

    def load(self, file: BinaryIO, name: str) -> None:
        paths = self.paths
        for path, size, _, _ in Walk(file, name):
            tally = paths[path.rpartition(b"/")[0]]
            tally.seen += 1
            tally.size += len(path)
            if size > 0:
                self._resize(path, size)
            if len(paths) > MOST:
                self._fold()

    def follow(self, block: Block) -> None:
        paths, sessions = self.paths, self.sessions
        for session, kind, path, size, _, _ in block.steps():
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
                tally = paths[path := path.rstrip(b"/")]
            else:
                continue
            self._resize(path, size)
            tally.writes += 1
            tally.written += length
            tally = sessions[session]
            tally.writes += 1
            tally.written += length
        if len(paths) > MOST:
            self._fold()
        if len(sessions) > MOST:
            self.sessions = defaultdict(Tally, nlargest(MOST // 2, sessions.items(), key=lambda one: one[1].writes))

    def begin(self) -> None:
        """The recent time begins."""
        self.sessions.clear()
        for tally in self.paths.values():
            tally.writes, tally.written, tally.znodes_before, tally.size_before = 0, 0, tally.znodes, tally.size

    def _resize(self, path: bytes, size: int) -> None:
        """The znode's data has this size now."""
        sizes, threshold = self._sizes, self._threshold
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
        """Double the threshold until a quarter of the sample is gone. What this does to a sum is no growth."""
        while len(self._sizes) > KEPT * 3 // 4:
            former, self._threshold = self._threshold, 2 * self._threshold
            for path, size in [one for one in self._sizes.items() if one[1] < self._threshold]:
                stays = _drawn(path, self._threshold) < size
                if not stays:
                    del self._sizes[path]
                tally, more = self._tally(path, size), self._threshold * stays - max(size, former)
                tally.size += more
                tally.size_before += more

    def _fold(self) -> None:
        paths = self.paths
        while len(paths) > MOST // 2:
            light = sorted(paths, key=lambda path: (one := paths[path]).seen + one.writes + abs(one.size) // IN_HEAP)
            for path in sorted(light[: -MOST // 4], reverse=True):  # children first
                if path:
                    paths[path.rpartition(b"/")[0]].add(paths.pop(path))

    def subtrees(self, measure: Callable[[Tally], tuple[int, int]], most: int) -> list[Line]:
        """The subtrees with the highest sums, by the heap that they take."""
        sums = {path: measure(tally) for path, tally in self.paths.items()}
        for path in self.paths:
            while (path := path.rpartition(b"/")[0]) not in sums:
                sums[path] = 0, 0
        for path in sorted(filter(None, sums), key=len, reverse=True):  # children first
            above = path.rpartition(b"/")[0]
            sums[above] = sums[above][0] + sums[path][0], sums[above][1] + sums[path][1]
        weights = {path: number * IN_HEAP + size for path, (number, size) in sums.items()}
        explained = {above for path in weights if path and weights[path] >= EXPLAINS * weights[above := path.rpartition(b"/")[0]]}
        listed = (path for path, weight in weights.items() if weight > 0 and path not in explained)
        return [Line(_name(path), *sums[path]) for path in nlargest(most, listed, key=weights.__getitem__)]


def _drawn(path: bytes, limit: int) -> int:
    """A number below `limit` that looks random, and is always the same for a path."""
    return (crc32(path) * SPREAD & 0xFFFFFFFF) * limit >> 32


def _name(path: bytes) -> str:
    return path.decode(errors="replace") or "/"


def read(repository: Repository, settings: Settings, cluster_id: str, since: Point = END, most: int = 10) -> Top:
    """Without `since`, the last hour is recent, as far as it follows the newest backup's snapshot. Raises ZkbootError."""
    if since == END:
        end = moment.find(repository, END, cluster_id, differed=True)
        since = Point(instant=(end.instant or end.entry.began) - RECENT)
    else:
        end = moment.earliest(repository, cluster_id, since)
    counts, period = Counts(), None
    for block in chain(moment.of_backup(repository, end.manifest, counts.load), end.stream.blocks(end.parts)):
        recent = block if period else _from(block, since)
        counts.follow(block.between(0, recent.after))
        if recent.transactions:
            if period is None:
                counts.begin()
            period = period[0] if period else recent.instant(0), recent.instant(recent.transactions - 1)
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


def _from(block: Block, since: Point) -> Block:
    earlier = bisect_left(range(block.transactions), True, key=lambda at: since.has_come(block.after + at + 1, block.instant(at)))
    return block.between(block.after + earlier)


def addresses(settings: Settings) -> dict[str, str]:
    """The address of each connected session. Only a member knows the servers, and reaches them."""
    with suppress(OSError, UnknownFact):
        members = configuration.committed(settings.node.conf_dir)
        servers = [(server.address, server.client_port) for server in members.servers] if members else []
        answers = fourletter.send_word(b"cons", servers, settings.timing.ask_timeout).values() if servers else ()
        return {session: address for answer in answers for address, session in CONNECTION.findall(answer or "")}
    return {}
