"""Recognises digest mismatches that are caused only by different charsets.

ZooKeeper's digest hashes each path in its JVM's default charset. On Java 17 and older that is the charset of the locale. So two
servers with the same tree have different digests if their charsets differ, and a znode's name has non-ASCII characters.
"""

import struct
import zlib
from collections.abc import Iterator, Mapping
from contextlib import suppress
from encodings.aliases import aliases

from zkboot.errors import Damaged
from zkboot.zookeeper import formats, txnlog
from zkboot.zookeeper.transactions import effect_of
from zkboot.zookeeper.znodes import Subtree, Znode

STAT = struct.Struct(">qqqqqiiiq")  # a znode's stat, as `DigestCalculator` hashes it


class _BeyondAscii(Subtree):
    def __init__(self) -> None:
        super().__init__("/")

    def _holds(self, path: str) -> bool:
        return not path.isascii() and not path.startswith("/zookeeper/")


def beyond_ascii(data_dir: str, log_dir: str, before: int, until: int | None = None) -> Mapping[str, Znode]:
    """Return the znodes whose digest depends on the charset. Raises OSError.

    They are read from the newest snapshot up to `max_snapshot_zxid`, and from the logs after that snapshot. The logs are read to
    their end, or to the transaction with the digest `stop_at_digest`.
    """
    tree = _BeyondAscii()
    snapshots = [one for one in formats.named(f"{data_dir}/version-2", formats.SNAPSHOT) if one.zxid <= before]
    with suppress(Damaged, StopIteration):
        begin, path = next(one for one in reversed(snapshots) if formats.is_sealed(one.path))
        with open(path, "rb") as plain, formats.unpacked(plain, path) as file:
            tree.load(file, path)
        for record, log in _records(log_dir, begin):
            tree.follow(record, log)
            digest = effect_of(record, log).digest
            if digest and digest.value == until:
                break
    return tree.znodes


def explain(difference: int, znodes: Mapping[str, Znode]) -> bool:
    """Whether there are two charsets in which the digests of these znodes differ by exactly `difference`."""
    sums = set()
    for charset in set(aliases.values()):
        with suppress(LookupError):  # Python also has codecs that are no charsets
            sums.add(sum(_digest(path.encode(charset, "replace"), znode) for path, znode in znodes.items()))
    return any(one + difference in sums for one in sums)


def _records(log_dir: str, after: int) -> Iterator[tuple[formats.Record, str]]:
    logs = formats.named(f"{log_dir}/version-2", formats.LOG)
    first = max((log.zxid for log in logs if log.zxid <= after), default=0)
    for path in (log.path for log in logs if log.zxid >= first):
        yield from ((record, path) for record in txnlog.read_log(path, formats.LONGEST) if record.zxid > after)


def _digest(path: bytes, znode: Znode) -> int:
    stat = znode.stat
    encoded_stat = STAT.pack(
        stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime, stat.version, stat.created, stat.aversion, stat.owner
    )
    return zlib.crc32(path + znode.data + encoded_stat)
