"""The number of calls in a turn does not grow faster than the ensemble, and does not grow with the bucket.

The tests check counts and never times.
"""

from collections.abc import Iterator

import pytest

from tests.tools.bench.scale import Row, cost, measure
from tests.tools.bench.scale_world import VOTERS, ensemble, other_clusters

SMALL, LARGE = 2 * VOTERS, 210  # one request asks EC2 for at most 200 instances
PAGE = 100  # instances in an answer of the lab's EC2


@pytest.fixture(scope="module")
def rows() -> Iterator[tuple[Row, Row]]:
    with ensemble(SMALL) as of:
        small = measure(of)
    with ensemble(LARGE) as of:
        large = measure(of)
    yield small, large


@pytest.mark.slow
def test_a_healthy_turn_makes_more_calls_only_for_more_pages_of_instances(rows: tuple[Row, Row]) -> None:
    small, large = rows
    assert small.healthy.called <= 5 and large.healthy.calls - small.healthy.calls == {"ec2:DescribeInstances": LARGE // PAGE}


@pytest.mark.slow
def test_without_a_quorum_reports_that_have_not_changed_are_not_read_again(rows: tuple[Row, Row]) -> None:
    small, large = rows
    assert large.alone.calls - small.alone.calls == {"ec2:DescribeInstances": LARGE // PAGE}


@pytest.mark.slow
def test_what_is_read_grows_no_faster_than_the_ensemble(rows: tuple[Row, Row]) -> None:
    small, large = rows
    assert large.record / LARGE <= small.record / SMALL
    assert large.healthy.bytes / LARGE <= small.healthy.bytes / SMALL
    assert large.alone.bytes / LARGE <= small.alone.bytes / SMALL


def test_other_clusters_in_the_bucket_cost_nothing() -> None:
    with ensemble(3) as of:
        before = cost(of, True), cost(of, False)
        other_clusters(1000)
        after = cost(of, True), cost(of, False)
    assert [c.calls for c in before] == [c.calls for c in after]
