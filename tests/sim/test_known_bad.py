"""The simulation finds the losses of policies that are known to be bad."""

import pytest

from tests.lab.sim.known_bad import BAD_POLICIES, MAX_SCHEDULES, BadPolicy, find_first_loss


@pytest.mark.parametrize("bad", BAD_POLICIES, ids=lambda b: b.words)
def test_a_bad_policy_loses_something_soon(bad: BadPolicy) -> None:
    assert find_first_loss(bad, bad.seen) is not None, f"nothing was lost in {MAX_SCHEDULES} schedules"
