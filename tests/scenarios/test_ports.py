"""An ensemble whose servers listen on other ports than ZooKeeper's defaults."""

from typing import Any

from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import assert_generation_created, assert_no_write_lost
from tests.lab.settings import CUSTOM_PORTS


def test_one_creates_and_one_joins_at_the_ports_of_the_settings(region: Region) -> None:
    """In test_aws.py, a member is replaced at these ports."""
    zk = region.group(2, settings={"zookeeper": CUSTOM_PORTS})
    with assert_no_write_lost(zk):
        zk.wait_serving(2)
    assert_generation_created(zk)
    servers = zk.wait_until(lambda: found_healthy(zk.leader()), "the leader finds all healthy")
    refused = zk.leader().zkboot("--set", "zookeeper.client_port=2181", "status")
    assert refused.returncode == 2 and "has port 12181 for" in refused.stdout and "set it to 12181" in refused.stdout
    assert [{name: server[name] for name in CUSTOM_PORTS} for server in servers] == [CUSTOM_PORTS] * 2


def found_healthy(machine: Machine) -> list[dict[str, Any]]:
    """Return the servers of the configuration, if `zkboot status` calls all of them healthy."""
    seen = machine.status()
    return seen["observation"]["quorum"]["configuration"]["servers"] if seen["decision"]["action"] == "healthy" else []
