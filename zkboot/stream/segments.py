"""The format of the stream (version 1): a segment is a gzipped transaction log of ZooKeeper.

A segment's key is `<prefix><cluster id>/<generation>/<after>-<last>-<server id>.gz`. It holds the committed transactions that
follow `after`, up to `last`. So a listing alone shows how far the stream reaches, and where transactions are missing.

All members write the same transactions: segments of different servers overlap. A segment with `after` equal to `last` is empty.
It says that nothing was written until then. Later, zkboot merges small segments: the server id of a merged one is 0.

A member that shuts down sends the rest of its log in segments whose keys end with `.gz.rest`. These may hold proposals that were
never committed. So they count only on the way to a transaction that is known from elsewhere, and never say where the stream ends.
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
from zkboot.model import Identity
from zkboot.zookeeper import blocks, formats
from zkboot.zookeeper.formats import Record

NAME = re.compile(r"(?P<generation>[0-9]{8})/(?P<after>[0-9a-f]{16})-(?P<last>[0-9a-f]{16})-(?P<server>[0-9]+)\.gz")
REST = ".rest"
MERGED = 0  # the server id of a segment that was made from several others
MOST = 20_000  # transactions in a segment: so a look for the one with a certain transaction begins shortly before it
FAST = 1  # zlib's level: higher ones cost the server's CPU, and save little
NOT_GZIP: tuple[Any, ...] = (EOFError, gzip.BadGzipFile, isal_zlib.error)
PIECE = 1 << 20
MTIME = slice(4, 8)  # in the header of gzip (RFC 1952)
LARGEST = formats.LONGEST + (16 << 20)  # bytes of an inflated segment: the longest record, and others before it
GZIP = 31  # zlib's `wbits` for the format of gzip


class Segment(NamedTuple):
    """A segment, as the listing shows it."""

    generation: int
    after: int
    last: int
    server_id: int
    key: str
    written: float  # seconds since 1970, by the store's clock


def still_at(found: Iterable[Segment], last: int) -> float | None:
    """When a server last said that transaction `last` is its newest one, in seconds since 1970. None if no segment tells it.

    A merged one does not: its parts were sent long before it was written.
    """
    return max((segment.written for segment in found if segment.last == last and segment.server_id != MERGED), default=None)


def key_of(prefix: str, ensemble: Identity, after: int, last: int, server_id: int) -> str:
    """The key of a segment. `prefix` is the cluster's, such as `streams/orders/`."""
    return f"{prefix}{ensemble.cluster_id}/{ensemble.generation:08}/{after:016x}-{last:016x}-{server_id}.gz"


def listed(objects: Iterable[tuple[str, float]], prefix: str, cluster_id: str, rests: bool = False) -> Iterator[Segment]:
    """The segments of a cluster, from the keys and times of a listing. Other objects are ignored."""
    begin = f"{prefix}{cluster_id}/"
    for key, written in objects:
        if key.startswith(begin) and (name := NAME.fullmatch(key.removesuffix(REST) if rests else key, len(begin))):
            numbers = int(name["generation"]), int(name["after"], 16), int(name["last"], 16), int(name["server"])
            yield Segment(*numbers, key, written)


def chain(segments: Iterable[Segment], begin: int, upto: int = 1 << 63) -> list[Segment]:
    """The fewest segments that lead from transaction `begin` without a gap to `upto`, or as far as they reach."""
    left = sorted(
        (segment for segment in segments if segment.last > begin and segment.after < upto), key=lambda segment: segment.after
    )
    chosen: list[Segment] = []
    reached, at = begin, 0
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
    """The content of a segment, from whole records as `formats.pack_record` and the logs have them. `sent` is the time."""
    packer = zlib.compressobj(FAST, zlib.DEFLATED, GZIP)
    pieces = [packer.compress(formats.LOG_BEGIN + bytes(8)), *map(packer.compress, records)]
    content = b"".join([*pieces, packer.flush()])
    return content[: MTIME.start] + int(sent).to_bytes(4, "little") + content[MTIME.stop :]


def sent_at(content: bytes) -> float:
    """The time that `pack` was given; 0 if there was none, as in a merged segment or one of zkboot 0.9.0."""
    return int.from_bytes(content[MTIME], "little")


def unpack(content: bytes, key: str, largest: int = formats.LONGEST) -> Iterator[Record]:
    """The records of a segment, each verified. Raises Damaged with the key, also if the last record is incomplete."""
    plain = inflated(content, key)
    end = formats.LOG_HEADER.size
    with io.BytesIO(plain) as file:
        formats.expect_header(file, key)
        for record in formats.read_records(file, key, end, largest):
            yield record
            end = record.end
    if end != len(plain):
        raise Damaged(f"{key}, offset {end}: a record is incomplete")


def blocks_of(content: bytes, key: str) -> list[blocks.Block]:
    """The same, in blocks."""
    plain = inflated(content, key)
    split, end = blocks.split(plain, formats.LOG_HEADER.size)
    if end != len(plain) or not plain.startswith(formats.LOG_BEGIN):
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
