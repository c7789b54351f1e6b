"""Mutants of the policy. Each must break an invariant.

A mutant has one row removed, one row's condition negated, or one function changed by hand.
It is tried on a fixed sample of the space: every 67th situation of each part, and at most 45 for each combination of row, action,
unknown facts and kind of reason. Only decisions that differ from the real policy's are checked against the invariants. `python -m
tests.policy.mutants` prints the table.
"""

import gc
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cached_property
from inspect import getattr_static
from itertools import islice
from random import Random
from typing import Any, NamedTuple
from unittest.mock import patch

from tests.lab.patching import patches_in_package
from tests.policy.facts import Facts
from tests.policy.invariants import breaks, by_action
from tests.policy.proof import INVARIANTS, TOTAL
from tests.policy.scenery import Among, Situation, observe
from tests.policy.space import (
    BESIDE_THE_SPACE,
    PIECES,
    alone_first_creation,
    alone_what_others_built,
    among_ailing,
    among_canaries,
    among_newcomers,
    among_restarting,
    among_what_others_built,
    crossed,
    piece,
)
from zkboot import policy
from zkboot.model import (
    Action,
    BackupSummary,
    ClusterRecord,
    Decision,
    DiskState,
    Mode,
    Observation,
    ReportedState,
    Server,
    Unknown,
)
from zkboot.policy import decide_by_table, majority_lost, member, no_quorum, server_health, terminating
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.leader_reconfiguration import should_remove_voters
from zkboot.policy.no_quorum import should_withdraw_promise
from zkboot.policy.row_helpers import find_own_unadopted_server, make_decision
from zkboot.policy.table import ROWS, ROWS_BY_NUMBER, Row
from zkboot.policy.terms import CONDITION_PREFIX_MAJORITY_LOST, SOURCE_ADOPTED, unlisted_condition_name

STRIDE, MOST, DRAWN = 67, 45, 3_000
AT_ONCE = 100  # decisions between two patches: a patch takes longer than a decision
SMALL = (
    among_restarting,
    among_ailing,
    alone_first_creation,
    alone_what_others_built,
    among_canaries,
    among_newcomers,
    among_what_others_built,
)
Patch = tuple[object, str, object]


class Mutant(NamedTuple):
    name: str
    rows: tuple[Row, ...] = ROWS
    patches: tuple[Patch, ...] = ()


class Trial(NamedTuple):
    """The result for a mutant.

    It has the invariant that the mutant broke, if any, and how often the mutant raised an error or decided differently before
    that.
    """

    mutant: str
    killer: str
    raised: int
    changed: int


# --- rows


def without(number: int) -> Mutant:
    return Mutant(f"row {number} removed", tuple(r for r in ROWS if r.number != number))


def negated(number: int) -> Mutant:
    def turned(row: Row) -> Row:
        return row._replace(when=lambda w: not row.when(w)) if row.number == number else row

    return Mutant(f"row {number} negated", tuple(map(turned, ROWS)))


# --- changed properties of `ClusterView` and other functions

Bent = Callable[[ClusterView], Any]


def word(sentence: str, name: str, bent: Callable[..., Any]) -> Mutant:
    """Replace a property or a method of `ClusterView`."""
    fact = isinstance(getattr_static(ClusterView, name), cached_property)
    return Mutant(sentence, patches=((ClusterView, name, property(bent) if fact else bent),))


def helper(sentence: str, name: str, bent: Callable[..., Any]) -> Mutant:
    """Replace a function of `zkboot.policy`."""
    return Mutant(sentence, patches=tuple(patches_in_package(policy, name, bent)))


def row_is(sentence: str, number: int, when: Callable[[ClusterView], bool]) -> Mutant:
    return Mutant(sentence, tuple(r._replace(when=when) if r.number == number else r for r in ROWS))


