"""The decisions of a node that is a member of a serving quorum."""

from zkboot.model import Action, ClusterRecord, Decision, DiskState, GenerationState, ReasonCode, Role, Unknown, majority_of
from zkboot.policy import canary, connectivity
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.joining import describe_unknown_join_fact
from zkboot.policy.leader_reconfiguration import (
    decide_next_reconfiguration,
    describe_delayed_termination,
    describe_waiting_canary,
    find_due_reconfiguration,
)
from zkboot.policy.pending_reconfiguration import set_aside_obsolete_proposal
from zkboot.policy.row_helpers import (
    WITHDRAW_SHUTDOWN_REPORT_REASON,
    condition_has_lasted,
    describe_epoch_conflict,
    describe_replaced_generation,
    find_own_unadopted_server,
    make_decision,
    seconds_without_serving,
    server_start_has_timed_out,
    wait_for_adoption,
)
from zkboot.policy.terminating import leave_ensemble, plan_own_removal
from zkboot.policy.terms import CONDITION_WAITING


def rewrite_missing_record(view: ClusterView) -> Decision:
    """Write the missing record again from the live ensemble, or wait until a member with data does so."""
    identity = view.observation.disk.identity
    if view.own_server_entry is not None and identity is not None:
        return make_decision(
            Action.ADOPT,
            f"the record is missing while cluster {identity.cluster_id} serves: written again from the live ensemble",
        )
    return make_decision(Action.WAIT, "waiting: an ensemble serves but its record is missing; one of its members writes it again")


def is_stopped_or_unadopted(view: ClusterView) -> bool:
    """Whether the server is stopped, or is not adopted yet and does not serve. A restart would not help in these cases."""
    return not view.observation.server.running or (not view.is_serving and find_own_unadopted_server(view) is not None)


def start_or_rejoin_member(view: ClusterView) -> Decision:
    """Start this member's stopped server with its own data, or let it join again if its disk cannot be used."""
    disk = view.observation.disk
    own_entry = view.own_server_entry
    assert own_entry is not None
    if (member := find_own_unadopted_server(view)) is not None:
        return wait_for_adoption(view, member)
    if disk.state is DiskState.DATA and (
        view.disk_is_of_current_generation or (view.record is None and disk.identity is not None and not disk.over)
    ):
        if view.promised_to_stay_stopped and (view.record is None or isinstance(view.observation.reports, Unknown)):
            fact = describe_unknown_join_fact(view)
            text = f"server {own_entry.id} had reported an empty disk and holds data again, and it is unknown {fact}"
            return make_decision(Action.WAIT, f"waiting: {text}")
        if view.promised_to_stay_stopped and view.own_report is not None and view.own_report.is_shutdown_report:
            return make_decision(Action.WITHDRAW_PROMISE, WITHDRAW_SHUTDOWN_REPORT_REASON)
        if view.promised_to_stay_stopped:
            return make_decision(
                Action.WITHDRAW_PROMISE,
                f"server {own_entry.id} had reported an empty disk and holds data again: the report is corrected first",
            )
        return set_aside_obsolete_proposal(
            view, make_decision(Action.START, f"server {own_entry.id} is in the configuration and stopped: started with its data")
        )
    if view.record is None:
        return make_decision(
            Action.WAIT,
            f"waiting: server {own_entry.id} has no usable disk ({disk.state}{describe_replaced_generation(view)}), "
            f"and the record is {describe_whether_known(view.observation.record)}",
        )
    if disk.state is DiskState.EMPTY:
        return make_decision(
            Action.REJOIN, f"server {own_entry.id} is in the configuration, but its disk is empty: the server joins again"
        )
    problem = disk.why if disk.state is DiskState.DAMAGED else "data of another generation"
    return make_decision(
        Action.REJOIN,
        f"server {own_entry.id} is in the configuration, but its disk cannot be used ({problem}): "
        "the disk is quarantined, and the server joins again",
    )


