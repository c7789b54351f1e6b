"""`zkboot logs`: the search in the logs of all instances of an ensemble, merged in the order of time."""

import argparse
import json
import re
import sys
import time
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from zkboot.aws.cloudwatch_logs import LogGroup, StoredLogEvent
from zkboot.cli.shared import expect_node
from zkboot.errors import UnknownFact, UsageError
from zkboot.monitoring.logs.journal import METRICS_STREAM
from zkboot.remote import discovery
from zkboot.remote.progress import UNIT as REQUEST
from zkboot.restore import time_parser
from zkboot.settings.keys import Aws
from zkboot.settings.loading import load_settings
from zkboot.text import escape_unprintable, format_time_with_ms

# Lines that show neither a decision nor a problem: ZooKeeper's lines below WARN, and the frames of a stack trace.
ASIDE = re.compile(r"\S+ \S+ \[myid:\S*\] (TRACE|DEBUG|INFO) |\s+(at |\.\.\. \d+ more)")
# ZooKeeper warns of much that happens at every election, first start and change of members.
OF_ELECTIONS = re.compile(
    r"\S+ \S+ \[myid:\S*\] (WARN|ERROR) +\[.*?\] (Connection broken for id|Interrupting SendWorker|Send worker leaving thread"
    r"|Interrupted while waiting for message on queue|Exception when using channel|Restarting Leader Election"
    r"|Exception while submitting quorum connection request|PeerState set to LOOKING|Got zxid 0x\w+ expected 0x1$"
    r"|Clobbering already-set|\*+ GOODBYE|Peer type from servers list|Unable to find proposals from txnlog|maxCnxns is not"
    r"|No server failure will be tolerated|Non-optimal configuration|Unexpected empty data tree)"
)
# A server that starts or changes its role drops connections for a moment. Another cause, such as a timeout, is a problem.
NO_CHANNEL = re.compile(r"\S+ \S+ \[myid:\S*\] WARN +\[.*?\] Cannot open (secure )?channel to ")
NOT_LISTENING = ("java.net.ConnectException: Connection refused", "java.net.SocketException: Connection reset")
CAUSE = re.compile(r"(Caused by: )?([a-z]\w*\.)+[\w$]*(Exception|Error)\b")  # the line after a warning
OWN_TIME = re.compile(r"^[-\d]{10}(T[:\d]{8}Z| [:\d]{8},\d{3}( \[myid:\S*\])?) ")
# Of cloud-init's units only these lines matter: zkboot's own, its problems with the settings, and what sounds like trouble.
OF_THE_BOOT = re.compile(r"^[-\d]+T[:\d]+Z |zkboot[:.]|warn|error|critical|fail|traceback|cannot|not found|denied|killed", re.I)
BOOT = "cloud-init-main"  # the unit that runs the user data on Debian 13
FORMER_BOOT = "cloud-final"  # the same unit on older base images
AGAIN = 2.0  # with --follow: the time between two requests for new events
LATE = 300_000  # with --follow: an event that arrives this late is still shown


class Asked(NamedTuple):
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
    def boots(self) -> bool:
        """Whether the operator wants the log of each boot, without cloud-init's routine lines."""
        return self.unit in (BOOT, FORMER_BOOT) and not self.all


def of_options(options: argparse.Namespace) -> Asked:
    """Build the query from the options of the command line. Raises UsageError, SettingsError."""
    if options.follow and options.until:
        raise UsageError("--follow has no end:", "leave out --until")
    now = time.time()
    since = instant_of(options.since, now)
    until = instant_of(options.until, now) if options.until else None
    if until is not None and until <= since:
        raise UsageError(f"--until {options.until} is not after --since {options.since}:", "name an earlier --since")
    aws, group = _where(options)
    return Asked(
        aws=aws,
        group=group,
        since=since,
        until=until,
        unit=(options.unit or "").removesuffix(".service"),
        instance=options.instance or "",
        follow=options.follow,
        all=options.all,
    )


def instant_of(text: str, now: float) -> int:
    """Return the time that the operator typed, in milliseconds since 1970, and never negative. Raises UsageError."""
    return max(round(time_parser.parse_time(text, now) * 1000), 0)


def tell(asked: Asked) -> Iterator[StoredLogEvent]:
    """Return the matching events in the order of time. With --follow, a late event is shown when it arrives."""
    return _read(asked) if asked.all or asked.unit else _without_elections(_read(asked))


