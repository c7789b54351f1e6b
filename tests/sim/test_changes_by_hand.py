"""Directed schedules of changes that operators make without zkboot: to the group, the record, a volume or the secret."""

import copy

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.files import DATA_VOLUME_FIELDS, Files
from tests.lab.sim.node import Node
from tests.lab.sim.simulation import Simulation
from tests.sim.shared import leader_last, to_the_last_one
from zkboot.errors import Halted
from zkboot.loop.cycle import log_nothing
from zkboot.model import ReportedState
from zkboot.operator import forced_recovery
from zkboot.record import json_format
from zkboot.record import store as records


def test_an_old_record_that_is_put_back_stops_nobody(directed: Director) -> None:
    """The record is four replacements old. For the ids of the serving members, it names terminated instances."""
    sim, key = directed.sim, records.record_key("c")
    directed.grow(3)
    old = sim.bucket.get(key)
    assert old is not None
    sim.fleet.frozen = False
    for _ in range(4):
        directed.terminate(sim.living()[0])
        directed.run(2)
        directed.wait(sim.settled, "it is replaced", 120)
    now = sim.bucket.get(key)
    assert now is not None
    sim.ledger.records.clear()
    sim.bucket.put(key, old.body, now.etag)
    directed.run(60)
    assert sim.leader() is not None, "\n".join(sim.story[-40:])
    directed.assert_recovers()


def test_an_old_record_stops_nobody_where_addresses_were_given_again(directed: Director) -> None:
    """The record has the ids and addresses of the serving members, but names terminated instances."""
    sim, key = directed.sim, records.record_key("c")
    directed.grow(3)
    record, etag = records.read_record(sim.bucket, "c") or pytest.fail("no record")
    others = {i: claim._replace(instance_id=f"{claim.instance_id}-before") for i, claim in record.members.items()}
    sim.ledger.records.clear()
    sim.bucket.put(key, json_format.record_to_json(record._replace(members=others, seed="i-before")), etag)
    directed.run(60)
    assert directed.record().generation == 1, "\n".join(sim.story[-40:])
    directed.assert_recovers()


@pytest.mark.parametrize("which", (0, 1, 2))
def test_a_member_in_standby_can_be_stopped(directed: Director, which: int) -> None:
    """The desired capacity was lowered with the standby, and an operator stops the instance for maintenance."""
    nodes = leader_last(directed.grow(3), directed)
    one, others = nodes[which], [node for node in nodes if node is not nodes[which]]
    one.machine.lifecycle, directed.sim.fleet.desired = "Standby", 2
    directed.run(20)
    directed.sim.power_off(one)
    directed.run(20)
    assert directed.serves(*others), "\n".join(directed.sim.story[-40:])


def test_a_member_that_was_detached_can_be_ended(directed: Director) -> None:
    *others, one = leader_last(directed.grow(3), directed)
    one.machine.lifecycle, directed.sim.fleet.desired = "", 2
    directed.run(20)
    directed.terminate(one)
    directed.run(50)
    assert directed.record().generation == 1 and directed.serves(*others), "\n".join(directed.sim.story[-40:])
    directed.assert_recovers()


@pytest.mark.parametrize("which", (0, 2), ids=["a follower", "the leader"])
def test_a_spare_takes_the_vote_of_a_member_that_was_detached_and_stopped(directed: Director, which: int) -> None:
    def list_voters() -> set[str]:
        leader = directed.sim.leader()
        return {voter.address for voter in leader.committed.voters} if leader else set()

    sim, nodes = directed.sim, leader_last(directed.grow(3), directed)
    stopped, lost, survivor = nodes[which], nodes[1], nodes[2 - which]
    stopped.machine.lifecycle = ""
    spare = directed.launch_another(3)
    directed.wait(lambda: spare.files.committed and spare.files.committed.observers, "the replacement is a spare")
    stopped.machine.state = "stopped"
    sim.power_off(stopped)
    directed.wait(lambda: list_voters() == {lost.address, survivor.address, spare.address}, "the spare has the vote")
    sim.power_off(lost)
    directed.run(20)
    assert directed.record().generation == 1 and directed.serves(survivor, spare), "\n".join(sim.story[-40:])
    stopped.machine.state = "running"
    for node in (lost, stopped):
        sim.boot(node)
    directed.wait(lambda: all(directed.follows(node) or directed.leads(node) for node in nodes), "the stopped member is back")
    assert len(list_voters()) == 3 and not stopped.files.archives


