"""The decisions about partly failed servers: a server that says that it serves but is stuck, or one that restarts do not fix.

The module also says when the voters are badly spread over the availability zones.
"""

from collections import Counter
from collections.abc import Mapping

from zkboot.model import (
    Action,
    Decision,
    DiskState,
    GenerationState,
    Mode,
    ProbeResult,
    Quorum,
    Server,
    ServerHealth,
    Symptom,
    majority_of,
)
from zkboot.policy.canary_choice import node_is_superseded
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.conflicts import describe_identity_conflict, has_operator_intent
from zkboot.policy.connectivity import find_broken_links
from zkboot.policy.row_helpers import condition_has_lasted, make_decision, make_halt_decision, server_is_loading_data
from zkboot.policy.terms import CONDITION_ONLY_FAILING_MEMBER, CONDITION_SERVER_STUCK, CONDITION_TREE_DIVERGED

START_ATTEMPTS_BEFORE_REPLACEMENT = 3
# The limit is for the whole cluster: a fault that all members share must not get them all replaced.
MIN_SECONDS_BETWEEN_REPLACEMENTS = 6 * 3600.0


def list_health_conditions(view: ClusterView) -> list[str]:
    """Return the names of the timed conditions about this server's health that hold now."""
    conditions = {
        CONDITION_SERVER_STUCK: server_is_stuck(view),
        CONDITION_TREE_DIVERGED: view.observation.health.symptom is Symptom.DIVERGED_FROM_LEADER,
        CONDITION_ONLY_FAILING_MEMBER: is_only_failing_member(view),
    }
    return [name for name, holds in conditions.items() if holds]


def last_known_voters(view: ClusterView) -> tuple[Server, ...]:
    """Return the voters of the quorum, else those on this disk, else those in this node's report if the disk cannot be read."""
    data = view.observation.disk.data or (view.own_report.data if view.own_report else None)
    if view.quorum:
        return view.quorum.configuration.voters
    return data.committed.voters if data and data.committed else ()


def list_members_to_probe(view: ClusterView) -> list[Server]:
    """Return the other members, if the decision depends on whether a health probe through them succeeds."""
    health = view.observation.health
    created = view.record is not None and view.record.state is GenerationState.CREATED
    counts_serving_members = (
        view.quorum is not None
        and created
        and (
            view.is_leader
            or view.observation.terminating is True
            or node_is_superseded(view.observation)
            or condition_has_lasted(view, CONDITION_ONLY_FAILING_MEMBER, view.observation.limits.start)
        )
    )
    restart_is_due = view.observation.me.instance_id in view.instances_due_for_restart
    compares_symptom = health.symptom is Symptom.WRITES_UNANSWERED or (
        health.symptom is Symptom.STALLED and view.observation.server.mode is not Mode.LEADER
    )
    if view.quorum and (counts_serving_members or restart_is_due):
        members = view.quorum.configuration.servers
    elif compares_symptom:
        members = last_known_voters(view)
    else:
        members = ()
    return [member for member in members if member.address != view.observation.me.address]


def health_with_peer_probes(
    view: ClusterView, probes: Mapping[int, ProbeResult], previous_probes: Mapping[int, ProbeResult]
) -> ServerHealth:
    """Return this node's health together with the probe results of other members. The probes are keyed by server id.

    If most voters differ from the leader, the divergence is the leader's symptom. That server must not lead, because each new
    member would sync its tree.
    """
    health = view.observation.health
    voters = last_known_voters(view)
    diverged_voters = sum(voter.id in probes and probes[voter.id].differs for voter in voters)
    diverged_from_majority = view.is_leader and not health.symptom and diverged_voters >= majority_of(len(voters))
    succeeded = {member: probe.seconds is not None for member, probe in probes.items()}
    symptoms = {member: probe.diagnose(previous_probes.get(member)) for member, probe in probes.items()}
    return health._replace(
        symptom=Symptom.DIVERGED_FROM_MAJORITY if diverged_from_majority else health.symptom,
        peer_probe_succeeded=succeeded,
        overloaded_peers=frozenset(member for member, symptom in symptoms.items() if symptom is Symptom.OVERLOADED),
    )


def quorum_without_failed_probes(view: ClusterView, health: ServerHealth) -> Quorum:
    """Return the quorum in which a member counts as serving only if its health probe did not time out.

    A leader that has a symptom itself, such as overload, cannot blame its followers. Its quorum stays as it is.
    A superseded canary also counts on members that are only overloaded, because their load may outlast the rollback.
    """
    assert view.quorum is not None
    failed = {member for member, answered in health.peer_probe_succeeded.items() if not answered}
    if node_is_superseded(view.observation):
        failed -= health.overloaded_peers
    return view.quorum if view.is_leader and health.symptom else view.quorum._replace(serving=view.quorum.serving - failed)


