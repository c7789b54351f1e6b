"""Directed schedules. Each is one race, described in its docstring.

In most races, a clause of the policy decides whether something is lost.
J is the judge: the node that finds that too few voters remain. To let an empty node hold data again, a schedule takes its volume
away and gives it back.
"""

from tests.lab.sim.director import Director
from tests.lab.sim.node import Node
from zkboot.model import ReportedState


def all_come_back(d: Director, point: str, seconds: float = 8.0) -> None:
    """The lost voters come back while the judge decides.

    J is paused at `point` of the cycle in which its grace period ends. The two others had reported `empty`. They get their disks
    back and serve, cut off from J. Then J continues.
    """
    j, b, c = d.grow(3)
    d.take_volumes(b, c)
    d.wait(lambda: d.finds_too_few(j) and "reports are missing from" not in j.said, "J waits for nothing but its grace")
    hold = d.reach(j, point)
    d.run(seconds)
    d.sim.part(j)
    d.give_back_volumes(b, c)
    d.wait(lambda: d.serves(b, c), "the two serve")
    d.run(2)
    d.release(hold)
    d.run(10)


def two_come_and_go(d: Director) -> None:
    """Two lost voters come back and are lost again while the judge does not look.

    J finds too few voters. Two of the lost voters come back and serve with A, whose zkboot is paused. Then they are lost again. J
    is paused the whole time. A lives and has all data.
    """
    j, a, b, c, e = d.grow(5)
    d.terminate(e)
    d.take_volumes(b, c)
    d.wait(lambda: d.finds_too_few(j), "J finds too few")
    judge = d.reach(j, "disk read")
    d.sim.part(j)
    starts = d.hold(b, "server start"), d.hold(c, "server start")
    d.give_back_volumes(b, c)
    d.wait(lambda: all(s.there for s in starts), "both about to start")
    d.wait(lambda: d.reports(a, ReportedState.DATA), "A reports")
    survivor = d.reach(a, "disk read")
    d.release(*starts)
    d.wait(lambda: d.serves(a, b, c), "the three serve")
    d.run(8)
    d.wipe(b, c)
    d.wait(lambda: d.reports(b, ReportedState.STOPPED) and d.reports(c, ReportedState.STOPPED), "both report that they are empty")
    d.release(judge)
    d.run(12)
    d.release(survivor)


def come_back_by_halves(d: Director) -> None:
    """The two others had reported `empty` and come back.

    Each is paused right before it reports `joining`, for longer than J's grace period. J is paused before its compare-and-set.
    The two others continue first, and then J.
    """
    j, b, c = d.grow(3)
    d.take_volumes(b, c)
    d.wait(lambda: d.finds_too_few(j), "J finds too few")
    d.sim.part(j)
    halves = d.hold(b, "before report joining"), d.hold(c, "before report joining")
    d.give_back_volumes(b, c)
    d.wait(lambda: all(h.there for h in halves), "both about to report `joining`")
    judge = d.reach(j, "before reseed")
    d.release(*halves)
    d.wait(lambda: d.serves(b, c), "the two serve")
    d.run(3)
    d.release(judge)
    d.run(10)


def old_report(d: Director) -> None:
    """A's report was written during a short loss of quorum.

    Much was written after it, without J, which is off. Then all except A are terminated, A's zkboot is paused, and J comes back.
    """
    j, a, *others = d.grow(5)
    for node in others:
        d.sim.power_off(node)
    d.wait(lambda: d.reports(a, ReportedState.DATA) and d.reports(j, ReportedState.DATA), "A and J report")
    for node in others:
        d.sim.boot(node)
    d.wait(lambda: d.serves(*d.sim.living()), "all serve")
    d.run(3)
    d.sim.power_off(j)
    d.run(8)
    survivor = d.reach(a, "disk read")
    d.terminate(*others)
    d.sim.boot(j)
    d.wait(lambda: d.finds_too_few(j), "J finds too few")
    d.run(12)
    d.release(survivor)


