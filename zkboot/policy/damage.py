"""The decisions of a node whose server is stopped and whose disk is damaged."""

from zkboot.model import Action, Decision, State
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.shared import say
from zkboot.policy.terminating import is_dispensable


def is_needed(w: ClusterView) -> bool:
    """Whether the ensemble may need the data in this node's torn log. If it does not, the member syncs with the leader instead.

    A server whose disk was full continues from memory. It has applied writes that only the other servers logged. If these writes
    were the last of an epoch, its log shows no gap, and the server would start without them.
    """
    if w.seen.terminating is True:
        return not is_dispensable(w)
    if w.quorum is None or w.record is None:
        return w.quorum is None
    # Data of another generation is repaired before it goes into quarantine, because the new generation may yet fail.
    return w.record.state is not State.CREATED or not w.of_generation


def mend(w: ClusterView) -> Decision:
    return say(Action.MEND, f"a transaction log is torn ({w.seen.disk.why}): it is mended, with every write that it holds")


def archive(w: ClusterView) -> Decision:
    text = f"no quorum seen, and this node's disk is damaged ({w.seen.disk.why})"
    return say(Action.ARCHIVE, f"{text}: its data is moved to an archive in {w.seen.places.archives}")
