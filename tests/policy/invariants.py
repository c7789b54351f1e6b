"""The invariants of the policy: what it never does, and what it always does.

Each invariant is a function of (facts, decision). Its docstring is its English sentence. An invariant is checked only for
decisions with its actions, or for every decision if it names no actions.
This file and `quorum_invariants.py` say what must *not* happen. `progress.py` and `progress_alone.py` say what must happen.
`reasons.py` says what a reason must name. `proof.py` collects all of them in `INVARIANTS`.
"""

from collections.abc import Callable
from typing import NamedTuple

from tests.policy.facts import Facts, rank
from zkboot.model import Action, ClusterIdentity, Decision, DiskState, GenerationState, ReportedState, Role, Symptom, Unknown
from zkboot.policy.terms import (
    CONDITION_NO_QUORUM,
    CONDITION_NO_QUORUM_SEEN,
    CONDITION_ONLY_FAILING_MEMBER,
    CONDITION_PREFIX_MAJORITY_LOST,
    CONDITION_SERVER_NOT_SERVING,
    CONDITION_SERVER_STUCK,
    SOURCE_ACCEPTED_DATA_LOSS,
    majority_lost_condition_name,
)

Holding = Callable[[Facts, Decision], bool]


class Invariant(NamedTuple):
    name: str
    sentence: str
    holds: Holding


ALL: list[tuple[Invariant, frozenset[Action]]] = []
# Repairs and rolling restarts have their own.
EVERY = frozenset(Action) - {Action.REPAIR_LOG, Action.QUARANTINE, Action.STOP_STUCK, Action.REPLACE, Action.ROLLING_RESTART}
STARTS = (Action.START, Action.RESTART)
PASSIVE = (Action.WAIT, Action.HALT, Action.HEALTHY)
NEW_GENERATION = (Action.RESEED, Action.RESTORE)


def invariant(*actions: Action) -> Callable[[Holding], Holding]:
    def enter(holds: Holding) -> Holding:
        sentence = " ".join((holds.__doc__ or "").split())
        assert sentence.endswith("."), f"{holds.__name__} has no sentence"
        ALL.append((Invariant(holds.__name__, sentence, holds), frozenset(actions) or EVERY))
        return holds

    return enter


def breaks(invariant: Invariant, facts: Facts, decision: Decision) -> bool:
    """Return whether the decision breaks the invariant.

    If a fact that the invariant needs is missing, the decision breaks it too.
    """
    try:
        return not invariant.holds(facts, decision)
    except (AssertionError, LookupError):
        return True


def by_action() -> dict[Action, list[Invariant]]:
    """Return the invariants that are checked for a decision with each action."""
    return {action: [i for i, actions in ALL if action in actions] for action in Action}


# --- repairs


@invariant(*Action)
def a_torn_log_is_mended_first(f: Facts, d: Decision) -> bool:
    """A stopped server's torn log is mended before anything else is done, unless its created generation serves without it."""
    record = f.record
    own = not record or (
        record.state is GenerationState.CREATED and f.disk.identity == ClusterIdentity(record.cluster_id, record.generation)
    )
    return (d.action is Action.REPAIR_LOG) == (f.disk.has_torn_log and not f.running and not (f.quorum and own))


@invariant(*Action)
def nobody_waits_for_a_damaged_disk(f: Facts, d: Decision) -> bool:
    """Without a quorum, a stopped server's damaged disk is quarantined if its report says `data`. No other disk is."""
    known = f.seen.quorum is None and not f.unknown.keys() & {"record", "reports"} and not (f.record and f.record.intent)
    may = known and f.disk.state is DiskState.DAMAGED and not f.disk.has_torn_log and not f.running
    return (
        may if d.action is Action.QUARANTINE else not (may and f.me in f.reports and f.reports[f.me].holds is ReportedState.DATA)
    )


@invariant(*Action)
def only_the_server_with_the_fault_is_stopped(f: Facts, d: Decision) -> bool:
    """A stuck server is stopped after a while; never one that is overloaded, differs as a follower, or waits for its leader."""
    symptom, held = f.seen.health.symptom, f.seen.condition_ages.get(CONDITION_SERVER_STUCK)
    if held is None or held.seconds < f.seen.limits.staleness:
        return d.action is not Action.STOP_STUCK
    faults = [Symptom.ELECTION_PORT_CLOSED, Symptom.LOG_NOT_FLUSHED, Symptom.READS_UNANSWERED, Symptom.DIVERGED_FROM_MAJORITY]
    faults += [Symptom.STALLED] * (f.seen.server.mode == "leader")
    faults += [Symptom.STALLED, Symptom.WRITES_UNANSWERED] * any(f.seen.health.peer_probe_succeeded.values())
    return (d.action is Action.STOP_STUCK) == (symptom in faults)


