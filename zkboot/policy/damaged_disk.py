"""The decisions of a node whose server is stopped and whose disk is damaged."""

from zkboot.model import Action, Decision, GenerationState
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import make_decision
from zkboot.policy.terminating import quorum_survives_termination


def torn_log_may_be_needed(view: ClusterView) -> bool:
    """Whether the ensemble may need the data in this node's torn log. If it does not, the member syncs with the leader instead.

    A server whose disk was full continues from memory. It has applied writes that only the other servers logged. If these writes
    were the last of an epoch, its log shows no gap, and the server would start without them.
    """
    if view.observation.terminating is True:
        return not quorum_survives_termination(view)
    if view.quorum is None or view.record is None:
        return view.quorum is None
    # Data of another generation is repaired before it goes into quarantine, because the new generation may yet fail.
    return view.record.state is not GenerationState.CREATED or not view.disk_is_of_current_generation


def repair_torn_log(view: ClusterView) -> Decision:
    return make_decision(
        Action.REPAIR_LOG,
        f"a transaction log is torn ({view.observation.disk.why}): it is mended, with every write that it holds",
    )


def quarantine_damaged_data(view: ClusterView) -> Decision:
    text = f"no quorum seen, and this node's disk is damaged ({view.observation.disk.why})"
    return make_decision(
        Action.QUARANTINE, f"{text}: its data is moved into quarantine in {view.observation.resource_names.quarantine_dir}"
    )