def needs_full_check_next(view: ClusterView) -> bool:
    """Whether the next check must be a full check instead of a quick check.

    Only the leader's full check puts a member that is back into DNS, ends the lifecycle hook of an instance that has died during
    its launch, sees that the group is stable enough to move a vote, or sees that the other voters can connect again.
    """
    lacks_members = view.quorum is not None and len(view.quorum.serving) < len(view.quorum.configuration.servers)
    return bool(
        (view.is_leader and (lacks_members or group_awaits_launch(view) or find_spare_to_balance_zones(view)))
        or (view.is_leader and (find_broken_links(view) or group_awaits_terminated_instance(view)))
        or view.observation.health.symptom
        or view.observation.health.symptom_restarts
    )


def group_awaits_terminated_instance(view: ClusterView) -> bool:
    """Whether a terminated instance still has its termination hook ahead. A rollback would wait for that hook's timeout."""
    instances = view.group.instances.values() if view.group else ()
    return any(i.state == "terminated" and i.lifecycle in ("Pending:Wait", "Terminating") for i in instances)


def group_awaits_launch(view: ClusterView) -> bool:
    """Whether Auto Scaling is launching an instance of the voters' group, or has yet to."""
    states = (
        [i.lifecycle for i in view.group.instances.values() if i.lifecycle and i.id not in view.observer_group_instances]
        if view.group
        else []
    )
    return view.group is not None and bool(states) and states.count("InService") < view.group.desired


# --- a restart


def is_stalled_leader(view: ClusterView) -> bool:
    return view.observation.health.symptom is Symptom.STALLED and view.observation.server.mode is Mode.LEADER


def server_is_stuck(view: ClusterView) -> bool:
    """Whether this server itself has the fault. A follower that is only as stuck as all other members waits for the leader."""
    health = view.observation.health
    data = view.observation.disk.data
    if is_stalled_leader(view):
        # A pending reconfiguration may be the cause of the stall. `leader_cannot_commit_reconfiguration` handles that case.
        return data is None or data.pending is None
    if health.symptom in (Symptom.STALLED, Symptom.WRITES_UNANSWERED):
        return any(health.peer_probe_succeeded.values())
    return health.symptom in (
        Symptom.ELECTION_PORT_CLOSED,
        Symptom.LOG_NOT_FLUSHED,
        Symptom.READS_UNANSWERED,
        Symptom.DIVERGED_FROM_MAJORITY,
    )


def data_survives_restart(view: ClusterView) -> bool:
    """Whether the data is safe if this server stops: it is on this disk, or there are other voters.

    A torn log counts as safe. It holds every write of the only voter, and is repaired before the next start.
    """
    return view.observation.disk.state is DiskState.DATA or view.observation.disk.has_torn_log or len(last_known_voters(view)) > 1


def stuck_timeout_seconds(view: ClusterView) -> float:
    """Return how long a symptom must last before the server is restarted.

    The leader waits least, and followers wait longer in the order of their ids, so that no two members restart at once. The time
    doubles with each restart for a symptom.
    """
    limits = view.observation.limits
    restart_position = (
        0
        if view.observation.server.mode is Mode.LEADER
        else 1 + sum(v.id < (view.own_server_id or 0) for v in last_known_voters(view))
    )
    backoff_factor = 1 << min(view.observation.health.symptom_restarts, 6)
    return (max(limits.start / 3, limits.staleness) + restart_position * limits.start / 6) * backoff_factor


def stop_stuck_server(view: ClusterView) -> Decision:
    seconds = view.observation.condition_ages[CONDITION_SERVER_STUCK].seconds
    symptom = view.observation.health.symptom
    return make_decision(
        Action.STOP_STUCK, f"server {view.own_server_id} is stuck for {seconds:.0f} s, and is restarted: it {symptom}"
    )


def halt_for_stuck_sole_voter(view: ClusterView) -> Decision:
    disk = view.observation.disk
    return make_halt_decision(
        f"server {view.own_server_id} is stuck, and no other voter is known. It is not restarted, because its disk is "
        f"{disk.state} ({disk.why}), and only its memory has all data",
        "`zkboot backups` shows how far the bucket reaches",
        "`zkboot restore --replace-live` continues from the bucket, and loses the writes that the bucket lacks",
    )


def has_diverged_from_leader(view: ClusterView) -> bool:
    """Whether this server does not lead, and its tree has differed from the leader's for a while.

    The member never joins again for that reason: the leader may be wrong, and this member may have the last good replica.
    """
    follows = view.observation.server.mode is not Mode.LEADER
    return (
        follows
        and view.observation.health.symptom is Symptom.DIVERGED_FROM_LEADER
        and condition_has_lasted(view, CONDITION_TREE_DIVERGED, view.observation.limits.start / 3)
    )


