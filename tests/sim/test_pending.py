"""Directed schedules of a change of the members that only some servers know.

The server that proposed or committed the change loses power, its disk or the other servers.
"""

from collections.abc import Callable
from contextlib import suppress

import pytest

from tests.lab.sim import commits
from tests.lab.sim.director import Director
from tests.lab.sim.ensemble import ConnectionLost
from tests.lab.sim.node import Node
from zkboot.model import Reconfiguration, Server


def test_power_is_lost_right_after_one_voter_became_three(directed: Director) -> None:
    """The first voter comes back first, with its old configuration.

    ZooKeeper does not sync the folder after it renames a configuration.
    """
    sim = directed.sim
    [first] = directed.grow(1)
    alone = first.files.committed
    others = [directed.launch_another(3), directed.launch_another(3)]
    directed.wait(lambda: any("together with server" in node.said for node in others), "they have joined")
    for node in (first, *others):
        sim.power_off(node)
    first.files.committed = alone
    sim.boot(first)
    directed.run(30)
    assert first.process() is not None and not directed.leads(first), "\n".join(sim.story[-20:])
    directed.assert_recovers()
    assert directed.record().generation == 1 and not any(node.files.archives for node in (first, *others))


def test_a_leader_that_proposed_its_own_removal_elects_with_the_one_that_is_left(directed: Director) -> None:
    """No other server has heard of the proposal.

    By the proposal, the two others would have to elect the leader, and one of them has lost its disk.
    """
    nodes = directed.grow(3)
    leader = directed.sim.leader()
    assert leader is not None
    wiped, other = (node for node in nodes if node.id != leader.name)
    with suppress(ConnectionLost):
        removal = Reconfiguration((), (leader.id,), leader.committed.version)
        directed.sim.ensemble.reconfigure(leader, removal, {wiped.address, other.address})
    for node in nodes:
        directed.sim.power_off(node)
    wiped.wipe()
    directed.assert_recovers()
    assert directed.sim.settled() and directed.record().generation == 1, "\n".join(directed.sim.story[-20:])


def test_a_leader_whose_proposal_nobody_heard_comes_back_to_a_quorum_without_it(directed: Director) -> None:
    """By its proposal, the old leader needs one particular server of the two others, and could never follow both."""
    nodes = directed.grow(3)
    leader = directed.sim.leader()
    assert leader is not None
    others = [node for node in nodes if node.id != leader.name]
    with suppress(ConnectionLost):
        removal = Reconfiguration((), (others[0].files.server_id or 0,), leader.committed.version)
        directed.sim.ensemble.reconfigure(leader, removal, {node.address for node in others})
    for node in nodes:
        directed.sim.power_off(node)
    for node in others:
        directed.sim.boot(node)
    directed.wait(lambda: directed.serves(*others), "the other two serve")
    directed.assert_recovers()
    assert directed.sim.settled() and directed.record().generation == 1, "\n".join(directed.sim.story[-20:])


def test_a_newcomer_does_not_bring_in_another_that_had_its_address_before(directed: Director) -> None:
    """One voter is to become three.

    The first new instance is terminated, and the next one gets its address. EC2 does not yet report the termination, and a server
    at the same address follows in step.
    """
    sim = directed.sim
    directed.grow(1)
    sim.fleet.reuse = True
    before = directed.launch_another(3)
    directed.reach(before, "reconfigure request")
    directed.terminate(before)
    sim.fleet.lag = lambda me: 20.0
    node = directed.launch_another(3)
    assert node.address == before.address
    directed.wait(lambda: "joined as" in node.said, "it joins")
    assert_one_at_each_address(directed)
    sim.fleet.lag = lambda me: 0.0
    directed.assert_recovers()


def test_a_newcomer_at_the_address_of_a_dead_spare_does_not_come_along(directed: Director) -> None:
    """The group was scaled from three to one, and then up again.

    A spare is terminated, and a new instance gets its address. The spare's line is still in the configuration when another new
    node joins.
    """
    sim = directed.sim
    nodes = directed.grow(3)
    sim.fleet.reuse, sim.fleet.desired = True, 1
    directed.wait(lambda: (leader := sim.leader()) and len(leader.committed.voters) == 1, "one votes")
    leads, spare, other = sorted(nodes, key=lambda n: not directed.serves(n))
    holds = [directed.reach(node, "process") for node in (leads, other)]
    directed.terminate(spare)
    again = directed.launch_another(4)
    assert again.address == spare.address
    holds.append(directed.reach(again, "reconfigure request"))
    node = directed.launch_another(5)
    directed.wait(lambda: "joined as" in node.said or "a second new server" in node.said, "it is in step")
    assert_one_at_each_address(directed)
    directed.release(*holds)
    directed.assert_recovers()


def assert_one_at_each_address(d: Director) -> None:
    leader = d.sim.leader()
    assert leader is not None
    addresses = [s.address for s in leader.committed.servers]
    assert len(set(addresses)) == len(addresses), "\n".join(d.sim.story[-20:])