def late_report(d: Director) -> None:
    """A's report arrives after it is outdated.

    A has read its disk, and is paused before it writes the report. Two nodes that were off come back, serve with A, and are
    terminated. The record does not change meanwhile. J finds too few voters, and then A's report is written.
    """
    j, a, b, c, e = d.grow(5)
    d.terminate(e)
    d.sim.power_off(b)
    d.sim.power_off(c)
    d.wait(lambda: d.reports(a, ReportedState.DATA), "A reports")
    judge = d.reach(j, "disk read")
    d.sim.part(j)
    report = d.reach(a, f"put control/c/reports/{a.id}")
    d.sim.boot(b)
    d.sim.boot(c)
    d.wait(lambda: d.serves(a, b, c), "the three serve")
    d.run(8)
    d.terminate(b, c)
    d.release(judge)
    d.wait(lambda: d.finds_too_few(j), "J finds too few")
    d.run(2)
    again = d.hold(a, "disk read")
    d.release(report)
    d.run(14)
    d.release(again)


def two_of_three_emptied(d: Director) -> None:
    """Two of three nodes come back with empty disks at the same time."""
    _, b, c = d.grow(3)
    d.wipe(b, c)
    d.run(5)


def come_back_later(d: Director, aws: bool = True) -> None:
    """Two nodes report `empty` and are switched off.

    J reseeds and serves. Then the two come back with their old disks, cut off from J.
    """
    j, b, c = d.grow(3)
    d.take_volumes(b, c)
    d.wait(lambda: d.reports(b, ReportedState.STOPPED) and d.reports(c, ReportedState.STOPPED), "both report that they are empty")
    d.sim.power_off(b)
    d.sim.power_off(c)
    d.wait(lambda: d.record().generation == 2 and d.serves(j), "J serves the next generation")
    d.sim.part(j)
    b.aws = c.aws = aws
    d.give_back_volumes(b, c)
    d.run(40)


def come_back_without_aws(d: Director) -> None:
    """As in `come_back_later`, but AWS does not answer the two nodes."""
    come_back_later(d, aws=False)


def given_back_before_it_is_set_up(d: Director) -> None:
    """Two nodes have lost their volumes, and J leads the next generation.

    The two join it, and are switched off right before they are set up. They come back with their old volumes, cut off from J, and
    AWS answers neither of them.
    """
    j, b, c = d.grow(3)
    d.take_volumes(b, c)
    halves = d.hold(b, "before set up"), d.hold(c, "before set up")
    d.wait(lambda: all(h.there for h in halves), "both about to be set up as joiners")
    d.sim.part(j)
    b.aws = c.aws = False
    d.give_back_volumes(b, c)
    d.run(40)


def aws_away_before_it_joins(d: Director) -> tuple[Node, int]:
    """A node keeps its old data while it waits for a new generation, and loses AWS before it joins.

    The node is cut off from four others. Only one of these survives, and it reseeds. The node waits for this seed to lead. Then
    AWS stops answering the node, and its network connection comes back. Later AWS answers again. Returns the node, and the last
    transaction that it had reported.
    """
    nodes, leader = d.grow(5), d.sim.leader()
    assert leader is not None
    old, _, *gone = sorted(nodes, key=lambda n: n.id == leader.name)
    d.sim.part(old)
    d.run(5)
    d.terminate(*gone)
    d.wait(lambda: "this node keeps its data" in old.said, "it waits for the seed to lead")
    report = d.report(old)
    assert report is not None and report.data is not None
    old.aws = False
    d.sim.islands = {}
    d.run(20)
    old.aws = True
    d.run(10)
    return old, report.data.zxid


def rejoined_then_cut_off(d: Director) -> None:
    """The two others report `empty`, each while it is alone, and join again. Then J is cut off from them."""
    j, *others = d.grow(3)
    for node in others:
        d.sim.part(node)
        d.wipe(node)
        d.wait(lambda node=node: d.reports(node, ReportedState.STOPPED), "it reports that it is empty")  # type: ignore[misc]
        d.sim.islands = {}
        d.wait(lambda node=node: node.said.startswith("healthy"), "it serves again")  # type: ignore[misc]
    d.sim.ensemble.end(j.address, silent=False)
    d.wait(lambda: d.serves(*others), "one of the two leads")
    d.wait(d.sim.settled, "all serve")
    d.sim.part(j)
    d.run(30)


