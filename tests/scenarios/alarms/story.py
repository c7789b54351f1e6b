"""A cluster whose alarms are evaluated period by period, on the metrics that its members send.

A member sends metrics once in each period of an alarm. So here a period is over as soon as each member has sent its next metrics.
Ages are real, or grow when the story skips time. The alarms have the module's default thresholds. To keep the stories short, they
have the periods that the module gives them for a `timing.recover_interval` of five minutes.
"""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from tests.lab.alarms import Document, GroupMetrics, load_alarms, load_boot_failed_alarm, load_cannot_leave_alarm, measure_group
from tests.lab.group import Group
from tests.lab.laptop import CLUSTER, LOG_GROUP, SsmAgents, StackRegion, open_stack_region, ship_metrics_to_log_group
from tests.lab.machines import Machine
from tests.lab.network import Network
from tests.lab.restores import ensure_current_backup
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import LONG_TIMEOUTS, deep_merge
from tests.scenarios.alarms.reader import AlarmReader
from tests.scenarios.alarms.skipped_time import SkippedTime
from zkboot.settings.keys import Timing

SETTINGS = deep_merge(LONG_TIMEOUTS, {"aws": {"log_group": LOG_GROUP}, "timing": {"recover_interval": 1}})
PERIOD_MINUTES = 5
SHORTEST_PERIOD_SECONDS = 1.0
SILENCE_SECONDS = 20.0  # a period does not wait for a member that has sent nothing for so long
MINUTES_BEFORE_THE_LAUNCH = 100  # more than any alarm looks back
UNIT_BY_LOG_FILE = {
    "cloud-init-output.log": "cloud-init-main",
    "recover.log": "zkboot-recover",
    "backup.log": "zkboot-backup",
    "drill.log": "zkboot-drill",
    "stream.log": "zkboot-stream",
}
TIMER_COMMANDS = {"backup": ("backup", "--scheduled"), "drill": ("verify", "--drill", "--scheduled")}


