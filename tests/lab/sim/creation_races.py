"""Directed schedules, as in `races`, of how a cluster or a generation begins.

Some steps were not finished, and some state was lost.
"""

import math

from tests.lab.sim.adopting import adopt_server, start_unmanaged_ensemble
from tests.lab.sim.director import Breakpoint, Director
from tests.lab.sim.node import Node
from zkboot.model import ReportedState
from zkboot.record import store as records


def wait_for_three_voters(director: Director) -> None:
    """Grow to three voters, while no zkboot reaches the report `created`."""
    director.wait(lambda: (leader := director.sim.leader()) and len(leader.committed.voters) == 3, "three voters")


def hold_before_created(director: Director, node: Node) -> None:
    """Keep that node from ever reporting `created`, until the schedule is over."""
    director.hold(node, "before set created")


def seed_emptied(director: Director) -> None:
    """Three voters serve, and the cluster is not yet `created`. Then the seed is cut off and comes back with an empty disk."""
    director.sim.fleet.desired = 3
    director.wait(lambda: len(director.sim.nodes) == 3, "three machines")
    nodes = list(director.sim.nodes.values())
    for node in nodes:
        hold_before_created(director, node)
    wait_for_three_voters(director)
    seed = next(n for n in nodes if n.id == director.record().seed)
    director.sim.part(seed)
    director.wipe(seed)
    others = [n for n in nodes if n is not seed]
    director.wait(lambda: director.serves(*others), "the others serve")
    director.run(10)


def started_without_its_fence(director: Director) -> None:
    """The seed's fence is missing on its disk after a power cut.

    J restores a backup and is switched off right before its fence. When it is back, AWS does not answer it for a while. Two nodes
    join. The generation is not yet `created` when J is cut off and comes back with an empty disk.
    """
    j, b, c = director.grow(3)
    director.sim.power_off(j)
    director.run(10)
    director.back_up()
    director.terminate(b, c)
    director.sim.boot(j)
    director.reach(j, "before fence")
    director.sim.power_off(j)
    j.aws = False
    director.sim.boot(j)
    director.run(10)
    j.aws = True
    hold_before_created(director, j)
    director.sim.arrived = lambda node: hold_before_created(director, node)
    director.sim.fleet.frozen = False
    wait_for_three_voters(director)
    director.sim.part(j)
    director.wipe(j)
    director.run(20)


def start_seed_alone(director: Director) -> tuple[Node, Breakpoint, Breakpoint]:
    """Return the seed, which serves alone and is not yet `created`, and two other nodes, whose cycles are paused."""
    director.sim.fleet.desired = 3
    director.wait(lambda: len(director.sim.nodes) == 3, "three machines")
    director.wait(lambda: director.sim.ledger.record, "a record")
    seed = director.sim.nodes[director.record().seed]
    one, other = (director.hold(n, "disk read") for n in director.sim.nodes.values() if n is not seed)
    director.wait(lambda: director.serves(seed), "the seed serves alone")
    return seed, one, other


def old_volume_of_a_creation(director: Director) -> None:
    """The seed serves alone, is not yet `created`, and loses its volume.

    It creates the cluster again, and is switched off before it has built anything. By then, the two other nodes want to join this
    seed. The seed comes back with its lost volume.
    """
    seed, one, other = start_seed_alone(director)
    director.take_volumes(seed)
    director.wait(lambda: director.record().generation == 2, "the creation begins anew")
    assert not director.record().started
    director.sim.power_off(seed)
    director.release(one, other)
    director.wait(
        lambda: all(director.reports(still.node, ReportedState.JOINING) for still in (one, other)), "the two are its joiners"
    )
    director.give_back_volumes(seed)
    director.run(10)


def promised_after_its_fence(director: Director) -> None:
    """A seed's old volume comes back after it reported the loss.

    The seed J serves alone, is not yet `created`, loses its volume and reports the loss. Another node is paused right before it
    creates the cluster again. J comes back with its old volume, reports `joining`, and is switched off right before it raises the
    record's revision. J boots again. Then J is cut off from all, and the other node continues.
    """
    j, still, later = start_seed_alone(director)
    director.take_volumes(j)
    director.hold(j, "before create again")
    director.wait(lambda: director.reports(j, ReportedState.STOPPED), "it reports that it is empty")
    director.release(still)
    judge = director.reach(still.node, "before create again")
    director.give_back_volumes(j)
    director.reach(j, "before raise")
    director.sim.power_off(j)
    director.hold(j, "before raise")
    director.sim.boot(j)
    director.run(5)
    director.sim.part(j)
    j.aws = False
    director.release(judge)
    director.run(20)
    director.release(later)
    director.run(20)


