"""The decisions before the first quorum of a cluster or of a generation: to create the cluster, and to build or await a seed."""

from zkboot.model import Action, Decision, DiskState, GenerationState
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.conflicts import advise_listing_record_versions
from zkboot.policy.lost_record import find_instance_with_newest_data
from zkboot.policy.row_helpers import (
    ADVICE_ON_MOVED_BACKUPS,
    MAY_LOSE_WRITES,
    make_decision,
    make_halt_decision,
    termination_reason,
)
from zkboot.policy.terms import SOURCE_ACCEPTED_DATA_LOSS


def halt_for_lost_record(view: ClusterView) -> Decision:
    """Halt because the cluster has no record although traces of it exist, and list the operator's choices."""
    observation = view.observation
    problem = f"cluster {observation.cluster} has no record, but there is {describe_former_cluster_traces(view)}"
    restore_command = observation.copy_restore_advice
    # With a command, the only trace is the backups: no cluster of this name is known to have run here.
    if restore_command and len(list_former_cluster_traces(view)) == 1:
        return make_halt_decision(
            f"{problem}. This is expected in a new region, because zkboot never creates a cluster over existing data "
            "(an empty cluster needs another backup.prefix)",
            f"to continue from these backups, run {restore_command}",
        )
    deleted = "If that cluster was deleted on purpose, delete the parameter too: a new, empty cluster then begins. Else the"
    opening = f"If {ADVICE_ON_MOVED_BACKUPS}. {deleted}" if is_only_ssm_marker_left(view) else "The"
    choices = [f"put the record back: {advise_listing_record_versions(view)}"]
    if adoption := advise_adoption(view, "if "):
        choices.append(adoption)
    if newest_instance := find_instance_with_newest_data(view):
        reseed = f"`zkboot reseed` on {newest_instance} continues from the newest disk, {MAY_LOSE_WRITES}"
        choices.append(f"if the bucket has no version of it, {reseed}")
    restore_command = restore_command or "`zkboot restore --adopt-cluster-id` on one node: it continues from the newest backup"
    choices.append(f"if only backups are left, or this is a new region, run {restore_command}, {MAY_LOSE_WRITES}")
    return make_halt_decision(
        f"{problem}. {opening} record is lost, and zkboot never creates a cluster over existing data",
        *choices,
    )


def advise_adoption(view: ClusterView, prefix: str) -> str:
    """Return the advice on how to adopt this disk's data if it was made without zkboot, or "" if there is no such data."""
    disk = view.observation.disk
    if disk.state is not DiskState.DATA or disk.identity is not None:
        return ""
    last_member_advice = "; if no member of it is left, run `zkboot adopt`" if view.is_unadopted_voter else ""
    advice = "the ensemble of this disk's data serves without this node, run `zkboot adopt --through MEMBER` here"
    return f"{prefix}{advice}{last_member_advice}"


def describe_former_cluster_traces(view: ClusterView) -> str:
    """Return the first three traces of a former cluster in words, or "" if there are none."""
    return " and ".join(list_former_cluster_traces(view)[:3])


def is_only_ssm_marker_left(view: ClusterView) -> bool:
    """Whether nothing is left of the former cluster but its cluster id marker in SSM, as after a stack was destroyed."""
    return list_former_cluster_traces(view) == [view.observation.ssm_marker]


def list_former_cluster_traces(view: ClusterView) -> list[str]:
    """Return all evidence of a former cluster, in words: on this node, in reports, in cluster id markers and in backups."""
    disk = view.observation.disk
    evidence = []
    cluster_text = f" of cluster {disk.identity.cluster_id}" if disk.identity else ""
    if disk.state in (DiskState.DATA, DiskState.DAMAGED):
        evidence.append(f"data on this disk{cluster_text}")
    elif disk.identity is not None:
        evidence.append(f"an empty disk{cluster_text} on this node")
    if disk.archives:
        evidence.append(f"quarantined data on this node ({disk.archives[0].name})")
    evidence += [
        f"a report of {r.instance_id} that names {r.identity.cluster_id if r.identity else 'archives'}"
        for r in view.reports.values()
        if r.identity or r.archives or r.data
    ]
    if isinstance(view.observation.witnesses, tuple):
        evidence += view.observation.witnesses
    if view.newest_backup is not None:
        evidence.append(f"the backup {view.newest_backup.name}")
    return evidence


def must_wait_to_create_cluster(view: ClusterView) -> bool:
    """Whether fewer instances have registered than the group desires, or this node may not create the cluster."""
    assert view.group is not None
    is_registered = any(i.id == view.observation.me.instance_id for i in view.registered_instances)
    return not is_registered or len(view.registered_instances) < view.group.desired or view.observation.terminating is True


