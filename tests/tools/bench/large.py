"""What each event costs three members with a large tree: the whole product, at the shipped timers, with one writing client.

The comparison is a raw server with the same JVM and heap. It loads the same snapshot, and writes its own before it leads.
"""

import json
import os
import re
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC
from pathlib import Path
from typing import Any, NamedTuple

from moto.s3.models import s3_backends

from tests.lab.errors import LabError
from tests.lab.group import Group
from tests.lab.iam import ACCOUNT, PARTITION
from tests.lab.ledger import Ledger
from tests.lab.machines import Machine
from tests.lab.network import Namespaces
from tests.lab.quorum import count_keepalive_connections
from tests.lab.region import LAB_DIR, Region
from tests.lab.restores import CONFIRM
from tests.lab.scenario_helpers import read_cluster_record
from tests.lab.settings import deep_merge
from tests.lab.survivors import have_all_reported
from tests.tools.bench import hand, tables
from tests.tools.bench.ensembles import DEADLINE, typed
from tests.tools.bench.figures import Figure, Figures, Step
from tests.tools.bench.silent import SHIPPED
from zkboot.record.store import report_key

SHUTDOWN = 60  # seconds that zkboot-shutdown.service has
LEADS = "LEADING - LEADER ELECTION TOOK"  # a server logs this before it writes the snapshot of a new leader
AGAINST = "a raw server loads the tree and leads"


def host(zk: Group) -> None:
    wait(zk, lambda: all(map(count_keepalive_connections, zk.followers())), "zkboot has seen the connections")
    (leader := zk.leader()).power_cut()
    wait(zk, lambda: "leader" in zk.modes().values(), "another server leads")
    leader.power_on()


def kill(zk: Group) -> None:
    zk.leader().kill_server()


def restart(zk: Group) -> None:
    before = {machine: machine.server_pid for machine in zk.living}
    typed(zk.living[0], "restart", *CONFIRM)
    wait(zk, lambda: all(machine.server_pid not in (0, pid) for machine, pid in before.items()), "all are restarted")


class Event(NamedTuple):
    """Something is done, or some members are terminated."""

    what: str
    do: Callable[[Group], None] = lambda zk: None
    terminated: int = 0  # the leader is the first


EVENTS = {
    "host": Event("the leader's host dies", host),
    "restart": Event("zkboot restart", restart),
    "replace": Event("the leader is terminated", terminated=1),
    "majority": Event("two of three are terminated", terminated=2),
    "all": Event("all are terminated", terminated=3),
    "kill": Event("the leader's process is killed", kill),
}
USUAL = ("host", "restart", "replace", "majority", "all")


class Cost(NamedTuple):
    pause: float  # seconds without an acknowledged write
    leaders: int
    reports: tuple[float, ...]  # seconds from each termination to the last report
    shutdowns: tuple[float, ...]  # and until the machine is off


def large(samples: int, step: Step, znodes: int, events: Sequence[str], logs: Path | None) -> Figures:
    with generated(znodes) as snapshot:
        step("a raw server loads the tree")
        raw = tuple(by_hand(snapshot, znodes) for _ in range(samples))
        with imported(snapshot, znodes, 3, logs) as zk:
            ledgers: list[Ledger] = []
            for event in map(EVENTS.__getitem__, events):
                step(event.what)
                costs = [play(zk, event, ledgers) for _ in range(samples)]
                yield Figure(f"{znodes:,} znodes, {event.what}: the pause", "s", tuple(c.pause for c in costs), raw, AGAINST)
                yield Figure("  changes of leader", "", tuple(cost.leaders for cost in costs))
                if event.terminated:
                    yield Figure("  each shutdown, until its last report", "s", sum((cost.reports for cost in costs), ()))
                    yield Figure("  and until the machine is off", "s", sum((cost.shutdowns for cost in costs), ()))


def shutdown(samples: int, step: Step, znodes: int, logs: Path | None) -> Figures:
    """One member alone, which is not replaced. So this machine has room for a larger tree."""
    reports, shutdowns = (), ()
    with generated(znodes) as snapshot:
        for _ in range(samples):
            step("the only member is terminated")
            with imported(snapshot, znodes, 1, logs) as zk:
                with Ledger(zk) as ledger:
                    ledger.wait_writing(DEADLINE)
                    settle(zk)
                zk.region.no_capacity("a", "b", "c")
                reported, off = terminate(zk, zk.living)
            reports, shutdowns = reports + reported, shutdowns + off
    yield Figure(f"{znodes:,} znodes: a shutdown, until its last report", "s", reports)
    yield Figure("  and until the machine is off", "s", shutdowns)


def play(zk: Group, event: Event, ledgers: list[Ledger]) -> Cost:
    """Raises LabError if a write is lost, also one of an earlier event."""
    with Ledger(zk, earlier=ledgers) as ledger:
        ledger.wait_writing(DEADLINE)
        settle(zk)
        victims, generation = [zk.leader(), *zk.followers()][: event.terminated], read_cluster_record(zk)["generation"]
        old, before = list(zk.machines.values()), leaders(zk)
        with ledger.event(event.what):
            event.do(zk)
            times = terminate(zk, victims)
            wait_whole(zk, 3, generation + (len(victims) > 1))
            ledger.wait_writing(DEADLINE)
    report = ledger.report
    assert report is not None
    if lost := len(report.lost) + report.lost_since:
        raise LabError(f"{event.what}: {lost} acknowledged writes are lost")
    launch = without_machines(old, zk.living) if len(victims) == 3 else 0
    return Cost(report.events[0].longest_gap - launch, leaders(zk) - before, *times)


