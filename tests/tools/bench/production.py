"""What an ensemble of three feels at production's settings: a tick of two seconds, a timer each minute, real pauses.

The other measurements use the lab's faster settings. Each sample has an ensemble of its own. Every member's host fails with its
connections closed. The measurement `silent` has a host that vanishes without that.
"""

from functools import partial

from tests.lab.ledger import Ledger
from tests.lab.region import Region
from tests.tools.bench.ensembles import launched, start_ours
from tests.tools.bench.figures import Figure, Figures, Step
from tests.tools.bench.majority import lose_two
from zkboot.settings.keys import Timing, Zookeeper

SETTINGS = {"zookeeper": {"tick_time": Zookeeper().tick_time}, "timing": Timing()._asdict()}
NAME = "production's settings: "


def production(samples: int, step: Step) -> Figures:
    starts, votes, parts = [], [], []
    gaps: dict[str, list[float]] = {"leader": [], "member": [], "majority": []}
    for _ in range(samples):
        with Region() as region:
            step("three machines become an ensemble")
            zk = region.group(size=3, forked=False, settings=SETTINGS)
            starts.append(start_ours(zk)[0].call)
            zk.wait_serving(3)
            with Ledger(zk) as ledger:
                ledger.wait_writing()
                step("the leader is killed")
                with ledger.event("leader"):
                    zk.leader().kill_server()
                    ledger.wait_writing()
                zk.wait_serving(3)
                step("a member is replaced")
                with ledger.event("member"):
                    votes.append(launched(zk, 3, partial(region.terminate, zk.leader())).launch)
                    ledger.wait_writing()
                zk.wait_serving(3)
                step("two of three are terminated")
                parts.append(lose_two(zk, ledger, "majority"))
                zk.wait_serving(3)
            assert ledger.report is not None and not ledger.report.lost
            for event in ledger.report.events:
                gaps[event.name].append(event.longest_gap)
    yield Figure(f"{NAME}3 machines to an ensemble where all serve, from the first zkboot call", "s", tuple(starts))
    yield Figure(f"{NAME}leader killed to the next acknowledged write", "s", tuple(gaps["leader"]))
    yield Figure(f"{NAME}the leader's instance terminated to the next acknowledged write", "s", tuple(gaps["member"]))
    yield Figure("  its replacement votes, from the launch", "s", tuple(votes))
    yield Figure(f"{NAME}majority terminated to the next acknowledged write", "s", tuple(gaps["majority"]))
    for name, what in (
        ("detection", "detection: until too few voters are noted"),
        ("grace", "grace and reports: until the record names the seed"),
        ("reseed", "reseed: until the seed's server is started"),
        ("leads", "start: until it leads"),
    ):
        yield Figure(f"  {what}", "s", tuple(getattr(part, name) for part in parts))
