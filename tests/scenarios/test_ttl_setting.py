"""extendedTypesEnabled is taken away while znodes with a time to live exist. A leader without it would delete them."""

import pytest

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, newest_machine, wait_for_log_line
from tests.lab.tls import read_super_password
from zkboot.subtree import live_znodes
from zkboot.subtree.diff import THROWAWAY_CHILD, PlannedChange
from zkboot.zookeeper.file_formats.transactions import TTL_OWNER_FLAG
from zkboot.zookeeper.protocol import client_session

WITH_PROPERTY = {"zookeeper": {"extra": {"extendedTypesEnabled": True}}}
LEASE = THROWAWAY_CHILD._replace(stat=THROWAWAY_CHILD.stat._replace(ephemeral_owner=TTL_OWNER_FLAG | 86_400_000))
REFUSAL = r"lacks extendedTypesEnabled.* such as '/lease' .* Set zookeeper\.extra\.extendedTypesEnabled = true"


def make_member_with_lease(region: Region) -> Group:
    zk = region.group(1, settings=WITH_PROPERTY)
    zk.wait_serving(1)
    with client_session.open_session(zk.leader().address, 2181, 15, read_super_password(zk)) as session:
        live_znodes.commit_transaction(session, [PlannedChange("/lease", LEASE, None)])
    return zk


def has_lease(machine: Machine) -> bool:
    with ensemble.client(machine.address) as client:
        return client.exists("/lease") is not None


@pytest.mark.slow
def test_a_new_instance_without_the_property_joins_only_when_no_such_znode_is_left(region: Region) -> None:
    zk = make_member_with_lease(region)
    (old,) = zk.living
    zk.new_launch_template_version({})
    zk.refresh()
    zk.wait_until(lambda: len(zk.machines) == 2, "the successor is launched")
    new = newest_machine(zk)
    wait_for_log_line(new, REFUSAL, region, LONG_TIMEOUT_SECONDS)
    assert [member.address for member in zk.members()] == [old.address] and region.lifecycle(new) == "Pending:Wait"
    with ensemble.client(old.address) as client:
        client.delete("/lease")
    zk.wait_until(lambda: new.address in [member.address for member in zk.members()], "the successor joins", LONG_TIMEOUT_SECONDS)


@pytest.mark.long
def test_a_member_whose_file_has_lost_the_property_starts_only_when_it_is_back(region: Region) -> None:
    zk = make_member_with_lease(region)
    (member,) = zk.living
    file = member.root / "etc/zkboot.toml"
    right = file.read_text()
    file.write_text(right.replace("extendedTypesEnabled", "enforceQuota"))
    member.reboot()
    wait_for_log_line(member, REFUSAL, region, LONG_TIMEOUT_SECONDS)
    assert member.answer() is None and "lacks extendedTypesEnabled" in member.zkboot("status").stdout
    file.write_text(right)
    zk.wait_serving(1)
    assert has_lease(member)


@pytest.mark.long
def test_a_rolling_restart_leaves_the_server_running_that_still_has_the_property(region: Region) -> None:
    zk = make_member_with_lease(region)
    zk.scale(3)
    zk.wait_serving(3)
    servers = [machine.server_pid for machine in zk.living]
    for machine in zk.living:
        file = machine.root / "etc/zkboot.toml"
        file.write_text(file.read_text().replace("extendedTypesEnabled", "enforceQuota"))
    assert zk.leader().zkboot("restart", "--confirm", zk.plan.cluster).returncode == 0
    zk.wait_until(lambda: any(machine.said(REFUSAL) for machine in zk.living), "a member refuses", LONG_TIMEOUT_SECONDS)
    assert [machine.server_pid for machine in zk.living] == servers and all(map(has_lease, zk.living))
