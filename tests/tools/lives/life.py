"""A life: two regions, their clients, the timers, and an operator who types commands."""

import io
import json
import re
import shlex
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from dataclasses import dataclass
from itertools import takewhile
from typing import Any, NamedTuple

from tests.lab.stream import BACKUPS_PREFIX, STREAMS_PREFIX
from tests.tools.lives.cluster import Cluster
from tests.tools.lives.limits import limit_steps
from tests.tools.lives.oracle import Backup, Oracle, require
from tests.tools.lives.stores import BIRTH, DAY, Bucket, Clock
from tests.tools.lives.tree import State
from zkboot.cli.parser import parse_command_line
from zkboot.errors import DamagedData, ZkbootError
from zkboot.text import format_time

LIFETIME_SECONDS = 60 * DAY
PRUNE_DELAY_SECONDS = 2 * DAY  # the timer prunes once a day, and may spare what has expired within the last day
EARLIER_POINT_PATTERN = re.compile(r"(?:repeat your command with|run `zkboot restore) (--before \w+)")
DAMAGED_BACKUP_PATTERN = re.compile(r"(\d{8}T\d{6}Z)\.tar\.gz")


class Shape(NamedTuple):
    voter_count: int = 1
    has_copy_bucket: bool = False
    has_scheduled_backups: bool = True


class WrongClock(NamedTuple):
    """The true times between which a leader's clock was wrong, and by how many seconds."""

    began: float
    ended: float
    error: float
    witnesses: list[tuple[Cluster, Bucket]]  # the streams that were uploaded without a break meanwhile


@dataclass
class Answer:
    """The outcome of a command."""

    text: str = ""
    json_text: str = ""  # what it would have printed with --json
    result: Any = None  # the object that it has printed, or the plan of a restore
    state: State | None = None  # the data that it has given to a server
    error: ZkbootError | None = None

    @property
    def objects(self) -> list[Any]:
        return [json.loads(line) for line in self.json_text.splitlines()]


