"""The warnings about digests that do not match.

A digest mismatch does not tell which of two trees is right, and ZooKeeper computes the digest of some writes wrongly. So it
raises an alarm, and no member stops serving or gives up its data for it.
"""

from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.health import differs


def warning(view: ClusterView) -> str:
    """Return what this member has found, and how an operator finds out which tree is right; "" if it has found nothing."""
    me = view.seen.me.instance_id
    if differs(view):
        return (
            f"server {view.own_id} {view.seen.vitals.symptom}, and either may be right. "
            f"`zkboot restore --path / --before '1s ago' --dry-run` on {me} compares it with the bucket. If that lists znodes "
            f"that no client has just written, this member is wrong: `aws ec2 terminate-instances --instance-ids {me}`"
        )
    if view.seen.disk.mismatch:
        return (
            f"server {view.own_id} has loaded a tree that does not match its digests from transaction "
            f"{view.seen.disk.mismatch:#x} on. Either a write is missing or changed, or the leader of that time computed wrong "
            'digests: see "A drill failed, or a tree differs" in the manual. `zkboot restart` ends this warning'
        )
    return ""
