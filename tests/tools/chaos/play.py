"""Play one cell: bring the moment about, let the fault strike, and write down the result."""

import math
import re
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from datetime import datetime

from tests.lab.backups import VERIFIED, names
from tests.lab.errors import NotPossibleHere, told_of
from tests.lab.group import Group
from tests.lab.ledger import Ledger, Report
from tests.lab.network import Namespaces
from tests.lab.settings import WITH_TLS
from tests.lab.stage import Stage
from tests.lab.story import LONG, Orders, is_well, record
from tests.lab.streamed import stored
from tests.tools.apps.lab import applications_stay_correct
from tests.tools.chaos.cells import GONE, Cell
from tests.tools.chaos.faults import STRIKES, forget_cures
from tests.tools.chaos.moments import BROUGHT_ABOUT, SIZE, Roles
from tests.tools.chaos.outcome import BIN, HALTED, HEALED, IMPOSSIBLE, LOST, PROBLEM, UNTOUCHED, Outcome, Said

LASTS = 6.0  # seconds of each fault that must be ended: two turns in the lab, and longer than a client's session
LASTING = ("power", "disk full", "partitioned", "AWS out", "throttled", "clock jumped")
VOLUME = "160m"  # the volume of a machine whose disk will be filled
ROOMY = "disk full"
SHOWN = 30  # acknowledged writes before everything else, and after it
SENTENCES = 60  # the most sentences that are kept of each cell
BEHIND = 3.0  # seconds; writes in this time before a majority's disks are lost may be on no other disk
UNSENT = 10.2  # seconds; writes in this time before all disks are lost may not be in the bucket
BACKUPS = (10.0, 60.0)  # seconds from a boot to the first check whether a backup is due, and between checks
LINE = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ) (.*)")
DULL = re.compile(
    r"healthy|(not )?serving|(this node makes )?no backup|sending |zkboot: |\S+: (no connection|Connection refused)"
)


class NobodyLeft(Exception):
    """No disk with data is left, and zkboot says that an operator must decide."""


class Lab:
    """A region with an ensemble of four.

    The next cells use it again as long as it recovers. It has its own network if this machine allows it.
    """

    def __init__(self) -> None:
        self.stage = Stage()
        self._zk: Group | None = None

    def ensemble(self) -> Group:
        """Return the ensemble, once three voters and a spare serve."""
        if self._zk is None:
            try:
                region = self.stage.region(Namespaces())
            except NotPossibleHere:
                region = self.stage.region()
            self._zk = region.group(SIZE, environment=Orders(), settings=WITH_TLS, backups=BACKUPS)
            self.whole_again()
        return self._zk

    def whole_again(self) -> None:
        """Bring the ensemble back to the state that each cell expects."""
        assert self._zk is not None
        self._zk.region.no_capacity()
        self._zk.scale(SIZE)
        self._zk.wait_serving(SIZE, LONG)

    def forget(self, keep_as: str = "") -> str:
        """Let the next cell start with a new region. Returns the folder of this region's machines."""
        self._zk = None
        return self.stage.close(keep_as)


def play(lab: Lab, cell: Cell) -> Outcome:
    """Play a cell. After a problem, the result names it, the region is closed, and its machines' folders are kept."""
    began = time.monotonic()
    try:
        outcome = played(lab, cell)
    except Exception as error:  # any error is a problem of this cell only: the next cell starts with a new region
        outcome = Outcome(cell.name, PROBLEM, told_of(error))
    if outcome.kind == PROBLEM:
        kept = lab.forget(keep_as=cell.name)
        outcome = outcome._replace(why=f"{outcome.why}\nthe machines' folders: {kept}")
    return outcome._replace(took=round(time.monotonic() - began, 1))


