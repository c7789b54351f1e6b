"""The scenarios that `make lab` plays. Most are the same functions that tests/scenarios runs."""

from collections.abc import Callable
from typing import NamedTuple

from tests.lab import stories
from tests.lab.group import Group
from tests.lab.story import LONG, created_once, every_write_kept, record
from zkboot.errors import EXIT_DONE


class Story(NamedTuple):
    """One scenario. `tell` gets a serving ensemble of three and leaves a serving ensemble of three."""

    name: str
    title: str
    tell: Callable[[Group], None]


def all_are_terminated(zk: Group) -> None:
    """Terminate all instances at once, and expect a lossless restore.

    This depends on the order of the image's units: the server stops, the log tail is uploaded, and then the volume is unmounted.
    """
    generation = record(zk)["generation"]
    zk.wait_until(lambda: zk.leader().zkboot("backup").returncode == EXIT_DONE, "a backup is made")
    with every_write_kept(zk) as ledger:
        ledger.wait_writing()
        for machine in zk.living:
            zk.region.terminate(machine)
        zk.wait_until(lambda: record(zk)["generation"] > generation, "the next generation begins", LONG)
        zk.wait_serving(3, LONG)
    created_once(zk, generation + 1)
    assert zk.machines[record(zk)["seed"]].said("nothing was lost")


STORIES = (
    Story("kill", "The leader's server is killed", stories.leader_killed),
    Story("reboot", "A member reboots while AWS is away", stories.aws_is_away_while_a_member_reboots),
    Story("power", "Two of three lose power, and return", stories.two_of_three_lose_power_and_return),
    Story("partition", "The leader is cut off from the others", stories.the_leader_is_cut_off),
    Story(
        "terminate",
        "An instance is terminated, and replaced",
        lambda zk: stories.an_instance_is_terminated_and_replaced(zk, reused=False),
    ),
    Story(
        "scale",
        "Three to five, two of five terminated at once, and back to three",
        stories.three_to_five_and_two_of_five_terminated_at_once_and_back_to_three,
    ),
    Story("majority", "A majority is terminated at once", stories.a_majority_is_terminated),
    Story("all", "All instances are terminated at once", all_are_terminated),
)
