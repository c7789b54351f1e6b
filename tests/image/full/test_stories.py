"""The stories of tests/scenarios, played with booted instances instead of processes."""

import pytest

from tests.lab.full.scenario_list import SCENARIOS, Scenario
from tests.lab.group import Group
from tests.lab.scenario_helpers import assert_generation_created

SHORT = ("all",)  # the stories that `make test-slow` plays


def test_fresh(zk: Group) -> None:
    assert_generation_created(zk)
    assert not zk.region.gateway.refused, "the policy that Terraform attaches is enough"
    for machine in zk.living:
        status = machine.run("cloud-init", "status").stdout
        assert "status: done" in status, status
        assert "0 loaded units" in machine.run("systemctl", "--failed").stdout


@pytest.mark.parametrize(
    "story",
    [story if story.name in SHORT else pytest.param(story, marks=pytest.mark.long) for story in SCENARIOS],
    ids=lambda s: s.name,
)
def test_story(zk: Group, story: Scenario) -> None:
    story.tell(zk)
