"""Watches an ensemble while Terraform applies a change."""

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.lab.full.apply import Applied
from tests.lab.group import Group
from tests.lab.story import created_once

FRESH = 240.0  # seconds


@contextmanager
def applying(applied: Applied) -> Iterator[Group]:
    """Yield the group while `apply` still runs. Its instances serve long before S3's rules are in force."""
    region = applied.region
    with ThreadPoolExecutor(1) as pool:
        going = pool.submit(applied.apply)
        region.wait_until(lambda: going.done() or applied.launched, "the group launches", FRESH)
        if going.done():
            going.result()
        yield applied.group
        going.result()


def serving(applied: Applied) -> Group:
    """Return the ensemble of three that `apply` makes."""
    with applying(applied) as zk:
        zk.wait_serving(3, FRESH)
        created_once(zk)
    return zk


def fewest_in_service(story: list[tuple[float, str]], at_first: int) -> int:
    """Return the smallest number of instances in service at the same time.

    Terminating instances do not count. The numbers come from the region's events.
    """
    count = fewest = at_first
    for _, sentence in story:
        count += bool(re.search(r"is in service$", sentence)) - bool(re.search(r"is being terminated", sentence))
        fewest = min(fewest, count)
    return fewest
