"""Directed schedules, as in `races`, of a change of the members.

They differ in which server proposed it, which heard of the commit, and which came too late.
"""

from contextlib import suppress

from tests.lab.sim.director import Director
from tests.lab.sim.ensemble import Lost
from tests.lab.sim.node import Node
from zkboot.model import Reconfiguration, ReportedState, Role, Server


def cut_in_commit(d: Director) -> tuple[list[Node], list[Node]]:
    """A voter leaves and a spare takes its place in one reconfiguration. Only the leader and the spare hear of the commit.

    All servers have the proposal on disk. The leaving voter and the third voter are cut off at the moment of the commit. Returns
    both pairs.
    """
    nodes = d.grow(4)
    leader = d.sim.leader()
    assert leader is not None
    spare = next(s for s in leader.committed.observers)
    stay = [n for n in nodes if n.address in (leader.address, spare.address)]
    others = [n for n in nodes if n not in stay]

    d.cut_off_at_commit(*others)
    d.sim.fleet.desired = 3
    others[0].machine.lifecycle = "Terminating:Wait"
    d.wait(lambda: d.sim.islands, "the commit")
    d.wait(lambda: d.serves(*stay), "the leader and the spare serve")
    return stay, others


def commit_unheard(d: Director) -> None:
    """Two voters of the old configuration do not hear of the commit of the new one.

    They are restarted again and again. AWS is away, so no report tells them of the commit.
    """
    _, others = cut_in_commit(d)
    for node in others:
        node.aws = False
    d.run(120)


def commit_unheard_by_those_left(d: Director) -> None:
    """The servers that heard of a commit report `empty` for a while.

    It begins as in `commit_unheard`. Too few of the pending configuration's voters remain. Then the others start, and have no
    time to begin a new generation.
    """
    stay, others = cut_in_commit(d)
    d.run(10)
    d.take_volumes(*stay)
    d.wait(lambda: all(d.reports(n, ReportedState.STOPPED) for n in stay), "both report that they are empty")
    for node in others:
        d.sim.power_off(node)
        d.sim.boot(node)
    d.sim.run(4, lambda: d.serves(*others))
    d.give_back_volumes(*stay)
    d.run(30)


def joiner_dies_in_commit(d: Director) -> None:
    """One of three voters is off.

    The leader alone has the proposal to add a fourth member, which asked for it. This fourth member is terminated. Then the other
    voter's volume is wiped, and the voter that was off comes back.
    """
    nodes = d.grow(3)
    leader = d.sim.leader()
    assert leader is not None
    off, wiped = (n for n in nodes if n.id != leader.name)
    d.sim.power_off(off)
    joiner = d.another(desired=5)
    d.reach(joiner, "reconfigure request")
    line = Server(4, joiner.address)
    with suppress(Lost):
        d.sim.ensemble.reconfigure(leader, Reconfiguration((line,), (), leader.committed.version), set(d.sim.ensemble.processes))
    d.terminate(joiner)
    d.wipe(wiped)
    d.sim.boot(off)
    d.run(60)


def joiner_dies_and_is_let_in(d: Director) -> None:
    """A terminated joiner's id is claimed again while an old proposal still names the joiner.

    The leader and one voter have the proposal to add a sixth member. The sixth member is terminated, and both servers are off.
    The three others elect a leader. A seventh node claims the id of the sixth, and is paused. All lose power and come back
    together with the voter. This voter follows, is elected later, and commits its old proposal.
    """
    nodes = d.grow(5)
    leader = d.sim.leader()
    assert leader is not None
    keeper = max((n for n in nodes if n.id != leader.name), key=lambda n: n.files.server_id or 0)
    joiner = d.another(desired=6)
    d.reach(joiner, "reconfigure request")
    line = Server(6, joiner.address, Role.OBSERVER)
    with suppress(Lost):
        change = Reconfiguration((line,), (), leader.committed.version)
        d.sim.ensemble.reconfigure(leader, change, set(d.sim.ensemble.processes) - {keeper.address})
    d.terminate(joiner)
    off = d.sim.nodes[leader.name]
    for node in (off, keeper):
        d.sim.power_off(node)
    rest = [n for n in nodes if n not in (off, keeper)]
    d.wait(lambda: d.serves(*rest), "the others serve")
    newcomer = d.another(desired=6)
    enters = d.reach(newcomer, "reconfigure request")
    for node in rest:
        d.sim.power_off(node)
    for node in (keeper, *rest):
        d.sim.boot(node)
    d.wait(lambda: d.follows(keeper), "the one with the proposal follows")
    leads = d.sim.leader()
    assert leads is not None
    d.sim.power_off(d.sim.nodes[leads.name])
    d.wait(lambda: d.serves(keeper), "it leads")
    d.release(enters)
    d.run(30)


def voter_dies_in_commit(d: Director) -> None:
    """A voter leaves and a spare takes its place in one reconfiguration.

    The third voter does not hear of it, because it is terminated. The leader and the leaving voter are a majority of the old
    voters. The leader and the spare still form a leader with a follower, but only voters acknowledge writes.
    """
    nodes = d.grow(4)
    leader = d.sim.leader()
    assert leader is not None
    (spare,) = leader.committed.observers
    dies, leaves = (n for n in nodes if n.address not in (leader.address, spare.address))
    line = leader.committed.find_server(next(v.id for v in leader.committed.voters if v.address == leaves.address))
    assert line is not None
    promoted = spare._replace(role=Role.PARTICIPANT)
    with suppress(Lost):
        d.sim.ensemble.reconfigure(leader, Reconfiguration((promoted,), (line.id,), leader.committed.version), {dies.address})
    d.terminate(dies)
    d.run(5)
    assert d.sim.ensemble.in_vain(leader), "it does not lead in vain"


def away_while_all_others_are_replaced(d: Director) -> None:
    """One of five nodes is off while the four others are terminated and replaced, one after the other. Then it comes back."""
    *others, off = d.grow(5)
    d.sim.power_off(off)
    d.sim.fleet.frozen = False
    for node in others:
        d.terminate(node)
        d.wait(lambda node=node: replaced(d, node, 5), "a voter in its place")  # type: ignore[misc]
    d.sim.boot(off)
    d.run(60)


def replaced(d: Director, node: Node, size: int) -> bool:
    leader = d.sim.leader()
    addresses = {v.address for v in leader.committed.voters} if leader is not None else set()
    return len(addresses) == size and node.address not in addresses


def let_in_by_the_generation_before(d: Director) -> None:
    """One of two voters is terminated, and a new node follows no leader.

    The new node is paused right after it has read the record. The remaining voter leads the next generation, with the new node's
    server as its follower. It is not yet proved as leader when the new node continues.
    """
    j, b = d.grow(2)
    newcomer = d.another(desired=3)
    d.sim.fleet.desired = 2
    d.wait(lambda: newcomer.process() is not None, "its server runs")
    hold = d.reach(newcomer, "taken")
    d.wait(lambda: d.follows(newcomer), "it follows")
    d.terminate(b)
    d.release(hold)
    judge = d.reach(j, "before reseed")
    hold = d.reach(newcomer, "taken")
    d.release(judge)
    d.wait(lambda: d.record().generation == 2, "the next generation")
    proof = d.reach(j, "prove request")
    d.wait(lambda: d.follows(newcomer), "it follows the next generation")
    d.release(hold)
    d.run(1)
    d.release(proof)
    d.run(60)
