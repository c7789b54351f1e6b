"""Switches that turn clauses of the policy off in the real code. Each switch is a list of patches, which only tests apply.

If zkboot does something in one place, the patch replaces this place. If a clause depends on the order in which `observe` reads, a
store that answers with older content replaces the real store.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from inspect import getattr_static
from typing import Any
from unittest.mock import patch

from tests.lab.patching import everywhere
from tests.lab.sim.files import NodeDisk
from zkboot import actions, policy
from zkboot.actions import local_server, membership_changes, state_writes
from zkboot.actions.context import ActionContext
from zkboot.loop import cycle, fact_gathering
from zkboot.loop.cycle import CycleLogger, CycleResult
from zkboot.loop.fact_gathering import ObservedState
from zkboot.loop.node_state import NodeState
from zkboot.model import (
    Action,
    BackupSummary,
    ClusterIdentity,
    ClusterRecord,
    Configuration,
    Decision,
    DiskState,
    Observation,
    Report,
    ReportedState,
    Server,
    Unknown,
)
from zkboot.operator import forced_recovery
from zkboot.policy import cluster_creation, majority_lost, member, no_quorum, reports, start_configuration, terminating, terms
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.table import ROWS
from zkboot.policy.terms import CONDITION_PREFIX_MAJORITY_LOST, unlisted_condition_name
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import ListingEntry, StoredObject, World

Switch = list[tuple[object, str, Any]]
ORIGINAL: dict[str, Any] = {
    "amend_record": state_writes.update_record_with_retry,
    "claim": state_writes.claim_server_id,
    "with_me_as_observer": start_configuration.with_self_as_observer,
    "write_report": state_writes.write_own_report_as_step,
    "observe": fact_gathering.observe_cluster,
    "terminated": ClusterView.instance_is_terminated,
    "refreshed": reports.next_report_state,
    "valid": ClusterView.instance_has_valid_report,
    "voters": getattr_static(ClusterView, "voters").func,
    "prepare_start": NodeDisk.write_server_config,
    "build_joiner": NodeDisk.build_joiner,
    "to_zero": terminating.terminate_last_member,
    "record_lets": no_quorum.record_allows_start,
    "remains": cluster_creation.describe_former_cluster_traces,
}


@contextmanager
def off(switch: Switch) -> Iterator[None]:
    with ExitStack() as stack:
        for target, name, new in switch:
            stack.enter_context(patch.object(target, name, new))
        yield


# --- the fence, `joining` and the raise of the record's revision


def amending_without(*names: str) -> Switch:
    """Skip the named compare-and-sets of the record."""

    def amend(a: ActionContext, change: Callable[[ClusterRecord], ClusterRecord], name: str) -> ClusterRecord:
        return a.record if name in names else ORIGINAL["amend_record"](a, change, name)

    return everywhere(actions, "amend_record", amend)


def claim_held(a: ActionContext) -> tuple[ClusterRecord, int]:
    """Let an instance that already holds an id skip the claim, even if it has promised an empty disk."""
    held = terms.server_id_of(a.this_instance.instance_id, a.record)
    return (a.record, held) if held is not None else ORIGINAL["claim"](a)


def joining_after(a: ActionContext) -> str | None:
    """Raise the record's revision first, and report `joining` after it."""
    state_writes.update_record_with_retry(a, lambda record: record, "raise")
    state_writes.report_joining(a)
    if a.view.disk_is_of_current_generation:
        local_server.clear_promise_on_disk(a)
    return None


def unless_it_joins(a: ActionContext, holds: ReportedState) -> Report | None:
    """Never report `joining`."""
    joins = holds is ReportedState.JOINING and a.decision.action in (Action.JOIN, Action.REJOIN)
    return None if joins else ORIGINAL["write_report"](a, holds)


def fenced_or_not(w: ClusterView) -> bool:
    """Start a seed's disk like any other disk while the record cannot be read."""
    unasked = isinstance(w.observation.record, Unknown) and w.observation.disk.identity is not None
    return unasked or bool(ORIGINAL["record_lets"](w))


def gone_if_dead_or_empty(w: ClusterView) -> bool:
    """Go on waiting for a seed that reports another disk than the disk that it was to build."""
    report = w.reports.get(w.record.seed) if w.record else None
    promised = report is not None and report.holds is ReportedState.STOPPED
    return promised or w.restore_was_abandoned or (w.record is not None and w.instance_is_terminated(w.record.seed))


