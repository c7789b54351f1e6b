"""Housekeeping is the work of a cycle after its action. No task changes the members, or what clients have written.

docs/decision-table.md prints the table of tasks.
"""

from collections.abc import Callable
from typing import NamedTuple

from zkboot.actions.context import ActionContext
from zkboot.actions.state_writes import report_membership_if_changed
from zkboot.actions.terminated_instances import abandon_dead_launch_hooks, complete_dead_termination_hooks, delete_old_reports
from zkboot.errors import UnknownFact
from zkboot.loop.dns_ownership import DNS_LEFT_ALONE_SUFFIX, records_belong_to_other_cluster
from zkboot.loop.lifecycle_hooks import extend_hooks_of_dead_hosts
from zkboot.loop.lost_acls import repair_lost_acls
from zkboot.loop.node_state import NodeState
from zkboot.model import Action, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terminating import members_to_publish_in_dns
from zkboot.world import World

DNS_TASK_NAME = "update the DNS records"


class HousekeepingTask(NamedTuple):
    """One housekeeping task. `run` may return a suffix for the cycle's message, and may raise UnknownFact."""

    description: str
    run: Callable[[ActionContext], str | None]
    runs_when_unhealthy: bool = False
    urgent: bool = False  # after a failure of the task, the next check is a full check
    warns: bool = False  # the task's suffix is logged although the node is healthy


HOUSEKEEPING_TASKS = {
    "watch for silent hosts": HousekeepingTask(
        "Each node tells the kernel to close its server's connections to any member whose host has been unresponsive for "
        "`timing.silence_limit`.",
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
        "secrets. A member with TLS also does this if it serves but cannot read the leader's configuration, because it may "
        "lack a new CA.",
        lambda context: (
            context.world.tls.refresh_secrets()
            if context.decision.action is Action.HEALTHY or may_lack_new_ca_certificates(context)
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
        "Each node tells Auto Scaling to go on waiting for the dead hosts that a pause or `ensemble.require_lossless` keeps.",
        extend_hooks_of_dead_hosts,
        runs_when_unhealthy=True,
    ),
    "delete old reports": HousekeepingTask(
        "The leader deletes the reports of instances that EC2 no longer lists, if no later decision can need these reports.",
        lambda context: delete_old_reports(context.world, context.settings, context.view),
    ),
    DNS_TASK_NAME: HousekeepingTask(
        "The leader points the DNS records at the members that serve and are not terminating. A terminating member does the same "
        "while a DNS record still resolves to it. A cycle that has just made a reconfiguration skips this task. "
        "A rehearsal, or a cluster that has moved, leaves the records of another cluster alone.",
        lambda context: "" if context.decision.change else update_dns_records(context.world, context.view),
        runs_when_unhealthy=True,
        urgent=True,
    ),
}


class HousekeepingResult(NamedTuple):
    """The outcome of a cycle's housekeeping."""

    message_suffix: str
    warns: bool  # a task has failed, or has something to tell that an operator must know
    urgent_tasks_succeeded: bool


def run_housekeeping(context: ActionContext, node_state: NodeState) -> HousekeepingResult:
    """Run the tasks that are due. A failed task does not stop the other tasks."""
    message_suffix = ""
    warns = False
    failures: dict[str, str] = {}
    for name, task in HOUSEKEEPING_TASKS.items():
        if not task.runs_when_unhealthy and context.decision.action is not Action.HEALTHY:
            continue
        try:
            if task_suffix := task.run(context):
                message_suffix += task_suffix
                warns = warns or task.warns
        except UnknownFact as error:
            failures[name] = str(error)
            message_suffix += f"; could not {name}: {error}"
    if context.settings.dns.name and not context.decision.change:
        record_dns_failure(node_state, context.view, failures.get(DNS_TASK_NAME, ""))
    has_urgent_failure = any(HOUSEKEEPING_TASKS[name].urgent for name in failures)
    # The leader of a marked cluster keeps making full checks, so that it takes the DNS records soon after it becomes active.
    is_settled = not has_urgent_failure and DNS_LEFT_ALONE_SUFFIX not in message_suffix
    return HousekeepingResult(message_suffix, warns or bool(failures), is_settled)


def may_lack_new_ca_certificates(context: ActionContext) -> bool:
    """Whether this member may be unable to connect to the leader because the leader has taken over new CAs first.

    Such a member never becomes healthy with its former CAs, and it goes on accepting the keys that they have signed.
    """
    waits_for_leader = context.decision.action is Action.WAIT and isinstance(context.observation.quorum, Unknown)
    return (
        waits_for_leader
        and context.view.is_serving
        and context.observation.disk.identity is not None
        and bool(context.world.tls.current_stage())
    )


def record_dns_failure(node_state: NodeState, view: ClusterView, failure: str) -> None:
    """Store for the metrics and for `status` why the leader cannot update the DNS records, and since when."""
    if view.quorum is None or not view.is_leader:
        node_state.fields.pop("dns_failure", None)
    else:
        if failure and not node_state.fields.get("dns_failure"):
            node_state.set_timestamp("dns_failed")
        node_state.fields["dns_failure"] = failure
    node_state.save()


def update_dns_records(world: World, view: ClusterView) -> str:
    """Point the DNS records at the members that serve. Raises UnknownFact.

    Only the leader does this, and a terminating member to which a record still resolves.
    """
    quorum = view.quorum
    if quorum is None or not (view.is_leader or view.observation.listed_in_dns is True):
        return ""
    if records_belong_to_other_cluster(world, view):
        return DNS_LEFT_ALONE_SUFFIX
    addresses = {server.id: server.address for server in members_to_publish_in_dns(view)}
    serving = {server_id: address for server_id, address in addresses.items() if server_id in quorum.serving}
    return world.dns.update_records(serving, frozenset(addresses))