def cut_off(d: Director) -> None:
    """J is cut off from the two others, which serve."""
    j, _, _ = d.grow(3)
    d.run(3)
    d.sim.part(j)
    d.run(30)


def end_slowly(d: Director) -> None:
    """J is cut off from the two others. These are terminated, and go on serving while they shut down."""
    j, *others = d.grow(3)
    d.sim.part(j)
    d.sim.fleet.shuts_down = lambda: 60.0
    d.terminate(*others)
    d.run(50)
    d.sim.fleet.shuts_down = lambda: 0.0
    d.run(20)


def unknown_to_ec2(d: Director) -> None:
    """Two machines are launched, join and become voters. EC2's answers to J are older than this. J is cut off."""
    (j,) = d.grow(1)
    d.run(60)
    d.sim.fleet.frozen = False
    others = [n for n in d.grow(3) if n is not j]
    d.sim.fleet.lag = lambda me: 50.0 if me == j.id else 0.0
    d.sim.part(j)
    d.wait(lambda: d.serves(*others), "the others serve")
    d.run(40)


def most_terminated(d: Director) -> None:
    """Three of five are terminated."""
    d.terminate(*d.grow(5)[:3])
    d.run(5)


def elections_unseen(d: Director) -> None:
    """J is off while the others elect leaders again and again. Then the others are terminated, and J comes back."""
    j, *others = d.grow(5)
    d.sim.power_off(j)
    for _ in range(4):
        d.wait(lambda: d.serves(*others), "a leader")
        d.run(3)
        leader = d.sim.leader()
        assert leader is not None
        d.sim.ensemble.end(leader.address, silent=False)
    d.wait(lambda: d.serves(*others), "a leader")
    d.run(3)
    d.terminate(*others)
    d.sim.boot(j)
    d.run(5)


def generation_unseen(d: Director) -> None:
    """As in `elections_unseen`, but one of the others survives.

    It starts the next generation, serves alone, and is terminated before `created`. Then J comes back.
    """
    j, a, *others = d.grow(5)
    d.sim.power_off(j)
    for _ in range(4):
        d.wait(lambda: d.serves(a, *others), "a leader")
        d.run(3)
        leader = d.sim.leader()
        assert leader is not None
        d.sim.ensemble.end(leader.address, silent=False)
    d.wait(lambda: d.serves(a, *others), "a leader")
    d.terminate(*others)
    d.sim.boot(j)
    d.sim.part(a)
    d.wait(lambda: d.record().generation == 2 and d.serves(a), "A serves the next generation")
    d.run(4)
    d.terminate(a)
    d.run(5)


def come_back_before_a_restore(d: Director) -> None:
    """All lose their volumes.

    J is paused right before the compare-and-set that names it as the seed of a backup. The two others get their volumes back and
    serve, cut off from J. Then J continues.
    """
    j, b, c = d.grow(3)
    d.back_up()
    d.take_volumes(j, b, c)
    hold = d.reach(j, "before restore")
    d.sim.part(j)
    d.give_back_volumes(b, c)
    d.wait(lambda: d.serves(b, c), "the two serve")
    d.run(2)
    d.release(hold)
    d.run(10)


def survivor_ahead_of_the_backup(d: Director) -> None:
    """A backup is made, much is written after it, and then two of three nodes are terminated."""
    _, b, c = d.grow(3)
    d.back_up()
    d.run(10)
    d.terminate(b, c)
    d.run(5)


def to_zero_and_back(d: Director) -> None:
    """A backup is made, and much is written after it. The desired capacity becomes 0, and later 3 again."""
    d.grow(3)
    d.back_up()
    d.run(10)
    d.sim.fleet.desired, d.sim.fleet.frozen = 0, False
    d.wait(lambda: not d.sim.living(), "the end of the last instance")
    d.sim.fleet.desired = 3
    d.run(5)


def operator_reseeds(d: Director) -> None:
    """An operator lets J go on alone and replace the serving ensemble. AWS does not answer the two others."""
    j, b, c = d.grow(3)
    b.aws = c.aws = False
    d.sim.type_in(j, "reseed", live=True)
    d.run(20)


