"""Forgets terminated instances: lets the Auto Scaling group forget them, and deletes their reports.

Otherwise one report would stay for each instance that ever existed. Without a quorum every turn reads all reports, and asks EC2
about each instance.
"""

from zkboot.model import State
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.reports import is_of_no_use
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World


def end_their_hooks(world: World, settings: Settings, view: ClusterView) -> None:
    """Let Auto Scaling forget the instances that have ended without leaving, for example because their host failed.

    It would wait for each until the termination hook's time is over, and `terraform apply` waits for that before it replaces a
    rolling change by another. Only the leader does this. Raises UnknownFact.
    """
    if not view.leads or view.group is None:
        return
    for instance in view.group.instances.values():
        if (instance.state, instance.lifecycle) == ("terminated", "Terminating:Wait") and instance.id not in view.group.observers:
            with step("forget"):
                world.group.complete(settings.aws.termination_hook, instance.id)


def end_dead_launches(world: World, settings: Settings, view: ClusterView) -> None:
    """Let Auto Scaling replace the instances that were terminated during their launch.

    It would count each until the launch hook's time is over. Every node does this for both groups, because nobody may lead, and
    only an observer may be left. Raises UnknownFact.
    """
    for i in view.group.instances.values() if view.group else ():
        if (i.state, i.lifecycle) == ("terminated", "Pending:Wait"):
            with step("forget"):
                world.group.abandon(settings.aws.launch_hook, i.id)


def delete_old_reports(world: World, settings: Settings, view: ClusterView) -> None:
    """Delete the reports that no longer matter, of instances that EC2 no longer knows.

    Only the leader of a healthy ensemble does this. If an instance still lives, it writes its report again. Raises UnknownFact.
    """
    record, group = view.record, view.group
    if not view.leads or group is None or record is None or record.state is not State.CREATED:
        return
    listed = records.list_reports(world.store, settings.cluster)
    # A new report may belong to an instance that EC2 does not list yet.
    old = {i for i, entry in listed.items() if group.date - entry.modified > settings.timing.consistency}
    if not (unseen := frozenset(old - group.instances.keys())):
        return
    asked = world.group.describe(unseen)
    for instance_id in sorted(unseen - asked.instances.keys()) if asked.lists_me else ():
        report = records.read_report(world.store, settings.cluster, instance_id)
        if report is not None and is_of_no_use(report, view):
            with step("forget"):
                world.store.delete(records.report_key(settings.cluster, instance_id))
