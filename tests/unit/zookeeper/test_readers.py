"""Readers of snapshots and logs take little memory for a wrong length, and work in proportion to the files for any tree."""

import io
import struct
import sys
import tracemalloc
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab.zk_data import LOG_HEADER, default_znodes, pack_log_entry, pack_string, pack_tree, pack_znode, write_snapshot
from zkboot.backup import file_selection
from zkboot.errors import DamagedData
from zkboot.history import tree_usage
from zkboot.subtree import diff
from zkboot.zookeeper.file_formats import data_files, log_blocks, snapshot_parser, txnlog, znode_tree

HEADER = struct.pack(">4siq", b"ZKSN", 2, -1)
WHOLE = HEADER + pack_tree(*default_znodes(b"data"))
PLACES = {
    "sessions": 16,
    "lists of ACLs": 32,
    "ACLs": 44,
    "scheme": WHOLE.index(b"world") - 4,
    "root's data": WHOLE.index(b"anyone") + 10,
    "path": WHOLE.index(b"/made") - 4,
    "data": WHOLE.index(b"/made") + 5,
}
READERS: dict[str, Callable[[Any], object]] = {
    "verify": lambda file: list(snapshot_parser.verify_and_yield_paths(file, "snapshot.5")),
    "walk": lambda file: list(znode_tree.read_snapshot_znodes(file, "snapshot.5", b"/other".__eq__)),
}


class Endless:
    """These bytes, and then zeros without an end."""

    def __init__(self, begin: bytes) -> None:
        self.begin, self.given = io.BytesIO(begin), 0

    def read(self, size: int) -> bytes:
        self.given += size
        return self.begin.read(size).ljust(size, b"\0")


def with_length(at: int, length: int) -> Endless:
    return Endless(WHOLE[:at] + struct.pack(">i", length) + WHOLE[at + 4 :])


@contextmanager
def little_memory() -> Iterator[None]:
    tracemalloc.start()
    try:
        yield
        assert tracemalloc.get_traced_memory()[1] < 8 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize("length", [snapshot_parser.MAX_LENGTH_BYTES + 1, -2])
@pytest.mark.parametrize("place", PLACES)
def test_an_impossible_length_is_refused_at_once(place: str, length: int, reader: str) -> None:
    file = with_length(PLACES[place], length)
    with pytest.raises(DamagedData, match=rf"snapshot.5, offset {PLACES[place]}: the length {length} is wrong"):
        READERS[reader](file)
    assert file.given == snapshot_parser.CHUNK_BYTES


@pytest.mark.parametrize("reader", READERS)
@pytest.mark.parametrize("place", ["path", "data"])
def test_a_flipped_bit_in_a_length_is_named_and_takes_no_memory(place: str, reader: str) -> None:
    at, length = PLACES[place], 1 << 26 | 4
    with (
        little_memory(),
        pytest.raises(DamagedData, match=rf"offset {at}: the length {length} is|length {length} at offset {at}"),
    ):
        READERS[reader](with_length(at, length))


def test_long_paths_and_long_data_are_read_whole(tmp_path: Path) -> None:
    path, data = "/" + "x" * 3_000_000, bytes(range(256)) * 20_000
    file = write_snapshot(
        tmp_path, 5, content=pack_tree(*default_znodes(b""), pack_znode(path, data), pack_znode(f"{path}/child", None))
    )
    assert data_files.verify_snapshot_file(str(file)).largest_data_bytes == len(data)
    found = dict(znode_tree.read_snapshot_znodes(io.BytesIO(file.read_bytes()), "", lambda name: name.startswith(b"/x")))
    assert [one.data_or_none for one in found.values()] == [data, None]


def test_a_flipped_bit_in_the_length_of_a_record_takes_no_memory(tmp_path: Path) -> None:
    second = bytearray(pack_log_entry(2))
    second[8] = 4
    with (log := tmp_path / "log.1").open("wb") as file:
        file.write(LOG_HEADER + pack_log_entry(1) + second + pack_log_entry(3))
        file.truncate(80 << 20)
    offset = len(LOG_HEADER + pack_log_entry(1))
    with little_memory(), log.open("rb") as file, pytest.raises(DamagedData, match=rf"log.1, offset {offset}: the length"):
        data_files.read_and_check_log_header(file, str(log))
        list(data_files.read_records(file, str(log), len(LOG_HEADER), data_files.MAX_LENGTH_BYTES))


