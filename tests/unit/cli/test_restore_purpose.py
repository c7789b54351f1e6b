"""`zkboot restore` from another cluster of the same name: what it asks, what it refuses, and which cluster it marks."""

import io
import json
import re
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab.sample_cycle import RECORD, SERVING_OBSERVATION
from tests.lab.stream import BACKUPS_PREFIX, make_repository
from tests.unit.regions import OWN, Away, Site, make_copy_bucket, marked, ran, switch_stream_off
from tests.unit.streams import START_TIME
from zkboot.backup import moved_marker
from zkboot.backup.moved_marker import MovedMarker, MoveReason
from zkboot.cli import backup_selection, cluster_move, parser, recovery_prompt, request_sender, restore_command
from zkboot.errors import EndedBySignal, UsageError
from zkboot.host.clock import SystemClock
from zkboot.model import ClusterIdentity, ClusterRecord, GenerationState
from zkboot.operator import forced_recovery, preconditions
from zkboot.remote import member_selection, run_command
from zkboot.remote.request import QUESTION_PREFIX, CommandResult, Request
from zkboot.restore import active_cluster

COPIES = f"s3://copies/{BACKUPS_PREFIX}"
CONFIRM = ("--confirm", "test")


class Stack(Site):
    """A stack in the other region, on which the command runs. The stream of production, the cluster `c`, is long silent."""

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch) -> None:
        self.copies, self.patch = make_copy_bucket(patch), patch
        super().__init__("new", self.copies, folder)
        self.backup = ran(self.copies, OWN, START_TIME)
        self.restore_count = 0
        self.is_interrupted = False
        self.exit_code = 0
        self.record.intent = self.record.state = None
        self.world.clock = SystemClock()
        self.world.metadata = SimpleNamespace(
            get_instance_identity=lambda: SimpleNamespace(instance_id="", scope=self.record.scope)
        )
        for module in (restore_command, cluster_move):
            patch.setattr(module, "build_world", lambda settings: self.world)
            patch.setattr(module, "open_backup_buckets", lambda settings: self.buckets)
        for module in (restore_command, backup_selection):
            patch.setattr(module, "load_command_settings", lambda options: self.settings)
        for module in (recovery_prompt, cluster_move):
            patch.setattr(module, "plan_cycle", lambda *_: SimpleNamespace(observation=None))
        patch.setattr("zkboot.record.store.read_record", lambda *_: (self.record, ""))
        patch.setattr(restore_command, "start_generation_and_back_up", lambda _, run, done: run(self.world, self.settings, print))
        patch.setattr(forced_recovery, "start_new_generation", self.complete_generation)

    def complete_generation(self, *arguments: Any) -> int:
        """Do what the members do, which know only the buckets, and not the command line."""
        self.restore_count += 1
        self.restored(self.backup, START_TIME + 600)
        self.record.source = arguments[-1]
        if self.is_interrupted:
            raise EndedBySignal(2)
        return self.exit_code

    def type(self, *flags: str, answers: str = "") -> int:
        terminal = io.StringIO(answers)
        self.patch.setattr(terminal, "isatty", lambda: bool(answers))
        self.patch.setattr("sys.stdin", terminal)
        return parser.run_command_line(["restore", "--from", COPIES, *flags])

    def back_up(self) -> None:
        ran(self.copies, ClusterIdentity("new", 3), START_TIME + 900)


