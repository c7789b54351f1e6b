"""Watches the group during a story, to learn which rule Auto Scaling follows where the lab only guesses.

Each judgement returns what was seen, and whether that is the lab's rule. It is None if the samples do not show the rule.
"""

import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import pairwise
from typing import Any, NamedTuple

from botocore.exceptions import BotoCoreError, ClientError

SAMPLE_INTERVAL_SECONDS = 1.0
MAX_GAP_SECONDS = 3.0  # zkboot could complete a hook unseen in a longer gap between two samples
LAUNCH_HOOK, TERMINATION_HOOK = "Pending:Wait", "Terminating:Wait"


class GroupSample(NamedTuple):
    """The refreshes are read first. So a state beside a refresh that has ended has outlasted that refresh."""

    time: float  # monotonic
    refreshes: Mapping[str, str]  # the status by id, newest first
    states: Mapping[str, str]  # the lifecycle state by instance id


@contextmanager
def watch_group(autoscaling: Any, name: str) -> Iterator[list[GroupSample]]:
    """Yield a list that gets samples from the beginning of the block to its end. A failed call leaves a gap."""
    samples: list[GroupSample] = []
    ended = threading.Event()

    def sample() -> None:
        with suppress(BotoCoreError, ClientError):
            refreshes = autoscaling.describe_instance_refreshes(AutoScalingGroupName=name)["InstanceRefreshes"]
            statuses = {refresh["InstanceRefreshId"]: refresh["Status"] for refresh in refreshes}
            for group in autoscaling.describe_auto_scaling_groups(AutoScalingGroupNames=[name])["AutoScalingGroups"]:
                states = {instance["InstanceId"]: instance["LifecycleState"] for instance in group["Instances"]}
                samples.append(GroupSample(time.monotonic(), statuses, states))

    def keep_sampling() -> None:
        while not ended.wait(SAMPLE_INTERVAL_SECONDS):
            sample()

    sample()
    thread = threading.Thread(target=keep_sampling, daemon=True)
    thread.start()
    try:
        yield samples
    finally:
        ended.set()
    thread.join()
    sample()


def judge_termination_hook(samples: Sequence[GroupSample], instance: str) -> tuple[str, bool | None]:
    """Whether the instance has waited in its termination hook."""
    if any(sample.states.get(instance) == TERMINATION_HOOK for sample in samples):
        return f"it was seen in {TERMINATION_HOOK}", True
    gaps = [
        later.time - earlier.time
        for earlier, later in pairwise(samples)
        if _is_before_termination_hook(earlier, instance) and not _is_before_termination_hook(later, instance)
    ]
    if not gaps:
        return "its end was not seen", None
    return f"it skipped the hook, or spent less than {gaps[-1]:.1f} s in it", False if gaps[-1] <= MAX_GAP_SECONDS else None


def _is_before_termination_hook(sample: GroupSample, instance: str) -> bool:
    return sample.states.get(instance) not in (None, "Terminating:Proceed", "Terminated")


def judge_cancellation(samples: Sequence[GroupSample], canary: str) -> tuple[str, bool | None]:
    """Whether the refresh that launched the canary stayed Cancelling while a hook held the canary."""
    held = [sample for sample in samples if sample.states.get(canary) in (LAUNCH_HOOK, TERMINATION_HOOK)]
    running = (refresh for sample in held for refresh, status in sample.refreshes.items() if status == "InProgress")
    refresh = next(running, "")
    for status, has_waited in (("Cancelled", False), ("Cancelling", True)):
        if states := sorted({sample.states[canary] for sample in held if sample.refreshes.get(refresh) == status}):
            return f"the refresh was {status} while the canary was in {' and '.join(states)}", has_waited
    return "no cancellation was seen while a hook held the canary", None


def judge_scale_in(samples: Sequence[GroupSample]) -> tuple[str, bool | None]:
    """Whether a group that shrinks from five instances to three terminates both at once."""
    states = [list(sample.states.values()) for sample in samples]
    serving = {one.count("InService") for one in states if len(one) == 5 and TERMINATION_HOOK in one}
    if 3 in serving:
        return "both were terminating at the same time", True
    if any(one == ["InService"] * 4 or (one.count("InService") == 4 and "Terminating:Proceed" in one) for one in states):
        return "the second was still in service after the hook of the first", False
    return "the order was not seen", None
