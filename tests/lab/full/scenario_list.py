"""The scenarios that `make lab` plays. Most are the same functions that tests/scenarios runs."""

from collections.abc import Callable
from typing import NamedTuple

from tests.lab import shared_scenarios
from tests.lab.group import Group


class Scenario(NamedTuple):
    """One scenario. `tell` gets a serving ensemble of three and leaves a serving ensemble of three."""

    name: str
    title: str
    tell: Callable[[Group], None]


SCENARIOS = (
    Scenario("kill", "The leader's server is killed", shared_scenarios.leader_killed),
    Scenario("reboot", "A member reboots while AWS is away", shared_scenarios.aws_is_away_while_a_member_reboots),
    Scenario("power", "Two of three lose power, and return", shared_scenarios.two_of_three_lose_power_and_return),
    Scenario("partition", "The leader is cut off from the others", shared_scenarios.the_leader_is_cut_off),
    Scenario(
        "terminate",
        "An instance is terminated, and replaced",
        lambda zk: shared_scenarios.an_instance_is_terminated_and_replaced(zk, reused=False),
    ),
    Scenario(
        "scale",
        "Three to five, two of five terminated at once, and back to three",
        shared_scenarios.three_to_five_and_two_of_five_terminated_at_once_and_back_to_three,
    ),
    Scenario("majority", "A majority is terminated at once", shared_scenarios.a_majority_is_terminated),
    Scenario("all", "All instances are terminated at once", shared_scenarios.all_are_terminated),
)
