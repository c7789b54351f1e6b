"""`zkboot logs`: the search in the logs of all instances of an ensemble, merged in the order of time."""

import argparse
import json
import re
import sys
import time
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from zkboot.aws.cloudwatch_logs import LogGroup, StoredLogEvent
from zkboot.cli.command_support import require_local_settings
from zkboot.errors import UnknownFact, UsageError
from zkboot.history import time_parser
from zkboot.monitoring.logs.journal import METRICS_STREAM
from zkboot.remote import discovery
from zkboot.remote.command_progress import REQUEST_UNIT_PREFIX as REQUEST
from zkboot.settings.keys import Aws
from zkboot.settings.loading import load_settings
from zkboot.text import escape_unprintable, format_time_with_ms

# Lines that show neither a decision nor a problem: ZooKeeper's lines below WARN, and the frames of a stack trace.
ROUTINE_SERVER_LINE_PATTERN = re.compile(r"\S+ \S+ \[myid:\S*\] (TRACE|DEBUG|INFO) |\s+(at |\.\.\. \d+ more)")
# ZooKeeper warns of much that happens at every election, first start and change of members.
ELECTION_WARNING_PATTERN = re.compile(
    r"\S+ \S+ \[myid:\S*\] (WARN|ERROR) +\[.*?\] (Connection broken for id|Interrupting SendWorker|Send worker leaving thread"
    r"|Interrupted while waiting for message on queue|Exception when using channel|Restarting Leader Election"
    r"|Exception while submitting quorum connection request|PeerState set to LOOKING|Got zxid 0x\w+ expected 0x1$"
    r"|Clobbering already-set|\*+ GOODBYE|Peer type from servers list|Unable to find proposals from txnlog|maxCnxns is not"
    r"|No server failure will be tolerated|Non-optimal configuration|Unexpected empty data tree)"
)
# A server that starts or changes its role drops connections for a moment. Another cause, such as a timeout, is a problem.
CANNOT_OPEN_CHANNEL_PATTERN = re.compile(r"\S+ \S+ \[myid:\S*\] WARN +\[.*?\] Cannot open (secure )?channel to ")
PEER_NOT_LISTENING_EXCEPTIONS = ("java.net.ConnectException: Connection refused", "java.net.SocketException: Connection reset")
JAVA_EXCEPTION_PATTERN = re.compile(r"(Caused by: )?([a-z]\w*\.)+[\w$]*(Exception|Error)\b")  # the line after a warning
LEADING_TIMESTAMP_PATTERN = re.compile(r"^[-\d]{10}(T[:\d]{8}Z| [:\d]{8},\d{3}( \[myid:\S*\])?) ")
# Of cloud-init's units only these lines matter: zkboot's own, its problems with the settings, and what sounds like trouble.
RELEVANT_BOOT_LINE_PATTERN = re.compile(
    r"^[-\d]+T[:\d]+Z |zkboot[:.]|warn|error|critical|fail|traceback|cannot|not found|denied|killed", re.I
)
BOOT_UNIT = "cloud-init-main"  # the unit that runs the user data on Debian 13
OLDER_BOOT_UNIT = "cloud-final"  # the same unit on older base images
FOLLOW_POLL_SECONDS = 2.0  # with --follow: the time between two requests for new events
MAX_EVENT_DELAY_MS = 300_000  # with --follow: an event that arrives this late is still shown


class LogQuery(NamedTuple):
    """The events that the operator asked for. Times are in milliseconds since 1970. "" stands for any unit or any instance."""

    aws: Aws
    group: str
    since: int
    until: int | None
    unit: str
    instance: str
    follow: bool
    all: bool = False

    @property
    def wants_boot_summary(self) -> bool:
        """Whether the operator wants the log of each boot, without cloud-init's routine lines."""
        return self.unit in (BOOT_UNIT, OLDER_BOOT_UNIT) and not self.all


def build_log_query(options: argparse.Namespace) -> LogQuery:
    """Build the query from the options of the command line. Raises UsageError, SettingsError."""
    if options.follow and options.until:
        raise UsageError("--follow has no end:", "leave out --until")
    now = time.time()
    since = parse_time_to_ms(options.since, now)
    until = parse_time_to_ms(options.until, now) if options.until else None
    if until is not None and until <= since:
        raise UsageError(f"--until {options.until} is not after --since {options.since}:", "name an earlier --since")
    aws, group = _locate_log_group(options)
    return LogQuery(
        aws=aws,
        group=group,
        since=since,
        until=until,
        unit=(options.unit or "").removesuffix(".service"),
        instance=options.instance or "",
        follow=options.follow,
        all=options.all,
    )


def parse_time_to_ms(text: str, now: float) -> int:
    """Return the time that the operator typed, in milliseconds since 1970, and never negative. Raises UsageError."""
    return max(round(time_parser.parse_time(text, now) * 1000), 0)


def search_events(query: LogQuery) -> Iterator[StoredLogEvent]:
    """Return the matching events in the order of time. With --follow, a late event is shown when it arrives."""
    return _read_events(query) if query.all or query.unit else _drop_election_warnings(_read_events(query))


