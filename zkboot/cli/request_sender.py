"""The operator's end of a command with --cluster that a member must execute. `request_handler` is the member's end."""

import json
import sys
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from uuid import uuid4

from zkboot.aws.s3_store import S3Store
from zkboot.cli import restore_purpose, typed_times
from zkboot.cli.command import MemberExecution, SsmDocument
from zkboot.cli.command_hints import make_hint_rewriter
from zkboot.cli.command_support import confirm_with_cluster_name, load_command_settings, report_nothing_done_on_signal
from zkboot.errors import EXIT_DONE, EndedBySignal, UnknownFact, UsageError, ZkbootError
from zkboot.loop import cycle_log
from zkboot.record import store as records
from zkboot.record.json_format import INTENT_COMMANDS
from zkboot.remote import member_selection, rollout_wait, run_command
from zkboot.remote.cluster_facts import add_launch_details, gather_facts_for_command
from zkboot.remote.command_progress import ProgressReader
from zkboot.remote.fact_types import ClusterFacts, GroupInstance
from zkboot.remote.instance_problems import find_instance_problems
from zkboot.remote.request import QUESTION_PREFIX, REQUEST_TTL_SECONDS, CommandResult, ConfirmationQuestion, Request
from zkboot.remote.run_command import RequestUndeliverable
from zkboot.settings.keys import Settings
from zkboot.text import escape_unprintable, quote_for_shell

MAX_MEMBERS_TRIED = 3
BOOT_WAIT_SECONDS = 300.0

MemberAnswer = tuple[int, ConfirmationQuestion | None]  # the exit code, and the question if the member has one


class MemberTooOld(UsageError):
    """The member's zkboot does not know a flag, and has done nothing. Another member may be newer."""


def run_command_on_member(
    options: Namespace,
    argv: list[str],
    member_execution: MemberExecution,
    check_question: Callable[[ConfirmationQuestion], None] = lambda question: None,
) -> int:
    """Let a member run the command line, show its confirmation prompt on this machine, and return the member's exit code.

    `check_question` gets the member's question before the operator does, and may raise an error to cancel the command.
    """
    argv = strip_routing_options(argv)
    member_execution.require_allowed_flags(argv)
    member_execution.check_options(options)
    started_at = time.time()
    log = cycle_log.DeduplicatingLogger(sys.stderr, cycle_log.format_json_line if options.json else cycle_log.format_text_line)
    with report_nothing_done_on_signal():
        settings = load_command_settings(options)
        facts = gather_facts_for_command(
            settings, choose_member=options.instance is None, record_required=member_execution.document is not SsmDocument.LOOK
        )
        if options.command == "restore" and options.place is not None and options.instance is None:
            facts = _wait_for_new_stack(settings, facts, log)
        clock_skew = facts.now - time.time()
        argv = typed_times.replace_flag_values(argv, typed_times.fix_relative_times(options, started_at + clock_skew))
        hints = make_hint_rewriter(options)
        for failure in facts.failed_calls:
            log(f"going on, although this is unknown: {failure}")
        if options.command in ("plan", "status") and options.instance is None:  # the member that answers knows only of itself
            for problem in find_instance_problems(add_launch_details(settings, facts)):
                log(hints.rewrite_text(escape_unprintable(problem.problem)))
        members = _select_candidate_members(options, settings, facts)[:MAX_MEMBERS_TRIED]
        caller = run_command.fetch_caller_arn(settings)
    generation = facts.record.generation if facts.record else 0
    read_only = member_execution.document is SsmDocument.LOOK

    def run_on(member: GroupInstance, plan: str = "", before: str = "") -> MemberAnswer:
        now = time.time() + clock_skew
        rewrite = partial(hints.rewrite_output, origin_instance=member.id)
        request = Request(uuid4().hex, int(now) + REQUEST_TTL_SECONDS, generation, argv, plan, before, caller)
        progress_reader = ProgressReader(
            settings, member.id, request, now, lambda line: print(rewrite(line), file=sys.stderr, flush=True)
        )

        def on_wait(sentence: str) -> None:
            if not options.json:
                progress_reader.show_new_lines()
            log(sentence)

        answer = run_command.send_request_and_wait(settings, member_execution.document, member.id, request, on_wait)
        _refuse_if_flag_is_unknown(options, member.id, answer)
        return answer.exit_code, _print_answer(_drop_lines_already_shown(answer, progress_reader.shown_lines), rewrite)

    member = members[0]
    try:
        member, (exit_code, question) = _try_members_in_order(members, run_on, read_only, log)
        if question and question.plan == restore_purpose.PURPOSE_QUESTION:
            argv.append(restore_purpose.ask_for_purpose(options, escape_unprintable(question.effect)))
            exit_code, question = run_on(member)
        if question is None:
            return exit_code
        check_question(question)
        if question.before and getattr(options, "before", None):
            options.before = question.before  # for the advice to repeat the command
        effect = f"on {member.id} {question.effect}"
        if options.confirm or not sys.stdin.isatty():
            log(f"`zkboot {options.command}` {effect}")
        with restore_purpose.keep_purpose_in_advice(options):
            confirm_with_cluster_name(options, settings, effect)
        with _add_cancel_advice_to_signal(options) if facts.record else nullcontext():
            return run_on(member, question.plan, question.before)[0]
    except RequestUndeliverable as error:
        manual_advice = f"log in to {member.id} and type: sudo zkboot {' '.join(map(quote_for_shell, argv))}"
        raise RequestUndeliverable(f"nothing was done, because {error}", manual_advice) from error


