"""Notes, while the stream is read, when sessions were opened and when they ended, and which of them are zkboot's own commands."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from zkboot.history import command_marks
from zkboot.history.znode_events import ZnodeEvent
from zkboot.zookeeper.file_formats.data_files import CLOSE_SESSION, CREATE_SESSION
from zkboot.zookeeper.file_formats.log_blocks import LogBlock


class SessionLife(NamedTuple):
    """The times are in seconds since 1970, and None if what was read does not have them. A local session has neither."""

    opened_at: float | None = None
    ended_at: float | None = None
    open_before: float | None = None  # without `opened_at`: a time at which the session is known to have been open


class SessionLives:
    """A busy ensemble has millions of sessions. So a session is forgotten at its end, unless it has written a listed znode.

    The stream may be read a second time, for further znodes. The backup is read only once, so its open sessions are kept too.
    """

    def __init__(self) -> None:
        self.commands: dict[int, str] = {}
        self.read_until = 0.0  # the time of the last transaction that was read
        self._kept_sessions: set[int | None] = set()
        self._opened_at: dict[int, float] = {}
        self._ended_at: dict[int, float] = {}
        self._first_read_at: float | None = None
        self._older_sessions: set[int] = set()

    def watch_backup(self, blocks: Iterable[LogBlock]) -> Iterator[LogBlock]:
        for block in blocks:
            self.note_beginnings(block)
            self.note_ends(block, ())
            yield block

    def note_end_of_backup(self, snapshot_sessions: set[int]) -> None:
        self._older_sessions = snapshot_sessions
        self._kept_sessions.update(self._opened_at)

    def note_beginnings(self, block: LogBlock) -> None:
        if block.transaction_count:
            self._first_read_at = self._first_read_at or block.timestamp_at(0)
            self.read_until = block.timestamp_at(block.transaction_count - 1)
        self._opened_at.update(block.find_session_times(CREATE_SESSION))
        self.commands.update(command_marks.find_marked_sessions(block))

    def note_ends(self, block: LogBlock, listed_events: Iterable[ZnodeEvent]) -> None:
        self._kept_sessions.update(event.session for event in listed_events)
        for session, ended_at in block.find_session_times(CLOSE_SESSION):
            if session in self._kept_sessions:
                self._ended_at[session] = ended_at
            else:
                self._opened_at.pop(session, None)

    def get_life(self, session: int) -> SessionLife:
        open_before = self._first_read_at if session in self._older_sessions else None
        return SessionLife(self._opened_at.get(session), self._ended_at.get(session), open_before)