ORIGINAL: dict[str, Any] = {
    name: getattr(getattr_static(ClusterView, name), "func", getattr_static(ClusterView, name))
    for name in (
        "instance_is_terminated",
        "promotable_spares",
        "registered_instances",
        "newest_known_voters",
        "ranked_survivor_data",
        "voter_is_lost",
        "promised_to_stay_stopped",
        "surviving_instances",
        "committed_configurations_by_instance",
    )
}


ORIGINAL_UNTAKEN = find_own_unadopted_server
ORIGINAL_TO_ZERO = terminating.terminate_last_member


def listed(w: ClusterView, instance: str) -> str | None:
    found = w.group.instances.get(instance) if w.group else None
    return found.state if found else None


def gone_if_not_running(w: ClusterView, instance: str) -> bool:
    return listed(w, instance) in ("stopped", "terminated") or bool(ORIGINAL["instance_is_terminated"](w, instance))


def gone_if_being_taken(w: ClusterView, instance: str) -> bool:
    return (
        instance != w.observation.me.instance_id
        and w.group is not None
        and ((i := w.group.instances.get(instance)) is not None and i.lifecycle.startswith("Terminating"))
    ) or bool(ORIGINAL["instance_is_terminated"](w, instance))


def gone_at_once(w: ClusterView, instance: str) -> bool:
    missing = (
        w.group is not None
        and w.group.lists_me
        and instance not in w.group.instances
        and instance != w.observation.me.instance_id
    )
    return missing or bool(ORIGINAL["instance_is_terminated"](w, instance))


def gone_by_any_answer(w: ClusterView, instance: str) -> bool:
    held = w.observation.condition_ages.get(unlisted_condition_name(instance))
    missing = w.group is not None and instance not in w.group.instances and instance != w.observation.me.instance_id
    return (missing and held is not None and held.seconds > 14) or bool(ORIGINAL["instance_is_terminated"](w, instance))


def gone_though_just_claimed(w: ClusterView, instance: str) -> bool:
    return w.group is not None and w.group.lists_me and gone_by_any_answer(w, instance)


def speaks_without_freshness(w: ClusterView, instance: str) -> bool:
    report = w.reports.get(instance)
    return report is not None and report.holds in (ReportedState.STOPPED, ReportedState.DATA)


def speaks_at_any_revision(w: ClusterView, instance: str) -> bool:
    report, since = w.reports.get(instance), w.majority_lost_age
    fresh = report is not None and since is not None and report.read > since.since
    return report is not None and (report.holds is ReportedState.STOPPED or (report.holds is ReportedState.DATA and fresh))


def empty_needs_freshness(w: ClusterView, instance: str) -> bool:
    report, since = w.reports.get(instance), w.majority_lost_age
    return (
        report is not None
        and since is not None
        and report.read > since.since
        and report.holds in (ReportedState.STOPPED, ReportedState.DATA)
    )


def found_at_any_revision(w: ClusterView) -> Any:
    return next(
        (held for name, held in w.observation.condition_ages.items() if name.startswith(CONDITION_PREFIX_MAJORITY_LOST)), None
    )


def promise_ended_by_any_fence(w: ClusterView) -> bool:
    if w.own_report is not None and w.own_report.holds is ReportedState.STOPPED:
        return True
    fenced = w.is_seed and w.disk_is_of_current_generation and w.record is not None and w.record.started
    return w.observation.disk.promised and not (fenced and w.own_report is not None)


def any_report_speaks(w: ClusterView, instance: str) -> bool:
    return instance in w.reports


def voters_present(w: ClusterView) -> Any:
    """Count only the voters that are not lost, like tools that take the number of answering servers as the ensemble's size."""
    return tuple(v for v in ORIGINAL["newest_known_voters"](w) if not w.voter_is_lost(v))


def lost_if_silent(w: ClusterView, server: Any) -> bool:
    holder = w.instance_id_of(server)
    report = w.reports.get(holder) if holder else None
    return (
        report is None
        or report.holds in (ReportedState.STOPPED, ReportedState.UNKNOWN)
        or bool(ORIGINAL["voter_is_lost"](w, server))
    )


