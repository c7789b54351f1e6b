"""The decisions before the first quorum of a cluster or of a generation: to create the cluster, and to build or await a seed."""

from zkboot.model import Action, Decision, DiskState, State
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.conflicts import versions
from zkboot.policy.lost_record import newest_disk
from zkboot.policy.shared import halt, say, why_it_goes
from zkboot.policy.terms import ACCEPTED


def halt_record_lost(w: ClusterView) -> Decision:
    """Halt because the cluster has no record although traces of it exist, and list the operator's choices."""
    deleted = "If that cluster was deleted on purpose, delete the parameter too: a new, empty cluster then begins. Else the"
    opening = deleted if only_parameter_left(w) else "The"
    choices = [f"put the record back: {versions(w)}"]
    if best := newest_disk(w):
        choices.append(f"if the bucket has no version of it, `zkboot reseed` on {best} continues from the newest disk")
    choices.append(
        "if only backups are left, or this is a new region, run `zkboot restore --adopt-cluster-id` on one node: "
        "it continues from the newest backup"
    )
    if adoption := adopting(w, "if "):
        choices.append(adoption)
    return halt(
        f"cluster {w.seen.cluster} has no record, but there is {remains(w)}. "
        f"{opening} record is lost, and zkboot never creates a cluster over existing data. An operator must choose:",
        *choices,
    )


def adopting(w: ClusterView, where: str) -> str:
    """Return the advice on how to adopt this disk's data if it was made without zkboot, or "" if there is no such data."""
    disk = w.seen.disk
    if disk.state is not DiskState.DATA or disk.identity is not None:
        return ""
    alone = "; if no member of it is left, run `zkboot adopt`" if w.partly_adopted else ""
    advice = "the ensemble of this disk's data serves without this node, run `zkboot adopt --through MEMBER` here"
    return f"{where}{advice}{alone}"


def remains(w: ClusterView) -> str:
    """Return the first three traces of a former cluster in words, or "" if there are none."""
    return " and ".join(traces(w)[:3])


def only_parameter_left(w: ClusterView) -> bool:
    """Whether nothing is left of the former cluster but its cluster id marker in SSM, as after a stack was destroyed."""
    return traces(w) == [w.seen.parameter]


def traces(w: ClusterView) -> list[str]:
    """Return all evidence of a former cluster, in words: on this node, in reports, in cluster id markers and in backups."""
    disk = w.seen.disk
    found = []
    of = f" of cluster {disk.identity.cluster_id}" if disk.identity else ""
    if disk.state in (DiskState.DATA, DiskState.DAMAGED):
        found.append(f"data on this disk{of}")
    elif disk.identity is not None:
        found.append(f"an empty disk{of} on this node")
    if disk.archives:
        found.append(f"an archive on this node ({disk.archives[0].name})")
    found += [
        f"a report of {r.instance_id} that names {r.identity.cluster_id if r.identity else 'archives'}"
        for r in w.reports.values()
        if r.identity or r.archives or r.data
    ]
    if isinstance(w.seen.witnesses, tuple):
        found += w.seen.witnesses
    if w.backup is not None:
        found.append(f"the backup {w.backup.name}")
    return found


def incomplete(w: ClusterView) -> bool:
    """Whether fewer instances have registered than the group desires, or this node may not create the cluster."""
    assert w.group is not None
    mine = any(i.id == w.seen.me.instance_id for i in w.registered)
    return not mine or len(w.registered) < w.group.desired or w.seen.terminating is True


def wait_for_instances(w: ClusterView) -> Decision:
    assert w.group is not None
    if w.seen.terminating is True:
        return say(Action.WAIT, f"waiting: {why_it_goes(w)}; it creates nothing")
    if w.observes:
        return say(Action.WAIT, "waiting: this instance is an observer, and joins when the voters have created the cluster")
    there = {i.id for i in w.registered}
    missing = [
        f"{i.id} ({i.address or 'no address yet'}, {i.lifecycle or i.state})"
        for i in sorted(w.group.instances.values())
        if i.lifecycle and i.id not in there and i.id not in w.observers
    ]
    absent_count = w.group.desired - len(there) - len(missing)
    if absent_count > 0:
        missing.append(f"{absent_count} not launched yet")
    here = ", ".join(f"{i.id} ({i.address})" for i in w.registered) or "nobody"
    awaited = f"missing: {', '.join(missing)}" if missing else "one of them creates the cluster"
    return say(Action.WAIT, f"waiting: {len(there)} of {w.group.desired} instances registered: {here}; {awaited}")


