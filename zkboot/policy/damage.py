"""This node's server is stopped, and its disk is damaged."""

from zkboot.model import Action, Decision, State
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.shared import say
from zkboot.policy.terminating import is_dispensable


def is_needed(w: ClusterView) -> bool:
    """Whether the data in a torn log may be needed. If it is not, the member copies the leader's data.

    A server whose disk was full goes on from memory. It has applied writes that only the others logged. If they were the last of
    an epoch, its log shows no gap, and it would start without them.
    """
    if w.seen.terminating is True:
        return not is_dispensable(w)
    if w.quorum is None or w.record is None:
        return w.quorum is None
    return w.record.state is not State.CREATED or not w.of_generation  # it is archived whole: the new generation may yet fail


def mend(w: ClusterView) -> Decision:
    return say(Action.MEND, f"a transaction log is torn ({w.seen.disk.why}): it is mended, with every write that it holds")


def archive(w: ClusterView) -> Decision:
    text = f"no quorum seen, and this node's disk is damaged ({w.seen.disk.why})"
    return say(Action.ARCHIVE, f"{text}: its data is moved to an archive in {w.seen.places.archives}")
