"""Finds from a listing of the bucket how far the stream continues a backup, and where transactions are missing."""

from collections.abc import Sequence
from typing import NamedTuple

from zkboot.backup.catalogue import Catalogue
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.errors import Damaged
from zkboot.model import ClusterIdentity
from zkboot.stream import replay, segments
from zkboot.stream.point_in_time import missing
from zkboot.stream.search import SETTLED
from zkboot.stream.segments import Segment
from zkboot.text import span

SAMPLES = 8  # segments that are read to estimate the size of many
SILENT = 600.0  # each voter uploads at least an empty segment each minute


class Reach(NamedTuple):
    """How far the stream continues a backup without a gap."""

    last: int  # the last transaction that the backup and the stream have without a gap
    age: float | None  # since a member last confirmed that zxid as its newest; None if no member did within an hour
    beyond: int | None = None  # the stream has later transactions, but lacks those up to this zxid

    @property
    def gap(self) -> str:
        """The reason why a new backup is needed; "" if the stream is continuous and current."""
        if self.beyond is not None:
            return missing(self.last, self.beyond)
        if self.age is None:
            return f"the stream has nothing after 0x{self.last:x}"
        return f"the stream ends at 0x{self.last:x}, {span(self.age)} ago" if self.age > SILENT else ""

    def line(self) -> str:
        if self.gap:
            return f"{self.gap}: a new backup is due"
        return f"the stream goes on from the newest verified one to 0x{self.last:x}, {span(self.age or 0.0)} ago"


def of_backups(repository: BackupRepository, listed: Catalogue) -> Reach | None:
    """Return how far the stream continues the newest verified backup. Raises UnknownFact.

    The result is None if there is no such backup, if it was made just now, or if the stream is off.
    """
    newest = listed.newest_verified
    if not repository.stream_enabled or newest is None or listed.listed_at - newest.complete_as_of < SETTLED:
        return None
    try:
        manifest = repository.read_manifest(newest.name)
    except Damaged:
        return None
    ensemble = ClusterIdentity(manifest.cluster_id, manifest.generation)
    return look(repository, ensemble, manifest.last)


def look(repository: BackupRepository, ensemble: ClusterIdentity, begin: int) -> Reach:
    """Return how far the stream of this generation goes on from `after_zxid`. Raises UnknownFact."""
    listed, now = _after(repository, ensemble, begin)
    stream = reach(listed, begin, now)
    sent = replay.Stream(repository.store, (one for one in listed if one.last == stream.last))
    still = sent.still_at(stream.last) if sent.segments else None
    return stream if still is None else stream._replace(age=max(now - still, 0.0))


def _after(repository: BackupRepository, ensemble: ClusterIdentity, begin: int) -> tuple[list[Segment], float]:
    """Return the segments of this generation from `after_zxid` on, and the time of S3's clock.

    There may be many earlier segments, so the listing begins shortly before that zxid. The whole generation is listed only if no
    segment in the short listing has that zxid.
    """
    prefix = repository.stream_prefix
    folder = segments.key_of(prefix, ensemble, 0, 0, 0).rpartition("/")[0] + "/"
    for start in (max(begin - segments.MOST, begin >> 32 << 32), 0):
        listing = repository.store.list(folder, segments.key_of(prefix, ensemble, start, 0, 0))
        nearby = list(segments.listed(listing.objects.items(), prefix, ensemble.cluster_id))
        if any(segment.after <= begin <= segment.last for segment in nearby):
            break
    return nearby, listing.listed_at


def reach(found: Sequence[Segment], begin: int, now: float) -> Reach:
    """Return how far these segments go on from `after_zxid` without a gap. `now` is the time of S3's clock."""
    chosen = segments.chain(found, begin)
    last = chosen[-1].last if chosen else begin
    still = segments.still_at(found, last)
    beyond = [segment.after for segment in found if segment.after > last and now - segment.written > SETTLED]
    return Reach(last, None if still is None else max(now - still, 0.0), min(beyond, default=None))


def volume(repository: BackupRepository, backup: Manifest) -> int:
    """Estimate how many bytes of log a restore makes of the stream after a backup. Raises Damaged, UnknownFact."""
    store = repository.store
    ensemble = ClusterIdentity(backup.cluster_id, backup.generation)
    chain = segments.chain(_after(repository, ensemble, backup.last)[0], backup.last)
    some = chain[:: max(len(chain) // SAMPLES, 1)]
    sample_bytes = sum(len(segments.inflated(store.get(one.key) or b"", one.key)) for one in some)
    return sample_bytes * len(chain) // max(len(some), 1)
