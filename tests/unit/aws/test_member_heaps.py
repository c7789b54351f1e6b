"""A member's heap, as a canary reads it from several documents of the member's metrics."""

import json

import pytest

from zkboot.aws.cloudwatch_logs import LogGroup, StoredLogEvent
from zkboot.aws.member_heaps import MemberHeaps
from zkboot.model import HeapComparison
from zkboot.settings.keys import Aws, Settings
from zkboot.settings.sizing import MIB


def test_rising_use_does_not_make_the_heap_of_an_older_image_look_larger(monkeypatch: pytest.MonkeyPatch) -> None:
    """Such an image sends only the used share. An earlier share and the present use give too large a heap."""
    events = [
        StoredLogEvent(str(minute), "i-1/metrics", minute * 60_000, json.dumps({"HeapUsed": percent}))
        for minute, percent in enumerate((50, 60, 75))
    ]
    monkeypatch.setattr(LogGroup, "read_events", lambda *_: iter(events))
    heaps = MemberHeaps(Settings("orders", Aws("bucket", region="eu-west-1", log_group="/zkboot/orders")))
    assert heaps.read_member_heap(HeapComparison(400 * MIB, "i-1", 300 * MIB), now=150.0) == 400 * MIB
