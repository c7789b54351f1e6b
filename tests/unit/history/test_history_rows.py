"""`zkboot history` ends with a row for each writer. A row's command takes back all of that writer's changes, and no others."""

import json
import re
import tracemalloc
from collections.abc import Callable, Sequence
from pathlib import Path
from unittest.mock import create_autospec

import pytest

from tests.lab.servers import IDENTITY
from tests.lab.stream import STREAMS_PREFIX, MemoryBucket, back_up_data_dir, make_repository
from tests.lab.zk_data import write_snapshot
from tests.unit import jute
from tests.unit.jute import Transaction, close_session, create, delete, open_session
from zkboot.cli.history_output import format_history, format_history_json
from zkboot.history.reader import read_znode_history
from zkboot.history.session_runs import cut_into_runs
from zkboot.history.session_selection import parse_selection
from zkboot.history.znode_events import ZnodeEvent
from zkboot.history.znode_history import ZnodeHistory
from zkboot.stream import search, segments
from zkboot.stream.point_in_time import LATEST, RestorePoint
from zkboot.stream.replay import Stream
from zkboot.zookeeper.file_formats.transactions import DELETE, DELETE_CONTAINER, SET_ACL, SET_DATA

START = 1 << 32
CHILDREN = [f"/topics/t{number}" for number in range(5)]
BACKED_UP = [create("/topics"), *map(create, CHILDREN), create("/topics/idle")]
APPLICATION, SCRIPT = 3, 7
SECOND = [jute.error_transaction()]  # each transaction takes a second
HOUR = SECOND * 3600
DELETING = "Only if what it created should not exist, this deletes it"
Change = Callable[[str], Transaction]


def overwrite(path: str) -> Transaction:
    return jute.set_data(path, b"wrong")


def set_acl(path: str) -> Transaction:
    return Transaction(SET_ACL, jute.pack_string(path) + jute.ACLS + jute.INT.pack(1))


def by(session: int, *logged: Transaction) -> list[Transaction]:
    return [transaction._replace(session=session) for transaction in logged]


def job(session: int, *logged: Transaction, closes: bool = True) -> list[Transaction]:
    return [open_session(session), *by(session, *logged), *[close_session(session)] * closes]


def loop(*steps: Sequence[Transaction], closes: bool = True, first_session: int = 100) -> list[Transaction]:
    return [one for session, step in enumerate(steps, first_session) for one in job(session, *step, closes=closes)]


def each(change: Change, paths: Sequence[str] = CHILDREN) -> list[list[Transaction]]:
    return [[change(path)] for path in paths]


def zxid_after(earlier: Sequence[Transaction]) -> int:
    return START + len(BACKED_UP) + len(earlier) + 1


def read_history(
    folder: Path,
    logged: Sequence[Transaction],
    below: bool = True,
    since: RestorePoint = LATEST,
    lost: range = range(0),
    path: str = "/topics",
) -> ZnodeHistory:
    """Only a second backup has the transactions at the `lost` positions."""
    bucket = MemoryBucket()
    write_snapshot(folder / "version-2", START)
    for backed_up in ([], logged[: lost.stop]) if lost else ([],):
        jute.write_log(folder / "version-2", START + 1, *BACKED_UP, *backed_up)
        back_up_data_dir(bucket, folder)
    for start, part in ((0, logged[: lost.start]), (lost.stop, logged[lost.stop :])):
        if part:
            first = zxid_after(logged[:start])
            key = segments.build_segment_key(STREAMS_PREFIX, IDENTITY, first - 1, first + len(part) - 1, 1)
            bucket.put(key, segments.encode_segment(jute.pack_log_entries(first, part)))
    return read_znode_history(make_repository(bucket), IDENTITY.cluster_id, path, below, since)


def read_lines(folder: Path, logged: Sequence[Transaction], below: bool = True, **options: object) -> list[str]:
    return format_history(read_history(folder, logged, below, **options), below).splitlines()


