"""Housekeeping is the work of a cycle after its action. No task changes the members, or what clients have written.

docs/decision-table.md prints the table of tasks.
"""

from collections.abc import Callable
from typing import NamedTuple

from zkboot.actions.context import ActionContext
from zkboot.actions.state_writes import report_membership_if_changed
from zkboot.actions.terminated_instances import abandon_dead_launch_hooks, complete_dead_termination_hooks, delete_old_reports
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.loop.dns_ownership import DNS_LEFT_ALONE_SUFFIX, ClusterPast, DisputedDnsRecords, records_belong_to_other_cluster
from zkboot.loop.lifecycle_hooks import extend_hooks_of_dead_hosts
from zkboot.loop.lost_acls import repair_lost_acls
from zkboot.loop.node_state import NodeState
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.housekeeping import (
    TaskOutcome,
    decide_name_lending,
    does_routine_housekeeping,
    quick_checks_may_follow,
    should_refresh_secrets,
    should_report_foreign_records,
    should_update_dns_records,
)
from zkboot.policy.restarting_members import find_servers_to_keep_in_dns
from zkboot.policy.terminating import members_to_publish_in_dns
from zkboot.world import ForeignDnsRecords, World

DNS_TASK_NAME = "update the DNS records"


class Postponement(str):
    """A suffix for the cycle's message, by which a task says that it has left its work for a later cycle."""


class HousekeepingTask(NamedTuple):
    """One housekeeping task. `run` may return a suffix for the cycle's message, and may raise UnknownFact."""

    description: str
    run: Callable[[ActionContext], str | None]
    runs_when_unhealthy: bool = False
    urgent: bool = False  # if the task fails or is postponed, the next check is a full check
    warns: bool = False  # the task's suffix is logged although the node is healthy
    waits_for: str = ""  # the name of an earlier task; if that task fails, this task is skipped


HOUSEKEEPING_TASKS = {
    "watch for silent hosts": HousekeepingTask(
        "Each node tells the kernel to close its server's connections to any member whose host has been unresponsive for "
        "`timing.silence_limit`. It also lets idle election connections send keep-alive probes.",
        lambda context: context.world.server.set_quorum_tcp_timeouts(),
        runs_when_unhealthy=True,
    ),
    "report the members": HousekeepingTask(
        "A member writes its report again if the members, its generation, its quarantine or its TLS stage have changed.",
        lambda context: report_membership_if_changed(context.world, context.settings, context.observation, context.view),
        urgent=True,
    ),
    "repair lost ACLs": HousekeepingTask(
        "A node whose server has lost ACLs writes them again, if the other members prove them and the cluster is not paused. A "
        "new node then asks for a rolling restart of its own server.",
        repair_lost_acls,
        runs_when_unhealthy=True,
        warns=True,
    ),
    "renew the certificate": HousekeepingTask(
        "A healthy member renews its certificate if that is due, reads the revocations and the SASL users, and checks its "
        "secrets. A node with TLS also does this while it waits and cannot read the leader's configuration, because it may "
        "lack a new CA.",
        lambda context: (
            context.world.tls.refresh_secrets()
            if should_refresh_secrets(context.observation, context.decision, context.world.tls.current_stage())
            else ""
        ),
        runs_when_unhealthy=True,
        warns=True,
    ),
    "end the termination hooks of dead instances": HousekeepingTask(
        "The leader tells Auto Scaling not to wait for instances that were terminated before they could leave the ensemble.",
        lambda context: complete_dead_termination_hooks(context.world, context.settings, context.view),
    ),
    "end the launch hooks of dead instances": HousekeepingTask(
        "Each node tells Auto Scaling to replace instances that were terminated during their launch.",
        lambda context: abandon_dead_launch_hooks(context.world, context.settings, context.view),
        runs_when_unhealthy=True,
    ),
    "extend the termination hooks of dead hosts": HousekeepingTask(
        "Each node tells Auto Scaling to go on waiting for the dead hosts that the decision keeps.",
        extend_hooks_of_dead_hosts,
        runs_when_unhealthy=True,
    ),
    DNS_TASK_NAME: HousekeepingTask(
        "The leader points the DNS records at the members that serve, or are away for their turn of a rolling restart, and are "
        "not terminating. A terminating member does the same while a DNS record still resolves to it. A cycle "
        "that has just made a reconfiguration skips this task. "
        "The leader leaves the records alone if they may lead to another cluster, unless a moved marker names its own cluster "
        "as the active one.",
        lambda context: "" if context.decision.change else update_dns_records(context.world, context.view),
        runs_when_unhealthy=True,
        urgent=True,
    ),
    # This waits for the DNS records, because the reports prove that their addresses were this cluster's.
    "delete old reports": HousekeepingTask(
        "The leader deletes the reports of instances that EC2 no longer lists, if no later decision can need these reports.",
        lambda context: delete_old_reports(context.world, context.settings, context.view),
        waits_for=DNS_TASK_NAME,
    ),
}