@invariant(*Action)
def a_member_is_replaced_only_if_all_else_is_well(f: Facts, d: Decision) -> bool:
    """A member that stays down asks for its replacement if all others serve and are in service, and none has asked lately."""
    held = f.seen.condition_ages.get(CONDITION_ONLY_FAILING_MEMBER)
    if held is None or held.seconds < f.seen.limits.replace_after or f.serving or not (f.quorum and f.group and f.record):
        return d.action is not Action.REPLACE
    well = len(f.quorum.serving) == len(f.quorum.configuration.voters) - 1
    calm = all(i.lifecycle == "InService" for i in f.group.instances.values())
    lately = f.record.replacement is not None and f.seen.date - f.record.replacement.at < 6 * 3600
    return (d.action is Action.REPLACE) == (well and calm and not lately)


# --- an unknown fact is not an absent fact

DECIDING: dict[Action, tuple[str, ...]] = {
    Action.CREATE: ("quorum", "record", "reports", "group", "terminating", "backup", "disk"),
    Action.BUILD_SEED: ("quorum", "record", "reports", "group", "disk"),
    Action.RESEED: ("quorum", "record", "reports", "group", "backup", "disk"),
    Action.RESTORE: ("quorum", "record", "reports", "group", "backup", "disk"),
    Action.JOIN: ("quorum", "record", "reports", "group", "disk"),
    Action.REJOIN: ("quorum", "record", "disk"),
    Action.STOP: ("record", "reports", "disk"),
    Action.LEAVE: ("quorum", "record", "group", "terminating"),
    Action.COMPLETE_TERMINATION_HOOK: ("quorum", "terminating"),
    Action.COMPLETE_LAUNCH_HOOK: ("quorum", "record", "group"),
    Action.ABANDON_LAUNCH: ("quorum", "record", "group"),
    Action.SET_CREATED: ("quorum", "record", "group"),
    Action.PROVE_QUORUM: ("quorum", "record"),
    Action.RECONFIGURE: ("quorum", "record", "group"),
    Action.ADOPT: ("quorum", "record"),
    Action.WITHDRAW_PROMISE: ("quorum", "record", "reports", "disk"),
    Action.REPORT: ("quorum", "record", "reports", "disk"),
    Action.START: ("disk",),
    Action.RESTART: (),
}


@invariant(*DECIDING)
def an_unknown_fact_decides_nothing(f: Facts, d: Decision) -> bool:
    """No action is taken while a fact that decides about it is unknown."""
    return not any(name in f.unknown for name in DECIDING[d.action])


@invariant(Action.CREATE)
def a_first_creation_knows_that_no_witness_exists(f: Facts, d: Decision) -> bool:
    """Without a record, no cluster is created while it is unknown whether an earlier ensemble has left traces."""
    return f.record is not None or "witnesses" not in f.unknown


# --- an ensemble is created only once


@invariant(Action.CREATE)
def nothing_is_created_over_anything(f: Facts, d: Decision) -> bool:
    """A cluster is never created while any data, archive, backup, witness, quorum or foreign leader exists."""
    disk, reports = f.disk, f.reports.values()
    told = any(
        r.data or r.identity or r.archives or r.holds is ReportedState.DATA
        for r in reports
        if f.record is None or not f.terminated(r.instance_id)
    )
    mine = disk.state in (DiskState.DATA, DiskState.DAMAGED) or disk.archives or (f.record is None and disk.identity)
    return not (told or mine or f.seen.backup or f.seen.quorum or f.seen.foreign or (f.record is None and f.seen.witnesses))


@invariant(Action.CREATE)
def the_creator_is_registered(f: Facts, d: Decision) -> bool:
    """Only a registered instance of the group creates a cluster.

    EC2's answer must list the instance, and it must not be terminating.
    """
    if f.seen.terminating is not False or f.group is None or not f.group.lists_me or f.me not in f.group.instances:
        return False
    return f.record is not None or f.me in [i.id for i in f.registered]


