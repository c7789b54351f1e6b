"""What a node says about the lifecycle hook that waits for it."""

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.node import NodeLink
from zkboot.loop import lifecycle_hooks
from zkboot.world import DnsRecords, HookWaitPeriod

DEADLINE, LINK = "its data with it", "docs/troubleshooting.md"


@pytest.mark.parametrize(
    ("terminating", "told"),
    (
        (True, "; AWS terminates this instance, and its data with it, at 1970-01-01 01:00 UTC at the latest"),
        (False, "; if this instance is not in service at 1970-01-01 01:00 UTC, AWS terminates it, and its data with it"),
    ),
)
def test_only_an_instance_that_is_going_is_said_to_be_terminated(
    directed: Director, monkeypatch: pytest.MonkeyPatch, terminating: bool, told: str
) -> None:
    """One that comes into service has a hook that ends, too."""
    monkeypatch.setattr(NodeLink, "get_hook_wait_period", lambda self, hook: HookWaitPeriod(0.0, 3600.0))
    (node,) = directed.grow(1)
    assert node.last is not None and node.last.observation is not None
    assert (
        lifecycle_hooks.describe_termination_deadline(node.world, "hook", node.last.observation._replace(terminating=terminating))
        == told
    )


class Records(DnsRecords):
    """Records that lead to the members of the last update, or to every address if no update has any effect."""

    def __init__(self, are_stuck: bool) -> None:
        self.are_stuck = are_stuck
        self.addresses: set[str] = set()

    def update_records(self, serving_addresses: dict[int, str], member_ids: frozenset[int], *_: object) -> str:
        self.addresses = set(serving_addresses.values())
        return ""

    def resolves_to(self, address: str) -> bool:
        return self.are_stuck or address in self.addresses


def scale_in(directed: Director, monkeypatch: pytest.MonkeyPatch, records: Records) -> str:
    """Scale from five members to three, and return the messages. As by default, DNS caches outlast `timing.start_limit`."""
    monkeypatch.setattr(NodeLink, "get_hook_wait_period", lambda self, hook: HookWaitPeriod(0.0, 3600.0))
    sim = directed.sim
    start_limit = sim.settings.timing.start_limit
    sim.settings = sim.settings._replace(
        dns=sim.settings.dns._replace(name="zk.orders.internal"),
        timing=sim.settings.timing._replace(consistency=1.5 * start_limit),
    )
    for node in directed.grow(5):
        node.world = node.world._replace(dns=records)
        records.addresses.add(node.address)
    told = len(sim.story)
    sim.fleet.frozen = False
    sim.scale(3)
    directed.run(5 * start_limit)
    return "\n".join(sim.story[told:])


def test_a_routine_scale_in_does_not_read_like_trouble(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    messages = scale_in(directed, monkeypatch, Records(are_stuck=False))
    assert len(directed.sim.living()) == 3
    assert "until the DNS records no longer lead to it" in messages and "this member has left" in messages
    assert DEADLINE not in messages and LINK not in messages


def test_a_member_that_stays_in_dns_names_its_deadline(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    messages = scale_in(directed, monkeypatch, Records(are_stuck=True))
    assert len(directed.sim.living()) == 5
    assert DEADLINE in messages and LINK in messages
