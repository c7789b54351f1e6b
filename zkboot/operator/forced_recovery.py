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
from zkboot.loop.backup_lookup import is_current_data_forked, read_streamed_zxid
from zkboot.loop.cycle import CycleLogger, CycleResult
from zkboot.loop.cycle_commands import bootstrap_node
from zkboot.loop.fact_gathering import ObservedState, observe_cluster
from zkboot.loop.node_state import NodeState
from zkboot.model import ClusterRecord, GenerationState, Intent, Observation, ReportedState, Unknown
from zkboot.operator.member_stop import (
    INTENT_WITHDRAWN_MESSAGE,
    wait_for_members_to_stop,
)
from zkboot.operator.member_wakeup import build_action_context
from zkboot.operator.preconditions import (
    CommandRefused,
    explain_why_ensemble_may_serve,
    explain_why_node_cannot_reseed,
    find_quarantined_data_for_reseed,
    is_already_restoring,
    require_not_paused,
    require_record,
)
from zkboot.policy import lost_record
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.data_loss import backup_is_lossless
from zkboot.policy.terms import SOURCE_ACCEPTED_DATA_LOSS, election_rank
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World


def start_new_generation(
    world: World, settings: Settings, log: CycleLogger, command: str, replace_live: bool, source: str = ""
) -> int:
    """Carry out `reseed`, `restore` (of the backup `source`) or `create`, with this node as the seed of the next generation.

    Raises CommandRefused before anything was changed, and Halted if members do not stop and report in time.
    """
    with remaining_work_on_signal("nothing was done"):
        require_not_paused(world, settings)
        observed = observe_cluster(world, settings, NodeState(world))
    if source and is_already_restoring(observed.observation, source):
        return bootstrap_node(world, settings, log)
    if command == "reseed" and observed.observation.record is None:
        record = recreate_record_with_reseed_intent(world, settings, observed.observation)
    else:
        record = write_intent(world, settings, observed, command, replace_live, source)
    with add_abort_advice_to_errors(command):
        stop_members_and_become_seed(world, settings, log, record, observed.observation)
    with remaining_work_on_signal("the next cycle goes on from here"):
        return bootstrap_node(world, settings, log)


def stop_members_and_become_seed(
    world: World, settings: Settings, log: CycleLogger, record: ClusterRecord, observation: Observation
) -> None:
    """Wait until all members have stopped, then record this node as the seed. Failed reads and writes are retried.

    If the backup is damaged, gone or denied by then, the intent is canceled so that the members start again, and CommandRefused
    is raised.
    """
    assert record.intent is not None
    deadline = world.clock.monotonic() + settings.timing.bootstrap_timeout
    while True:
        last_cycle = wait_for_members_to_stop(world, settings, log, record, observation)
        try:
            log(last_cycle._replace(message=describe_data_loss(world, last_cycle, record.intent)))
            record_self_as_seed(world, settings, record)
            return
        except (DamagedData, StaleState, UnknownFact) as error:
            if isinstance(error, (DamagedData, AccessDenied)) and record.intent.source:
                raise CommandRefused(f"nothing was restored, because {error}: {abort_intent(world, settings)}") from error
            if world.clock.monotonic() >= deadline:
                raise
            log(last_cycle._replace(message=f"waiting: {error}"))
            world.clock.sleep(settings.timing.turn_pause)


@contextmanager
def add_abort_advice_to_errors(command: str) -> Iterator[None]:
    """Tell the operator, after an error or a signal, that members may stay stopped until the command is repeated or canceled."""
    advice = (
        f"members that have read the command stay stopped: run it again, or cancel it with `zkboot {command} --abort` on any node"
    )
    try:
        with remaining_work_on_signal(advice):
            yield
    except (StaleState, UnknownFact) as error:
        raise type(error)(str(error), advice) from error


def write_intent(
    world: World, settings: Settings, observed: ObservedState, command: str, replace_live: bool, source: str
) -> ClusterRecord:
    """Write this command's intent into the record, unless the record has that intent already. Return the record."""
    observation = observed.observation
    record = require_record(observed)
    own_instance_id = observation.me.instance_id
    if record.intent is not None:
        if (record.intent.command, record.intent.instance_id, record.intent.source) == (command, own_instance_id, source):
            return record
        source_text = f" of {record.intent.source}" if record.intent.source else ""
        raise CommandRefused(
            f"`{record.intent.command}`{source_text} from {record.intent.instance_id} is already in progress; "
            f"finish it there, or cancel it with `zkboot {record.intent.command} --abort` on any node"
        )
    serving = "" if replace_live else explain_why_ensemble_may_serve(observation, record)
    if serving:
        raise CommandRefused(f"{serving}: nothing was done. To replace it anyway, add --replace-live")
    if command != "reseed" and ClusterView(observation).is_in_observer_group:
        raise CommandRefused(
            f"this instance is an observer: nothing was done. Run it on an instance of the group {observation.me.scope.group}"
        )
    objection = explain_why_node_cannot_reseed(observation, record) if command == "reseed" else ""
    if objection:
        raise CommandRefused(objection)
    group = ClusterView(observation).group
    with step("intend"):
        intent = Intent(command, own_instance_id, source, group.date if group else 0.0)
        with add_abort_advice_to_errors(command):  # the write may succeed without an answer
            try:
                record, _ = records.replace_record(
                    world.store, settings.cluster, record._replace(intent=intent), observed.record_etag
                )
            except StaleState as error:
                raise CommandRefused(
                    f"nothing was done, because another node has just changed the record: run the command again ({error})"
                ) from error
    return record


