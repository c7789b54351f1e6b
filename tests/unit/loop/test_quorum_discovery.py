"""A server that calls itself the leader is not always a quorum on which a node may act."""

from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab.sample_cycle import CONFIGURATION, IDENTITY, RECORD, SERVING_OBSERVATION
from zkboot.errors import NoSession
from zkboot.loop.quorum_discovery import find_quorum
from zkboot.model import Mode, ProbeResult, Quorum, Unknown
from zkboot.node_protocols import ConfigurationAndIdentity, ServerStats


@pytest.mark.parametrize("flaw", ["", "no majority follows", "another generation", "an outdated configuration"])
def test_which_leader_counts(flaw: str) -> None:
    answer = ConfigurationAndIdentity(
        CONFIGURATION._replace(version=1) if flaw == "an outdated configuration" else CONFIGURATION,
        IDENTITY._replace(generation=1) if flaw == "another generation" else IDENTITY,
    )
    leader = ServerStats(Mode.LEADER, 1, synced_followers=0 if flaw == "no majority follows" else 1, quorum_size=3)
    world: Any = SimpleNamespace(
        server=SimpleNamespace(read_configuration_and_identity=lambda _: answer, query_stats=lambda _: {})
    )
    quorum, _ = find_quorum(world, SERVING_OBSERVATION.me, SERVING_OBSERVATION.disk, RECORD, {"10.0.0.3": leader})
    assert isinstance(quorum, Quorum) == (not flaw)


@pytest.mark.parametrize("flaw", ["", "the follower is of another epoch", "the leader is only stuck"])
def test_which_follower_stands_in_for_a_leader_that_gives_no_session(flaw: str) -> None:
    leader, follower = "10.0.0.3", "10.0.0.1"

    def read_configuration_and_identity(address: str) -> ConfigurationAndIdentity:
        if address == leader:
            raise NoSession("it gave no session")
        return ConfigurationAndIdentity(CONFIGURATION, IDENTITY)

    def probe_health(address: str) -> ProbeResult:
        if address == follower:
            return ProbeResult(0.01, Mode.FOLLOWER, 0x400000001 if flaw == "the follower is of another epoch" else 0x300000041)
        if flaw == "the leader is only stuck":
            return ProbeResult(None, Mode.LEADER, 0x300000040)
        raise NoSession("it gave no session")

    stats = {
        leader: ServerStats(Mode.LEADER, 0x300000040, synced_followers=1, quorum_size=3),
        follower: ServerStats(Mode.FOLLOWER, 0x300000040),
    }
    server = SimpleNamespace(
        read_configuration_and_identity=read_configuration_and_identity, probe_health=probe_health, query_stats=lambda _: {}
    )
    world: Any = SimpleNamespace(server=server)
    quorum, _ = find_quorum(world, SERVING_OBSERVATION.me, SERVING_OBSERVATION.disk, RECORD, stats)
    assert isinstance(quorum, Unknown if flaw else Quorum)
