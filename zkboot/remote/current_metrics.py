"""Decides which of the members' metrics still describe the present. This module does no I/O.

A host that dies sends no last word, so its newest metrics say that it serves. Such metrics are outdated once the next ones are
overdue, or once later facts contradict them. The member's state is then unknown.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import takewhile
from typing import Any

Metrics = Mapping[str, Any]  # one document of `zkboot.monitoring.metrics`, with its "Time"

MIN_OVERDUE_SECONDS = 90.0
MAX_METRICS_AGE_SECONDS = 180.0  # older metrics are not read, unless timing.recover_interval is longer than a minute


def compute_overdue_seconds(recover_interval: float) -> float:
    """Return the age from which an instance's newest metrics are overdue. It sends them once in each `recover_interval`."""
    return max(MIN_OVERDUE_SECONDS, 1.5 * recover_interval)


def select_current_metrics(
    histories: Mapping[str, Sequence[Metrics]], running: Collection[str], launching: Collection[str], overdue_before: float
) -> dict[str, Metrics]:
    """Return the newest metrics of each running instance, unless they are outdated.

    `histories` has the recent metrics of each instance, the newest last, also of the instances that have ended since.
    """
    newest = {i: history[-1] for i, history in histories.items() if i in running and history[-1]["Time"] >= overdue_before}
    leader = max((metrics for metrics in newest.values() if is_of_leader(metrics)), key=lambda m: m["Time"], default={})
    # A new instance that reaches nobody says nothing about the others.
    witnesses = (i for i, metrics in newest.items() if metrics.get("Quorum") == 0 and (i not in launching or "Znodes" in metrics))
    quorum_missed_at = max((_find_start_of_outage(histories[i]) for i in witnesses), default=0.0)
    quorum_seen_at = max((metrics["Time"] for metrics in newest.values() if metrics.get("Quorum") == 1), default=0.0)
    has_majority_ended = any(i not in running for i in histories) and 2 * len(running) <= leader.get("Voters", 0)

    def is_contradicted(metrics: Metrics) -> bool:
        is_quorum_in_doubt = has_majority_ended or max(metrics["Time"], quorum_seen_at) < quorum_missed_at
        has_successor = is_of_leader(metrics) and metrics["Time"] < leader["Time"]
        return has_successor or (is_quorum_in_doubt and (shows_serving(metrics) or metrics.get("Quorum") == 1))

    return {i: metrics for i, metrics in newest.items() if not is_contradicted(metrics)}


def shows_serving(metrics: Metrics) -> bool:
    """Whether the server serves. `Quorum` is missing if only zkboot's cycle has failed."""
    return "Znodes" in metrics and metrics.get("Quorum") != 0


def is_of_leader(metrics: Metrics) -> bool:
    """Whether the server leads. A leader without writes or without enough followers does not count: it may be replaced."""
    return bool(metrics.get("Tolerance", -1) >= 0 and metrics.get("Quorum") != 0)


def _find_start_of_outage(history: Sequence[Metrics]) -> float:
    """Return since when an instance has seen no quorum. A member that stays cut off contradicts the others only once."""
    since_last_quorum = takewhile(lambda metrics: metrics.get("Quorum") != 1, reversed(history))
    return float(min(metrics["Time"] for metrics in since_last_quorum if metrics.get("Quorum") == 0))
