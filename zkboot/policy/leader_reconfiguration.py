"""The leader's part of the row `member_serving`: at most one reconfiguration in each cycle."""

from zkboot.model import Action, Decision, Quorum, Reconfiguration, Role, Server, failure_tolerance, majority_of
from zkboot.policy import connectivity
from zkboot.policy.canary_choice import is_canary
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import as_voters, make_decision, termination_reason
from zkboot.policy.server_health import find_quorum_critical_zone, find_spare_to_balance_zones, group_is_stable


def describe_delayed_termination(view: ClusterView) -> str:
    """Return the suffix of a message that says why this terminating instance still stays, or "" if it is not terminating."""
    if view.observation.terminating is not True:
        return ""
    return f"; {termination_reason(view)}, which stays until the ensemble can do without it"


def describe_waiting_canary(view: ClusterView) -> str:
    """Return the suffix of a healthy member's message while another instance is the canary, or "" if there is no canary."""
    if view.group is None:
        return ""
    canary_id = next((i for i in sorted(view.group.instances) if is_canary(view.group, i)), "")
    status = "is the first with a new image or setting, and not in service yet"
    return f"; {canary_id} {status}: `zkboot logs --instance {canary_id}` says why" if canary_id else ""


def decide_next_reconfiguration(view: ClusterView) -> Decision:
    """Return the first reconfiguration that is due, or the healthy decision if none is.

    The leader does not remove a terminating member that serves: such a member leaves by itself.
    """
    assert view.quorum is not None and view.own_server_entry is not None
    configuration = view.quorum.configuration
    voters = configuration.voters
    terminated = view.terminated_voters
    serving = len(view.serving_voters)

    def reconfigure(joining: tuple[Server, ...], leaving: tuple[Server, ...], reason: str) -> Decision:
        return make_decision(
            Action.RECONFIGURE, reason, Reconfiguration(joining, tuple(s.id for s in leaving), configuration.version)
        )

    if terminated and view.promotable_spares:
        promoted = view.describe_server(view.promotable_spares[0])
        text = f"spare {promoted} becomes a voter in place of the terminated {view.describe_server(terminated[0])}"
        return reconfigure(as_voters(view.promotable_spares[:1]), terminated[:1], text)
    if should_remove_voters(view, terminated):
        return reconfigure((), terminated, f"terminated voters are removed: {view.describe_servers(terminated)}")
    failed_voters = tuple(
        v for v in voters if v in terminated or (view.server_is_terminating(v) and v.id not in view.quorum.serving)
    )
    # A majority follows every leader. So if fewer voters seem to serve, this node has missed some answers.
    sees_majority = serving >= majority_of(len(voters))
    if sees_majority and should_remove_voters(view, failed_voters):
        # EC2 cannot call an instance terminated while its zone is lost. As an observer it can still come back, and leave.
        unresponsive = next(v for v in failed_voters if v not in terminated)
        text = (
            f"{view.describe_server(unresponsive)} loses its vote: it does not serve, "
            "and Auto Scaling is terminating its instance"
        )
        return reconfigure((unresponsive._replace(role=Role.OBSERVER),), (), text)
    staying = [v for v in voters if not view.server_is_terminating(v) and not view.server_is_in_observer_group(v)]
    if len(staying) < view.target_voter_count and view.promotable_spares:
        # ZooKeeper requires that a majority of the new voters has all data, and it does not count observers.
        if serving < majority_of(len(voters) + 1):
            removed_spares = view.promotable_spares[: view.target_voter_count - len(staying)]
            removed = view.describe_servers(removed_spares)
            return reconfigure(
                (), removed_spares, f"spares {removed} are removed and join again as voters: too few voters serve to promote them"
            )
        promoted = view.describe_server(view.promotable_spares[0])
        return reconfigure(
            as_voters(view.promotable_spares[:1]),
            (),
            f"spare {promoted} becomes a voter: {len(staying)} of {view.target_voter_count}",
        )
    surplus = choose_voter_to_demote(view) if len(staying) > view.target_voter_count else None
    if surplus is not None:
        return reconfigure(
            (surplus._replace(role=Role.OBSERVER),),
            (),
            f"{view.describe_server(surplus)} becomes a spare: {len(voters)} voters, {view.target_voter_count} wanted",
        )
    stopped = find_stopped_voter(view)
    if sees_majority and stopped is not None and view.promotable_spares:
        # The stopped instance keeps its data, and comes back as a spare if it is started again.
        promoted = view.describe_server(view.promotable_spares[0])
        text = f"spare {promoted} becomes a voter in place of the stopped {view.describe_server(stopped)}"
        return reconfigure((*as_voters(view.promotable_spares[:1]), stopped._replace(role=Role.OBSERVER)), (), text)
    spare = find_spare_to_balance_zones(view)
    if spare is not None and group_is_stable(view):
        return reconfigure(
            as_voters((spare,)),
            (),
            f"spare {view.describe_server(spare)} becomes a voter: most voters are in {find_quorum_critical_zone(view)}",
        )
    terminated_observers = tuple(o for o in configuration.observers if view.server_is_terminated(o))
    if terminated_observers:
        return reconfigure(
            (), terminated_observers, f"terminated observers are removed: {view.describe_servers(terminated_observers)}"
        )
    missing = tuple(v for v in voters if v not in view.serving_voters)
    tolerance = connectivity.describe_tolerated_failures(view)
    notes = (
        (f"; not serving: {view.describe_servers(missing)}" if missing else "")
        + describe_delayed_termination(view)
        + describe_waiting_canary(view)
    )
    ids = ", ".join(str(v.id) for v in voters)
    return make_decision(
        Action.HEALTHY,
        f"healthy: server {view.own_server_entry.id} leads, voters {ids}; {tolerance}{notes}",
    )


