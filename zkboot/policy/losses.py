"""The proof that a new generation is lossless, and the record of the generations that may lack acknowledged writes.

A write is acknowledged only when a majority of the voters has logged it. So if the final data of at least half of the voters is
known, these voters include a member of that majority, and the newest of their data has every acknowledged write. ZooKeeper's own
election rests on the same argument. A voter's data is final if its server cannot take part in a quorum any more. That is so for
a survivor of a lost majority, and for a terminated member that left a shutdown report.

A shutdown report is a promise to stay stopped. A member that boots again must replace the report before it starts its server.

Each proof is about one generation and the next. The proof outlives a seed that never starts, because no write is acknowledged
meanwhile. What earlier generations have lost stays in the record.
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
    if w.seen.terminating is True:  # this fact is from the instance metadata, which does not lag as EC2's API may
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
    """Return the zxid of the last acknowledged write, as the record proves it while the seed has not started, or else None."""
    if record is None or has_begun(record) or record.origin is None or not record.origin.whole:
        return None
    return record.origin.zxid


def owed(w: ClusterView) -> int | None:
    """Return the zxid up to which a seed uploads its log if it is shut down before its start, or None if it uploads nothing.

    Such a seed may have the only replica of these transactions.
    """
    disk = w.seen.disk
    has_seed_data = is_going(w) and w.is_seed and disk.state is DiskState.DATA and w.counts(disk.identity) and not conflict(w)
    reseeds_from_disk = w.record is not None and w.record.state is State.RESEEDING and not w.record.source
    return proved_end(w.record) if has_seed_data and reseeds_from_disk else None


def why_no_last_report(w: ClusterView) -> str:
    """Return why this node, whose server is stopped, writes no shutdown report, or "" if it writes one."""
    disk = w.seen.disk
    if not is_going(w):
        return "EC2 neither stops nor terminates this instance"
    if w.record is None or not has_begun(w.record) or conflict(w):
        return "no generation is known that has begun to serve"
    if disk.state is not DiskState.DATA or not w.of_generation or disk.data is None or disk.data.committed is None:
        return f"this disk holds no whole data of generation {w.record.generation}"
    return "" if w.vote is not None else "this node is no voter"


def final(w: ClusterView, voter: Server) -> Rank | None:
    """Return the epoch and zxid of that voter's final data, or None if its final data is unknown."""
    holder = w.instance_of(voter) or ""
    report = w.reports.get(holder)
    data = w.contents.get(holder)
    if data is None or data.committed is None or report is None or report.server_id != voter.id:
        return None
    counts = report.last if w.terminated(holder) else report.holds is Holds.DATA and w.valid(holder)
    return rank(data) if counts else None


def electorates(w: ClusterView) -> list[Configuration]:
    """Return the configurations whose voters may have acknowledged a write."""
    if w.record is None or not has_begun(w.record) or w.newest is None:
        return []
    return with_proposals(w.newest, w.contents.values())


def has_all(w: ClusterView, held: Rank) -> bool:
    """Whether data with that epoch and zxid provably has every acknowledged write."""
    if (end := proved_end(w.record)) is not None:
        return held[1] >= end
    return has_every_write(held, electorates(w), lambda voter: final(w, voter))


def loses_nothing(w: ClusterView, backup: Backup) -> bool:
    """Whether a restore is proved to keep every acknowledged write. An operator may also choose another cluster's backup."""
    return w.counts(backup.identity) and has_all(w, (backup.epoch, backup.zxid))


def wanted_ends(w: ClusterView) -> list[Rank]:
    """Return the ends of logs to search the bucket for, newest first.

    Each end has every acknowledged write. The list is empty if a survivor's data is lossless already.
    """
    if w.holdings and has_all(w, w.holdings[0].rank):
        return []
    known = {final(w, voter) for configuration in electorates(w) for voter in configuration.voters}
    if (proved := proved_end(w.record)) is not None:
        known = {(proved >> 32, proved)}
    return sorted((end for end in known if end is not None and has_all(w, end)), reverse=True)


def reported_ends(w: ClusterView, after: int) -> list[Rank]:
    """Return the ends of logs after a zxid that shutdown reports or the generation's origin name, newest first.

    A restore up to such an end loses fewer writes, even if it is not provably lossless.
    """
    ends = [rank(data) for holder, data in w.contents.items() if w.terminated(holder) and w.reports[holder].last]
    origin = w.record.origin if w.record else None
    if origin and origin.parent:
        ends.append((origin.zxid >> 32, origin.zxid))
    return sorted({end for end in ends if end[1] > after}, reverse=True)


def may_go_back(record: Record, zxid: int) -> bool:
    """Whether acknowledged writes may be missing if the seed's data ends with `zxid`, so that the clients must be told."""
    whole = record.origin is not None and record.origin.whole and zxid >= record.origin.zxid
    return record.state is not State.CREATING and not whole  # an empty tree has no sessions


def all_losses(record: Record) -> tuple[Loss, ...]:
    """Return the last generations that may lack writes, oldest first. The record's own generation is included."""
    origin = record.origin
    return record.losses if origin is None or origin.whole else (*record.losses, Loss(record.generation, origin.at, origin.zxid))


def earlier_losses(record: Record) -> tuple[Loss, ...]:
    """Return the losses for the record of the next generation. A generation that no client has seen has lost nothing."""
    return all_losses(record)[-KEPT:] if has_begun(record) else record.losses


def told(record: Record) -> str:
    """Return when the generation began, and which writes it and earlier generations may lack, or "" if that is unrecorded."""
    origin = record.origin
    lines = [_told(loss) for loss in reversed(all_losses(record))]
    if origin is not None and origin.whole:
        result = "it kept all that the generation before it had" if lines else "nothing was lost"
        lines.insert(0, f"generation {record.generation} began at {instant(origin.at)}: {result}")
    return "\n".join(lines)


def _told(loss: Loss) -> str:
    lost = f"writes after transaction {loss.zxid:#x} may be missing" if loss.zxid else "all earlier writes are missing"
    ended = "and all sessions were ended; see docs/after-lost-writes.md"
    return f"generation {loss.generation} began at {instant(loss.at)}: {lost}, {ended}"
