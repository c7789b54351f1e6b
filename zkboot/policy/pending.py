"""Pending reconfigurations: changes of the members that a leader has proposed, and that are not known to be committed.

ZooKeeper writes a proposal to each voter's disk. After a power cut or a lost leader it can stay there. Then a server waits for a
majority of the proposed voters too, and these may be gone for good. The functions here say when a proposal no longer counts.
"""

from zkboot.model import Configuration, Decision, Holds, Mode, Server, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import UNSEEN, majorities_meet, majority


def without_lost_proposal(w: ClusterView, found: Decision) -> Decision:
    """Return the decision to start, which also sets the pending configuration aside if that can no longer be committed.

    Otherwise the server would also need a majority of the proposed voters, and would never find a leader.
    """
    if not pending_is_over(w):
        return found
    return found._replace(
        reason=f"{found.reason}; a pending change of members that can no longer be committed is set aside", aside=True
    )


def pending_is_over(w: ClusterView) -> bool:
    """Whether the pending configuration on this disk no longer counts.

    With a quorum, it is obsolete if the leader has a later epoch: that leader would know a reconfiguration that was committed.

    Without a quorum there are two cases. Too many of the proposed voters are terminated, so the proposal can never be committed.
    Or the remaining voters are just enough to elect by it, and each majority of the committed configuration shares a voter with
    each of their majorities, so no acknowledged write can be lost.

    A voter that reports `empty` may still come back with its disk. That is safe only because the majorities share a voter.
    """
    data = w.seen.disk.data
    if data is None or data.pending is None:
        return False
    if w.quorum is not None:
        return w.quorum.epoch > data.pending.version >> 32
    if (
        w.seen.quorum is not None
        or w.record is None
        or w.group is None
        or isinstance(w.seen.reports, Unknown)
        or w.lost_successor
    ):
        return False
    pending = data.pending.voters
    committed = data.committed.voters if data.committed is not None else ()
    left = [v for v in pending if not w.server_terminated(v)]
    needed = majority(len(pending))
    if len(left) < needed:
        return True
    if [v.id for v in committed] == [w.own_id]:
        return not any(may_have_committed(w, v, data.pending) for v in left if v.id != w.own_id)
    electing = [v for v in left if not w.lost(v)]
    return len(electing) <= needed and bool(committed) and majorities_meet(committed, pending)


def may_have_committed(w: ClusterView, voter: Server, pending: Configuration) -> bool:
    """Whether that voter may have committed the pending configuration together with this node, the only voter before.

    A power cut can undo the commit on this disk, because ZooKeeper does not sync the folder of its configuration file. A new
    server reports the change only after it has seen itself as a member, so without a report it may have committed.
    """
    report = w.reports.get(w.instance_of(voter) or "")
    if report is None or report.holds in (Holds.JOINING, Holds.UNKNOWN):
        return True
    data = report.data
    return data is not None and any(c is not None and c.version >= pending.version for c in (data.committed, data.pending))


def leads_in_vain(w: ClusterView) -> bool:
    """Whether this server leads but cannot commit its proposed configuration. A new election may solve that."""
    data = w.seen.disk.data
    mode = w.seen.server.mode
    return isinstance(w.seen.quorum, Unknown) and mode is Mode.LEADER and data is not None and data.pending is not None


def cannot_commit(w: ClusterView) -> str:
    unseen = w.seen.condition_ages[UNSEEN].seconds
    return f"server {w.own_id} leads, and for {unseen:.0f} s could not commit its change of members"
