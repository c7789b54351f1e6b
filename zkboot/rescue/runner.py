"""The loop of `zkboot rescue`: read the facts, decide, take one step, and read the facts again."""

import re
from collections.abc import Callable, Iterable
from typing import NamedTuple, Protocol

from zkboot.errors import EndedBySignal, UnknownFact, UsageError, ZkbootError, remaining_work_on_signal
from zkboot.rescue import bring_back, give_up, questions
from zkboot.rescue.facts import RescueFacts
from zkboot.rescue.questions import Question
from zkboot.rescue.steps import PAGE, Consent, Operation, Plan, Step, is_replacement_suspended
from zkboot.text import escape_unprintable, format_duration

POLL_INTERVAL_SECONDS = 10.0
REPEAT_ADVICE = "the rescue is not finished, and the same command finishes it"
RECOVERIES = (Operation.RESEED, Operation.RESTORE)


class Cluster(Protocol):
    """The cluster as a rescue sees and changes it. `gather_facts` and `take_step` raise ZkbootError."""

    def gather_facts(self) -> RescueFacts: ...

    def take_step(self, step: Step, consent: Consent) -> None: ...

    def monotonic(self) -> float: ...

    def sleep(self, seconds: float) -> None: ...


class Form(NamedTuple):
    """One of the two forms of the command."""

    propose: Callable[[RescueFacts, frozenset[str]], Consent]
    ask: Callable[[RescueFacts, Consent], Question]
    decide: Callable[[RescueFacts, Consent], Plan]


BRING_BACK = Form(bring_back.propose, questions.ask_to_bring_back, bring_back.decide)
GIVE_UP = Form(give_up.propose, questions.ask_to_give_up, give_up.decide)


class Terminal(NamedTuple):
    show: Callable[[str], None]  # a line of the question
    log: Callable[[str], None]  # the progress
    confirm: Callable[[str], None]  # gets the effect, and raises UsageError unless the operator agrees


def run_rescue(cluster: Cluster, form: Form, id_prefixes: Iterable[str], terminal: Terminal, timeout: float) -> None:
    """Ask the operator once, and return when a quorum serves and Auto Scaling works again. Raises ZkbootError."""
    with remaining_work_on_signal("nothing was done"):
        facts = cluster.gather_facts()
        if facts.failed_calls:
            raise UnknownFact(f"nothing was done, because some facts are missing: {facts.failed_calls[0]}", "try again")
        named = frozenset(_resolve_instance(facts, prefix) for prefix in id_prefixes)
        for line in questions.describe_hosts(facts):
            terminal.show(line)
        try:
            consent = form.propose(facts, named)
            plan = form.decide(facts, consent)
        except ZkbootError as refusal:
            raise _with_context(refusal, "nothing was done: ", facts) from refusal
        if plan == Plan():
            terminal.log("nothing was done, because a quorum serves by the members' last metrics")
            return
        question = form.ask(facts, consent)
        for line in question.details:
            terminal.show(line)
        terminal.confirm(question.effect)
    with remaining_work_on_signal(REPEAT_ADVICE):
        facts = _take_steps_until_done(cluster, form, consent, terminal.log, timeout)
    if facts.record.generation == consent.generation and form is BRING_BACK:
        terminal.log("a quorum serves again. Auto Scaling replaces the hosts that are left: `zkboot status --wait` follows that")
    else:
        terminal.log("a quorum serves again. If `zkboot status` says that writes may be missing, see docs/after-lost-writes.md")


def _resolve_instance(facts: RescueFacts, id_prefix: str) -> str:
    """Return the id that --instance names. An instance that has ended counts too, so that the command can be repeated."""
    former = {i for activity in facts.cluster.activities for i in re.findall(r"\bi-[0-9a-f]+", activity.description)}
    known = {host.id for host in facts.hosts} | facts.voter_ids | former
    matches = [instance_id for instance_id in known if id_prefix and instance_id.startswith(id_prefix)]
    if len(matches) != 1:
        raise UsageError(
            f"--instance {escape_unprintable(id_prefix)} does not name one instance of {facts.cluster.cluster}",
            f"choose one of: {', '.join(host.id for host in facts.hosts) or 'none'}",
        )
    return matches[0]


def _take_steps_until_done(
    cluster: Cluster, form: Form, consent: Consent, log: Callable[[str], None], timeout: float
) -> RescueFacts:
    """Return the last facts. Between two waits, each step is tried only once: AWS shows its effect late, or has refused it."""
    deadline = cluster.monotonic() + timeout
    tried: set[Step] = set()
    while True:
        try:
            facts = cluster.gather_facts()
        except UnknownFact as error:
            _raise_if_permanent(error)
            plan = Plan(waiting_for=f"an answer of AWS: {error.problem}")
        else:
            try:
                plan = form.decide(facts, consent)
            except ZkbootError as refusal:
                raise _with_context(refusal, "", facts) from refusal
            if plan == Plan():
                return facts
        if step := next((step for step in plan.steps if step not in tried), None):
            tried.add(step)
            _take_step(cluster, step, consent, log)
            if step.operation is Operation.SUSPEND:  # a termination that Auto Scaling has just decided must show before a stop
                cluster.sleep(2 * POLL_INTERVAL_SECONDS)
            continue
        awaited = plan.waiting_for or f"the effect of the step: {plan.steps[0]}"
        if cluster.monotonic() >= deadline:
            problem = f"after {format_duration(timeout)}, the rescue still waits for {awaited}"
            raise UnknownFact(problem, f"{REPEAT_ADVICE}; see {PAGE}#limits")
        log(f"waiting for {awaited}")
        cluster.sleep(POLL_INTERVAL_SECONDS)
        tried.clear()


def _take_step(cluster: Cluster, step: Step, consent: Consent, log: Callable[[str], None]) -> None:
    log(f"step: {step}")
    if step.operation in RECOVERIES:
        _recover(cluster, step, consent, log)
        return
    try:
        cluster.take_step(step, consent)
    except UnknownFact as error:
        _raise_if_permanent(error)
        log(f"the step has failed, and is tried again: {error.problem}")


def _recover(cluster: Cluster, step: Step, consent: Consent, log: Callable[[str], None]) -> None:
    """A recovery is not tried again, because the member may be at work. Its own "nothing was done" is not true of the rescue."""
    try:
        cluster.take_step(step, consent)
    except EndedBySignal as ended:
        raise EndedBySignal(ended.signal_number, f"{REPEAT_ADVICE}. The recovery says: {ended.remaining_work}") from None
    except ZkbootError as error:
        facts = cluster.gather_facts()
        if facts.record.generation == consent.generation:
            raise _with_context(error, "the hosts are given up, but the recovery says: ", facts) from error
        log(f"generation {facts.record.generation} has begun, although the recovery says: {error.problem}")


def _raise_if_permanent(error: UnknownFact) -> None:
    if error.is_permanent:
        raise error.with_way_around(REPEAT_ADVICE) from error


def _with_context(refusal: ZkbootError, prefix: str, facts: RescueFacts) -> ZkbootError:
    """Return the refusal with what stays in force."""
    in_force = {"the pause": facts.cluster.pause, "the suspension of Auto Scaling": is_replacement_suspended(facts)}
    kept = "" if facts.is_adopting else " and ".join(name for name, applies in in_force.items() if applies)
    remark = f". Still in force: {kept}" if kept else ""
    error = ZkbootError(prefix + refusal.problem, refusal.next_step + remark)
    error.exit_code = refusal.exit_code
    return error
