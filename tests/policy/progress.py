"""Invariants of what must happen. A policy that only waits would break none of the other invariants."""

from tests.policy.facts import Facts, tolerance, voters_of
from tests.policy.invariants import conflicting, invariant
from tests.policy.quorum_invariants import change_of
from zkboot.model import Action, Decision, DiskState, GenerationState, Role, Unknown
from zkboot.policy.terms import CONDITION_AWAITING_SECOND_JOINER, CONDITION_NO_QUORUM, CONDITION_WAITING


def undisturbed(f: Facts) -> bool:
    """Return whether there is no conflict and no operator command, and this node is no canary that has to go now."""
    if f.canary_is_unwanted and f.can_be_spared:
        return False
    return not conflicting(f) and not (f.record is not None and f.record.intent is not None)


def all_known(f: Facts) -> bool:
    return not f.unknown.keys() & {"quorum", "record", "reports", "group", "disk", "terminating", "backup", "witnesses"}


def long_without(f: Facts) -> bool:
    held = f.seen.condition_ages.get(CONDITION_NO_QUORUM)
    return held is not None and held.seconds > f.seen.limits.staleness


def continues(f: Facts) -> bool:
    """Return whether this is a member with its own data that may go on. Its server may be stopped or may run without serving."""
    data = f.disk.data
    usable = f.fenced_creation or (f.holds_data and data is not None and (not f.disk.seeded or f.fenced))
    named = f.fenced_creation or (data is not None and f.holds_data and bool(f.line(data.committed) or f.line(data.pending)))
    unasked = f.disk.identity is not None and not f.disk.over
    readable = unasked if isinstance(f.seen.record, Unknown) else f.disk_is_ours
    fence = f.record is None or not f.is_seed or f.record.started
    return usable and named and readable and fence and not f.promised


@invariant()
def a_member_with_its_data_starts_again(f: Facts, d: Decision) -> bool:
    """Without a quorum, a stopped member with its data starts again, whatever AWS answers.

    It also does so if it stays unknown whether there is a quorum. It does not start if the record has already shown that its
    generation was replaced.
    """
    lacking = f.seen.quorum is None or f.long_unseen
    if not lacking or f.running or not undisturbed(f) or not continues(f) or f.seen.record is None:
        return True
    to_zero = f.seen.terminating is True and f.group is not None and f.group.desired == 0
    return d.action is Action.START or to_zero


@invariant()
def what_others_left_is_taken_in_by_a_person(f: Facts, d: Decision) -> bool:
    """A member that was set up without zkboot waits for an operator to adopt it, and its sentence names its id and the command.

    This does not apply while it is terminating, or while it serves and has work.
    """
    known = not f.unknown.keys() & {"group", "reports", "terminating"}
    if f.left_by_others is None or f.seen.terminating is True or not undisturbed(f) or not known:
        return True
    serves = f.member is not None and f.serving
    if serves and d.action in (Action.COMPLETE_LAUNCH_HOOK, Action.RECONFIGURE, Action.PROVE_QUORUM, Action.SET_CREATED):
        return True
    named = f"server {f.left_by_others.id} " in d.reason and "`zkboot adopt --through " in d.reason
    return d.action is Action.WAIT and named


@invariant()
def a_hung_member_is_restarted(f: Facts, d: Decision) -> bool:
    """A member that runs without serving for longer than a start may take is restarted.

    Without a quorum, the quorum must also have been missing for so long. A leader that cannot commit a proposed configuration is
    restarted too. A member that refuses the leader joins again.
    """
    hung = (f.hung and (f.quorum is not None or f.long_unseen)) or (f.leads_in_vain and f.long_unseen)
    if not hung or not undisturbed(f):
        return True
    if f.quorum is not None:
        concerned = (
            f.member is not None
            and f.seen.record is not None
            and f.seen.terminating is not True
            and f.disk.state is not DiskState.UNKNOWN
            and f.left_by_others is None
        )
        waits = f.record is None and (not f.holds_data or f.disk.over)
        return not concerned or waits or d.action is Action.REJOIN or (d.action is Action.RESTART and not f.promised_later)
    to_zero = f.seen.terminating is True and f.group is not None and f.group.desired == 0
    return not continues(f) or f.seen.record is None or d.action is Action.RESTART or to_zero


@invariant()
def an_undecidable_pending_configuration_is_moved_aside(f: Facts, d: Decision) -> bool:
    """A start sets a pending configuration aside if it can no longer be committed.

    Otherwise the server would follow no leader.
    """
    return d.aside or not (d.action in (Action.START, Action.RESTART) and f.holds_data and f.nobody_commits)


