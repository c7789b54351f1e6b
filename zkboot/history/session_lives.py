"""Notes, while the stream is read, when sessions were opened and when they ended, and which of them are zkboot's own commands."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from zkboot.history import command_marks
from zkboot.zookeeper.file_formats.data_files import CLOSE_SESSION, CREATE_SESSION
from zkboot.zookeeper.file_formats.log_blocks import LogBlock


class SessionLife(NamedTuple):
    """The times are in seconds since 1970, and None if what was read does not have them. A local session has neither."""

    opened_at: float | None = None
    ended_at: float | None = None
    open_before: float | None = None  # without `opened_at`: a time at which the session is known to have been open


class SessionLives:
    """A busy ensemble has millions of sessions. So a session is forgotten at its end, unless it is one of the `writers`."""

    def __init__(self) -> None:
        self.writers: set[int | None] = set()
        self.commands: dict[int, str] = {}
        self.read_until = 0.0  # the time of the last transaction that was read
        self._opened_at: dict[int, float] = {}
        self._ended_at: dict[int, float] = {}
        self._first_read_at: float | None = None
        self._older_sessions: set[int] = set()

    def add_older_sessions(self, sessions: set[int]) -> None:
        """Note the sessions that were open before the first transaction that is read."""
        self._older_sessions = sessions

    def watch(self, blocks: Iterable[LogBlock]) -> Iterator[LogBlock]:
        """Yield the blocks. The caller adds a block's `writers` before it asks for the next block."""
        for block in blocks:
            self._note_beginnings(block)
            yield block
            self._note_ends(block)

    def _note_beginnings(self, block: LogBlock) -> None:
        if block.transaction_count:
            self._first_read_at = self._first_read_at or block.timestamp_at(0)
            self.read_until = block.timestamp_at(block.transaction_count - 1)
        self._opened_at.update(block.find_session_times(CREATE_SESSION))
        self.commands.update(command_marks.find_marked_sessions(block))

    def _note_ends(self, block: LogBlock) -> None:
        for session, ended_at in block.find_session_times(CLOSE_SESSION):
            if session in self.writers:
                self._ended_at[session] = ended_at
            else:
                self._opened_at.pop(session, None)

    def get_life(self, session: int) -> SessionLife:
        open_before = self._first_read_at if session in self._older_sessions else None
        return SessionLife(self._opened_at.get(session), self._ended_at.get(session), open_before)
