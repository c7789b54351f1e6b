"""The decision of a member whose server serves on, although some of its files were deleted.

The small files are written again in place. Snapshots and logs cannot be, so their loss is damage, and `member` lets the members
join again one after the other.
"""

from zkboot.model import Action, ClusterIdentity, Decision, DiskState
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import make_decision


def must_rewrite_files(view: ClusterView) -> bool:
    """Whether small files are missing, or the disk does not show yet that the server's log was deleted."""
    server = view.observation.server
    state = view.observation.disk.state
    return state is not DiskState.UNKNOWN and (
        bool(server.missing_files) or (server.has_deleted_log and state is not DiskState.DAMAGED)
    )


def identity_of_running_server(view: ClusterView) -> ClusterIdentity | None:
    """Return the cluster and generation for which zkboot has set this node's server up, or None if that is unknown.

    Without the generation file, the node's own report must name the current generation. A server that is not adopted yet has
    neither.
    """
    if view.observation.disk.identity is not None or view.record is None or view.own_report is None:
        return view.observation.disk.identity
    current = ClusterIdentity(view.record.cluster_id, view.record.generation)
    return current if view.own_report.identity == current else None


def rewrite_files(view: ClusterView) -> Decision:
    server = view.observation.server
    findings = [f"it has lost {', '.join(server.missing_files)}: written again"] if server.missing_files else []
    if server.has_deleted_log:
        findings.append("its transaction log was deleted: the disk is marked as damaged")
    return make_decision(Action.REWRITE_FILES, f"server {view.own_server_id} serves, but {'; '.join(findings)}")