@invariant(Action.CREATE)
def a_first_creation_has_all_registered(f: Facts, d: Decision) -> bool:
    """The first creation waits until as many instances are registered as the group desires."""
    return f.record is not None or (f.group is not None and len(f.registered) >= max(f.group.desired, 1))


@invariant(Action.CREATE)
def a_creation_is_repeated_only_while_creating(f: Facts, d: Decision) -> bool:
    """A creation is repeated only while the record still says `creating`."""
    return f.record is None or f.record.state is GenerationState.CREATING


@invariant(Action.CREATE, Action.RESTORE, Action.RESEED)
def an_observer_begins_a_generation_only_with_its_data(f: Facts, d: Decision) -> bool:
    """An instance of the observers' group creates and restores nothing.

    It continues from its own data only if an instance that may vote is registered.
    """
    return f.me not in f.never_vote or (d.action is Action.RESEED and bool(f.registered))


# --- each generation has one seed, which starts only after its fence


@invariant(Action.BUILD_SEED)
def only_the_named_seed_builds_and_once(f: Facts, d: Decision) -> bool:
    """Only the node that the record names as the seed builds a seed's disk.

    It does so before the fence, and only if the generation is not created.
    """
    return (
        f.record is not None
        and f.is_seed
        and not f.record.started
        and f.record.state is not GenerationState.CREATED
        and f.seen.quorum is None
    )


@invariant(Action.BUILD_SEED)
def a_seed_is_built_from_what_it_was_to_be_built_from(f: Facts, d: Decision) -> bool:
    """A seed's disk is built only from the right source.

    A creation needs an empty disk, or an operator who accepted the loss. A reseed needs data or an archive of this node. A
    restore needs the backup that the record names.
    """
    assert f.record is not None
    if f.record.state is GenerationState.CREATING:
        return f.record.source == SOURCE_ACCEPTED_DATA_LOSS or f.disk.state is DiskState.EMPTY
    if f.record.state is GenerationState.RESTORING:
        return bool(f.record.source)
    return f.holds_data or bool(f.own_sources)


@invariant(*STARTS)
def an_unfenced_seed_is_never_started(f: Facts, d: Decision) -> bool:
    """A disk that this node built as the seed is never started before its fence, even if the record cannot be read."""
    return not f.disk.seeded or f.fenced


@invariant(*STARTS)
def a_named_seed_starts_only_behind_its_fence(f: Facts, d: Decision) -> bool:
    """While the record names this node as a seed that is not `started`, its server is not started."""
    return f.record is None or not f.is_seed or f.record.started


# --- the data with which a server may start


@invariant(*STARTS)
def a_promised_empty_disk_is_never_started(f: Facts, d: Decision) -> bool:
    """A node that promised an empty disk does not start its server before the promise is taken back."""
    return not f.promised


@invariant(*STARTS)
def an_empty_disk_never_starts_to_vote(f: Facts, d: Decision) -> bool:
    """A server that can vote is never started on an empty or damaged disk.

    The only exception is the seed's own marked disk after its fence.
    """
    return f.holds_data or f.fenced_creation or (f.disk.state is DiskState.UNKNOWN and d.action is Action.RESTART)


@invariant(*STARTS)
def only_data_of_the_generation_is_started(f: Facts, d: Decision) -> bool:
    """A server continues only with data of the record's generation.

    While the record cannot be read, data of a known cluster is enough.
    """
    if f.record is not None:
        return f.disk_is_ours or (d.action is Action.RESTART and f.quorum is not None)
    return (
        isinstance(f.seen.record, Unknown) and (f.disk.identity is not None or d.action is Action.RESTART)
    ) or f.quorum is not None


@invariant(*STARTS)
def what_was_seen_to_be_over_is_not_started_unasked(f: Facts, d: Decision) -> bool:
    """A disk whose generation was replaced is not started without the record.

    If the record once showed the replacement, the disk is started only if the record can be read and names this generation. It
    does not matter which ensemble is seen.
    """
    return not f.disk.over or f.disk_is_ours


