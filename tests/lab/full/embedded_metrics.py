"""The metrics that CloudWatch makes of log events. moto only keeps the events.

Format: "Embedded metric format specification" in the CloudWatch User Guide.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Any
from unittest.mock import patch

from moto.cloudwatch.models import cloudwatch_backends
from moto.logs.models import LogGroup


@contextmanager
def extract_embedded_metrics() -> Iterator[None]:
    """Make metrics of the log events that arrive inside this block."""
    put = LogGroup.put_log_events

    def arrived(group: LogGroup, log_stream_name: str, log_events: list[dict[str, Any]]) -> str:
        backend = cloudwatch_backends[group.account_id][group.region]
        for event in log_events:
            if event["message"].startswith("{") and '"_aws"' in event["message"]:
                for namespace, data in metric_data_of(json.loads(event["message"])):
                    backend.put_metric_data(namespace, data)
        return put(group, log_stream_name, log_events)

    with patch.object(LogGroup, "put_log_events", arrived):
        yield


def metric_data_of(document: Mapping[str, Any]) -> Iterable[tuple[str, list[dict[str, Any]]]]:
    """Yield the arguments of PutMetricData that say the same as the document."""
    timestamp = datetime.fromtimestamp(document["_aws"]["Timestamp"] / 1000, UTC).replace(tzinfo=None)
    for directive in document["_aws"]["CloudWatchMetrics"]:
        for names in directive["Dimensions"]:
            dimensions = [{"Name": name, "Value": document[name]} for name in names]
            yield (
                directive["Namespace"],
                [
                    {
                        "MetricName": metric["Name"],
                        "Unit": metric["Unit"],
                        "Value": document[metric["Name"]],
                        "Timestamp": timestamp,
                        "Dimensions": dimensions,
                    }
                    for metric in directive["Metrics"]
                ],
            )
