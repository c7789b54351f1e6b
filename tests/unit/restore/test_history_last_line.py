"""The last line of `zkboot history` undoes the newest mistake, all of it and no more, or says that it brings back less."""

from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from tests.lab.servers import IDENTITY
from tests.lab.stream import STREAMS_PREFIX, MemoryBucket, back_up_data_dir, make_repository
from tests.lab.zk_data import write_snapshot
from tests.unit import jute
from tests.unit.jute import Transaction, close_session, create, delete, open_session
from zkboot.cli.history_output import format_history
from zkboot.restore.history_reader import read_znode_history
from zkboot.stream import segments
from zkboot.stream.point_in_time import LATEST, RestorePoint
from zkboot.zookeeper.file_formats.transactions import DELETE_CONTAINER, SET_ACL

START = 1 << 32
CHILDREN = [f"/topics/t{number}" for number in range(5)]
BACKED_UP = [create("/topics"), *map(create, CHILDREN), create("/topics/idle")]
APPLICATION, SCRIPT = 3, 7
SECOND = [jute.error_transaction()]  # each transaction takes a second
HOUR = SECOND * 3600
PARENT_ADVICE = "zkboot restore --path /topics --before ZXID"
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


def find_first_change(earlier: Sequence[Transaction], mistake: Sequence[Transaction]) -> str:
    return hex(zxid_after(earlier) + next(index for index, one in enumerate(mistake) if one.kind > 0))


def read_lines(
    folder: Path, logged: Sequence[Transaction], below: bool = True, since: RestorePoint = LATEST, lost: range = range(0)
) -> list[str]:
    """Return the output of `history /topics`. Only a second backup has the transactions at the `lost` positions."""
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
    history = read_znode_history(make_repository(bucket), IDENTITY.cluster_id, "/topics", below, since)
    return format_history(history, below).splitlines()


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
    point = find_first_change([], logged)
    assert read_lines(tmp_path, logged)[-1] == f"To bring back all 5 znodes: zkboot restore --path /topics --before {point}"