def terminate(zk: Group, machines: Sequence[Machine]) -> tuple[tuple[float, ...], tuple[float, ...]]:
    """Return the seconds until each has written its last report, and until each is off."""
    began = time.time()
    for machine in machines:
        machine.SHUTDOWN_SECONDS = DEADLINE  # its init has a limit for each part
        zk.region.terminate(machine)
    zk.wait_until(lambda: all(zk.region.ec2_state(machine) == "terminated" for machine in machines), "they are off", DEADLINE)
    return tuple(last_report(zk, one) - began for one in machines), tuple(switched_off(one) - began for one in machines)


def last_report(zk: Group, machine: Machine) -> float:
    """Return when S3 got it. Another member may have deleted it since."""
    keys = s3_backends[ACCOUNT][PARTITION].get_bucket(zk.plan.bucket).keys
    for version in keys.getlist(report_key(zk.plan.cluster, machine.instance_id), []):
        if hasattr(version, "value") and json.loads(version.value).get("last"):
            return version.last_modified.replace(tzinfo=UTC).timestamp()
    raise LabError(f"{machine} has ended without a last report\n{machine.log_excerpt()}")


def switched_off(machine: Machine) -> float:
    return (machine.root / "machine.log").stat().st_mtime


def without_machines(old: Sequence[Machine], new: Sequence[Machine]) -> float:
    """Return the seconds from the end of the last old machine to the first call of zkboot on a new one. They are EC2's."""
    return max(0.0, min((machine.root / "booted").stat().st_mtime for machine in new) - max(map(switched_off, old)))


def leaders(zk: Group) -> int:
    """Return how often a server has begun to lead, also if it gave up before it served."""
    return sum(log.read_text(errors="replace").count(LEADS) for log in zk.region.path.glob("i-*/var/zkboot/zookeeper.log*"))


# Before the events


@contextmanager
def generated(znodes: int) -> Iterator[Path]:
    LAB_DIR.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="bench-", dir=LAB_DIR) as folder:
        tables.write_snapshot(snapshot := Path(folder, "snapshot.1"), znodes)
        yield snapshot


def settings_for(znodes: int) -> dict[str, Any]:
    """The heap has 1 GiB for each million znodes."""
    return deep_merge(SHIPPED, {"zookeeper": {"heap": f"{max(256, znodes * 1024 // 1_000_000)}m"}})


def by_hand(snapshot: Path, znodes: int) -> float:
    with hand.servers(1, changes=settings_for(znodes)) as [server]:
        server.prepare([server.line()])
        (data := server.folder / "data/version-2").mkdir()
        os.link(snapshot, data / snapshot.name)
        began = time.monotonic()
        hand.lead_alone(server)
        return time.monotonic() - began


@contextmanager
def imported(snapshot: Path, znodes: int, size: int, logs: Path | None) -> Iterator[Group]:
    """Yield an ensemble that serves this snapshot. At the end, its logs are copied into the folder `logs`."""
    with Region(Namespaces()) as region:
        zk = region.group(
            size,
            forked=False,
            settings=settings_for(znodes),
            heartbeat_timeout=int(DEADLINE),
            backups=(float("inf"), float("inf")),  # see `settle`
            environment=lambda _: {"ZKBOOT_LAB_SHUTDOWN": str(SHUTDOWN)},
        )
        try:
            wait_whole(zk, size, 1)
            (name,) = set(re.findall(r"zkboot restore (\w+)", typed(zk.living[0], "import", str(snapshot))))
            typed(zk.living[0], "restore", name, "--adopt-cluster-id", "--replace-live", *CONFIRM)
            wait_whole(zk, size, 2)
            yield zk
        finally:
            for log in region.path.glob("i-*/**/*.log*") if logs else ():
                (folder := logs / log.relative_to(region.path).parts[0]).mkdir(parents=True, exist_ok=True)
                shutil.copy(log, folder)


def settle(zk: Group) -> None:
    """Do what the backup's timer does on a calm day, so that it cannot fall into an event. Wait until only the stream runs."""
    for machine in zk.living:
        typed(machine, "backup", "--scheduled")
    wait(zk, lambda: all(len(machine.zkboot_pids()) <= 1 for machine in zk.living), "no turn runs")


def wait_whole(zk: Group, size: int, generation: int) -> None:
    wait(
        zk,
        lambda: (now := read_cluster_record(zk)) and now["generation"] >= generation and now["state"] == "created",
        "it is created",
    )
    wait(zk, lambda: zk.in_service(size) and zk.serving(size) and have_all_reported(zk, zk.living), "all serve")


def wait(zk: Group, condition: Callable[[], object], what: str) -> None:
    """Look seldom, because a look takes CPU time from the servers."""
    zk.wait_until(lambda: condition() or time.sleep(1), what, DEADLINE)
