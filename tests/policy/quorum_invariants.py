"""Invariants of a node that sees a quorum.

They say which node may change the configuration, which changes are allowed, and which node may leave.
"""

from tests.policy.facts import Facts, tolerance, voters_of
from tests.policy.invariants import invariant
from zkboot.model import Action, Decision, DiskState, GenerationState, Reconfiguration, Role, Unknown
from zkboot.policy.terms import CONDITION_AWAITING_SECOND_JOINER, CONDITION_NO_QUORUM

CHANGES = (Action.RECONFIGURE, Action.LEAVE)


def change_of(d: Decision) -> Reconfiguration:
    assert d.change is not None, f"row {d.row} reconfigures without a change"
    return d.change


def parting(f: Facts, d: Decision) -> bool:
    """Return whether the whole change is this node's own leaving."""
    return d.action is Action.LEAVE


@invariant()
def a_quorum_is_never_disturbed_by_a_non_member(f: Facts, d: Decision) -> bool:
    """If the quorum's configuration does not name a node, the node only waits, joins, enters, leaves or gives its launch up.

    It starts nothing and seeds nothing.
    """
    if f.quorum is None or f.member is not None:
        return True
    leaves = d.action is Action.LEAVE and f.left_by_others is not None
    joins = d.action is Action.REJOIN and f.promised_later
    waits = d.action in (Action.WAIT, Action.HALT, Action.STOP_FOR_INTENT)
    return (
        waits
        or leaves
        or joins
        or d.action in (Action.JOIN, Action.RECONFIGURE, Action.COMPLETE_TERMINATION_HOOK, Action.ABANDON_LAUNCH)
    )


@invariant(Action.CREATE, Action.BUILD_SEED, Action.RESEED, Action.RESTORE, Action.STOP, Action.REPORT)
def nothing_is_founded_beside_a_quorum(f: Facts, d: Decision) -> bool:
    """While a quorum serves, no node creates, seeds, reseeds, restores, stops its server or corrects its report."""
    return f.quorum is None


@invariant(*CHANGES)
def a_change_is_a_compare_and_set(f: Facts, d: Decision) -> bool:
    """Every reconfiguration names the version of the quorum's configuration on which the decision is based."""
    return f.quorum is not None and change_of(d).version == f.quorum.configuration.version


@invariant(*CHANGES)
def only_the_dead_are_removed(f: Facts, d: Decision) -> bool:
    """A reconfiguration removes only dead servers, a leaving node, and certain spares.

    These spares cannot be promoted, and must join again as voters.
    """
    assert f.quorum is not None
    others = [s for s in f.quorum.configuration.servers if s.id in change_of(d).leaving and not (parting(f, d) and s == f.place)]
    again = f.spares if len(f.staying) < f.target and not f.promotable else []
    return all(f.server_terminated(s) or s in again for s in others)


@invariant(*CHANGES)
def an_address_has_one_member(f: Facts, d: Decision) -> bool:
    """A reconfiguration never puts two ids at one address, unless the configuration already had such a pair."""
    assert f.quorum is not None
    before, after = f.quorum.configuration.servers, f.after(change_of(d))
    return len({s.address for s in after}) == len(after) or len({s.address for s in before}) < len(before)


@invariant(*CHANGES)
def only_members_are_removed(f: Facts, d: Decision) -> bool:
    """A reconfiguration removes only ids that the configuration names."""
    assert f.quorum is not None
    return set(change_of(d).leaving) <= {s.id for s in f.quorum.configuration.servers}


@invariant(*CHANGES)
def the_new_voters_have_a_quorum(f: Facts, d: Decision) -> bool:
    """A majority of the new voters is in step, as ZooKeeper counts it. Voters and new servers count; observers do not count."""
    voters = voters_of(f.after(change_of(d)))
    return bool(voters) and 2 * sum(f.counts_for(v) for v in voters) > len(voters)


@invariant(*CHANGES)
def tolerance_never_falls_by_a_choice_of_ours(f: Facts, d: Decision) -> bool:
    """A reconfiguration lowers the tolerance only if this node leaves, or if it stays at least as high as the full target's."""
    assert f.quorum is not None
    voters = voters_of(f.after(change_of(d)))
    now = tolerance(f.serving_voters, len(f.quorum.configuration.voters))
    then = tolerance(sum(f.serves_after(v) for v in voters), len(voters))
    return parting(f, d) or then >= min(now, tolerance(f.target, f.target))


