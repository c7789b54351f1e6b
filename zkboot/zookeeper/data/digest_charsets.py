"""Recognises digest mismatches that are caused only by different charsets.

ZooKeeper's digest hashes each path in its JVM's default charset. On Java 17 and older that is the charset of the locale. So two
servers with the same tree have different digests if their charsets differ, and a znode's name has non-ASCII characters.
"""

import struct
import zlib
from collections.abc import Iterator, Mapping
from contextlib import suppress
from encodings.aliases import aliases

from zkboot.errors import DamagedData
from zkboot.zookeeper.file_formats import data_files, txnlog
from zkboot.zookeeper.file_formats.transactions import decode_effect
from zkboot.zookeeper.file_formats.znode_tree import Subtree, Znode

DIGEST_STAT_STRUCT = struct.Struct(">qqqqqiiiq")  # a znode's stat, as `DigestCalculator` hashes it


class _NonAsciiZnodes(Subtree):
    def __init__(self) -> None:
        super().__init__("/")

    def _is_tracked(self, path: str) -> bool:
        return not path.isascii() and not path.startswith("/zookeeper/")


def load_non_ascii_znodes(
    data_dir: str, log_dir: str, max_snapshot_zxid: int, stop_at_digest: int | None = None
) -> Mapping[str, Znode]:
    """Return the znodes whose digest depends on the charset. Raises OSError.

    They are read from the newest snapshot up to `max_snapshot_zxid`, and from the logs after that snapshot. The logs are read to
    their end, or to the transaction with the digest `stop_at_digest`.
    """
    tree = _NonAsciiZnodes()
    snapshots = [
        snapshot
        for snapshot in data_files.list_data_files(f"{data_dir}/version-2", data_files.SNAPSHOT_PREFIX)
        if snapshot.zxid <= max_snapshot_zxid
    ]
    with suppress(DamagedData, StopIteration):
        snapshot_zxid, path = next(snapshot for snapshot in reversed(snapshots) if data_files.is_snapshot_finished(snapshot.path))
        with open(path, "rb") as raw_file, data_files.open_decompressed(raw_file, path) as file:
            tree.load_snapshot(file, path)
        for record, log_path in _read_records_after(log_dir, snapshot_zxid):
            tree.apply_transaction(record, log_path)
            digest = decode_effect(record, log_path).digest
            if digest and digest.value == stop_at_digest:
                break
    return tree.znodes


def can_explain_digest_difference(difference: int, znodes: Mapping[str, Znode]) -> bool:
    """Whether there are two charsets in which the digests of these znodes differ by exactly `difference`."""
    digests = set()
    for charset in set(aliases.values()):
        with suppress(LookupError):  # Python also has codecs that are no charsets
            digests.add(sum(_compute_znode_digest(path.encode(charset, "replace"), znode) for path, znode in znodes.items()))
    return any(digest + difference in digests for digest in digests)


def _read_records_after(log_dir: str, after_zxid: int) -> Iterator[tuple[data_files.LogEntry, str]]:
    logs = data_files.list_data_files(f"{log_dir}/version-2", data_files.LOG_PREFIX)
    first_log_zxid = max((log.zxid for log in logs if log.zxid <= after_zxid), default=0)
    for path in (log.path for log in logs if log.zxid >= first_log_zxid):
        yield from ((record, path) for record in txnlog.read_log(path, data_files.MAX_LENGTH_BYTES) if record.zxid > after_zxid)


def _compute_znode_digest(path: bytes, znode: Znode) -> int:
    stat = znode.stat
    encoded_stat = DIGEST_STAT_STRUCT.pack(
        stat.czxid,
        stat.mzxid,
        stat.pzxid,
        stat.ctime,
        stat.mtime,
        stat.version,
        stat.children_ever_created,
        stat.aversion,
        stat.ephemeral_owner,
    )
    return zlib.crc32(path + znode.data + encoded_stat)
