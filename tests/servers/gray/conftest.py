import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.lab.alarm_watcher import AlarmWatcher, MetricsReceiver
from tests.lab.region import Region


@pytest.fixture
def watched(region: Region) -> Iterator[AlarmWatcher]:
    with tempfile.TemporaryDirectory() as folder, closing(MetricsReceiver(Path(folder) / "journal")) as lines:
        yield AlarmWatcher(region, lines)