@invariant(*STARTS)
def only_a_member_is_started(f: Facts, d: Decision) -> bool:
    """A server is started with its data only if the quorum's configuration names this node.

    Without a quorum, it must be a voter: in its own configuration, in the voters' newest one, or in a proposal on any disk.
    """
    if f.quorum is not None:
        return f.member is not None
    data = f.disk.data
    on_disk = [data.committed, data.pending] if data is not None else []
    told = [other.pending for other in f.told.values()] if f.record is not None else []
    own = any(line is not None and line.role is Role.PARTICIPANT for line in map(f.line, (*on_disk, *told)))
    newest = f.disk_is_ours and any((v.id, v.address) == (f.id, f.seen.me.address) for v in f.voters)
    return bool(own or newest or f.fenced_creation)


@invariant(*STARTS)
def a_lost_record_starts_nothing(f: Facts, d: Decision) -> bool:
    """Without a quorum and without a record, no server is started."""
    return f.quorum is not None or f.seen.record is not None


@invariant(Action.RESTART)
def only_a_server_that_had_its_time_is_restarted(f: Facts, d: Decision) -> bool:
    """A server is restarted only if it has run without serving, in turn after turn, for longer than a start may take.

    A leader that could not commit its configuration for so long is restarted too.
    """
    return f.hung or (f.leads_in_vain and f.long_unseen)


@invariant(Action.RESTART)
def an_unknown_quorum_is_waited_for(f: Facts, d: Decision) -> bool:
    """While it is unknown whether an ensemble serves, no server is restarted until a start would have been over."""
    return not isinstance(f.seen.quorum, Unknown) or f.long_unseen


@invariant(Action.START)
def only_a_stopped_server_is_started(f: Facts, d: Decision) -> bool:
    """A server is started only if it is stopped."""
    return not f.running


@invariant(*STARTS, Action.JOIN)
def a_pending_configuration_goes_only_when_undecidable(f: Facts, d: Decision) -> bool:
    """A pending configuration is set aside only if it can no longer be committed, or if every quorum is safe without it.

    One of these must be true: a leader that was elected later serves; too few of its voters live; no other voter could have
    committed it, and none has it; or each living majority of it includes this node, and each of its majorities shares a voter
    with each majority of the committed configuration.
    """
    return f.nobody_commits or not d.aside


# --- data is archived only for a newer generation that has a leader


def archives(f: Facts, d: Decision) -> bool:
    """Return whether joining archives the disk, because it is damaged or of another generation."""
    return f.disk.state is DiskState.DAMAGED or (f.holds_data and not f.disk_is_ours)


@invariant(Action.JOIN, Action.REJOIN)
def data_is_archived_only_beside_a_quorum(f: Facts, d: Decision) -> bool:
    """A node that holds data archives it to join only if a quorum of the record's generation serves."""
    return f.quorum is not None or not (archives(f, d) or f.holds_data)


@invariant(Action.JOIN, Action.REJOIN)
def what_others_left_is_not_archived(f: Facts, d: Decision) -> bool:
    """The data of a member that was set up without zkboot is never archived or replaced before an operator adopts the member."""
    return f.left_by_others is None


@invariant(Action.REJOIN)
def a_member_joins_again_only_without_a_usable_disk(f: Facts, d: Decision) -> bool:
    """A member archives its data and joins again only if a quorum serves.

    Its disk must be empty, damaged or of another generation, or must have accepted a later epoch than the leader's.
    """
    unusable = f.member is not None and not (f.holds_data and f.disk_is_ours)
    return f.quorum is not None and (unusable or f.promised_later)


@invariant(Action.JOIN)
def who_promised_a_later_epoch_has_the_leader_proved(f: Facts, d: Decision) -> bool:
    """Data is not archived for a leader that is not proved.

    This applies if the disk has accepted a later epoch than the leader's: a test write must prove the leader first.
    """
    return not f.promised_later


@invariant(Action.JOIN)
def a_member_does_not_join_as_a_newcomer(f: Facts, d: Decision) -> bool:
    """A node in the quorum's configuration does not join as a new node, which would need no proof of the quorum."""
    return f.member is None


@invariant(Action.JOIN)
def without_a_quorum_only_an_empty_node_joins_its_living_seed(f: Facts, d: Decision) -> bool:
    """Without a quorum, only an empty node joins, and only before `created`.

    The seed must be another node, the only voter, and neither dead nor lost.
    """
    return f.quorum is not None or (f.disk.state is DiskState.EMPTY and f.beside_seed)