SEED_OF_ANOTHER_DISK: Switch = [(ClusterView, "seed_gone", property(gone_if_dead_or_empty))]
NO_FENCE_ON_DISK: Switch = everywhere(policy, "record_lets", fenced_or_not)
JOINED_UNREPORTED: Switch = everywhere(actions, "write_report", unless_it_joins)
NO_FENCE = amending_without("fence")
NO_RAISE = [*amending_without("raise"), *everywhere(actions, "claim", claim_held)]
JOINING_AFTER: Switch = [(actions, "EFFECTS", actions.ACTION_HANDLERS | {Action.WITHDRAW_PROMISE: joining_after})]


# --- the order in which the judge reads


def replace_what_is_there(a: ActionContext, new: ClusterRecord, name: str) -> None:
    """Compare-and-set the record on its newest revision, instead of the revision that was judged."""
    with step(name):
        found = records.read_record(a.world.store, a.settings.cluster)
        assert found is not None
        records.replace_record(a.world.store, a.settings.cluster, new._replace(revision=found[0].revision), found[1])


class OneReading:
    """A store for one cycle that reads all reports once, at its own moment."""

    def __init__(self, world: World, cluster: str) -> None:
        self.world, self._reports = world, f"control/{cluster}/reports/"
        self._listed: tuple[ListingEntry, ...] | None = None
        self._got: dict[str, StoredObject | None] = {}

    def read(self) -> None:
        self._listed = self.world.store.list(self._reports)
        self._got = {entry.key: self.world.store.get(entry.key) for entry in self._listed}

    def get(self, key: str, listing_entry: ListingEntry | None = None) -> StoredObject | None:
        return self._got[key] if key in self._got else self.world.store.get(key)

    def list(self, prefix: str) -> tuple[ListingEntry, ...]:
        if not prefix.startswith(self._reports):
            return self.world.store.list(prefix)
        if self._listed is None:
            self.read()
        assert self._listed is not None
        return self._listed

    def __getattr__(self, name: str) -> Any:
        return getattr(self.world.store, name)


def reports_first(world: World, settings: Settings, notes: NodeState) -> ObservedState:
    reading = OneReading(world, settings.cluster)
    reading.read()
    return ORIGINAL["observe"](world._replace(store=reading), settings, notes)


def at_any_revision(revision: int) -> str:
    return CONDITION_PREFIX_MAJORITY_LOST


REREAD: Switch = everywhere(actions, "replace_record", replace_what_is_there)
FOUND_AT_ANY_REVISION: Switch = everywhere(policy, "too_few_at", at_any_revision)
REPORTS_FIRST: Switch = [(cycle, "observe", reports_first)]


# --- which reports count


def at_any_age(w: ClusterView, instance_id: str) -> bool:
    report = w.reports.get(instance_id)
    return report is not None and w.record is not None and (report.holds is ReportedState.STOPPED or is_current(w, report))


def is_current(w: ClusterView, report: Report) -> bool:
    return w.record is not None and report.holds is ReportedState.DATA and report.revision == w.record.revision


def by_its_writing(w: ClusterView, instance_id: str) -> bool:
    """Take the time at which the report was written to the bucket as its age, instead of the time at which the disk was read."""
    report, since = w.reports.get(instance_id), w.majority_lost_age
    mine = instance_id == w.observation.me.instance_id
    if report is None or report.holds is ReportedState.STOPPED or mine:
        return bool(ORIGINAL["valid"](w, instance_id))
    return is_current(w, report) and since is not None and report.modified > since.since


def spoken(w: ClusterView, instance_id: str) -> bool:
    report = w.reports.get(instance_id)
    return report is not None and report.holds in (ReportedState.STOPPED, ReportedState.DATA)


def fresh_even_if_empty(w: ClusterView, instance_id: str) -> bool:
    report, since = w.reports.get(instance_id), w.majority_lost_age
    return report is not None and since is not None and spoken(w, instance_id) and report.read > since.since


def without_grace(w: ClusterView) -> bool:
    """Apply row 18 only while reports are missing, without the grace period."""
    return bool(majority_lost.instances_without_valid_report(w))


def any_backup(w: ClusterView) -> bool:
    """Prefer a backup to the survivors, whatever data they hold."""
    return isinstance(w.observation.backup, BackupSummary)


def without_a_last_backup(w: ClusterView, left: str) -> Decision:
    return ORIGINAL["to_zero"](w, left)._replace(back_up=False)


def one_turn(world: World, settings: Settings, say: CycleLogger, record: ClusterRecord, seen: Observation | None) -> CycleResult:
    """Let an operator's command wait for no other node."""
    return cycle.run_cycle(world, settings)


