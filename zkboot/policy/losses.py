"""Whether a new generation lacks writes that clients have seen.

A write is acknowledged only when a majority of the voters has logged it. So if the final data of a majority is known, the newest
of it has every acknowledged write: ZooKeeper's own election rests on the same. A voter's data is final if its server cannot take
part in a quorum any more. That is so for a survivor of a lost majority, and for a terminated member that left a last report.

A last report is a promise to stay stopped. A member that boots again must replace the report before it starts its server.
"""

from zkboot.model import Backup, Configuration, DiskState, Holds, Record, Server, State
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.conflicts import conflict
from zkboot.policy.terms import majority, rank
from zkboot.text import instant

Rank = tuple[int, int]  # epoch and zxid


def is_going(w: ClusterView) -> bool:
    """Whether AWS stops or terminates this instance. A member that only reboots promises nothing: it must start without AWS."""
    own = w.group.instances.get(w.seen.me.instance_id) if w.group else None
    return own is not None and (own.state in ("shutting-down", "stopping") or own.lifecycle == "Terminating:Proceed")


def why_no_last_report(w: ClusterView) -> str:
    """Why this node, whose server is stopped, writes no last report; "" if it writes one."""
    disk = w.seen.disk
    if not is_going(w):
        return "EC2 neither stops nor terminates this instance"
    if w.record is None or w.record.state is not State.CREATED or w.record.intent is not None or conflict(w):
        return "no created generation is known, or an operator command is in progress"
    if disk.state is not DiskState.DATA or not w.of_generation or disk.data is None or disk.data.committed is None:
        return f"this disk holds no whole data of generation {w.record.generation}"
    return "" if w.vote is not None else "this node is no voter"


def final(w: ClusterView, voter: Server) -> Rank | None:
    """How new that voter's final data is; None if that is unknown."""
    holder = w.instance_of(voter) or ""
    report, data = w.reports.get(holder), w.contents.get(holder)
    if data is None or data.committed is None or report is None or report.server_id != voter.id:
        return None
    counts = report.last if w.terminated(holder) else report.holds is Holds.DATA and w.valid(holder)
    return rank(data) if counts else None


def electorates(w: ClusterView) -> list[Configuration]:
    """The newest committed configuration and each later proposal: a majority of any of them may have acknowledged a write."""
    if w.record is None or w.record.state is not State.CREATED or w.newest is None:
        return []
    return [w.newest, *(d.pending for d in w.contents.values() if d.pending and d.pending.version > w.newest.version)]


def has_all(w: ClusterView, held: Rank) -> bool:
    """Whether data that is so new is proved to have every acknowledged write: it would win an election."""

    def wins(voters: tuple[Server, ...]) -> bool:
        known = filter(None, (final(w, voter) for voter in voters))
        return sum(held >= theirs and held[1] >= theirs[1] for theirs in known) >= majority(len(voters))

    found = electorates(w)
    return bool(found) and all(wins(configuration.voters) for configuration in found)


def loses_nothing(w: ClusterView, backup: Backup) -> bool:
    """Whether a restore is proved to keep every acknowledged write. An operator may also choose another cluster's backup."""
    return w.counts(backup.identity) and has_all(w, (backup.epoch, backup.zxid))


def wanted_ends(w: ClusterView) -> list[Rank]:
    """The ends of logs to look for in the bucket, newest first. Each has every acknowledged write, and no survivor has."""
    if w.holdings and has_all(w, w.holdings[0].rank):
        return []
    known = {final(w, voter) for configuration in electorates(w) for voter in configuration.voters}
    return sorted((end for end in known if end is not None and has_all(w, end)), reverse=True)


def may_go_back(record: Record, zxid: int) -> bool:
    """Whether the clients must be told that history may have gone back, if the seed's data ends with `zxid`."""
    whole = record.origin is not None and record.origin.whole and zxid >= record.origin.zxid
    return record.state is not State.CREATING and not whole  # an empty tree has no sessions


def told(record: Record) -> str:
    """When the generation began, and what may be missing; "" if the record does not say."""
    origin = record.origin
    if origin is None:
        return ""
    lost = f"writes after transaction {origin.zxid:#x} may be missing" if origin.zxid else "all earlier writes are missing"
    result = "nothing was lost" if origin.whole else f"{lost}, and all sessions were ended; see docs/after-lost-writes.md"
    return f"generation {record.generation} began at {instant(origin.at)}: {result}"
