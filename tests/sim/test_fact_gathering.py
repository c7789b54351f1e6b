"""A server that answers late, or only in part, is not taken for absent."""

import pytest

from tests.lab.sim.director import Director
from zkboot.errors import UnknownFact
from zkboot.loop import fact_gathering
from zkboot.loop.node_state import NodeState
from zkboot.model import Mode, ServerProcess, Unknown


def test_the_quorum_is_unknown_if_its_leader_gives_no_session(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(address: str) -> None:
        raise UnknownFact("no session")

    (node,) = directed.grow(1)
    monkeypatch.setattr(node.world.server, "read_configuration_and_identity", fail)
    observed = fact_gathering.observe_cluster(node.world, node.settings, NodeState(node.world))
    assert isinstance(observed.observation.quorum, Unknown)


@pytest.mark.parametrize("mode", [Mode.FOLLOWER, Mode.NONE])
def test_a_late_answer_counts_only_if_the_server_serves(directed: Director, monkeypatch: pytest.MonkeyPatch, mode: Mode) -> None:
    (node,) = directed.grow(1)
    silent, late = ServerProcess(True, unresponsive=True), ServerProcess(True, mode=mode)
    observed = fact_gathering.observe_cluster(node.world, node.settings, NodeState(node.world))
    monkeypatch.setattr(fact_gathering, "server_start_has_timed_out", lambda view: True)
    monkeypatch.setattr(node.world.server, "inspect_process", lambda wait_longer: late)
    rechecked = fact_gathering.recheck_unresponsive_server(node.world, observed.observation._replace(server=silent))
    assert rechecked.server == (silent if mode is Mode.NONE else late)
