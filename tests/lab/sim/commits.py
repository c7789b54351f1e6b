"""Directed schedules, as in `races`, of a change of the members.

They differ in which server proposed it, which heard of the commit, and which came too late.
"""

from contextlib import suppress

from tests.lab.sim.director import Director
from tests.lab.sim.ensemble import ConnectionLost
from tests.lab.sim.node import Node
from zkboot.model import Reconfiguration, ReportedState, Role, Server


def cut_in_commit(director: Director) -> tuple[list[Node], list[Node]]:
    """A voter leaves and a spare takes its place in one reconfiguration. Only the leader and the spare hear of the commit.

    All servers have the proposal on disk. The leaving voter and the third voter are cut off at the moment of the commit. Returns
    both pairs.
    """
    nodes = director.grow(4)
    leader = director.sim.leader()
    assert leader is not None
    spare = next(s for s in leader.committed.observers)
    stay = [n for n in nodes if n.address in (leader.address, spare.address)]
    others = [n for n in nodes if n not in stay]

    director.cut_off_at_commit(*others)
    director.sim.fleet.desired = 3
    others[0].machine.lifecycle = "Terminating:Wait"
    director.wait(lambda: director.sim.islands, "the commit")
    director.wait(lambda: director.serves(*stay), "the leader and the spare serve")
    return stay, others


def commit_unheard(director: Director) -> None:
    """Two voters of the old configuration do not hear of the commit of the new one.

    They are restarted again and again. AWS is away, so no report tells them of the commit.
    """
    _, others = cut_in_commit(director)
    for node in others:
        node.aws = False
    director.run(120)


def commit_unheard_by_those_left(director: Director) -> None:
    """The servers that heard of a commit report `empty` for a while.

    It begins as in `commit_unheard`. Too few of the pending configuration's voters remain. Then the others start, and have no
    time to begin a new generation.
    """
    stay, others = cut_in_commit(director)
    director.run(10)
    director.take_volumes(*stay)
    director.wait(lambda: all(director.reports(n, ReportedState.STOPPED) for n in stay), "both report that they are empty")
    for node in others:
        director.sim.power_off(node)
        director.sim.boot(node)
    director.sim.run(4, lambda: director.serves(*others))
    director.give_back_volumes(*stay)
    director.run(30)


def joiner_dies_in_commit(director: Director) -> None:
    """One of three voters is off.

    The leader alone has the proposal to add a fourth member, which asked for it. This fourth member is terminated. Then the other
    voter's volume is wiped, and the voter that was off comes back.
    """
    nodes = director.grow(3)
    leader = director.sim.leader()
    assert leader is not None
    off, wiped = (n for n in nodes if n.id != leader.name)
    director.sim.power_off(off)
    joiner = director.launch_another(desired=5)
    director.reach(joiner, "reconfigure request")
    line = Server(4, joiner.address)
    with suppress(ConnectionLost):
        director.sim.ensemble.reconfigure(
            leader, Reconfiguration((line,), (), leader.committed.version), set(director.sim.ensemble.processes)
        )
    director.terminate(joiner)
    director.wipe(wiped)
    director.sim.boot(off)
    director.run(60)


def joiner_dies_and_is_let_in(director: Director) -> None:
    """A terminated joiner's id is claimed again while an old proposal still names the joiner.

    The leader and one voter have the proposal to add a sixth member. The sixth member is terminated, and both servers are off.
    The three others elect a leader. A seventh node claims the id of the sixth, and is paused. All lose power and come back
    together with the voter. This voter follows, is elected later, and commits its old proposal.
    """
    nodes = director.grow(5)
    leader = director.sim.leader()
    assert leader is not None
    keeper = max((n for n in nodes if n.id != leader.name), key=lambda n: n.files.server_id or 0)
    joiner = director.launch_another(desired=6)
    director.reach(joiner, "reconfigure request")
    line = Server(6, joiner.address, Role.OBSERVER)
    with suppress(ConnectionLost):
        change = Reconfiguration((line,), (), leader.committed.version)
        director.sim.ensemble.reconfigure(leader, change, set(director.sim.ensemble.processes) - {keeper.address})
    director.terminate(joiner)
    off = director.sim.nodes[leader.name]
    for node in (off, keeper):
        director.sim.power_off(node)
    rest = [n for n in nodes if n not in (off, keeper)]
    director.wait(lambda: director.serves(*rest), "the others serve")
    newcomer = director.launch_another(desired=6)
    enters = director.reach(newcomer, "reconfigure request")
    for node in rest:
        director.sim.power_off(node)
    for node in (keeper, *rest):
        director.sim.boot(node)
    director.wait(lambda: director.follows(keeper), "the one with the proposal follows")
    leads = director.sim.leader()
    assert leads is not None
    director.sim.power_off(director.sim.nodes[leads.name])
    director.wait(lambda: director.serves(keeper), "it leads")
    director.release(enters)
    director.run(30)


def voter_dies_in_commit(director: Director) -> None:
    """A voter leaves and a spare takes its place in one reconfiguration.

    The third voter does not hear of it, because it is terminated. The leader and the leaving voter are a majority of the old
    voters. The leader and the spare still form a leader with a follower, but only voters acknowledge writes.
    """
    nodes = director.grow(4)
    leader = director.sim.leader()
    assert leader is not None
    (spare,) = leader.committed.observers
    dies, leaves = (n for n in nodes if n.address not in (leader.address, spare.address))
    line = leader.committed.find_server(next(v.id for v in leader.committed.voters if v.address == leaves.address))
    assert line is not None
    promoted = spare._replace(role=Role.PARTICIPANT)
    with suppress(ConnectionLost):
        director.sim.ensemble.reconfigure(
            leader, Reconfiguration((promoted,), (line.id,), leader.committed.version), {dies.address}
        )
    director.terminate(dies)
    director.run(5)
    assert director.sim.ensemble.has_uncommitted_proposal(leader), "it does not lead in vain"


def away_while_all_others_are_replaced(director: Director) -> None:
    """One of five nodes is off while the four others are terminated and replaced, one after the other. Then it comes back."""
    *others, off = director.grow(5)
    director.sim.power_off(off)
    director.sim.fleet.frozen = False
    for node in others:
        director.terminate(node)
        director.wait(lambda node=node: is_voter_replaced(director, node, 5), "a voter in its place")  # type: ignore[misc]
    director.sim.boot(off)
    director.run(60)


def is_voter_replaced(director: Director, node: Node, size: int) -> bool:
    leader = director.sim.leader()
    addresses = {v.address for v in leader.committed.voters} if leader is not None else set()
    return len(addresses) == size and node.address not in addresses


def let_in_by_the_generation_before(director: Director) -> None:
    """One of two voters is terminated, and a new node follows no leader.

    The new node is paused right after it has read the record. The remaining voter leads the next generation, with the new node's
    server as its follower. It is not yet proved as leader when the new node continues.
    """
    j, b = director.grow(2)
    newcomer = director.launch_another(desired=3)
    director.sim.fleet.desired = 2
    director.wait(lambda: newcomer.process() is not None, "its server runs")
    hold = director.reach(newcomer, "taken")
    director.wait(lambda: director.follows(newcomer), "it follows")
    director.terminate(b)
    director.release(hold)
    judge = director.reach(j, "before reseed")
    hold = director.reach(newcomer, "taken")
    director.release(judge)
    director.wait(lambda: director.record().generation == 2, "the next generation")
    proof = director.reach(j, "prove request")
    director.wait(lambda: director.follows(newcomer), "it follows the next generation")
    director.release(hold)
    director.run(1)
    director.release(proof)
    director.run(60)