def lost_if_joining(w: ClusterView, server: Any) -> bool:
    holder = w.instance_id_of(server)
    report = w.reports.get(holder) if holder else None
    return (report is not None and report.holds is ReportedState.JOINING) or bool(ORIGINAL["voter_is_lost"](w, server))


def lost_only_if_dead(w: ClusterView, server: Any) -> bool:
    return w.server_is_terminated(server)


def spares_in_any_step(w: ClusterView) -> Any:
    assert w.quorum is not None
    return w.quorum.configuration.observers


def spares_being_taken(w: ClusterView) -> Any:
    assert w.quorum is not None
    return tuple(o for o in w.quorum.configuration.observers if o.id in w.quorum.serving)


def unfenced(w: ClusterView) -> bool:
    disk = w.observation.disk
    if isinstance(w.observation.record, Unknown):
        return disk.identity is not None
    return w.record is not None and w.disk_is_of_current_generation


def forgetful(w: ClusterView, seen: Observation) -> None:
    """Ignore the mark on the disk that its generation was replaced."""
    w.observation = seen._replace(disk=seen.disk._replace(over=False))


def everything_counts(w: ClusterView, identity: Any) -> bool:
    return identity is not None


def own_by_id_alone(w: ClusterView, configuration: Any) -> Any:
    return configuration.find_server(w.own_server_id) if configuration is not None and w.own_server_id is not None else None


def goes_with_archives(w: ClusterView) -> bool:
    return (
        w.observation.disk.state is DiskState.EMPTY
        and not w.observation.disk.seeded
        and w.own_server_entry is None
        and not w.observation.server.running
    )


def stands_with_any_majority(w: ClusterView) -> Any:
    from zkboot.model import Reconfiguration

    assert w.quorum is not None and w.own_server_entry is not None
    rest = [v for v in w.quorum.configuration.voters if v.id != w.own_server_entry.id]
    return Reconfiguration((), (w.own_server_entry.id,), w.quorum.configuration.version) if rest else None


def here(w: ClusterView) -> Any:
    """Return the quorum's line with this node's address, if the node's disk names no cluster."""
    nobodys = w.observation.disk.state in (DiskState.DATA, DiskState.EMPTY) and w.observation.disk.identity is None
    found = w.quorum.configuration.servers if w.quorum is not None and w.record is not None and nobodys else ()
    return next((s for s in found if s.address == w.observation.me.address), None)


def mine_or_nobodys(w: ClusterView) -> bool:
    return here(w) is not None and w.instance_id_of(here(w)) in (None, w.observation.me.instance_id)


def left_here(w: ClusterView) -> bool:
    return here(w) is not None and (here(w).id == w.observation.disk.myid or here(w).id in w.quorum.serving)  # type: ignore[union-attr]


def before_zkboot_only_with_its_data(w: ClusterView) -> Any:
    return ORIGINAL_UNTAKEN(w) if w.observation.disk.state is DiskState.DATA else None


def told_of_ours(w: ClusterView) -> bool:
    return w.own_report is not None and w.own_report.identity is not None


def before_zkboot_by_address(w: ClusterView) -> Any:
    return here(w) if mine_or_nobodys(w) and not told_of_ours(w) else None


def before_zkboot_whoever_holds_it(w: ClusterView) -> Any:
    return here(w) if left_here(w) and not told_of_ours(w) else None


def before_zkboot_whatever_was_told(w: ClusterView) -> Any:
    return here(w) if left_here(w) and mine_or_nobodys(w) else None


def before_zkboot_only_if_claimed(w: ClusterView) -> Any:
    return w.own_server_entry if left_here(w) and mine_or_nobodys(w) and not told_of_ours(w) else None


def before_zkboot_only_while_serving(w: ClusterView) -> Any:
    return ORIGINAL_UNTAKEN(w) if w.quorum is not None and here(w) is not None and here(w).id in w.quorum.serving else None


