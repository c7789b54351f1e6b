"""No member leaves in a planned change while a DNS record leads to it, and no name leaves a member that stays."""

import pytest

from tests.terraform.planned.stack import DNS_NAME, SimulatedStack, open_simulated_stack
from zkboot.loop.node_state import NodeState
from zkboot.policy.dns_names import server_dns_name


def never_name_one_that_is_away(zk: SimulatedStack) -> None:
    def check() -> None:
        running = {node.address for node in zk.sim.living() if node.process()}
        if away := zk.hosted.addresses - running:
            zk.sim.ledger.broken(f"DNS leads to {away}, where no server runs")

    zk.watch = check


def failures(zk: SimulatedStack) -> set[str]:
    return {failure for node in zk.sim.living() if (failure := NodeState(node.world).fields.get("dns_failure")) is not None}


def test_the_records_change_before_a_member_leaves() -> None:
    with open_simulated_stack(1, dns=True) as zk:
        zk.scale(5)
        never_name_one_that_is_away(zk)
        zk.scale(3)
        zk.begin_refresh()
        zk.settle()
        assert zk.hosted.addresses == {one.address for one in zk.voters()}
        assert failures(zk) == {""}


def test_the_names_of_the_connect_string_stay_with_their_members() -> None:
    with open_simulated_stack(2, dns=True) as zk:
        holders: dict[str, str] = {}

        def check() -> None:
            listed = {server_dns_name(DNS_NAME, number) for number in range(1, zk.desired + 1)}
            staying = {one.address for one in zk.staying()}
            now = {one.name: min(one.addresses) for one in zk.hosted.records if one.name in listed and len(one.addresses) == 1}
            if moved := [name for name in listed if holders.get(name) in staying and now.get(name) != holders[name]]:
                zk.sim.ledger.broken(f"{moved} have left their members")
            holders.clear()
            holders.update(now)

        zk.scale(3)
        zk.watch = check
        for size in (3, 5, 3, 5):
            zk.scale(size)
            zk.begin_refresh()
            zk.settle()
            assert sorted(holders.values()) == sorted(one.address for one in zk.staying())


@pytest.mark.parametrize("what", [pytest.param("read", marks=pytest.mark.slow), "write"])
def test_a_refresh_keeps_the_named_members_while_route_53_refuses(what: str) -> None:
    with open_simulated_stack(1, dns=True) as zk:
        zk.scale(3)
        old = zk.voters()
        never_name_one_that_is_away(zk)
        zk.rebalances, zk.hosted.refuses = False, {what}
        zk.begin_refresh()
        zk.directed.wait(lambda: {one.lifecycle for one in old} == {"Terminating:Wait"}, "all are terminating", 600)
        zk.sim.run(120.0)
        assert zk.hosted.addresses == {one.address for one in old} and not zk.sim.ledger.found
        assert len(zk.voters()) == 6, "the successors vote, although the leader itself waits"
        assert failures(zk) == {f"Route 53 refuses to {what}"}
        zk.hosted.refuses = set()
        zk.settle()
        assert zk.hosted.addresses == {one.address for one in zk.voters()}
        assert failures(zk) == {""}


def test_a_group_shrinks_to_zero_without_route_53() -> None:
    with open_simulated_stack(1, dns=True) as zk:
        zk.scale(3)
        zk.hosted.refuses = {"read", "write"}
        zk.scale(0)
        assert not zk.sim.living()