def test_a_long_record_is_whole_unfinished_or_damaged(tmp_path: Path) -> None:
    log, long = tmp_path / "log.1", pack_log_entry(2, b"aB" * 20 + bytes([7]) * 2_000_000)
    for content, count in ((long, 2), (long[:-9], 1), (long[:-9] + bytes(100), 1)):
        log.write_bytes(LOG_HEADER + pack_log_entry(1) + content)
        assert len(list(txnlog.read_log(str(log), data_files.MAX_LENGTH_BYTES))) == count
    log.write_bytes(LOG_HEADER + pack_log_entry(1) + long[:-9] + b"x" + long[-8:])
    with pytest.raises(DamagedData, match="fails its checksum"):
        list(txnlog.read_log(str(log), data_files.MAX_LENGTH_BYTES))


def test_a_damaged_snapshot_is_read_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_snapshot(tmp_path, 5, content=pack_tree(*default_znodes(b""), pack_znode("/a/b")))
    read, verify = list[object](), data_files.verify_snapshot_stream
    monkeypatch.setattr(data_files, "verify_snapshot_stream", lambda *asked: read.append(asked) or verify(*asked))  # type: ignore[func-returns-value]
    with (
        pytest.raises(DamagedData, match="without its parent"),
        file_selection.open_consistent_files(file_selection.DataFolders(str(tmp_path), str(tmp_path), 99), -1),
    ):
        pass
    assert len(read) == 1


SHAPES: dict[str, Callable[[int], list[str]]] = {
    "deep": lambda count: ["/a" * depth for depth in range(1, count)],
    "wide": lambda count: [f"/n{number}" for number in range(count)],
    "many parents": lambda count: [f"/n{number}{below}" for number in range(count // 2) for below in ("", "/child")],
}


def read_all(paths: list[str]) -> None:
    """Each znode is ephemeral, and then its session ends without naming it, as in the logs of ZooKeeper 3.5."""
    content = HEADER + pack_tree(
        pack_znode(""), *(pack_znode(path, b"data", owner=100 + number) for number, path in enumerate(paths))
    )
    counts, subtree = tree_usage.UsageCounter(), znode_tree.Subtree("/")
    counts.load_snapshot(io.BytesIO(content), "")
    counts.rank_subtrees(lambda tally: (tally.znodes, tally.size), 10)
    subtree.load_snapshot(io.BytesIO(content), "")
    diff.plan_subtree_restore({}, subtree.znodes, delete_newer=True)
    for number in range(len(paths)):
        payload = struct.pack(">qiqqi", 100 + number, 1, number + 2, 0, data_files.CLOSE_SESSION)
        subtree.apply_transaction(data_files.LogEntry(number + 2, 0, 0, True, payload), "")
    assert list(subtree.znodes) == ["/"]


def lines_run(work: Callable[[], None]) -> int:
    done = SimpleNamespace(lines=0)

    def count(*_: object) -> Any:
        done.lines += 1
        return count

    former = sys.gettrace()
    sys.settrace(count)
    try:
        work()
    finally:
        sys.settrace(former)
    return int(done.lines)


@pytest.mark.parametrize("shape", SHAPES)
def test_twice_the_znodes_take_twice_the_work(shape: str) -> None:
    small, large = (lines_run(lambda count=count: read_all(SHAPES[shape](count))) for count in (200, 400))  # type: ignore[misc]
    assert large < 2.1 * small


def test_top_sees_znodes_that_grow_and_shrink_in_place(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also in a tree of which it remembers only a sample."""
    for kept, error in ((tree_usage.MAX_SAMPLED_SIZES, 0), (1000, 0.15)):
        monkeypatch.setattr(tree_usage, "MAX_SAMPLED_SIZES", kept)
        sizes = {"/cursors": (1, 1200), "/emptied": (900, 0), "/still": (500, 500)}
        paths = {parent: [f"{parent}/{number:04}" for number in range(2000)] for parent in sizes}
        below = (
            one
            for top_, (size, _) in sizes.items()
            for one in (pack_znode(top_), *(pack_znode(p, bytes(size)) for p in paths[top_]))
        )
        counts = tree_usage.UsageCounter()
        counts.load_snapshot(io.BytesIO(HEADER + pack_tree(pack_znode(""), *below)), "")
        counts.start_window()
        sets = [
            pack_string(path) + pack_string("x" * sizes[parent][1]) + bytes(4)
            for parent in ("/cursors", "/emptied")
            for path in paths[parent]
        ]
        counts.count_transactions(
            log_blocks.parse_blocks(b"".join(pack_log_entry(zxid, body, 5) for zxid, body in enumerate(sets, 2)), 0)[0][0]
        )
        for parent, (before, after) in sizes.items():
            tally = counts.paths[parent.encode()]
            assert tally.size == pytest.approx(2000 * (after + len(paths[parent][0])), rel=error)
            assert tally.size - tally.size_before == pytest.approx(2000 * (after - before), rel=error)
