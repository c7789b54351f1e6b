"""Pending reconfigurations: changes of the members that a leader has proposed, and that are not known to be committed.

ZooKeeper writes a proposal to each voter's disk. After a power cut or a lost leader it can stay there. Then a server waits for a
majority of the proposed voters too, and these may be gone for good. The functions here say when a proposal no longer counts.
"""

from zkboot.model import Configuration, Decision, Mode, ReportedState, Server, Unknown, majority_of
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import CONDITION_NO_QUORUM_SEEN, majorities_intersect
from zkboot.zxids import epoch_of


def set_aside_obsolete_proposal(view: ClusterView, decision: Decision) -> Decision:
    """Return the decision to start, which also sets the pending configuration aside if that can no longer be committed.

    Otherwise the server would also need a majority of the proposed voters, and would never find a leader.
    """
    if not pending_reconfiguration_is_obsolete(view):
        return decision
    return decision._replace(
        reason=f"{decision.reason}; a pending change of members that can no longer be committed is set aside", aside=True
    )


def pending_reconfiguration_is_obsolete(view: ClusterView) -> bool:
    """Whether the pending configuration on this disk no longer counts.

    With a quorum, it is obsolete if the leader has a later epoch: that leader would know a reconfiguration that was committed.

    Without a quorum there are two cases. Too many of the proposed voters are terminated, so the proposal can never be committed.
    Or the remaining voters are just enough to elect by it, and each majority of the committed configuration shares a voter with
    each of their majorities, so no acknowledged write can be lost.

    A voter that reports `empty` may still come back with its disk. That is safe only because the majorities share a voter.
    """
    data = view.observation.disk.data
    if data is None or data.pending is None:
        return False
    if view.quorum is not None:
        return view.quorum.epoch > epoch_of(data.pending.version)
    if (
        view.observation.quorum is not None
        or view.record is None
        or view.group is None
        or isinstance(view.observation.reports, Unknown)
        or view.pending_configuration_with_lost_majority
    ):
        return False
    pending = data.pending.voters
    committed = data.committed.voters if data.committed is not None else ()
    not_terminated = [v for v in pending if not view.server_is_terminated(v)]
    needed = majority_of(len(pending))
    if len(not_terminated) < needed:
        return True
    if [v.id for v in committed] == [view.own_server_id]:
        return not any(voter_may_have_committed(view, v, data.pending) for v in not_terminated if v.id != view.own_server_id)
    electing = [v for v in not_terminated if not view.voter_is_lost(v)]
    return len(electing) <= needed and bool(committed) and majorities_intersect(committed, pending)


def voter_may_have_committed(view: ClusterView, voter: Server, pending: Configuration) -> bool:
    """Whether that voter may have committed the pending configuration together with this node, the only voter before.

    A power cut can undo the commit on this disk, because ZooKeeper does not sync the folder of its configuration file. A new
    server reports the change only after it has seen itself as a member, so without a report it may have committed.
    """
    report = view.reports.get(view.instance_id_of(voter) or "")
    if report is None or report.holds in (ReportedState.JOINING, ReportedState.UNKNOWN):
        return True
    data = report.data
    return data is not None and any(c is not None and c.version >= pending.version for c in (data.committed, data.pending))


def leader_cannot_commit_reconfiguration(view: ClusterView) -> bool:
    """Whether this server leads but cannot commit its proposed configuration. A new election may solve that."""
    data = view.observation.disk.data
    mode = view.observation.server.mode
    return isinstance(view.observation.quorum, Unknown) and mode is Mode.LEADER and data is not None and data.pending is not None


def describe_stalled_reconfiguration(view: ClusterView) -> str:
    seconds = view.observation.condition_ages[CONDITION_NO_QUORUM_SEEN].seconds
    return f"server {view.own_server_id} leads, and for {seconds:.0f} s could not commit its change of members"
