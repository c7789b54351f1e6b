"""The stream brings back what no disk has any more, and any moment that an operator types."""

from random import Random
from unittest.mock import patch

import pytest

from tests.lab.sim import streams
from tests.lab.sim.backups import NodeBackups
from tests.lab.sim.director import Director
from tests.lab.sim.files import client_writes
from tests.lab.sim.node import Node
from zkboot.errors import UnknownFact

SENDS = 30.0  # seconds: each member has sent something by then


@pytest.fixture
def members(directed: Director) -> list[Node]:
    """Three members with a backup, and a stream after it."""
    found = list(directed.grow(3))
    directed.back_up()
    streams.schedule_shipping(directed.sim, Random(1))
    directed.run(SENDS)
    return found


def held(directed: Director) -> set[int]:
    leader = directed.sim.leader()
    assert leader is not None
    return client_writes(leader.files.log or [])


def test_when_all_disks_are_lost_only_what_was_not_sent_is_lost(directed: Director, members: list[Node]) -> None:
    backups = directed.sim.backups
    sent = client_writes(backups.stream.reach([copied.log for copied in backups.made], directed.sim.now))
    assert len(sent) > len(backups.made[0].writes) + 20
    directed.terminate(*members)
    directed.assert_recovers()
    assert sent <= held(directed)


def test_a_survivor_that_is_behind_the_stream_does_not_replace_it(directed: Director, members: list[Node]) -> None:
    behind = next(node for node in members if not directed.leads(node))
    directed.sim.power_off(behind)
    directed.run(SENDS)
    backups = directed.sim.backups
    sent = client_writes(backups.stream.reach([copied.log for copied in backups.made], directed.sim.now))
    assert len(sent - behind.files.writes()) > 20
    directed.terminate(*(node for node in members if node is not behind))
    directed.sim.boot(behind)
    directed.assert_recovers()
    assert sent <= held(directed)


def test_an_operator_gets_the_moment_before_any_transaction(directed: Director, members: list[Node]) -> None:
    sim, record = directed.sim, directed.record()
    last = sim.backups.made[0].about.zxid
    typed = Random(2).choice([zxid for zxid in sim.backups.stream.arrived if zxid > last + 1])
    wanted, before = client_writes(sim.backups.stream.upto(typed - 1)), set(sim.ledger.acknowledged)
    sim.run_operator_command(members[0], "restore", live=True, source=streams.restore_before(sim, typed, record.cluster_id))
    directed.wait(lambda: directed.record().generation == 2, "the next generation")
    directed.assert_recovers()
    assert held(directed) & before == wanted


def test_a_survivor_waits_while_it_is_unknown_what_the_bucket_has(directed: Director, members: list[Node]) -> None:
    behind = next(node for node in members if not directed.leads(node))
    directed.sim.power_off(behind)
    directed.run(SENDS)
    directed.terminate(*(node for node in members if node is not behind))
    with patch.object(NodeBackups, "find_newest_restorable", side_effect=UnknownFact("s3:ListBucket: throttled")):
        directed.sim.boot(behind)
        directed.run(2 * SENDS)
        assert directed.record().generation == 1, behind.said
    directed.assert_recovers()
