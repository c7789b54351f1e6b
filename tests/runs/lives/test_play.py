"""A sample of lives keeps every rule, and the oracle notices a zkboot that breaks one."""

import re
import subprocess
import sys
from collections import Counter
from pathlib import Path
from random import Random

import pytest

from tests.tools.lives import events, judge, mistakes, questions
from tests.tools.lives.life import Life, Shape
from tests.tools.lives.play import Action, Plot, Step, draw_plot, play, shrink
from zkboot.backup import retention
from zkboot.history import session_runs, shell_loops
from zkboot.stream import clock_jumps, compaction, replay, search
from zkboot.subtree import selected_writes

SAMPLE = range(80)


def test_a_sample_keeps_every_rule() -> None:
    counts = Counter[str]()
    for seed in SAMPLE:
        outcome = play(draw_plot(seed))
        assert not outcome.violation, f"`make lives SEED={seed}` tells the story"
        counts += outcome.counts
    assert counts["exact answers"] > 2 * (counts["refusals"] + counts["answers with a gap"])
    assert {
        "longer histories",
        "deletions in gaps",
        "backups read by name",
        "expired streams",
        "advised versions",
    } <= counts.keys()
    assert {"prunes", "moves", "lossless restores", "failed drills", "ambiguous times", "later numbers"} <= counts.keys()
    assert {"rows of loops", "only rows", "conflicts", "undone restores", "mistakes in gaps"} <= counts.keys()
    assert {"rows of creations", "last parts", "chosen last parts"} <= counts.keys()
    assert {"raced undos", "undos that compare again", "deleted branches", "wider commands"} <= counts.keys()
    assert {"versions brought back", "ephemeral znodes set back"} <= (+counts).keys()
    assert counts["undone mistakes"] > max(len(SAMPLE), 5 * counts["typed undos"])


@pytest.mark.parametrize("seed", (100, 291, 684, 2544, 5252, 5746, 5761, 6097, 7648, 7767, 9548))
def test_a_life_that_has_found_a_fault_keeps_every_rule(seed: int) -> None:
    outcome = play(draw_plot(seed, unscheduled_share=0))
    assert not outcome.violation, "\n".join(outcome.story)


@pytest.mark.parametrize("seed", (4785, 6983))
def test_a_life_with_a_znode_between_two_gaps_keeps_every_rule(seed: int) -> None:
    outcome = play(draw_plot(seed))
    assert not outcome.violation, "\n".join(outcome.story)


@pytest.mark.parametrize("seed", (1759, 2515, 3005, 3078, 3363, 3515, 9194))
def test_a_row_beside_a_restore_or_a_second_attempt_keeps_every_rule(seed: int) -> None:
    outcome = play(draw_plot(seed))
    assert not outcome.violation, "\n".join(outcome.story)


@pytest.mark.parametrize("seed", (27, 199, 209))
def test_a_mistake_that_the_sample_lacks_is_undone(seed: int) -> None:
    """An application deletes a parent that must come back (27, 209), or a session that begins in a loop goes on (199)."""
    outcome = play(Plot(Shape(), (Step(mistakes.undo_by_rows, seed),)))
    assert not outcome.violation, "\n".join(outcome.story)


@pytest.mark.parametrize("seed", (144, 162, 50717))
def test_a_znode_that_comes_and_goes_keeps_every_rule(seed: int) -> None:
    """The server deletes it after a client has done so (144), or a restore creates it again, blocked at first (162).

    Or a client replaces it between the undo's comparison and the write of its ACLs (50717).
    """
    outcome = play(Plot(Shape(), (Step(mistakes.undo_by_rows, seed),)))
    assert not outcome.violation, "\n".join(outcome.story)


@pytest.mark.parametrize("seed", (343, 497, 642))
def test_a_row_whose_path_or_parent_is_new_keeps_every_rule(seed: int) -> None:
    """A client has replaced a parent above the row's path (343), or the row has created a deleted parent (497) or its path."""
    outcome = play(draw_plot(seed))
    assert not outcome.violation, "\n".join(outcome.story)


def test_a_clients_empty_znode_comes_back_where_the_rows_own_has_come_and_gone() -> None:
    outcome = play(draw_plot(8455))
    assert not outcome.violation, "\n".join(outcome.story)


def test_a_refusal_may_advise_a_backup_whose_damage_nobody_has_found() -> None:
    outcome = play(draw_plot(462199137))
    assert not outcome.violation, "\n".join(outcome.story)


def test_a_client_may_create_an_empty_znode_in_a_branch_that_the_undo_leaves_deleted() -> None:
    outcome = play(draw_plot(568671240))
    assert not outcome.violation, "\n".join(outcome.story)


def test_a_refusal_may_advise_the_end_of_an_imported_backup() -> None:
    outcome = play(draw_plot(5521796))
    assert not outcome.violation, "\n".join(outcome.story)


