"""Writes log events to CloudWatch Logs, and reads them back."""

from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from zkboot.aws.session import asking, clients, code_of
from zkboot.monitoring.logs.batches import Event
from zkboot.monitoring.logs.journal import METRICS
from zkboot.settings.keys import Aws

NO_STREAM = "ResourceNotFoundException"  # also the code if the log group does not exist
NO_LIMIT_OF_OURS = "InvalidParameterException"
# This header says that the events are metrics in CloudWatch's embedded format. Some regions find no metrics without it.
OF_METRICS = {"x-amzn-logs-format": "json/emf"}


class StoredEvent(NamedTuple):
    """A log event that was read from a log group. `timestamp_ms` is in milliseconds since 1970."""

    id: str
    stream: str
    time: int
    message: str


class LogGroup:
    """A log group in CloudWatch Logs. Every method may raise `UnknownFact`."""

    def __init__(self, aws: Aws, name: str) -> None:
        self._name = name
        self._clients = clients(aws)

    def put(self, stream: str, events: Sequence[Event]) -> int:
        """Write one batch of events, and return how many of them CloudWatch rejected.

        The batch must be within CloudWatch's limits, and in chronological order.
        """
        with asking("logs:PutLogEvents", f"the log stream {self._name}:{stream}"):
            try:
                return self._put(stream, events)
            except ClientError as error:
                if code_of(error) == NO_STREAM:
                    self._create(stream)
                    return self._put(stream, events)
                if code_of(error) != NO_LIMIT_OF_OURS:
                    raise
        # CloudWatch refuses the whole batch because of one event. This event must not hold back all later events, so each half of
        # the batch is sent again.
        if len(events) == 1:
            return 1
        half = len(events) // 2
        return self.put(stream, events[:half]) + self.put(stream, events[half:])

    def read(self, since: int, until: int | None, prefix: str, pattern: str = "") -> Iterator[StoredEvent]:
        """Yield the events of all streams with `stream_prefix`, in chronological order, from `since_ms` to `until_ms`.

        Both times are in milliseconds since 1970. `filter_pattern` has CloudWatch's syntax. Only one page of events is in memory
        at a time.
        """
        asked: dict[str, Any] = {"logGroupName": self._name, "startTime": since, "interleaved": True}
        if until is not None:
            asked["endTime"] = until
        if pattern:
            asked["filterPattern"] = pattern
        if prefix:
            asked["logStreamNamePrefix"] = prefix
        while True:
            with asking("logs:FilterLogEvents", f"the log group {self._name}"):
                page = self._logs.filter_log_events(**asked)
                found = [StoredEvent(e["eventId"], e["logStreamName"], e["timestamp"], e["message"]) for e in page["events"]]
            yield from found
            if not page.get("nextToken"):
                return
            asked["nextToken"] = page["nextToken"]

    def _put(self, stream: str, events: Sequence[Event]) -> int:
        told = [{"timestamp": event.time, "message": event.message} for event in events]
        answer = self._logs.put_log_events(logGroupName=self._name, logStreamName=stream, logEvents=told)
        return _refused(answer.get("rejectedLogEventsInfo", {}), len(events))

    def _create(self, stream: str) -> None:
        with asking("logs:CreateLogStream", f"the log stream {self._name}:{stream}"):
            try:
                self._logs.create_log_stream(logGroupName=self._name, logStreamName=stream)
            except ClientError as error:
                if code_of(error) != "ResourceAlreadyExistsException":
                    raise

    @cached_property
    def _logs(self) -> Any:
        client = self._clients.client("logs")
        client.meta.events.register("before-parameter-build.cloudwatch-logs.PutLogEvents", _note_stream)
        client.meta.events.register("before-call.cloudwatch-logs.PutLogEvents", _say_format)
        return client


def _note_stream(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    context["stream"] = params["logStreamName"]


def _say_format(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    """Add the header that marks the events of the metrics stream as metrics. boto3 has no parameter for this header."""
    if context["stream"].rpartition("/")[2] == METRICS:
        params["headers"].update(OF_METRICS)


def _refused(info: dict[str, int], count: int) -> int:
    """Return how many of `event_count` events CloudWatch rejected, according to its RejectedLogEventsInfo.

    The events before the end indexes are too old or past the retention. The events from the start index on are too new.
    """
    first = max(info.get("tooOldLogEventEndIndex", 0), info.get("expiredLogEventEndIndex", 0))
    return first + count - max(info.get("tooNewLogEventStartIndex", count), first)