@invariant(*CHANGES)
def an_address_stands_once(f: Facts, d: Decision) -> bool:
    """No address appears twice in the configuration after a change."""
    addresses = [s.address for s in f.after(change_of(d))]
    return len(addresses) == len(set(addresses))


@invariant(*CHANGES)
def who_becomes_a_voter_is_in_step_and_stays(f: Facts, d: Decision) -> bool:
    """A server becomes a voter only if it is in step, alive and not terminating."""
    new = [s for s in change_of(d).joining if s.role is Role.PARTICIPANT]
    return all(f.serves_after(s) and not f.server_going(s) and not f.server_terminated(s) for s in new)


@invariant(Action.RECONFIGURE)
def voters_grow_only_to_the_target(f: Facts, d: Decision) -> bool:
    """A voter is added only to replace a dead voter, or while fewer voters than the target are neither dead nor terminating."""
    assert f.quorum is not None
    voters = f.quorum.configuration.voters
    after = [v for v in voters_of(f.after(change_of(d))) if not (f.server_terminated(v) or f.server_going(v) or f.never_votes(v))]
    return len(after) <= max(f.target, len(voters))


@invariant(Action.RECONFIGURE)
def a_newcomer_enters_by_its_own_claim(f: Facts, d: Decision) -> bool:
    """A node enters the configuration only with the id from the record and with its own address.

    Only another node in step that has a claim may enter with it.
    """
    if f.member is not None:
        return True
    claims = {(i, c.address) for i, c in f.record.members.items()} if f.record else set()
    joining = change_of(d).joining
    seconds = {(s.id, s.address) for s in f.second_claimants}
    me = f.claim is not None and (f.claim[0], f.seen.me.address) in {(s.id, s.address) for s in joining}
    return (
        me
        and all((s.id, s.address) in claims for s in joining)
        and all((s.id, s.address) in seconds for s in joining if s.id != f.id)
    )


@invariant(Action.RECONFIGURE)
def a_newcomer_in_step_enters_with_the_generations_disk(f: Facts, d: Decision) -> bool:
    """A node enters only if its server is in step and its disk belongs to the generation.

    Auto Scaling must not be terminating its instance.
    """
    if f.member is not None:
        return True
    return (
        f.running
        and f.disk_is_ours
        and f.seen.terminating is False
        and f.quorum is not None
        and f.seen.me.address in f.quorum.synced
    )


@invariant(Action.RECONFIGURE)
def the_dead_are_replaced_in_one_call(f: Facts, d: Decision) -> bool:
    """If a voter is dead, a new voter takes its place in the same call. So the number of voters does not grow."""
    assert f.quorum is not None
    change = change_of(d)
    now = {v.id for v in f.quorum.configuration.voters}
    added = [s for s in change.joining if s.role is Role.PARTICIPANT and s.id not in now]
    return not added or not f.terminated_voters or bool(set(change.leaving) & {v.id for v in f.terminated_voters})


@invariant(Action.RECONFIGURE)
def one_voter_becomes_three_in_one_call(f: Facts, d: Decision) -> bool:
    """A single voter becomes three or more in one call if two servers are in step.

    A new voter enters alone only after it has waited for another that may come.
    """
    assert f.quorum is not None
    if len(f.quorum.configuration.voters) != 1 or f.target < 3 or f.terminated_voters:
        return True
    added = [s for s in change_of(d).joining if s.role is Role.PARTICIPANT]
    ready = len(f.spares) if f.member is not None else 1 + len(f.second_claimants)
    if not added or ready >= 2:
        return len(added) != 1
    held = f.seen.condition_ages.get(CONDITION_AWAITING_SECOND_JOINER)
    waited = held is not None and held.seconds > f.seen.limits.start
    return f.member is not None or waited or not f.another_may_come


@invariant(Action.RECONFIGURE)
def only_the_leader_changes_others(f: Facts, d: Decision) -> bool:
    """Only the leader changes the configuration for other members."""
    assert f.quorum is not None
    return f.member is None or (f.quorum.leader == f.member.id and f.serving)


