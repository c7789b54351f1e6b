"""An ensemble whose metrics are judged by the stack's alarms, as Terraform defines them."""

import json
import socket
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.lab.alarms import load_alarms
from tests.lab.errors import NotPossibleHere
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import deep_merge

SETTINGS = {"zookeeper": {"sync_limit": 20}, "timing": {"start_limit": 30, "ask_timeout": 5}}


class MetricsReceiver:
    """A replacement for journald that receives zkboot's metrics, and keeps the newest metrics of each instance."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.count: dict[str, int] = {}
        self.newest: dict[str, dict[str, Any]] = {}
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(str(path))
        self._thread = threading.Thread(target=self._take, daemon=True)
        self._thread.start()

    def _take(self) -> None:
        while entry := self._socket.recv(1 << 20).decode():
            fields = dict(line.split("=", 1) for line in entry.splitlines())
            assert fields["SYSLOG_IDENTIFIER"] == "zkboot-metrics"
            document = json.loads(fields["MESSAGE"])
            self.newest[document["Instance"]] = document
            self.count[document["Instance"]] = self.count.get(document["Instance"], 0) + 1

    def close(self) -> None:
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"", str(self.path))
        self._thread.join()
        self._socket.close()


class AlarmWatcher:
    def __init__(self, region: Region, lines: MetricsReceiver) -> None:
        self._region, self._lines, self._alarms = region, lines, load_alarms()

    def group(self, size: int, settings: Mapping[str, Any], name: str = "zk") -> Group:
        settings = deep_merge(SETTINGS, {"aws": {"log_group": "/zkboot/zk"}, **settings})
        journal = {"ZKBOOT_LAB_JOURNAL": str(self._lines.path)}
        return self._region.group(size, name, "zk", settings=settings, environment=lambda _: journal)

    def wait_alarm(self, name: str, fires: bool = True) -> None:
        """Wait until the alarm would fire, or not, if the newest metrics of the running machines were repeated each minute."""
        alarm = self._alarms[name]

        def as_expected() -> bool:
            minute = [document for instance, document in dict(self._lines.newest).items() if self._region.machine(instance).on]
            return any(alarm.metric in document for document in minute) and alarm.fires("zk", [minute] * alarm.minutes) == fires

        self._region.wait_until(as_expected, f"the alarm {name} {'fires' if fires else 'is silent'}", LONG_TIMEOUT_SECONDS)


def power_off_and_limit_volume(machine: Machine, size: str) -> None:
    """Switch the machine off, and give its data a file system of its own."""
    machine.power_cut()
    try:
        machine.limit_volume(size)
    except NotPossibleHere as error:
        pytest.skip(f"SKIPPED, NOT PROVED: {error}")