@invariant()
def a_stopped_member_of_a_quorum_starts_or_joins_again(f: Facts, d: Decision) -> bool:
    """A stopped member of a serving quorum starts with its data or takes its promise back.

    Without a usable disk, it joins again.
    """
    if (
        f.member is None
        or f.running
        or f.seen.terminating is True
        or not undisturbed(f)
        or f.record is None
        or f.disk.state is DiskState.UNKNOWN
        or f.left_by_others is not None
    ):
        return True
    if not (f.holds_data and f.disk_is_ours):
        return d.action is Action.REJOIN
    return d.action is (Action.WITHDRAW_PROMISE if f.promised else Action.START) or bool(f.unknown)


@invariant()
def a_serving_member_is_healthy_or_at_work(f: Facts, d: Decision) -> bool:
    """A serving member that is not terminating is healthy or works for its ensemble.

    It waits only for `created`, for a missing record that is needed to prove the quorum, or as a canary.
    """
    if f.member is None or not f.serving or f.seen.terminating is True or not undisturbed(f) or f.seen.record is None:
        return True
    if f.left_by_others is not None and d.action is Action.WAIT:
        return True
    if f.serves_from_memory and d.action in (Action.WAIT, Action.LEAVE):
        return True
    if f.disk.state is DiskState.UNKNOWN and d.action is Action.WAIT:
        return True
    if f.group is not None and f.may_stop_voting and d.action is Action.LEAVE:
        return True
    if d.action is Action.WAIT:
        unproved = f.quorum is not None and not f.quorum.proved
        tried = f.is_canary and (f.canary_is_unwanted or not f.canary_has_passed)
        return (
            tried or (f.record is None and unproved) or (f.record is not None and f.record.state is not GenerationState.CREATED)
        )
    working = (Action.PROVE_QUORUM, Action.SET_CREATED, Action.COMPLETE_LAUNCH_HOOK, Action.RECONFIGURE)
    return d.action in (Action.HEALTHY, *working)


@invariant()
def who_serves_from_memory_joins_again(f: Facts, d: Decision) -> bool:
    """A serving member with a damaged disk leaves as soon as all other voters serve and are a majority of the target.

    The leader waits for the followers first. The member is never called healthy.
    """
    if not f.serves_from_memory or not undisturbed(f) or f.record is None or f.group is None or f.quorum is None:
        return True
    if f.is_canary and d.action is Action.WAIT:
        return True  # it does so when it is in service
    if f.member and f.member.id == f.quorum.leader and CONDITION_WAITING not in f.seen.condition_ages:
        return d.action not in (Action.HEALTHY, Action.LEAVE) or f.seen.terminating is True or f.is_canary
    others = f.quorum.configuration.voters
    others = tuple(v for v in others if v != f.member)
    stand = (
        bool(others)
        and all(v.id in f.quorum.serving and not f.server_terminated(v) for v in others)
        and 2 * len(others) > f.target
    )
    busy = d.action not in (Action.WAIT, Action.HEALTHY) or f.record.state is not GenerationState.CREATED or not f.quorum.proved
    return d.action is not Action.HEALTHY and (busy or not stand or f.seen.terminating is not False)


@invariant(Action.HEALTHY)
def an_observer_that_votes_stops_when_it_can(f: Facts, d: Decision) -> bool:
    """A voter of the observers' group is not healthy if as many other voters as the target serve: it leaves, and joins again."""
    known = f.record is not None and f.group is not None and f.seen.terminating is False and f.left_by_others is None
    return not known or not f.may_stop_voting


def leads_in_peace(f: Facts) -> bool:
    """Return whether this node leads a created and proved ensemble and is free for changes.

    The record and the group must be known, and the node must not be terminating.
    """
    if f.member is None or f.quorum is None or f.record is None or f.group is None or not f.serving or not undisturbed(f):
        return False
    mine = f.group.instances.get(f.me)
    launching = mine is not None and mine.lifecycle == "Pending:Wait" and (not f.is_canary or f.canary_has_passed)
    ready = f.record.state is GenerationState.CREATED and f.quorum.proved and not launching
    return ready and f.quorum.leader == f.member.id and f.seen.terminating is not True


@invariant()
def the_leader_mends_what_it_can(f: Facts, d: Decision) -> bool:
    """The leader changes the members until nothing is left to do.

    It replaces dead and stopped voters with spares, promotes observers below the target, makes voters observers above it, and
    removes dead members.
    """
    if not leads_in_peace(f):
        return True
    assert f.quorum is not None
    voters, living = f.quorum.configuration.voters, len(f.quorum.configuration.voters) - len(f.terminated_voters)
    replace = bool(f.spares) and (bool(f.terminated_voters) or any(map(f.is_off, voters)))
    raised = tolerance(f.serving_voters, living) > tolerance(f.serving_voters, len(voters)) if f.terminated_voters else False
    remove = bool(f.terminated_voters) and (raised or len(voters) > f.target)
    promote = len(f.staying) < f.target and bool(f.spares)
    others = [v for v in voters if v.id != f.quorum.leader and not f.server_going(v)]
    silent = [v for v in others if v.id not in f.quorum.serving]
    staying = [v for v in voters if not f.server_going(v) and not f.never_votes(v)]
    demote = len(staying) > f.target and bool(others) and (bool(silent) or f.serving_voters == len(voters))
    tidy = any(f.server_terminated(o) for o in f.quorum.configuration.observers)
    must = replace or remove or promote or demote or tidy
    return d.action is Action.RECONFIGURE if must else True