def test_the_wait_for_an_upload_ends() -> None:
    outcome = play(draw_plot(179473008))
    assert not outcome.violation, "\n".join(outcome.story)


def test_a_mistake_that_is_followed_by_an_expired_queue_repeats_no_number() -> None:
    outcome = play(draw_plot(510))
    assert not outcome.violation, "\n".join(outcome.story)


def test_the_advice_about_a_damaged_backup_is_obeyed() -> None:
    """Few lives ask a question that reads a damaged backup, so the sample may have none."""

    def damage_newest_backup(life: Life, random: Random) -> None:
        life.type("backup")
        life.cluster.primary.damage(max(key for key in life.cluster.primary.objects if key.endswith(".tar.gz")))
        questions.show_at(life, random, judge.ask_for_latest(life.cluster, life.cluster.primary))

    outcome = play(Plot(Shape(), (Step(events.writes), Step(damage_newest_backup))))
    assert not outcome.violation and outcome.counts["obeyed advice"] and outcome.counts["exact answers"]


def test_one_path_of_each_listed_backup_can_be_reached_by_what_the_refusal_says() -> None:
    advised = []

    def ask_for_each_backup(life: Life, random: Random) -> None:
        for name, backup in life.oracle.backups.items():
            refusal = life.type(f"restore {name} --path /")
            ((command, point),) = re.findall(r"`zkboot (restore --path /|show /) (--\w+ \w+)`", refusal.text)
            (shown,) = life.type(f"show / {point}").objects
            assert shown["zxid"] == hex(backup.state.zxid) and not shown["gap"]
            assert shown["warning"] or backup.cluster_id == life.cluster.id
            advised.append(command.split()[0])

    actions = (events.import_foreign_data, events.busy_day, events.restore, events.busy_day, ask_for_each_backup)
    assert not play(Plot(Shape(), tuple(map(Step, actions)))).violation
    assert set(advised) == {"restore", "show"}


def test_a_seed_always_gives_the_same_life() -> None:
    assert play(draw_plot(1)).counts == play(draw_plot(1)).counts


def loop_forever(*arguments: object) -> None:
    while True:
        pass


@pytest.mark.parametrize("search_function", [loop_forever, lambda *_: bytes(1 << 30)])
def test_a_search_without_an_end_is_noticed(monkeypatch: pytest.MonkeyPatch, search_function: object) -> None:
    monkeypatch.setattr(replay.Stream, "find_spans_between", search_function)
    violation = play(Plot(Shape(), (Step(events.writes), Step(questions.top)))).violation
    assert violation and violation.rule == "no end"


@pytest.mark.parametrize(
    ("rule", "module", "name", "result", "actions"),
    [
        ("silent ambiguity", clock_jumps, "find_jumps", [], [events.wrong_clock]),
        ("silent gap", search, "_describe_end_of_generation", "", [events.all_terminated]),
        ("wrong lineage", search, "_describe_replacement", "", [events.move, events.idle_hours, events.move]),
        ("pruned too much", retention, "select_base_of_window", {}, [events.change_retention, *[events.busy_day] * 8]),
        ("wrong undo", selected_writes, "is_empty_parent", False, [mistakes.undo_by_rows]),
        ("wrong row", session_runs, "_is_after_pause", True, [mistakes.undo_by_rows]),
        ("wrong row", shell_loops, "may_be_step", False, [mistakes.undo_by_rows]),
        ("kept too much", compaction, "find_expired_segment_keys", (), [events.busy_day, *[events.idle_days] * 3]),
    ],
)
def test_a_missing_guard_is_noticed(
    monkeypatch: pytest.MonkeyPatch, rule: str, module: object, name: str, result: object, actions: list[Action]
) -> None:
    actions = [*actions, *[questions.show] * 10]
    shape = Shape(has_copy_bucket=events.move in actions)
    plots = (Plot(shape, tuple(Step(action, seed) for seed, action in enumerate(actions, first))) for first in range(100))
    with monkeypatch.context() as patch:
        patch.setattr(module, name, lambda *_: result)
        broken = next(outcome for outcome in map(play, plots) if outcome.violation)
    assert broken.violation and broken.violation.rule == rule
    assert not play(broken.played).violation


def test_a_failure_shrinks_to_the_steps_that_it_needs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replay.Stream, "find_zxid_before_epoch", lambda *_: None)
    actions = (events.writes, questions.show, events.election, events.change_retention, events.writes, questions.top)
    shortest = shrink(play(Plot(Shape(1, True), tuple(map(Step, actions))))).played
    assert shortest == Plot(Shape(), (Step(events.election), Step(events.writes), Step(questions.top)))


@pytest.mark.slow
def test_a_run_continues_after_the_lives_that_have_passed(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "tests.tools.lives", "--results", str(tmp_path / "results"), "--count"]
    subprocess.run([*command, "2"], check=True)
    output = subprocess.check_output([*command, "3"], text=True)
    assert "2 lives have passed with this code before" in output
    assert "3 lives, 0 failed" in output