def binding(sim: Simulation) -> None:
    """Let a server exit if its own line in the configuration has another machine's address."""
    start = sim.ensemble.start

    def start_where_it_can_bind(name: str, address: str, files: Files) -> None:
        own = files.committed.find_server(files.server_id) if files.committed and files.server_id is not None else None
        if own is None or own.address == address:
            start(name, address, files)

    sim.ensemble.start = start_where_it_can_bind  # type: ignore[method-assign]


@pytest.mark.parametrize("ends", (False, True), ids=("of one that lives", "and another ends"))
def test_a_volume_cloned_from_another_member_is_not_this_ones(directed: Director, ends: bool) -> None:
    """An operator clones the volume to avoid the copy through the network.

    The server would start with the other member's identity.
    """
    sim = directed.sim
    binding(sim)
    one, other, last = leader_last(directed.grow(3), directed)
    sim.power_off(one)
    for name in DATA_VOLUME_FIELDS:
        setattr(one.files, name, copy.deepcopy(getattr(other.files, name)))
    if ends:
        sim.fleet.frozen = False
        directed.terminate(last)
    sim.boot(one)
    directed.run(30)
    directed.assert_recovers()


def test_an_image_of_a_member_does_not_vote_as_that_member(directed: Director) -> None:
    """The image contains both disks of the member, as EC2 makes it.

    The member is terminated, and its successor is launched from this image with the same address. S3 does not answer the
    successor's first turn, while one of the others is behind and the other restarts.
    """
    sim = directed.sim
    imaged, behind, full = leader_last(directed.grow(3), directed)
    image = copy.deepcopy(vars(imaged.files))
    sim.power_off(behind)
    directed.run(20)

    def from_image(node: Node) -> None:
        vars(node.files).update(image)
        node.aws = False

    sim.arrived, sim.fleet.reuse = from_image, True
    directed.terminate(imaged)
    sim.power_off(full)
    successor = directed.launch_another(3)
    assert successor.address == imaged.address
    directed.wait(lambda: successor.said, "its first turn")
    successor.aws = True
    sim.boot(behind)
    directed.run(10)
    sim.boot(full)
    directed.assert_recovers()
    successor.aws = False
    sim.power_off(successor)
    sim.boot(successor)
    directed.wait(successor.process, "it is a member of its own, and starts without AWS")


def test_a_replaced_root_disk_stops_no_generation_that_begins(directed: Director) -> None:
    """The seed gets a new root disk while it leads alone and two new nodes wait to join it."""
    sim = directed.sim
    survivor, *gone = directed.grow(3)
    directed.terminate(*gone)
    directed.wait(lambda: directed.record().generation == 2 and directed.serves(survivor), "it leads", 120)
    sim.power_off(survivor)
    survivor.files.new_root()
    sim.fleet.frozen = False
    directed.run(10)
    directed.assert_recovers()
    assert sim.settled()


def test_the_last_member_stays_where_instances_are_wanted_again_and_nothing_is_backed_up(directed: Director) -> None:
    sim, last = directed.sim, to_the_last_one(directed)
    sim.settings = sim.settings._replace(backup=sim.settings.backup._replace(interval=0))
    sim.scale(0)
    stopped = directed.reach(last, "after stop")
    sim.scale(3)
    directed.run(3)
    directed.release(stopped)
    directed.assert_recovers()
    assert sim.settled() and not sim.ledger.excused, "\n".join(sim.story[-40:])


def test_a_secret_deleted_while_a_generation_begins_is_called_gone(directed: Director) -> None:
    """zkboot must not wait for the seed to put the secret, because the seed would never do it."""
    sim = directed.sim
    survivor, *gone = directed.grow(3)
    directed.terminate(*gone)
    directed.wait(lambda: directed.record().generation == 2 and directed.serves(survivor), "it leads", 120)
    sim.bucket.forget_secret(sim.settings.aws.secret)
    sim.fleet.frozen = False
    directed.run(30)
    assert all("is missing in SSM" in node.said for node in sim.living()), "\n".join(sim.story[-20:])


