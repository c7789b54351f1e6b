"""The steps that zkboot offers in an outage, and what happens to an operator who takes them."""

from contextlib import nullcontext

import pytest

from tests.lab.sim import advice_judge, switches
from tests.lab.sim.director import Director
from tests.lab.sim.hasty_operator import HASTY_OPERATOR, HastyOperator
from tests.lab.sim.node import Node
from tests.lab.sim.printed_steps import Step, parse_steps
from tests.sim.shared import leader_last
from zkboot.loop import pause

pytestmark = pytest.mark.slow  # the random schedules have the same judges

LONG_SECONDS = 150.0


class Outage:
    """An ensemble of three voters whose texts are judged. Only the two `struck` members have the last writes."""

    def __init__(self, directed: Director) -> None:
        self.directed, self.sim = directed, directed.sim
        self.survivor, *struck = leader_last(directed.grow(3), directed)
        self.struck = sorted(struck, key=lambda node: node.id)
        self.operator = HastyOperator(self.sim, 0, frozenset({HASTY_OPERATOR}))
        self.sim.fleet.frozen = False
        self.sim.part(*struck)
        directed.run(2)

    def fail_hosts(self) -> None:
        for node in self.struck:
            self.sim.fail_host(node)
        self.sim.islands.clear()

    def steps(self, node: Node | None = None) -> tuple[Step, ...]:
        """Return the steps that `plan` prints on that node, by default on the survivor."""
        last = (node or self.survivor).last
        return parse_steps(advice_judge.list_printed_texts(last)[1]) if last else ()

    def wait_for(self, verb: str) -> Step:
        self.directed.wait(lambda: any(step.verb == verb for step in self.steps()), f"the advice `{verb}`", 2 * LONG_SECONDS)
        return next(step for step in self.steps() if step.verb == verb)

    def has_offered(self, command: str) -> bool:
        return any(command in line for line in self.sim.story) or any(command in step.sentence for step in self.steps())

    def has_found(self, violation: str) -> bool:
        return any(text.startswith(violation) for text in self.sim.ledger.found)


@pytest.fixture
def outage(directed: Director) -> Outage:
    return Outage(directed)


@pytest.mark.parametrize(("point", "is_impatient"), (("before build", False), ("before prove", False), ("before build", True)))
def test_no_termination_is_offered_for_a_slow_seed(outage: Outage, point: str, is_impatient: bool) -> None:
    seed, lost = outage.struck
    with switches.switched_off(switches.IMPATIENT_ADVICE) if is_impatient else nullcontext():
        outage.directed.terminate(lost, outage.survivor)
        outage.sim.islands.clear()
        outage.directed.reach(seed, point)
        outage.directed.run(70)
    assert outage.has_found(advice_judge.LOSES_WHAT_WAITING_KEEPS) == is_impatient
    if not is_impatient:
        assert not outage.has_offered("aws ec2") and outage.has_offered(f"`zkboot logs --instance {seed.id}`")
        outage.directed.assert_recovers()


def test_a_seed_that_takes_very_long_gets_its_page_and_no_reboot(outage: Outage) -> None:
    seed, lost = outage.struck
    outage.directed.terminate(lost, outage.survivor)
    outage.sim.islands.clear()
    outage.directed.reach(seed, "before build")
    outage.directed.run(2 * LONG_SECONDS)
    assert not outage.has_offered("aws ec2") and outage.has_offered("shows the progress; see docs/troubleshooting.md#no-quorum")


def test_the_judge_finds_dead_hosts_that_are_counted_as_voters(outage: Outage) -> None:
    with switches.switched_off(switches.SILENT_VOTERS_CAN_VOTE + switches.IMPATIENT_ADVICE):
        outage.fail_hosts()
        outage.directed.run(60)
    assert outage.has_found(advice_judge.COUNTS_DEAD_VOTERS)


@pytest.mark.parametrize("brake", ("none", "require_lossless", "pause", "the termination hangs"))
def test_dead_hosts_get_their_page_and_no_command(outage: Outage, brake: str) -> None:
    outage.fail_hosts()
    if brake == "require_lossless":
        outage.sim.require_lossless()
    elif brake == "pause":
        pause.begin_pause(outage.survivor.world, "c", 3600)
    elif brake == "the termination hangs":
        for node in outage.struck:
            node.machine.hangs = True
        outage.directed.terminate(*outage.struck)
    outage.directed.wait(lambda: outage.survivor.said.endswith("; next step: see docs/dead-hosts.md"), "the page", LONG_SECONDS)
    outage.directed.run(60)
    assert not outage.has_offered("aws ec2") and not outage.steps()


def test_a_stopped_member_is_started(outage: Outage) -> None:
    outage.sim.fleet.frozen = True
    outage.sim.islands.clear()
    for node in outage.struck:
        outage.sim.fleet.stop(node.machine, True)
    outage.operator.take(outage.wait_for("start"), outage.survivor)
    outage.directed.assert_recovers()
    assert not outage.sim.ledger.excused and outage.directed.record().generation == 1


def test_a_member_that_is_cut_off_offers_no_step_against_the_quorum(outage: Outage) -> None:
    outage.sim.require_lossless()
    outage.directed.run(LONG_SECONDS)
    assert outage.has_offered("shows which instances are alive") and not outage.has_offered("aws ec2")
    outage.directed.assert_recovers()