def _read(asked: Asked) -> Iterator[StoredLogEvent]:
    """Yield each wanted event once.

    A failed request does not end --follow, unless it is the first request: then the query itself may be wrong. Expired
    credentials end --follow too.
    """
    group = LogGroup(asked.aws, asked.group)
    since = asked.since
    seen = dict[str, int]()
    begun = False
    failure = ""
    while True:
        try:
            for told in group.read_events(since, asked.until, asked.instance):
                if told.id not in seen and _wanted(asked, told):
                    yield told
                if asked.follow:
                    seen[told.id] = told.timestamp_ms
            begun = True
            failure = ""
        except UnknownFact as error:
            if not begun or error.is_permanent:
                raise
            if str(error) != failure:
                print(f"zkboot: {error}", file=sys.stderr)
            failure = str(error)
        if not asked.follow:
            return
        time.sleep(AGAIN)
        # The clock of an instance may be ahead, or the clock of this machine.
        newest = min(max(seen.values(), default=0), int(time.time() * 1000))
        since = max(asked.since, newest - LATE)
        seen = {key: at for key, at in seen.items() if at >= since}


def lines(asked: Asked, in_json: bool) -> Iterator[str]:
    if asked.boots and not (asked.follow or in_json):
        return _by_instance(tell(asked))
    return map(as_json if in_json else as_text, tell(asked))


def _by_instance(events: Iterable[StoredLogEvent]) -> Iterator[str]:
    """Yield each instance's lines below the instance's id. The lines are indented, so that no line can pass for an id."""
    boots: dict[str, list[str]] = {}
    for told in events:
        boots.setdefault(_parts(told)[0], []).extend(told.message.rstrip("\n").split("\n"))
    for instance, boot in boots.items():
        yield from (escape_unprintable(line, "\t") for line in (f"{instance}:", *(f"  {line}" for line in boot)))


def as_text(told: StoredLogEvent) -> str:
    """Format an event with its time, instance and unit in front of each line.

    Clients wrote parts of the message. With the prefix, no line can pass for a line of another instance.
    """
    instance, unit = _parts(told)
    lines = OWN_TIME.sub("", told.message.removeprefix(f"{unit}: ")).rstrip("\n").split("\n")
    return "\n".join(
        escape_unprintable(f"{format_time_with_ms(told.timestamp_ms / 1000)} {instance} {unit}: {line}", "\t") for line in lines
    )


def as_json(told: StoredLogEvent) -> str:
    instance, unit = _parts(told)
    return json.dumps(
        {"time": format_time_with_ms(told.timestamp_ms / 1000), "instance": instance, "unit": unit, "message": told.message}
    )


def _where(options: argparse.Namespace) -> tuple[Aws, str]:
    """Return the AWS settings and the log group's name.

    On a node they come from the settings, elsewhere from the command line and the environment.
    """
    if options.cluster is not None:
        return discovery.access(options.region, options.cluster), options.log_group or f"/zkboot/{options.cluster}"
    expect_node(options)
    settings = load_settings(options.config, options.set)
    group = options.log_group or settings.aws.log_group
    if not group:
        raise UsageError("aws.log_group is not set, so this cluster sends no logs", "to read another log group, add --log-group")
    return settings.aws._replace(region=options.region or settings.aws.region), group


def _wanted(asked: Asked, told: StoredLogEvent) -> bool:
    """Whether the query shows this event.

    By default, decisions and problems are shown; with --all, everything except the metrics. If the operator named a unit, all of
    the unit's events are shown, except the routine lines of a boot.
    """
    instance, unit = _parts(told)
    if not instance.startswith(asked.instance):
        return False
    routine = not OF_THE_BOOT.search(told.message) if unit.startswith("cloud-") else ASIDE.match(told.message)
    if asked.unit:
        is_named_unit = unit == asked.unit or (asked.unit, unit) == (BOOT, FORMER_BOOT)
        return is_named_unit and not (asked.boots and routine)
    return unit != METRICS_STREAM and (asked.all or not routine)


def _without_elections(events: Iterable[StoredLogEvent]) -> Iterator[StoredLogEvent]:
    """Drop each warning that is routine in an election, and the exception that belongs to the warning."""
    after_routine = set[str]()  # streams whose last warning was routine
    held: dict[str, StoredLogEvent] = {}  # by stream: a warning that is shown or dropped by the cause in its next line
    for told in events:
        warning = held.pop(told.stream, None)
        refused = warning is not None and told.message.startswith(NOT_LISTENING)
        if warning and not refused:
            yield warning
        if refused or OF_ELECTIONS.match(told.message):
            after_routine.add(told.stream)
        elif not CAUSE.match(told.message):
            after_routine.discard(told.stream)
        if NO_CHANNEL.match(told.message):
            held[told.stream] = told
        elif told.stream not in after_routine:
            yield told
    yield from held.values()


def _parts(told: StoredLogEvent) -> tuple[str, str]:
    instance, _, unit = told.stream.partition("/")
    return instance, REQUEST if unit.startswith(REQUEST) else unit
