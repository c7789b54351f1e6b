"""Instance refreshes, which moto lacks, as far as the stack needs them. Sources are named as in tests.lab.autoscaling.

- With the stack's healthy percentages of 100 and 110, an old instance is terminated only when a new one is in service and has
  warmed up (API: RefreshPreferences). Guess: one new instance is launched at a time, without a wait for the last termination.
- Each instance that the group has at the start is replaced. Only with `SkipMatching`, which is off by default, those of the
  wanted version are skipped (API: RefreshPreferences).
- Nothing is replaced during a checkpoint's delay ("Replace Auto Scaling instances based on an instance refresh").
- The oldest outdated instance of the fullest zone goes first. AWS follows the group's termination policies instead ("Control
  which Auto Scaling instances terminate during scale in").
- Guess: a new instance is launched in a zone with an old one. With `refresh_ignores_zones`, the launch does not know which
  instance will go: three instances in three zones then end in two zones, until rebalancing replaces one more.
- Guess: a refresh waits for a launch hook without a limit, and replaces an abandoned launch. AWS fails a refresh that is stuck
  for an hour, but names no hook among the causes ("Replace Auto Scaling instances based on an instance refresh").
- One refresh runs at a time (API: StartInstanceRefresh). Its statuses are those of the API's InstanceRefresh. Guess: it is never
  seen Pending, and is Successful as soon as the last old instance begins to terminate.
- By default, a cancelled refresh is Cancelling until the launches and terminations under way have ended (API:
  CancelInstanceRefresh). Guess: this includes their hooks, and also instances that the refresh has not launched or terminated.
- Guess: if a cancelled refresh leaves one instance too many, the group scales in as usual. So an old member goes.
"""

import time
import uuid
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from moto.autoscaling.models import FakeAutoScalingGroup, InstanceState

from tests.lab.autoscaling_zones import fullest_zones

CANCELLING, CANCELLED = "Cancelling", "Cancelled"
ACTIVE_STATUSES = ("InProgress", CANCELLING)


class InstanceRefresh:
    """One refresh of one group. `versions` holds the version of the launch template from which each instance was launched."""

    def __init__(
        self,
        group: FakeAutoScalingGroup,
        preferences: Mapping[str, Any],
        staying: Sequence[InstanceState],
        wanted: int,
        versions: Mapping[str, int],
    ) -> None:
        self.id = str(uuid.uuid4())
        self.group = group
        self.status = "InProgress"
        self.began = datetime.now(UTC)
        self.replaced = 0
        self._wanted = wanted
        self._versions = versions
        self._never_skipped = set() if preferences.get("SkipMatching") else {state.instance.id for state in staying}
        self._total = len(self._outdated(staying))
        self._checkpoints = [int(percentage) for percentage in preferences.get("CheckpointPercentages", ())]
        self._delay = float(preferences.get("CheckpointDelay", 3600 if self._checkpoints else 0))
        self._paused_until = 0.0  # monotonic

    def surplus(self, staying: Sequence[InstanceState]) -> int:
        """Return how many instances more than the desired capacity should exist now."""
        if self.status == CANCELLING:
            return int(any(state.lifecycle_state.startswith("Pending") for state in staying))
        return int(bool(self.going(staying)) and time.monotonic() >= self._paused_until)

    def due(self, staying: Sequence[InstanceState], desired: int) -> InstanceState | None:
        """Return the instance to terminate now, because its replacement is in service. Returns None if there is none."""
        serving = [state for state in staying if state.lifecycle_state == "InService"]
        if not self.surplus(staying) or len(serving) <= desired:
            return None
        going = self.going(staying)
        zones = fullest_zones([state.availability_zone for state in staying], [state.availability_zone for state in going])
        crowded = (state for state in going if state.availability_zone in zones)
        return min(crowded, key=lambda state: (state.instance.launch_time, state.instance.id))

    def count_replacement(self) -> None:
        self.replaced += 1
        passed = [percentage for percentage in self._checkpoints if percentage <= self.percentage]
        if passed:
            self._checkpoints = self._checkpoints[len(passed) :]
            self._paused_until = time.monotonic() + self._delay * (self.percentage < 100)

    def look(self, staying: Sequence[InstanceState]) -> None:
        if self.status == "InProgress" and not self._outdated(staying):
            self.status = "Successful"
        if self.status == CANCELLING and all(state.lifecycle_state == "InService" for state in self.group.instance_states):
            self.status = CANCELLED

    def cancel(self, wait: bool) -> None:
        self.status = CANCELLING if wait else CANCELLED

    def going(self, staying: Sequence[InstanceState]) -> list[InstanceState]:
        """Return the instances that must still be replaced."""
        return self._outdated(staying) if self.status == "InProgress" else []

    @property
    def percentage(self) -> int:
        return 100 * self.replaced // self._total if self._total else 100

    def told(self) -> dict[str, Any]:
        """Return the refresh in the format of DescribeInstanceRefreshes."""
        return {
            "InstanceRefreshId": self.id,
            "AutoScalingGroupName": self.group.name,
            "Status": self.status,
            "StartTime": self.began,
            "PercentageComplete": self.percentage,
            "InstancesToUpdate": self._total - self.replaced,
        }

    def _outdated(self, staying: Sequence[InstanceState]) -> list[InstanceState]:
        return [s for s in staying if s.instance.id in self._never_skipped or self._versions[s.instance.id] != self._wanted]
