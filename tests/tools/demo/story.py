"""The story of the demo. Each chapter is a fault or a change, and the state in which it must end."""

import logging
import posixpath
import re
import shlex
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import NamedTuple

from tests.lab import ensemble, interrupts
from tests.lab import gray as faults
from tests.lab.backups import VERIFIED_SUFFIX, list_backup_names
from tests.lab.errors import LabError
from tests.lab.group import Group
from tests.lab.ledger import Ledger, LedgerReport
from tests.lab.log_follower import LogFollower
from tests.lab.machines import CHECKOUT, Machine
from tests.lab.narrator import SHORT_ID_LENGTH, Narrator
from tests.lab.region import Region
from tests.lab.settings import FAST_SETTINGS, WITH_TLS
from tests.lab.stream_checks import list_stored_segments
from tests.lab.survivors import answer_halt
from tests.tools.apps.lab import hosted, judged
from zkboot.backup import manifest
from zkboot.settings.keys import Timing, Zookeeper
from zkboot.stream import segments

DEADLINE = 300.0  # seconds until each state must be reached; an idle machine needs a few
CHAPTERS = 10
BACKUPS = (10.0, 20.0)  # seconds from a boot to the first check whether a backup is due, and between checks
MAY_BE_LOST = 10.0  # seconds of writes, if all disks are lost at once
MISTAKE = "/configs/limits"  # is deleted by mistake
ALL_LOST = "all lose power and their disks"
LOOK_EVERY = 0.2  # seconds between two looks while the region is only watched
# Of all log messages, the story quotes only those that tell a decision or its result.
QUOTED = re.compile(
    r"creating cluster|is stuck|joined as server \d+(;|, replacing)|leaves the configuration|with its own data"
    r"|too few voters remain|because writes may be missing|halted: (?!too few voters)"
)


class Healed(NamedTuple):
    """One row of the table. `first` is the number of acknowledged writes when the chapter began."""

    name: str
    seconds: float
    first: int


def tell(keep: bool) -> bool:
    """Tell the whole story.

    With `keep`, the region runs until Ctrl-C. Returns whether all states were reached and no write was lost.
    """
    # kazoo warns of every lost connection, and this story loses many connections.
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    with Narrator(CHAPTERS) as narrator:
        try:
            return in_region(narrator, keep)
        except LabError as error:
            narrator.failed("\n".join([str(error), *getattr(error, "__notes__", ())]))
            return False


def in_region(narrator: Narrator, keep: bool) -> bool:
    with Region() as region:
        try:
            return Story(narrator, region).run(keep)
        finally:
            # The region must clean up completely, even if the operator presses Ctrl-C again.
            interrupts.ignore()


