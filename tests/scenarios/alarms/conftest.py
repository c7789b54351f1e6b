from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.lab.stage import Stage
from tests.scenarios.alarms.story import AlarmStory, open_alarm_story


@pytest.fixture
def story(stage: Stage, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[AlarmStory]:
    """A story on loopback, or on the kind of network that the parameter names."""
    stage.close()  # one process can emulate only one region at a time
    with open_alarm_story(tmp_path, request.param() if hasattr(request, "param") else None) as story:
        yield story
