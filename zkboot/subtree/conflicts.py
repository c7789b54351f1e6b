"""The znodes that an undo leaves to a later writer, and the command that takes back that writer's changes too."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from zkboot.history.printed_commands import format_restore_command
from zkboot.history.session_runs import MAX_PAUSE_SECONDS, find_common_top
from zkboot.history.session_selection import SessionSelection, select_sessions
from zkboot.zookeeper.file_formats.transactions import TransactionHeader

MAX_SESSIONS_IN_COMMAND = 50  # a job with a new session for each run can have thousands


class Conflict(NamedTuple):
    """A znode that stays as it is, because somebody else has written it after the selected sessions."""

    path: str
    later_change: str  # such as "deleted"
    # None stands for a writer that the stream does not have yet, and 0 for the server itself.
    later_sessions: tuple[int | None, ...] = (None,)
    sessions: tuple[int, ...] = ()  # the selected sessions whose changes are not taken back
    first_zxid: int = 0  # the first of these changes
    until_zxid: int = 0  # where the later sessions' rows end; 0 if no undo can take their changes back
    patterns: tuple[str, ...] = ()  # those of `--only` that match these changes; a command with any other would be refused


class RowEnds:
    """The end of the row in which a session has last overtaken a selected change. A row ends at its first long pause."""

    def __init__(self) -> None:
        self._last_by_session: dict[int, TransactionHeader] = {}

    def note_overtaking(self, header: TransactionHeader) -> None:
        self._last_by_session[header.session] = header

    def note_change(self, header: TransactionHeader) -> None:
        if (last := self._last_by_session.get(header.session)) and header.time_ms - last.time_ms <= 1000 * MAX_PAUSE_SECONDS:
            self._last_by_session[header.session] = header

    def find_last_zxid(self, sessions: Iterable[int | None]) -> int:
        """Return 0 if no row of these sessions is known."""
        known = self._last_by_session
        return max((known[session].zxid for session in sessions if session and session in known), default=0)


def describe_later_writers(conflicts: Iterable[Conflict]) -> str:
    sessions = {session for conflict in conflicts for session in conflict.later_sessions}
    writers = [select_sessions(filter(None, sessions)).describe()] if any(sessions) else []
    writers += ["the server"] * (0 in sessions) + ["a client that the stream does not show yet"] * (None in sessions)
    return " and ".join(writers)


def format_wider_undo(conflicts: Sequence[Conflict], selection: SessionSelection) -> str:
    """Return the command that takes back the later sessions' changes too, in the smallest subtree; "" if there is none."""
    known = [conflict for conflict in conflicts if conflict.until_zxid]
    sessions = {session for conflict in known for session in (*conflict.sessions, *conflict.later_sessions) if session}
    if not 0 < len(sessions) <= MAX_SESSIONS_IN_COMMAND:
        return ""
    until_zxid = max(conflict.until_zxid for conflict in known)
    top = find_common_top(conflict.path for conflict in known)
    patterns = tuple(pattern for pattern in selection.patterns if any(pattern in conflict.patterns for conflict in known))
    wider = select_sessions(sessions)._replace(until_zxid=until_zxid, patterns=patterns)
    return f"{format_restore_command(top, min(conflict.first_zxid for conflict in known), wider)} --delete-newer"