def describe_impairment(view: ClusterView) -> str:
    """Return what an operator must know about this server, for an alarm, or "" if the server is fine."""
    if view.observation.disk.mismatch:
        return "has loaded a tree that does not match its digests"
    if has_diverged_from_leader(view) or (
        server_is_stuck(view) and condition_has_lasted(view, CONDITION_SERVER_STUCK, view.observation.limits.staleness)
    ):
        return view.observation.health.symptom
    return "was stuck, and was restarted" if view.observation.health.symptom_restarts else ""


# --- a replacement


def is_only_failing_member(view: ClusterView) -> bool:
    """Whether this server does not work, while all other voters work and are a quorum without it. Divergence does not count."""
    if (
        view.quorum is None
        or (view.is_serving and not server_is_stuck(view))
        or view.observation.health.symptom is Symptom.DIVERGED_FROM_MAJORITY
    ):
        return False
    voters = view.quorum.configuration.voters
    other_voter_ids = {v.id for v in voters if v.address != view.observation.me.address}
    return other_voter_ids <= view.quorum.serving and len(other_voter_ids) >= majority_of(len(voters))


def restarts_failed_to_recover_server(view: ClusterView) -> bool:
    """Whether only this server has been down for `Limits.replace_after`, despite several starts or with an unreadable disk."""
    timeout_seconds = view.observation.limits.replace_after
    attempts_exhausted = (
        view.observation.health.start_attempts >= START_ATTEMPTS_BEFORE_REPLACEMENT
        or view.observation.disk.state is DiskState.UNKNOWN
    )
    return (
        timeout_seconds > 0
        and condition_has_lasted(view, CONDITION_ONLY_FAILING_MEMBER, timeout_seconds)
        and is_only_failing_member(view)
        and attempts_exhausted
        and not server_is_loading_data(view)
    )


def group_is_stable(view: ClusterView) -> bool:
    """Whether the group is complete and in service, this instance included, and no operator's command is in progress."""
    if (
        view.record is None
        or view.group is None
        or view.record.state is not GenerationState.CREATED
        or has_operator_intent(view)
        or describe_identity_conflict(view)
    ):
        return False
    states = {i.id: i.lifecycle for i in view.group.instances.values() if i.lifecycle}
    is_complete = (
        set(states.values()) == {"InService"} and len(states.keys() - view.observer_group_instances) == view.group.desired
    )
    return is_complete and view.observation.me.instance_id in states and view.observation.terminating is False


def replacement_rate_limit_allows(view: ClusterView) -> bool:
    """Whether no other member has asked for its replacement within `MIN_SECONDS_BETWEEN_REPLACEMENTS`."""
    last_request = view.record.replacement if view.record else None
    return (
        last_request is None
        or last_request.instance_id == view.observation.me.instance_id
        or view.observation.date - last_request.at > MIN_SECONDS_BETWEEN_REPLACEMENTS
    )


def request_own_replacement(view: ClusterView) -> Decision:
    seconds = view.observation.condition_ages[CONDITION_ONLY_FAILING_MEMBER].seconds
    down = f"this node's server has not served for {seconds:.0f} s, while all other voters have"
    return make_decision(Action.REPLACE, f"{down}: asking Auto Scaling to replace this instance")


# --- zones


def find_quorum_critical_zone(view: ClusterView) -> str:
    """Return the zone whose failure would end the quorum, if the group's subnets allow a better spread, or else ""."""
    voters = last_known_voters(view)
    if len(voters) < 3 or view.group is None or view.group.zone_count < 3:
        return ""
    ((zone, count),) = Counter(map(view.zone_of, voters)).most_common(1)
    return zone if len(voters) - count < majority_of(len(voters)) else ""


def find_spare_to_balance_zones(view: ClusterView) -> Server | None:
    """Return a spare whose promotion spreads the voters better over the zones, or None.

    The reconfiguration after the promotion demotes a voter of the critical zone. Auto Scaling spreads only instances, and does
    not know which of them vote.
    """
    voters = last_known_voters(view)
    if (
        not view.promotable_spares
        or not find_quorum_critical_zone(view)
        or not len(voters) == len(view.serving_voters) == view.target_voter_count
    ):
        return None
    zones = [view.zone_of(v) for v in voters]
    spare = view.promotable_spares[0]
    return (
        spare
        if view.zone_of(spare) and zones.count(view.zone_of(spare)) + 1 < zones.count(find_quorum_critical_zone(view))
        else None
    )