def find_due_reconfiguration(view: ClusterView) -> Decision | None:
    """Return the reconfiguration that a waiting leader makes meanwhile, or None if none is due or this node does not lead."""
    if not view.is_leader or view.own_server_entry is None:
        return None
    decision = decide_next_reconfiguration(view)
    return decision if decision.action is Action.RECONFIGURE else None


def should_remove_voters(view: ClusterView, failed_voters: tuple[Server, ...]) -> bool:
    """Whether the ensemble would tolerate more failures without those voters, or has more voters than the target."""
    assert view.quorum is not None
    voters = len(view.quorum.configuration.voters)
    serving = len(view.serving_voters)
    stronger = failure_tolerance(serving, voters - len(failed_voters)) > failure_tolerance(serving, voters)
    return 0 < len(failed_voters) < voters and (stronger or voters > view.target_voter_count)


def find_stopped_voter(view: ClusterView) -> Server | None:
    """Return a voter that does not serve, and whose instance EC2 calls stopped, or None. EC2 may report a start late."""
    assert view.quorum is not None
    stopped = {instance.id for instance in view.group.instances.values() if instance.state == "stopped"} if view.group else set()
    silent = (voter for voter in view.quorum.configuration.voters if voter.id not in view.quorum.serving)
    return next((voter for voter in silent if view.instance_id_of(voter) in stopped), None)


def choose_voter_to_demote(view: ClusterView) -> Server | None:
    """Return the voter to demote if there are more voters than the target, or None.

    An unresponsive voter comes first. A serving voter is demoted only if all voters serve. The leader is never demoted.
    """
    assert view.quorum is not None
    quorum: Quorum = view.quorum
    candidates = [
        v
        for v in quorum.configuration.voters
        if v.id != quorum.leader and not view.server_is_terminating(v) and not view.server_is_terminated(v)
    ]
    unresponsive = [v for v in candidates if v.id not in quorum.serving]
    if unresponsive:
        return unresponsive[-1]
    if len(view.serving_voters) < len(quorum.configuration.voters) or not candidates:
        return None
    zones = [view.zone_of(v) for v in quorum.configuration.voters]
    return max(candidates, key=lambda v: (zones.count(view.zone_of(v)), v.id))
