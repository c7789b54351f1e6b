"""Watches an ensemble while Terraform applies a change."""

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.lab.full.apply import ExampleStack
from tests.lab.group import Group
from tests.lab.scenario_helpers import assert_generation_created

FIRST_BOOT_TIMEOUT_SECONDS = 240.0  # seconds


@contextmanager
def apply_in_background(applied: ExampleStack) -> Iterator[Group]:
    """Yield the group while `apply` still runs. Its instances serve long before S3's rules are in force."""
    region = applied.region
    with ThreadPoolExecutor(1) as pool:
        apply_future = pool.submit(applied.apply)
        region.wait_until(lambda: apply_future.done() or applied.launched, "the group launches", FIRST_BOOT_TIMEOUT_SECONDS)
        if apply_future.done():
            apply_future.result()
        yield applied.group
        apply_future.result()


def apply_and_wait_serving(applied: ExampleStack) -> Group:
    """Return the ensemble of three that `apply` makes."""
    with apply_in_background(applied) as zk:
        zk.wait_serving(3, FIRST_BOOT_TIMEOUT_SECONDS)
        assert_generation_created(zk)
    return zk


def fewest_in_service(events: list[tuple[float, str]], at_first: int) -> int:
    """Return the smallest number of instances in service at the same time.

    Terminating instances do not count. The numbers come from the region's events.
    """
    count = fewest = at_first
    for _, sentence in events:
        count += bool(re.search(r"is in service$", sentence)) - bool(re.search(r"is being terminated", sentence))
        fewest = min(fewest, count)
    return fewest