class Life:
    def __init__(self, root: str, shape: Shape) -> None:
        self.root = root
        self.clock = Clock()
        self.oracle = Oracle()
        self.copy = Bucket("copy-bucket", self.clock) if shape.has_copy_bucket else None
        # The clients use `cluster`. `other` is the other region's cluster, which has no record before the first move.
        self.cluster = Cluster("east", root, self.clock, self.oracle, shape.voter_count, self.copy)
        self.other = Cluster("west", root, self.clock, self.oracle, shape.voter_count, self.copy)
        if not shape.has_scheduled_backups:
            for cluster in (self.cluster, self.other):
                cluster.settings = cluster.settings._replace(backup=cluster.settings.backup._replace(interval=0))
        self.moves: list[float] = []
        self.wrong_clocks: list[WrongClock] = []
        self.retention_changed_at = 0.0
        self.imported = State()
        self.story: list[str] = []
        self.counts = Counter[str]()
        # These two belong to the command that is running.
        self.host = self.cluster
        self.answer = Answer()

    def tell(self, text: str) -> None:
        self.story.append(f"day {(self.clock.time - BIRTH) / DAY:4.1f}  {format_time(self.clock.time)}  {text}")

    @contextmanager
    def running_zkboot(self, cluster: Cluster, title: str) -> Iterator[Answer]:
        """Run the block as a command on the cluster's worker, and collect its answer."""
        self.tell(f"{cluster.id}$ {title}")
        self.host = cluster
        self.answer = answer = Answer()
        for bucket in cluster.buckets:
            bucket.damage_read.clear()
        with io.StringIO() as output, redirect_stdout(output), redirect_stderr(output), limit_steps():
            try:
                yield answer
            except ZkbootError as error:
                answer.error = error
                print(error)
            answer.text = output.getvalue()
        self.story += [f"    {line}" for line in answer.text.splitlines()]
        if isinstance(answer.error, DamagedData) and "recover" not in title and "--scheduled" not in title:
            require(answer.error.next_step, "useless advice", "the error names no next step")

    def type(self, command: str, cluster: Cluster | None = None) -> Answer:
        self.clock.sleep(1)
        return self._run_command(command, cluster or self.cluster)

    def ask(self, command: str) -> Answer:
        """Type a question about the past, as an operator who obeys the errors about damaged backups."""
        self.clock.sleep(1)
        return self.obey_advice(lambda: self._run_command(command, self.cluster), command)

    def obey_advice(self, run: Callable[[], Answer], command: str = "") -> Answer:
        """Run a command. After each error about a damaged backup, do what the error says, and run the command again."""
        passed_over: set[str] = set()
        while (error := (answer := run()).error) and (damaged := DAMAGED_BACKUP_PATTERN.search(error.problem)):
            name = damaged[1]
            if name in command:
                break
            require(name not in passed_over and "repeat your command" in error.next_step, "useless advice", f"it reads {name}")
            passed_over.add(name)
            self.counts["obeyed advice"] += 1
            for verify in re.findall("`zkboot (verify [^`]*)`", error.next_step):
                self._run_command(verify, self.cluster)
            for bucket_name, key in re.findall(r"`echo {} \| aws s3 cp - s3://([^/]*)/([^`]*)`", error.next_step):
                self.tell(f"the operator writes {bucket_name}/{key}")
                next(bucket for bucket in self.cluster.buckets if bucket.name == bucket_name).put(key, b"{}\n")
        if error and (point := EARLIER_POINT_PATTERN.search(error.next_step)):
            self.counts["obeyed advice"] += 1
            known_damage = self._list_marked_backups()
            earlier = self.ask(f"show / {point[1]}{''.join(re.findall(' --from [^ ]+ --of [^ ]+', command))}")
            # A point behind a gap is refused before the stream is read. Damage in that stream then gives its own advice.
            meets_damage = "does not reach" in error.problem and EARLIER_POINT_PATTERN.search(earlier.text)
            # Nor does the refusal read the backup that it names, so only the advised command can find damage in it.
            has_found_damage = any(f"of backup {name}" in error.problem for name in self._list_marked_backups() - known_damage)
            require(not earlier.error or meets_damage or has_found_damage, "useless advice", f"{point[1]} fails too")
        return answer

    def _list_marked_backups(self) -> set[str]:
        keys = (key for bucket in self.cluster.buckets for key in bucket.written)
        return {key.rpartition("/")[2].removesuffix(".damaged.json") for key in keys if key.endswith(".damaged.json")}

    def _run_command(self, command: str, cluster: Cluster) -> Answer:
        with self.running_zkboot(cluster, f"zkboot {command}") as answer:
            options = parse_command_line(shlex.split(command))
            options.definition(options)
        return answer

    def sleep(self, seconds: float) -> None:
        """Advance the clock. After the 60th day it advances only by moments."""
        self.clock.sleep(min(seconds, max(BIRTH + LIFETIME_SECONDS - self.clock.time, 1)))

    def pass_time(self, seconds: float) -> None:
        """Let the running clusters idle. The probes, uploads and timers of that whole time run once, at its end."""
        running = [cluster for cluster in (self.cluster, self.other) if cluster.members]
        self.sleep(seconds)
        for cluster in running:
            cluster.probe_health()
            cluster.ship()
            self.prune_with("backup --scheduled", cluster)

    def prune_with(self, command: str, cluster: Cluster) -> None:
        """Run the command, and require that its prunes and merges keep all that the retention promises, and little more."""
        before = [self.oracle.find_holdings(bucket, cluster.id) for bucket in cluster.buckets]
        has_failed = self.type(command, cluster).error is not None
        rules = cluster.settings.backup
        now = self.clock.time
        due = now - PRUNE_DELAY_SECONDS
        has_old_backup = any(backup.made_at < due for backup in before[0].backups)  # without one, the timer prunes no bucket
        if not has_failed and has_old_backup and self.retention_changed_at < due:
            for bucket in [cluster.primary] if command == "prune" else cluster.buckets:
                self._require_expired_data_gone(cluster, bucket)
        for bucket, held in zip(cluster.buckets, before, strict=True):
            # A prune may rely on an object whose damage nobody has found yet.
            left = self.oracle.find_holdings(bucket, cluster.id, trusting=True)
            deleted = [backup for backup in held.backups if f"{BACKUPS_PREFIX}{backup.name}.tar.gz" not in bucket.objects]
            if not deleted and held.streamed <= left.streamed:
                continue
            self.counts["prunes"] += 1
            if held.can_restore(cluster.state):
                require(left.can_restore(cluster.state), "present cut off", f"{bucket.name} no longer leads to {cluster.state}")
            for backup in deleted:
                newer_count = sum(key.endswith(".verified.json") and key > BACKUPS_PREFIX + backup.name for key in bucket.objects)
                is_expired = now - backup.made_at >= rules.keep_days * DAY - 1 and newer_count >= rules.keep_count
                require(is_expired, "pruned too much", f"{bucket.name} has lost backup {backup.name}")
            window_start = now - min(rules.stream_days, rules.keep_days) * DAY
            # Between a restore and its first backup, the data is only kept for as long as the restored point itself.
            base_index = max(sum(backup.made_at <= window_start for backup in held.backups) - 1, 0)
            promised = held._replace(backups=held.backups[base_index:])
            for state, began, ended in cluster.timeline.periods:
                time = max(began, window_start)
                if min(ended, now) > time and promised.can_restore(state, time):
                    require(left.can_restore(state, time), "pruned too much", f"{bucket.name} cannot restore {state} any more")

    def _require_expired_data_gone(self, cluster: Cluster, bucket: Bucket) -> None:
        """Require that no segment and no backup is left that an expired backup of the present data has superseded."""
        rules = cluster.settings.backup
        due = self.clock.time - PRUNE_DELAY_SECONDS
        ancestry = set(takewhile(lambda state: state.maker[0] == cluster.id, cluster.state.ancestry()))
        backups = self.oracle.find_holdings(bucket, cluster.id).backups
        verified = [backup for backup in backups if f"{BACKUPS_PREFIX}{backup.name}.verified.json" in bucket.objects]
        old = [backup for backup in verified if backup.made_at < due]
        # A prune waits while the present data does not descend from the newest verified backup.
        may_have_waited = any(backup.state not in ancestry for backup in old[-1:] + verified[len(old) :])
        if not bucket.is_reachable or bucket.originals or may_have_waited:
            return

        def find_base(days: float) -> Backup | None:
            expired = (backup for backup in reversed(old) if backup.made_at < due - days * DAY)
            return next((backup for backup in expired if backup.state in ancestry), None)

        if base := find_base(rules.stream_days):
            self.counts["expired streams"] += 1
            in_base = set(base.state.ancestry())
            for key, written_at in bucket.written.items():
                is_segment = key.startswith(STREAMS_PREFIX + cluster.id) and key.endswith(".gz")
                if is_segment and written_at < due - rules.stream_days * DAY:
                    states = self.oracle.read_segment(bucket.objects[key])
                    is_superseded = states and in_base.issuperset(states)
                    require(not is_superseded, "kept too much", f"{bucket.name} still has {key}, all of which is in {base.name}")
        if base := find_base(rules.keep_days):
            for backup in old[: -rules.keep_count]:
                was_drilled = f"{BACKUPS_PREFIX}{backup.name}.drilled.json" in bucket.objects
                require(was_drilled or backup.made_at >= base.made_at, "kept too much", f"{bucket.name} still has {backup.name}")