def survivor_of_a_creation(director: Director) -> None:
    """The seed J serves alone, is not yet `created`, and loses its volume.

    Another node creates the cluster again, without J. J gets its volume back, and the other node is terminated before its fence.
    """
    j, still, later = start_seed_alone(director)
    director.run(5)
    director.take_volumes(j)
    director.wait(lambda: director.reports(j, ReportedState.STOPPED), "it reports that it is empty")
    director.hold(j, "disk read")
    director.release(still)
    director.reach(still.node, "before fence")
    director.give_back_volumes(j)
    director.wait(lambda: "this node keeps its data" in j.said, "J keeps its data")
    director.terminate(still.node)
    director.release(later)
    director.run(30)


def old_configuration_of_a_joiner(director: Director) -> None:
    """A joiner has a configuration with the seed as its only voter.

    The joiner is cut off while two others become voters with the seed. The seed loses its volume and no longer leads. When the
    seed comes back, the joiner is connected again, and its zkboot continues later.
    """
    director.sim.fleet.desired = 4
    director.wait(lambda: len(director.sim.nodes) == 4, "four machines")
    seed, joiner, *others = director.sim.nodes.values()  # the seed is the first node that answers the joiner when it is back
    creating = [director.hold(node, "before create") for node in (joiner, *others)]
    director.wait(lambda: director.sim.ledger.record, "a record")
    director.release(*creating)
    still = [director.hold(node, "disk read") for node in others]
    director.wait(
        lambda: director.serves(seed) and running_configuration_version(joiner) == running_configuration_version(seed) != 0,
        "the joiner has the seed's configuration",
    )
    later = director.reach(joiner, "disk read")
    director.sim.part(joiner)
    director.release(*still)
    wait_for_three_voters(director)
    director.run(5)
    director.sim.power_off(seed)
    director.wait(lambda: director.serves(*others), "the two others serve")
    director.sim.islands = {}
    director.wipe(seed)
    director.run(5)
    director.release(later)
    director.run(10)


def running_configuration_version(node: Node) -> int:
    """Return the version of the configuration that the node's server uses, or 0 if no server runs."""
    process = node.process()
    return process.committed.version if process is not None else 0


def bucket_emptied(director: Director) -> None:
    """All nodes are off while somebody deletes the cluster's record and reports.

    Two nodes come back with empty disks, and the group now wants only two. Then the node with the data comes back. Then somebody
    puts the record back, if there is none.
    """
    a, b, c = director.grow(3)
    director.run(5)
    for node in (a, b, c):
        director.sim.power_off(node)
    key = records.record_key("c")
    kept = director.sim.bucket.get(key)
    assert kept is not None
    for entry in director.sim.bucket.list("control/c/"):
        director.sim.bucket.delete(entry.key)
    director.sim.fleet.desired = 2
    director.wipe(b, c)
    director.run(30)
    director.sim.boot(a)
    director.run(10)
    if director.sim.bucket.get(key) is None:
        director.sim.bucket.put(key, kept.body, None)
    director.sim.fleet.desired = 3
    director.run(5)


def adopt_partly_listed_ensemble(director: Director) -> None:
    """Three servers that were built without zkboot serve.

    EC2 lists only the first instance when it is adopted. Some time passes before an operator adopts the next node, and the last.
    """
    nodes = start_unmanaged_ensemble(director.sim)
    known = {node: node.machine.known_at for node in nodes}
    for node in nodes[1:]:
        node.machine.known_at = math.inf
    adopt_server(director.sim, nodes[0], nodes)
    for node in nodes[1:]:
        node.machine.known_at = known[node]
    for node in nodes[1:]:
        director.run(15)
        adopt_server(director.sim, node, nodes)
