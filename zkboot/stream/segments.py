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
from zkboot.zxids import counter_of, epoch_of, epoch_start_of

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

    @property
    def end(self) -> "Position":
        return Position(self.generation, self.last_zxid)

    @property
    def is_log_tail(self) -> bool:
        return self.key.endswith(LOG_TAIL_SUFFIX)


class Position(NamedTuple):
    """A transaction, and a generation that had it."""

    generation: int
    zxid: int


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


def build_listing_start_key(prefix: str, identity: ClusterIdentity, zxid: int) -> str:
    """Return the key after which a listing has all segments that begin in the epoch of `zxid`, and that end after `zxid`."""
    return build_segment_key(prefix, identity, max(zxid - MAX_SEGMENT_TRANSACTIONS, epoch_start_of(zxid)), 0, 0)


def is_early_in_epoch(zxid: int) -> bool:
    """Whether a segment that begins in an earlier epoch may have this transaction."""
    return counter_of(zxid) <= MAX_SEGMENT_TRANSACTIONS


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


def join_segments(sorted_segments: Iterable[Segment], after_zxid: int = -1) -> Iterator[tuple[int, Segment]]:
    """Yield the fewest segments that have all listed transactions after `after_zxid`. The input is sorted by `after_zxid`.

    The segments form runs without a gap. Each segment comes with the zxid that its run follows.
    """
    run_after_zxid = reached_zxid = after_zxid
    longest = None  # of the segments that continue `reached_zxid`
    for segment in sorted_segments:
        if longest and segment.after_zxid > reached_zxid:
            yield run_after_zxid, longest
            reached_zxid = longest.last_zxid
            longest = None
        if segment.after_zxid > reached_zxid:
            run_after_zxid = reached_zxid = segment.after_zxid
            longest = segment
        elif segment.last_zxid > (longest.last_zxid if longest else reached_zxid):
            longest = segment
    if longest:
        yield run_after_zxid, longest


def join_until_gap(sorted_segments: Iterable[Segment], after_zxid: int) -> Iterator[Segment]:
    """Yield the run of `join_segments` that follows `after_zxid`."""
    for run_after_zxid, segment in join_segments(sorted_segments, after_zxid):
        if run_after_zxid != after_zxid:
            return
        yield segment


def select_covering_segments(segments: Iterable[Segment], after_zxid: int, last_zxid: int = 1 << 63) -> list[Segment]:
    """Return the fewest segments that lead from `after_zxid` to `last_zxid` without a gap, or as far as they reach."""
    candidates = (segment for segment in segments if segment.last_zxid > after_zxid and segment.after_zxid < last_zxid)
    chosen: list[Segment] = []
    for segment in join_until_gap(sorted(candidates, key=lambda segment: segment.after_zxid), after_zxid):
        if (chosen[-1].last_zxid if chosen else after_zxid) < last_zxid:
            chosen.append(segment)
    return chosen


def select_committed(listed_segments: Iterable[Segment], committed: Iterable[Position]) -> list[Segment]:
    """Return the segments, with each log tail only as far as it is known to be committed.

    A committed transaction proves the earlier transactions of its epoch. Other segments name such transactions, and so does
    `committed`.
    """
    selected: list[Segment] = []
    log_tails: list[Segment] = []
    for segment in listed_segments:
        (log_tails if segment.is_log_tail else selected).append(segment)
    if not log_tails:
        return selected
    positions = [(segment.generation, zxid) for segment in selected for zxid in (segment.after_zxid, segment.last_zxid)]
    epoch_ends = {(generation, epoch_of(zxid)): zxid for generation, zxid in sorted([*positions, *committed])}
    proofs = [Position(generation, zxid) for (generation, _), zxid in epoch_ends.items()]
    for tail in sorted(log_tails, key=lambda tail: tail.last_zxid, reverse=True):
        proven_zxid = max(
            (zxid for generation, zxid in proofs if generation == tail.generation and epoch_of(zxid) <= epoch_of(tail.last_zxid)),
            default=0,
        )
        if proven_zxid > tail.after_zxid:
            # As with a merged segment, the time of the upload says nothing about the end of a shortened log tail.
            shortened = tail._replace(last_zxid=proven_zxid, server_id=MERGED_SERVER_ID)
            selected.append(tail if proven_zxid >= tail.last_zxid else shortened)
            proofs.append(Position(tail.generation, tail.after_zxid))
    return selected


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


def decode_listed_blocks(segment: Segment, content: bytes) -> list[log_blocks.LogBlock]:
    """Return a segment's blocks up to its `last_zxid`. Raises DamagedData, also if they are not the blocks that the key names."""
    blocks = decode_blocks(content, segment.key)
    reached_zxid = segment.after_zxid
    for block in blocks:
        if block.after_zxid > reached_zxid and counter_of(block.after_zxid):
            raise DamagedData(f"{segment.key}: it lacks the transaction after 0x{reached_zxid:x}")
        reached_zxid = block.last_zxid
    if reached_zxid < segment.last_zxid:
        raise DamagedData(f"{segment.key}: it ends with 0x{reached_zxid:x}")
    return [block.slice_by_zxid(0, segment.last_zxid) for block in blocks if block.after_zxid < segment.last_zxid]


def decompress_segment(content: bytes, key: str) -> bytes:
    try:
        with igzip.IGzipFile(fileobj=io.BytesIO(content)) as file:  # type: ignore[no-untyped-call]
            chunks = list(islice(iter(partial(file.read, READ_CHUNK_BYTES), b""), MAX_DECOMPRESSED_BYTES // READ_CHUNK_BYTES + 1))
    except GZIP_ERRORS as error:
        raise DamagedData(f"{key}: the gzip data is incomplete or damaged: {error}") from error
    if len(chunks) > MAX_DECOMPRESSED_BYTES // READ_CHUNK_BYTES:
        raise DamagedData(f"{key}: it inflates to more than {MAX_DECOMPRESSED_BYTES >> 20} MiB")
    return b"".join(chunks)