def created_with_one(w: ClusterView, record: Any) -> Any:
    return make_decision(
        Action.SET_CREATED, f"1 of {w.target_voter_count} voters serve: generation {record.generation} is created"
    )


def any_voter_steps_back(w: ClusterView) -> Any:
    assert w.quorum is not None
    return w.quorum.configuration.voters[0]


def ahead_of_any_generation(w: ClusterView) -> bool:
    backup = w.observation.backup
    if backup is None or isinstance(backup, Unknown):
        return False
    return not w.ranked_survivor_data or (backup.epoch, backup.zxid) > w.ranked_survivor_data[0][0]


def restored_at_any_age(w: ClusterView) -> bool:
    backup = w.observation.backup
    return majority_lost.backup_is_newer_than_survivors(w) and isinstance(backup, BackupSummary) and backup.age is not None


def only_if_terminated(w: ClusterView, silent: tuple[Server, ...]) -> bool:
    return silent == w.terminated_voters and should_remove_voters(w, silent)


def joiner_with_a_whole_disk(w: ClusterView) -> bool:
    running = w.observation.server.running and w.claimed_server_id is not None and w.disk_is_of_current_generation
    return running and w.observation.disk.state is not DiskState.DAMAGED


def nothing(*_: object) -> bool:
    return False


def always(*_: object) -> bool:
    return True