def wait_or_restart(view: ClusterView) -> Decision:
    """Wait for this member's running server to serve. After the start timeout, restart the server or let it join again."""
    assert view.own_server_entry is not None
    disk = view.observation.disk
    if not server_start_has_timed_out(view):
        status = "leads by an outdated configuration" if view.leads_with_outdated_configuration else "runs but does not serve yet"
        return make_decision(Action.WAIT, f"waiting: server {view.own_server_entry.id} {status}")
    seconds = round(seconds_without_serving(view))
    if view.leads_with_outdated_configuration:
        text = f"server {view.own_server_entry.id} has led by an outdated configuration for {seconds} s"
    else:
        text = f"server {view.own_server_entry.id} has run {seconds} s without serving while a quorum does"
    if disk.state is DiskState.DATA and view.accepted_epoch_is_ahead_of_leader:
        cause = describe_epoch_conflict(view)
        return make_decision(Action.REJOIN, f"{text}, because {cause}: the disk is quarantined, and the server joins again")
    if disk.state is DiskState.DATA and (view.disk_is_of_current_generation or (view.record is None and not disk.over)):
        return set_aside_obsolete_proposal(view, make_decision(Action.RESTART, f"{text}: restarted"))
    if disk.state is DiskState.UNKNOWN or view.record is None:
        return make_decision(Action.WAIT, f"waiting: {text}, and it is unknown {describe_unknown_join_fact(view)}")
    disk_text = "of another generation" if disk.state is DiskState.DATA else disk.state
    quarantine_note = "" if disk.state is DiskState.EMPTY else ", after the disk is quarantined"
    return make_decision(Action.REJOIN, f"{text}, and its disk is {disk_text}: it joins again{quarantine_note}")


def decide_for_serving_member(view: ClusterView) -> Decision:
    """Return a serving member's routine duty. If none is due, handle a pending adoption, a faulty disk or a surplus vote."""
    decision = decide_routine_duty(view)
    if decision.action is not Action.HEALTHY:
        return decision
    if (member := find_own_unadopted_server(view)) is not None:
        return wait_for_adoption(view, member)
    if view.observation.disk.state is DiskState.DAMAGED:
        return rejoin_for_damaged_disk(view)
    return give_up_vote_if_observer(view) or wait_if_disk_is_unknown(view) or decision


def wait_if_disk_is_unknown(view: ClusterView) -> Decision | None:
    """Return a wait if this serving member cannot read its disk. It then uploads nothing, and could not start again."""
    disk = view.observation.disk
    if disk.state is not DiskState.UNKNOWN:
        return None
    text = f"server {view.own_server_id} serves, but it is unknown what this node's disk holds ({disk.why})"
    return make_decision(Action.WAIT, f"waiting: {text}{describe_delayed_termination(view)}")._replace(code=ReasonCode.BLOCKED)


def give_up_vote_if_observer(view: ClusterView) -> Decision | None:
    """Leave the ensemble to join again as an observer, if this instance of the observers' group votes. Else return None.

    Such an instance votes only after it began a generation with its data, and only until enough other voters serve.
    """
    assert view.own_server_entry is not None
    if (
        not view.is_in_observer_group
        or view.own_server_entry.role is Role.OBSERVER
        or view.record is None
        or view.observation.terminating is not False
    ):
        return None
    other_voters = [v for v in view.serving_voters if not view.server_is_in_observer_group(v)]
    change = plan_own_removal(view, view.own_server_entry) if len(other_voters) >= view.target_voter_count else None
    text = f"{len(other_voters)} other voters serve, and this instance is to be an observer"
    return leave_ensemble(view, f"{text}, as which it joins again", view.own_server_entry, change) if change is not None else None


