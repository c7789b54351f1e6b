"""Two of three hosts die, and the reader of the mails types the page on dead hosts with the AWS CLI."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

import pytest

from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.on_call import type_block
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_generation_created, assert_no_write_lost
from tests.lab.survivors import answer_halt
from tests.scenarios.alarms.reader import AlarmReader
from tests.scenarios.alarms.skipped_time import MINUTE
from tests.scenarios.alarms.story import AlarmStory

pytestmark = pytest.mark.long

PAGE = "dead-hosts.md"


class DeadHosts(NamedTuple):
    first: Machine
    second: Machine

    def type_block(self, marker: str) -> None:
        """Type a block of the page with the ids of these hosts."""
        type_block(PAGE, marker, {"i-0b2…": self.first.instance_id, "i-0c3…": self.second.instance_id}, with_aws_cli=True)


@contextmanager
def lose_two_hosts(story: AlarmStory, zk: Group) -> Iterator[tuple[AlarmReader, DeadHosts]]:
    """Yield the reader of `no-quorum` on the page, and the hosts. Auto Scaling has begun to terminate the first host."""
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
            reader.run_the_mails_command(f"docs/{PAGE}")
            reader.look("zkboot status", "dead hosts")
            reader.follow(PAGE)
            reader.look("zkboot status", "Terminating:Wait", promised=(f"{first.instance_id} … Terminating:Wait",))
            yield reader, DeadHosts(first, second)


def test_a_dead_host_is_brought_back(story: AlarmStory) -> None:
    zk = story.launch(3)
    with assert_no_write_lost(zk), lose_two_hosts(story, zk) as (reader, hosts):
        reader.follow("#bring-a-host-back")
        for marker in ("zkboot pause", "stop-instances", "reboot-instances"):
            hosts.type_block(marker)
        hosts.first.power_on()  # the lab's EC2 boots no machine by itself here, and the second host stays dead
        reader.type("zkboot resume")
        story.wait_until_silent("no-quorum")
        story.wait_until(lambda: story.region.lifecycle(hosts.second) == "Terminating:Wait", "Auto Scaling takes the second host")
        # End the hook as its timeout does.
        story.region.autoscaling.complete(zk.plan.name, "zkboot-terminate", hosts.second.instance_id, "CONTINUE")
        reader.type("zkboot status --wait")
    assert_generation_created(zk, 1)


def test_the_wait_for_dead_hosts_is_ended(story: AlarmStory) -> None:
    zk = story.launch(3)
    with assert_no_write_lost(zk), lose_two_hosts(story, zk) as (reader, hosts):
        reader.follow("#end-the-wait")
        hosts.type_block("terminate-instances --instance-ids")
        answer_halt(zk)
        reader.type("zkboot status --wait")
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 2)