def played(lab: Lab, cell: Cell) -> Outcome:
    try:
        outcome = Play(lab.ensemble(), cell, lab.stage.ledgers).run()
    except NotPossibleHere as reason:
        outcome = Outcome(cell.name, IMPOSSIBLE, str(reason))
    if outcome.kind in (HALTED, IMPOSSIBLE):
        lab.forget()
    elif outcome.kind != PROBLEM:
        lab.whole_again()
    return outcome


class Play:
    """One run of a cell: the ensemble, its ledger, and the time of each event. `earlier` are the ledgers of the cells before."""

    def __init__(self, zk: Group, cell: Cell, earlier: list[Ledger]) -> None:
        self.zk = zk
        self.cell = cell
        self.ledger = Ledger(zk, earlier=earlier)
        self.begun = self.struck = self.ended = self.healed = -1.0
        self.met = 0

    def run(self) -> Outcome:
        if self.cell.fault == ROOMY:
            make_room(self.zk)
        before = whose(self.zk)
        applications = nullcontext() if self.cell.moment == "idle" else applications_stay_correct(self.zk)
        with suppress(NobodyLeft), applications, self.ledger:
            self.more_writes()
            if self.cell.only_bucket:
                self.wait_for_the_bucket()
            self.began = time.time() - self.ledger.seconds
            self.roles = self.cast()
            self.names = self.call_by_role()
            if self.cell.moment == "idle":
                with self.ledger.rest():
                    self.happen()
            else:
                self.happen()
            self.more_writes()
        outcome = self.account(self.ledger.report)
        if whose(self.zk) != before and not self.cell.may_replace:
            return outcome._replace(
                kind=PROBLEM, why=f"{before} was replaced by {whose(self.zk)}, although enough voters remained"
            )
        return outcome

    def more_writes(self) -> None:
        """Wait for enough writes that a plot can show them."""
        begun = self.ledger.acknowledged
        self.zk.wait_until(lambda: self.ledger.acknowledged >= begun + SHOWN, "writes are acknowledged", LONG)

    def wait_for_the_bucket(self) -> None:
        """Wait until the bucket has a verified backup, and everything that was written up to now, also in the cells before."""
        answer = self.zk.leader().answer()
        assert answer is not None
        self.zk.wait_until(lambda: names(self.zk, VERIFIED), "there is a verified backup", LONG)
        self.zk.wait_until(lambda: any(s.last >= answer.zxid for s in stored(self.zk)), "the stream has all writes", LONG)

    def cast(self) -> Roles:
        (observer,) = self.zk.observers()
        return Roles(self.zk.leader(), *self.zk.followers(), observer)

    def call_by_role(self) -> dict[str, str]:
        return {machine.instance_id: role.replace("other", "follower") for role, machine in self.roles._asdict().items()}

    def happen(self) -> None:
        """Bring the moment about, let the fault strike, and wait for the recovery."""
        self.begun = self.ledger.seconds
        held = BROUGHT_ABOUT[self.cell.moment](self.zk, self.ledger, self.roles)
        machines = self.roles.struck(self.cell.who, self.zk)
        self.struck = self.ledger.seconds
        blow = STRIKES[self.cell.fault](self.zk, machines)
        held.go_on()
        if self.cell.fault in LASTING:
            self.zk.wait_until(lambda: self.ledger.seconds > self.struck + LASTS, "the fault lasts")
        if blow.end:
            blow.end()
        if self.cell.fault in LASTING:
            self.ended = self.ledger.seconds
        self.met = blow.met()
        became = self.zk.wait_until(lambda: self.becomes(held.size), f"{held.size} serve, all let in", LONG)
        self.healed = self.ledger.seconds
        self.put_right()
        if became == HALTED:
            raise NobodyLeft

    def becomes(self, size: int) -> str:
        """Return the result, or "" while the ensemble still recovers."""
        if self.zk.in_service(size) and self.zk.serving(size) and all(map(is_well, self.zk.living)):
            return HEALED
        halted = self.cell.only_bucket and any(said.text.startswith("halted:") for said in self.sentences())
        return HALTED if halted else ""

    def put_right(self) -> None:
        """Remove the cell's orders and traces from all machines."""
        for machine in self.zk.living:
            machine.stop_at_step()
            forget_cures(machine)

    # The result

    def account(self, report: Report | None) -> Outcome:
        times = self.ledger.times
        counted = Counter(int(moment / BIN) for moment in times)
        said = sorted(self.sentences())[:SENTENCES]
        outcome = Outcome(
            self.cell.name,
            HEALED,
            acknowledged=len(times),
            struck=round(self.struck, 2),
            ended=round(self.ended, 2),
            healed=round(self.healed, 2),
            writes=tuple(counted[i] for i in range(int(max([*times, self.healed]) / BIN) + 1)),
            longest_gap=round(self.ledger.gap(self.struck, self.ledger.seconds), 2),
            sentence=telling(said),
            said=tuple(said),
        )
        if report is None:
            why = "no disk with data is left, and zkboot does not restore the bucket's data by itself: an operator decides"
            return outcome._replace(kind=HALTED, why=why, healed=-1.0)
        seconds = max([0.0, *(self.struck - self.ledger.when(number) for number in report.lost)])
        outcome = outcome._replace(lost=len(report.lost), lost_seconds=round(seconds, 2), unknown=report.unknown)
        kept = [number for number in report.lost if self.ledger.when(number) < self.on_no_other_since()]
        if kept or report.lost_since:
            why = f"{len(kept)} acknowledged writes are lost: {kept[:20]}, and {report.lost_since} of the cells before"
            return outcome._replace(kind=PROBLEM, why=why)
        if report.lost:
            return outcome._replace(kind=LOST, why="the last writes were on no disk that is left")
        if not self.met:
            return outcome._replace(kind=UNTOUCHED, why="no server ran there, or no member asked AWS for anything meanwhile")
        return outcome

    def on_no_other_since(self) -> float:
        """Return the time from which writes may have been only on the destroyed disks, in the ledger's seconds.

        For a lost seed, this is the time since it leads alone.
        """
        if self.cell.fault not in GONE or self.cell.who in ("follower", "observer"):
            return math.inf
        if self.cell.only_bucket:  # an operator command stops the servers, and nothing is sent until the next generation serves
            return (self.begun if self.cell.moment == "reseeding" else self.struck) - UNSENT
        if self.cell.moment == "reseeding":
            return self.begun
        return self.struck - BEHIND if self.cell.who == "majority" else math.inf

    def sentences(self) -> Iterator[Said]:
        """Yield zkboot's sentences since the fault. A sentence that a machine repeats appears once."""
        for machine in list(self.zk.machines.values()):  # the group may launch a machine meanwhile
            who = f"{self.names.get(machine.instance_id, 'newcomer')} {machine.instance_id[:6]}"
            before = ""
            for line in machine.log().splitlines():
                if not (match := LINE.match(line)):
                    continue
                second = datetime.fromisoformat(match[1]).timestamp() - self.began
                if second >= self.struck - 0.9 and match[2] != before:  # the log has whole seconds
                    yield Said(round(second, 1), who, match[2])
                    before = match[2]


def whose(zk: Group) -> str:
    """Return the ensemble's generation and cluster, from the record."""
    now = record(zk)
    return f"generation {now['generation']} of cluster {now['cluster_id']}"


def telling(said: list[Said]) -> str:
    """Return the most useful sentence: the first that is not about waiting, else the first.

    Returns "" if no turn said anything of interest.
    """
    texts = [one.text for one in said if not DULL.match(one.text)]
    return next((text for text in texts if not text.startswith("waiting")), next(iter(texts), ""))


def make_room(zk: Group) -> None:
    """Give each machine's data volume a size of its own, one machine after the other."""
    for machine in zk.living:
        if not (machine.root / "vol").is_mount():
            machine.power_cut()
            machine.limit_volume(VOLUME)
            machine.power_on()
            zk.wait_serving(SIZE, LONG)