NOBODY_AWAITED: Switch = [(forced_recovery, "follow", one_turn)]
LEADER_UNPROVED: Switch = [(actions, "EFFECTS", actions.ACTION_HANDLERS | {Action.REJOIN: membership_changes.join_ensemble})]
BACKUP_FIRST: Switch = everywhere(policy, "backup_is_ahead", any_backup)
NO_LAST_BACKUP: Switch = everywhere(policy, "to_zero", without_a_last_backup)
NO_GRACE: Switch = [(policy, "ROWS", tuple(r._replace(when=without_grace) if r.name == "await_reports" else r for r in ROWS))]
REPORTS_OF_ANY_AGE: Switch = [(ClusterView, "valid", at_any_age)]
REPORTS_BY_WRITING: Switch = [(ClusterView, "valid", by_its_writing)]
EMPTY_FRESH: Switch = [(ClusterView, "valid", fresh_even_if_empty)]


def never(*_: object) -> bool:
    return False


def promised_by_report(w: ClusterView) -> bool:
    return w.own_report is not None and w.own_report.holds is ReportedState.STOPPED


def ended_by_any_fence(w: ClusterView) -> bool:
    """End a seed's promise with any fence, whichever fence its disk has."""
    raised = w.is_seed and w.disk_is_of_current_generation and w.record is not None and w.record.started
    return promised_by_report(w) or (w.observation.disk.promised and not (raised and w.own_report is not None))


def released_at_once(a: ActionContext) -> tuple[ClusterRecord, int]:
    """Delete the copy of a joiner's promise before the joiner is set up."""
    record, server_id = ORIGINAL["claim"](a)
    if a.decision.action in (Action.JOIN, Action.REJOIN):
        local_server.clear_promise_on_disk(a)
    return record, server_id


PROMISE_ENDED_BY_ANY_FENCE: Switch = [(ClusterView, "promised", property(ended_by_any_fence))]
RELEASED_BEFORE_SET_UP: Switch = everywhere(actions, "claim", released_at_once)
NO_PROMISE: Switch = [(ClusterView, "promised", property(never))]
PROMISE_IN_REPORT_ALONE: Switch = [(ClusterView, "promised", property(promised_by_report))]


# --- which instances are dead, which servers are voters, and which generation the data belongs to


def dead_unless_seen(w: ClusterView, instance_id: str) -> bool:
    """Count every instance that does not answer as dead."""
    return (w.observation.quorum is None and instance_id != w.observation.me.instance_id) or ORIGINAL["terminated"](
        w, instance_id
    )


def dead_unless_listed(w: ClusterView, instance_id: str) -> bool:
    """Count an instance as dead if a single answer of EC2 does not list it."""
    unlisted = w.group is not None and w.group.lists_me and instance_id not in w.group.instances
    return (unlisted and instance_id != w.observation.me.instance_id) or ORIGINAL["terminated"](w, instance_id)


def dead_when_shutting_down(w: ClusterView, instance_id: str) -> bool:
    instance = w.group.instances.get(instance_id) if w.group else None
    shuts_down = instance is not None and instance.state == "shutting-down"
    return shuts_down or ORIGINAL["terminated"](w, instance_id)


def dead_however_young(w: ClusterView, instance_id: str) -> bool:
    """Count an instance as dead if two cycles do not find it in EC2's list, even if its claim is very new."""
    held = w.observation.condition_ages.get(unlisted_condition_name(instance_id))
    unlisted = w.group is not None and w.group.lists_me and instance_id not in w.group.instances
    lasting = unlisted and held is not None and held.seconds > w.observation.limits.staleness
    return (lasting and instance_id != w.observation.me.instance_id) or ORIGINAL["terminated"](w, instance_id)


def remains_unwitnessed(w: ClusterView) -> str:
    """Look for the remains of a cluster, but ignore the witnesses of its id."""
    return str(ORIGINAL["remains"](ClusterView(w.observation._replace(witnesses=()))))


def holder_by_address(w: ClusterView, server: Server) -> str | None:
    """Return an instance that holds this address, preferring a living one, and ignore the server's id."""
    claims = w.record.members.values() if w.record else ()
    holders = [c.instance_id for c in claims if c.address == server.address]
    return min(holders, key=w.instance_is_terminated, default=None)


def voters_present(w: ClusterView) -> Any:
    """Return only the voters that are not lost."""
    return tuple(v for v in ORIGINAL["voters"](w) if not w.voter_is_lost(v))


