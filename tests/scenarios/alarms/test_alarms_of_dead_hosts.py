"""Two of three hosts die, and the reader of the mails types the commands of the page on dead hosts."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_generation_created, assert_no_write_lost
from tests.scenarios.alarms.reader import AlarmReader
from tests.scenarios.alarms.skipped_time import MINUTE
from tests.scenarios.alarms.story import AlarmStory

pytestmark = pytest.mark.long

PAGE = "dead-hosts.md"


@contextmanager
def lose_two_hosts(story: AlarmStory, zk: Group) -> Iterator[tuple[AlarmReader, Machine]]:
    """Yield the reader of `no-quorum` on the page, and the host that Auto Scaling has begun to terminate."""
    first, second = zk.followers()
    first.power_cut()
    with story.alarm("no-tolerance") as tolerance_reader:
        story.skip(2 * MINUTE)
        tolerance_reader.run_the_mails_command(f"{first.instance_id} … no report", "0 more may fail")
        tolerance_reader.follow("troubleshooting.md#a-member-is-down")
        tolerance_reader.look("zkboot status --live", "0 more may fail", "silent")
        second.power_cut()
        for machine in (first, second):
            story.region.autoscaling.fail(machine.instance_id)
        with story.alarm("no-quorum") as reader:
            story.skip(2 * MINUTE)
            reader.run_the_mails_command(f"docs/{PAGE}", "next step: `zkboot rescue")
            reader.look("zkboot status", "dead hosts")
            reader.follow(PAGE)
            yield reader, first


def test_a_dead_host_is_brought_back(story: AlarmStory) -> None:
    zk = story.launch(3)
    with assert_no_write_lost(zk), lose_two_hosts(story, zk) as (reader, taken):
        reader.follow("#bring-a-host-back")
        reader.type("zkboot rescue")
        story.wait_until_silent("no-quorum")
        # End the hook as its timeout does.
        story.region.autoscaling.complete(zk.plan.name, "zkboot-terminate", taken.instance_id, "CONTINUE")
        reader.type("zkboot status --wait")
    assert_generation_created(zk, 1)


def test_the_dead_hosts_are_given_up(story: AlarmStory) -> None:
    zk = story.launch(3)
    with assert_no_write_lost(zk), lose_two_hosts(story, zk) as (reader, _):
        reader.follow("#give-the-hosts-up")
        reader.type("zkboot rescue --accept-data-loss")
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 2)