@invariant(Action.HEALTHY)
def a_voter_that_was_given_up_does_not_weaken_the_ensemble(f: Facts, d: Decision) -> bool:
    """A leader is healthy only if no more voters could fail without the votes of silent, terminating members."""
    if not leads_in_peace(f):
        return True
    assert f.quorum is not None
    voters = f.quorum.configuration.voters
    kept = [v for v in voters if v.id in f.quorum.serving or not f.server_going(v)]
    return tolerance(f.serving_voters, len(kept)) == tolerance(f.serving_voters, len(voters))


@invariant(Action.RECONFIGURE)
def a_reconfiguration_changes_something(f: Facts, d: Decision) -> bool:
    """Every reconfiguration changes the configuration."""
    assert f.quorum is not None
    return set(f.after(change_of(d))) != set(f.quorum.configuration.servers)


@invariant()
def an_ensemble_of_a_majority_is_set_created(f: Facts, d: Decision) -> bool:
    """The first member that sees a majority of the target's voters serve sets `created`, once the quorum is proved."""
    if (
        f.member is None
        or f.record is None
        or f.group is None
        or not f.serving
        or f.seen.terminating is True
        or not undisturbed(f)
    ):
        return True
    assert f.quorum is not None
    due = f.record.state is not GenerationState.CREATED and f.quorum.proved and 2 * f.serving_voters > f.target
    return not due or d.action is Action.SET_CREATED


@invariant()
def the_leader_proves_a_new_generation(f: Facts, d: Decision) -> bool:
    """If a generation is not proved yet, its leader proves it."""
    due = f.member is not None and f.quorum is not None and not f.quorum.proved and f.quorum.leader == f.member.id
    return (
        not (due and f.serving and f.record is not None and f.seen.terminating is not True and undisturbed(f))
        or d.action is Action.PROVE_QUORUM
    )


@invariant()
def who_serves_a_created_ensemble_is_let_in(f: Facts, d: Decision) -> bool:
    """A launched instance is put into service if it serves as a member of a created and proved ensemble.

    It must have read the reports, because they say whether the voters have reached its ports.
    """
    mine = f.group.instances.get(f.me) if f.group else None
    ready = (
        f.member is not None
        and f.quorum is not None
        and f.quorum.proved
        and f.serving
        and f.record is not None
        and f.record.state is GenerationState.CREATED
        and not isinstance(f.seen.reports, Unknown)
    )
    ready = ready and (not f.is_canary or (f.canary_has_passed and not f.canary_is_unwanted))
    return (
        not (ready and mine is not None and mine.lifecycle == "Pending:Wait" and undisturbed(f))
        or d.action is Action.COMPLETE_LAUNCH_HOOK
    )


@invariant()
def a_lost_record_is_written_again_from_a_live_ensemble(f: Facts, d: Decision) -> bool:
    """If a quorum serves and the record is missing, a member with a generation file writes the record again."""
    due = f.seen.record is None and f.member is not None and f.disk.identity is not None and undisturbed(f)
    return not due or d.action is Action.ADOPT or f.seen.terminating is True


@invariant()
def a_newcomer_comes_in(f: Facts, d: Decision) -> bool:
    """A new node beside a quorum joins if it knows all that it needs, and enters the configuration once it is in step.

    It waits only for a second new node, or until the former holder of its address or id is known to be dead. While its server
    copies the data, its disk may look damaged, and the node does not start again because of this.
    """
    if f.quorum is None or f.member is not None or f.record is None or f.seen.terminating is not False or not undisturbed(f):
        return True
    if f.unknown.keys() & {"group", "reports", "disk"} or f.disk.state is DiskState.UNKNOWN or f.left_by_others is not None:
        return True
    ready = f.running and f.claim is not None and f.disk_is_ours
    join = Action.REJOIN if f.promised_later else Action.JOIN
    if not ready:
        return d.action is join
    if f.seen.me.address not in f.quorum.synced:
        return d.action is (join if f.hung else Action.WAIT)
    shadow = [
        s
        for s in f.quorum.configuration.servers
        if (s.address == f.seen.me.address or s.id == f.id) and s.role is Role.PARTICIPANT and not f.server_terminated(s)
    ]
    single = len(f.quorum.configuration.voters) == 1 and f.target >= 3 and not f.terminated_voters and not f.second_claimants
    if shadow:
        return d.action is Action.WAIT
    waits = single and f.another_may_come and f.me not in f.never_vote
    return d.action is Action.RECONFIGURE or (waits and d.action is Action.WAIT)


