"""Three machines start, one joins, and one is replaced, compared with plain servers that are set up by hand.

Both sides are measured by the same questions at the same pace, and alternately (by hand, zkboot, by hand…). The other side's
ensemble is idle meanwhile, so other work on the machine affects both sides. zkboot's time begins at its first call. The time
before is the lab's own machine, which has no counterpart by hand.
"""

import time
from collections.abc import Callable, Sequence
from functools import partial

from tests.lab import ensemble
from tests.lab.errors import LabError
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.tools.bench import hand
from tests.tools.bench.figures import Figure, Figures, Step
from zkboot.settings.keys import Timing

DEADLINE = 1800.0  # seconds, also with a large tree
# The longest pause between two turns, as in production. With the lab's shorter one, turns take more CPU time from the servers.
USUAL = {"timing": {"turn_pause": Timing().turn_pause}}


def start(samples: int, step: Step) -> Figures:
    by_hand, ours = [], []
    for _ in range(samples):
        step("three machines become an ensemble")
        with Region() as region:
            wait_voting(zk := region.group(size=3, forked=False, settings=USUAL), 3)
            ours.append(since_first_call(zk.living))
        step("three raw servers with static files")
        with hand.servers(1, 2, 3) as three:
            began = time.monotonic()
            hand.start_static(three)
            by_hand.append(time.monotonic() - began)
    yield Figure("3 machines to an ensemble where all serve", "s", tuple(ours), tuple(by_hand), "3 raw servers, static files")


def join(samples: int, step: Step) -> Figures:
    by_hand, ours = [], []
    with hand.servers(1, 2, 3) as (first, second, third), Region() as region:
        hand.start_static([first, second])
        zk = region.group(size=2, forked=False, settings=USUAL)
        zk.wait_serving(2)
        for _ in range(samples):
            step("a raw server joins two")
            began = time.monotonic()
            hand.join(third, [first, second])
            by_hand.append(time.monotonic() - began)
            hand.reconfigure(first, joining=None, leaving=str(third.number))
            third.kill()
            step("a machine joins two")
            ours.append(launched(zk, 3, lambda: zk.scale(3)))
            zk.wait_serving(3)
            zk.scale(2)
            zk.wait_serving(2)
    yield Figure("one joins two", "s", tuple(ours), tuple(by_hand), "a raw start, a reconfig by kazoo")


def replace(samples: int, step: Step) -> Figures:
    by_hand, ours = [], []
    with hand.servers(*range(1, samples + 4)) as all_of_them, Region() as region:
        living, spare = all_of_them[:3], all_of_them[3:]
        hand.start_static(living)
        zk = region.group(size=3, forked=False, settings=USUAL)
        zk.wait_serving(3)
        for newcomer in spare:
            step("a raw server takes a dead one's place")
            dead = living.pop(0)
            dead.kill()
            hand.wait_for(lambda: hand.all_serve([server.address for server in living]))
            began = time.monotonic()
            hand.join(newcomer, living, leaving=[dead])
            by_hand.append(time.monotonic() - began)
            living.append(newcomer)
            step("a terminated instance is replaced")
            lost = zk.followers()[0]
            ours.append(launched(zk, 3, partial(region.terminate, lost)))
            zk.wait_serving(3)
    yield Figure("a dead one's replacement votes", "s", tuple(ours), tuple(by_hand), "a raw start, one reconfig by kazoo")


def launched(zk: Group, voters: int, cause: Callable[[], None]) -> float:
    """Measure the machine that `cause` launches, until this machine and so many members in all are voters."""
    before = set(zk.machines)
    cause()
    hand.wait_for(lambda: set(zk.machines) - before)
    (machine,) = [zk.machines[key] for key in set(zk.machines) - before]
    hand.wait_for(lambda: ensemble.query_srvr(machine.address))
    wait_voting(zk, voters)
    return since_first_call([machine])


def wait_voting(zk: Group, size: int) -> None:
    """Wait until all living machines serve, and exactly these machines are the voters."""

    def voting() -> bool:
        living = {machine.address for machine in zk.living}
        if len(living) != size or not hand.all_serve(sorted(living)):
            return False
        # Client sessions at the pace of these looks would take a core from the servers that are measured.
        leaders = [address for address in living if (answer := ensemble.query_srvr(address)) and answer.mode == "leader"]
        return size in map(ensemble.count_voters, leaders) and {voter.address for voter in zk.voters()} == living

    hand.wait_for(voting)


def since_first_call(machines: Sequence[Machine]) -> float:
    """Return the seconds since the first call of zkboot. A machine's init notes its first boot right before that."""
    return time.time() - min((machine.root / "booted").stat().st_mtime for machine in machines)


def typed(machine: Machine, *words: str) -> str:
    """Type a command of zkboot, and return its output, which also goes into the machine's typed.log."""
    done = machine.zkboot(*words, timeout=DEADLINE)
    with (machine.root / "typed.log").open("a") as log:
        log.write(f"$ zkboot {' '.join(words)}\n{done.stdout}")
    if done.returncode:
        raise LabError(f"zkboot {' '.join(words)} ended with {done.returncode}: {done.stdout}")
    return done.stdout
