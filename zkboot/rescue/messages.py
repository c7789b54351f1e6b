"""What a rescue tells the operator after its question: how far it is, what stays in force, and what is lost.

This module does no I/O.
"""

from collections.abc import Iterator

from zkboot.model import ClusterRecord
from zkboot.policy import lost_periods
from zkboot.rescue import steps
from zkboot.rescue.facts import RescueFacts
from zkboot.rescue.steps import Operation, Step
from zkboot.text import format_time

REPEAT_ADVICE = "the rescue is not finished, and the same command finishes it"


def advise_repeating(facts: RescueFacts, step: Step | None) -> str:
    """Return what is left to do, and what stays in force until then. The facts do not show the effect of `step` yet."""
    operation = step.operation if step else None
    effects = []
    if pause := facts.cluster.pause:
        effects.append(f"no server starts (paused until {format_time(pause.until)})")
    elif operation is Operation.PAUSE:
        effects.append("no server starts (paused)")
    if steps.is_suspension_in_force(facts) or operation is Operation.SUSPEND:
        effects.append("no dead member is replaced")
    return f"{REPEAT_ADVICE}. Until then {', and '.join(effects)}" if effects else REPEAT_ADVICE


def describe_start_failures(facts: RescueFacts) -> list[str]:
    return [f"EC2 has not started {host}: {reason}" for host, reason in facts.run.start_failures.items()]


def describe_released_hosts(facts: RescueFacts) -> Iterator[str]:
    """Describe the hosts that the end of the suspension gives up."""
    for host in steps.list_hosts_at_risk(facts):
        cause = steps.why_host_cannot_return(facts, host)
        yield f"{host.id} is left to Auto Scaling, because {cause}. The quorum has every write, and does not need that host"


def describe_losses(before: ClusterRecord, record: ClusterRecord) -> Iterator[str]:
    """Describe the writes that a recovery may have lost, unless its generation was complete `before` the command."""
    last_created = max(before.created, default=0)
    losses = [loss for loss in lost_periods.list_data_losses(record) if loss.generation > last_created]
    if losses:
        periods = " and ".join(lost_periods.describe_period(loss.since, loss.at) for loss in losses)
        yield (
            f"the writes {periods} may be lost, and all sessions have ended. Repair applications such as Kafka, Solr and"
            f" ClickHouse before you start them: see {lost_periods.REPAIR_PAGE}"
        )
