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

from zkboot.errors import DamagedData
from zkboot.model import ClusterIdentity
from zkboot.zookeeper.file_formats import data_files, log_blocks
from zkboot.zookeeper.file_formats.data_files import LogEntry

SEGMENT_NAME_PATTERN = re.compile(
    r"(?P<generation>[0-9]{8})/(?P<after>[0-9a-f]{16})-(?P<last>[0-9a-f]{16})-(?P<server>[0-9]+)\.gz"
)
LOG_TAIL_SUFFIX = ".rest"
MERGED_SERVER_ID = 0  # the server id of a segment that was made from several others
MAX_SEGMENT_TRANSACTIONS = 20_000  # so a listing for a certain zxid can begin this far before that zxid
COMPRESSION_LEVEL = 1  # higher levels of zlib cost the server's CPU, and save little
GZIP_ERRORS: tuple[Any, ...] = (EOFError, gzip.BadGzipFile, isal_zlib.error)
READ_CHUNK_BYTES = 1 << 20
GZIP_MTIME_FIELD = slice(4, 8)  # in the header of gzip (RFC 1952)
MAX_DECOMPRESSED_BYTES = data_files.MAX_LENGTH_BYTES + (16 << 20)  # room for the longest record, and for other records before it
GZIP_WBITS = 31  # zlib's `wbits` for the format of gzip


class Segment(NamedTuple):
    """A segment's place in the stream, as its key in a listing shows it."""

    generation: int
    after_zxid: int
    last_zxid: int
    server_id: int
    key: str
    written_at: float  # seconds since 1970, by the store's clock


def find_last_time_current(segments: Iterable[Segment], last_zxid: int) -> float | None:
    """Return when a server last uploaded a segment that ends with `last_zxid`, in seconds since 1970; None if no server did.

    A merged segment does not count, because its transactions were uploaded long before it was written.
    """
    return max(
        (segment.written_at for segment in segments if segment.last_zxid == last_zxid and segment.server_id != MERGED_SERVER_ID),
        default=None,
    )


def build_segment_key(prefix: str, identity: ClusterIdentity, after_zxid: int, last_zxid: int, server_id: int) -> str:
    """Return the key of a segment. `prefix` is the prefix of the cluster's stream, such as `streams/orders/`."""
    return f"{prefix}{identity.cluster_id}/{identity.generation:08}/{after_zxid:016x}-{last_zxid:016x}-{server_id}.gz"


def parse_segment_keys(
    objects: Iterable[tuple[str, float]], prefix: str, cluster_id: str, include_log_tails: bool = False
) -> Iterator[Segment]:
    """Yield the segments of a cluster, from the keys and times of a listing. Other objects are ignored."""
    cluster_prefix = f"{prefix}{cluster_id}/"
    for key, written_at in objects:
        if not key.startswith(cluster_prefix):
            continue
        match = SEGMENT_NAME_PATTERN.fullmatch(
            key.removesuffix(LOG_TAIL_SUFFIX) if include_log_tails else key, len(cluster_prefix)
        )
        if match:
            numbers = int(match["generation"]), int(match["after"], 16), int(match["last"], 16), int(match["server"])
            yield Segment(*numbers, key, written_at)


def select_covering_segments(segments: Iterable[Segment], after_zxid: int, last_zxid: int = 1 << 63) -> list[Segment]:
    """Return the fewest segments that lead from `after_zxid` to `last_zxid` without a gap, or as far as they reach."""
    candidates = sorted(
        (segment for segment in segments if segment.last_zxid > after_zxid and segment.after_zxid < last_zxid),
        key=lambda segment: segment.after_zxid,
    )
    chosen: list[Segment] = []
    reached_zxid = after_zxid
    index = 0
    while reached_zxid < last_zxid:
        best = None
        while index < len(candidates) and candidates[index].after_zxid <= reached_zxid:
            if best is None or candidates[index].last_zxid > best.last_zxid:
                best = candidates[index]
            index += 1
        if best is None or best.last_zxid <= reached_zxid:
            break
        chosen.append(best)
        reached_zxid = best.last_zxid
    return chosen


def encode_segment(records: Iterable[bytes], upload_time: float = 0.0) -> bytes:
    """Return the content of a segment. `records` are whole log entries, framed as in a transaction log.

    The upload time goes into the gzip header, so that it survives a copy of the bucket.
    """
    compressor = zlib.compressobj(COMPRESSION_LEVEL, zlib.DEFLATED, GZIP_WBITS)
    chunks = [compressor.compress(data_files.LOG_MAGIC_AND_VERSION + bytes(8)), *map(compressor.compress, records)]
    content = b"".join([*chunks, compressor.flush()])
    return content[: GZIP_MTIME_FIELD.start] + int(upload_time).to_bytes(4, "little") + content[GZIP_MTIME_FIELD.stop :]


def parse_upload_time(content: bytes) -> float:
    """Return the upload time in a segment's gzip header; 0 for a merged segment, and for a segment of zkboot 0.9.0."""
    return int.from_bytes(content[GZIP_MTIME_FIELD], "little")


def decode_records(content: bytes, key: str, max_record_bytes: int = data_files.MAX_LENGTH_BYTES) -> Iterator[LogEntry]:
    """Yield a segment's records, each verified. Raises DamagedData with the key, also if the last record is incomplete."""
    plain = decompress_segment(content, key)
    end = data_files.LOG_HEADER_STRUCT.size
    with io.BytesIO(plain) as file:
        data_files.read_and_check_log_header(file, key)
        for record in data_files.read_records(file, key, end, max_record_bytes):
            yield record
            end = record.end_offset
    if end != len(plain):
        raise DamagedData(f"{key}, offset {end}: a record is incomplete")


def decode_blocks(content: bytes, key: str) -> list[log_blocks.LogBlock]:
    """Return a segment's records in verified blocks. Raises DamagedData with the key."""
    plain = decompress_segment(content, key)
    decoded, end = log_blocks.parse_blocks(plain, data_files.LOG_HEADER_STRUCT.size)
    if end != len(plain) or not plain.startswith(data_files.LOG_MAGIC_AND_VERSION):
        raise DamagedData(f"{key}, offset {end}: a record is incomplete or damaged")
    return decoded


def decompress_segment(content: bytes, key: str) -> bytes:
    try:
        with igzip.IGzipFile(fileobj=io.BytesIO(content)) as file:  # type: ignore[no-untyped-call]
            chunks = list(islice(iter(partial(file.read, READ_CHUNK_BYTES), b""), MAX_DECOMPRESSED_BYTES // READ_CHUNK_BYTES + 1))
    except GZIP_ERRORS as error:
        raise DamagedData(f"{key}: the gzip data is incomplete or damaged: {error}") from error
    if len(chunks) > MAX_DECOMPRESSED_BYTES // READ_CHUNK_BYTES:
        raise DamagedData(f"{key}: it inflates to more than {MAX_DECOMPRESSED_BYTES >> 20} MiB")
    return b"".join(chunks)