class HousekeepingResult(NamedTuple):
    """The outcome of a cycle's housekeeping."""

    message_suffix: str
    warns: bool  # a task has failed, or has something to tell that an operator must know
    urgent_tasks_succeeded: bool


def run_housekeeping(context: ActionContext, node_state: NodeState) -> HousekeepingResult:
    """Run the tasks that are due. A failed task stops only the tasks that wait for it.

    An error other than UnknownFact is raised after the last task. Of several such errors, the first bug is raised.
    """
    message_suffix = ""
    warns = False
    failures: dict[str, Exception] = {}
    errors_to_raise: list[Exception] = []
    outcomes: dict[str, TaskOutcome] = {}
    for name, task in HOUSEKEEPING_TASKS.items():
        if not task.runs_when_unhealthy and not does_routine_housekeeping(context.view, context.decision):
            continue
        if task.waits_for in failures:
            continue
        try:
            if task_suffix := task.run(context):
                message_suffix += task_suffix
                warns = warns or task.warns
            outcomes[name] = TaskOutcome.POSTPONED if isinstance(task_suffix, Postponement) else TaskOutcome.DONE
        except Exception as error:
            if not isinstance(error, UnknownFact):
                errors_to_raise.append(error)
            failures[name] = error
            outcomes[name] = TaskOutcome.FAILED
            message_suffix += f"; could not {name}: {_describe_failure(error)}"
    if context.settings.dns.name and not context.decision.change:
        record_dns_failure(node_state, context.view, failures.get(DNS_TASK_NAME))
    if errors_to_raise:
        bugs = [error for error in errors_to_raise if not isinstance(error, ZkbootError)]
        first_error = (bugs or errors_to_raise)[0]
        first_error.add_note(f"housekeeping{message_suffix}")  # --debug then shows the other failures too
        raise first_error
    is_settled = quick_checks_may_follow(outcome for name, outcome in outcomes.items() if HOUSEKEEPING_TASKS[name].urgent)
    return HousekeepingResult(message_suffix, warns or bool(failures), is_settled)


def _describe_failure(error: Exception) -> str:
    return str(error) or type(error).__name__


def record_dns_failure(node_state: NodeState, view: ClusterView, error: Exception | None) -> None:
    """Store for the metrics and for `status` why the leader cannot update the DNS records, and since when."""
    if view.quorum is None or not view.is_leader:
        node_state.fields.pop("dns_failure", None)
    else:
        if error and not node_state.fields.get("dns_failure"):
            node_state.set_timestamp("dns_failed")
        node_state.fields["dns_failure"] = _describe_failure(error) if error else ""
        node_state.fields["dns_conflict"] = isinstance(error, ForeignDnsRecords | DisputedDnsRecords)
    node_state.save()


def update_dns_records(world: World, view: ClusterView) -> str:
    """Point the DNS records at the members that serve, if that is this node's task. Raises UnknownFact."""
    if not should_update_dns_records(view):
        return ""
    assert view.quorum is not None
    world = world._replace(dns=world.dns.follow_stack())
    past = ClusterPast(world, view)
    if records_belong_to_other_cluster(world, view, past):
        return Postponement(DNS_LEFT_ALONE_SUFFIX)
    addresses = {server.id: server.address for server in members_to_publish_in_dns(view)}
    kept = find_servers_to_keep_in_dns(view)
    serving = {server_id: address for server_id, address in addresses.items() if server_id in kept}
    member_addresses = frozenset({view.observation.me.address, *(server.address for server in view.quorum.configuration.servers)})
    lending = decide_name_lending(view)
    try:
        return world.dns.update_records(serving, frozenset(addresses), lending, member_addresses, past.select_former_addresses)
    except ForeignDnsRecords:
        if should_report_foreign_records(past.is_marked):
            raise
        return Postponement(DNS_LEFT_ALONE_SUFFIX)