def list_taken_back(lines: Sequence[str], logged: Sequence[Transaction]) -> list[list[Transaction]]:
    """Return, for each printed command that does more than delete, the logged transactions that its flags select."""
    # All multis of these tests are selected whole.
    actions = {DELETE: "deleted", SET_DATA: "changed", SET_ACL: "ACLs changed"}
    selected = []
    text = "\n".join(line for line in lines if DELETING not in line)
    for path, before, sessions, until in re.findall(r"--path (\S+) --before (\w+) --session (\S+) --until (\w+)", text):
        selection = parse_selection([sessions], until)
        selected.append(
            [
                one
                for zxid, one in enumerate(logged, zxid_after([]))
                if one.kind > 0 and zxid >= int(before, 16) and path.rstrip("/").encode() in one.body
                if selection.find_range(one.session, actions.get(one.kind, "created"), zxid)
            ]
        )
    return selected


def writes_of(logged: Sequence[Transaction]) -> list[Transaction]:
    return [one for one in logged if one.kind > 0]


def asks_to_choose(lines: Sequence[str]) -> bool:
    return lines[-1].startswith("Choose the row") and "zkboot" not in lines[-1]


MISTAKES: dict[str, Callable[[Change], list[Transaction]]] = {
    "a script": lambda change: job(SCRIPT, *map(change, CHILDREN)),
    "a script with batches": lambda change: [jute.multi(*map(change, part)) for part in (CHILDREN[:2], CHILDREN[2:])],
    "a loop": lambda change: loop(*each(change)),
    "a loop whose sessions expire": lambda change: loop(*each(change), closes=False),
    "a parallel loop": lambda change: [
        *map(open_session, range(100, 105)),
        *(change(path)._replace(session=session) for session, path in zip((102, 100, 101, 104, 103), CHILDREN, strict=True)),
        *map(close_session, range(100, 105)),
    ],
}


@pytest.mark.parametrize("change", [delete, overwrite, set_acl])
@pytest.mark.parametrize("mistake", MISTAKES)
def test_one_command_undoes_the_changes_of_all_children(tmp_path: Path, mistake: str, change: Change) -> None:
    logged = MISTAKES[mistake](change)
    lines = read_lines(tmp_path, logged)
    assert list_taken_back(lines[-1:], logged) == [writes_of(logged)] and " 5 znodes in /topics" in lines[-2]


GOOD_WORK: dict[str, Callable[[Change], list[Transaction]]] = {
    "an application has written each child": lambda _: by(APPLICATION, *map(overwrite, CHILDREN)),
    "a job has written each child": lambda _: job(APPLICATION, *map(overwrite, CHILDREN)),
    "an application has done the same": lambda change: by(APPLICATION, change("/topics/idle")),
    "a new application has done the same": lambda change: job(APPLICATION, change("/topics/idle"), closes=False),
    "a job did the same an hour ago": lambda change: [*job(APPLICATION, change("/topics/idle")), *HOUR],
    "a loop has written each child": lambda _: loop(*each(overwrite), first_session=200),
    "the script's session has created a child": lambda _: by(SCRIPT, create("/topics/new")),
    "the script's session has written each child": lambda _: by(SCRIPT, *map(overwrite, CHILDREN)),
    "the script's session did the same an hour ago": lambda change: [*by(SCRIPT, change("/topics/idle")), *HOUR],
    "the parent was deleted and created again": lambda _: job(
        APPLICATION, *map(delete, ["/topics/idle", *CHILDREN, "/topics"]), *BACKED_UP
    ),
}


@pytest.mark.parametrize("change", [delete, overwrite])
@pytest.mark.parametrize("mistake", ["a script", "a loop"])
@pytest.mark.parametrize("work", GOOD_WORK)
def test_good_work_before_the_mistake_stays(tmp_path: Path, work: str, mistake: str, change: Change) -> None:
    earlier, logged = GOOD_WORK[work](change), MISTAKES[mistake](change)
    assert list_taken_back(read_lines(tmp_path, earlier + logged), earlier + logged)[-1] == writes_of(logged)


