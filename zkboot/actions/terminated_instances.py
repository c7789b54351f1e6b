"""This module cleans up after terminated instances: it ends their lifecycle hooks, and deletes their reports.

Otherwise one report would stay for each instance that ever existed. That would slow down a cycle without a quorum, which reads
all reports and asks EC2 about each instance.
"""

from zkboot.model import GenerationState
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.reports import report_is_obsolete
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World


def complete_dead_termination_hooks(world: World, settings: Settings, view: ClusterView) -> None:
    """Complete the termination hooks of instances that were terminated without leaving, for example because their host failed.

    Auto Scaling would wait for each such instance until the hook times out, and `terraform apply` waits for that before it
    replaces one instance refresh by another. Only the leader does this. Raises UnknownFact.
    """
    if not view.is_leader or view.group is None:
        return
    for instance in view.group.instances.values():
        if (instance.state, instance.lifecycle) == ("terminated", "Terminating:Wait"):
            with step("forget"):
                world.group.complete_hook(settings.aws.termination_hook, instance.id)


def abandon_dead_launch_hooks(world: World, settings: Settings, view: ClusterView) -> None:
    """Abandon the launch hooks of instances that were terminated during their launch, so that Auto Scaling replaces them.

    Auto Scaling would count each such instance until the hook times out. Every node does this for both groups, because there may
    be no leader, and only an observer may be left. Raises UnknownFact.
    """
    for instance in view.group.instances.values() if view.group else ():
        if (instance.state, instance.lifecycle) == ("terminated", "Pending:Wait"):
            with step("forget"):
                world.group.abandon_hook(settings.aws.launch_hook, instance.id)


def delete_old_reports(world: World, settings: Settings, view: ClusterView) -> None:
    """Delete the reports that no longer matter, of instances that EC2 no longer knows.

    Only the leader of a healthy ensemble does this. If an instance still lives, it writes its report again. Raises UnknownFact.
    """
    record, group = view.record, view.group
    if not view.is_leader or group is None or record is None or record.state is not GenerationState.CREATED:
        return
    listing = records.list_reports(world.store, settings.cluster)
    # A new report may belong to an instance that EC2 does not list yet.
    old_ids = {instance_id for instance_id, entry in listing.items() if group.date - entry.modified > settings.timing.consistency}
    unlisted_ids = frozenset(old_ids - group.instances.keys())
    if not unlisted_ids:
        return
    described = world.group.describe_group(unlisted_ids)
    if not described.lists_me:
        return
    for instance_id in sorted(unlisted_ids - described.instances.keys()):
        report = records.read_report(world.store, settings.cluster, instance_id)
        if report is not None and report_is_obsolete(report, view):
            with step("forget"):
                world.store.delete(records.report_key(settings.cluster, instance_id))