HAND_MADE: tuple[Mutant, ...] = (
    word("a stopped instance counts as terminated", "instance_is_terminated", gone_if_not_running),
    word("a terminating instance counts as terminated", "instance_is_terminated", gone_if_being_taken),
    word("an instance that EC2 does not list once counts as terminated", "instance_is_terminated", gone_at_once),
    word("an instance counts as terminated by an answer that lacks this node too", "instance_is_terminated", gone_by_any_answer),
    word("a new instance that EC2 does not list yet counts as terminated", "instance_is_terminated", gone_though_just_claimed),
    word("no instance ever counts as terminated", "instance_is_terminated", nothing),
    word("a server is matched by its id alone", "find_own_server_entry", own_by_id_alone),
    word("outdated data reports count", "instance_has_valid_report", speaks_without_freshness),
    word("data reports of an old revision count", "instance_has_valid_report", speaks_at_any_revision),
    word("too few voters at an older revision of the record count", "majority_lost_age", found_at_any_revision),
    word("any report counts", "instance_has_valid_report", any_report_speaks),
    word("an `empty` report counts only if it is new", "instance_has_valid_report", empty_needs_freshness),
    word("a silent voter is lost", "voter_is_lost", lost_if_silent),
    word("a joining voter is lost", "voter_is_lost", lost_if_joining),
    word("a promise from before an adoption counts", "report_predates_adoption", nothing),
    word("an empty voter is not lost", "voter_is_lost", lost_only_if_dead),
    word("the voters are the servers that are present", "newest_known_voters", voters_present),
    word(
        "a proposal that a power cut has undone counts as never committed",
        "pending_configuration_with_lost_majority",
        lambda w: None,
    ),
    word("half of the voters are enough", "majority_is_lost", lambda w: 2 * len(w.remaining_voters) < len(w.newest_known_voters)),
    word("one voter is enough", "majority_is_lost", lambda w: not w.remaining_voters),
    word("two survivors wait no more than one", "is_sole_survivor", lambda w: w.observation.server.mode is Mode.NONE),
    word("a promise to stay stopped has no effect", "promised_to_stay_stopped", nothing),
    word("any earlier fence ends a promise", "promised_to_stay_stopped", promise_ended_by_any_fence),
    word(
        "a promise is only the report",
        "promised_to_stay_stopped",
        lambda w: w.own_report is not None and w.own_report.holds is ReportedState.STOPPED,
    ),
    word(
        "a promise is only the root disk's copy of it",
        "promised_to_stay_stopped",
        lambda w: w.observation.disk.promised and w.own_report is None,
    ),
    word(
        "an unfenced creation starts",
        "is_empty_seed_past_commit_point",
        lambda w: w.observation.disk.state is DiskState.EMPTY and w.observation.disk.seeded and w.observation.disk.marked,
    ),
    word(
        "an unmarked empty disk starts", "is_empty_seed_past_commit_point", lambda w: w.observation.disk.state is DiskState.EMPTY
    ),
    word("data of any generation counts", "data_is_current", everything_counts),
    word("no survivor's data counts", "ranked_survivor_data", lambda w: ()),
    word(
        "the survivor with the oldest data counts as the newest",
        "ranked_survivor_data",
        lambda w: ORIGINAL["ranked_survivor_data"](w)[::-1],
    ),
    word("any disk is of the generation", "disk_is_of_current_generation", lambda w: w.observation.disk.identity is not None),
    word("the seed never counts as lost", "seed_cannot_finish", nothing),
    word("the seed is always the only voter", "seed_is_only_voter", always),
    word("observers without all data are spares", "promotable_spares", spares_in_any_step),
    word("terminating observers are spares", "promotable_spares", spares_being_taken),
    word("no spare is ever found", "promotable_spares", lambda w: ()),
    word("no second new server is ever found", "other_synced_joiners", lambda w: ()),
    word("a former member that only follows the leader joins as a second new server", "instance_reports_joining", always),
    word("an instance of the observers' group may vote", "server_is_in_observer_group", lambda w, server: False),
    word("this instance does not know that it is an observer", "is_in_observer_group", nothing),
    helper("an observer that began a generation votes forever", "give_up_vote_if_observer", lambda w: None),
    word(
        "everybody in the group is registered",
        "registered_instances",
        lambda w: tuple(sorted(w.group.instances.values())) if w.group else (),
    ),
    word("the target may be even", "target_voter_count", lambda w: min(5, max(w.group.desired, 1)) if w.group else 1),
    word("the voters serving are all voters", "serving_voters", lambda w: w.quorum.configuration.voters if w.quorum else ()),
    helper("an unfenced seed starts", "record_allows_start", unfenced),
    Mutant("a disk forgets that its generation was replaced", patches=((ClusterView, "__init__", forgetful),)),
    helper("no sentence says that a generation was replaced", "describe_replaced_generation", lambda w: ""),
    helper("every node counts as a voter", "node_is_voter", always),
    helper("a pending configuration is always set aside", "pending_reconfiguration_is_obsolete", always),
    helper("a pending configuration is never set aside", "pending_reconfiguration_is_obsolete", nothing),
    helper("an instance with archives terminates at once", "node_has_no_cluster_data", goes_with_archives),
    helper("a terminating voter leaves although too few others serve", "plan_removal_keeping_quorum", stands_with_any_majority),
    helper(
        "no backup is made when the group shrinks to zero",
        "terminate_last_member",
        lambda w, left: ORIGINAL_TO_ZERO(w, left)._replace(back_up=False),
    ),
    helper("no data is from before zkboot", "find_own_unadopted_server", lambda w: None),
    helper("data from before zkboot is matched by its address alone", "find_own_unadopted_server", before_zkboot_by_address),
    helper(
        "data from before zkboot counts although another instance has its id",
        "find_own_unadopted_server",
        before_zkboot_whoever_holds_it,
    ),
    helper("a member's own data counts as data from before zkboot", "find_own_unadopted_server", before_zkboot_whatever_was_told),
    helper(
        "data from before zkboot counts only with a claim in the record",
        "find_own_unadopted_server",
        before_zkboot_only_if_claimed,
    ),
    helper(
        "a server from before zkboot counts only if its data is found",
        "find_own_unadopted_server",
        before_zkboot_only_with_its_data,
    ),
    helper(
        "data from before zkboot counts only while its server serves",
        "find_own_unadopted_server",
        before_zkboot_only_while_serving,
    ),
    word("a server that has accepted a later epoch is restarted forever", "accepted_epoch_is_ahead_of_leader", nothing),
    helper(
        "a server that has accepted a later epoch joins without a proof of the quorum",
        "start_joining",
        lambda w, text: make_decision(Action.JOIN, text),
    ),
    helper("a server with a damaged disk counts as healthy", "rejoin_for_damaged_disk", member.decide_routine_duty),
    helper("a server with an unknown disk counts as healthy", "wait_if_disk_is_unknown", lambda w: None),
    helper("a stopped voter keeps its vote beside a spare", "find_stopped_voter", lambda w: None),
    helper(
        "any silent voter gives its vote to a spare",
        "find_stopped_voter",
        lambda w: next((v for v in w.quorum.configuration.voters if v not in w.serving_voters), None),
    ),
    helper("created with one voter", "mark_created_once_majority_serves", created_with_one),
    helper("a silent voter keeps its vote until it is terminated", "should_remove_voters", only_if_terminated),
    helper("any voter may become a spare", "choose_voter_to_demote", any_voter_steps_back),
    helper("a former single voter sets a pending configuration aside too early", "voter_may_have_committed", nothing),
    helper("a joining server's disk is checked while data is copied to it", "server_runs_as_joiner", joiner_with_a_whole_disk),
    helper("a new server does not wait for a second one", "should_stop_awaiting_second_joiner", always),
    helper("a new server waits forever for a second one", "should_stop_awaiting_second_joiner", nothing),
    helper("a backup is never ahead", "backup_is_newer_than_survivors", nothing),
    helper("a backup of any generation is ahead", "backup_is_newer_than_survivors", ahead_of_any_generation),
    word("a seed never gives up a damaged backup", "restore_was_abandoned", nothing),
    row_is("a survivor continues although a backup is newer", 19, lambda w: bool(w.ranked_survivor_data)),
    helper("no trace of an older ensemble is found", "describe_former_cluster_traces", lambda w: ""),
    helper("no conflict is seen", "describe_identity_conflict", lambda w: ""),
    helper("nothing is unknown without a quorum", "describe_unknown_recovery_fact", lambda w: ""),
    helper("no fact is unknown while a quorum serves", "describe_unknown_join_fact", lambda w: ""),
    helper("joining is never over", "joining_report_is_obsolete", nothing),
    helper(
        "joining is over at once",
        "joining_report_is_obsolete",
        lambda w: w.own_report is not None and w.own_report.holds is ReportedState.JOINING,
    ),
    helper("a promise is never over", "should_withdraw_promise", nothing),
    helper(
        "no promise ends while the group is unknown",
        "should_withdraw_promise",
        lambda w: w.group is not None and should_withdraw_promise(w),
    ),
    helper("a server keeps running although its data may not be used", "server_runs_on_unusable_data", nothing),
    helper("a terminating member leaves only if it was adopted", "own_entry_even_if_unadopted", lambda w: w.own_server_entry),
    helper("a seed builds its disk from any data", "can_build_seed_disk", always),
    helper("the launch hook is never completed", "is_waiting_in_launch_hook", nothing),
    helper("a canary is not compared", "wait_for_comparison", lambda w: None),
    helper("a canary may be worse than the others", "describe_canary_defect", lambda found: ""),
    helper("a canary may have any heap", "describe_too_small_heap", lambda heap: ""),
    helper("an unknown figure ends a canary's hold", "heap_is_known_to_suffice", lambda comparison: True),
    helper("a canary's hold never ends", "heap_is_known_to_suffice", lambda comparison: False),
    helper("a superseded canary stays", "ensemble_can_do_without_canary", nothing),
    helper(
        "each higher version of the group supersedes a canary",
        "template_is_superseded",
        lambda group, i: group.template > group.instances[i].template,
    ),
    helper(
        "a version that an instance has supersedes no canary",
        "template_is_superseded",
        lambda group, i: group.template not in {one.template for one in group.instances.values()},
    ),
    helper("terminated voters are always removed at once", "failure_tolerance", lambda serving, voters: -voters),
    helper("a server counts as hung by its age alone", "seconds_without_serving", lambda w: w.observation.server.age),
    helper("no condition is timed", "conditions_to_time", lambda w: ()),
    row_is(
        "a node without data does not wait for the disks of living members",
        18,
        lambda w: (
            majority_lost.is_too_early_to_recover(w)
            and (w.observation.disk.data is not None or bool(majority_lost.instances_without_valid_report(w)))
        ),
    ),
    helper("a leader leaves before another terminating voter", "demote_other_terminating_voter", lambda w: None),
    row_is("a lost majority is replaced without waiting", 18, lambda w: bool(majority_lost.instances_without_valid_report(w))),
    row_is(
        "a lost majority is replaced without all reports",
        18,
        lambda w: w.majority_lost_age is None or w.majority_lost_age.seconds <= w.observation.limits.staleness,
    ),
    row_is("no age limit for a backup", 20, restored_at_any_age),
    row_is(
        "row 9 without a look at the promise",
        9,
        lambda w: (
            w.observation.quorum is None
            and no_quorum.node_is_voter(w)
            and no_quorum.record_allows_start(w)
            and not w.observation.server.running
        ),
    ),
    helper(
        "an unknown quorum is not waited for",
        "is_stuck_without_quorum",
        lambda w, stuck=no_quorum.is_stuck_without_quorum: stuck(w) or isinstance(w.observation.quorum, Unknown),
    ),
    row_is(
        "an unknown quorum is waited for without end", 9, lambda w: w.observation.quorum is None and ROWS_BY_NUMBER[9].when(w)
    ),
    helper("a leader that cannot commit is never restarted", "leader_cannot_commit_reconfiguration", nothing),
    helper("any leader without a quorum is restarted", "leader_cannot_commit_reconfiguration", lambda w: w.is_serving),
    row_is(
        "row 9 for a moment without a word",
        9,
        lambda w: (
            w.quorum is None
            and not w.promised_to_stay_stopped
            and w.observation.disk.state is DiskState.DATA
            and no_quorum.node_is_voter(w)
            and no_quorum.record_allows_start(w)
            and (not w.observation.server.running or no_quorum.is_stuck_without_quorum(w))
        ),
    ),
    helper(
        "a member restarts while another one is down", "why_no_member_may_restart", lambda w: not server_health.group_is_stable(w)
    ),
    helper("a member restarts whatever its disk holds", "why_this_node_cannot_restart", nothing),
    helper(
        "two members restart at once",
        "why_another_member_restarts_first",
        lambda w: w.is_leader and len(w.instances_due_for_restart) > 1,
    ),
    helper(
        "the leader restarts first",
        "why_another_member_restarts_first",
        lambda w: w.record.restart.current in w.instances_due_for_restart - {w.observation.me.instance_id},
    ),
    helper("a restart takes all steps of TLS at once", "next_tls_stage", lambda w: w.observation.desired_tls_stage),
    word(
        "a member switches TLS alone",
        "instances_due_for_tls_step",
        lambda w: {w.observation.me.instance_id} if w.needs_tls_stage_change else set(),
    ),
    row_is("row 13 does not count the instances", 13, nothing),
)
# No later row handles the situations of these rows. Without these rows there is no decision, and this missing decision is what
# kills the mutant.
BY_TOTALITY = ("row 14 removed", "row 22 removed", "row 22 negated")
REMOVED = (without(r.number) for r in ROWS if r.number not in BESIDE_THE_SPACE)
MUTANTS: tuple[Mutant, ...] = (*REMOVED, *(negated(r.number) for r in ROWS), *HAND_MADE)