def test_a_row_says_when_who_for_how_long_and_what(tmp_path: Path) -> None:
    logged = [
        open_session(SCRIPT),
        *SECOND * 179,
        delete(CHILDREN[0]),
        delete(CHILDREN[1]),
        overwrite(CHILDREN[2]),
        set_acl("/topics"),
    ]
    first = zxid_after(logged[:180])
    assert read_lines(tmp_path, logged)[-2:] == [
        "2023-11-14T22:16:28.000Z  session 0x7 (open for 3 min) deleted 2 znodes, overwrote 1 znode"
        " and changed the ACLs of 1 znode in /topics, within 3.0 s",
        f"  To take that back: zkboot restore --path /topics --before {first:#x} --session 0x7 --until {first + 3:#x}",
    ]


def test_a_session_whose_beginning_was_not_read_has_no_age(tmp_path: Path) -> None:
    """Local sessions are such, so their loops are not joined."""
    logged = [delete(path)._replace(session=session) for session, path in enumerate(CHILDREN, 100)]
    lines = read_lines(tmp_path, logged)
    assert list_taken_back(lines, logged) == [[one] for one in logged] and "(open for an unknown time)" in lines[-3]


def test_a_session_that_the_backup_has_is_at_least_as_old_as_the_backup(tmp_path: Path) -> None:
    assert "session 0x7 (open for over 60 min) deleted" in read_lines(tmp_path, [*HOUR, delete(CHILDREN[0])])[-3]


SEPARATE_ROWS = {
    "a person comes back after a while": [[overwrite(CHILDREN[0]), *SECOND * 90], [overwrite(CHILDREN[3])]],
    "two commands": [job(8, overwrite(CHILDREN[0])), job(9, overwrite(CHILDREN[1]))],
    "a loop with a long pause": [[*loop(*each(delete, CHILDREN[:3])), *SECOND * 30], job(200, delete(CHILDREN[3]))],
    "a second attempt": [job(8, *map(delete, CHILDREN[:2])), job(SCRIPT, *map(delete, CHILDREN[2:]))],
    "a third attempt": [
        job(session, *map(delete, paths))
        for session, paths in enumerate((CHILDREN[:2], CHILDREN[2:4], [CHILDREN[4], "/topics"]), 8)
    ],
    "a script follows a loop": [loop(*each(delete, CHILDREN[:3])), job(SCRIPT, *map(delete, CHILDREN[3:]))],
    "an application writes after a deletion": [
        job(SCRIPT, *map(delete, ["/topics/idle", *CHILDREN, "/topics"])) + by(APPLICATION, create("/topics")),
        by(APPLICATION, overwrite("/topics")),
    ],
}


@pytest.mark.parametrize("story", SEPARATE_ROWS)
def test_the_operator_chooses_between_several_rows(tmp_path: Path, story: str) -> None:
    logged = [one for part in SEPARATE_ROWS[story] for one in part]
    lines = read_lines(tmp_path, logged)
    expected = [
        [one for one in writes_of(part) if one.session != APPLICATION or one.kind == SET_DATA] for part in SEPARATE_ROWS[story]
    ]
    assert list_taken_back(lines, logged) == expected and asks_to_choose(lines)


GOOD_AND_LAST_PARTS = {
    "a right set and a wrong one": ([jute.set_data(CHILDREN[0], b"right")], [overwrite(CHILDREN[0])]),
    "a right set and a deletion": ([overwrite(CHILDREN[2]), overwrite(CHILDREN[1])], list(map(delete, CHILDREN))),
    "a deletion, a creation and a recursive delete": (
        [delete("/topics/idle"), create("/topics/z")],
        list(map(delete, [*CHILDREN, "/topics/z", "/topics"])),
    ),
    "a creation and a deletion": ([create("/topics/new")], list(map(delete, CHILDREN))),
    "a replacement and a deletion": ([delete("/topics/idle"), create("/topics/idle")], [delete(CHILDREN[0])]),
    "two sets and a replacement": (
        [overwrite("/topics")],
        [overwrite("/topics"), delete("/topics/idle"), create("/topics/idle")],
    ),
}