@invariant(Action.RECONFIGURE)
def a_newcomer_votes_where_the_target_wants_one(f: Facts, d: Decision) -> bool:
    """A new node becomes a voter if fewer voters than the target are neither dead nor terminating, and it may vote."""
    assert f.quorum is not None
    if f.member is not None:
        return True
    wanted = len(f.staying) < f.target and f.me not in f.never_vote
    return any(s.role is Role.PARTICIPANT for s in change_of(d).joining) == wanted


@invariant()
def the_last_newcomer_does_not_wait_for_ever(f: Facts, d: Decision) -> bool:
    """A new node in step enters alone after it has waited for a second one for longer than a start may take."""
    if f.quorum is None or f.member is not None or f.record is None or not f.claim or f.seen.me.address not in f.quorum.synced:
        return True
    held = f.seen.condition_ages.get(CONDITION_AWAITING_SECOND_JOINER)
    due = (
        held is not None
        and held.seconds > f.seen.limits.start
        and f.seen.terminating is False
        and not f.unknown
        and f.disk_is_ours
    )
    shadow = any(s.address == f.seen.me.address for s in f.quorum.configuration.servers) or f.me in f.never_vote
    return not due or shadow or not f.running or not undisturbed(f) or d.action is Action.RECONFIGURE


@invariant()
def a_taken_node_with_nothing_is_let_go(f: Facts, d: Decision) -> bool:
    """If Auto Scaling is terminating an instance that holds nothing of the cluster, termination continues."""
    nothing = f.disk.state is DiskState.EMPTY and not f.disk.seeded and not f.disk.archives and not f.running and f.place is None
    due = f.seen.terminating is True and nothing and "quorum" not in f.unknown and undisturbed(f)
    return not due or d.action is Action.COMPLETE_TERMINATION_HOOK


@invariant()
def a_taken_member_leaves_when_it_can(f: Facts, d: Decision) -> bool:
    """A terminating node leaves a serving, created ensemble as soon as it can.

    An observer or a non-member can leave at once, and so can every node if the desired capacity is 0. A voter can leave if the
    others keep a quorum and a majority of the target. But a leader first takes the vote of another terminating voter, if all
    voters serve and the target allows it, maybe by promoting a spare: so the leader changes only once.
    """
    if (
        f.seen.terminating is not True
        or f.quorum is None
        or f.record is None
        or f.group is None
        or not undisturbed(f)
        or f.record.state is not GenerationState.CREATED
    ):
        return True
    going = d.action in (Action.LEAVE, Action.COMPLETE_TERMINATION_HOOK)
    if f.place is None or f.place.role is Role.OBSERVER or f.group.desired == 0:
        return going
    stay = [v for v in f.quorum.configuration.voters if v != f.place and v not in f.terminated_voters]
    able = f.can_be_spared
    voters = f.quorum.configuration.voters
    leads = f.serving and f.member is not None and f.quorum.leader == f.member.id
    whole = f.serving_voters == len(voters) and not f.terminated_voters
    if able and leads and whole and any(map(f.server_going, stay)) and (len(voters) > f.target or f.spares):
        return d.action is Action.RECONFIGURE
    return going == able


@invariant(Action.LEAVE)
def who_leaves_takes_the_dead_along(f: Facts, d: Decision) -> bool:
    """A voter that leaves also removes the dead voters, and promotes a spare if the target needs another voter."""
    assert f.quorum is not None
    if f.place is None or f.place.role is Role.OBSERVER:
        return True
    after = voters_of(f.after(change_of(d)))
    stay = [v for v in f.quorum.configuration.voters if v != f.place and v not in f.terminated_voters]
    serving = sum(v.id in f.quorum.serving for v in stay)
    spare = bool(f.spares) and len(stay) < f.target and 2 * serving > len(stay) + 1
    return len(after) == len(stay) + spare and not any(f.server_terminated(v) for v in after)


@invariant()
def an_unwanted_canary_goes_when_it_can(f: Facts, d: Decision) -> bool:
    """A canary that its group no longer wants leaves as soon as it can be spared, and then gives its launch up."""
    if not f.canary_is_unwanted or not f.can_be_spared or conflicting(f):
        return True
    return d.action is (Action.ABANDON_LAUNCH if f.place is None else Action.LEAVE)