# --- trials


class Tried(NamedTuple):
    seen: Observation
    decision: Any


def subsample() -> list[Tried]:
    """Return the sample: situations at a fixed distance in each part, and random ones, with a limit for each kind of decision."""
    strata: Counter[tuple[object, ...]] = Counter()
    chosen = []
    for s in candidates():
        seen = observe(s)
        decision = decide_by_table(seen)
        key = decision.row, decision.action, *Facts(seen).unknown, kind_of(decision.reason), built_by_others(seen)
        strata[key] += 1
        if strata[key] <= MOST or (isinstance(s, Among) and s.levels):  # a restart that waits has no reason of its own
            chosen.append(Tried(seen, decision))
    return chosen


def built_by_others(seen: Observation) -> bool:
    return seen.disk.myid is not None or (isinstance(seen.record, ClusterRecord) and seen.record.source == SOURCE_ADOPTED)


def kind_of(reason: str) -> str:
    """Return the beginning of the reason without its numbers. It shows which branch of a row decided."""
    return "".join(c for c in reason[:48] if c.isalpha() or c == " ")


def candidates() -> Iterator[Situation]:
    yield from crossed(DRAWN)
    for number in range(len(PIECES)):
        part, _ = PIECES[number]
        yield from islice(piece(number), 0, None, 1 if part.situations in SMALL else STRIDE)


