"""Directed schedules of a paused cluster (`zkboot pause`)."""

import pytest

from tests.lab.sim.aws import Bucket
from tests.lab.sim.director import Director
from tests.sim.shared import leader_last
from zkboot.loop import pause
from zkboot.loop.cycle import log_nothing
from zkboot.operator import forced_recovery, preconditions


def test_a_member_that_can_serve_only_from_memory_does_not_leave(directed: Director) -> None:
    """It could not join again before the pause ends."""
    nodes = leader_last(directed.grow(3), directed)
    pause.begin_pause(nodes[0].world, "c", 3600)
    nodes[0].files.damaged = True
    directed.run(60)
    assert "paused until" in nodes[0].said and directed.follows(nodes[0]), "\n".join(directed.sim.story[-10:])
    pause.end_pause(nodes[0].world, "c")
    directed.assert_recovers()


def test_a_disk_that_an_operator_works_on_is_not_archived(directed: Director) -> None:
    """All servers are stopped for the work. Halfway through, the data cannot be loaded."""
    nodes = directed.grow(3)
    pause.begin_pause(nodes[0].world, "c", 3600)
    for node in nodes:
        directed.sim.ensemble.end(node.address, silent=False)
    nodes[0].files.damaged = True
    directed.run(60)
    assert not nodes[0].files.archives, "\n".join(directed.sim.story[-10:])
    nodes[0].files.damaged = False
    pause.end_pause(nodes[0].world, "c")
    directed.assert_recovers()
    assert not directed.sim.ledger.excused and directed.record().generation == 1


def test_a_member_that_may_not_start_its_server_keeps_the_group_waiting(directed: Director) -> None:
    """Auto Scaling takes it while an operator works on all servers. It may have the newest data."""
    nodes, asked = directed.grow(3), list[str]()
    pause.begin_pause(nodes[0].world, "c", 3600)
    for node in nodes:
        directed.sim.ensemble.end(node.address, silent=False)
    nodes[0].machine.lifecycle = "Terminating:Wait"
    directed.sim.script = lambda node, point: asked.append(node.id) if point == "after heartbeat" else None
    directed.run(60)
    assert asked.count(nodes[0].id) > 2, "\n".join(directed.sim.story[-10:])


def test_a_pause_whose_answer_was_lost_is_known_as_ones_own(directed: Director, monkeypatch: pytest.MonkeyPatch) -> None:
    """boto3 sends the request again, which finds its own first attempt."""
    node, put = directed.grow(1)[0], Bucket.put

    def put_twice(self: Bucket, key: str, body: bytes, match: str | None) -> str:
        put(self, key, body, match)
        return put(self, key, body, match)

    monkeypatch.setattr(Bucket, "put", put_twice)
    pause.begin_pause(node.world, "c", 3600)
    assert pause.read_pause(node.world.store, "c") is not None
    pause.end_pause(node.world, "c")
    assert pause.read_pause(node.world.store, "c") is None


def test_a_pause_that_cannot_be_read_still_holds_a_change_back(directed: Director) -> None:
    nodes = directed.grow(3)
    world = nodes[0].world
    world.store.put(pause.pause_key("c"), b"damaged", None)
    directed.terminate(*nodes[1:])
    directed.run(100)
    assert directed.record().generation == 1 and "unknown whether the cluster is paused" in nodes[0].said
    pause.end_pause(world, "c")
    directed.wait(lambda: directed.record().generation == 2, "the reseed")


def test_a_command_that_could_not_finish_stops_nobody(directed: Director) -> None:
    node, *_ = nodes = directed.grow(3)
    pause.begin_pause(node.world, "c", 3600)
    with pytest.raises(preconditions.CommandRefused, match=r"paused until .* Type `zkboot resume`, then this command again"):
        forced_recovery.start_new_generation(node.world, node.settings, log_nothing, "reseed", replace_live=True)
    directed.run(20)
    assert directed.record().intent is None and directed.serves(*nodes), "\n".join(directed.sim.story[-10:])