def _refuse_if_flag_is_unknown(options: Namespace, instance_id: str, answer: CommandResult) -> None:
    """Replace the error of a member's parser, after which an operator might leave a flag out.

    This machine has parsed the same command line, so only an older parser refuses it.
    """
    if answer.exit_code == UsageError.exit_code and f"see zkboot {options.command} --help" in answer.errors:
        raise MemberTooOld(
            f"{instance_id} has an older zkboot than this machine, and does not know one of the flags: nothing was done",
            "upgrade the members (docs/operations.md#upgrade), and run the command again. Do not just leave a flag out, because"
            " the command may then change more than you want",
        )


def _wait_for_new_stack(settings: Settings, facts: ClusterFacts, log: Callable[[str], None]) -> ClusterFacts:
    """Wait until each instance of a new stack has written its report, and return the facts of that moment.

    `terraform apply` ends before the instances have booted. After the time limit, the command's own checks name what is missing.
    """
    deadline = time.monotonic() + BOOT_WAIT_SECONDS
    while facts.desired and all(member.is_launching for member in facts.members) and time.monotonic() < deadline:
        booting = {member.id for member in facts.members} - records.list_reports(S3Store(settings), settings.cluster).keys()
        if facts.members and not booting:
            break
        log(f"waiting for the boot of {', '.join(sorted(booting)) or 'the first instance'}")
        time.sleep(rollout_wait.POLL_INTERVAL_SECONDS)
        facts = gather_facts_for_command(settings, choose_member=True, record_required=True)
    return facts


@contextmanager
def _add_cancel_advice_to_signal(options: Namespace) -> Iterator[None]:
    """Ctrl-C ends only the wait on this machine. Say how to cancel a confirmed command that replaces the ensemble's data."""
    try:
        yield
    except EndedBySignal as ended:
        if options.command in INTENT_COMMANDS and getattr(options, "path", None) is None:
            ended.remaining_work += (
                ". Ctrl-C does not cancel it, and `zkboot status` shows it only once the members begin to stop. From then until "
                f"the new generation begins, `zkboot {options.command} --abort` cancels it"
            )
        raise


def _try_members_in_order(
    members: list[GroupInstance], run_on: Callable[[GroupInstance], MemberAnswer], read_only: bool, log: Callable[[str], None]
) -> tuple[GroupInstance, MemberAnswer]:
    """Run the command on one member after the other, and return the first member that answers, with its result.

    After a member that may have received the command, no other member is tried, unless the command is `read_only`. If no member
    answers, the first member's error is raised.
    """
    failures: list[ZkbootError] = []
    for member in members:
        if failures:
            log(f"trying {member.id}, because {failures[-1].problem}")
        try:
            return member, run_on(member)
        except (RequestUndeliverable, MemberTooOld, UnknownFact) as error:
            if isinstance(error, UnknownFact) and (error.is_permanent or not read_only):
                raise
            failures.append(error)
    raise failures[0]


def _drop_lines_already_shown(answer: CommandResult, shown: list[str]) -> CommandResult:
    """Drop the lines that the terminal has already shown as progress. A file or a pipe gets the whole output."""
    if not (sys.stdout.isatty() and sys.stderr.isatty()):
        return answer
    lines = answer.output.splitlines(keepends=True)
    return answer._replace(output="".join(line for line in lines if escape_unprintable(line.rstrip("\n")) not in shown))


def _print_answer(answer: CommandResult, rewrite: Callable[[str], str]) -> ConfirmationQuestion | None:
    """Print the member's output and errors. Return the member's confirmation question, if there is one."""
    errors, _, question = answer.errors.partition(QUESTION_PREFIX) if answer.exit_code == EXIT_DONE else (answer.errors, "", "")
    print(rewrite(answer.output), end="", flush=True)
    sys.stderr.write(rewrite(errors))
    return ConfirmationQuestion(**json.loads(question.splitlines()[0])) if question else None


def strip_routing_options(argv: list[str]) -> list[str]:
    """Return the command line without the options for this machine: where the command runs, and the confirmation.

    Without `--confirm`, a member sends back each of its questions. With it, a member of 0.20.0 would guess a restore's purpose.
    """
    kept = []
    words = iter(argv)
    for word in words:
        if word.partition("=")[0] not in ("--cluster", "--region", "--instance", "--live", "--confirm"):
            kept.append(word)
        elif "=" not in word and word != "--live":
            next(words, "")
    return kept


def _select_candidate_members(options: Namespace, settings: Settings, facts: ClusterFacts) -> list[GroupInstance]:
    """Return the members that may execute the command, the most suitable first."""
    instance_id = options.instance
    if instance_id is None and options.command == "leave":
        raise UsageError("it is not known which member shall leave", "name it with --instance")
    if instance_id is None and options.command == "reseed" and not (options.abort or (facts.record and facts.record.intent)):
        instance_id = member_selection.find_instance_with_newest_data(
            facts, records.read_reports(S3Store(settings), settings.cluster)
        )
    return (
        member_selection.rank_members_for_command(facts)
        if instance_id is None
        else [member_selection.find_member_by_id_prefix(facts, instance_id)]
    )