@pytest.mark.parametrize("story", GOOD_AND_LAST_PARTS)
def test_a_second_command_takes_back_only_the_last_part(tmp_path: Path, story: str) -> None:
    good, last = GOOD_AND_LAST_PARTS[story]
    lines = read_lines(tmp_path, good + last)
    assert list_taken_back(lines, good + last) == [good + last, last]
    assert lines[-1].startswith("Choose one command") and "zkboot" not in lines[-1]


def test_each_command_of_a_row_says_from_when_how_many_znodes_and_what_it_deletes(tmp_path: Path) -> None:
    logged = [create("/topics/new"), overwrite("/topics/new"), *map(overwrite, CHILDREN), create("/topics/newer")]
    first = zxid_after([])
    selection = f"--session 0x7 --until {first + 7:#x} --delete-newer"
    assert read_lines(tmp_path, logged)[-4:-1] == [
        "2023-11-14T22:13:28.000Z  session 0x7 (open for over 7.0 s) overwrote 5 znodes and created 2 znodes in /topics,"
        " within 7.0 s",
        "  To take all of that back (7 znodes, from 2023-11-14T22:13:28.000Z on), and delete the 2 znodes that it created:"
        f" zkboot restore --path /topics --before {first:#x} {selection}",
        "  To take back only its last part (7 znodes, from 2023-11-14T22:13:29.000Z on), and delete the 1 znode that it created:"
        f" zkboot restore --path /topics --before {first + 1:#x} {selection}",
    ]


@pytest.mark.parametrize(
    ("logged", "deletes"),
    [
        ([overwrite(CHILDREN[0]), create("/topics/new")], True),
        ([*map(delete, CHILDREN), *map(create, CHILDREN)], False),
        ([*map(delete, CHILDREN), *map(create, [*CHILDREN, "/topics/new"])], True),
    ],
    ids=["an upload", "a removal and an upload", "with a new file"],
)
def test_one_command_takes_back_an_upload(tmp_path: Path, logged: list[Transaction], deletes: bool) -> None:
    last_line = read_lines(tmp_path, logged)[-1]
    assert list_taken_back([last_line], logged) == [logged]
    assert last_line.endswith(" --delete-newer") is deletes and ("delete the 1 znode that it created" in last_line) is deletes


def test_a_row_says_that_it_has_deleted_a_znode_that_it_has_created_again(tmp_path: Path) -> None:
    logged = [delete(CHILDREN[0]), delete(CHILDREN[1]), create(CHILDREN[0]), overwrite(CHILDREN[0])]
    assert "deleted 1 znode and deleted and recreated 1 znode in /topics" in read_lines(tmp_path, logged)[-5]


def test_a_last_part_counts_no_more_znodes_than_its_row(tmp_path: Path) -> None:
    logged = [create("/topics/request"), delete(CHILDREN[0]), delete("/topics/request")]
    assert re.findall(r"\((\d+) znodes?, from", "".join(read_lines(tmp_path, logged))) == ["2", "2"]


def test_a_session_that_has_deleted_its_own_znodes_gets_only_the_command_that_brings_them_back(tmp_path: Path) -> None:
    logged = [create("/topics/new"), create("/topics/new/a"), delete("/topics/new/a"), delete("/topics/new")]
    lines = read_lines(tmp_path, logged)
    assert "created and then deleted 2 znodes" in lines[-2] and list_taken_back(lines[-2:], logged) == [logged[2:]]


def test_a_row_of_creations_stands_first_and_is_no_choice(tmp_path: Path) -> None:
    mistake = job(SCRIPT, *map(delete, CHILDREN))
    logged = [*mistake, *by(APPLICATION, *map(create, CHILDREN))]
    heading, row, offer, _, last_line = read_lines(tmp_path, logged)[-5:]
    assert heading == "Who has changed what:" and "created 5 znodes in /topics" in row
    assert offer.startswith(f"  {DELETING}: ") and offer.endswith(f"--until {zxid_after(logged) - 1:#x} --delete-newer")
    assert list_taken_back([last_line], logged) == [writes_of(mistake)]


