"""The marks by which the stream shows that a session is that of `zkboot restore --path` or of `zkboot delete`.

Before its first write, the session creates and deletes a child of zkboot's znode in one transaction. Only the super user may.
"""

from collections.abc import Iterator

from zkboot.zookeeper.file_formats.log_blocks import LogBlock
from zkboot.zookeeper.file_formats.transactions import decode_effect, decode_header
from zkboot.zookeeper.protocol.client_session import IDENTITY_ZNODE

# The marker of an unfinished deletion begins like the mark. It is all that `zkboot delete` has written before 0.20.0.
MARK_BY_COMMAND = {"restore": f"{IDENTITY_ZNODE}/restoring", "delete": f"{IDENTITY_ZNODE}/deleting"}


def find_marked_sessions(block: LogBlock) -> Iterator[tuple[int, str]]:
    """Yield each session that writes a mark in this block, with its command. Raises DamagedData."""
    for record in block.find_records_containing([f"{IDENTITY_ZNODE}/".encode()]):
        created = [change.path for change in decode_effect(record, "the stream").changes if change.is_create]
        for command, mark in MARK_BY_COMMAND.items():
            if any(path.startswith(mark) for path in created):
                yield decode_header(record).session, command
