"""The leader's host dies after the network has forgotten each idle connection, as a security group does.

zkboot would restart a server that finds no leader. Here it waits an hour for that, so only an election can end the outage.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from tests.lab.errors import NotPossibleHere
from tests.lab.former_release import unpack_former_node
from tests.lab.group import ZKBOOT_COMMAND, Group
from tests.lab.machines import Machine
from tests.lab.network import Namespaces
from tests.lab.programs import require_program
from tests.lab.quorum import list_election_peers, wait_until_idle_connections_are_forgotten
from tests.lab.region import Region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, newest_machine, replace_all_machines, wait_voters_and_observers
from tests.lab.settings import WITH_TLS, deep_merge
from tests.lab.stage import Stage
from zkboot.aws.imds import OBSERVER_GROUP_SUFFIX

IDLE_LIMIT_SECONDS = 10
NO_RESTARTS = {"zookeeper": {"sync_limit": 20}, "timing": {"start_limit": 3600, "bootstrap_timeout": 3600, "ask_timeout": 5}}
WITHOUT_PROBES = "cc744a75"  # 0.13.0


def open_region(stage: Stage, network: Namespaces) -> Region:
    require_program("nft")
    try:
        return stage.region(network)
    except NotPossibleHere as reason:
        pytest.skip(f"SKIPPED, NOT PROVED: {reason}")


def start_three(region: Region, settings: Mapping[str, Any] = {}, **plan: Any) -> Group:
    zk = region.group(3, settings=deep_merge(NO_RESTARTS, settings), **plan)
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    return zk


def restart_server(zk: Group, machine: Machine) -> None:
    """A change of the members closes the election connections. A server's start opens one to each voter."""
    machine.reboot()
    zk.wait_until(machine.answer, f"{machine} serves again", LONG_TIMEOUT_SECONDS)
    assert list_election_peers(machine) >= {voter.address for voter in zk.living if voter is not machine}


def assert_election_after_idling(zk: Group, observers: Sequence[Machine] = ()) -> None:
    leader, survivors = zk.leader(), [*zk.followers(), *observers]
    servers = [machine.server_pid for machine in survivors]
    wait_until_idle_connections_are_forgotten(zk.region, survivors[0])
    leader.power_cut()
    wanted = sorted(["leader", "follower", *["observer"] * len(observers)])
    zk.wait_until(
        lambda: sorted(answer.mode for machine in survivors if (answer := machine.answer())) == wanted,
        "the survivors serve under a new leader",
    )
    assert [machine.server_pid for machine in survivors] == servers


@pytest.mark.parametrize(
    "settings", [pytest.param(WITH_TLS, id="tls", marks=pytest.mark.slow), pytest.param({}, id="plain", marks=pytest.mark.long)]
)
def test_the_voters_elect_a_leader(stage: Stage, settings: Mapping[str, Any]) -> None:
    zk = start_three(open_region(stage, Namespaces(IDLE_LIMIT_SECONDS)), settings)
    restart_server(zk, zk.followers()[0])
    assert_election_after_idling(zk)


@pytest.mark.long
@pytest.mark.parametrize("settings", [WITH_TLS, {}], ids=["tls", "plain"])
def test_an_observer_finds_the_new_leader(stage: Stage, settings: Mapping[str, Any]) -> None:
    region = open_region(stage, Namespaces(IDLE_LIMIT_SECONDS))
    zk = start_three(region, settings)
    far = region.group(1, **zk.plan._replace(name=zk.plan.name + OBSERVER_GROUP_SUFFIX)._asdict())
    wait_voters_and_observers(zk, far, 3, 1)
    restart_server(zk, far.living[0])
    assert_election_after_idling(zk, far.living)


@pytest.mark.long
def test_machines_without_the_images_keep_alive_time_elect_a_leader(stage: Stage) -> None:
    """These are adopted machines. As in AWS, several of zkboot's checks fit into the network's limit."""
    zk = start_three(open_region(stage, Namespaces(3 * IDLE_LIMIT_SECONDS, image_sysctl=False)))
    restart_server(zk, zk.followers()[0])
    assert_election_after_idling(zk)


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("whole", [False, True], ids=["one member is new", "the replacement has just ended"])
def test_an_ensemble_elects_a_leader_in_and_after_an_upgrade(stage: Stage, tmp_path: Path, whole: bool) -> None:
    """The probes of a new member also keep its connection to a former member, which sends none."""
    former = unpack_former_node(WITHOUT_PROBES, tmp_path)
    zk = start_three(open_region(stage, Namespaces(IDLE_LIMIT_SECONDS)), command=former)
    zk.plan = zk.plan._replace(command=ZKBOOT_COMMAND)
    if whole:
        replace_all_machines(zk, NO_RESTARTS)
    else:
        zk.region.lose(zk.followers()[0])
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
        restart_server(zk, newest_machine(zk))
    assert_election_after_idling(zk)
