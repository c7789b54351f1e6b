"""The ranking of data by how new it is, and the proof that it is lossless. Nodes and the operator's machine both use it."""

from collections.abc import Callable, Container, Iterable, Sequence
from typing import NamedTuple

from zkboot.model import Archive, Configuration, Data, Identity, Record, Report, Server
from zkboot.policy.terms import majority, rank

Rank = tuple[int, int]  # epoch and zxid: the higher, the newer


class Holding(NamedTuple):
    """One replica of the data on an instance, on its disk or in its quarantine."""

    rank: Rank
    instance_id: str
    archive: Archive | None  # None for the disk itself


Candidate = tuple[Identity, Holding]


def on_disk(report: Report) -> list[Candidate]:
    """Return the cluster data on the reported disk as a list of one candidate, or an empty list if there is none."""
    return [(report.identity, Holding(rank(report.data), report.instance_id, None))] if report.identity and report.data else []


def in_archives(report: Report) -> list[Candidate]:
    """Return the undamaged cluster data in the reported quarantine."""
    whole = (kept for kept in report.archives if not kept.damaged)
    return [(a.identity, Holding((a.current_epoch, a.zxid), report.instance_id, a)) for a in whole if a.identity]


def newest_first(found: Iterable[Candidate], record: Record | None, observers: Container[str]) -> tuple[Holding, ...]:
    """Return the data in the order in which a reseed prefers it.

    From the last created generation on, only epoch and zxid decide, as in an election. Older generations follow, the latest
    first. Of equal data, a voter's comes before an observer's, then a disk before a quarantine, then the lowest instance id.
    """

    def place(candidate: Candidate) -> tuple[int, int, int, bool, bool, str]:
        identity, ((epoch, zxid), instance, archive) = candidate
        generation = min(identity.generation, max(record.created, default=0)) if record else identity.generation
        return -generation, -epoch, -zxid, instance in observers, archive is not None, instance

    return tuple(held for _, held in sorted(found, key=place))


def wins(held: Rank, known: Iterable[Rank], voters: int) -> bool:
    """Whether no majority of the voters can have had data newer than `data_rank`. `final_ranks` are those of some of the voters.

    The voters without newer data must intersect every majority: two of three voters do, and so do two of four.
    """
    return sum(held >= theirs and held[1] >= theirs[1] for theirs in known) > voters - majority(voters)


def with_proposals(newest: Configuration, disks: Iterable[Data]) -> list[Configuration]:
    """Return the newest committed configuration and each later proposal. A majority of any may have acknowledged a write."""
    return [newest, *(data.pending for data in disks if data.pending and data.pending.version > newest.version)]


def has_every_write(held: Rank, electorates: Sequence[Configuration], final: Callable[[Server], Rank | None]) -> bool:
    """Whether data of that rank provably has every write that a majority of any of the configurations has acknowledged.

    The module `data_loss` explains the proof. `final_rank_of` returns the rank of a voter's final data, or None if it is unknown.
    """
    return bool(electorates) and all(wins(held, filter(None, map(final, c.voters)), len(c.voters)) for c in electorates)


def proved(reports: Sequence[Report]) -> list[int]:
    """Return the zxids of the log ends that these shutdown reports prove to have every acknowledged write, newest first."""
    disks = {(report.server_id, report.address): report.data for report in reports if report.data and report.data.committed}
    newest = max((data.committed for data in disks.values() if data.committed), key=lambda c: c.version, default=None)
    electorates = with_proposals(newest, disks.values()) if newest else []
    final = {server: rank(data) for server, data in disks.items()}
    ends = sorted(set(final.values()), reverse=True)
    return [end[1] for end in ends if has_every_write(end, electorates, lambda voter: final.get((voter.id, voter.address)))]
