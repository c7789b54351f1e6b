"""A command with --cluster that a member must carry out: the operator's end. `answering` is the member's."""

import json
import shlex
import sys
import time
from argparse import Namespace
from uuid import uuid4

from zkboot.aws.s3 import S3Store
from zkboot.cli.command import OnMember
from zkboot.cli.shared import confirm, nothing_done, settings_of
from zkboot.errors import UsageError
from zkboot.loop import say
from zkboot.record import store as records
from zkboot.remote import run_command
from zkboot.remote.facts import Facts, Member, gather
from zkboot.remote.request import LIFE, QUESTION, Question, Request
from zkboot.remote.run_command import NoWay
from zkboot.settings.keys import Settings


def send(options: Namespace, argv: list[str], way: OnMember) -> int:
    """Let a member run the command line, and ask its question here. Returns the member's exit code."""
    argv = for_member(argv)
    way.expect_allowed(argv)
    with nothing_done():
        settings = settings_of(options)
        facts = gather(settings)
        member = _member(options, settings, facts)
    skew, generation = facts.now - time.time(), facts.record.generation if facts.record else 0
    progress = say.Say(sys.stderr, say.as_json if options.json else say.as_text)

    def run(plan: str = "", before: str = "") -> tuple[int, str]:
        request = Request(uuid4().hex, int(time.time() + skew) + LIFE, generation, argv, plan, before)
        answer = run_command.run(settings, way.document, member.id, request, progress)
        errors, _, question = answer.errors.partition(QUESTION) if answer.code == 0 else (answer.errors, "", "")
        print(answer.output, end="", flush=True)
        sys.stderr.write(errors.partition("failed to run commands: exit status")[0])  # the agent adds these words
        return answer.code, question

    try:
        if member.metrics and "Version" not in member.metrics:
            raise NoWay(f"the image of {member.id} is too old to take commands from here")
        code, asked = run()
        if not asked:
            return code
        question = Question(**json.loads(asked.splitlines()[0]))
        effect = f"on {member.id} {question.effect}"
        if options.confirm or not sys.stdin.isatty():
            progress(f"`zkboot {options.command}` {effect}")
        confirm(options, settings, effect)
        return run(question.plan, question.before)[0]
    except NoWay as error:
        raise NoWay(
            f"nothing was done, because {error}", f"log in to {member.id} and type: sudo zkboot {shlex.join(argv)}"
        ) from error


def for_member(argv: list[str]) -> list[str]:
    """The command line without the options that say where it runs."""
    kept, words = [], iter(argv)
    for word in words:
        if word.partition("=")[0] not in ("--cluster", "--region", "--instance", "--live"):
            kept.append(word)
        elif "=" not in word and word != "--live":
            next(words, "")
    return kept


def _member(options: Namespace, settings: Settings, facts: Facts) -> Member:
    named = options.instance
    if named is None and options.command == "leave":
        raise UsageError("it is not known which member shall leave", "name it with --instance")
    if named is None and options.command == "reseed" and not (options.abort or (facts.record and facts.record.intent)):
        named = run_command.with_newest_data(facts, records.read_reports(S3Store(settings), settings.cluster))
    return run_command.choose(facts, named)