def rejoin_for_damaged_disk(view: ClusterView) -> Decision:
    """Let a serving member with a damaged disk leave and join again, as soon as the other members are a quorum without it.

    Its server runs from memory, but could not start again. The leader lets the followers go first: their disks may be damaged
    too, and without a folder for their epoch files they could not elect its successor.
    """
    assert view.own_server_entry is not None
    damage = view.observation.disk.why
    text = f"server {view.own_server_entry.id} serves from memory because its disk is damaged ({damage})"
    if view.observation.terminating is True:
        return make_decision(Action.WAIT, f"waiting: {text}{describe_delayed_termination(view)}")
    if view.record is None or view.group is None or isinstance(view.observation.terminating, Unknown):
        return make_decision(
            Action.WAIT, f"waiting: {text}; before it joins again, it must be known {describe_unknown_join_fact(view)}"
        )
    change = plan_own_removal(view, view.own_server_entry)
    if change is None:
        precondition = "the group has grown to three" if view.target_voter_count < 3 else "the ensemble has a quorum without it"
        return make_decision(Action.WAIT, f"waiting: {text}; it joins again as soon as {precondition}")
    if view.is_leader and not condition_has_lasted(view, CONDITION_WAITING, 2 * view.observation.limits.start):
        return make_decision(Action.WAIT, f"waiting: {text}; it joins again after the followers have checked their own disks")
    return leave_ensemble(view, f"{text}, and joins again", view.own_server_entry, change)


def decide_routine_duty(view: ClusterView) -> Decision:
    """Return the first duty that is due: prove the quorum, mark the generation created, end the launch, or reconfigure."""
    assert view.quorum is not None and view.own_server_entry is not None
    own_entry = view.own_server_entry
    record = view.record
    if view.is_leader and not view.quorum.proved and record is not None:
        return make_decision(
            Action.PROVE_QUORUM, f"server {own_entry.id} leads generation {record.generation}: a test write proves the quorum"
        )
    if view.is_leader and not view.quorum.proved:
        record_status = describe_whether_known(view.observation.record)
        return make_decision(
            Action.WAIT, f"waiting: server {own_entry.id} leads, and the record to prove it by is {record_status}"
        )
    if record is not None and view.group is not None:
        if record.state is not GenerationState.CREATED:
            return mark_created_once_majority_serves(view, record)
        if is_waiting_in_launch_hook(view):
            return complete_launch_or_wait(view)
        if view.is_leader:
            return decide_next_reconfiguration(view)
    voters = ", ".join(str(v.id) for v in view.quorum.configuration.voters)
    notes = describe_delayed_termination(view) + describe_waiting_canary(view)
    return make_decision(
        Action.HEALTHY, f"healthy: server {own_entry.id} serves as {view.observation.server.mode}, voters {voters}{notes}"
    )


def complete_launch_or_wait(view: ClusterView) -> Decision:
    """Put this new member into service if nothing holds it. A canary can wait for days, so it reconfigures if it leads."""
    wait = canary.wait_for_successor(view) or connectivity.wait_until_ports_are_reached(view) or canary.wait_for_comparison(view)
    if wait is None:
        return make_decision(
            Action.COMPLETE_LAUNCH_HOOK,
            f"server {view.own_server_id} serves as a member: Auto Scaling may put this instance into service",
        )
    if canary.is_serving_canary(view):
        return find_due_reconfiguration(view) or wait
    return wait


def mark_created_once_majority_serves(view: ClusterView, record: ClusterRecord) -> Decision:
    """Mark the generation as created if a majority of the target serves. Until then the leader adds voters, and others wait."""
    serving = len(view.serving_voters)
    needed = majority_of(view.target_voter_count)
    if serving >= needed:
        return make_decision(
            Action.SET_CREATED, f"{serving} of {view.target_voter_count} voters serve: generation {record.generation} is created"
        )
    return find_due_reconfiguration(view) or make_decision(
        Action.WAIT,
        f"waiting: {serving} of {view.target_voter_count} voters serve; generation {record.generation} needs {needed}",
    )


def is_waiting_in_launch_hook(view: ClusterView) -> bool:
    assert view.group is not None
    instance = view.group.instances.get(view.observation.me.instance_id)
    return instance is not None and instance.lifecycle == "Pending:Wait"


def describe_whether_known(fact: object) -> str:
    return f"unknown ({fact.why})" if isinstance(fact, Unknown) else "known"
