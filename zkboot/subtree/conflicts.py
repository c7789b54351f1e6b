"""The znodes that an undo leaves to a later writer, and the command that takes back that writer's changes too."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from zkboot.history.printed_commands import format_restore_command
from zkboot.history.session_runs import find_common_top
from zkboot.history.session_selection import SessionSelection, select_sessions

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
    wider = select_sessions(sessions)._replace(until_zxid=until_zxid, patterns=selection.patterns)
    return f"{format_restore_command(top, min(conflict.first_zxid for conflict in known), wider)} --delete-newer"
