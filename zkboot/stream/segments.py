"""The format of the stream (version 1): a segment is a gzipped transaction log of ZooKeeper.

A segment's key is `<prefix><cluster id>/<generation>/<after>-<last>-<server id>.gz`. The segment holds the committed transactions
that follow the zxid `after`, up to `last`. So a listing alone shows how far the stream reaches, and which transactions it lacks.

All voters upload the same transactions, so segments of different servers overlap. A segment with `after` equal to `last` is an
empty heartbeat: it says that nothing was written until then. Later, zkboot merges small segments, under the server id 0.

A member that shuts down uploads its log tail in segments whose keys end with `.gz.rest`. A log tail may hold proposals that were
never committed. So it counts only up to a transaction that is known from elsewhere, and never says where the stream ends.
"""

import gzip
import io
import re
import zlib
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import islice
from typing import Any, NamedTuple

from isal import igzip, isal_zlib

from zkboot.errors import Damaged
from zkboot.model import ClusterIdentity
from zkboot.zookeeper.file_formats import data_files, log_blocks
from zkboot.zookeeper.file_formats.data_files import LogEntry

NAME = re.compile(r"(?P<generation>[0-9]{8})/(?P<after>[0-9a-f]{16})-(?P<last>[0-9a-f]{16})-(?P<server>[0-9]+)\.gz")
REST = ".rest"
MERGED = 0  # the server id of a segment that was made from several others
MOST = 20_000  # so a listing for a certain zxid can begin this far before that zxid
FAST = 1  # higher levels of zlib cost the server's CPU, and save little
NOT_GZIP: tuple[Any, ...] = (EOFError, gzip.BadGzipFile, isal_zlib.error)
PIECE = 1 << 20
MTIME = slice(4, 8)  # in the header of gzip (RFC 1952)
LARGEST = data_files.MAX_LENGTH_BYTES + (16 << 20)  # room for the longest record, and for other records before it
GZIP = 31  # zlib's `wbits` for the format of gzip


class Segment(NamedTuple):
    """A segment's place in the stream, as its key in a listing shows it."""

    generation: int
    after: int
    last: int
    server_id: int
    key: str
    written: float  # seconds since 1970, by the store's clock


def still_at(found: Iterable[Segment], last: int) -> float | None:
    """Return when a server last uploaded a segment that ends with `last_zxid`, in seconds since 1970; None if no server did.

    A merged segment does not count, because its transactions were uploaded long before it was written.
    """
    return max((segment.written for segment in found if segment.last == last and segment.server_id != MERGED), default=None)


def key_of(prefix: str, ensemble: ClusterIdentity, after: int, last: int, server_id: int) -> str:
    """Return the key of a segment. `prefix` is the prefix of the cluster's stream, such as `streams/orders/`."""
    return f"{prefix}{ensemble.cluster_id}/{ensemble.generation:08}/{after:016x}-{last:016x}-{server_id}.gz"


def listed(objects: Iterable[tuple[str, float]], prefix: str, cluster_id: str, rests: bool = False) -> Iterator[Segment]:
    """Yield the segments of a cluster, from the keys and times of a listing. Other objects are ignored."""
    begin = f"{prefix}{cluster_id}/"
    for key, written in objects:
        if not key.startswith(begin):
            continue
        name = NAME.fullmatch(key.removesuffix(REST) if rests else key, len(begin))
        if name:
            numbers = int(name["generation"]), int(name["after"], 16), int(name["last"], 16), int(name["server"])
            yield Segment(*numbers, key, written)


def chain(segments: Iterable[Segment], begin: int, upto: int = 1 << 63) -> list[Segment]:
    """Return the fewest segments that lead from `after_zxid` to `last_zxid` without a gap, or as far as they reach."""
    left = sorted(
        (segment for segment in segments if segment.last > begin and segment.after < upto), key=lambda segment: segment.after
    )
    chosen: list[Segment] = []
    reached = begin
    at = 0
    while reached < upto:
        best = None
        while at < len(left) and left[at].after <= reached:
            if best is None or left[at].last > best.last:
                best = left[at]
            at += 1
        if best is None or best.last <= reached:
            break
        chosen.append(best)
        reached = best.last
    return chosen


def pack(records: Iterable[bytes], sent: float = 0.0) -> bytes:
    """Return the content of a segment. `records` are whole log entries, framed as in a transaction log.

    The upload time goes into the gzip header, so that it survives a copy of the bucket.
    """
    packer = zlib.compressobj(FAST, zlib.DEFLATED, GZIP)
    pieces = [packer.compress(data_files.LOG_MAGIC_AND_VERSION + bytes(8)), *map(packer.compress, records)]
    content = b"".join([*pieces, packer.flush()])
    return content[: MTIME.start] + int(sent).to_bytes(4, "little") + content[MTIME.stop :]


def sent_at(content: bytes) -> float:
    """Return the upload time in a segment's gzip header; 0 for a merged segment, and for a segment of zkboot 0.9.0."""
    return int.from_bytes(content[MTIME], "little")


def unpack(content: bytes, key: str, largest: int = data_files.MAX_LENGTH_BYTES) -> Iterator[LogEntry]:
    """Yield a segment's records, each verified. Raises Damaged with the key, also if the last record is incomplete."""
    plain = inflated(content, key)
    end = data_files.LOG_HEADER_STRUCT.size
    with io.BytesIO(plain) as file:
        data_files.read_and_check_log_header(file, key)
        for record in data_files.read_records(file, key, end, largest):
            yield record
            end = record.end_offset
    if end != len(plain):
        raise Damaged(f"{key}, offset {end}: a record is incomplete")


def blocks_of(content: bytes, key: str) -> list[log_blocks.LogBlock]:
    """Return a segment's records in verified blocks. Raises Damaged with the key."""
    plain = inflated(content, key)
    split, end = log_blocks.parse_blocks(plain, data_files.LOG_HEADER_STRUCT.size)
    if end != len(plain) or not plain.startswith(data_files.LOG_MAGIC_AND_VERSION):
        raise Damaged(f"{key}, offset {end}: a record is incomplete or damaged")
    return split


def inflated(content: bytes, key: str) -> bytes:
    try:
        with igzip.IGzipFile(fileobj=io.BytesIO(content)) as file:  # type: ignore[no-untyped-call]
            pieces = list(islice(iter(partial(file.read, PIECE), b""), LARGEST // PIECE + 1))
    except NOT_GZIP as error:
        raise Damaged(f"{key}: the gzip data is incomplete or damaged: {error}") from error
    if len(pieces) > LARGEST // PIECE:
        raise Damaged(f"{key}: it inflates to more than {LARGEST >> 20} MiB")
    return b"".join(pieces)