def any_generation(w: ClusterView) -> bool:
    identity = w.observation.disk.identity
    return w.record is not None and identity is not None and identity.cluster_id == w.record.cluster_id


def joins_with_any_data(disk: NodeDisk, identity: ClusterIdentity, server_id: int, configuration: Configuration) -> None:
    """Take the data on the disk for data of the new generation."""
    files = disk._files
    if files.generation is not None:
        files.generation = files.generation._replace(identity=identity)
    ORIGINAL["build_joiner"](disk, identity, server_id, configuration)


def unmarked(disk: NodeDisk) -> None:
    """Do nothing. zkboot would mark the disk here as belonging to an old generation."""


def forgets_pending(disk: NodeDisk, digest: str | None, aside: bool, znodes: int = 0) -> None:
    """Do not keep the pending configuration, which a start of the server deletes."""
    ORIGINAL["prepare_start"](disk, digest, aside, znodes)
    disk._files.kept = None


def own_epoch(a: ActionContext) -> int:
    data = a.observation.disk.data
    return max(data.current_epoch, data.accepted_epoch, data.zxid >> 32) if data else 0


def of_the_first(known: Configuration, me: Server) -> Configuration:
    """Give a joiner a configuration that is older than every configuration of its ensemble."""
    return ORIGINAL["with_me_as_observer"](known, me)._replace(version=0)


def members_living(w: ClusterView) -> Any:
    """Return only the living instances that hold an id or are voters on a disk."""
    claimed = {c.instance_id for c in w.record.members.values()} if w.record else set()
    return tuple(sorted({i for i in claimed if not w.instance_is_terminated(i)} | w.living_voter_instances))


def damage_not_reported(seen: Observation, w: ClusterView, due: bool) -> ReportedState | None:
    promised = w.own_report is not None and w.own_report.holds is ReportedState.STOPPED
    if promised and seen.disk.state is DiskState.DAMAGED:
        return None
    return ORIGINAL["refreshed"](seen, w, due)


SERVES_ON: Switch = everywhere(policy, "serves_from_memory", member.decide_routine_duty)
ANY_EPOCH: Switch = [(ClusterView, "epoch_ahead", property(never))]
OLDEST_CONFIGURATION: Switch = everywhere(actions, "with_me_as_observer", of_the_first)
NEWCOMERS_UNKNOWN: Switch = [(ClusterView, "newcomer_at", lambda w, address, there: None)]
DAMAGE_NOT_REPORTED: Switch = [(reports, "refreshed", damage_not_reported)]
EMPTY_IN_VAIN: Switch = [(ClusterView, "stopped_with_data", never)]
MEMBERS_ALONE: Switch = [(ClusterView, "living", property(members_living))]
SHUTTING_DOWN_IS_DEAD: Switch = [(ClusterView, "terminated", dead_when_shutting_down)]
SILENT_IS_DEAD: Switch = [(ClusterView, "terminated", dead_unless_seen)]
DEAD_HOWEVER_YOUNG: Switch = [(ClusterView, "terminated", dead_however_young)]
NO_WITNESS: Switch = everywhere(policy, "remains", remains_unwitnessed)
UNLISTED_IS_DEAD: Switch = [(ClusterView, "terminated", dead_unless_listed)]
BY_ADDRESS_ALONE: Switch = [(ClusterView, "instance_of", holder_by_address)]
VOTERS_PRESENT: Switch = [(ClusterView, "voters", property(voters_present))]
ANY_GENERATION: Switch = [
    (ClusterView, "of_generation", property(any_generation)),
    (NodeDisk, "build_joiner", joins_with_any_data),
]
NO_MARK: Switch = [(NodeDisk, "mark_over", unmarked)]
OWN_CONFIGURATION: Switch = everywhere(actions, "configuration_to_take_over", lambda a, own: None)
NO_LOOK: Switch = everywhere(actions, "look_again", never)
LEADS_ON: Switch = everywhere(policy, "leads_in_vain", never)
PENDING_UNTIL_ALL_ARE_DEAD: Switch = everywhere(policy, "majorities_meet", never)
PENDING_NOT_KEPT: Switch = [(NodeDisk, "prepare_start", forgets_pending)]
OWN_EPOCH: Switch = everywhere(actions, "highest_epoch", own_epoch)
NOTHING_LEFT_BY_OTHERS: Switch = everywhere(policy, "not_adopted", lambda w: None)
NEXT_EPOCH: Switch = [*OWN_EPOCH, *everywhere(actions, "EPOCH_MARGIN", 0)]