@invariant(Action.STOP)
def a_server_is_stopped_only_on_what_it_could_not_start_from(f: Facts, d: Decision) -> bool:
    """A server is stopped only if it could not be started again with its disk.

    Either it runs on data of an older generation, and the new generation is created or has a living seed. Or it has run for
    longer than a start may take on a damaged or empty disk, without a quorum or as the leader that prevents a quorum.
    """
    if f.leads_in_vain:
        return f.long_unseen and f.disk.state is DiskState.DAMAGED
    if f.seen.quorum is not None:
        return False
    if f.disk.state in (DiskState.DAMAGED, DiskState.EMPTY):
        return f.hung
    return (
        f.running
        and not f.disk_is_ours
        and (f.beside_seed or (f.record is not None and f.record.state is GenerationState.CREATED))
    )


@invariant(Action.REPORT)
def a_report_changes_only_when_it_is_no_longer_true(f: Facts, d: Decision) -> bool:
    """A report `joining` is corrected only if it is no longer true.

    Either there was no quorum and no seed to join for longer than the staleness window, or this node is a started seed that has
    lost its disk.
    """
    assert f.record is not None
    held = f.seen.condition_ages.get(CONDITION_NO_QUORUM)
    over = (
        held is not None
        and held.seconds > f.seen.limits.staleness
        and not f.beside_seed
        and not (f.is_seed and not f.record.started)
    )
    robbed = (
        f.is_seed
        and (f.record.started or f.record.state is not GenerationState.CREATING or f.disk.state is not DiskState.EMPTY)
        and not f.fenced_creation
    )
    says_else = f.own is None or f.own.holds is ReportedState.JOINING or robbed
    return says_else and (over or robbed)


@invariant(Action.WITHDRAW_PROMISE)
def a_promise_is_taken_back_only_over_data(f: Facts, d: Decision) -> bool:
    """A promise of an empty disk is taken back only by a stopped node.

    Its disk must hold data again, or must be the fenced disk of its creation.
    """
    return f.promised and (f.holds_data or f.fenced_creation) and not f.running


# --- a generation is replaced only if too few of its voters remain


@invariant(Action.CREATE, *NEW_GENERATION)
def a_generation_is_replaced_only_when_too_few_remain(f: Facts, d: Decision) -> bool:
    """A new generation begins only if too few of the newest known voters remain to elect a leader.

    A voter remains if it is neither dead nor has promised an empty disk.
    """
    return f.record is None or (f.judged and not f.enough)


@invariant(Action.CREATE, *NEW_GENERATION)
def a_generation_is_replaced_only_after_grace(f: Facts, d: Decision) -> bool:
    """A new generation begins only after too few voters were found for longer than the staleness window.

    If only this node is left, with data and a server that serves nobody, finding it once is enough: nobody can write any more.
    """
    return f.record is None or f.grace_over


@invariant(Action.CREATE, *NEW_GENERATION)
def a_generation_is_replaced_only_when_all_living_spoke(f: Facts, d: Decision) -> bool:
    """A new generation begins only if every living member has reported.

    A report counts if it says `empty`, or if it says `data`, was written since, and names this revision.
    """
    return f.record is None or all(f.has_spoken(i) for i in f.living)


@invariant(*NEW_GENERATION)
def nobody_is_replaced_while_a_quorum_may_serve(f: Facts, d: Decision) -> bool:
    """A generation is never replaced while a quorum serves or may serve."""
    return f.seen.quorum is None


@invariant(Action.RESEED)
def the_best_survivor_reseeds(f: Facts, d: Decision) -> bool:
    """Only the node with the highest (epoch, zxid) of all survivors reseeds, and only if no verified backup is newer."""
    if f.me not in f.survivors:
        return False
    return not f.backup_ahead and all(other <= f.survivors[f.me] for other in f.survivors.values())


@invariant(Action.RESTORE)
def a_backup_is_restored_only_unasked_within_its_age(f: Facts, d: Decision) -> bool:
    """Without an operator, a backup is restored only if it is newer than every survivor.

    It must also be younger than allowed, and of no replaced generation. The best survivor restores it, or the first registered
    instance if there is no survivor.
    """
    lowest = [i.id for i in f.registered][:1] == [f.me]
    return f.backup_goes_on and (f.survivors.get(f.me) == max(f.survivors.values()) if f.survivors else lowest)