def recreate_record_with_reseed_intent(world: World, settings: Settings, observation: Observation) -> ClusterRecord:
    """Recreate a lost record from the disks, with the intent to reseed.

    The quorum was lost before it could recreate the record.
    """
    view = ClusterView(observation)
    if refusal := lost_record.why_no_reseed_without_record(view, world.store.get_secret(settings.aws.witness)):
        raise CommandRefused(f"nothing was done: cluster {settings.cluster} has no record, and {refusal}")
    with step("intend"), add_abort_advice_to_errors("reseed"):
        try:
            return records.create_record(world.store, settings.cluster, lost_record.rebuild_record_for_reseed(view))[0]
        except StaleState as error:
            raise CommandRefused(f"nothing was done, because another node has just written the record ({error})") from error


def record_self_as_seed(world: World, settings: Settings, intended: ClusterRecord) -> None:
    """Start the next generation in the record, with this node as its seed. This write ends the intent."""
    observed = observe_cluster(world, settings, NodeState(world))
    observation = observed.observation
    if isinstance(observation.record, Unknown):
        raise UnknownFact(f"the cluster's record cannot be read: {observation.record.why}")
    record = require_record(observed)
    if record.intent is None and record.generation > intended.generation and ClusterView(observation).is_seed:
        return  # an earlier attempt was written, but its answer was lost
    if record.intent is None or record.intent != intended.intent:
        raise CommandRefused(INTENT_WITHDRAWN_MESSAGE)
    command = record.intent.command
    is_forked = command != "create" and is_current_data_forked(world, record)
    context = build_action_context(world, settings, observed)
    with step("report joining"):
        write_own_report(world, settings, observation, context.view, ReportedState.JOINING)
    if command == "restore":
        backup = world.backups.describe_backup(record.intent.source)
        view = ClusterView(observation._replace(is_forked=is_forked, streamed_zxid=read_streamed_zxid(world, context.view)))
        is_lossless = backup_is_lossless(view, backup)
        context = context._replace(decision=context.decision._replace(lossless=is_lossless))
        new_record = build_restore_record(context, backup, record.intent.source)
    elif command == "reseed":
        folder_name = find_quarantined_data_for_reseed(context.view)
        quarantined = next((candidate for candidate in observation.disk.archives if candidate.name == folder_name), None)
        data = quarantined or observation.disk.data
        new_record = build_next_generation_record(
            context,
            GenerationState.RESEEDING,
            folder_name,
            max(data.zxid, 0) if data else 0,
            # After a fork the stream does not lead to this data, so the data begins a lineage of its own.
            None if is_forked else (quarantined or observation.disk).identity,
        )
    else:
        new_record = build_next_generation_record(context, GenerationState.CREATING, SOURCE_ACCEPTED_DATA_LOSS)
    replace_observed_record(context, new_record, "name seed")


def describe_data_loss(world: World, last_cycle: CycleResult, intent: Intent) -> str:
    """Return one sentence that names the living members whose data is newer than the data with which the ensemble continues."""
    assert last_cycle.observation is not None
    view = ClusterView(last_cycle.observation)
    kept_rank = (0, 0)
    reports = (view.reports.get(instance_id) for instance_id in view.surviving_instances)
    data_by_instance = {report.instance_id: report.data for report in reports if report is not None and report.data is not None}
    start = "starting with an empty tree"
    if intent.command == "restore":
        backup = world.backups.describe_backup(intent.source)
        kept_rank = (backup.epoch, backup.zxid)
        start = f"restoring {backup.name}, up to transaction {backup.zxid:#x}"
    elif intent.command == "reseed":
        kept_rank = max(
            (rank for rank, holder, _ in view.data_for_manual_reseed if holder == intent.instance_id), default=kept_rank
        )
        start = f"continuing from the data of {intent.instance_id}, up to transaction {kept_rank[1]:#x}"
    newer = [
        f"{instance_id} ({data.zxid:#x})" for instance_id, data in data_by_instance.items() if election_rank(data) > kept_rank
    ]
    if not newer:
        return f"{start}: no living member has newer data"
    return f"{start}: newer data of {', '.join(newer)} leaves the ensemble; it stays in their quarantine for at least a week"


def abort_intent(world: World, settings: Settings) -> str:
    """Cancel the intent that is in progress, and return the message for the operator. The members restart with their own data."""
    observed = observe_cluster(world, settings, NodeState(world))
    record = require_record(observed)
    if record.intent is None and record.state is not GenerationState.CREATED:
        raise CommandRefused(
            f"{record.seed} has already begun generation {record.generation}: nothing was canceled. "
            "`zkboot status` shows how far it is"
        )
    if record.intent is None:
        raise CommandRefused("no command is in progress: there is nothing to cancel")
    with step("withdraw intent"):
        try:
            records.replace_record(world.store, settings.cluster, record._replace(intent=None), observed.record_etag)
        except StaleState:  # the command went on meanwhile, or was canceled by another operator
            return abort_intent(world, settings)
    return f"`{record.intent.command}` from {record.intent.instance_id} is canceled; the members start again with their own data"
