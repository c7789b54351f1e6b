"""Digests that do not match. They prove that two trees differ, not which is right. So no member gives up its data for them.

A member serves and warns, and an operator compares it with the bucket. Only a restore halts: no client has seen its tree yet, and
the bucket has earlier ones.
"""

from zkboot.model import Action, Decision, DiskState, State
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.health import differs
from zkboot.policy.no_quorum import record_lets
from zkboot.policy.ranking import newest_first, on_disk
from zkboot.policy.shared import halt, say


def finding(w: ClusterView) -> str:
    return f"server {w.own_id} has loaded a tree that does not match its digests from transaction {w.seen.disk.mismatch:#x} on"


def warning(w: ClusterView) -> str:
    """What this member has found, and how an operator finds out which tree is right; "" for nothing."""
    me = w.seen.me.instance_id
    compare = f"`zkboot restore --path / --before '1s ago' --dry-run` on {me} compares it with the bucket"
    if differs(w):
        return (
            f"server {w.own_id} {w.seen.vitals.symptom}, and either may be right. {compare}. If that lists znodes that no client "
            f"has just written, this member is wrong: `aws ec2 terminate-instances --instance-ids {me}`"
        )
    if w.seen.disk.mismatch:
        see = 'see "A drill failed, or a tree differs" in the manual'
        return f"{finding(w)}. This tree or a former leader's is wrong: {see}. `zkboot restart` ends this warning"
    return ""


def is_only_copy(w: ClusterView) -> bool:
    """This data may start or runs, and no other voter is known."""
    disk = w.seen.disk
    known = w.quorum.configuration if w.quorum else disk.data.committed if disk.data else None
    alone = known is not None and [voter.id for voter in known.voters] == [w.own_id]
    return alone and disk.state is DiskState.DATA and (record_lets(w) or w.seen.record is None)


def halts_own_restore(w: ClusterView) -> bool:
    """This node is the seed of a restore that lacks nothing but an operator's word for its tree."""
    restores = w.record is not None and w.record.state is State.RESTORING and w.record.intent is None
    return restores and w.is_seed and w.of_generation and bool(w.seen.disk.mismatch) and not w.seed_gone


def stop_and_halt(w: ClusterView) -> Decision:
    if w.seen.server.running:
        return say(Action.STOP, f"{finding(w)}: stopped, so that no member copies it")
    me, zxid = w.seen.me.instance_id, w.seen.disk.mismatch
    reports = [report for i, report in w.reports.items() if i != me and w.counts(report.identity) and not w.terminated(i)]
    others = newest_first((held for report in reports for held in on_disk(report)), w.record, w.observers)
    return halt(
        f"{finding(w)}. Writes may be missing or changed in this restored data, so it stays stopped. An operator must choose:",
        *(f"`zkboot reseed --replace-live` on {i} continues from its data ({last:#x})" for (_, last), i, _ in others[:1]),
        f"`zkboot restore --replace-live --before {zxid:#x}` goes back to the tree before that, and loses all later writes",
        f"`zkboot reseed --replace-live` on {me} accepts this tree, which is right if the former leader's was wrong",
    )
