"""Directed schedules in which an instance gets a new root disk, and must use only the content of its data volume."""

from tests.lab.sim.director import Director
from zkboot.model import ReportedState


def test_a_creation_goes_on_where_its_seed_has_a_new_root_disk_before_the_first_start(directed: Director) -> None:
    sim, hold = directed.sim, directed.creating("before configure")
    seed = hold.node
    sim.power_off(seed)
    seed.files.new_root()
    directed.release(hold)
    sim.boot(seed)
    directed.assert_recovers()


def test_two_that_hold_all_agree_on_the_voters_whoever_counts_itself(directed: Director) -> None:
    """A new node has the address of a terminated voter, and a new root disk.

    The configuration that it builds has the same version and length as the right one.
    """
    sim = directed.sim
    sim.fleet.reuse = True
    (one,) = directed.grow(1)
    new = [directed.launch_another(3), directed.launch_another(3)]
    directed.wait(lambda: (leader := sim.leader()) is not None and len(leader.committed.voters) == 3, "three vote")

    def reported(node: object) -> bool:
        report = directed.report(node)  # type: ignore[arg-type]
        return report is not None and report.holds is not ReportedState.JOINING

    two, three = sorted(new, key=reported)
    directed.terminate(two)
    directed.run(8)
    four = directed.launch_another(3)
    directed.cut_off_at_commit(three)
    directed.reach(four, "reconfigure done")
    for node in (one, three, four):
        sim.power_off(node)
    assert one.files.forget_rename(sim.now)
    four.files.new_root()
    three.wipe()
    sim.islands = {}
    for node in (one, three, four):
        sim.boot(node)
    directed.assert_recovers()
