"""Directed schedules in which a turn pauses between its observation and its action, while its server changes."""

from contextlib import suppress

from tests.lab.sim.director import Director
from tests.lab.sim.ensemble import ConnectionLost
from tests.sim.shared import leader_last
from zkboot.model import Reconfiguration, ReportedState, Role
from zkboot.operator import forced_recovery
from zkboot.record import store as records


def test_nobody_promises_an_empty_disk_that_its_server_has_filled_since(directed: Director) -> None:
    """The joiner becomes a voter in the same call as another node, and acknowledges writes.

    It is off when one of the others is terminated.
    """
    sim = directed.sim
    (first,) = directed.grow(1)
    joiner = directed.launch_another(3)
    starts = directed.reach(joiner, "before start")
    sim.part(joiner)
    directed.release(starts)
    stop = directed.reach(joiner, "before stop")
    sim.islands = {}
    directed.wait(lambda: joiner.files.loadable, "it has the data after all")
    other = directed.launch_another(3)
    directed.wait(lambda: (leader := sim.leader()) is not None and len(leader.committed.voters) == 3, "both are let in")
    sim.part(other)
    directed.run(4)
    directed.hold(joiner, "after report empty")
    directed.release(stop)
    directed.run(4)
    sim.power_off(joiner)
    directed.terminate(first)
    sim.islands = {}
    directed.run(120)
    assert directed.record().generation == 1, "the two elect when it is back"
    sim.boot(joiner)
    directed.assert_recovers()


def test_a_promise_made_for_a_command_that_was_withdrawn_is_no_lost_disk(directed: Director) -> None:
    sim = directed.sim
    holds_most, behind, typing = leader_last(directed.grow(3), directed)
    sim.part(behind)
    directed.run(5)
    sim.run_operator_command(typing, "create", live=True)
    directed.wait(
        lambda: directed.reports(holds_most, ReportedState.STOPPED) and directed.reports(behind, ReportedState.STOPPED),
        "both have stopped",
    )
    sim.power_off(holds_most)
    sim.interrupt(typing)
    sim.command(behind, "abort", lambda: forced_recovery.abort_intent(behind.world, sim.settings))
    directed.wait(lambda: directed.record().intent is None, "withdrawn")
    directed.terminate(typing)
    sim.islands = {}
    directed.run(120)
    assert directed.record().generation == 1
    sim.boot(holds_most)
    directed.assert_recovers()


def test_what_a_dead_leader_had_proposed_to_nobody_replaces_no_majority(directed: Director) -> None:
    """The leader was cut off, and proposed that a spare takes a voter's place.

    Then the leader and the spare were terminated. The two others go on serving.
    """
    sim = directed.sim
    sim.settings = sim.settings._replace(ensemble=sim.settings.ensemble._replace(max_voters=3))
    nodes = directed.grow(5)
    leader = sim.leader()
    assert leader is not None
    old, by_address = leader.committed, {node.address: node for node in nodes}
    alone, one, two = sorted((by_address[v.address] for v in old.voters), key=lambda n: n.address != leader.address)
    proposed = by_address[old.observers[-1].address]
    line = next(server for server in old.servers if server.address == proposed.address)
    with suppress(ConnectionLost):
        joining = (line._replace(role=Role.PARTICIPANT),)
        leaving = tuple(v.id for v in old.voters if v.address == two.address)
        sim.ensemble.reconfigure(leader, Reconfiguration(joining, leaving, old.version), set(by_address))
    sim.part(alone)
    directed.wait(lambda: (r := directed.report(alone)) is not None and r.data and r.data.pending, "it reports the proposal")
    directed.terminate(alone, proposed)
    directed.wait(lambda: directed.serves(one, two), "the two serve")
    directed.run(5)
    sim.part(one)
    directed.run(60)
    assert directed.record().generation == 1, "two of three voters live"
    sim.islands = {}
    directed.assert_recovers()


def test_a_restart_writes_no_configuration_over_a_newer_one(directed: Director) -> None:
    """The node's server follows a leader again before the planned restart, and the group has shrunk to one voter."""
    sim = directed.sim
    late, other, _ = leader_last(directed.grow(3), directed)
    sim.part(late)
    spare = directed.launch_another(4)
    directed.wait(lambda: "a spare" in spare.said, "a change without it")
    stop = directed.reach(late, "before stop", 120)
    sim.islands = {}
    directed.wait(lambda: directed.follows(late), "it follows after all")
    sim.part(other)
    sim.fleet.desired = 1
    directed.wait(lambda: (now := sim.leader()) is not None and len(now.committed.voters) == 1, "one votes", 120)
    sim.part(late, other)
    directed.release(stop)
    directed.run(10)
    sim.islands = {}
    directed.assert_recovers()


def test_a_record_written_over_another_begins_no_second_ensemble(directed: Director) -> None:
    """For 15 minutes after a bucket's versioning was first enabled, S3 may accept both of two creations of the record."""
    sim, key = directed.sim, records.record_key("c")
    sim.fleet.desired = 3
    holds = []
    sim.arrived = lambda node: holds.append(directed.hold(node, f"put {key}"))
    directed.wait(lambda: sum(hold.there for hold in holds) > 1, "two create it")
    first, second = [hold for hold in holds if hold.there]
    directed.release(*(hold for hold in holds if hold is not second))
    directed.wait(lambda: directed.serves(first.node), "the first serves")
    own, put = sim.bucket.get(key), sim.bucket.put
    assert own is not None

    def put_over(key: str, body: bytes, if_match: str | None = None) -> str:
        sim.bucket.put = put  # type: ignore[method-assign]
        sim.ledger.records.clear()
        found = sim.bucket.get(key)
        return put(key, body, found.etag if found else None)

    sim.bucket.put = put_over  # type: ignore[method-assign]
    directed.release(second)
    directed.wait(lambda: "its record was overwritten: put back its last version" in second.node.said, "it is told")
    assert second.node.process() is None and directed.serves(first.node)
    put_over(key, own.body)
    directed.assert_recovers()
