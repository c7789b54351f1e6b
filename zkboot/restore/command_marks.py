"""The marks by which the stream shows that a session is that of `zkboot restore --path` or of `zkboot delete`.

Before its first write, the session creates and deletes a child of zkboot's znode in one transaction. Only the super user may.
"""

from contextlib import suppress

from zkboot.errors import StaleState
from zkboot.restore import live_subtree
from zkboot.restore.subtree_diff import THROWAWAY_CHILD, CounterIncrement
from zkboot.zookeeper.file_formats.data_files import LogEntry
from zkboot.zookeeper.file_formats.transactions import decode_effect
from zkboot.zookeeper.protocol.client_session import IDENTITY_ZNODE, Session

# The marker of an unfinished deletion begins like the mark. It is all that `zkboot delete` has written before 0.20.0.
MARK_BY_COMMAND = {"restore": f"{IDENTITY_ZNODE}/restoring", "delete": f"{IDENTITY_ZNODE}/deleting"}
MARK_BYTE_PATTERNS = tuple(mark.encode() for mark in MARK_BY_COMMAND.values())


def write_mark(session: Session, command: str) -> None:
    with suppress(StaleState):  # an operator has deleted a copied /zkboot
        live_subtree.commit_transaction(session, [CounterIncrement(MARK_BY_COMMAND[command], THROWAWAY_CHILD, None)])


def find_marked_command(record: LogEntry) -> str | None:
    """Return the command whose mark a transaction writes; None if it writes no mark. Raises DamagedData."""
    for command, pattern in zip(MARK_BY_COMMAND, MARK_BYTE_PATTERNS, strict=True):
        if pattern in record.payload:
            changes = decode_effect(record, "the stream").changes
            if any(change.is_create and change.path.startswith(MARK_BY_COMMAND[command]) for change in changes):
                return command
    return None
