"""The alarm after the members' volumes have come back from snapshots."""

import pytest

from tests.lab.laptop import run_zkboot_cli
from tests.lab.scenario_helpers import wait_for_log_line
from tests.lab.volume_snapshots import count_writes, fork
from tests.scenarios.alarms.story import AlarmStory

pytestmark = pytest.mark.long


def test_the_volumes_come_back_from_snapshots(story: AlarmStory) -> None:
    zk = story.launch(1)
    fork(zk, elections=0)
    wait_for_log_line(zk.leader(), "gone back to older data", story.region)
    with story.alarm("two-pasts") as reader:
        reader.run_the_mails_command("gone back to older data", "stop Kafka", "`zkboot reseed --replace-live --cluster orders`")
        with story.region.signed_in("viewer"):
            waited = run_zkboot_cli("status", "--wait", "--timeout", "1m")
        assert waited.code == 4 and "has two pasts" in waited.err
        reader.follow("volume-snapshots.md#choose-a-past")
        reader.type("zkboot reseed --replace-live")
        assert run_zkboot_cli("status", "--wait").code == 0
    assert count_writes(zk) == {"members": 60}
