"""A member's heap, as a canary reads it from several documents of the member's metrics."""

import json

import pytest

from zkboot.aws.cloudwatch_logs import LogGroup, StoredLogEvent
from zkboot.aws.member_heaps import HEAP_FIELD, MemberHeaps
from zkboot.errors import UnknownFact
from zkboot.model import HeapComparison
from zkboot.settings.keys import Aws, Settings
from zkboot.settings.sizing import MIB


def read_heap(monkeypatch: pytest.MonkeyPatch, *documents: dict[str, int]) -> float:
    events = [
        StoredLogEvent(str(minute), "i-1/metrics", minute * 60_000, json.dumps(document))
        for minute, document in enumerate(documents)
    ]
    monkeypatch.setattr(LogGroup, "read_events", lambda *_: iter(events))
    heaps = MemberHeaps(Settings("orders", Aws("bucket", region="eu-west-1", log_group="/zkboot/orders")))
    return heaps.read_member_heap(HeapComparison(400 * MIB, "i-1", 300 * MIB), now=150.0)


def test_the_smallest_heap_of_the_last_minutes_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    assert read_heap(monkeypatch, *({HEAP_FIELD: size * MIB} for size in (600, 400, 500))) == 400 * MIB


def test_the_heap_of_an_image_that_sends_only_the_used_share_is_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(UnknownFact, match="no metrics of its heap"):
        read_heap(monkeypatch, {"HeapUsed": 75})