@pytest.mark.parametrize("later", [[], [overwrite("/topics/new")]], ids=["created", "created and written"])
def test_a_command_that_only_deletes_is_never_the_last_line(tmp_path: Path, later: list[Transaction]) -> None:
    lines = read_lines(tmp_path, [create("/topics/new"), *later])
    assert sum(DELETING in line for line in lines) == 1 and lines[-1].startswith("Choose") and "zkboot" not in lines[-1]


def test_a_loop_of_creations_leaves_out_each_other_writer(tmp_path: Path) -> None:
    steps = each(create, [f"/topics/new{number}" for number in range(4)])
    steps.insert(2, [overwrite(CHILDREN[0])])
    (offer,) = (line for line in read_lines(tmp_path, loop(*steps)) if DELETING in line)
    assert " --session 0x64-0x65,0x67-0x68 --until " in offer


@pytest.mark.parametrize("expires_later", [True, False])
def test_a_command_has_the_path_of_a_container_that_its_row_has_emptied(tmp_path: Path, expires_later: bool) -> None:
    expiries = by(0, *(delete(path)._replace(kind=DELETE_CONTAINER) for path in ("/topics/t0/box", "/topics/t0")))
    made = by(APPLICATION, create("/topics/t0/box"), create("/topics/t0/box/a"))
    earlier = [*made[:1], *expiries, *by(APPLICATION, create("/topics/t0")), *made]
    logged = [*earlier, delete("/topics/t0/box/a"), *expiries * expires_later]
    *_, row, shown, offer = read_lines(tmp_path, logged)
    assert row.endswith(" deleted /topics/t0/box/a") and "zkboot show /topics/t0/box/a " in shown
    assert f"--path {'/topics/t0' if expires_later else '/topics/t0/box/a'} " in offer


@pytest.mark.parametrize("change", [overwrite, set_acl])
def test_a_row_has_what_it_has_written_into_the_ephemeral_znodes_of_others(tmp_path: Path, change: Change) -> None:
    mistake = list(map(change, ["/topics/first", *CHILDREN, "/topics/last"]))
    registrations = by(APPLICATION, *(create(f"/topics/{name}", ephemeral=True) for name in ("first", "last")))
    logged = [*registrations, *by(APPLICATION, change("/topics/last")), *mistake]
    assert list_taken_back(read_lines(tmp_path, logged)[-1:], logged) == [mistake]


@pytest.mark.parametrize(
    ("earlier", "later"), [([open_session(9), *SECOND * 30], []), ([], [open_session(9)])], ids=["old", "lasting"]
)
def test_a_session_that_is_older_than_its_write_or_outlasts_it_is_no_step(
    tmp_path: Path, earlier: list[Transaction], later: list[Transaction]
) -> None:
    steps = loop(*each(delete, CHILDREN[:3]))
    logged = [*earlier, *steps, *later, *by(9, delete(CHILDREN[3])), *SECOND * (300 if later else 0)]
    assert list_taken_back(read_lines(tmp_path, logged), logged) == [writes_of(steps), by(9, delete(CHILDREN[3]))]


def test_a_loop_leaves_out_a_lasting_session_that_has_done_the_same(tmp_path: Path) -> None:
    steps = [job(session, delete(path)) for session, path in zip((100, 102, 103), CHILDREN, strict=False)]
    busy = job(101, delete("/topics/idle"), closes=False)
    logged = [*steps[0], *busy, *steps[1], *steps[2], *SECOND * 90, *by(101, *[overwrite(CHILDREN[4])] * 9)]
    assert [one for step in steps for one in writes_of(step)] in list_taken_back(read_lines(tmp_path, logged), logged)


TASKS = [f"/topics/t0/task{number}" for number in range(6)]


@pytest.mark.parametrize("position", [0, 3, 6])
def test_a_command_among_jobs_that_work_elsewhere_has_its_own_row(tmp_path: Path, position: int) -> None:
    steps = each(delete, TASKS)
    steps.insert(position, [delete(CHILDREN[1])])
    logged = [*by(APPLICATION, *map(create, TASKS)), *loop(*steps)]
    taken_back = list_taken_back(read_lines(tmp_path, logged), logged)
    assert len(taken_back) == 2 and by(100 + position, delete(CHILDREN[1])) in taken_back