GOOD_WORK: dict[str, Callable[[Change], list[Transaction]]] = {
    "an application has written each child": lambda _: by(APPLICATION, *map(overwrite, CHILDREN)),
    "a job has written each child": lambda _: job(APPLICATION, *map(overwrite, CHILDREN)),
    "an application has done the same": lambda change: by(APPLICATION, change("/topics/idle")),
    "a new application has done the same": lambda change: job(APPLICATION, change("/topics/idle"), closes=False),
    "a job did the same an hour ago": lambda change: [*job(APPLICATION, change("/topics/idle")), *HOUR],
    "a loop has written each child": lambda _: [*loop(*each(overwrite), first_session=200), *SECOND * 30],
    "the script's session has created a child": lambda change: by(SCRIPT, change("/topics/idle"), create("/topics/new")),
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
    last_line = read_lines(tmp_path, [*earlier, *logged])[-1]
    assert last_line.endswith(f" 5 znodes: zkboot restore --path /topics --before {find_first_change(earlier, logged)}")


UNCLEAR = {
    "a person types slowly": [overwrite(CHILDREN[0]), *SECOND * 30, overwrite(CHILDREN[3])],
    "an application writes in turns": [overwrite(path) for path in CHILDREN * 2],
    "two commands": loop(*each(overwrite, CHILDREN[3:])),
    "a slow loop": [*loop(*each(delete, CHILDREN[:2])), *SECOND * 30, *loop(*each(delete, CHILDREN[2:]), first_session=200)],
    "a loop follows a loop": loop(*each(overwrite), *each(overwrite, CHILDREN[1:])),
    "a second attempt": [*job(8, *map(delete, CHILDREN[:2])), *job(SCRIPT, *map(delete, CHILDREN[2:]))],
    "the consumer of a queue": [delete(CHILDREN[0]), *by(APPLICATION, create("/topics/t5")), delete("/topics/t5")],
    "two applications write before a person": [
        *by(1, overwrite(CHILDREN[0])),
        *by(2, overwrite(CHILDREN[1])),
        *job(SCRIPT, overwrite(CHILDREN[2]), closes=False),
    ],
    "two commands come before an application's write": [
        *loop(*each(overwrite, CHILDREN[:2])),
        *by(APPLICATION, overwrite(CHILDREN[2])),
    ],
    "each child gets data and ACLs": [change(path) for path in CHILDREN for change in (overwrite, set_acl)],
}


@pytest.mark.parametrize("story", UNCLEAR)
def test_an_unclear_beginning_gives_one_znode_and_the_way_to_the_parent(tmp_path: Path, story: str) -> None:
    logged = UNCLEAR[story]
    zxid = zxid_after([]) + max(index for index, one in enumerate(logged) if one.kind > 0)
    advice, _, restore = read_lines(tmp_path, logged)[-3:]
    assert restore.startswith("To bring back only that one znode") and "--path /topics/t" in restore
    assert restore.endswith(f"--before {zxid:#x}") and advice.endswith(PARENT_ADVICE)


def test_a_series_after_other_changes_does_not_claim_to_be_all(tmp_path: Path) -> None:
    advice, _, restore = read_lines(tmp_path, [*map(overwrite, CHILDREN[:2]), *map(delete, CHILDREN[2:])])[-3:]
    assert restore.startswith("To bring back only these 3 znodes") and advice.endswith(PARENT_ADVICE)


def test_a_series_that_since_cuts_is_unclear(tmp_path: Path) -> None:
    zxid = zxid_after([]) + 2
    lines = read_lines(tmp_path, list(map(delete, CHILDREN)), since=RestorePoint(hex(zxid), zxid=zxid))
    assert lines[-1].startswith("To bring back only that one znode")


def test_a_series_that_follows_a_gap_is_unclear(tmp_path: Path) -> None:
    lines = read_lines(tmp_path, [*SECOND, *map(overwrite, CHILDREN)], lost=range(1, 3))
    assert lines[-1].startswith("To bring back only that one znode")


def test_a_loop_of_recursive_deletes_is_broken_off(tmp_path: Path) -> None:
    earlier = by(APPLICATION, *(create(f"{child}/{name}") for child in CHILDREN for name in "xyz"))
    steps = [[*(delete(f"{child}/{name}") for name in "xyz"), delete(child)] for child in CHILDREN]
    logged = loop(*steps[:2], steps[2][:2])
    point = find_first_change(earlier, logged)
    assert read_lines(tmp_path, earlier + logged)[-1].endswith(f"all 10 znodes: zkboot restore --path /topics --before {point}")


def test_only_the_subtree_of_the_mistake_is_restored(tmp_path: Path) -> None:
    earlier = by(APPLICATION, create("/topics/t0/x"), create("/topics/t0/y"))
    lines = read_lines(tmp_path, [*earlier, *map(set_acl, ["/topics/t0", "/topics/t0/x", "/topics/t0/y"])])
    assert lines[-1].endswith(f"all 3 znodes: zkboot restore --path /topics/t0 --before {zxid_after(earlier):#x}")


def test_the_containers_that_a_mistake_has_emptied_come_back_too(tmp_path: Path) -> None:
    earlier = by(APPLICATION, *(create(f"{child}/x") for child in CHILDREN[:2]))
    expiries = by(0, *(delete(child)._replace(kind=DELETE_CONTAINER) for child in CHILDREN[:2]))
    lines = read_lines(tmp_path, [*earlier, *(delete(f"{child}/x") for child in CHILDREN[:2]), *expiries])
    assert lines[-1].endswith(f"all 4 znodes: zkboot restore --path /topics --before {zxid_after(earlier):#x}")


def test_a_write_during_the_mistake_is_named(tmp_path: Path) -> None:
    meanwhile = by(APPLICATION, overwrite("/topics/idle"), create("/topics/new"))
    doubt, _, restore = read_lines(tmp_path, [delete(CHILDREN[0]), *meanwhile, *map(delete, CHILDREN[1:])])[-3:]
    assert "leaves out 1 later write" in doubt and "all 5 znodes" in restore


@pytest.mark.parametrize(
    ("later", "ending"),
    [
        ([create("/topics/lock", ephemeral=True), delete("/topics/lock")], "zkboot show /topics/lock --before 0x10000000e"),
        ([create("/topics/new")], "The last change has created /topics/new."),
    ],
    ids=["a lock", "a new znode"],
)
def test_a_mistake_is_offered_above_a_later_change(tmp_path: Path, later: list[Transaction], ending: str) -> None:
    restore, last_line = read_lines(tmp_path, [*map(delete, CHILDREN), *by(APPLICATION, *later)])[-2:]
    assert "all 5 znodes" in restore and last_line.endswith(ending)


CREATED_AGAIN = [*map(delete, ["/topics/idle", *CHILDREN, "/topics"]), *BACKED_UP, *HOUR]


@pytest.mark.parametrize(("path", "below"), [("/topics", False), ("/topics", True), ("/topics/t0", True)])
@pytest.mark.parametrize("change", [overwrite, set_acl])
def test_an_old_deletion_is_offered_above_the_newest_change(tmp_path: Path, change: Change, path: str, below: bool) -> None:
    *above, last_line = read_lines(tmp_path, [*CREATED_AGAIN, *by(8, change(path))], below)
    assert last_line.endswith(f"zkboot restore --path {path} --before {zxid_after(CREATED_AGAIN):#x}")
    assert any(line.endswith(f"zkboot restore --path /topics --before {zxid_after([]):#x}") for line in above)


def test_a_child_that_was_deleted_after_an_old_deletion_comes_back_with_its_subtree(tmp_path: Path) -> None:
    earlier = [*CREATED_AGAIN, create("/topics/t0/x")]
    last_line = read_lines(tmp_path, [*earlier, *by(8, delete("/topics/t0/x"), delete("/topics/t0"))])[-1]
    assert last_line.endswith(f"zkboot restore --path /topics/t0 --before {zxid_after(earlier):#x}")


def test_a_deletion_in_a_gap_comes_after_an_older_change(tmp_path: Path) -> None:
    last_line = read_lines(tmp_path, [overwrite(CHILDREN[0]), *SECOND, delete(CHILDREN[1])], lost=range(2, 3))[-1]
    assert last_line.endswith(f"zkboot restore --path /topics/t1 --before {zxid_after([]) + 2:#x}")


@pytest.mark.parametrize(("later", "is_named"), [(delete(CHILDREN[0]), True), (create("/topics-new"), False)])
def test_later_changes_of_children_are_named_without_below(tmp_path: Path, later: Transaction, is_named: bool) -> None:
    lines = read_lines(tmp_path, [overwrite(CHILDREN[1]), overwrite("/topics"), later], below=False)
    assert lines[-3].endswith("zkboot history /topics --below") is is_named