@invariant()
def while_enough_remain_nothing_but_waiting(f: Facts, d: Decision) -> bool:
    """While the voters of a created generation can still elect a leader, nodes replace nothing.

    If no quorum is seen, they only start, report, wait and stop servers that run in vain. An operator command and a termination
    also continue.
    """
    if (
        f.seen.quorum is not None
        or f.record is None
        or f.record.state is not GenerationState.CREATED
        or not f.judged
        or not f.enough
    ):
        return True
    allowed = (
        *STARTS,
        *PASSIVE,
        Action.STOP,
        Action.REPORT,
        Action.WITHDRAW_PROMISE,
        Action.STOP_FOR_INTENT,
        Action.COMPLETE_TERMINATION_HOOK,
    )
    return d.action in allowed


@invariant(Action.HALT)
def a_person_is_asked_only_when_nothing_else_is_left(f: Facts, d: Decision) -> bool:
    """A node halts only for a conflict, a lost record, or a loss that only an operator can decide.

    In the last case, too few voters remain, all facts are known, all living members have reported, and no survivor or backup may
    be used.
    """
    if conflicting(f):
        return True
    if f.seen.quorum is not None:
        return False
    if f.record is None:
        return f.seen.record is None
    if (
        f.enough
        or not f.grace_over
        or not all(f.has_spoken(i) for i in f.living)
        or f.unknown.keys() & {"reports", "group", "backup", "quorum"}
    ):
        return False
    return not f.backup_goes_on if f.backup_ahead else not f.survivors


def conflicting(f: Facts) -> bool:
    disk, record = f.disk.identity, f.record
    other = (
        record is not None and disk is not None and (disk.cluster_id != record.cluster_id or disk.generation > record.generation)
    )
    return other or f.seen.foreign is not None or (record is not None and record.scope != f.seen.me.scope)


@invariant()
def clusters_and_scopes_are_never_mixed(f: Facts, d: Decision) -> bool:
    """A node halts if its disk, the record or a leader belongs to another cluster or scope, or its disk to a newer generation."""
    return d.action is Action.HALT if conflicting(f) else True


@invariant()
def a_persons_command_stops_all_else(f: Facts, d: Decision) -> bool:
    """While an operator command is in the record, a node obeys it or halts."""
    return f.record is None or f.record.intent is None or d.action in (Action.STOP_FOR_INTENT, Action.HALT)


@invariant(Action.STOP_FOR_INTENT)
def only_a_standing_command_is_obeyed(f: Facts, d: Decision) -> bool:
    """A node stops and archives for an operator command only while the command is in the record."""
    return f.record is not None and f.record.intent is not None


# --- the times of the grace period and of staleness


@invariant()
def the_clock_of_grace_runs_only_while_too_few_remain(f: Facts, d: Decision) -> bool:
    """`too few voters` is a condition exactly if no quorum is seen and too few voters remain, for the record's present revision.

    It stays unchanged while the facts for this judgement are unknown.
    """
    before = [name for name in f.seen.condition_ages if name.startswith(CONDITION_PREFIX_MAJORITY_LOST)]
    due = before
    if f.judged:
        assert f.record is not None
        due = [] if f.enough else [majority_lost_condition_name(f.record.revision)]
    return [name for name in d.conditions if name.startswith(CONDITION_PREFIX_MAJORITY_LOST)] == (
        due if f.seen.quorum is None else []
    )


@invariant()
def silence_is_timed(f: Facts, d: Decision) -> bool:
    """`own server silent` is a condition exactly if the server runs and does not serve."""
    return (CONDITION_SERVER_NOT_SERVING in d.conditions) == (f.running and not f.serving)


@invariant()
def the_lack_of_a_quorum_is_timed_only_while_known(f: Facts, d: Decision) -> bool:
    """`no quorum` is a condition exactly if it is known that there is no quorum."""
    return (CONDITION_NO_QUORUM in d.conditions) == (f.seen.quorum is None)


@invariant()
def that_no_quorum_is_seen_is_timed(f: Facts, d: Decision) -> bool:
    """`no quorum seen to serve` is a condition exactly if no quorum is seen.

    It does not matter whether there is none or this is unknown.
    """
    return (CONDITION_NO_QUORUM_SEEN in d.conditions) == (f.quorum is None)


__all__ = ["ALL", "DECIDING", "EVERY", "Invariant", "breaks", "by_action", "conflicting", "invariant", "rank"]