def restored_in_vain(d: Director) -> None:
    """An operator restores a backup that turns out to be damaged.

    The two other nodes stop later than J, and much is written meanwhile. They are paused while J, whose restore failed, reports
    its own data.
    """
    _j, b, c = all_stop_for_a_damaged_backup(d)
    slow = [d.hold(node, "disk read") for node in (b, c)]
    d.wait(lambda: d.record().generation == 2 and not d.record().source, "the backup is given up")
    d.run(30)
    d.release(*slow)
    d.run(10)


def damaged_in_vain(d: Director) -> None:
    """As in `restored_in_vain`, but the data of one stopped node turns out to be damaged when the node boots."""
    _, b, _ = all_stop_for_a_damaged_backup(d)
    d.sim.power_off(b)
    b.files.damaged = True
    d.wait(lambda: d.record().generation == 2 and not d.record().source, "the backup is given up")
    d.sim.boot(b)
    d.run(30)


def all_stop_for_a_damaged_backup(d: Director) -> list[Node]:
    """All nodes stop for the restore of a damaged backup.

    J restores it, and stops before the two others, because it is cut off from them and sees no server that serves.
    """
    nodes = j, b, c = d.grow(3)
    d.back_up()
    name = d.sim.backups.made[-1].about.name
    d.sim.backups.damaged.add(name)
    slow = [d.hold(node, "disk read") for node in (b, c)]
    d.sim.type_in(j, "restore", live=True, source=f"{d.sim.backups.prefix}{name}")
    d.wait(lambda: d.record().intent is not None, "the command is in progress")
    d.sim.part(j)
    d.wait(lambda: j.process() is None and d.serves(b, c), "the two others go on without J")
    d.sim.islands.clear()
    d.run(5)
    d.release(*slow)
    d.wait(lambda: d.reports(b, ReportedState.STOPPED) and d.reports(c, ReportedState.STOPPED), "both have stopped")
    return nodes


def promised_in_vain(d: Director) -> None:
    """B has accepted the epoch of a leader that then failed. The two others go on in an earlier epoch."""
    _, b, _ = d.grow(3)
    d.sim.power_off(b)
    b.files.accepted_epoch += 2
    d.sim.boot(b)
    d.run(10)


def damaged_one_after_the_other(d: Director) -> None:
    """Each disk is damaged under a running server, which goes on serving.

    There is a long time between two damages. Then all nodes lose power.
    """
    nodes = d.grow(3)
    for node in nodes:
        node.files.damaged = True
        d.run(60)
    for node in nodes:
        d.sim.power_off(node)
    for node in nodes:
        d.sim.boot(node)


def back_within_grace(d: Director) -> None:
    """Much is written while J is off. The two others lose their volumes, and get them back before J's grace period ends."""
    j, b, c = d.grow(3)
    d.sim.power_off(j)
    d.run(10)
    d.take_volumes(b, c)
    d.wait(lambda: d.reports(b, ReportedState.STOPPED) and d.reports(c, ReportedState.STOPPED), "both report that they are empty")
    d.sim.power_off(b)
    d.sim.power_off(c)
    d.sim.boot(j)
    d.wait(lambda: d.finds_too_few(j), "J finds too few")
    d.run(6)
    d.give_back_volumes(b, c)
    d.run(5)


def address_given_again(d: Director) -> None:
    """A voter is terminated, and its replacement gets the same address."""
    _, b, _ = d.grow(3)
    d.sim.fleet.reuse = True
    d.terminate(b)
    d.sim.fleet.frozen = False
    d.run(5)


def emptied_beside_a_stale_leader(d: Director) -> None:
    """J leads and is cut off.

    The two others elect a new leader and go on, while J still reports that it leads. Then one of the two loses its volume, and
    comes back where it can reach only J.
    """
    nodes = d.grow(3)
    leader = d.sim.leader()
    assert leader is not None
    j, (b, c) = d.sim.nodes[leader.name], [n for n in nodes if n.id != leader.name]
    d.sim.part(j)
    for node in (b, c):
        d.sim.power_off(node)
        d.sim.boot(node)
    d.wait(lambda: d.leads(b) or d.leads(c), "one of the two leads")
    d.run(0.5)
    emptied, other = (c, b) if d.leads(b) else (b, c)
    assert d.leads(j), "J is not stale any more"
    d.sim.part(other)
    d.wipe(emptied)
    d.run(30)
