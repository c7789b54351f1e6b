"""The steps that a text offers to an operator. They are read from the printed words, so that the words themselves are judged."""

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

LOSSY_VERBS = ("terminate", "reseed", "restore", "create")
SENTENCE_END_PATTERN = re.compile(r"\n|; (?=(?:[^`]*`[^`]*`)*[^`]*$)|\. (?=[A-Z`])")
COMMAND_PATTERN = re.compile(
    r"`aws ec2 (?P<ec2>reboot|stop|start|terminate)-instances(?P<flags>[^`]*)`"
    r"|`zkboot (?P<zkboot>reseed|restore|create)(?![^`]*--(?:abort|dry-run))(?P<arguments>[^`]*)`(?: on (?P<on>i-\w+))?"
)
TERMINATION_IN_WORDS_PATTERN = re.compile(r"\b[Tt]erminate (it|them|th(e|is|at) instance)\b")
WAIT_PATTERN = re.compile(r"(^|- |next step: )wait\b")
HEALING_PATTERN = re.compile(r"heals by itself: yes|the ensemble (recovers|heals) by itself")
INSTANCE_PATTERN = re.compile(r"\bi-\w+")


class Step(NamedTuple):
    """One offered step. `verb` is `wait`, or the name of its first command without `-instances`."""

    verb: str
    sentence: str
    instances: tuple[str, ...] = ()  # on which the command acts
    arguments: tuple[str, ...] = ()

    @property
    def promises_no_loss(self) -> bool:
        return bool(re.search("loses (no write|nothing)", self.sentence))

    @property
    def ends_servers(self) -> bool:
        """Whether the step ends the servers of its instances. A `zkboot` command refuses while a quorum may serve."""
        return self.verb in ("reboot", "stop", "terminate")

    @property
    def can_lose_writes(self) -> bool:
        return self.verb in LOSSY_VERBS and not self.promises_no_loss


@lru_cache(1024)
def parse_steps(text: str) -> tuple[Step, ...]:
    """Return the steps in their printed order. A command that only reads is no step."""
    steps = []
    for sentence in SENTENCE_END_PATTERN.split(text):
        if command := COMMAND_PATTERN.search(sentence):
            arguments = command["flags"] or command["arguments"] or ""
            instances = INSTANCE_PATTERN.findall(command["on"] or arguments)
            steps.append(Step(command["ec2"] or command["zkboot"], sentence, tuple(instances), tuple(arguments.split())))
        elif TERMINATION_IN_WORDS_PATTERN.search(sentence):
            steps.append(Step("terminate", sentence))
        elif WAIT_PATTERN.search(sentence):
            steps.append(Step("wait", sentence))
    return tuple(steps)


def list_steps_for_dead_hosts(status: str) -> tuple[Step, ...]:
    """Return what an operator may do by hand to the instances that this output of `status --cluster` calls dead hosts."""
    line = re.search(r"^dead hosts.*", status, re.MULTILINE)
    dead = tuple(INSTANCE_PATTERN.findall(line[0])) if line else ()
    in_hook = tuple(i for i in dead if re.search(f"^  {i} .* Terminating:Wait ", status, re.MULTILINE))
    steps = (
        Step("stop", "bring a host back with stop-instances and start-instances", in_hook, ("--force",)),
        Step("reboot", "bring a host back with reboot-instances", tuple(i for i in dead if i not in in_hook)),
        Step("terminate", "end the wait with terminate-instances, which loses writes", dead),
    )
    return tuple(step for step in steps if step.instances)


def promises_healing(text: str) -> bool:
    """Whether the text tells the operator to wait, or says that the ensemble heals by itself."""
    return bool(HEALING_PATTERN.search(text)) or any(step.verb == "wait" for step in parse_steps(text))


def find_faults_of_wording(steps: tuple[Step, ...]) -> Iterator[str]:
    """Yield what is wrong with the steps in any world: one that can lose writes must say so, name its instances, and be last."""
    for position, step in enumerate(steps):
        if not step.can_lose_writes:
            continue
        if not re.search(r"\bloses?\b", step.sentence):
            yield f"a step does not say that it can lose writes: {step.sentence}"
        if any(not later.can_lose_writes for later in steps[position:]):
            yield f"a step that can lose writes comes before one that cannot: {step.sentence}"
        named_in_words = set(INSTANCE_PATTERN.findall(COMMAND_PATTERN.sub("", step.sentence)))
        if step.verb == "terminate" and (not step.instances or named_in_words - set(step.instances)):
            yield f"a step does not name exactly the instances that it means: {step.sentence}"
