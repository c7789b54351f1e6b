"""The operator's end of a command with --cluster that a member must execute. `request_handler` is the member's end."""

import json
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from functools import partial
from uuid import uuid4

from zkboot.aws.s3_store import S3Store
from zkboot.cli.command import Document, OnMember
from zkboot.cli.hints import place_of
from zkboot.cli.shared import confirm, nothing_done, settings_of
from zkboot.errors import EXIT_DONE, UnknownFact, UsageError, ZkbootError
from zkboot.loop import cycle_log
from zkboot.record import store as records
from zkboot.remote import choice, run_command
from zkboot.remote.facts import Facts, Member, for_command, with_launches
from zkboot.remote.holdups import find_holdups
from zkboot.remote.progress import Progress
from zkboot.remote.request import LIFE, QUESTION, Answer, Question, Request
from zkboot.remote.run_command import TOO_OLD, NoWay
from zkboot.settings.keys import Settings
from zkboot.text import escape_unprintable, quote_for_shell

MOST_TRIED = 3


def send(options: Namespace, argv: list[str], way: OnMember) -> int:
    """Let a member run the command line, show its confirmation prompt on this machine, and return the member's exit code."""
    argv = for_member(argv)
    place = place_of(options)
    way.expect_allowed(argv)
    progress = cycle_log.DeduplicatingLogger(
        sys.stderr, cycle_log.format_json_line if options.json else cycle_log.format_text_line
    )
    with nothing_done():
        settings = settings_of(options)
        facts = for_command(settings, choosing=options.instance is None, acting=way.document is not Document.LOOK)
        skew = facts.now - time.time()
        for why in facts.unknown:
            progress(f"going on, although this is unknown: {why}")
        if options.command in ("plan", "status") and options.instance is None:  # the member that answers knows only of itself
            for holdup in find_holdups(with_launches(settings, facts)):
                progress(place.text(escape_unprintable(holdup.problem)))
        members = _members(options, settings, facts)[:MOST_TRIED]
        caller = run_command.caller(settings)
    generation = facts.record.generation if facts.record else 0

    def run(member: Member, plan: str = "", before: str = "") -> tuple[int, str]:
        if member.metrics and "Version" not in member.metrics:
            raise NoWay(TOO_OLD.format(member.id))
        now = time.time() + skew
        adapted = partial(place.output, speaker=member.id)
        request = Request(uuid4().hex, int(now) + LIFE, generation, argv, plan, before, caller)
        logged = Progress(settings, member.id, request, now, lambda line: print(adapted(line), file=sys.stderr, flush=True))

        def waiting(sentence: str) -> None:
            if not options.json:
                logged.look()
            progress(sentence)

        answer = run_command.run(settings, way.document, member.id, request, waiting)
        return answer.code, _show(_without(answer, logged.shown), adapted)

    member = members[0]
    try:
        member, (code, asked) = _first_that_answers(members, run, way.document is Document.LOOK, progress)
        if not asked:
            return code
        question = Question(**json.loads(asked.splitlines()[0]))
        effect = f"on {member.id} {question.effect}"
        if options.confirm or not sys.stdin.isatty():
            progress(f"`zkboot {options.command}` {effect}")
        confirm(options, settings, effect)
        return run(member, question.plan, question.before)[0]
    except NoWay as error:
        by_hand = f"log in to {member.id} and type: sudo zkboot {' '.join(map(quote_for_shell, argv))}"
        raise NoWay(f"nothing was done, because {error}", by_hand) from error


def _first_that_answers(
    members: list[Member], run: Callable[[Member], tuple[int, str]], harmless: bool, tell: Callable[[str], None]
) -> tuple[Member, tuple[int, str]]:
    """Run the command on one member after the other, and return the first member that answers, with its result.

    After a member that may have received the command, no other member is tried, unless the command is `read_only`. If no member
    answers, the first member's error is raised.
    """
    failures: list[ZkbootError] = []
    for member in members:
        if failures:
            tell(f"trying {member.id}, because {failures[-1].problem}")
        try:
            return member, run(member)
        except (NoWay, UnknownFact) as error:
            if isinstance(error, UnknownFact) and (error.is_permanent or not harmless):
                raise
            failures.append(error)
    raise failures[0]


def _without(answer: Answer, shown: list[str]) -> Answer:
    """Drop the lines that the terminal has already shown as progress. A file or a pipe gets the whole output."""
    if not (sys.stdout.isatty() and sys.stderr.isatty()):
        return answer
    lines = answer.output.splitlines(keepends=True)
    return answer._replace(output="".join(line for line in lines if escape_unprintable(line.rstrip("\n")) not in shown))


def _show(answer: Answer, adapted: Callable[[str], str]) -> str:
    """Print the member's output and errors. Return the member's confirmation question as JSON, or "" if there is none."""
    errors, _, question = answer.errors.partition(QUESTION) if answer.code == EXIT_DONE else (answer.errors, "", "")
    print(adapted(answer.output), end="", flush=True)
    sys.stderr.write(adapted(errors))
    return question


def for_member(argv: list[str]) -> list[str]:
    """Return the command line without the options that say where the command runs."""
    kept = []
    words = iter(argv)
    for word in words:
        if word.partition("=")[0] not in ("--cluster", "--region", "--instance", "--live"):
            kept.append(word)
        elif "=" not in word and word != "--live":
            next(words, "")
    return kept


def _members(options: Namespace, settings: Settings, facts: Facts) -> list[Member]:
    """Return the members that may execute the command, the most suitable first."""
    named = options.instance
    if named is None and options.command == "leave":
        raise UsageError("it is not known which member shall leave", "name it with --instance")
    if named is None and options.command == "reseed" and not (options.abort or (facts.record and facts.record.intent)):
        named = choice.with_newest_data(facts, records.read_reports(S3Store(settings), settings.cluster))
    return choice.suitable(facts) if named is None else [choice.named(facts, named)]
