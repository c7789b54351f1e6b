"""The forced recoveries `reseed`, `restore` and `create --accept-data-loss`, and their cancellation (`--abort`).

Each of the three commands first writes its intent into the cluster record by compare-and-set. A living member that reads the
intent stops its server, reports its data, and stays stopped until the command is done or canceled. Once every living member has
reported, the command starts the next generation.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from zkboot.actions.seeding import build_next_generation_record, build_restore_record
from zkboot.actions.state_writes import replace_observed_record, write_own_report
from zkboot.errors import AccessDenied, DamagedData, StaleState, UnknownFact, remaining_work_on_signal
from zkboot.loop.cycle import CycleLogger, CycleResult
from zkboot.loop.cycle_commands import bootstrap_node
from zkboot.loop.fact_gathering import ObservedState, observe_cluster
from zkboot.loop.node_state import NodeState
from zkboot.model import ClusterRecord, GenerationState, Intent, Observation, ReportedState, Unknown
from zkboot.operator.member_stop import WITHDRAWN, follow
from zkboot.operator.member_wakeup import context_for_command
from zkboot.operator.preconditions import (
    Refused,
    expect_no_pause,
    known_record,
    may_serve,
    own_archive,
    under_way,
    why_not_a_seed,
)
from zkboot.policy import lost_record
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.data_loss import backup_is_lossless
from zkboot.policy.terms import SOURCE_ACCEPTED_DATA_LOSS, election_rank
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World


def replace(world: World, settings: Settings, say: CycleLogger, command: str, live: bool, source: str = "") -> int:
    """Carry out `reseed`, `restore` (of the backup `source`) or `create`, with this node as the seed of the next generation.

    Raises CommandRefused before anything was changed, and Halted if members do not stop and report in time.
    """
    with remaining_work_on_signal("nothing was done"):
        expect_no_pause(world, settings)
        found = observe_cluster(world, settings, NodeState(world))
    if source and under_way(found.observation, source):
        return bootstrap_node(world, settings, say)
    if command == "reseed" and found.observation.record is None:
        record = intend_without_record(world, settings, found.observation)
    else:
        record = intend(world, settings, found, command, live, source)
    with say_how_to_cancel(command):
        carry_out(world, settings, say, record, found.observation)
    with remaining_work_on_signal("the next turn goes on from here"):
        return bootstrap_node(world, settings, say)


def carry_out(world: World, settings: Settings, say: CycleLogger, record: ClusterRecord, seen: Observation) -> None:
    """Wait until all members have stopped, then record this node as the seed. Failed reads and writes are retried.

    If the backup is damaged, gone or denied by then, the intent is canceled so that the members start again, and CommandRefused
    is raised.
    """
    assert record.intent is not None
    end = world.clock.monotonic() + settings.timing.bootstrap_timeout
    while True:
        latest = follow(world, settings, say, record, seen)
        try:
            say(latest._replace(message=what_is_lost(world, latest, record.intent)))
            name_seed(world, settings, record)
            return
        except (DamagedData, StaleState, UnknownFact) as error:
            if isinstance(error, (DamagedData, AccessDenied)) and record.intent.source:
                raise Refused(f"nothing was restored, because {error}: {abort(world, settings)}") from error
            if world.clock.monotonic() >= end:
                raise
            say(latest._replace(message=f"waiting: {error}"))
            world.clock.sleep(settings.timing.turn_pause)


@contextmanager
def say_how_to_cancel(command: str) -> Iterator[None]:
    """Tell the operator, after an error or a signal, that members may stay stopped until the command is repeated or canceled."""
    left = (
        f"members that have read the command stay stopped: run it again, or cancel it with `zkboot {command} --abort` on any node"
    )
    try:
        with remaining_work_on_signal(left):
            yield
    except (StaleState, UnknownFact) as error:
        raise type(error)(str(error), left) from error


def intend(world: World, settings: Settings, found: ObservedState, command: str, live: bool, source: str) -> ClusterRecord:
    """Write this command's intent into the record, unless the record has that intent already. Return the record."""
    seen = found.observation
    record = known_record(found)
    me = seen.me.instance_id
    if record.intent is not None:
        if (record.intent.command, record.intent.instance_id, record.intent.source) == (command, me, source):
            return record
        of = f" of {record.intent.source}" if record.intent.source else ""
        raise Refused(
            f"`{record.intent.command}`{of} from {record.intent.instance_id} is already in progress; "
            f"finish it there, or cancel it with `zkboot {record.intent.command} --abort` on any node"
        )
    serving = "" if live else may_serve(seen, record)
    if serving:
        raise Refused(f"{serving}: nothing was done. To replace it anyway, add --replace-live")
    if command != "reseed" and ClusterView(seen).is_in_observer_group:
        raise Refused(f"this instance is an observer: nothing was done. Run it on an instance of the group {seen.me.scope.group}")
    unfit = why_not_a_seed(seen, record) if command == "reseed" else ""
    if unfit:
        raise Refused(unfit)
    group = ClusterView(seen).group
    with step("intend"):
        intent = Intent(command, me, source, group.date if group else 0.0)
        with say_how_to_cancel(command):  # the write may succeed without an answer
            try:
                record, _ = records.replace_record(
                    world.store, settings.cluster, record._replace(intent=intent), found.record_etag
                )
            except StaleState as error:
                raise Refused(
                    f"nothing was done, because another node has just changed the record: run the command again ({error})"
                ) from error
    return record


