"""The decisions of a node whose server has lost ACLs: which ACLs it writes again, and how it keeps the loss from spreading.

A member can have the ACL of another znode without any sign, so one member's answer alone is no proof. An ACL counts as proved if
every serving member has answered, none has another ACL, and one of these holds:

- A majority of the voters has the ACL.
- The leader has the ACL, and this node is new. A new node loses only ACLs that the leader lacks too, or whose lists came into
  being during the transfer of the tree. The leader has taken such a list from a client's write, and not from a file.
"""

from collections.abc import Collection

from zkboot.model import Action, Decision, DiskState, Unknown, majority_of
from zkboot.model.acls import UNREADABLE_ACL, LostAcls, ServedAcl
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.common_rules import convert_to_wait, with_warning
from zkboot.policy.member import is_waiting_in_launch_hook
from zkboot.text import escape_unprintable

MAX_QUOTED_PATH_CHARACTERS = 60


def contain_lost_acls(view: ClusterView, decision: Decision) -> Decision:
    """Keep a new member with lost ACLs out of service, restart a leader that cannot repair them, and otherwise warn."""
    lost = view.observation.lost_acls
    # Auto Scaling replaces a failed instance only after this launch, and that comes first.
    has_unhealthy_instance = view.group is not None and any(
        instance.unhealthy and instance.lifecycle == "InService" for instance in view.group.instances.values()
    )
    may_delay_launch = decision.action is Action.COMPLETE_LAUNCH_HOOK and _all_voters_serve(view) and not has_unhealthy_instance
    subject = f"server {view.own_server_id}"
    if isinstance(lost, Unknown) and may_delay_launch and view.observation.disk.state is DiskState.DATA:
        return convert_to_wait(decision, f"waiting: it is unknown whether {subject} has all ACLs: {lost.why}")
    if not isinstance(lost, LostAcls) or not lost.paths:
        return decision
    problem = describe_lost_acls(lost.paths)
    if decision.action in (Action.HEALTHY, Action.COMPLETE_LAUNCH_HOOK) and _must_restart_as_leader(view, lost):
        reason = f"{subject} is restarted, so that no new member copies its tree: {problem}"
        return decision._replace(action=Action.STOP_STUCK, reason=reason)
    if may_delay_launch and another_member_may_have_acls(lost, view.own_server_id):
        reason = f"waiting: {subject} stays out of service, so that it replaces no sound member: {problem}"
        return convert_to_wait(decision, reason)._replace(has_advice=True)
    return with_warning(decision, problem) if decision.action in (Action.HEALTHY, Action.WAIT) else decision


def describe_lost_acls(paths: Collection[str]) -> str:
    """Return the warning for these znodes, or "" if there are none."""
    if not paths:
        return ""
    example = escape_unprintable(min(paths))
    if len(example) > MAX_QUOTED_PATH_CHARACTERS:
        example = f"{example[:MAX_QUOTED_PATH_CHARACTERS]}…"
    what = f"the ACL of {example}" if len(paths) == 1 else f"the ACLs of {len(paths):,} znodes, such as {example}"
    return f"the server has lost {what}; see docs/damaged-acls.md"


def another_member_may_have_acls(lost: LostAcls, own_server_id: int | None) -> bool:
    """Whether another serving member has one of the lost ACLs, or has not answered."""
    return any(
        isinstance(answer, Unknown) or any(acl.entries for acl in answer.values())
        for server_id, answer in lost.answers.items()
        if server_id != own_server_id
    )


def choose_acls_to_rewrite(view: ClusterView, lost: LostAcls) -> dict[str, ServedAcl]:
    """Return the proved ACL of each znode that has one, by path."""
    quorum = view.quorum
    answers = {server_id: answer for server_id, answer in lost.answers.items() if not isinstance(answer, Unknown)}
    if quorum is None or quorum.leader not in answers or len(answers) < len(lost.answers):
        return {}
    voter_ids = {voter.id for voter in quorum.configuration.voters}
    proved = {}
    for path, on_leader in answers[quorum.leader].items():
        witnesses = {
            server_id: answer[path]
            for server_id, answer in answers.items()
            if server_id != view.own_server_id and path in answer and answer[path].entries
        }
        if len(set(witnesses.values())) != 1:
            continue
        acl = next(iter(witnesses.values()))
        is_newest = (acl.czxid, acl.aversion) == (on_leader.czxid, on_leader.aversion)
        has_majority = len(voter_ids & witnesses.keys()) >= majority_of(len(voter_ids))
        if is_newest and (has_majority or (quorum.leader in witnesses and _is_new_node(view))):
            proved[path] = acl
    return proved


def needs_restart_after_rewrite(view: ClusterView) -> bool:
    """Whether this node asks for a rolling restart of its own server, once it has written ACLs again.

    The transfer may also have left the server with too low a count of the znodes that share an ACL. The server would drop that
    ACL later, and only a start counts again. A restart can cause another transfer, so only a new node asks, which ends the chain.
    """
    return _is_new_node(view) and view.record is not None and view.group is not None and view.target_voter_count >= 3


def _is_new_node(view: ClusterView) -> bool:
    return view.own_server_entry is None or (view.group is not None and is_waiting_in_launch_hook(view))


def _all_voters_serve(view: ClusterView) -> bool:
    return view.quorum is not None and all(voter.id in view.quorum.serving for voter in view.quorum.configuration.voters)


def list_unreadable_paths(view: ClusterView) -> list[str]:
    """Return the znodes for which this node's server has neither the ACL nor the placeholder."""
    lost = view.observation.lost_acls
    answer = lost.answers.get(view.own_server_id or 0, {}) if isinstance(lost, LostAcls) else {}
    return [] if isinstance(answer, Unknown) else sorted(path for path, acl in answer.items() if acl == UNREADABLE_ACL)


def _must_restart_as_leader(view: ClusterView, lost: LostAcls) -> bool:
    """Whether this server leads, refuses even the write that would repair a znode, and can be spared.

    After a start, each znode has its ACL or the placeholder. But the server may then receive the next leader's tree, which lacks
    the same ACLs. So a member never restarts twice for the same loss: the leaders would restart in turn without end.
    """
    if view.quorum is None or not view.is_leader or view.record is None or view.record.restart.current:
        return False
    unreadable = set(list_unreadable_paths(view))
    return (
        bool(unreadable)
        and unreadable.isdisjoint(lost.restarted_for)
        and len(view.quorum.configuration.voters) >= 3
        and _all_voters_serve(view)
        and view.observation.disk.state is DiskState.DATA
        and view.disk_is_of_current_generation
        and not view.promised_to_stay_stopped
    )
