"""The generations that may lack acknowledged writes, and the period of each loss.

A lost period begins with the last transaction that is known to be kept, and ends when the next generation begins.
"""

from zkboot.model import ClusterRecord, DataLoss, KeptTransaction
from zkboot.policy.data_loss import generation_may_have_writes
from zkboot.text import format_time

MAX_RECORDED_LOSSES = 5  # losses of earlier generations in the record
REPAIR_PAGE = "docs/after-lost-writes.md"


def choose_last_kept(data_end: KeptTransaction, fork_point: KeptTransaction | None) -> KeptTransaction:
    """Return where a loss begins. After a fork, the past that is given up has other writes from the fork on."""
    return fork_point if fork_point and fork_point.zxid <= data_end.zxid else data_end


def list_data_losses(record: ClusterRecord) -> tuple[DataLoss, ...]:
    """Return the last generations that may lack writes, oldest first. The record's own generation is included."""
    origin = record.origin
    if origin is None or origin.whole:
        return record.losses
    kept_zxid = origin.zxid if origin.kept is None else origin.kept
    return (*record.losses, DataLoss(record.generation, origin.at, kept_zxid, origin.since))


def losses_for_next_generation(record: ClusterRecord) -> tuple[DataLoss, ...]:
    """Return the losses for the record of the next generation. A generation that no client has seen has lost nothing."""
    return list_data_losses(record)[-MAX_RECORDED_LOSSES:] if generation_may_have_writes(record) else record.losses


def describe_data_losses(record: ClusterRecord) -> str:
    """Return a line about the recovery that began this generation, and one about earlier losses; "" if neither is recorded."""
    lines = []
    if origin := record.origin:
        result = "nothing was lost in this recovery" if origin.whole else _describe_own_loss(list_data_losses(record)[-1])
        lines.append(f"generation {record.generation} began at {format_time(origin.at)}: {result}")
    if record.losses:
        generations = ", ".join(str(loss.generation) for loss in record.losses)
        lines.append(
            f"earlier recoveries with a loss: generation {generations}; the last lost period is "
            f"{_describe_lost_period(record.losses[-1])}; unless you have repaired your applications since, see {REPAIR_PAGE}"
        )
    return "\n".join(lines)


def describe_period(since: float | None, until: float | None) -> str:
    """Return a period with its two times. `since` is None if it is unknown, and `until` is None if the period still goes on."""
    beginning = "an unknown time" if since is None else format_time(since)
    return f"from {beginning} until {'now' if until is None else format_time(until)}"


def _describe_own_loss(loss: DataLoss) -> str:
    lost = f"writes after transaction {loss.zxid:#x} may be missing" if loss.zxid else "all earlier writes are missing"
    return f"{lost}, and all sessions were ended; the lost period is {_describe_lost_period(loss)}; see {REPAIR_PAGE}"


def _describe_lost_period(loss: DataLoss) -> str:
    return describe_period(loss.since, loss.at) if loss.zxid else f"from the cluster's creation until {format_time(loss.at)}"
