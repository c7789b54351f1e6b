"""zkboot restarts the server that is half dead, and no other."""

from collections.abc import Iterator

import pytest

from tests.gray import stories
from tests.lab.region import Region
from tests.scenarios.story import every_write_kept

SETTINGS = {"zookeeper": {"sync_limit": 20}, "timing": {"start_limit": 30, "ask_timeout": 5}}


@pytest.fixture
def region() -> Iterator[Region]:
    with Region() as found:
        yield found


@pytest.mark.parametrize(
    "name",
    [pytest.param(name, marks=pytest.mark.slow if name == "stuck-leader" else pytest.mark.long) for name in stories.FAULTS],
)
def test_the_right_server_is_restarted(region: Region, name: str) -> None:
    zk = region.group(3, settings=SETTINGS)
    zk.wait_serving(3)
    with every_write_kept(zk):
        stories.heals(zk, name)