@contextmanager
def bent(mutant: Mutant) -> Iterator[None]:
    if not mutant.patches:
        yield
        return
    (target, name, new), *rest = mutant.patches
    with patch.object(target, name, new), bent(mutant._replace(patches=tuple(rest))):
        yield


def decisions(mutant: Mutant, sample: list[Tried]) -> Iterator[tuple[Tried, Decision | None]]:
    """Yield what the mutant decides, or None if it asks for an unknown fact. The policy is whole again at each yield."""

    def decided(tried: Tried) -> Decision | None:
        try:
            return decide_by_table(tried.seen, mutant.rows)
        except (AssertionError, LookupError):
            return None

    for first in range(0, len(sample), AT_ONCE):
        with bent(mutant):
            some = [(tried, decided(tried)) for tried in sample[first : first + AT_ONCE]]
        yield from some


def attempt(mutant: Mutant, sample: list[Tried]) -> Trial:
    """Let the mutant decide the sample until it breaks an invariant. The real policy breaks none."""
    asked, raised, changed = by_action(), 0, 0
    for tried, decision in decisions(mutant, sample):
        if decision is None:
            raised += 1
        elif decision != tried.decision:
            changed += 1
            facts = Facts(tried.seen)
            killer = next((i.name for i in asked[decision.action] if breaks(i, facts, decision)), "")
            if killer:
                return Trial(mutant.name, killer, raised, changed)
    return Trial(mutant.name, "", raised, changed)