@invariant(Action.RECONFIGURE)
def a_serving_voter_steps_back_only_when_all_serve(f: Facts, d: Decision) -> bool:
    """A voter becomes an observer only for a reason.

    Either there are more voters than the target, or it is silent and terminating, or it is stopped and a spare takes its vote.
    A serving voter does so only if every voter serves, and the leader never does.
    """
    assert f.quorum is not None
    voters = {v.id: v for v in f.quorum.configuration.voters}
    back = [s for s in change_of(d).joining if s.role is Role.OBSERVER and s.id in voters]
    if not back:
        return True
    all_serve = f.serving_voters == len(voters)
    above = len(voters) > f.target or all(f.server_going(s) and s.id not in f.quorum.serving for s in back)
    is_swap = all(map(f.is_off, back)) and len(voters_of(f.after(change_of(d)))) == len(voters)
    return (above or is_swap) and all(s.id != f.quorum.leader and (all_serve or s.id not in f.quorum.serving) for s in back)


@invariant(Action.RECONFIGURE)
def a_dead_minority_is_not_removed_for_nothing(f: Facts, d: Decision) -> bool:
    """Dead voters are removed without a replacement only for a reason.

    Either this raises the tolerance, or there are more voters than the target, or a new member has the dead one's address.
    """
    assert f.quorum is not None
    change, voters = change_of(d), f.quorum.configuration.voters
    gone = [v for v in voters if v.id in change.leaving]
    after = voters_of(f.after(change))
    if not gone or len(after) == len(voters):
        return True
    raised = tolerance(sum(f.serves_after(v) for v in after), len(after)) > tolerance(f.serving_voters, len(voters))
    return raised or len(voters) > f.target or (f.member is None and all(v.address == f.seen.me.address for v in gone))


@invariant(*CHANGES)
def an_observer_never_becomes_a_voter(f: Facts, d: Decision) -> bool:
    """No change makes a voter of an instance in the observers' group."""
    return not any(s.role is Role.PARTICIPANT and f.never_votes(s) for s in change_of(d).joining)


# --- leaving


@invariant(Action.LEAVE, Action.COMPLETE_TERMINATION_HOOK)
def only_a_taken_node_goes(f: Facts, d: Decision) -> bool:
    """A node leaves, or lets its termination continue, only while Auto Scaling is terminating its instance.

    A node with a damaged disk may also leave to join again, and so may a voter of the observers' group. An unwanted canary leaves
    before it gives its launch up.
    """
    may_leave = d.action is Action.LEAVE and (f.serves_from_memory or f.may_stop_voting or f.canary_is_unwanted)
    return f.seen.terminating is True or may_leave


@invariant(Action.LEAVE)
def leaving_keeps_a_majority_of_the_target(f: Facts, d: Decision) -> bool:
    """A voter leaves only a created generation, and only if the remaining voters are a quorum and a majority of the target."""
    assert f.quorum is not None and f.record is not None
    voters = voters_of(f.after(change_of(d)))
    voted = f.member is not None and f.member.role is Role.PARTICIPANT
    serving = sum(f.serves_after(v) for v in voters)
    return f.record.state is GenerationState.CREATED and (not voted or (2 * serving > len(voters) and 2 * serving > f.target))


@invariant(Action.LEAVE)
def who_leaves_is_out(f: Facts, d: Decision) -> bool:
    """The change of a node that leaves removes this node."""
    return f.place is not None and f.place.id in change_of(d).leaving


@invariant(Action.COMPLETE_TERMINATION_HOOK)
def the_last_copy_is_not_let_go(f: Facts, d: Decision) -> bool:
    """The last copy of the data is not lost.

    If a node holds data, a damaged disk or an archive, its termination continues only if a created ensemble serves without it, or
    if the group's desired capacity is 0.
    """
    if f.group is not None and f.group.desired == 0:
        return True
    holds = f.disk.state is not DiskState.EMPTY or f.disk.archives or (f.disk.seeded and f.disk.marked)
    return not holds or (
        f.quorum is not None and f.record is not None and f.record.state is GenerationState.CREATED and f.place is None
    )