def _read_events(query: LogQuery) -> Iterator[StoredLogEvent]:
    """Yield each wanted event once.

    A failed request does not end --follow, unless it is the first request: then the query itself may be wrong. Expired
    credentials end --follow too.
    """
    group = LogGroup(query.aws, query.group)
    since = query.since
    seen_times = dict[str, int]()
    has_succeeded = False
    last_failure = ""
    while True:
        try:
            for event in group.read_events(since, query.until, query.instance):
                if event.id not in seen_times and _should_show_event(query, event):
                    yield event
                if query.follow:
                    seen_times[event.id] = event.timestamp_ms
            has_succeeded = True
            last_failure = ""
        except UnknownFact as error:
            if not has_succeeded or error.is_permanent:
                raise
            if str(error) != last_failure:
                print(f"zkboot: {error}", file=sys.stderr)
            last_failure = str(error)
        if not query.follow:
            return
        time.sleep(FOLLOW_POLL_SECONDS)
        # The clock of an instance may be ahead, or the clock of this machine.
        newest = min(max(seen_times.values(), default=0), int(time.time() * 1000))
        since = max(query.since, newest - MAX_EVENT_DELAY_MS)
        seen_times = {event_id: event_time for event_id, event_time in seen_times.items() if event_time >= since}


def format_matching_events(query: LogQuery, in_json: bool) -> Iterator[str]:
    if query.wants_boot_summary and not (query.follow or in_json):
        return _format_grouped_by_instance(search_events(query))
    return map(format_event_json if in_json else format_event_text, search_events(query))


def _format_grouped_by_instance(events: Iterable[StoredLogEvent]) -> Iterator[str]:
    """Yield each instance's lines below the instance's id. The lines are indented, so that no line can pass for an id."""
    boots: dict[str, list[str]] = {}
    for event in events:
        boots.setdefault(_parse_instance_and_unit(event)[0], []).extend(event.message.rstrip("\n").split("\n"))
    for instance, boot in boots.items():
        yield from (escape_unprintable(line, "\t") for line in (f"{instance}:", *(f"  {line}" for line in boot)))


def format_event_text(event: StoredLogEvent) -> str:
    """Format an event with its time, instance and unit in front of each line.

    Clients wrote parts of the message. With the prefix, no line can pass for a line of another instance.
    """
    instance, unit = _parse_instance_and_unit(event)
    lines = LEADING_TIMESTAMP_PATTERN.sub("", event.message.removeprefix(f"{unit}: ")).rstrip("\n").split("\n")
    return "\n".join(
        escape_unprintable(f"{format_time_with_ms(event.timestamp_ms / 1000)} {instance} {unit}: {line}", "\t") for line in lines
    )


def format_event_json(event: StoredLogEvent) -> str:
    instance, unit = _parse_instance_and_unit(event)
    return json.dumps(
        {"time": format_time_with_ms(event.timestamp_ms / 1000), "instance": instance, "unit": unit, "message": event.message}
    )


def _locate_log_group(options: argparse.Namespace) -> tuple[Aws, str]:
    """Return the AWS settings and the log group's name.

    On a node they come from the settings, elsewhere from the command line and the environment.
    """
    if options.cluster is not None:
        return discovery.build_aws_settings(options.region, options.cluster), options.log_group or f"/zkboot/{options.cluster}"
    require_local_settings(options)
    settings = load_settings(options.config, options.set)
    group = options.log_group or settings.aws.log_group
    if not group:
        raise UsageError("aws.log_group is not set, so this cluster sends no logs", "to read another log group, add --log-group")
    return settings.aws._replace(region=options.region or settings.aws.region), group


def _should_show_event(query: LogQuery, event: StoredLogEvent) -> bool:
    """Whether the query shows this event.

    By default, decisions and problems are shown; with --all, everything except the metrics. If the operator named a unit, all of
    the unit's events are shown, except the routine lines of a boot.
    """
    instance, unit = _parse_instance_and_unit(event)
    if not instance.startswith(query.instance):
        return False
    routine = (
        not RELEVANT_BOOT_LINE_PATTERN.search(event.message)
        if unit.startswith("cloud-")
        else ROUTINE_SERVER_LINE_PATTERN.match(event.message)
    )
    if query.unit:
        is_named_unit = unit == query.unit or (query.unit, unit) == (BOOT_UNIT, OLDER_BOOT_UNIT)
        return is_named_unit and not (query.wants_boot_summary and routine)
    return unit != METRICS_STREAM and (query.all or not routine)


def _drop_election_warnings(events: Iterable[StoredLogEvent]) -> Iterator[StoredLogEvent]:
    """Drop each warning that is routine in an election, and the exception that belongs to the warning."""
    after_routine = set[str]()  # streams whose last warning was routine
    held_warnings: dict[str, StoredLogEvent] = {}  # by stream: a warning that is shown or dropped by the cause in its next line
    for event in events:
        warning = held_warnings.pop(event.stream, None)
        refused = warning is not None and event.message.startswith(PEER_NOT_LISTENING_EXCEPTIONS)
        if warning and not refused:
            yield warning
        if refused or ELECTION_WARNING_PATTERN.match(event.message):
            after_routine.add(event.stream)
        elif not JAVA_EXCEPTION_PATTERN.match(event.message):
            after_routine.discard(event.stream)
        if CANNOT_OPEN_CHANNEL_PATTERN.match(event.message):
            held_warnings[event.stream] = event
        elif event.stream not in after_routine:
            yield event
    yield from held_warnings.values()


def _parse_instance_and_unit(event: StoredLogEvent) -> tuple[str, str]:
    instance, _, unit = event.stream.partition("/")
    return instance, REQUEST if unit.startswith(REQUEST) else unit
