"""Whether a new generation lacks writes that clients have seen.

A write is acknowledged only when a majority of the voters has logged it. So if the final data of at least half of the voters is
known, it includes a member of that majority, and the newest of it has every acknowledged write. ZooKeeper's own election rests on
the same. A voter's data is final if its server cannot take part in a quorum any more. That is so for a survivor of a lost
majority, and for a terminated member that left a last report.

A last report is a promise to stay stopped. A member that boots again must replace the report before it starts its server.

Each proof is about one generation and the next. It outlives a seed that never starts: no write is acknowledged meanwhile. What
earlier generations have lost stays in the record.
"""

from zkboot.model import Backup, Configuration, DiskState, Holds, Loss, Record, Server, State
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.conflicts import conflict
from zkboot.policy.ranking import Rank, has_every_write, with_proposals
from zkboot.policy.terms import rank
from zkboot.text import instant

KEPT = 5  # losses of earlier generations in the record


def is_going(w: ClusterView) -> bool:
    """Whether AWS stops or terminates this instance. A member that only reboots promises nothing: it must start without AWS."""
    own = w.group.instances.get(w.seen.me.instance_id) if w.group else None
    if w.seen.terminating is True:  # the instance metadata, which is not behind as EC2 may be
        return True
    return own is not None and (own.state in ("shutting-down", "stopping") or own.lifecycle == "Terminating:Proceed")


def ends_for_good(w: ClusterView) -> bool:
    """Whether this instance is terminated, and its group launches no other."""
    own = w.group.instances.get(w.seen.me.instance_id) if w.group and w.group.desired == 0 else None
    return own is not None and (own.state == "shutting-down" or own.lifecycle == "Terminating:Proceed")


def has_begun(record: Record) -> bool:
    """Whether a server of the record's generation may have acknowledged a write. A seed does that alone, too."""
    return record.state is State.CREATED or record.started


def proved_end(record: Record | None) -> int | None:
    """The transaction that ends all acknowledged writes, as long as the seed that was to begin from it has not started."""
    if record is None or has_begun(record) or record.origin is None or not record.origin.whole:
        return None
    return record.origin.zxid


def owed(w: ClusterView) -> int | None:
    """Up to which transaction a seed that is shut down before its start sends its log: it may have the only copy."""
    disk = w.seen.disk
    held = is_going(w) and w.is_seed and disk.state is DiskState.DATA and w.counts(disk.identity) and not conflict(w)
    return proved_end(w.record) if held and w.record and w.record.state is State.RESEEDING and not w.record.source else None


def why_no_last_report(w: ClusterView) -> str:
    """Why this node, whose server is stopped, writes no last report; "" if it writes one."""
    disk = w.seen.disk
    if not is_going(w):
        return "EC2 neither stops nor terminates this instance"
    if w.record is None or not has_begun(w.record) or conflict(w):
        return "no generation is known that has begun to serve"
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
    """The configurations whose voters may have acknowledged a write."""
    if w.record is None or not has_begun(w.record) or w.newest is None:
        return []
    return with_proposals(w.newest, w.contents.values())


def has_all(w: ClusterView, held: Rank) -> bool:
    """Whether data that is so new is proved to have every acknowledged write."""
    if (end := proved_end(w.record)) is not None:
        return held[1] >= end
    return has_every_write(held, electorates(w), lambda voter: final(w, voter))


def loses_nothing(w: ClusterView, backup: Backup) -> bool:
    """Whether a restore is proved to keep every acknowledged write. An operator may also choose another cluster's backup."""
    return w.counts(backup.identity) and has_all(w, (backup.epoch, backup.zxid))


def wanted_ends(w: ClusterView) -> list[Rank]:
    """The ends of logs to look for in the bucket, newest first. Each has every acknowledged write, and no survivor has."""
    if w.holdings and has_all(w, w.holdings[0].rank):
        return []
    known = {final(w, voter) for configuration in electorates(w) for voter in configuration.voters}
    if (proved := proved_end(w.record)) is not None:
        known = {(proved >> 32, proved)}
    return sorted((end for end in known if end is not None and has_all(w, end)), reverse=True)


def reported_ends(w: ClusterView, after: int) -> list[Rank]:
    """The ends beyond a transaction that last reports or the origin name, newest first. Without a proof they still lose less."""
    ends = [rank(data) for holder, data in w.contents.items() if w.terminated(holder) and w.reports[holder].last]
    if w.record and (origin := w.record.origin) and origin.parent:
        ends.append((origin.zxid >> 32, origin.zxid))
    return sorted({end for end in ends if end[1] > after}, reverse=True)


def may_go_back(record: Record, zxid: int) -> bool:
    """Whether the clients must be told that history may have gone back, if the seed's data ends with `zxid`."""
    whole = record.origin is not None and record.origin.whole and zxid >= record.origin.zxid
    return record.state is not State.CREATING and not whole  # an empty tree has no sessions


def all_losses(record: Record) -> tuple[Loss, ...]:
    """The last generations that may lack writes, the record's own included, oldest first."""
    origin = record.origin
    return record.losses if origin is None or origin.whole else (*record.losses, Loss(record.generation, origin.at, origin.zxid))


def earlier_losses(record: Record) -> tuple[Loss, ...]:
    """The losses for the record of the next generation. A generation that no client has seen has lost nothing."""
    return all_losses(record)[-KEPT:] if has_begun(record) else record.losses


def told(record: Record) -> str:
    """When the generation began, and what may be missing since it and since earlier ones; "" if the record does not say."""
    origin, lines = record.origin, [_told(loss) for loss in reversed(all_losses(record))]
    if origin is not None and origin.whole:
        result = "it kept all that the generation before it had" if lines else "nothing was lost"
        lines.insert(0, f"generation {record.generation} began at {instant(origin.at)}: {result}")
    return "\n".join(lines)


def _told(loss: Loss) -> str:
    lost = f"writes after transaction {loss.zxid:#x} may be missing" if loss.zxid else "all earlier writes are missing"
    ended = "and all sessions were ended; see docs/after-lost-writes.md"
    return f"generation {loss.generation} began at {instant(loss.at)}: {lost}, {ended}"