def is_killed(t: Trial) -> bool:
    return bool(t.killer) or (t.mutant in BY_TOTALITY and t.raised > 0)


def table(trials: list[Trial]) -> str:
    lines = [f"{'mutant':<58} {'differs':>7} {'raises':>6}  killed by"]
    for t in trials:
        killer = t.killer or (TOTAL if is_killed(t) else "NOBODY")
        lines.append(f"{t.mutant:<58} {t.changed:>7} {t.raised:>6}  {killer}")
    killed = sum(is_killed(t) for t in trials)
    return "\n".join([*lines, f"{killed} of {len(trials)} mutants killed by one of {len(INVARIANTS)} invariants"])


SAMPLE: list[Tried] = []


def attempt_numbered(number: int) -> Trial:
    return attempt(MUTANTS[number], SAMPLE)


def attempt_all() -> list[Trial]:
    """Try all mutants on two cores. The worker processes inherit the sample."""
    from concurrent.futures import ProcessPoolExecutor
    from multiprocessing import get_context

    gc.disable()  # it would walk the growing sample again and again
    try:
        SAMPLE[:] = subsample()
        Random(1).shuffle(SAMPLE)  # so a mutant meets each part of the space early
        with ProcessPoolExecutor(2, mp_context=get_context("fork")) as pool:
            return list(pool.map(attempt_numbered, range(len(MUTANTS))))
    finally:
        SAMPLE.clear()
        gc.enable()


if __name__ == "__main__":
    print(table(attempt_all()))