def wait_for_instances(view: ClusterView) -> Decision:
    assert view.group is not None
    if view.observation.terminating is True:
        return make_decision(Action.WAIT, f"waiting: {termination_reason(view)}; it creates nothing")
    if view.is_in_observer_group:
        return make_decision(
            Action.WAIT, "waiting: this instance is an observer, and joins when the voters have created the cluster"
        )
    registered_ids = {i.id for i in view.registered_instances}
    missing = [
        f"{i.id} ({i.address or 'no address yet'}, {i.lifecycle or i.state})"
        for i in sorted(view.group.instances.values())
        if i.lifecycle and i.id not in registered_ids and i.id not in view.observer_group_instances
    ]
    absent_count = view.group.desired - len(registered_ids) - len(missing)
    if absent_count > 0:
        missing.append(f"{absent_count} not launched yet")
    registered_text = ", ".join(f"{i.id} ({i.address})" for i in view.registered_instances) or "nobody"
    awaited = f"missing: {', '.join(missing)}" if missing else "one of them creates the cluster"
    return make_decision(
        Action.WAIT, f"waiting: {len(registered_ids)} of {view.group.desired} instances registered: {registered_text}; {awaited}"
    )


def create_cluster(view: ClusterView) -> Decision:
    registered_text = ", ".join(i.id for i in view.registered_instances)
    return make_decision(
        Action.CREATE,
        f"all {len(view.registered_instances)} instances are registered ({registered_text}) and no older ensemble exists: "
        f"creating cluster {view.observation.cluster}",
    )


def can_build_seed_disk(view: ClusterView) -> bool:
    """Whether the data for the seed's disk exists, or the disk is already built."""
    disk = view.observation.disk
    record = view.record
    assert record is not None
    if record.state is GenerationState.CREATING:
        return disk.state is DiskState.EMPTY or record.source == SOURCE_ACCEPTED_DATA_LOSS
    if record.state is GenerationState.RESTORING:
        return not view.restore_was_abandoned
    if any(quarantined.name == record.source and not quarantined.damaged for quarantined in disk.archives):
        return True
    restored_from_quarantine = bool(record.source) and disk.identity is not None and disk.identity.cluster_id == record.cluster_id
    return disk.state is DiskState.DATA and (view.data_is_current(disk.identity) or restored_from_quarantine)


def should_abandon_failing_restore(view: ClusterView) -> bool:
    """Whether the seed abandons its restore if the download fails once more, so that the members' data serves again.

    A restore of data that is newer than the members' is never abandoned for that reason: its writes would be lost.
    """
    assert view.record is not None
    origin = view.record.origin
    disk = view.observation.disk
    former_zxids = [zxid for (_, zxid), _, _ in view.ranked_survivor_data]
    if disk.data and view.data_is_current(disk.identity):
        former_zxids.append(disk.data.zxid)
    if origin is None or not former_zxids or view.observation.date - origin.at <= view.observation.limits.start:
        return False
    return not origin.parent or origin.zxid < max(former_zxids)


def own_report_matches_disk(view: ClusterView) -> bool:
    report = view.own_report
    return report is not None and report.holds.value == view.observation.disk.state.value


def build_seed(view: ClusterView) -> Decision:
    """Build the seed's disk. If its data is gone, report the disk's state instead, so that another node can become the seed."""
    assert view.record is not None
    seed = f"this node is the seed of generation {view.record.generation} ({view.record.state})"
    if can_build_seed_disk(view):
        source_text = f" from the backup {view.record.source}" if view.record.state is GenerationState.RESTORING else ""
        has_other_data = view.record.source and view.observation.disk.state is not DiskState.EMPTY
        quarantine_note = "; other data on its disk is quarantined first" if has_other_data else ""
        return make_decision(
            Action.BUILD_SEED, f"{seed}: building its disk{source_text}, then starting its server{quarantine_note}"
        )
    problem = "its restore was given up" if view.restore_was_abandoned else f"its disk is {view.observation.disk.state} now"
    return make_decision(Action.REPORT, f"{seed}, but {problem}: what the disk holds is reported, so that others may go on")


def should_wait_for_seed(view: ClusterView) -> bool:
    """Whether another node is the seed of a generation that is not created yet, is the only voter, and can still finish."""
    return (
        view.record is not None
        and view.record.state is not GenerationState.CREATED
        and not view.is_seed
        and not view.seed_cannot_finish
        and view.seed_is_only_voter
    )


def wait_for_seed(view: ClusterView) -> Decision:
    """Wait until the seed leads. A node without data starts its server already, and a server with older data is stopped."""
    assert view.record is not None
    disk = view.observation.disk
    running = view.observation.server.running
    seed = f"{view.record.seed}, the seed of generation {view.record.generation}"
    if view.observation.terminating is True:
        return make_decision(Action.WAIT, f"waiting: {termination_reason(view)}; it does not join {seed}")
    if disk.state is DiskState.EMPTY and view.is_in_observer_group and not running:
        return make_decision(Action.WAIT, f"waiting: {seed}, does not lead yet; this instance is an observer, and joins then")
    if disk.state is DiskState.EMPTY:
        if running and view.disk_is_of_current_generation:
            return make_decision(Action.WAIT, f"waiting: {seed}, does not lead yet")
        return make_decision(Action.JOIN, f"starting beside {seed}, to join as soon as it leads")
    if not view.disk_is_of_current_generation and running:
        return make_decision(Action.STOP, f"stopped: data of an older generation waits until {seed} leads")
    if view.disk_is_of_current_generation:
        return make_decision(Action.WAIT, f"waiting: {seed}, has not proved its quorum yet")
    return make_decision(Action.WAIT, f"waiting: {seed}, does not lead yet; this node keeps its data until then")
