"""This node's server has loaded a tree that does not match the digests in its own log: transactions are missing or changed.

A member joins again as soon as the others can do without it. Until then it serves and votes, because all members may have the
same finding. An only voter has no other copy, so an operator decides.
"""

from zkboot.model import Action, Decision, DiskState, State
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.no_quorum import record_lets
from zkboot.policy.ranking import newest_first, on_disk
from zkboot.policy.shared import halt, say, wait_with_advice


def finding(w: ClusterView) -> str:
    return f"server {w.own_id} has loaded a wrong tree (digest mismatch from transaction {w.seen.disk.mismatch:#x} on)"


def is_only_copy(w: ClusterView) -> bool:
    """This data may start or runs, and no other voter is known."""
    disk = w.seen.disk
    known = w.quorum.configuration if w.quorum else disk.data.committed if disk.data else None
    alone = known is not None and [voter.id for voter in known.voters] == [w.own_id]
    return alone and disk.state is DiskState.DATA and (record_lets(w) or w.seen.record is None)


def can_be_replaced(w: ClusterView) -> bool:
    """The tree is wrong, and the quorum is that of a created generation."""
    created = w.record is not None and w.record.state is State.CREATED
    return bool(w.seen.disk.mismatch) and created and w.of_generation and w.seen.terminating is False


def stop_and_halt(w: ClusterView) -> Decision:
    if w.seen.server.running:
        return say(Action.STOP, f"{finding(w)}: stopped, so that no member copies it")
    me, zxid = w.seen.me.instance_id, w.seen.disk.mismatch
    reports = [report for i, report in w.reports.items() if i != me and w.counts(report.identity) and not w.terminated(i)]
    others = newest_first((held for report in reports for held in on_disk(report)), w.record, w.observers)
    return halt(
        f"{finding(w)}. It is the only voter, and stays stopped. An operator must choose:",
        *(f"`zkboot reseed --replace-live` on {i} continues from its data ({last:#x})" for (_, last), i, _ in others[:1]),
        f"`zkboot restore --replace-live --before {zxid:#x}` goes back to the tree before that, and loses all later writes",
        f"`zkboot reseed --replace-live` on {me} accepts this tree, in which writes are missing or changed",
    )


def wait_for_others(w: ClusterView) -> Decision:
    then = "that takes three instances; `zkboot status` shows who is missing"
    return wait_with_advice(f"waiting: {finding(w)}. It joins again as soon as the others can do without it: {then}")
