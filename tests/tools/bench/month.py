"""What an idle ensemble of three asks of AWS in a month: each kind of work is done once and its calls are counted."""

from collections import Counter

from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.settings import NO_STREAM
from tests.tools.bench.ensembles import typed
from tests.tools.bench.figures import Figure, Figures, Step
from zkboot.loop.quick_check import TIMER_ARGV

HOURS = 730
NEVER = 3600  # seconds between two runs of recover, so that only the counted turns run
# How often an hour each command runs on a healthy ensemble of three by default: see the timers and timing.audit_interval.
AUDITS = 6 + 2 * 1  # the leader's, and the others'
LOOKS_FOR_BACKUPS = 3 * 60 / 16.5
LOOKS_FOR_DRILLS = 3 * 60 / 32.5
BACKUPS = 1 / 24
DRILLS = 1 / 168
READS = ("s3:GetObject", "s3:HeadObject")  # S3 bills reads at a twelfth of the price of the others


def month(samples: int, step: Step) -> Figures:
    calls: Counter[str] = Counter()
    with Region() as region:
        zk = region.group(size=3, forked=False, settings=NO_STREAM | {"timing": {"recover_interval": NEVER}})
        zk.wait_serving(3)
        follower = zk.followers()[0]
        zk.wait_until(lambda: not any(machine.zkboot_pids() for machine in zk.living), "no zkboot runs")
        zk.wait_until(lambda: not calls_of(region, follower, *TIMER_ARGV), "a quick check makes no call")
        works = (
            (BACKUPS, ("backup",)),
            (DRILLS, ("verify", "--drill")),
            (AUDITS, ("bootstrap",)),
            (LOOKS_FOR_BACKUPS, ("backup", "--scheduled")),
            (LOOKS_FOR_DRILLS, ("verify", "--drill", "--scheduled")),
        )
        for often, command in works:
            step(f"counting the calls of zkboot {' '.join(command)}")
            for name, count in calls_of(region, follower, *command).items():
                calls[name] += round(count * often * HOURS)
    reads = sum(calls[name] for name in READS)
    for what, count in (
        ("reads of S3", reads),
        ("writes and listings of S3", sum(n for name, n in calls.items() if name.startswith("s3:")) - reads),
        ("other calls", sum(n for name, n in calls.items() if not name.startswith("s3:"))),
    ):
        yield Figure(f"{what} of an idle ensemble of three", "a month", (float(count),))


def calls_of(region: Region, machine: Machine, *command: str) -> Counter[str]:
    before = Counter(region.calls(machine))
    typed(machine, *command)
    return Counter(region.calls(machine)) - before
