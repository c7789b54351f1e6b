"""Each alarm of the module is played from its cause to its end, in tests/scenarios/alarms."""

import re

from tests.lab.alarm_names import read_alarm_names
from tests.lab.machines import CHECKOUT

REASON_WITHOUT_STORY = {"volume-impaired": "only EC2 measures its metric, and the lab's instances have no EBS volume"}


def test_each_alarm_has_a_story_or_a_reason() -> None:
    stories = "".join(path.read_text(encoding="utf-8") for path in (CHECKOUT / "tests/scenarios/alarms").glob("test_*.py"))
    played = set(re.findall(r'story\.alarm\("([a-z-]+)"', stories))
    assert read_alarm_names() - played == REASON_WITHOUT_STORY.keys()
