"""Housekeeping is the work of a cycle after its action. No task changes the ensemble or its data.

docs/policy.md prints the table of tasks.
"""

from collections.abc import Callable
from typing import NamedTuple

from zkboot.actions.context import ActionContext
from zkboot.actions.old_reports import delete_old_reports, end_dead_launches, end_their_hooks
from zkboot.actions.writing import report_membership
from zkboot.errors import UnknownFact
from zkboot.loop.memory import Notes
from zkboot.model import Action, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terminating import members_to_publish_in_dns
from zkboot.world import World

NAMES = "update the DNS records"


class Chore(NamedTuple):
    """One housekeeping task. `run` may return a suffix for the cycle's message, and may raise UnknownFact."""

    does: str
    do: Callable[[ActionContext], str | None]
    always: bool = False
    urgent: bool = False  # after a failure of the task, the next check is a full check
    warns: bool = False  # the task's suffix is logged although the node is healthy


CHORES = {
    "watch for silent hosts": Chore(
        "Any node lets the kernel end its server's connections to members whose hosts are silent for `timing.silence_limit`.",
        lambda a: a.world.server.watch_connections(),
        always=True,
    ),
    "report the members": Chore(
        "A member writes its report if the voters, its archives or its TLS level have changed.",
        lambda a: report_membership(a.world, a.settings, a.seen, a.view),
        urgent=True,
    ),
    "renew the certificate": Chore(
        "A healthy member renews its certificate if that is due, reads the revocations and the SASL users, and checks its "
        "secrets. So does a member with TLS that serves and cannot read the leader's configuration.",
        lambda a: a.world.tls.refresh_secrets() if a.decision.action is Action.HEALTHY or may_lack_new_cas(a) else "",
        always=True,
        warns=True,
    ),
    "end the termination hooks of dead instances": Chore(
        "The leader tells Auto Scaling not to wait for instances that were terminated without leaving.",
        lambda a: end_their_hooks(a.world, a.settings, a.view),
    ),
    "end the launch hooks of dead instances": Chore(
        "Any node tells Auto Scaling to replace instances that were terminated during their launch.",
        lambda a: end_dead_launches(a.world, a.settings, a.view),
        always=True,
    ),
    "delete old reports": Chore(
        "The leader deletes the reports of instances that EC2 has forgotten, if no decision can need them.",
        lambda a: delete_old_reports(a.world, a.settings, a.view),
    ),
    NAMES: Chore(
        "The leader lets them point to the members that serve and stay, unless this turn has just changed the members. "
        "So does a terminating member while they lead to it.",
        lambda a: "" if a.decision.change else keep_names(a.world, a.view),
        always=True,
        urgent=True,
    ),
}


class Done(NamedTuple):
    """The outcome of a cycle's housekeeping."""

    said: str
    warns: bool  # a task has failed, or has something to tell that an operator must know
    all_urgent: bool


def do_chores(a: ActionContext, notes: Notes) -> Done:
    """Run the tasks that are due. A failed task does not stop the other tasks."""
    message_suffix = ""
    warns = False
    failures: dict[str, str] = {}
    for name, task in CHORES.items():
        if not task.always and a.decision.action is not Action.HEALTHY:
            continue
        try:
            if task_suffix := task.do(a):
                message_suffix += task_suffix
                warns = warns or task.warns
        except UnknownFact as error:
            failures[name] = str(error)
            message_suffix += f"; could not {name}: {error}"
    if a.settings.dns.name and not a.decision.change:
        note_names(notes, a.view, failures.get(NAMES, ""))
    has_urgent_failure = any(CHORES[name].urgent for name in failures)
    return Done(message_suffix, warns or bool(failures), not has_urgent_failure)


def may_lack_new_cas(a: ActionContext) -> bool:
    """Whether this member may be unable to connect to the leader because the leader has taken over new CAs first.

    Such a member never becomes healthy with its former CAs, and it goes on accepting the keys that they have signed.
    """
    waits_for_leader = a.decision.action is Action.WAIT and isinstance(a.seen.quorum, Unknown)
    return waits_for_leader and a.view.is_serving and a.seen.disk.identity is not None and bool(a.world.tls.level())


def note_names(notes: Notes, view: ClusterView, failure: str) -> None:
    """Store for the metrics and for `status` why the leader cannot update the DNS records, and since when."""
    if view.quorum is None or not view.is_leader:
        notes.state.pop("dns_failure", None)
    else:
        if failure and not notes.state.get("dns_failure"):
            notes.mark("dns_failed")
        notes.state["dns_failure"] = failure
    notes.save()


def keep_names(world: World, view: ClusterView) -> str:
    """Point the DNS records at the members that serve. Raises UnknownFact.

    Only the leader does this, and a terminating member to which a record still resolves.
    """
    quorum = view.quorum
    if quorum is None or not (view.is_leader or view.observation.listed_in_dns is True):
        return ""
    addresses = {server.id: server.address for server in members_to_publish_in_dns(view)}
    serving = {server_id: address for server_id, address in addresses.items() if server_id in quorum.serving}
    return world.names.keep(serving, frozenset(addresses))