def test_a_command_tells_of_data_that_came_back_while_it_waited(directed: Director) -> None:
    """An operator types `reseed` on a node with old data. Another member reports an empty disk, and then gets its volume back."""
    sim, said = directed.sim, list[str]()
    old, back, slow = directed.grow(3)
    sim.power_off(old)
    directed.run(10)
    directed.take_volumes(back, slow)
    sim.boot(old)
    directed.wait(lambda: directed.finds_too_few(old), "it finds too few")
    still = directed.reach(slow, "disk read")
    sim.command(
        old,
        "reseed",
        lambda: forced_recovery.start_new_generation(
            old.world, sim.settings, lambda t: said.append(t.message), "reseed", replace_live=False
        ),
    )
    directed.wait(lambda: back.said.startswith("operator command"), "the other has stopped for the command")
    directed.give_back_volumes(back)
    directed.run(3)
    directed.release(still)
    directed.wait(lambda: directed.record().generation == 2, "the command names its seed")
    assert any(f"newer data of {back.id}" in text for text in said), "\n".join(said)
    directed.assert_recovers()


@pytest.mark.parametrize("left", [1, 3])
def test_a_reseed_goes_on_from_the_disks_if_the_bucket_and_then_the_quorum_are_lost(directed: Director, left: int) -> None:
    sim, nodes = directed.sim, directed.grow(3)
    for node in nodes:
        sim.power_off(node)
    for listed in sim.bucket.list(""):
        sim.bucket.delete(listed.key)
    sim.ledger.records.clear()
    directed.terminate(*nodes[left:])
    for node in nodes[1:left]:
        sim.boot(node)
    if left > 1:
        directed.run(30)
        sim.run_operator_command(nodes[1], "reseed")
        directed.run(10)
        assert any(f"no report came from {nodes[0].id}" in line for line in sim.story) and not records.record_exists(
            sim.bucket, "c"
        )
    sim.boot(nodes[0])
    directed.run(60)
    (named,) = [node for node in nodes if f"`zkboot reseed` on {node.id} " in nodes[0].said]
    sim.run_operator_command(named, "reseed")
    directed.wait(lambda: directed.leads(named) and directed.record().generation == 2, "it leads", 120)
    directed.assert_recovers()


def test_nodes_that_join_report_again_if_the_bucket_is_lost(directed: Director) -> None:
    """Otherwise `zkboot reseed` would wait for their reports without an end."""
    sim = directed.sim
    seed, *gone = directed.grow(3)
    directed.terminate(*gone)
    held = directed.reach(seed, "before build", 120)
    sim.fleet.frozen = False
    directed.wait(
        lambda: sum(directed.reports(node, ReportedState.JOINING) for node in sim.living()) == 3, "both begin to join", 120
    )
    directed.run(5)
    for listed in sim.bucket.list(""):
        sim.bucket.delete(listed.key)
    sim.ledger.records.clear()
    directed.release(held)
    directed.run(60)
    sim.run_operator_command(seed, "reseed")
    directed.wait(lambda: directed.leads(seed), "it leads", 120)
    directed.assert_recovers()


def test_a_reseed_halts_and_names_the_member_that_does_not_stop(directed: Director) -> None:
    seed, _, silent = directed.grow(3)
    directed.sim.power_off(silent)
    settings = seed.settings._replace(timing=seed.settings.timing._replace(bootstrap_timeout=60))
    halts: list[str] = []

    def reseed() -> None:
        try:
            forced_recovery.start_new_generation(seed.world, settings, log_nothing, "reseed", True)
        except Halted as halt:
            halts.append(str(halt))

    directed.sim.command(seed, "reseed", reseed)
    directed.wait(lambda: halts, "the command halts", 120)
    assert halts[0].startswith(f"{silent.id} did not stop and report") and "`zkboot reseed --abort`" in halts[0]
    assert directed.record().generation == 1
    directed.sim.command(seed, "abort", lambda: forced_recovery.abort_intent(seed.world, settings))
    directed.sim.boot(silent)
    directed.assert_recovers()
