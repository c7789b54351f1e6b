"""Which data is the newest, and whether it has every acknowledged write. Nodes and the operator's machine both ask here. Pure."""

from collections.abc import Container, Iterable, Sequence
from typing import NamedTuple

from zkboot.model import Archive, Configuration, Identity, Record, Report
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
    """Whether data that is so new would win an election among so many voters. `known` is the final data of some of them."""
    return sum(held >= theirs and held[1] >= theirs[1] for theirs in known) >= majority(voters)


def proved(reports: Sequence[Report]) -> list[int]:
    """The ends of logs that these last reports prove to have every acknowledged write, newest first. `losses` says why.

    Each would win an election among the voters of the newest configuration, and of each later proposal.
    """
    final = {(report.server_id, report.address): report.data for report in reports if report.data and report.data.committed}
    committed = [data.committed for data in final.values() if data.committed]
    if not committed:
        return []
    newest = max(committed, key=lambda configuration: configuration.version)
    electorates = [newest, *(data.pending for data in final.values() if data.pending and data.pending.version > newest.version)]

    def known(among: Configuration) -> list[Rank]:
        return [rank(data) for voter in among.voters if (data := final.get((voter.id, voter.address)))]

    ranks = sorted(set(map(rank, final.values())), reverse=True)
    return [end[1] for end in ranks if all(wins(end, known(among), len(among.voters)) for among in electorates)]