# --- proposed to a few servers, while the others elect a leader without the proposal


def proposed_to(d: Director, newcomers: list[Node]) -> None:
    """Let a leader propose a new member while it is cut off together with the new nodes.

    The leader does not know yet that it is cut off. The others elect a new leader.
    """
    sim, leader = d.sim, d.sim.leader()
    assert leader is not None
    near = {leader.address, *(n.address for n in newcomers)}
    others = [n for n in sim.living() if n.address not in near]
    sim.part(*others)
    with suppress(ConnectionLost):
        line = Server(newcomers[0].files.server_id or 0, newcomers[0].address)
        sim.ensemble.reconfigure(leader, Reconfiguration((line,), (), leader.committed.version), ())
    assert leader.files.next is not None
    d.wait(lambda: d.serves(*others), "the others serve")
    sim.islands = {}


def test_who_proposed_while_cut_off_follows_the_leader_that_came_after(directed: Director) -> None:
    directed.grow(3)
    newcomers = [directed.launch_another(5), directed.launch_another(5)]
    holds = [directed.hold(n, "reconfigure request") for n in newcomers]
    directed.wait(lambda: all(h.there for h in holds), "both are about to ask")
    proposed_to(directed, newcomers)
    directed.assert_recovers()
    assert directed.sim.settled()


def test_a_voter_that_is_replaced_can_leave_though_its_successor_had_a_proposal_in_vain(directed: Director) -> None:
    nodes, leader = directed.grow(3), directed.sim.leader()
    assert leader is not None
    taken = next(n for n in nodes if n.id != leader.name)
    directed.hold(taken, "reconfigure request")
    taken.machine.lifecycle = "Terminating:Wait"
    successor = directed.launch_another(3)
    directed.reach(successor, "reconfigure request")
    proposed_to(directed, [successor])
    directed.assert_recovers()
    assert directed.sim.settled()


# --- committed, then undone on the disk of the only former voter: this disk has the old configuration and the proposal


def grown_and_forgot(d: Director, size: int, point: str) -> tuple[Node, list[Node]]:
    """Let one voter grow to `size`, and switch the first node off when the others have reached `point`.

    Its disk forgets the commit.
    """
    (first,) = d.grow(1)
    others = [d.launch_another(size) for _ in range(size - 1)]
    holds = [d.hold(n, point) for n in others]

    def grown() -> bool:
        return first.files.committed is not None and len(first.files.committed.voters) == size

    d.wait(lambda: grown() and any(h.there for h in holds), "they are let in")
    d.sim.power_off(first)
    assert first.files.forget_rename(d.sim.now)
    d.release(*holds)
    return first, others


def test_one_became_two_and_aws_does_not_answer_the_first(directed: Director) -> None:
    first, _ = grown_and_forgot(directed, 2, "reconfigure done")
    first.aws = False
    directed.run(5)
    directed.sim.boot(first)
    directed.run(10)
    directed.assert_recovers()
    assert directed.sim.settled()


def test_one_became_three_and_comes_back_first_before_anybody_told(directed: Director) -> None:
    first, others = grown_and_forgot(directed, 3, "reconfigure done")
    for node in others:
        directed.sim.power_off(node)
    directed.sim.boot(first)
    directed.run(30)
    assert first.process() is not None and not directed.leads(first), "\n".join(directed.sim.story[-20:])
    directed.assert_recovers()
    assert directed.record().generation == 1 and not any(node.files.archives for node in (first, *others))


@pytest.mark.parametrize("lose", [Director.wipe, Director.terminate])
def test_one_became_three_and_the_two_that_went_on_without_it_are_lost(directed: Director, lose: Callable[..., None]) -> None:
    """The first node's disk names one voter: itself.

    The writes that the others acknowledged later are lost, unless a backup has them.
    """
    _, others = grown_and_forgot(directed, 3, "reconfigure done")
    directed.wait(lambda: directed.serves(*others), "the other two serve")
    directed.run(10)
    lose(directed, *others)
    directed.assert_recovers()
    assert directed.record().generation == 2


# --- committed, and known only to the leader


def test_a_removal_that_only_the_leader_knows_is_taken_back_where_the_others_went_on(directed: Director) -> None:
    """The leader loses power at this moment, for longer than a start may take.

    It comes back with a newer configuration than the others have.
    """
    nodes, sim, leader = directed.grow(3), directed.sim, directed.sim.leader()
    assert leader is not None
    first, taken, other = sorted(nodes, key=lambda n: n.id != leader.name)
    directed.cut_off_at_commit(first)
    sim.fleet.desired = 2
    taken.machine.lifecycle = "Terminating:Wait"
    directed.wait(lambda: sim.islands, "the commit")
    sim.power_off(first)
    sim.islands = {}
    directed.wait(lambda: directed.serves(taken, other), "the other two serve", 120)
    directed.assert_recovers()
    assert sim.settled() and taken.gone