@invariant(Action.COMPLETE_TERMINATION_HOOK)
def what_goes_to_zero_is_backed_up_first(f: Facts, d: Decision) -> bool:
    """If the desired capacity is 0, a node with data is backed up before its termination continues.

    This needs enabled backups. Damaged data counts too, and so does a disk that cannot be read yet. Data that the record shows as
    replaced does not count. No other node makes a backup for this reason.
    """
    counts = isinstance(f.seen.record, Unknown) or f.matters(f.disk.identity)
    held = f.disk.state is DiskState.UNKNOWN or ((f.holds_data or f.disk.state is DiskState.DAMAGED) and counts)
    at_zero = f.group is not None and f.group.desired == 0 and (f.quorum is None or f.member is not None)
    return d.back_up == (at_zero and held and f.seen.limits.backups)


@invariant(Action.COMPLETE_TERMINATION_HOOK)
def a_voter_is_not_let_go_while_others_need_it(f: Facts, d: Decision) -> bool:
    """A member's termination continues without its removal from the configuration only if the group's desired capacity is 0."""
    return f.member is None or (f.group is not None and f.group.desired == 0)


@invariant(Action.COMPLETE_TERMINATION_HOOK)
def an_election_is_no_reason_to_go(f: Facts, d: Decision) -> bool:
    """An election is no reason to terminate a node that holds anything.

    If the desired capacity is 0 and there is no quorum, its termination continues only after no quorum was seen for longer than
    the staleness window.
    """
    held = f.seen.condition_ages.get(CONDITION_NO_QUORUM)
    nothing = f.disk.state is DiskState.EMPTY and not f.disk.archives and not (f.disk.seeded and f.disk.marked)
    return f.quorum is not None or nothing or (held is not None and held.seconds > f.seen.limits.staleness)


# --- created, healthy, put into service


@invariant(Action.SET_CREATED)
def created_is_a_majority_of_the_target(f: Facts, d: Decision) -> bool:
    """`created` is set only once, and only while a proved quorum serves with a majority of the target's voters."""
    assert f.quorum is not None and f.record is not None
    return f.quorum.proved and 2 * f.serving_voters > f.target and f.record.state is not GenerationState.CREATED


@invariant(Action.HEALTHY)
def healthy_is_a_member_that_serves(f: Facts, d: Decision) -> bool:
    """Only a member of the serving configuration is healthy. Its own server must serve, and the generation must be proved."""
    return f.quorum is not None and f.member is not None and f.serving and f.quorum.proved


@invariant(Action.HEALTHY)
def healthy_has_a_known_disk(f: Facts, d: Decision) -> bool:
    """A member whose disk is unknown is not healthy."""
    return f.disk.state is not DiskState.UNKNOWN


@invariant(Action.HEALTHY)
def healthy_is_created(f: Facts, d: Decision) -> bool:
    """If the record and the group are known, a node is healthy only in a generation that is `created`."""
    return f.record is None or f.group is None or f.record.state is GenerationState.CREATED


@invariant(Action.ABANDON_LAUNCH)
def only_a_canary_without_a_vote_gives_its_launch_up(f: Facts, d: Decision) -> bool:
    """The launch of an instance is ended only if it is a canary and no member, and the group no longer wants it."""
    return f.canary_is_unwanted and f.place is None


@invariant(Action.COMPLETE_LAUNCH_HOOK)
def a_canary_proves_itself_first(f: Facts, d: Decision) -> bool:
    """The first instance with a new image or setting is put into service only after it was as good as the others for a while."""
    return not f.is_canary or f.canary_has_passed


@invariant(Action.COMPLETE_LAUNCH_HOOK)
def the_group_counts_only_who_serves_a_created_ensemble(f: Facts, d: Decision) -> bool:
    """A launched instance is put into service only if it serves as a member and the generation is created."""
    return f.member is not None and f.serving and f.record is not None and f.record.state is GenerationState.CREATED


@invariant(Action.PROVE_QUORUM)
def the_leader_proves(f: Facts, d: Decision) -> bool:
    """Only the leader proves the quorum, and only if it is not proved yet."""
    return f.quorum is not None and not f.quorum.proved and f.member is not None and f.member.id == f.quorum.leader and f.serving


@invariant(Action.ADOPT)
def a_record_is_written_again_only_by_a_member(f: Facts, d: Decision) -> bool:
    """A missing record is written again only by a node with a generation file that the quorum's configuration names."""
    return f.seen.record is None and f.member is not None and f.disk.identity is not None


__all__ = ["CHANGES"]
