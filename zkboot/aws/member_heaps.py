"""Reads how much heap the members need, and how much they have.

A server tells the size of its tree and the number of its watches, but not its heap. That comes from the member's metrics in the
log group.
"""

import json
from collections.abc import Mapping
from contextlib import suppress

from zkboot import files
from zkboot.aws.cloudwatch_logs import LogGroup
from zkboot.errors import UnknownFact
from zkboot.model import HeapComparison
from zkboot.monitoring.logs.journal import METRICS_STREAM
from zkboot.monitoring.metrics import compute_window_start_ms
from zkboot.monitoring.metrics_collector import HEAP_FIELD
from zkboot.settings import sizing
from zkboot.settings.keys import Settings
from zkboot.world import HeapsApi
from zkboot.zookeeper.process import raised_heap
from zkboot.zookeeper.protocol import four_letter_words

MIN_METRICS_WINDOW_SECONDS = 300.0


class MemberHeaps(HeapsApi):
    def __init__(self, settings: Settings) -> None:
        self._settings = settings

    def compare_with_fullest(self, instance_id_by_address: Mapping[str, str]) -> HeapComparison | None:
        settings = self._settings
        endpoints = [(address, settings.zookeeper.client_port) for address in instance_id_by_address]
        used_bytes = {
            instance_id_by_address[address]: estimate
            for (address, _), answer in four_letter_words.send_mntr(endpoints, settings.timing.ask_timeout).items()
            if (estimate := four_letter_words.estimate_used_heap_bytes(four_letter_words.parse_mntr(answer or ""))) is not None
        }
        if not used_bytes:
            return None
        fullest = max(used_bytes, key=used_bytes.__getitem__)
        with files.os_errors_as_unknown_fact():
            own_heap = raised_heap.get_configured_heap(settings, sizing.read_total_memory_bytes())
        return HeapComparison(sizing.parse_jvm_size(own_heap), fullest, used_bytes[fullest])

    def read_member_heap(self, comparison: HeapComparison, now: float) -> float:
        settings = self._settings
        if not settings.aws.log_group:
            raise UnknownFact("the cluster has no log group")
        since_ms = compute_window_start_ms(now, settings.timing.recover_interval, MIN_METRICS_WINDOW_SECONDS)
        stream = f"{comparison.member}/{METRICS_STREAM}"
        events = LogGroup(settings.aws, settings.aws.log_group).read_events(since_ms, None, stream)
        lines = (event.message for event in events if event.stream == stream)
        heaps = [heap for line in lines if (heap := parse_heap_bytes(line))]
        if not heaps:
            raise UnknownFact(f"{comparison.member} has sent no metrics of its heap lately")
        return min(heaps)


def parse_heap_bytes(metrics_line: str) -> float | None:
    """Return the heap that a line of a member's metrics shows, or None if it shows none."""
    with suppress(ValueError, TypeError, KeyError, ArithmeticError):  # any program on the instance can write metrics
        return float(json.loads(metrics_line)[HEAP_FIELD])
    return None
