"""Two of three hosts die, and the reader of the mails types the page on dead hosts with the AWS CLI."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.lab.machines import Machine
from tests.lab.on_call import type_block
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_generation_created, assert_no_write_lost
from tests.scenarios.alarms.reader import AlarmReader
from tests.scenarios.alarms.skipped_time import MINUTE
from tests.scenarios.alarms.story import AlarmStory

pytestmark = pytest.mark.long

PAGE = "dead-hosts.md"


@contextmanager
def lose_two_hosts(story: AlarmStory, first: Machine, second: Machine) -> Iterator[AlarmReader]:
    """Yield the reader of `no-quorum` on the page. Auto Scaling has begun to terminate the first host."""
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
            reader.run_the_mails_command(f"docs/{PAGE}")
            reader.look("zkboot status", "dead hosts")
            reader.follow(PAGE)
            reader.look("zkboot status", "Terminating:Wait", promised=(f"{first.instance_id} … Terminating:Wait",))
            yield reader


def test_a_dead_host_is_brought_back(story: AlarmStory) -> None:
    zk = story.launch(3)
    first, second = zk.followers()
    ids = {"i-0b2…": first.instance_id, "i-0c3…": second.instance_id}
    with assert_no_write_lost(zk), lose_two_hosts(story, first, second) as reader:
        reader.follow("#bring-a-host-back")
        for marker in ("zkboot pause", "stop-instances", "reboot-instances"):
            type_block(PAGE, marker, ids, with_aws_cli=True)
        first.power_on()  # the lab's EC2 boots no machine by itself here, and the second host stays dead
        reader.type("zkboot resume")
        story.wait_until_silent("no-quorum")
        story.wait_until(lambda: story.region.lifecycle(second) == "Terminating:Wait", "Auto Scaling takes the second host")
        story.region.autoscaling.complete(zk.plan.name, "zkboot-terminate", second.instance_id, "CONTINUE")  # as its timeout does
        reader.type("zkboot status --wait")
    assert_generation_created(zk, 1)


def test_the_wait_for_dead_hosts_is_ended(story: AlarmStory) -> None:
    zk = story.launch(3)
    first, second = zk.followers()
    ids = {"i-0b2…": first.instance_id, "i-0c3…": second.instance_id}
    with assert_no_write_lost(zk), lose_two_hosts(story, first, second) as reader:
        reader.follow("#end-the-wait")
        type_block(PAGE, "terminate-instances --instance-ids", ids, with_aws_cli=True)
        reader.type("zkboot status --wait")
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 2)
