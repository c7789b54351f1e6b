"""An upgrade to another version of ZooKeeper, by an instance refresh while clients write."""

from pathlib import Path

import pytest

from tests.lab.ensemble import client, query_srvr
from tests.lab.errors import NotPossibleHere
from tests.lab.group import Group
from tests.lab.old_zookeeper_home import VERSION, make_old_zookeeper_home
from tests.lab.region import Region
from tests.lab.scenario_helpers import assert_no_write_lost, replace_all_machines
from tests.lab.servers import TIMEOUT_SECONDS, open_machines
from zkboot.model import Mode
from zkboot.zookeeper.server import NodeServer


@pytest.fixture(scope="module")
def former(tmp_path_factory: pytest.TempPathFactory) -> Path:
    try:
        return make_old_zookeeper_home(tmp_path_factory.mktemp("former") / "zookeeper")
    except NotPossibleHere as reason:
        pytest.skip(f"SKIPPED, NOT PROVED: {reason}")


def versions(zk: Group) -> set[str]:
    return {version(machine.address) for machine in zk.living}


def version(address: str) -> str:
    answer = query_srvr(address, TIMEOUT_SECONDS)
    assert answer is not None
    return answer.version


@pytest.mark.long
def test_an_instance_refresh_brings_another_zookeeper_and_takes_it_back(region: Region, former: Path) -> None:
    settings = {"node": {"zookeeper_home": str(former)}}
    zk = region.group(3, settings=settings)
    zk.wait_serving(3)
    with assert_no_write_lost(zk) as ledger:
        assert versions(zk) == {VERSION}
        with ledger.event("the upgrade"):
            replace_all_machines(zk, {})
        assert len(versions(zk) - {VERSION}) == 1
        with ledger.event("the way back"):
            replace_all_machines(zk, settings)
        assert versions(zk) == {VERSION}


def test_what_one_version_wrote_the_other_opens(tmp_path: Path, former: Path) -> None:
    """This happens if a backup is restored after the upgrade, or after a downgrade."""
    with open_machines(tmp_path, 1) as (one,):
        node = one.settings.node._replace(zookeeper_home=str(former))
        today, then = one.server, NodeServer(one.settings._replace(node=node))
        one.server = then
        one.create()
        for count, successor in enumerate((today, then), 1):
            with client(one.address) as session:
                session.create("/kept-", sequence=True)
            one.kill()
            one.server = successor
            one.start()
            one.wait_for(Mode.LEADER)
            with client(one.address) as session:
                assert len([name for name in session.get_children("/") if name.startswith("kept-")]) == count
            assert (version(one.address) == VERSION) == (successor is then)
