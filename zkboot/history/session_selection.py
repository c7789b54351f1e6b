"""Whose changes `restore --path` takes back: the values of `--session`, `--until` and `--only`, as typed and as printed."""

import re
from bisect import bisect_right
from collections.abc import Collection, Iterable
from fnmatch import fnmatchcase
from itertools import groupby
from typing import NamedTuple

from zkboot.errors import UsageError
from zkboot.text import quote_for_shell
from zkboot.zookeeper.file_formats.znode_tree import parse_znode_path

LAST_ZXID = (1 << 63) - 1
SERVER_ID_SHIFT = 56  # the highest byte of a session's id is the id of the server that has opened it
MAX_RANGES_NAMED = 3  # in a sentence
NUMBER_REGEX = "0x[0-9a-fA-F]{1,16}"
RANGE_PATTERN = re.compile(f"({NUMBER_REGEX})(?:-({NUMBER_REGEX}))?")
# The kinds of change have the names of the commands of `zkCli.sh`.
REQUEST_BY_ACTION = {"deleted": "delete", "changed": "set", "ACLs changed": "setAcl"}
ACTION_BY_REQUEST = {request: action for action, request in REQUEST_BY_ACTION.items()}


class SessionRange(NamedTuple):
    """The sessions from one id to another, both included. A server gives consecutive ids to its new sessions."""

    first: int
    last: int

    def __str__(self) -> str:
        return f"{self.first:#x}" if self.first == self.last else f"{self.first:#x}-{self.last:#x}"


class SessionSelection(NamedTuple):
    """The changes of some sessions up to a transaction. The `ranges` are sorted, and do not overlap."""

    ranges: tuple[SessionRange, ...]
    until_zxid: int | None = None  # None means all changes up to now
    action: str = ""  # if set, only the changes with this action of a `ZnodeEvent` count
    patterns: tuple[str, ...] = ()  # if set, only the changes of the matching znodes and their descendants count

    def find_range(self, session: int, action: str, zxid: int) -> SessionRange | None:
        """Return the range that selects this change; None if the change is not selected."""
        if self.action not in ("", action) or zxid > (self.until_zxid or LAST_ZXID):
            return None
        session = to_unsigned(session)
        index = bisect_right(self.ranges, (session, 1 << 64)) - 1
        return self.ranges[index] if index >= 0 and session <= self.ranges[index].last else None

    def format_sessions(self) -> str:
        """Return the value of `--session`."""
        return ",".join(map(str, self.ranges)) + (f":{REQUEST_BY_ACTION[self.action]}" if self.action else "")

    def matches(self, path: str) -> bool:
        """Whether the patterns admit this znode. A `*` stands for any part of one name."""
        return not self.patterns or any(
            pattern.count("/") <= path.count("/") and all(map(fnmatchcase, path.split("/"), pattern.rstrip("/").split("/")))
            for pattern in self.patterns
        )

    def format_flags(self) -> str:
        until = f" --until {self.until_zxid:#x}" if self.until_zxid else ""
        only = "".join(f" --only {quote_for_shell(pattern)}" for pattern in self.patterns)
        return f"--session {self.format_sessions()}{until}{only}"

    def describe(self) -> str:
        is_one = len(self.ranges) == 1 and self.ranges[0].first == self.ranges[0].last
        named = self._replace(ranges=self.ranges[:MAX_RANGES_NAMED]).format_sessions()
        more = f" and {len(self.ranges) - MAX_RANGES_NAMED:,} more" if len(self.ranges) > MAX_RANGES_NAMED else ""
        return f"{'session' if is_one else 'the sessions'} {named}{more}"


def to_unsigned(session: int) -> int:
    """Return a session's id as ZooKeeper prints it. The logs and kazoo have signed ids."""
    return session % (1 << 64)


def format_session_id(session: int) -> str:
    return f"{to_unsigned(session):#x}"


def select_session(session: int, until_zxid: int | None = None) -> SessionSelection:
    return select_sessions([session])._replace(until_zxid=until_zxid)


def select_sessions(sessions: Iterable[int]) -> SessionSelection:
    return SessionSelection(tuple(SessionRange(session, session) for session in sorted(set(map(to_unsigned, sessions)))))


def join_into_ranges(sessions: Collection[int], other_sessions: Iterable[int]) -> tuple[SessionRange, ...]:
    """Return few ranges that have all `sessions`, and none of the `other_sessions`. No range has the ids of two servers."""
    wanted = set(map(to_unsigned, sessions))
    ordered = sorted(wanted.union(map(to_unsigned, other_sessions)))
    runs = groupby(ordered, lambda session: (session in wanted, session >> SERVER_ID_SHIFT))
    wanted_runs = (list(run) for (is_wanted, _), run in runs if is_wanted)
    return tuple(SessionRange(run[0], run[-1]) for run in wanted_runs)


def parse_selection(session_values: Iterable[str], until: str | None, patterns: Iterable[str] = ()) -> SessionSelection:
    """Parse the values of `--session`, `--until` and `--only`. Raises UsageError."""
    ranges: list[SessionRange] = []
    actions = set()
    for value in session_values:
        listed, colon, request = value.partition(":")
        if colon and request not in ACTION_BY_REQUEST:
            raise UsageError(f"--session {value!r} names no kind of change:", "end it with :delete, :set or :setAcl")
        actions.add(ACTION_BY_REQUEST.get(request, ""))
        ranges += map(_parse_range, listed.split(","))
    if len(actions) > 1:
        raise UsageError("the values of --session name different kinds of change:", "run one command for each kind")
    if until is not None and not (re.fullmatch(NUMBER_REGEX, until) and 0 < int(until, 16) <= LAST_ZXID):
        raise UsageError(f"--until {until!r} is no zxid:", "write it as `zkboot history` prints it, such as 0x500000a33")
    until_zxid = int(until, 16) if until else None
    return SessionSelection(_merge_overlaps(ranges), until_zxid, actions.pop(), tuple(map(parse_znode_path, patterns)))


def _parse_range(text: str) -> SessionRange:
    if match := RANGE_PATTERN.fullmatch(text.strip()):
        first, last = int(match[1], 16), int(match[2] or match[1], 16)
        if first >> SERVER_ID_SHIFT != last >> SERVER_ID_SHIFT:
            raise UsageError(
                f"--session {text!r} has the ids of two servers, so it would select the sessions of other clients too:",
                f"separate the ids by commas, as in {first:#x},{last:#x}. A range needs two ids that differ only in their last 14"
                " digits, because the digits before these are the id of the server",
            )
        if 0 < first <= last:
            return SessionRange(first, last)
    raise UsageError(
        f"--session {text!r} is no id of a session, and no range of ids:",
        "write it as `zkboot history` prints it, such as 0x100002b3c4d0007",
    )


def _merge_overlaps(ranges: Iterable[SessionRange]) -> tuple[SessionRange, ...]:
    merged: list[SessionRange] = []
    for one in sorted(ranges):
        if merged and one.first <= merged[-1].last:
            merged[-1] = SessionRange(merged[-1].first, max(merged[-1].last, one.last))
        else:
            merged.append(one)
    return tuple(merged)
