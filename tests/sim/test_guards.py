"""Directed schedules of actions that a node must not base only on what it sees itself.

Such actions are: replace an ensemble that serves elsewhere, terminate without leaving the ensemble, or go on running with data
from which the server could not start.
"""

import math
from unittest.mock import patch

from tests.lab.sim import adopting
from tests.lab.sim.director import Director
from tests.lab.sim.files import Files
from tests.lab.sim.node import Node
from tests.sim.shared import leader_last, to_the_last_one
from zkboot.migrate import adopt
from zkboot.record import store as records


def test_a_person_on_a_node_that_is_cut_off_does_not_replace_those_who_serve(directed: Director) -> None:
    alone, *others = leader_last(directed.grow(3), directed)
    directed.sim.part(alone)
    directed.run(30)
    assert directed.serves(*others)
    sim = directed.sim
    sim.run_operator_command(alone, "reseed")
    directed.run(30)
    assert any("may serve without being seen from here: nothing was done" in line for line in sim.story), "\n".join(
        sim.story[-20:]
    )
    assert directed.record().generation == 1 and directed.serves(*others)
    directed.assert_recovers()
    assert not sim.ledger.excused


def test_a_member_that_nobody_has_taken_in_leaves_before_it_goes(directed: Director) -> None:
    """EC2 did not list the two others when the first member was adopted.

    The first member is off while the others serve. Auto Scaling then terminates the two others, and only they have the latest
    writes.
    """
    sim = directed.sim
    first, *others = nodes = adopting.start_unmanaged_ensemble(sim, 3)
    for node in others:
        node.machine.known_at = math.inf
    adopting.adopt_server(sim, first, nodes)
    for node in others:
        node.machine.known_at = 0.0
    directed.run(20)
    sim.power_off(first)
    directed.run(15)
    sim.fleet.desired = 1
    for node in others:
        node.machine.lifecycle = "Terminating:Wait"
    directed.run(20)
    assert directed.serves(*others), "\n".join(sim.story[-20:])
    sim.boot(first)
    directed.wait(lambda: all(node.gone for node in others), "both have left and gone")
    assert directed.serves(first)
    directed.assert_recovers()
    assert not sim.ledger.excused


def test_a_server_whose_generation_is_over_stops_before_it_takes_over_what_came_after(directed: Director) -> None:
    """The old server was away while another generation was created.

    It comes back when no server of the new generation runs. Its archive must hold exactly its old data.
    """
    old, survivor, *gone = leader_last(directed.grow(5), directed)
    directed.sim.part(old)
    directed.run(5)
    held = old.files.zxid
    directed.terminate(*gone)
    directed.wait(lambda: directed.finds_too_few(survivor), "the survivor finds too few")
    reseeds = directed.reach(survivor, "before reseed")
    old.aws = False
    directed.release(reseeds)
    directed.sim.fleet.frozen = False
    directed.wait(lambda: directed.record().generation == 2 and directed.sim.created(), "a second generation is created", 120)
    directed.run(5)
    others = [node for node in directed.sim.living() if node is not old]
    for node in others:
        directed.sim.power_off(node)
    old.aws, directed.sim.islands = True, {}
    directed.wait(lambda: old.process() is None, "its server is stopped")
    directed.assert_recovers()
    assert [kept.about.zxid for kept in old.files.archives] == [held]


def test_nobody_creates_beside_what_others_built_on_disks_that_had_registered(directed: Director) -> None:
    """The fourth instance arrives when the three others already serve.

    It finds as many registered instances as the group desires.
    """
    sim = directed.sim
    sim.scale(4)
    sim.run(10.0, lambda: len(sim.nodes) == 3)
    sim.fleet.frozen = True
    nodes = list(sim.nodes.values())
    directed.wait(lambda: all(node.files.promised and "3 of 4 instances registered" in node.said for node in nodes), "three wait")
    adopting.set_up_by_hand(sim, nodes)
    directed.wait(lambda: sim.leader() is not None, "they serve")
    sim.fleet.frozen = False
    directed.run(60)
    assert directed.serves(*nodes) and not sim.ledger.found, "\n".join(sim.story[-30:])
    assert sim.ledger.record is None and all(node.said.startswith("halted: ") for node in sim.living())


def test_who_cannot_leave_yet_keeps_the_group_waiting(directed: Director) -> None:
    """The secret that a member needs to leave is missing. The operator is told, and has time to put a new secret."""
    sim, nodes = directed.sim, directed.grow(3)
    secret = sim.settings.aws.secret
    sim.bucket.forget_secret(secret)
    sim.fleet.desired = 1
    taken = [node for node in nodes if not directed.serves(node)]
    asked = {node.id: 0 for node in taken}

    def count(node: Node, point: str) -> None:
        if point == "after heartbeat" and node.id in asked:
            asked[node.id] += 1

    sim.script = count
    for node in taken:
        node.machine.lifecycle = "Terminating:Wait"
    directed.run(60)
    assert all(count > 2 for count in asked.values()) and not any(node.gone for node in taken), "\n".join(sim.story[-20:])