class Story:
    """The region, its machines, and the results so far."""

    def __init__(self, narrator: Narrator, region: Region) -> None:
        self.narrator = narrator
        self.region = region
        self.witness = LogFollower(region)
        self.chapter = 0
        self.healed: list[Healed] = []

    def run(self, keep: bool) -> bool:
        self.introduce()
        self.begin("Three empty machines become an ensemble")
        settings = {**WITH_TLS, "dns": hosted(self.region)}
        zk = self.zk = self.region.group(size=3, settings=settings, backups=BACKUPS)
        self.ledger = Ledger(zk, file=self.region.path / "ledger")
        with self.event("3 empty machines become an ensemble"):
            self.until_serving(3)
        self.reached(f"one ensemble with mTLS between its members, led by {zk.leader().instance_id}")
        with judged(zk) as judge, self.ledger:
            self.ledger.wait_writing()
            self.narrator.does("from here on a client writes, and two applications take locks, elect a leader and watch")
            self.hang_the_leader(zk)
            self.terminate_one(zk)
            self.scale(zk, 5)
            self.scale(zk, 3)
            self.cut_the_power_of_two(zk)
            self.terminate_all(zk)
            self.lose_all(zk)
            self.bring_one_back(zk)
            self.begin("Every acknowledged write is read back")
        (self.narrator.failed if judge.verdict.faults else self.narrator.reached)(f"applications: {judge.verdict.line()}")
        whole = self.account(self.report) and not judge.verdict.faults
        if keep:
            self.look_around(zk)
        elif whole:
            self.say_what_is_next()
        return whole

    @property
    def report(self) -> LedgerReport:
        assert self.ledger.report is not None
        return self.ledger.report

    # The chapters

    def introduce(self) -> None:
        self.narrator.plain("Real ZooKeeper and real zkboot in an emulated AWS region. Some “log messages” of zkboot are quoted.")
        tick = f"a tick is {FAST_SETTINGS['zookeeper']['tick_time']} ms ({Zookeeper().tick_time})"
        check = f"zkboot checks every {FAST_SETTINGS['timing']['recover_interval']} s ({Timing().recover_interval:g})"
        self.narrator.plain(f"Machines boot at once, and timers are shorter than in production: {tick}, {check}.", "dim")

    def hang_the_leader(self, zk: Group) -> None:
        self.begin("The leader is stuck: it says that it serves, and commits nothing")
        leader = zk.leader()
        server = leader.server_pid
        with self.event("the leader is stuck"), ExitStack() as fault:
            try:
                fault.enter_context(faults.stall_thread(server, faults.LEADER_REQUEST_THREAD))
                self.narrator.does(f"one thread of {leader.instance_id} stands still; ZooKeeper elects no other leader for that")
            except PermissionError:
                leader.kill_server()
                self.narrator.does(f"this machine forbids holding a thread (ptrace), so {leader.instance_id} is killed instead")
            self.until(lambda: leader.server_pid != server, "the stuck server is stopped")
            self.until_serving(3)
        self.reached(f"writes go on, {zk.leader().instance_id} leads, and all three serve")

    def terminate_one(self, zk: Group) -> None:
        self.begin("The leader's instance is terminated, and the group launches another")
        lost = zk.leader()
        dead = next(member.id for member in zk.members() if member.address == lost.address)
        with self.event("an instance is terminated and replaced"):
            self.region.terminate(lost)
            self.narrator.does(f"{lost.instance_id} is terminated directly, not by Auto Scaling; its disk is gone with it")
            self.until_serving(3)
        self.reached(f"server {dead} is replaced: {self.members(zk)}")

    def scale(self, zk: Group, size: int) -> None:
        before = len(zk.living)
        self.begin(f"The group goes from {before} to {size}")
        with self.event(f"the group goes from {before} to {size}"):
            zk.scale(size)
            self.until_serving(size)
        self.reached(f"{size} voters: {self.members(zk)}")

    def cut_the_power_of_two(self, zk: Group) -> None:
        self.begin("Two members lose power together, and come back with their disks")
        victims = [zk.leader(), zk.followers()[0]]
        (left,) = [machine for machine in zk.living if machine not in victims]
        with self.event("2 of 3 lose power and return"):
            self.at_once(victims, Machine.power_cut)
            self.narrator.does(f"no power at {victims[0].instance_id} and {victims[1].instance_id}")
            self.until(lambda: left.answer() is None, f"{left.instance_id} alone serves nobody")
            self.narrator.happens(left.instance_id, "is alone and, rightly, serves nobody", quoted=False)
            self.narrator.does(f"the power is back at {victims[0].instance_id} and {victims[1].instance_id}")
            self.at_once(victims, Machine.power_on)
            self.until_serving(3)
        self.reached(f"the same three, with their data: {self.members(zk)}")

    def terminate_all(self, zk: Group) -> None:
        self.until(lambda: list_backup_names(zk, VERIFIED_SUFFIX), "a backup is verified")
        self.begin("All three are terminated at once")
        with self.event("all are terminated"):
            self.at_once(list(zk.living), self.region.terminate)
            self.narrator.does("EC2 shuts them down in order, and deletes their disks")
            self.until_serving(3)
        self.reached(f"three new machines, with every write: {self.members(zk)}")

    def lose_all(self, zk: Group) -> None:
        self.begin("All three lose power at once, and their disks are gone")
        with self.event(ALL_LOST):
            self.at_once(list(zk.living), self.region.lose)
            self.disks_lost = self.ledger.seconds
            self.narrator.does("nothing is left but the bucket: a backup, and what each member sent every few seconds")
            halted = zk.wait_until(lambda: [one for one in zk.living if one.said("halted:")], "zkboot halts", DEADLINE)[0]
            message = re.sub(r".*(halted: .*) \(lost: .*\),", r"\1 (…),", halted.said("halted:"))
            self.narrator.happens(halted.instance_id, message, quoted=True)
            answer_halt(zk, lambda command: self.narrator.does(f"zkboot {command} --confirm {zk.plan.cluster}"))
            self.until_serving(3)
        self.reached(f"three new machines, with the data from the bucket: {self.members(zk)}")

    def bring_one_back(self, zk: Group) -> None:
        self.begin("Point-in-time recovery: somebody deletes the wrong znode, and gets it back")
        typing = zk.followers()[0]
        with ensemble.client(zk.leader().address, **zk.client_options) as session:
            session.create(MISTAKE, b"100 per second", makepath=True)
            session.delete(MISTAKE)
            deleted = session.exists(posixpath.dirname(MISTAKE)).pzxid
        self.narrator.does(f"{MISTAKE} is deleted, in transaction {deleted:#x}")
        moment = ("--before", f"{deleted:#x}")

        def is_there() -> bool:
            return reached(zk) >= deleted and typing.zkboot("show", MISTAKE, *moment).returncode == 0

        self.until(is_there, "the stream has that transaction, and all before it")
        with self.event("a deleted znode comes back"):
            command = ("restore", "--path", MISTAKE, *moment, "--confirm", zk.plan.cluster)
            self.narrator.does(f"zkboot {' '.join(command)}")
            if (done := typing.zkboot(*command)).returncode:
                raise LabError(done.stdout)
            with ensemble.client(zk.leader().address, **zk.client_options) as session:
                value = session.get(MISTAKE)[0].decode()
        self.reached(f"{MISTAKE} says “{value}” again, and the client wrote on")

    def account(self, report: LedgerReport) -> bool:
        """Print the table, and return whether no write is missing but those of the last seconds before all disks were lost."""
        with_disks = [n for n in report.lost if 0 <= self.disks_lost - self.ledger.when(n) <= MAY_BE_LOST]
        missing = set(report.lost).difference(with_disks)
        if not missing:
            there = report.acknowledged - len(with_disks)
            self.narrator.reached(f"{there} of {report.acknowledged} acknowledged writes are there")
        if with_disks:
            seconds = self.disks_lost - self.ledger.when(with_disks[0])
            self.narrator.happens(
                "", f"RPO: {len(with_disks)} writes of the last {seconds:.1f} s were only on the lost disks", quoted=False
            )
        gaps = {event.name: event.longest_gap for event in report.events}
        numbers = [int(line) for line in (self.region.path / "ledger").read_text().split()]
        ends = [later.first for later in self.healed[1:]] + [len(numbers)]
        rows = []
        for row, end in zip(self.healed, ends, strict=True):
            lost = len(with_disks) if row.name == ALL_LOST else len(missing.intersection(numbers[row.first : end]))
            gap = f"{gaps[row.name]:.1f} s" if row.first else "-"
            rows.append((row.name, f"{row.seconds:.1f} s", gap, str(lost) if row.first else "-"))
        self.narrator.table(
            "What happened, and what the client noticed",
            ("event", "time to heal", "longest write gap", "writes lost"),
            rows,
            (
                f"{report.acknowledged} writes, {self.narrator.seconds:.0f} s in all",
                "",
                f"{report.longest_gap:.1f} s",
                f"{len(report.lost)}",
            ),
        )
        if missing:
            self.narrator.failed(f"acknowledged, and not there: writes {sorted(missing)[:20]}\n{self.region.log_excerpt()}")
        return not missing

    def say_what_is_next(self) -> None:
        self.narrator.plain("What to type next", "bold")
        self.narrator.command("make demo KEEP=1        ", "the ensemble stays, and you break it yourself")
        self.narrator.command("make aws-check          ", "try it in your own AWS account: it says the price and asks first")
        self.narrator.command("less terraform/README.md", "build your own ensemble")

    def look_around(self, zk: Group) -> None:
        """Watch the region until Ctrl-C."""
        name = zk.living[0].instance_id[:SHORT_ID_LENGTH]
        python = shlex.quote(sys.executable.removeprefix(f"{CHECKOUT}/"))
        lab = f"{python} -m tests.lab --region {self.region.path.name}"
        hosts = ",".join(zk.hosts)
        client = f"from kazoo.client import KazooClient; c = KazooClient('{hosts}'); c.start(); print(c.get_children('/'))"
        self.narrator.plain("\nThe region runs on. In another terminal:", "bold")
        for command, what in (
            (f"cd {shlex.quote(str(CHECKOUT))}", ""),
            (lab, "the machines"),
            (f"{lab} zkboot {name} status", "the ensemble, as that machine sees it"),
            (f"{lab} zkboot {name} plan", "what its next cycle would do, and why"),
            (f"{lab} logs {name}", "what it has said"),
            (f"{lab} terminate {name}", "see it replaced, here"),
            (f"{lab} scale 5", "see the ensemble grow, here"),
            (f'{lab} run {python} -c "{client}"', "a client"),
        ):
            self.narrator.command(command, what)
        self.narrator.plain(f"The connect string, for clients that `run` starts: {hosts}")
        self.narrator.plain("Ctrl-C here stops everything that this demo started.\n", "bold")
        try:
            while True:
                self.look(everything=True)
                threading.Event().wait(LOOK_EVERY)
        except KeyboardInterrupt:
            return

    # Parts of the chapters

    def begin(self, title: str) -> None:
        if self.chapter:
            self.look()
        self.chapter += 1
        self.witness.forget()
        self.narrator.chapter(self.chapter, title)
        self.began = self.narrator.seconds

    @contextmanager
    def event(self, name: str) -> Iterator[None]:
        first = self.ledger.acknowledged
        with self.ledger.event(name):
            yield
            if first:
                self.ledger.wait_writing()
        self.healed.append(Healed(name, self.narrator.seconds - self.began, first))

    def until_serving(self, size: int) -> None:
        """Wait until `size` machines serve as voters under one leader.

        No other member may be in the configuration, and all must be in service.
        """
        zk = self.zk

        def healed() -> bool:
            return zk.in_service(size) and zk.serving(size) and len(zk.voters()) == size

        self.until(healed, f"{size} machines serve as voters, and the group has them in service")

    def until(self, condition: Callable[[], object], what: str) -> None:
        def looked() -> object:
            self.look()
            return condition()

        self.region.wait_until(looked, what, DEADLINE)
        self.look()

    def look(self, everything: bool = False) -> None:
        for who, text, quoted in self.witness.new_events():
            if everything or QUOTED.search(text):
                self.narrator.happens(who, text, quoted)
        states = " · ".join(f"{instance} {mode or '–'}" for instance, mode in self.zk.modes().items())
        self.narrator.moves(f"{states}   {self.ledger.acknowledged} writes")

    def reached(self, text: str) -> None:
        self.narrator.reached(f"after {self.healed[-1].seconds:.1f} s: {text}")

    def members(self, zk: Group) -> str:
        named = {machine.address: machine.instance_id for machine in zk.living}
        return ", ".join(f"{member.id} ({named.get(member.address, member.address)})" for member in zk.members())

    @staticmethod
    def at_once(machines: list[Machine], what: Callable[[Machine], None]) -> None:
        threads = [threading.Thread(target=what, args=(machine,)) for machine in machines]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()


def reached(zk: Group) -> int:
    """Return the last transaction that the stream in the bucket reaches from the newest backup without a gap."""
    key = f"backups/{zk.plan.cluster}/{max(list_backup_names(zk, VERIFIED_SUFFIX))}{manifest.MANIFEST_SUFFIX}"
    begin = manifest.parse_manifest(zk.region.objects(key)[key], key).last
    return max(
        (segment.last_zxid for segment in segments.select_covering_segments(list_stored_segments(zk), begin)), default=begin
    )
