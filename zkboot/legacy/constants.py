"""Constants and functions of earlier versions that zkboot itself no longer uses."""

import re
from collections import namedtuple
from collections.abc import Iterable, Iterator
from keyword import iskeyword

from zkboot.backup.restore_source import parse_restore_source
from zkboot.restore import live_subtree, subtree_diff
from zkboot.restore.restore_point_parser import parse_restore_point
from zkboot.settings.server_properties import UNSAFE_PROPERTIES
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.data_files import LogEntry
from zkboot.zookeeper.protocol import four_letter_words
from zkboot.zookeeper.protocol.client_session import Session

LATER = ("pause", "resume")  # commands that version 0.1.0 did not have yet
RECOVERY, SERVER = "zkboot-recover", "zookeeper"
COMPRESSION = "snapshot.compression.method"
VERIFIED = ("", "gz")
SECRET = ("password", "passwd")
WRITTEN_PREFIXES = ("server.", "group.", "weight.")
UNBEARABLE = {name: refusal.why for name, refusal in UNSAFE_PROPERTIES.items()}
ZXID = re.compile(r"0x[0-9a-f]{1,16}")
RECORDED = ("reseed", "restore", "create")
JSON_KEYS = {"taken": "terminating", "held": "condition_ages", "noted": "conditions"}
COUNTED = MANY = 1000
PIECE = 1 << 20
Piece = namedtuple("Piece", "data transactions")
Help = namedtuple("Help", "what more example")


def refused(endpoints: Iterable[four_letter_words.Endpoint], timeout: float) -> dict[four_letter_words.Endpoint, int]:
    """How many connections each server has refused because it had too many. Servers that refused none are left out."""
    answers = four_letter_words.send_word(b"mntr", endpoints, timeout)
    counts = {
        at: four_letter_words.metric_value(
            four_letter_words.parse_mntr(text or ""), four_letter_words.REJECTED_CONNECTIONS_METRIC
        )
        for at, text in answers.items()
    }
    return {endpoint: int(count) for endpoint, count in counts.items() if count}


def split(source: str) -> tuple[str, str]:
    """The prefix and the name of the backup that a restore takes."""
    found = parse_restore_source(source)
    return found.prefix, found.backup_name


def instant_of(text: str | None) -> float | None:
    """The typed time in seconds since 1970. Raises UsageError."""
    return parse_restore_point(text).timestamp


def function_of(command: str) -> str:
    return f"{command}_" if iskeyword(command) else command


def left(done: int, total: int) -> str:
    return f"{done} of {total} znodes are written. Run the command again: it goes on from there"


def count_on(session: Session, path: str, more: int) -> None:
    for part in subtree_diff.batch_into_transactions(
        subtree_diff.generate_counter_increments([subtree_diff.CounterAdvance(path, more, 0)], "zkboot-counts"), 1 << 19
    ):
        live_subtree.commit_transaction(session, part)


def as_log(records: Iterable[LogEntry]) -> Iterator[Piece]:
    yield Piece(data_files.LOG_MAGIC_AND_VERSION + bytes(8), 0)
    yield from (Piece(data_files.encode_record(record.payload), 1) for record in records)
