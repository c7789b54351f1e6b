"""Time that a whole region skips, so that a story can last hours or weeks.

The clocks of zkboot on the machines, of AWS and of the operator jump together. The servers' clocks stay right. So a story with
certificates begins in the past, and skips to the present at most.
"""

import json
import sys
import time
from datetime import timedelta
from pathlib import Path

import pytest
from moto.core.utils import utcnow

from tests.lab import region

MINUTE, HOUR, DAY = 60, 3600, 86_400


class SkippedTime:
    """The clock of this process and of the machines that have `path` in ZKBOOT_LAB_TIME. It is right again when `patch` ends."""

    def __init__(self, path: Path, patch: pytest.MonkeyPatch) -> None:
        self.path = path
        self._offsets = {"wall_clock": 0.0, "uptime": 0.0}
        self._publish()
        read_wall_clock = time.time
        patch.setattr(time, "time", lambda: read_wall_clock() + self._offsets["wall_clock"])
        for name in ("moto.s3.models", "moto.logs.models", "moto.ssm.models", "moto.ec2.models", "moto.autoscaling.models"):
            __import__(name)
        for module in list(sys.modules.values()):
            if module.__name__ != __name__ and vars(module).get("utcnow") is utcnow:
                patch.setattr(module, "utcnow", lambda: utcnow() + timedelta(seconds=self._offsets["wall_clock"]))
        patch.setattr(region, "CREDENTIAL_LIFETIME_SECONDS", 1000 * DAY)  # the lab never renews an instance's credentials

    def begin_ago(self, seconds: float) -> None:
        """Set the clocks back, before the first machine is launched."""
        self._offsets["wall_clock"] = -seconds
        self._publish()

    def skip(self, seconds: float) -> None:
        self._offsets = {clock: offset + seconds for clock, offset in self._offsets.items()}
        self._publish()

    def _publish(self) -> None:
        part = self.path.with_suffix(".part")  # the machines may read the file at any moment
        part.write_text(json.dumps(self._offsets))
        part.rename(self.path)