@pytest.fixture
def stack(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Stack:
    return Stack(tmp_path, monkeypatch)


@pytest.mark.parametrize("case", ["silent", "stream off", "interrupted"])
def test_a_rehearsal_never_marks_production(stack: Stack, case: str, capsys: pytest.CaptureFixture[str]) -> None:
    if case == "stream off":
        switch_stream_off(stack.copies)
    stack.is_interrupted = case == "interrupted"
    assert stack.type("--rehearsal", *CONFIRM) == (130 if stack.is_interrupted else 0)
    assert marked(stack.copies) == marked(stack.first) == {"new"}
    assert "--clients-stay-here" not in "".join(capsys.readouterr()) + stack.warning


@pytest.mark.parametrize("answers", ["", "clients-stay-here\n"], ids=["no terminal", "terminal"])
def test_a_script_without_a_purpose_is_refused(stack: Stack, answers: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert (stack.type(*CONFIRM, answers=answers), stack.restore_count) == (2, 0)
    assert marked(stack.copies) == marked(stack.first) == set()
    refusal = capsys.readouterr().err
    assert all(flag in refusal for flag in ("--rehearsal", "--clients-stay-here", "--planned-move"))


@pytest.mark.parametrize("answer", ["rehearsal", "clients-stay-here"])
def test_the_advice_to_confirm_carries_the_answer(stack: Stack, answer: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert stack.type(answers=f"{answer}\nno\n") == 2
    flags = capsys.readouterr().err.rpartition("give the cluster's name: ")[2].split()
    assert stack.type(*flags) == 0 and marked(stack.copies) == {"new" if answer == "rehearsal" else "c"}


@pytest.mark.parametrize("exit_code", [130, 1], ids=["interrupted", "timed out"])
def test_a_move_that_the_members_finish_names_the_command_that_marks(
    stack: Stack, exit_code: int, capsys: pytest.CaptureFixture[str]
) -> None:
    stack.is_interrupted, stack.exit_code = exit_code == 130, exit_code
    assert stack.type("--clients-stay-here", *CONFIRM) == exit_code and not marked(stack.copies)
    (printed,) = re.findall("is not marked as moved yet.* type `zkboot (.*?)`", capsys.readouterr().out)
    assert parser.run_command_line([*printed.split(), *CONFIRM]) == 0
    assert (marked(stack.copies), stack.restore_count) == ({"c"}, 1)


def test_a_move_that_has_not_begun_does_not_advise_to_mark(stack: Stack, capsys: pytest.CaptureFixture[str]) -> None:
    stack.patch.setattr(forced_recovery, "start_new_generation", lambda *_: 1)
    assert stack.type("--clients-stay-here", *CONFIRM) == 1 and "--clients-stay-here" not in "".join(capsys.readouterr())


def test_the_real_day_after_a_rehearsal_needs_no_cluster_id(stack: Stack, capsys: pytest.CaptureFixture[str]) -> None:
    assert stack.type("--rehearsal", *CONFIRM) == 0
    stack.back_up()
    assert stack.backups.suggest_restore_without_record().startswith(f"`zkboot restore --from {COPIES} --of c`")
    assert stack.type("--clients-stay-here", *CONFIRM) == 0 and "cluster c is marked as moved" in capsys.readouterr().out
    assert marked(stack.copies) == marked(stack.first) == {"c"}


def test_an_inferred_marker_chooses_no_cluster(stack: Stack) -> None:
    stack.back_up()
    moved_marker.write_marker(make_repository(stack.copies), "new", MovedMarker("c", 1, MoveReason.REHEARSAL))
    assert stack.type("--clients-stay-here", *CONFIRM) == 1 and not stack.restore_count
    assert all(f"`--of {cluster_id}`" in stack.backups.suggest_restore_without_record() for cluster_id in ("c", "new"))


@pytest.mark.parametrize(
    ("answers", "marks"),
    [
        ("rehearsal\ntest\n", {"new"}),
        ("--clients-stay-here\ntest\n", {"c"}),
        ("test\ntest\n", set()),
        ("\ntest\n", set()),
        ("rehearsal\nno\n", set()),
        ("", set()),
    ],
)
def test_a_terminal_is_asked_and_has_no_default(stack: Stack, answers: str, marks: set[str]) -> None:
    assert (stack.type(answers=answers), stack.restore_count) == ((0, 1) if marks else (2, 0))
    assert marked(stack.copies) == marks


@pytest.mark.parametrize(("flags", "agreed"), [((), True), (CONFIRM, False)])
def test_a_confirmation_from_another_machine_is_no_answer(stack: Stack, flags: tuple[str, ...], agreed: bool) -> None:
    options = parser.parse_command_line(["restore", "--from", COPIES, *flags])
    options.operator = SimpleNamespace(agreed=agreed)
    with pytest.raises(UsageError, match="Add --rehearsal"):
        restore_command.restore(options)


@pytest.mark.parametrize("flags", ["--clients-stay-here", "--planned-move", "--abort", "--to a", "--set backup.bucket=other"])
def test_a_rehearsal_refuses_what_contradicts_it(stack: Stack, flags: str) -> None:
    assert stack.type("--rehearsal", *flags.split(), *CONFIRM) == 2 and not marked(stack.copies)


@pytest.mark.parametrize("case", ["its own data", "shares the copy bucket", "has succeeded the source"])
def test_a_rehearsal_in_productions_region_does_nothing(stack: Stack, case: str, capsys: pytest.CaptureFixture[str]) -> None:
    if case == "its own data":
        stack.record.cluster_id = "c"
    elif case == "shares the copy bucket":
        stack.back_up()
    else:
        moved_marker.write_marker(stack.buckets.primary, "c", MovedMarker("new", 1))
    assert stack.type("--rehearsal", "--of", "c", "--replace-live", *CONFIRM) == 1
    refusal = "needs the data of another cluster" if case == "its own data" else "counts as active"
    assert refusal in capsys.readouterr().err and not stack.restore_count and not marked(stack.copies)


def test_a_rehearsal_is_refused_if_the_cluster_became_active_during_the_question(stack: Stack) -> None:
    stack.patch.setattr(
        restore_command,
        "confirm_with_cluster_name",
        lambda *_: active_cluster.mark_competitors_moved(stack.buckets, "new", {"c": 1}),
    )
    assert stack.type("--rehearsal") == 1 and not stack.restore_count and marked(stack.copies) == {"c"}


def test_no_rehearsal_begins_without_its_marker(stack: Stack) -> None:
    stack.patch.setattr(stack.copies, "put", Away().put)
    assert stack.type("--rehearsal", *CONFIRM) != 0 and not stack.restore_count


def test_a_move_back_without_the_check_says_so(stack: Stack, capsys: pytest.CaptureFixture[str]) -> None:
    moved_marker.write_marker(make_repository(stack.copies), "new", MovedMarker("c", 1))
    assert stack.type("--clients-stay-here", "--dry-run") == 0 and "Without --planned-move" in capsys.readouterr().out


def test_a_refused_rehearsal_leaves_no_marker(stack: Stack) -> None:
    record = ClusterRecord(1, "", "new", stack.record.scope, 3, GenerationState.CREATED, "", True, (3,), 0, {})
    stack.patch.setattr(cluster_move, "plan_cycle", lambda *_: SimpleNamespace(observation=SimpleNamespace(record=record)))
    stack.patch.setattr(preconditions, "explain_why_ensemble_may_serve", lambda *_: "the ensemble serves")
    assert stack.type("--rehearsal", *CONFIRM) == 1 and not marked(stack.copies)


def send_to_member(stack: Stack, answer: Callable[[Request], CommandResult], *argv: str) -> int:
    facts = SimpleNamespace(now=0.0, failed_calls=(), record=stack.record)
    stack.patch.setattr(request_sender, "load_command_settings", lambda options: stack.settings)
    stack.patch.setattr(request_sender, "gather_facts_for_command", lambda *_, **__: facts)
    stack.patch.setattr(member_selection, "rank_members_for_command", lambda facts: [SimpleNamespace(id="i-1", metrics={})])
    stack.patch.setattr(run_command, "fetch_caller_arn", lambda settings: "")
    stack.patch.setattr(run_command, "send_request_and_wait", lambda *arguments: answer(arguments[3]))
    options = parser.parse_command_line(list(argv))
    return request_sender.run_command_on_member(options, list(argv), options.definition.on_member)


def test_a_member_of_0_20_gets_no_chance_to_guess(stack: Stack) -> None:
    def answer(request: Request) -> CommandResult:
        """Such a member asks for the purpose only if the command line has no --confirm."""
        plan = "digest" if "--confirm" in request.argv else "purpose"
        return CommandResult(0, "", "" if request.plan else QUESTION_PREFIX + json.dumps({"effect": "restores", "plan": plan}))

    with pytest.raises(UsageError, match="Add --rehearsal"):
        send_to_member(stack, answer, "restore", "--adopt-cluster-id", *CONFIRM)


def test_ctrl_c_on_the_operators_machine_names_the_way_to_cancel(stack: Stack) -> None:
    def answer(request: Request) -> CommandResult:
        if request.plan:
            raise EndedBySignal(2)
        return CommandResult(0, "", QUESTION_PREFIX + '{"effect": "stops every member", "plan": "digest"}')

    with pytest.raises(EndedBySignal) as ended:
        send_to_member(stack, answer, "restore", *CONFIRM)
    assert "`zkboot restore --abort` cancels it" in ended.value.remaining_work


@pytest.mark.parametrize("answer", ["rehearsal", "clients-stay-here"])
def test_a_purpose_that_is_typed_at_the_prompt_does_not_replace_a_serving_ensemble(stack: Stack, answer: str) -> None:
    record = ClusterRecord(1, "", "new", stack.record.scope, 3, GenerationState.CREATED, "", True, (3,), 0, {})
    stack.patch.setattr(cluster_move, "plan_cycle", lambda *_: SimpleNamespace(observation=SimpleNamespace(record=record)))
    stack.patch.setattr(preconditions, "explain_why_ensemble_may_serve", lambda *_: "the ensemble serves")
    assert stack.type(answers=f"{answer}\ntest\n") == 1 and not stack.restore_count and not marked(stack.copies)


def test_a_mistyped_id_marks_no_other_cluster_in_its_place(stack: Stack) -> None:
    assert stack.type("--rehearsal", *CONFIRM) == 0
    assert parser.run_command_line(["restore", "--clients-stay-here", "--of", "mistyped", *CONFIRM]) == 1
    assert marked(stack.copies) == {"new"}


def test_a_dry_run_does_not_approve_a_rehearsal_on_production(stack: Stack, capsys: pytest.CaptureFixture[str]) -> None:
    stack.back_up()
    assert stack.type("--rehearsal", "--of", "c", "--dry-run") == 1 and "counts as active" in capsys.readouterr().err


@pytest.mark.parametrize(("is_rehearsal", "advice"), [(True, "that is a rehearsal"), (False, "check --region")])
def test_a_refused_rehearsal_is_not_advised_to_take_the_clients(
    stack: Stack, is_rehearsal: bool, advice: str, capsys: pytest.CaptureFixture[str]
) -> None:
    if is_rehearsal:
        assert stack.type("--rehearsal", *CONFIRM) == 0
    serving = SERVING_OBSERVATION._replace(record=RECORD._replace(cluster_id="new", intent=None))
    stack.patch.setattr(cluster_move, "plan_cycle", lambda *_: SimpleNamespace(observation=serving))
    assert stack.type("--rehearsal", *CONFIRM) == 1 and advice in capsys.readouterr().err
