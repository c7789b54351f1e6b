"""`zkboot history` finds the whole of a recursive delete, says who deleted a znode, and offers only commands that work."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.lab.servers import IDENTITY
from tests.lab.stream import STREAMS_PREFIX, MemoryBucket, back_up_data_dir, make_repository
from tests.lab.zk_data import write_snapshot
from tests.unit import jute
from tests.unit.jute import Transaction, create, delete
from zkboot.cli import history_output
from zkboot.cli.command_hints import NO_REWRITING, HintRewriter
from zkboot.history import reader
from zkboot.stream import lineage_markers, segments
from zkboot.zookeeper.file_formats.transactions import DELETE_CONTAINER

BACKED_UP = (1 << 32) + 4
FIRST, REST = delete("/shop/a"), [delete("/shop/b"), delete("/shop/c"), delete("/shop")]
# Each transaction takes a second.
MINUTE = [jute.set_data("/shopping", b"")] * 60
History = Callable[..., str]


@pytest.fixture
def history(tmp_path: Path) -> History:
    """A function that returns the output of `history /shop`, after transactions that follow a backup with three children."""
    bucket = MemoryBucket()
    write_snapshot(tmp_path / "version-2", BACKED_UP - 4)
    jute.write_log(tmp_path / "version-2", BACKED_UP - 3, *map(create, ("/shop", "/shop/a", "/shop/b", "/shop/c")))
    back_up_data_dir(bucket, tmp_path)

    def read(*logged: Transaction, below: bool = False, hints: HintRewriter = NO_REWRITING, first: int = BACKED_UP + 1) -> str:
        key = segments.build_segment_key(STREAMS_PREFIX, IDENTITY, BACKED_UP, first + len(logged) - 1, 1)
        bucket.put(key, segments.encode_segment(jute.pack_log_entries(first, logged)))
        found = reader.read_znode_history(make_repository(bucket), IDENTITY.cluster_id, "/shop", below)
        return history_output.format_history(found, below, hints)

    return read


def by(session: int, *logged: Transaction) -> list[Transaction]:
    return [transaction._replace(session=session) for transaction in logged]


EXPIRY = delete("/shop")._replace(kind=DELETE_CONTAINER, session=0)
LOCK = by(3, create("/shop/lock", ephemeral=True), delete("/shop/lock"))
QUEUE = [*by(3, create("/shop/job")), *by(4, delete("/shop/job"))] * 5
STEPS = [FIRST, *REST]
# Each story has the sessions of its rows. The queue's worker has the session 4.
RECURSIVE_DELETES = {
    "one session": (STEPS, ["0x7"]),
    "a second attempt": (
        [FIRST, *REST[:2], *by(3, create("/shop/new")), *MINUTE * 5, *by(8, delete("/shop/new"), REST[2])],
        ["0x7", "0x8"],
    ),
    "a shell loop": (
        [one for session, step in enumerate(STEPS, 7) for one in (jute.open_session(session), *by(session, step))],
        ["0x7-0xa:delete"],
    ),
    "two workers": ([FIRST, *by(8, REST[0]), REST[1], *by(8, REST[2])], ["0x7", "0x8"]),
    "a pause": ([FIRST, *MINUTE[:30], *REST], ["0x7"]),
    "beside a lock": ([*LOCK, FIRST, *LOCK, *REST], ["0x7"]),
    "beside a queue": ([FIRST, *QUEUE[:2], *REST], ["0x7", "0x4"]),
    "after a session's end": ([LOCK[0], jute.close_session(3, "/shop/lock"), *STEPS], ["0x7"]),
    "a child returns": ([FIRST, *by(3, create("/shop/a")), *by(8, *STEPS)], ["0x7", "0x8"]),
    "the parent returns": ([*STEPS, *by(3, jute.create_container("/shop", 2))], ["0x7"]),
    "the parent returns and expires": ([*STEPS, *by(3, jute.create_container("/shop", 2)), EXPIRY], ["0x7"]),
    "the server ends it": ([FIRST, *REST[:2], *MINUTE, EXPIRY], ["0x7"]),
}


@pytest.mark.parametrize("below", [False, True])
@pytest.mark.parametrize("story", RECURSIVE_DELETES)
def test_the_first_row_begins_with_the_first_deletion(history: History, story: str, below: bool) -> None:
    logged, sessions = RECURSIVE_DELETES[story]
    text = history(*logged, below=below)
    commands = re.findall(r"To take that back: .* --before (\w+) --session (\S+)", text)
    assert [session for _, session in commands] == sessions and int(commands[0][0], 16) == BACKED_UP + 1 + logged.index(FIRST)
    assert ("zkboot restore" in text.splitlines()[-1]) is (len(sessions) == 1) and "--below" not in text


def test_without_below_only_the_deletions_of_descendants_are_rows(history: History) -> None:
    assert history(*by(3, jute.set_data("/shop/b", b"new")), *STEPS).count("--session") == 1


def test_without_below_a_row_counts_what_its_command_takes_back_below_the_znode(history: History) -> None:
    own, earlier, between, later = (jute.set_data(f"/shop{name}", b"new") for name in ("", "/a", "/b", "/c"))
    text = history(earlier, own, between, *by(3, later), own, later)
    assert re.findall(r"session 0x\w \(.*\) (.*), within", text) == ["overwrote 2 znodes in /shop"]
    assert re.findall(r"--before (\w+) --session 0x7 --until 0x100000009", text) == ["0x100000006", "0x100000009"]


def test_a_znode_that_has_expired_gets_the_restore_of_its_subtree(history: History) -> None:
    assert "zkboot restore --path /shop --before 0x100000006\n" in history(jute.set_data("/shop", b"new"), EXPIRY)


def test_the_version_before_a_recursive_delete_is_that_before_its_first_step(tmp_path: Path) -> None:
    bucket = MemoryBucket()
    write_snapshot(tmp_path / "version-2", BACKED_UP - 4)
    jute.write_log(tmp_path / "version-2", BACKED_UP - 3, *map(create, ("/shop", "/shop/a", "/shop/b", "/shop/c")))
    back_up_data_dir(bucket, tmp_path)
    key = segments.build_segment_key(STREAMS_PREFIX, IDENTITY, BACKED_UP, BACKED_UP + 4, 1)
    bucket.put(key, segments.encode_segment(jute.pack_log_entries(BACKED_UP + 1, STEPS)))
    found = reader.read_znode_history(make_repository(bucket), IDENTITY.cluster_id, "/shop", False)
    assert found.former_versions == [("/shop", BACKED_UP + 1)]


@pytest.mark.parametrize(
    ("change", "hints", "ending"),
    [
        (jute.set_data("/shop", b"new"), HintRewriter("orders"), "--session 0x7 --until 0x100000005 --cluster orders"),
        (jute.close_session(3, "/shop"), HintRewriter(), "show /shop --before 0x100000005"),
        (jute.set_data("/shop", b"new"), HintRewriter(location_flags=(("--of", "other"),)), "0x100000005 --of other"),
        (jute.set_data("/shop", b"new"), HintRewriter("orders", copies=True), "--cluster orders --copies"),
    ],
    ids=["overwritten", "ephemeral", "another cluster", "the copy bucket"],
)
def test_a_restore_is_offered_only_if_it_brings_that_version_back(
    history: History, change: Transaction, hints: HintRewriter, ending: str
) -> None:
    assert history(change, hints=hints).endswith(ending)


@pytest.mark.parametrize("change", [jute.set_data("/shop/lock", b"new"), delete("/shop/lock")], ids=["changed", "released"])
def test_an_ephemeral_znode_is_only_shown(history: History, change: Transaction) -> None:
    assert history(LOCK[0], *by(3, change), below=True).endswith("zkboot show /shop/lock --before 0x100000006")


def test_a_znode_in_the_place_of_an_ephemeral_one_is_restored(history: History) -> None:
    text = history(*LOCK, create("/shop/lock"), delete("/shop/lock"), below=True)
    assert text.endswith("zkboot restore --path /shop/lock --before 0x100000008 --session 0x7 --until 0x100000008")


def test_nothing_is_offered_for_a_znode_that_one_transaction_has_created_and_deleted(history: History) -> None:
    assert "--before" not in history(jute.multi(create("/shop/new"), delete("/shop/new")), below=True)


def test_no_version_is_offered_from_before_the_transaction_that_created_the_znode(history: History) -> None:
    text = history(jute.multi(create("/shop/new"), jute.set_data("/shop/new", b"new")), below=True)
    (offer,) = (line for line in text.splitlines() if "--before" in line)
    assert "this deletes it" in offer


def test_the_version_before_the_first_write_of_a_new_leader_is_offered(history: History) -> None:
    text = history(jute.set_data("/shop", b"new"), first=0x200000001)
    assert text.endswith("zkboot restore --path /shop --before 0x200000001 --session 0x7 --until 0x200000001")


@pytest.mark.parametrize(
    ("deletion", "words"),
    [
        (EXPIRY, "by the server itself: an empty container"),
        (jute.close_session(3, "/shop"), "by the server itself: the session 0x3 had ended"),
        (*by(0, jute.multi(delete("/shop"))), "by zkboot"),
    ],
)
def test_a_deletion_without_a_request_is_not_blamed_on_a_client(history: History, deletion: Transaction, words: str) -> None:
    text = history(deletion)
    assert words in text and "audit" not in text


def test_the_children_that_raise_a_counter_are_left_out(history: History) -> None:
    counting = jute.multi(create("/shop/zkboot-1f"), *[create("/shop/zkboot-0a"), delete("/shop/zkboot-0a")] * 3)
    text = history(counting, below=True)
    assert "zkboot-0a" not in text and "zkboot-1f" in text


def read_history_with_gaps(folder: Path, logged: list[Transaction], lost: set[int], backup_sizes: tuple[int, ...]) -> str:
    """Return the output of `history /shop`. The stream lacks the `lost` positions, and each backup has so many transactions."""
    bucket = MemoryBucket()
    start = 1 << 32
    write_snapshot(folder / "version-2", start)
    for size in backup_sizes:
        jute.write_log(folder / "version-2", start + 1, *logged[:size])
        back_up_data_dir(bucket, folder)
    for position, entry in enumerate(jute.pack_log_entries(start + 1, logged)):
        if position not in lost:
            key = segments.build_segment_key(STREAMS_PREFIX, IDENTITY, start + position, start + position + 1, 1)
            bucket.put(key, segments.encode_segment([entry]))
    found = reader.read_znode_history(make_repository(bucket), IDENTITY.cluster_id, "/shop", False)
    return history_output.format_history(found, below=False)


CREATE, CHANGE, DELETE, OTHER = create("/shop"), jute.set_data("/shop", b"new"), delete("/shop"), jute.set_data("/", b"")


@pytest.mark.parametrize(
    ("logged", "lost", "backup_sizes"),
    [
        pytest.param([OTHER, OTHER, OTHER, CREATE, DELETE, OTHER], {2, 4}, (1, 5), id="created between two gaps"),
        pytest.param([CREATE, OTHER, OTHER, CHANGE, DELETE, OTHER], {2, 4}, (1, 5), id="changed between two gaps"),
        pytest.param([CREATE, OTHER, CHANGE, CHANGE, OTHER], {2, 3}, (1, 4), id="changed twice in a gap"),
        pytest.param([CREATE, OTHER, CHANGE, OTHER, DELETE], {2}, (1,), id="deleted after a gap"),
        pytest.param([CREATE, CHANGE, OTHER], set(), (2,), id="changed before the first backup"),
    ],
)
def test_no_command_is_offered_for_a_version_that_no_backup_leads_to(
    tmp_path: Path, logged: list[Transaction], lost: set[int], backup_sizes: tuple[int, ...]
) -> None:
    text = read_history_with_gaps(tmp_path, logged, lost, backup_sizes)
    assert "No readable backup leads to /shop as it was" in text and "--before" not in text


@pytest.mark.parametrize(
    ("logged", "lost", "backup_sizes", "zxid"),
    [
        pytest.param([CREATE, CHANGE, DELETE, OTHER], {2}, (1, 3), "0x100000003", id="deleted in the first gap"),
        pytest.param([CREATE, OTHER, CHANGE, OTHER, DELETE], {2}, (1, 3), "0x100000005", id="a backup has closed the gap"),
    ],
)
def test_a_version_beside_a_gap_is_offered_if_a_backup_leads_to_it(
    tmp_path: Path, logged: list[Transaction], lost: set[int], backup_sizes: tuple[int, ...], zxid: str
) -> None:
    assert f"zkboot restore --path /shop --before {zxid}" in read_history_with_gaps(tmp_path, logged, lost, backup_sizes)


def test_a_row_before_a_gap_has_a_command_although_a_row_after_it_has_none(tmp_path: Path) -> None:
    text = read_history_with_gaps(tmp_path, [CREATE, CHANGE, OTHER, OTHER, CHANGE], {2}, (1,))
    assert re.findall(r"--before (\w+)", text) == ["0x100000002"] and "No readable backup leads to" in text


def test_no_command_leads_to_the_data_that_an_import_has_replaced(tmp_path: Path) -> None:
    """The replaced data ends right before the zxid with which the other ensemble changed its own /shop."""
    bucket, start = MemoryBucket(), 1 << 32
    write_snapshot(tmp_path / "version-2", start)
    for generation, logged in enumerate(([CREATE, OTHER], [OTHER, CREATE, CHANGE]), 1):
        jute.write_log(tmp_path / "version-2", start + 1, *logged)
        back_up_data_dir(bucket, tmp_path, IDENTITY._replace(generation=generation))
    imported = lineage_markers.LineageMarker(generation=2, zxid=start + 3)
    bucket.put(lineage_markers.build_marker_key(STREAMS_PREFIX, IDENTITY.cluster_id, imported), b"")
    found = reader.read_znode_history(make_repository(bucket), IDENTITY.cluster_id, "/shop", False)
    text = history_output.format_history(found, below=False)
    assert "No readable backup leads to /shop as it was" in text and "--before" not in text
