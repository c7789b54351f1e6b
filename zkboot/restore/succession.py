"""After a restore from a cluster with the same name, two clusters have the data. This says in which of them it goes on.

The other one is marked (`backup.moved`): it warns, and begins no generation by itself.

- If the source has fallen silent, the restore is a move, and the source is marked.
- If the source writes on, the restore is a rehearsal. The new cluster marks itself, and the source learns nothing.
- If a cluster that has moved away takes the data back, the source is marked although it writes on.

A cluster with another name, such as staging, leaves no mark.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import TypeVar

from zkboot.actions.seeding import LEAP
from zkboot.backup import moved
from zkboot.backup.manifest import Manifest
from zkboot.backup.moved import MOVED, Mark, Why
from zkboot.backup.repository import IMPORT, Repository
from zkboot.errors import Denied, UnknownFact
from zkboot.settings.keys import Settings
from zkboot.stream import replay, ship
from zkboot.stream.buckets import Buckets
from zkboot.zookeeper.rewind import EPOCH_MARGIN

T = TypeVar("T")
SENDING = 3.0  # seconds that a segment may need to arrive


def judge(own: Mark | None, theirs: Mark | None, own_id: str, kept: bool) -> Why | None:
    """What the restore is by the marks of both clusters; None if only the source's stream can tell.

    `kept` says that this cluster has served before, under the same record.
    """
    if theirs is not None and theirs.to == own_id:  # by an earlier attempt; or the source is a rehearsal of this cluster
        return Why.MOVE if theirs.why is Why.MOVE else Why.MOVE_BACK
    return Why.MOVE_BACK if kept and own is not None and own.why is Why.MOVE else None


def writes_on(
    there: Repository, own: Buckets, backup: Manifest, source_id: str, began: float, now: float, settings: Settings
) -> bool:
    """Whether the source has sent a segment since the restore `began`. Raises UnknownFact while one may still come."""
    streams = _answers([there, *own.both], there, lambda place: replay.stream_of(place, source_id, backup))
    last = max((segment.written for stream in streams for segment in stream.segments), default=0.0)
    silence = min(ship.QUIET, settings.timing.recover_interval) + ship.INTERVAL + SENDING
    if last <= began and now - last < silence:
        raise UnknownFact(f"it is not known yet whether cluster {source_id} still runs; that takes up to {silence:.0f} s")
    return last > began


def mark_of(places: Sequence[Repository], there: Repository, cluster_id: str) -> Mark | None:
    return next(filter(None, _answers(places, there, lambda place: moved.read(place, cluster_id))), None)


def _answers(places: Sequence[Repository], there: Repository, ask: Callable[[Repository], T]) -> Iterator[T]:
    """The answers of the places, each asked once. One that fails is left out: its region may be lost.

    But the restore has just read from `there`, so that place will answer again. Its failure raises UnknownFact.
    """
    for repository in {one.place: there if one.place == there.place else one for one in places}.values():
        try:
            yield ask(repository)
        except UnknownFact as error:
            if repository is there and not isinstance(error, Denied):
                raise


def marks_of(places: Sequence[Repository], cluster_id: str) -> tuple[dict[Repository, Mark], UnknownFact | None]:
    """A cluster's mark in each bucket that has one, and the error of a bucket that does not answer."""
    marks, unknown = {}, None
    for repository in places:
        try:
            if mark := moved.read(repository, cluster_id):
                marks[repository] = mark
        except UnknownFact as error:
            unknown = error
    return marks, unknown


def warning(buckets: Buckets, cluster_id: str) -> str:
    """That the data goes on in another cluster, and what to type; "" if it goes on here. Raises UnknownFact."""
    marked, unknown = marks_of(buckets.both, cluster_id)
    if unknown and not marked:
        raise unknown
    if not marked:
        return next(filter(None, (_unmarked_rehearsal(repository, cluster_id) for repository in buckets.both)), "")
    *_, (there, mark) = marked.items()
    unmark = " and ".join(f"`aws s3 rm {repository.place}{cluster_id}{MOVED}`" for repository in marked)
    if mark.why is Why.REHEARSAL:
        return (
            f"this cluster is {mark}, which was still running: keep clients away from here. After a disaster, restore again with "
            f"`--of {mark.to}`. If the clients are to stay here, stop that cluster, and type {unmark}"
        )
    where, since = (f"in cluster {mark.to}", f" --since {mark.zxid + 1:#x}") if mark.to else ("elsewhere", "")
    return (
        f"this cluster's data was restored {where}, and goes on there: keep clients away from here. "
        f"`zkboot history / --below{since} --from {there.place} --of {cluster_id}` lists what was written only here. "
        f"If that restore was a rehearsal, type {unmark}"
    )


def _unmarked_rehearsal(repository: Repository, cluster_id: str) -> str:
    """The warning for a rehearsal that passed for a move, and whose mark on the source was deleted.

    The source has made newer backups since. It has the far lower epochs, because a restore from elsewhere leaps over many.
    """
    newer: list[Manifest] = []
    for _, own in repository.usable(repository.catalogue()):
        if own.cluster_id == cluster_id:
            break
        newer.append(own)
    else:
        return ""
    for other in newer:
        is_source = other.cluster == own.cluster and other.mode != IMPORT and own.epoch - other.epoch > EPOCH_MARGIN * LEAP / 2
        if is_source and moved.read(repository, other.cluster_id) is None:
            return (
                f"this cluster seems to be a rehearsal: it was restored, and cluster {other.cluster_id} has newer backups. "
                f"`zkboot restore --from {repository.place} --of {other.cluster_id}` brings that cluster's data"
            )
    return ""
