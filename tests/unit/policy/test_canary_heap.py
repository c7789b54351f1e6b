"""When a canary's heap counts as too small, and how the members' heap is read from their metrics."""

import json

import pytest

from zkboot.aws.member_heaps import parse_heap_bytes
from zkboot.model import CanaryComparison, HeapComparison, Unknown
from zkboot.policy.canary import describe_canary_defect

MIB = 2**20


def defect(own: int, used: int, member: float | Unknown | None) -> str:
    heap = HeapComparison(own * MIB, "i-1", used * MIB, member * MIB if isinstance(member, int) else member)
    return describe_canary_defect(CanaryComparison("3.9.7", "3.9.7", 0, 0, heap))


def test_a_smaller_heap_that_the_members_would_fill_is_named_with_what_they_need() -> None:
    assert "it has a heap of 960.0 MiB, but the members need 1000.0 MiB" in defect(own=960, used=600, member=3840)


@pytest.mark.parametrize(
    ("own", "used", "member"),
    [
        pytest.param(960, 576, 3840, id="a smaller heap suffices"),
        pytest.param(3840, 5000, 3840, id="the same heap, with shared watches"),
        pytest.param(896, 900, 960, id="a new kernel leaves one step less"),
        pytest.param(7680, 5000, 3840, id="a larger heap"),
        pytest.param(3840, 2300, 6528, id="the normal heap after a raised one, once the alarm has ended"),
        pytest.param(960, 5000, Unknown("logs:FilterLogEvents is denied"), id="the members' heap is unknown"),
        pytest.param(960, 5000, None, id="the members' heap was not read"),
    ],
)
def test_no_other_heap_holds_the_canary(own: int, used: int, member: float | Unknown | None) -> None:
    assert defect(own, used, member) == ""


def test_a_members_metrics_show_its_heap() -> None:
    assert parse_heap_bytes(json.dumps({"HeapUsed": 25.0, "HeapBytes": 512 * MIB})) == 512 * MIB


@pytest.mark.parametrize("line", ["", "[]", "7", "{}", '{"HeapUsed": 25.0}', '{"HeapBytes": "full"}', '{"HeapBytes": null}'])
def test_other_lines_show_no_heap(line: str) -> None:
    assert parse_heap_bytes(line) is None