def test_a_loop_leaves_out_a_job_that_writes_one_znode_again_and_again(tmp_path: Path) -> None:
    logged = loop(*(step for path in CHILDREN for step in each(overwrite, [path, "/topics/idle"])))
    assert [one for one in writes_of(logged) if b"idle" not in one.body] in list_taken_back(read_lines(tmp_path, logged), logged)


def test_a_loop_of_a_thousand_sessions_on_three_servers_fits_a_short_command(tmp_path: Path) -> None:
    """Between its steps, jobs open sessions to overwrite a znode, and an application opens one and deletes beside the loop."""
    paths = [f"/topics/n{number}" for number in range(1000)]
    logged, steps = by(APPLICATION, *map(create, paths)), []
    for number, path in enumerate(paths):
        session = ((1, 2, -56)[number % 3] << 56) + 0x2B3C4D0000 + 3 * number  # the third server has the id 200
        steps += by(session, delete(path))
        logged += [*job(session, delete(path)), *job(session + 1, overwrite("/topics/idle"))]
        if number == 500:
            logged += job(session + 2, delete(CHILDREN[0]), closes=False)
    lines = read_lines(tmp_path, logged)
    rows = lines[lines.index("Who has changed what:") :]
    assert steps in list_taken_back(rows[-5:], logged) and max(map(len, rows)) < 300


def test_busy_applications_leave_the_row_of_a_person_at_the_end(tmp_path: Path) -> None:
    mistake = job(SCRIPT, overwrite(CHILDREN[0]))
    sessions = [one for session in range(20, 40) for one in by(session, overwrite(CHILDREN[0]))] * 50
    logged = [*mistake, *sessions, *loop(*each(overwrite, ["/topics/idle"] * 200))]
    lines = read_lines(tmp_path, logged)
    taken_back = list_taken_back(lines, logged)
    assert taken_back[-1] == writes_of(mistake) and len(taken_back) == 20 * 2 + 200 + 1 and asks_to_choose(lines)


BUSY_WRITERS = {
    "a session with pauses": by(APPLICATION, *[overwrite(CHILDREN[1]), *SECOND * 90] * 6),
    "a job that writes the same znodes": loop(*[[overwrite(CHILDREN[1]), overwrite(CHILDREN[2])]] * 6),
    "a job that deletes a task and sets its status": loop(*([delete(task), overwrite("/topics/idle")] for task in TASKS)),
}


@pytest.mark.parametrize("writer", BUSY_WRITERS)
def test_all_rows_of_a_busy_writer_are_shown_before_that_of_a_person(tmp_path: Path, writer: str) -> None:
    mistake = job(SCRIPT, overwrite(CHILDREN[3]), overwrite(CHILDREN[4]))
    logged = [*by(4, *map(create, TASKS)), *mistake, *BUSY_WRITERS[writer]]
    *busy, last = list_taken_back(read_lines(tmp_path, logged), logged)
    assert last == writes_of(mistake) and len(busy) == 6
    assert [one for row in busy for one in row] == writes_of(BUSY_WRITERS[writer])