def intend_without_record(world: World, settings: Settings, seen: Observation) -> ClusterRecord:
    """Recreate a lost record from the disks, with the intent to reseed.

    The quorum was lost before it could recreate the record.
    """
    view = ClusterView(seen)
    if refusal := lost_record.why_no_reseed_without_record(view, world.store.get_secret(settings.aws.witness)):
        raise Refused(f"nothing was done: cluster {settings.cluster} has no record, and {refusal}")
    with step("intend"), say_how_to_cancel("reseed"):
        try:
            return records.create_record(world.store, settings.cluster, lost_record.rebuild_record_for_reseed(view))[0]
        except StaleState as error:
            raise Refused(f"nothing was done, because another node has just written the record ({error})") from error


def name_seed(world: World, settings: Settings, intended: ClusterRecord) -> None:
    """Start the next generation in the record, with this node as its seed. This write ends the intent."""
    found = observe_cluster(world, settings, NodeState(world))
    seen = found.observation
    if isinstance(seen.record, Unknown):
        raise UnknownFact(f"the cluster's record cannot be read: {seen.record.why}")
    record = known_record(found)
    if record.intent is None and record.generation > intended.generation and ClusterView(seen).is_seed:
        return  # an earlier attempt was written, but its answer was lost
    if record.intent is None or record.intent != intended.intent:
        raise Refused(WITHDRAWN)
    command = record.intent.command
    act = context_for_command(world, settings, found)
    with step("report joining"):
        write_own_report(world, settings, seen, act.view, ReportedState.JOINING)
    if command == "restore":
        backup = world.backups.describe_backup(record.intent.source)
        act = act._replace(decision=act.decision._replace(lossless=backup_is_lossless(act.view, backup)))
        new = build_restore_record(act, backup, record.intent.source)
    elif command == "reseed":
        name = own_archive(act.view)
        archive = next((kept for kept in seen.disk.archives if kept.name == name), None)
        data = archive or seen.disk.data
        new = build_next_generation_record(
            act, GenerationState.RESEEDING, name, max(data.zxid, 0) if data else 0, (archive or seen.disk).identity
        )
    else:
        new = build_next_generation_record(act, GenerationState.CREATING, SOURCE_ACCEPTED_DATA_LOSS)
    replace_observed_record(act, new, "name seed")


def what_is_lost(world: World, latest: CycleResult, intent: Intent) -> str:
    """Return one sentence that names the living members whose data is newer than the data with which the ensemble continues."""
    assert latest.observation is not None
    view = ClusterView(latest.observation)
    kept = (0, 0)
    reports = (view.reports.get(i) for i in view.surviving_instances)
    data_by_instance = {report.instance_id: report.data for report in reports if report is not None and report.data is not None}
    start = "starting with an empty tree"
    if intent.command == "restore":
        backup = world.backups.describe_backup(intent.source)
        kept = (backup.epoch, backup.zxid)
        start = f"restoring {backup.name}, up to transaction {backup.zxid:#x}"
    elif intent.command == "reseed":
        kept = max((rank for rank, holder, _ in view.data_for_manual_reseed if holder == intent.instance_id), default=kept)
        start = f"continuing from the data of {intent.instance_id}, up to transaction {kept[1]:#x}"
    newer = [f"{i} ({data.zxid:#x})" for i, data in data_by_instance.items() if election_rank(data) > kept]
    if not newer:
        return f"{start}: no living member has newer data"
    return f"{start}: newer data of {', '.join(newer)} leaves the ensemble; it stays in their archives for at least a week"


def abort(world: World, settings: Settings) -> str:
    """Cancel the intent that is in progress, and return the message for the operator. The members restart with their own data."""
    found = observe_cluster(world, settings, NodeState(world))
    record = known_record(found)
    if record.intent is None and record.state is not GenerationState.CREATED:
        raise Refused(
            f"{record.seed} has already begun generation {record.generation}: nothing was canceled. "
            "`zkboot status` shows how far it is"
        )
    if record.intent is None:
        raise Refused("no command is in progress: there is nothing to cancel")
    with step("withdraw intent"):
        try:
            records.replace_record(world.store, settings.cluster, record._replace(intent=None), found.record_etag)
        except StaleState:  # the command went on meanwhile, or was canceled by another operator
            return abort(world, settings)
    return f"`{record.intent.command}` from {record.intent.instance_id} is canceled; the members start again with their own data"
