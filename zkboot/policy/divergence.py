"""The warnings about digests that do not match.

A digest mismatch does not tell which of two trees is right, and ZooKeeper computes the digest of some writes wrongly. So it
raises an alarm, and no member stops serving or gives up its data for it.
"""

from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.server_health import has_diverged_from_leader


def divergence_warning(view: ClusterView) -> str:
    """Return what this member has found, and how an operator finds out which tree is right; "" if it has found nothing."""
    own_instance_id = view.observation.me.instance_id
    if has_diverged_from_leader(view):
        return (
            f"server {view.own_server_id} {view.observation.health.symptom}, and either may be right. "
            f"`zkboot restore --path / --before '1s ago' --dry-run` on {own_instance_id} compares it with the bucket. "
            "See docs/diverged-data.md#find-the-wrong-member"
        )
    if view.observation.disk.mismatch:
        return (
            f"server {view.own_server_id} has loaded a tree that does not match its digests from transaction "
            f"{view.observation.disk.mismatch:#x} on. Either a write is missing or changed, "
            "or the leader of that time computed wrong "
            "digests: see docs/diverged-data.md. `zkboot restart` ends this warning"
        )
    return ""