def test_thousands_of_rows_do_not_list_the_bucket_thousands_of_times(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    find_chain = create_autospec(search.find_restore_chain, side_effect=search.find_restore_chain)
    monkeypatch.setattr(search, "find_restore_chain", find_chain)
    history = read_history(tmp_path, loop(*each(overwrite, ["/topics/idle"] * 2000)), lost=range(3000, 3001))
    assert len(history.rows) == 2000 and find_chain.call_count < 50


def test_a_session_that_writes_without_a_pause_has_one_row_and_keeps_no_events() -> None:
    def write(zxid: int) -> ZnodeEvent:
        return ZnodeEvent(zxid, 30.0 * zxid, "changed", CHILDREN[zxid % 5], APPLICATION, 0)

    tracemalloc.start()
    try:
        (run,) = cut_into_runs(map(write, range(10_000)), lambda zxid: 0)
        assert tracemalloc.get_traced_memory()[1] < 50_000
    finally:
        tracemalloc.stop()
    assert run.last_part and (run.first.zxid, run.last_part.first.zxid, run.last.zxid) == (0, 9995, 9999)


def test_jobs_that_delete_their_own_markers_are_no_loop(tmp_path: Path) -> None:
    steps = [[create(f"/topics/running{number}"), delete(f"/topics/running{number}")] for number in range(4)]
    logged = loop(*steps[:2], [delete(CHILDREN[0])], *steps[2:])
    assert by(102, delete(CHILDREN[0])) in list_taken_back(read_lines(tmp_path, logged), logged)


@pytest.mark.parametrize(("skipped", "is_cut"), [(2, True), (0, False)])
def test_a_row_says_that_since_may_hide_its_beginning(tmp_path: Path, skipped: int, is_cut: bool) -> None:
    zxid = zxid_after([]) + skipped
    lines = read_lines(tmp_path, list(map(delete, CHILDREN)), since=RestorePoint(hex(zxid), zxid=zxid))
    assert ("It may have begun earlier" in lines[-2]) is is_cut and f"--before {zxid:#x} " in lines[-1]


def test_a_row_says_that_since_may_hide_its_creations(tmp_path: Path) -> None:
    zxid = zxid_after([]) + 1
    lines = read_lines(tmp_path, [create("/topics/new"), *map(overwrite, CHILDREN)], since=RestorePoint(hex(zxid), zxid=zxid))
    assert "It may have begun earlier" in lines[-2]


def test_no_row_crosses_a_gap(tmp_path: Path) -> None:
    logged = list(map(overwrite, CHILDREN))
    lines = read_lines(tmp_path, logged, lost=range(2, 3))
    assert list_taken_back(lines, logged) == [logged[:2], logged[3:]] and "It may have begun earlier" in lines[-3]
    assert any(line.endswith(f"zkboot restore --path {CHILDREN[2]} --before {zxid_after([]) + 2:#x}") for line in lines)


def test_a_deletion_in_a_gap_gets_the_restore_of_its_subtree(tmp_path: Path) -> None:
    lines = read_lines(tmp_path, [*SECOND * 2, delete(CHILDREN[1])], lost=range(2, 3))
    assert lines[-1].endswith(f"zkboot restore --path /topics/t1 --before {zxid_after([]) + 2:#x}")


def test_a_loop_of_recursive_deletes_is_broken_off(tmp_path: Path) -> None:
    earlier = by(APPLICATION, *(create(f"{child}/{name}") for child in CHILDREN for name in "xyz"))
    steps = [[*(delete(f"{child}/{name}") for name in "xyz"), delete(child)] for child in CHILDREN]
    logged = loop(*steps[:2], steps[2][:2])
    assert list_taken_back(read_lines(tmp_path, earlier + logged)[-1:], earlier + logged) == [writes_of(logged)]


def test_a_command_names_only_the_subtree_of_its_row(tmp_path: Path) -> None:
    earlier = by(APPLICATION, create("/topics/t0/x"), create("/topics/t0/xy"))
    lines = read_lines(tmp_path, [*earlier, *map(set_acl, ["/topics/t0/x", "/topics/t0/xy"])])
    assert f"zkboot restore --path /topics/t0 --before {zxid_after(earlier):#x} " in lines[-1]


@pytest.mark.parametrize(
    "later",
    [
        by(APPLICATION, create("/topics/lock", ephemeral=True), delete("/topics/lock")),
        by(APPLICATION, create("/zkboot"), overwrite("/zkboot")),
        by(0, delete("/topics/idle")._replace(kind=DELETE_CONTAINER)),
    ],
    ids=["a lock", "zkboot's own znode", "an expired container"],
)
def test_a_change_that_no_command_takes_back_is_no_row(tmp_path: Path, later: list[Transaction]) -> None:
    mistake = list(map(delete, CHILDREN))
    last_line = read_lines(tmp_path, mistake + later, path="/")[-1]
    assert list_taken_back([last_line], mistake + later) == [mistake] and "--path /topics " in last_line


@pytest.mark.parametrize(("below", "most_reads"), [(True, 1), (False, 2)])
def test_the_stream_is_read_again_only_for_descendants_that_are_not_listed(
    tmp_path: Path, below: bool, most_reads: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    read_blocks = create_autospec(Stream.read_blocks, side_effect=Stream.read_blocks)
    monkeypatch.setattr(Stream, "read_blocks", read_blocks)
    logged = [*by(APPLICATION, delete("/topics/idle")), *loop(*each(delete, [*CHILDREN, "/topics"]))]
    assert len(read_history(tmp_path, logged, below).rows) == 2 and read_blocks.call_count == most_reads


def mark(name: str) -> Transaction:
    return jute.multi(create(f"/zkboot/{name}"), delete(f"/zkboot/{name}"))


@pytest.mark.parametrize("below", [False, True])
def test_a_second_person_is_not_offered_the_undo_of_the_rescue(tmp_path: Path, below: bool) -> None:
    logged = [*job(SCRIPT, overwrite("/topics")), *job(9, mark("restoring"), jute.set_data("/topics", b"right"))]
    zxid = zxid_after(logged[:3])
    for since in (LATEST, RestorePoint(hex(zxid), zxid=zxid)):
        history = read_history(tmp_path / since.text, logged, below, since)
        lines = format_history(history, below).splitlines()
        assert asks_to_choose(lines) and "a restore may have undone the mistake already" in lines[-1]
        assert sum("by zkboot restore" in line for line in lines) == 2 and "Only if that restore was wrong" in lines[-2]
        assert json.loads(format_history_json(history).splitlines()[-1])["command"] == "restore"


def test_the_writes_that_give_a_restored_znode_its_version_are_one_creation(tmp_path: Path) -> None:
    creation = jute.multi(create("/topics/a"), *[jute.set_data("/topics/a", b"")] * 9, overwrite("/topics/a"))
    (event,) = read_history(tmp_path, job(9, mark("restoring"), creation), path="/topics/a").events
    assert (event.action, event.size) == ("created", len(b"wrong"))


@pytest.mark.parametrize("marking", [mark("deleting"), create("/zkboot/deleting-100000002")], ids=["mark", "former marker"])
def test_the_deletions_of_zkboot_delete_are_named(tmp_path: Path, marking: Transaction) -> None:
    lines = read_lines(tmp_path, job(9, marking, *map(delete, CHILDREN)))
    assert "by zkboot delete, deleted 5 znodes" in lines[-2] and "To take that back" in lines[-1]


def test_no_command_has_exactly_a_request_unless_the_history_is_that_of_the_request(tmp_path: Path) -> None:
    queue = "/topics/overseer/queue"
    logged = [*job(8, create("/topics/overseer"), create(queue), create(f"{queue}/qn-1")), *job(9, delete(f"{queue}/qn-1"))]
    assert f"--path {queue} " in read_lines(tmp_path / "all", logged)[-1]
    assert f"--path {queue}/qn-1 " in read_lines(tmp_path / "one", logged, path=f"{queue}/qn-1")[-1]


def test_data_that_looks_like_a_mark_is_none(tmp_path: Path) -> None:
    assert "by zkboot" not in "".join(read_lines(tmp_path, [jute.set_data("/topics", b"/zkboot/restoring")]))


@pytest.mark.parametrize("own", [[], [overwrite("/topics")]], ids=["no row", "a row"])
@pytest.mark.parametrize(("other", "is_named"), [(delete(CHILDREN[0]), True), (create("/topics-new"), False)])
def test_changes_of_children_are_named_without_below(
    tmp_path: Path, own: list[Transaction], other: Transaction, is_named: bool
) -> None:
    lines = read_lines(tmp_path, [other, *own], below=False, since=RestorePoint("2h ago", timestamp=jute.START_TIME + 8))
    assert any(line.endswith("zkboot history /topics --below --since '2h ago'") for line in lines[-2:]) is is_named