def test_a_leader_that_commits_nothing_and_whose_log_is_torn_stops_and_elects_anew(directed: Director) -> None:
    """The leader could not restart with its torn log. When its server is stopped, zkboot repairs the log."""
    commits.voter_dies_in_commit(directed)
    leader = next(p for p in directed.sim.ensemble.running if directed.sim.ensemble.has_uncommitted_proposal(p))
    leader.files.damaged = leader.files.torn = True
    directed.assert_recovers()
    assert directed.sim.settled() and directed.record().generation == 1, "\n".join(directed.sim.story[-20:])


def test_a_proposal_that_its_leader_committed_when_it_was_elected_outlives_that_power_cut_and_more_starts(
    directed: Director,
) -> None:
    """One voter proposes to become three, and commits this as the leader of the next epoch.

    A power cut undoes the commit, but transactions of that epoch are on its disk. The voter must not go on alone, however often
    its server starts.
    """
    sim = directed.sim
    [first] = directed.grow(1)
    others = [directed.launch_another(3), directed.launch_another(3)]
    holds = [directed.reach(node, "reconfigure request") for node in others]
    leader = sim.leader()
    assert leader is not None
    change = Reconfiguration(tuple(Server(n.files.server_id or 0, n.address) for n in others), (), leader.committed.version)
    with suppress(ConnectionLost):
        sim.ensemble.reconfigure(leader, change, {n.address for n in others})
    directed.wait(lambda: directed.serves(first) and len(first.files.committed.voters) == 3, "it commits that")  # type: ignore[union-attr]
    directed.run(2)
    assert first.files.forget_rename(sim.now) and first.files.zxid >> 32 > 1
    for node in (first, *others):
        sim.power_off(node)
    directed.release(*holds)
    sim.boot(first)
    directed.run(60)
    assert "restarted" in "\n".join(sim.story) and not directed.leads(first), "\n".join(sim.story[-20:])
    directed.assert_recovers()
    assert directed.record().generation == 1


def test_two_of_three_go_on_though_a_power_cut_took_the_fourth_back_and_the_other_disks_are_lost(directed: Director) -> None:
    """By the proposal, the two would need a third voter. Both other nodes live, with empty disks."""
    sim = directed.sim
    nodes = directed.grow(3)
    leader = sim.leader()
    assert leader is not None
    before = leader.committed
    fourth = directed.launch_another(5)
    directed.reach(fourth, "reconfigure done")
    assert len(leader.committed.voters) == 4
    first, second, third = nodes
    for node in (*nodes, fourth):
        sim.power_off(node)
    for node in (first, second):
        node.files.next, node.files.committed = node.files.committed, before
    for node in (third, fourth):
        node.wipe()
    for node in (*nodes, fourth):
        sim.boot(node)
    directed.wait(lambda: directed.serves(first, second), "the two go on", 120)
    directed.assert_recovers()
    assert directed.record().generation == 1 and not sim.ledger.excused, "\n".join(sim.story[-40:])


@pytest.mark.parametrize("root", ["keeps its root disk", "has a new root disk"])
def test_a_spare_that_became_a_voter_and_forgot_it_votes_for_nobody_with_less(directed: Director, root: str) -> None:
    """A spare takes the place of a leaving voter. The third voter has heard neither of this change nor of the latest writes.

    A power cut undoes the change on the spare's disk, and the leader's disk is lost. While AWS is away, no report can tell the
    spare that it became a voter.
    """
    sim = directed.sim
    stay, others = commits.cut_in_commit(directed)
    for node in (*stay, *others):
        node.aws = False
    directed.run(2)
    (leads,) = (n for n in stay if directed.leads(n))
    (spare,) = (n for n in stay if n is not leads)
    for node in (*stay, *others):
        sim.power_off(node)
    sim.islands = {}
    assert spare.files.forget_rename(sim.now)
    if root == "has a new root disk":
        spare.files.new_root()
    leads.wipe()
    for node in (*others, spare):
        sim.boot(node)
    directed.run(60)
    for node in (*stay, *others):
        node.aws = True
    sim.boot(leads)
    directed.assert_recovers()
    assert directed.sim.settled() and directed.record().generation == 1, "\n".join(sim.story[-20:])


def test_where_most_of_a_proposals_voters_are_lost_the_others_go_on_in_a_new_generation(directed: Director) -> None:
    """A spare takes a voter's place, and two servers have not heard of it.

    Of the two that have heard, one is terminated, and the other loses its disk. The two remaining servers could elect a leader by
    the old configuration. They cannot do so by the proposal, by which the others wrote.
    """
    stay, _ = commits.cut_in_commit(directed)
    for node in stay:
        directed.sim.power_off(node)
    directed.sim.islands = {}
    directed.terminate(stay[0])
    stay[1].wipe()
    directed.sim.boot(stay[1])
    directed.assert_recovers()
    assert directed.sim.settled() and directed.record().generation == 2, "\n".join(directed.sim.story[-20:])
