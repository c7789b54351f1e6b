"""Keeps the times on a command line at the moments that the operator means.

A relative time moves on. By the time a restore is typed again, '10m ago' may lie after the damage. So a command first replaces
each relative time by its moment, and a restore that has not done its work names what to write instead.
"""

import re
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from contextlib import suppress

from zkboot.errors import EXIT_DONE, EndedBySignal, UsageError, ZkbootError
from zkboot.history import time_parser
from zkboot.loop import cycle_log
from zkboot.text import SECONDS_PER_UNIT, format_time_with_ms, quote_for_shell

# The flags that select data, by the name of their option. Messages repeat their values, in commands to be typed later.
FIXED_FLAGS = {"before": "--before", "as_of": "--as-of"}
TIME_OPTIONS = (*FIXED_FLAGS, "at", "since", "until")
# A hexadecimal zxid, a time ago in small letters, and a day or a time as zkboot prints it.
OBVIOUS_PATTERN = re.compile(r"0x\w+|[0-9]+ ?[a-z]+( ago)?|[0-9]{4}-[0-9]{2}-[0-9]{2}([T ][0-9]{2}:[0-9]{2}.*)?")
BACKUP_NAME_PATTERN = re.compile(r"[0-9]{8}T[0-9]{6}Z")  # after --at, this may mean that backup, and not its time


def check_times(options: Namespace) -> None:
    """Raise UsageError for a restore point that cannot be read. Say how a time or a zxid is read, unless that is obvious.

    The check runs on the operator's machine, because a member does not know that machine's zone, and may have an older parser.
    """
    if getattr(options, "before", None) is not None:
        time_parser.parse_time_or_zxid(options.before)
    if getattr(options, "as_of", None) is not None:
        time_parser.parse_time(options.as_of)
    for name in TIME_OPTIONS:
        text = getattr(options, name, None) or ""
        if (name == "at" and BACKUP_NAME_PATTERN.fullmatch(text)) or (name, options.command) == ("until", "restore"):
            continue
        with suppress(UsageError):  # the command itself refuses the other flags' values
            if reading := _describe_reading(text):
                _print_note(options, reading)


def _describe_reading(text: str) -> str:
    zxid, timestamp = time_parser.parse_time_or_zxid(text)
    moment = max(timestamp or 0, 0)
    reading = f"{text!r} is read as {format_time_with_ms(moment) if zxid is None else f'the zxid {zxid:#x}'}"
    if time_parser.lacks_zone(text) and (advice := _advise_local_offset(moment)):
        return f"{reading}, because a time without a zone is read as UTC; if you mean this machine's time, {advice}"
    return "" if OBVIOUS_PATTERN.fullmatch(text) else reading


def _advise_local_offset(clock_reading: float) -> str:
    """Return which offset makes a time, which was read as UTC, mean this machine's time; "" if it needs none."""
    earlier, later = (time.localtime(clock_reading + days * SECONDS_PER_UNIT["d"]) for days in (-1, 1))
    fitting = {
        time.strftime("%z", zone)
        for zone in (earlier, later)
        if time.localtime(clock_reading - zone.tm_gmtoff).tm_gmtoff == zone.tm_gmtoff
    }
    if len(fitting) == 1:
        return "" if fitting == {"+0000"} else f"add {fitting.pop()} after the time of day"
    problem = "that time occurs twice" if fitting else "that time does not exist"
    return (
        f"{problem}, because the clocks change: after the time of day, add {time.strftime('%z', earlier)} for a time before the"
        f" change, or {time.strftime('%z', later)} for a time after it"
    )


def fix_relative_times(options: Namespace, now: float) -> dict[str, str]:
    """Replace each relative time in `options` by its moment, and return the new values by flag."""
    fixed = {}
    for name in _find_relative_times(options):
        setattr(options, name, format_time_with_ms(max(time_parser.parse_time(getattr(options, name), now), 0)))
        fixed[FIXED_FLAGS[name]] = getattr(options, name)
    return fixed


def replace_flag_values(argv: list[str], value_by_flag: dict[str, str]) -> list[str]:
    """Return the command line with other values for these flags."""
    replaced = []
    for previous, word in zip(["", *argv], argv, strict=False):
        flag, equals, _ = word.partition("=")
        replaced.append(
            f"{flag}={value_by_flag[flag]}" if equals and flag in value_by_flag else value_by_flag.get(previous, word)
        )
    return replaced


def run_repeatably(options: Namespace, run: Callable[[], int]) -> int:
    """Run a restore. Unless it has done its work, end its last message with what replaces its relative times.

    The advice has the values that `options` has by then: the restore sets `before` to a zxid as soon as it knows its point.
    """
    typed = _find_relative_times(options)
    if not typed:
        return run()
    started_at = time.time()

    def add_advice(text: str = "") -> str:
        fix_relative_times(options, started_at)
        flags = " and ".join(
            f"{FIXED_FLAGS[name]} {getattr(options, name)} in place of {quote_for_shell(relative)}"
            for name, relative in typed.items()
        )
        advice = f"a relative time moves on, so if you run this command again, write {flags}"
        return f"{text.removesuffix('.')}. {advice[0].upper()}{advice[1:]}" if text else advice

    try:
        exit_code = run()
    except ZkbootError as error:
        error.args = (add_advice(str(error)),)
        error.next_step = add_advice(error.next_step)
        raise
    except EndedBySignal as ended:
        ended.remaining_work = add_advice(ended.remaining_work)
        raise
    # With --json, a member's error stays the last line.
    if (exit_code != EXIT_DONE or options.dry_run) and not options.json:
        _print_note(options, add_advice())
    return exit_code


def _find_relative_times(options: Namespace) -> dict[str, str]:
    return {name: text for name in FIXED_FLAGS if time_parser.is_relative(text := getattr(options, name, None) or "")}


def _print_note(options: Namespace, sentence: str) -> None:
    sys.stdout.flush()
    print(cycle_log.format_json_line(time.time(), sentence, {}) if options.json else f"zkboot: {sentence}", file=sys.stderr)


def fix_restore_point(options: Namespace, last_zxid: int) -> None:
    """Let the advice to repeat the command name the transaction that this run has found (`run_repeatably`)."""
    if options.before is not None:
        options.before = hex(last_zxid + 1)
