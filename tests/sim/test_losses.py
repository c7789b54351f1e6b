"""Clients are told if history may have gone back. The ledger checks that in every schedule."""

import pytest

from tests.sim.director import Director
from tests.sim.files import REWOUND, NodeDisk
from tests.sim.node import Node
from zkboot.policy import losses


def behind(d: Director) -> list[Node]:
    """Return three members, of which the first is cut off, and lacks writes."""
    nodes = d.grow(3)
    d.sim.part(nodes[0])
    d.wait(lambda: d.sim.ledger.promised - nodes[0].files.writes(), "writes without the first")
    return nodes


def rewinds(d: Director) -> int:
    leader = d.sim.leader()
    assert leader is not None
    return sum(t.what == REWOUND for t in leader.files.log or ())


@pytest.mark.parametrize("point", ["before rewind", "after rewind"])
def test_a_seed_ends_the_sessions_once_although_its_power_is_cut(directed: Director, point: str) -> None:
    seed, *others = behind(directed)
    zxid = seed.files.zxid
    for node in others:
        directed.sim.fleet.terminate(node.machine)
    directed.reach(seed, point)
    directed.sim.power_off(seed)
    directed.ends_well()
    assert rewinds(directed) == 1 and f"writes after transaction {zxid:#x} may be missing" in losses.told(directed.record())
    assert all("went_back" in node.files.notes for node in directed.sim.living())


def test_the_ledger_notices_clients_that_are_not_told(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(NodeDisk, "rewind", lambda self, epoch: "")
    for node in behind(directed)[1:]:
        directed.sim.fleet.terminate(node.machine)
    with pytest.raises(AssertionError, match="clients keep their sessions"):
        directed.ends_well()
