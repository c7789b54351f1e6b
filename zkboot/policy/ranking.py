"""Which data is the newest, and whether it has every acknowledged write. Nodes and the operator's machine both ask here. Pure."""

from collections.abc import Callable, Container, Iterable, Sequence
from typing import NamedTuple

from zkboot.model import Archive, Configuration, Data, Identity, Record, Report, Server
from zkboot.policy.terms import majority, rank

Rank = tuple[int, int]  # epoch and zxid: the higher, the newer


class Holding(NamedTuple):
    """Data of an instance, on its disk or in an archive."""

    rank: Rank
    instance_id: str
    archive: Archive | None  # None for the disk itself


Candidate = tuple[Identity, Holding]


def on_disk(report: Report) -> list[Candidate]:
    """The data of a cluster on the reported disk, if there is any."""
    return [(report.identity, Holding(rank(report.data), report.instance_id, None))] if report.identity and report.data else []


def in_archives(report: Report) -> list[Candidate]:
    """The data of clusters in the reported archives that are not damaged."""
    whole = (kept for kept in report.archives if not kept.damaged)
    return [(a.identity, Holding((a.current_epoch, a.zxid), report.instance_id, a)) for a in whole if a.identity]


def newest_first(found: Iterable[Candidate], record: Record | None, observers: Container[str]) -> tuple[Holding, ...]:
    """The data in the order in which a reseed prefers it.

    From the last created generation on, only epoch and zxid decide, as in an election. Older generations follow, the latest
    first. Of equal data, a voter's comes before an observer's, then a disk before an archive, then the lowest instance id.
    """

    def place(candidate: Candidate) -> tuple[int, int, int, bool, bool, str]:
        identity, ((epoch, zxid), instance, archive) = candidate
        generation = min(identity.generation, max(record.created, default=0)) if record else identity.generation
        return -generation, -epoch, -zxid, instance in observers, archive is not None, instance

    return tuple(held for _, held in sorted(found, key=place))


def wins(held: Rank, known: Iterable[Rank], voters: int) -> bool:
    """Whether no majority of so many voters can have had newer data. `known` is the final data of some of them.

    Those that have no newer data must be in every majority: two of three voters, and also two of four.
    """
    return sum(held >= theirs and held[1] >= theirs[1] for theirs in known) > voters - majority(voters)


def with_proposals(newest: Configuration, disks: Iterable[Data]) -> list[Configuration]:
    """The newest committed configuration and each later proposal: a majority of any of them may have acknowledged a write."""
    return [newest, *(data.pending for data in disks if data.pending and data.pending.version > newest.version)]


def has_every_write(held: Rank, electorates: Sequence[Configuration], final: Callable[[Server], Rank | None]) -> bool:
    """The proof that nothing is lost; `losses` says why it holds. `final` ranks the final data of a voter, if known."""
    return bool(electorates) and all(wins(held, filter(None, map(final, c.voters)), len(c.voters)) for c in electorates)


def proved(reports: Sequence[Report]) -> list[int]:
    """The ends of logs that these last reports prove to have every acknowledged write, newest first."""
    disks = {(report.server_id, report.address): report.data for report in reports if report.data and report.data.committed}
    newest = max((data.committed for data in disks.values() if data.committed), key=lambda c: c.version, default=None)
    electorates = with_proposals(newest, disks.values()) if newest else []
    final = {server: rank(data) for server, data in disks.items()}
    ends = sorted(set(final.values()), reverse=True)
    return [end[1] for end in ends if has_every_write(end, electorates, lambda voter: final.get((voter.id, voter.address)))]