def create(w: ClusterView) -> Decision:
    here = ", ".join(i.id for i in w.registered)
    return say(
        Action.CREATE,
        f"all {len(w.registered)} instances are registered ({here}) and no older ensemble exists: creating "
        f"cluster {w.seen.cluster}",
    )


def buildable(w: ClusterView) -> bool:
    """Whether the data for the seed's disk exists, or the disk is already built."""
    disk = w.seen.disk
    record = w.record
    assert record is not None
    if record.state is State.CREATING:
        return disk.state is DiskState.EMPTY or record.source == ACCEPTED
    if record.state is State.RESTORING:
        return not w.given_up
    if any(kept.name == record.source and not kept.damaged for kept in disk.archives):
        return True
    brought_back = bool(record.source) and disk.identity is not None and disk.identity.cluster_id == record.cluster_id
    return disk.state is DiskState.DATA and (w.counts(disk.identity) or brought_back)


def goes_back_to_former_data(w: ClusterView) -> bool:
    """Whether the seed abandons its restore if the download fails once more, so that the members' data serves again.

    A restore of data that is newer than the members' is never abandoned for that reason: its writes would be lost.
    """
    assert w.record is not None
    origin = w.record.origin
    own = w.seen.disk
    former = [zxid for (_, zxid), _, _ in w.holdings]
    if own.data and w.counts(own.identity):
        former.append(own.data.zxid)
    if origin is None or not former or w.seen.date - origin.at <= w.seen.limits.start:
        return False
    return not origin.parent or origin.zxid < max(former)


def reported_true(w: ClusterView) -> bool:
    report = w.own_report
    return report is not None and report.holds.value == w.seen.disk.state.value


def build_seed(w: ClusterView) -> Decision:
    """Build the seed's disk. If its data is gone, report the disk's state instead, so that another node can become the seed."""
    assert w.record is not None
    seed = f"this node is the seed of generation {w.record.generation} ({w.record.state})"
    if buildable(w):
        of = f" from the backup {w.record.source}" if w.record.state is State.RESTORING else ""
        in_the_way = w.record.source and w.seen.disk.state is not DiskState.EMPTY
        old = "; other data on its disk is archived first" if in_the_way else ""
        return say(Action.SEED, f"{seed}: building its disk{of}, then starting its server{old}")
    but = "its restore was given up" if w.given_up else f"its disk is {w.seen.disk.state} now"
    return say(Action.REPORT, f"{seed}, but {but}: what the disk holds is reported, so that others may go on")


def beside_seed(w: ClusterView) -> bool:
    """Whether another node is the seed of a generation that is not created yet, is the only voter, and can still finish."""
    return (
        w.record is not None and w.record.state is not State.CREATED and not w.is_seed and not w.seed_gone and w.only_seed_votes
    )


def wait_for_seed(w: ClusterView) -> Decision:
    """Wait until the seed leads. A node without data starts its server already, and a server with older data is stopped."""
    assert w.record is not None
    disk = w.seen.disk
    running = w.seen.server.running
    holder = f"{w.record.seed}, the seed of generation {w.record.generation}"
    if w.seen.terminating is True:
        return say(Action.WAIT, f"waiting: {why_it_goes(w)}; it does not join {holder}")
    if disk.state is DiskState.EMPTY and w.observes and not running:
        return say(Action.WAIT, f"waiting: {holder}, does not lead yet; this instance is an observer, and joins then")
    if disk.state is DiskState.EMPTY:
        if running and w.of_generation:
            return say(Action.WAIT, f"waiting: {holder}, does not lead yet")
        return say(Action.JOIN, f"starting beside {holder}, to join as soon as it leads")
    if not w.of_generation and running:
        return say(Action.STOP, f"stopped: data of an older generation waits until {holder} leads")
    if w.of_generation:
        return say(Action.WAIT, f"waiting: {holder}, has not proved its quorum yet")
    return say(Action.WAIT, f"waiting: {holder}, does not lead yet; this node keeps its data until then")