def test_a_reseed_that_the_halt_names_is_accepted_where_the_data_lies_in_an_archive(directed: Director) -> None:
    """An operator restored a backup on another node. That node was lost after this one had archived its data to join it."""
    sim, nodes = directed.sim, directed.grow(3)
    kept, *gone = leader_last(nodes, directed)
    sim.power_off(kept)
    directed.run(10)
    sim.backups.make(gone[-1])
    sim.fleet.frozen = False
    directed.terminate(*gone)
    sim.boot(kept)
    directed.wait(lambda: kept.said.startswith("halted: "), "it halts", 120)
    sim.fleet.frozen = True
    other, *others = (node for node in sim.living() if node is not kept)
    directed.terminate(*others)
    source = f"{sim.settings.backup.prefix}{sim.backups.made[0].about.name}"
    archived = directed.hold(kept, "before claim")
    sim.run_operator_command(other, "restore", source=source)
    directed.wait(lambda: archived.there, "it has archived what it held", 90)
    directed.terminate(other)
    directed.release(archived)
    directed.wait(lambda: f"`zkboot reseed` on {kept.id}" in kept.said, "the halt names it", 120)
    sim.run_operator_command(kept, "reseed")
    directed.wait(lambda: directed.serves(kept), "it goes on from its archive")
    directed.assert_recovers()


def test_a_member_stays_when_those_it_left_have_lost_their_disks_since_it_looked(directed: Director) -> None:
    sim = directed.sim
    directed.grow(3)
    sim.fleet.frozen = False
    sim.scale(2)
    directed.wait(lambda: len(sim.living()) == 2, "the first goes")
    directed.run(10)
    sim.scale(1)
    directed.wait(lambda: any(n.machine.lifecycle.startswith("Terminating") for n in sim.living()), "the second is taken")
    (leaves,) = (n for n in sim.living() if n.machine.lifecycle.startswith("Terminating"))
    (stays,) = (n for n in sim.living() if n is not leaves)
    directed.release(directed.reach(leaves, "after stop"))
    looked = directed.reach(leaves, "get control/c/reports")
    directed.wipe(stays)
    directed.release(looked)
    directed.wait(lambda: "the ensemble that this node has left no longer serves" in leaves.said, "it stays")
    assert not leaves.gone
    directed.assert_recovers()


def test_what_is_acknowledged_until_the_last_server_stops_is_in_the_last_backup(directed: Director) -> None:
    """When zkboot looked, a recent backup held all data. More was written before the server stopped."""
    sim, last = directed.sim, to_the_last_one(directed)
    with patch.object(sim.ledger, "write"):
        directed.run(1)
        directed.back_up()
        sim.scale(0)
        stops = directed.reach(last, "before stop")
    directed.run(2)
    directed.release(stops)
    directed.wait(lambda: last.gone, "it goes")
    assert len(sim.backups.made) == 2
    sim.scale(3)
    directed.assert_recovers()
    assert not sim.ledger.excused


def test_a_survivor_that_was_to_reseed_when_the_group_goes_to_zero_is_backed_up(directed: Director) -> None:
    """The survivor's disk belongs to the generation before the record's."""
    sim = directed.sim
    survivor, *others = directed.grow(3)
    directed.back_up()
    directed.run(10)
    directed.terminate(*others)
    named = directed.reach(survivor, "after reseed")
    sim.fleet.frozen = False
    sim.scale(0)
    survivor.machine.lifecycle = "Terminating:Wait"
    directed.release(named)
    directed.wait(lambda: survivor.gone, "it goes")
    sim.scale(3)
    directed.assert_recovers()
    assert not sim.ledger.excused


def test_who_took_the_data_over_since_its_disk_was_seen_empty_is_not_let_go(directed: Director) -> None:
    """The joiner's server receives the data while the joiner's turn is paused. Then the only voter is terminated."""
    sim = directed.sim
    (voter,) = directed.grow(1)
    joiner = directed.launch_another(desired=2)
    started = directed.reach(joiner, "after start")
    sim.part(joiner)
    looks = directed.hold(joiner, "process")
    directed.release(started)
    directed.wait(lambda: looks.there, "it looks again")
    assert not joiner.files.loadable
    sim.part()
    directed.wait(lambda: joiner.files.loadable, "its server has the data")
    directed.terminate(voter)
    joiner.machine.lifecycle = "Terminating:Wait"
    directed.release(looks)
    directed.run(1)
    assert not joiner.gone and any("has more data than was seen while its server ran" in line for line in sim.story)


def test_who_holds_the_data_stays_where_instances_are_wanted_again(directed: Director) -> None:
    """The desired capacity was 0, and is 3 again before the last backup is made."""
    sim, last = directed.sim, to_the_last_one(directed)
    sim.scale(0)
    backs_up = directed.reach(last, "before last backup")
    sim.scale(3)
    directed.run(30)
    directed.release(backs_up)
    directed.assert_recovers()
    assert sim.settled() and last.gone and directed.record().generation == 1, "\n".join(sim.story[-30:])


