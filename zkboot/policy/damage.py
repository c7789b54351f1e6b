"""This node's server is stopped, and its disk is damaged."""

from zkboot.model import Action, Decision
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.shared import say


def mend(w: ClusterView) -> Decision:
    return say(Action.MEND, f"a transaction log is torn ({w.seen.disk.why}): it is mended, with every write that it holds")


def archive(w: ClusterView) -> Decision:
    text = f"no quorum seen, and this node's disk is damaged ({w.seen.disk.why})"
    return say(Action.ARCHIVE, f"{text}: its data is moved to an archive in {w.seen.places.archives}")
