"""The loop of `zkboot rescue`: read the facts, decide, take one step, and read the facts again."""

import re
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import NamedTuple, Protocol

from zkboot.errors import EndedBySignal, UnknownFact, UsageError, ZkbootError, remaining_work_on_signal
from zkboot.policy import lost_periods
from zkboot.rescue import bring_back, give_up, messages, questions, run_history
from zkboot.rescue.facts import RescueFacts, RunHistory
from zkboot.rescue.questions import Question
from zkboot.rescue.steps import PAGE, Consent, Operation, Plan, Step, is_suspension_in_force
from zkboot.text import escape_unprintable, format_duration

POLL_INTERVAL_SECONDS = 10.0
REMINDER_INTERVAL_SECONDS = 180.0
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
        facts = _look(cluster, RunHistory())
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
    _Run(cluster, form, consent, facts, terminal.log).finish(timeout)


def _look(cluster: Cluster, history: RunHistory) -> RescueFacts:
    facts = cluster.gather_facts()
    return replace(facts, run=run_history.add_look(history, facts))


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


class _Run:
    """A rescue after its question."""

    def __init__(self, cluster: Cluster, form: Form, consent: Consent, facts: RescueFacts, log: Callable[[str], None]) -> None:
        self._cluster = cluster
        self._form = form
        self._consent = consent
        self._log = log
        self._first_record = facts.record
        self._facts = facts  # of the last look
        self._last_step: Step | None = None  # taken since the last look
        self._told_at: dict[str, float] = {}  # by the text of a failed start

    def finish(self, timeout: float) -> None:
        try:
            self._take_steps_until_done(timeout)
        except EndedBySignal as ended:
            of_recovery = f". The recovery says: {ended.remaining_work}" if ended.remaining_work else ""
            raise EndedBySignal(ended.signal_number, self._advise_repeating() + of_recovery) from None
        self._log("the rescue is finished, and a quorum serves. `zkboot status --wait` follows the replacement of lost hosts")
        losses = list(messages.describe_losses(self._first_record, self._facts.record))
        if not losses and self._form is GIVE_UP:  # an interrupted run may have made the last recovery
            losses = lost_periods.describe_data_losses(self._facts.record).splitlines()
        for line in losses:
            self._log(line)

    def _take_steps_until_done(self, timeout: float) -> None:
        """Between two waits, each step is tried only once: AWS shows its effect late, or has refused it."""
        deadline = self._cluster.monotonic() + timeout
        tried: set[Step] = set()
        while (plan := self._look_and_decide()) != Plan():
            if step := next((step for step in plan.steps if step not in tried), None):
                tried.add(step)
                self._take_step(step)
                continue
            awaited = plan.waiting_for or f"the effect of the step: {plan.steps[0]}"
            if self._facts.run.has_timed_out:
                problem = f"after {format_duration(timeout)}, the rescue still waits for {awaited}"
                raise UnknownFact(". ".join([problem, *messages.describe_start_failures(self._facts)]), self._advise_all_ways())
            if self._cluster.monotonic() >= deadline:  # one more decision follows, for which a stop that hangs has failed
                self._remember(replace(self._facts.run, has_timed_out=True))
                continue
            self._log(f"waiting for {awaited}")
            self._cluster.sleep(POLL_INTERVAL_SECONDS)
            tried.clear()

    def _look_and_decide(self) -> Plan:
        had_quorum = self._facts.quorum_serves
        try:
            self._facts, self._last_step = _look(self._cluster, self._facts.run), None
        except UnknownFact as error:
            if error.is_permanent:
                raise error.with_way_around(self._advise_repeating()) from error
            return Plan(waiting_for=f"an answer of AWS: {error.problem}")
        if self._facts.quorum_serves != had_quorum:
            self._tell_change_of_quorum()
        self._tell_start_failures()
        try:
            return self._form.decide(self._facts, self._consent)
        except ZkbootError as refusal:
            raise _with_context(refusal, "", self._facts) from refusal

    def _tell_change_of_quorum(self) -> None:
        if not self._facts.quorum_serves:
            self._log("the quorum is no longer known to serve")
            return
        is_unfinished = self._facts.cluster.pause or is_suspension_in_force(self._facts)
        self._log("a quorum serves again" + (". Let this command finish, or no dead member is replaced" if is_unfinished else ""))
        if is_unfinished:  # or else `finish` says that in a moment
            for line in messages.describe_losses(self._first_record, self._facts.record):
                self._log(line)

    def _tell_start_failures(self) -> None:
        """Tell each failure with the other ways, and again before that has left the screen."""
        now = self._facts.cluster.now
        recent = {line for line, told_at in self._told_at.items() if now - told_at < REMINDER_INTERVAL_SECONDS}
        failures = [line for line in messages.describe_start_failures(self._facts) if line not in recent]
        self._told_at |= dict.fromkeys(failures, now)
        for line in failures:
            self._log(line)
        if failures and (ways := self._list_other_ways()):
            self._log("the rescue goes on trying. To take another way, press Ctrl-C, and type:")
            for way in ways:
                self._log(f"  - {way}")

    def _take_step(self, step: Step) -> None:
        if step.operation is Operation.RESUME:
            for line in messages.describe_released_hosts(self._facts):
                self._log(line)
        self._log(f"step: {step}")
        self._last_step = step
        if step.operation in RECOVERIES:
            self._recover(step)
            return
        try:
            self._cluster.take_step(step, self._consent)
        except UnknownFact as error:
            self._remember(run_history.add_step(self._facts, step, error.problem))
            if error.is_permanent:
                self._last_step = None
                advice = self._advise_all_ways() if step.operation is Operation.START else self._advise_repeating()
                raise error.with_way_around(advice) from error
            if step.operation is not Operation.START:  # the next look tells of a start
                self._log(f"the step has failed, and is tried again: {error.problem}")
        else:
            self._remember(run_history.add_step(self._facts, step))
        if step.operation is Operation.SUSPEND:  # a termination that Auto Scaling has just decided must show before a stop
            self._cluster.sleep(2 * POLL_INTERVAL_SECONDS)

    def _recover(self, step: Step) -> None:
        """A recovery is not tried again, because the member may be at work. Its "nothing was done" is not true of the rescue."""
        try:
            self._cluster.take_step(step, self._consent)
        except ZkbootError as error:
            facts = self._cluster.gather_facts()
            if facts.record.generation == self._consent.generation:
                raise _with_context(error, "the hosts are given up, but the recovery says: ", facts) from error
            self._log(f"generation {facts.record.generation} has begun, although the recovery says: {error.problem}")

    def _remember(self, history: RunHistory) -> None:
        self._facts = replace(self._facts, run=history)

    def _list_other_ways(self) -> list[str]:
        return bring_back.list_other_ways(self._facts, self._consent) if self._form is BRING_BACK else []

    def _advise_repeating(self) -> str:
        return messages.advise_repeating(self._facts, self._last_step)

    def _advise_all_ways(self) -> str:
        ways = "".join(f"\n  - {way}" for way in self._list_other_ways())
        return f"{self._advise_repeating()}; see {PAGE}#limits" + (f". The other ways:{ways}" if ways else "")


def _with_context(refusal: ZkbootError, prefix: str, facts: RescueFacts) -> ZkbootError:
    """Return the refusal with what stays in force."""
    in_force = {"the pause": facts.cluster.pause, "the suspension of Auto Scaling": is_suspension_in_force(facts)}
    kept = "" if facts.is_adopting else " and ".join(name for name, applies in in_force.items() if applies)
    remark = f". Still in force: {kept}" if kept else ""
    error = ZkbootError(prefix + refusal.problem, refusal.next_step + remark)
    error.exit_code = refusal.exit_code
    return error