class AlarmStory:
    """One cluster, its alarms, and an operator with the policy `rescuer`."""

    zk: Group

    def __init__(self, region: StackRegion, clock: SkippedTime, journal: str, shipped: list[Document]) -> None:
        self.region = region
        self.clock = clock
        self.environment = {"ZKBOOT_LAB_JOURNAL": journal, "ZKBOOT_LAB_TIME": str(clock.path)}  # of machines launched from now on
        self._shipped = shipped
        self._logs = region.client("logs")
        self._member_alarms = load_alarms(60 * PERIOD_MINUTES)
        self._group_alarms = {
            "boot-failed": load_boot_failed_alarm(Timing().bootstrap_timeout),
            "cannot-leave": load_cannot_leave_alarm(),
        }
        self._documents: list[list[Document]] = [[]] * MINUTES_BEFORE_THE_LAUNCH  # for each minute
        self._group_metrics: list[GroupMetrics | None] = [None] * MINUTES_BEFORE_THE_LAUNCH
        self._heard_at: dict[str, float] = {}
        self._shipped_bytes: dict[Path, int] = {}

    # The cluster

    def create_group(self, settings: Mapping[str, Any] | None = None) -> Group:
        """Create the cluster's group, without an instance."""
        self.zk = self.region.cluster(0, settings=deep_merge(SETTINGS, settings or {}), environment=lambda _: self.environment)
        return self.zk

    def launch(self, size: int, settings: Mapping[str, Any] | None = None) -> Group:
        self.create_group(settings)
        return self.scale_and_back_up(size)

    def scale_and_back_up(self, size: int) -> Group:
        """Bring up a sound cluster, and see that the alarms of a new cluster end."""
        self.zk.scale(size)
        self.zk.wait_serving(size, LONG_TIMEOUT_SECONDS)
        ensure_current_backup(self.zk, self.zk.leader())
        # The lab's machines share the disk of this computer, which may be full.
        self.wait_until(lambda: self.list_firing() <= {"disk-filling"}, "the alarms of a new cluster end")
        return self.zk

    def skip(self, seconds: float) -> None:
        """Skip time. Call `run_timer` for the timers that would have run meanwhile and matter to the story."""
        self._ship_logs()
        self.clock.skip(seconds)

    def run_timer(self, name: str) -> None:
        """Run the timer of the backups, or of the drills, once on each member."""
        for machine in self.zk.living:
            output = machine.zkboot(*TIMER_COMMANDS[name], timeout=LONG_TIMEOUT_SECONDS).stdout
            with open(machine.root / f"{name}.log", "a", encoding="utf-8") as log:
                log.write(output)

    # The alarms

    @contextmanager
    def alarm(self, name: str, for_missing_data: bool = False) -> Iterator[AlarmReader]:
        """Wait until the alarm fires, and yield the reader of its mail. After the block, wait until the alarm ends.

        Values must raise the alarm, unless the story is about missing data. Values must always end it.
        """
        self.wait_until(lambda: self._fires(name, for_missing_data), f"the alarm {name} fires")
        print(f"ALARM {name}; all that fire: {sorted(self.list_firing())}")
        yield AlarmReader(name, self.wait_one_period)
        self.wait_until_silent(name)

    def wait_until_silent(self, name: str) -> None:
        self.wait_until(lambda: not self._fires(name) and self._has_value(name), f"the alarm {name} is silent")

    def list_firing(self) -> set[str]:
        return {name for name in (*self._member_alarms, *self._group_alarms) if self._fires(name)}

    def _fires(self, name: str, counts_missing_data: bool = True) -> bool:
        if name in self._group_alarms:
            return self._group_alarms[name].fires(self._group_metrics if counts_missing_data else self._since_the_launch())
        if name == "no-tolerance" and self.zk.asg.desired_capacity < 3:
            return False
        alarm = self._member_alarms[name]
        return (alarm if counts_missing_data else alarm._replace(ignores_missing_data=True)).fires(CLUSTER, self._documents)

    def _since_the_launch(self) -> list[GroupMetrics | None]:
        """Return the group's metrics as if the group had been empty before the story, instead of unknown."""
        return [figures or GroupMetrics(0, 0, 0, 0) for figures in self._group_metrics]

    def _has_value(self, name: str) -> bool:
        return name in self._group_alarms or any(self._member_alarms[name].metric in sent for sent in self._documents[-1])

    # The periods

    def wait_until(self, condition: Callable[[], object], what: str) -> None:
        def is_true_one_period_later() -> object:
            self.wait_one_period()
            return condition()

        try:
            self.region.wait_until(is_true_one_period_later, what, LONG_TIMEOUT_SECONDS)
        except Exception as error:
            last_period = [{key: value for key, value in sent.items() if key != "_aws"} for sent in self._documents[-1]]
            error.add_note(f"alarms that fire: {sorted(self.list_firing())}\nthe last period's metrics: {last_period}")
            raise

    def wait_one_period(self) -> None:
        began, documents = time.monotonic(), []

        def has_each_member_sent() -> bool:
            now = time.monotonic()
            while self._shipped:
                documents.append(self._shipped.pop(0))
                self._heard_at[documents[-1]["Instance"]] = now
            heard_at = (self._heard_at.get(machine.instance_id, 0.0) for machine in self.zk.living if machine.on)
            return now - began >= SHORTEST_PERIOD_SECONDS and not any(now - SILENCE_SECONDS < at < began for at in heard_at)

        self.region.wait_until(has_each_member_sent, "a period is over")
        self._documents += [*[[]] * (PERIOD_MINUTES - 1), documents]
        self._group_metrics += [measure_group(self.zk.asg)] * PERIOD_MINUTES
        self._ship_logs()

    def _ship_logs(self) -> None:
        """Send the machines' new log lines to the log group, in the streams that `zkboot ship` has for their units."""
        for machine in list(self.zk.machines.values()):
            for name, unit in UNIT_BY_LOG_FILE.items():
                self._ship_log(machine, machine.root / name, unit)
            self._ship_log(machine, Path(machine.settings["node"]["state_dir"]) / "zookeeper.log", "zookeeper")

    def _ship_log(self, machine: Machine, path: Path, unit: str) -> None:
        done = self._shipped_bytes.get(path, 0)
        new = b""
        with suppress(FileNotFoundError):
            new = b"".join(path.read_bytes()[done:].rpartition(b"\n")[:2])
        if not (lines := [line for line in new.decode(errors="replace").splitlines() if line]):
            return
        where = {"logGroupName": LOG_GROUP, "logStreamName": f"{machine.instance_id}/{unit}"}
        if not done:
            self._logs.create_log_stream(**where)
        now = int(time.time() * 1000)
        self._logs.put_log_events(**where, logEvents=[{"timestamp": now, "message": line} for line in lines])
        self._shipped_bytes[path] = done + len(new)


@contextmanager
def open_alarm_story(folder: Path, network: Network | None) -> Iterator[AlarmStory]:
    shipped: list[Document] = []
    with (
        pytest.MonkeyPatch.context() as patch,
        open_stack_region(network) as region,
        ship_metrics_to_log_group(region, shipped=shipped) as journal,
        region.signed_in("rescuer"),
    ):
        SsmAgents(region, patch)
        yield AlarmStory(region, SkippedTime(folder / "time.json", patch), journal, shipped)