def test_a_seed_that_ended_before_it_held_an_id_is_found_dead_when_ec2_has_forgotten_it(directed: Director) -> None:
    sim, last = directed.sim, to_the_last_one(directed)
    directed.back_up()
    sim.scale(0)
    directed.wait(lambda: last.gone, "it goes")
    sim.scale(1)
    directed.wait(sim.living, "one is wanted again")
    (seed,) = sim.living()
    directed.reach(seed, "before claim", 120)
    sim.scale(0)
    directed.terminate(seed)
    directed.run(sim.fleet.lists_terminated_seconds + 30)
    sim.scale(3)
    directed.assert_recovers()


def test_a_survivor_acknowledges_nothing_between_its_naming_and_its_fence(directed: Director) -> None:
    """Otherwise its old server could take over the configuration of a joiner, in which the survivor is the only voter."""
    survivor, *others = directed.grow(3)
    directed.run(5)
    directed.sim.fleet.frozen = False
    directed.terminate(*others)
    named = directed.reach(survivor, "after reseed", 90)
    acknowledged = len(directed.sim.ledger.acknowledged)
    directed.run(30)
    assert len(directed.sim.ledger.acknowledged) == acknowledged and survivor.process() is None
    directed.release(named)
    directed.assert_recovers()


def test_the_last_of_an_ensemble_that_was_adopted_by_halves_goes_on(directed: Director) -> None:
    """Only the first member was adopted, and it and another member are terminated.

    All data is on a disk that names no cluster.
    """
    sim = directed.sim
    first, other, last = nodes = adopting.start_unmanaged_ensemble(sim, 3)
    adopting.adopt_server(sim, first, nodes)
    directed.run(5)
    directed.terminate(first, other)
    directed.wait(lambda: "if no member of it is left, run `zkboot adopt`" in last.said, "it halts", 120)
    for _ in range(2):  # zkboot refuses the first try, because the server runs
        sim.command(last, "adopt", lambda: adopt.move_cluster_to_this_group(last.world, sim.settings))
        directed.run(2)
        sim.ensemble.end(last.address, silent=False)
    directed.wait(lambda: directed.serves(last), "it goes on", 120)
    directed.assert_recovers()
    leader = sim.leader()
    assert leader is not None and set(sim.ledger.acknowledged) <= leader.files.writes(), "\n".join(sim.story[-40:])


def test_a_member_whose_disk_is_not_mounted_yet_is_not_let_go_without_its_backup(directed: Director) -> None:
    sim, last = directed.sim, to_the_last_one(directed)
    sim.power_off(last)
    last.files.mounted = False
    sim.scale(0)
    sim.boot(last)
    directed.run(60)
    assert not last.gone, "\n".join(sim.story[-10:])
    last.files.mounted = True
    directed.wait(lambda: last.gone, "it goes")
    assert sim.backups.made and not sim.ledger.found


def test_a_server_that_ends_at_each_start_is_started_less_often(directed: Director) -> None:
    """For example, ZooKeeper refuses a setting."""
    sim = directed.sim
    node, *_ = directed.grow(3)
    start, starts = sim.ensemble.start, []

    def end_at_once(name: str, address: str, files: Files) -> None:
        starts.append(name)
        if name != node.id:
            start(name, address, files)

    sim.ensemble.start = end_at_once  # type: ignore[method-assign]
    sim.ensemble.end(node.address, silent=False)
    directed.run(60)
    assert len(starts) <= 12 and "has ended soon after each of its last" in node.said, "\n".join(sim.story[-20:])
    assert node.last is not None and node.last.decision.code == "crash_loop"
    sim.ensemble.start = start  # type: ignore[method-assign]
    directed.assert_recovers()
    assert sim.settled()


def test_the_record_follows_once_the_group_before_has_shut_down(directed: Director) -> None:
    """The servers of the former group may serve until it has shut down.

    An operator who types `adopt` too early is told to try again later.
    """
    sim = directed.sim
    [last] = directed.grow(1)
    new = directed.launch_another(2)
    record, etag = records.read_record(sim.bucket, "c") or (None, "")
    assert record is not None
    before = record.scope._replace(group="before")
    records.replace_record(sim.bucket, "c", record._replace(scope=before), etag)
    last.machine.lifecycle = ""
    directed.wait(lambda: "belongs to" in new.said, "it halts")

    def typed() -> str:
        begun = len(sim.story)
        sim.command(new, "adopt", lambda: adopt.move_cluster_to_this_group(new.world, sim.settings))
        directed.run(2)
        return "\n".join(sim.story[begun:])

    assert "First set that group's desired capacity to 0" in typed()
    sim.fleet.shuts_down = lambda: 20.0
    directed.terminate(last)
    assert "i-01 of group before are shutting down" in typed() and directed.record().scope == before
    directed.run(20)
    assert "has moved from group before" in typed() and directed.record().scope != before
