"""These actions start a generation: they name the seed, build its disk, prove its quorum, and mark the generation as created."""

import secrets
import uuid
from contextlib import suppress

from zkboot.actions.context import ActionContext, read_super_password
from zkboot.actions.local_server import (
    clear_promise_on_disk,
    configure_and_start_server,
    mark_commit_point_on_disk,
    prepare_tls,
    stop_server,
    stop_server_and_quarantine_data,
)
from zkboot.actions.state_writes import (
    build_own_claim,
    claim_server_id,
    replace_observed_record,
    report_joining,
    require_free_server_id,
    require_record_unchanged,
    update_record_with_retry,
    write_own_report_as_step,
)
from zkboot.backup.restore_source import parse_restore_source
from zkboot.errors import (
    AccessDenied,
    DamagedData,
    Halted,
    IncompatibleSettings,
    NotEnoughDiskSpace,
    StaleState,
    UnknownFact,
    ZkbootError,
)
from zkboot.model import (
    BackupSummary,
    ClusterIdentity,
    ClusterRecord,
    Configuration,
    DiskState,
    GenerationOrigin,
    GenerationState,
    KeptTransaction,
    Report,
    ReportedState,
)
from zkboot.model.cycle import RESCUER_IS_NEEDED
from zkboot.policy.cluster_creation import build_seed, should_abandon_failing_restore
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.data_loss import list_current_forks, seed_may_lack_writes
from zkboot.policy.lost_periods import choose_last_kept, losses_for_next_generation
from zkboot.policy.reports import observation_with_report
from zkboot.policy.row_helpers import MAY_LOSE_WRITES
from zkboot.policy.start_configuration import first_configuration_version
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World
from zkboot.zookeeper.data.session_reset import EPOCHS_PER_GENERATION
from zkboot.zxids import epoch_of

MAX_UNSEEN_GENERATIONS = 64  # generations that an ensemble elsewhere may begin unseen; 31 bits of epoch allow 500 such leaps


def create_cluster(context: ActionContext) -> str | None:
    """Name this node as the seed of the first generation, and start its server.

    If the seed of an earlier attempt was lost, this only names this node as the seed of the next generation.
    """
    old_record = context.view.record
    report = write_own_report_as_step(context, ReportedState.JOINING)
    new_record = ClusterRecord(
        revision=old_record.revision if old_record else 0,
        nonce="",
        cluster_id=old_record.cluster_id if old_record else uuid.uuid4().hex,
        scope=context.this_instance.scope,
        generation=old_record.generation + 1 if old_record else 1,
        state=GenerationState.CREATING,
        seed=context.this_instance.instance_id,
        started=False,
        created=old_record.created if old_record else (),
        zk_epoch=old_record.zk_epoch + EPOCHS_PER_GENERATION if old_record else 0,
        members={require_free_server_id(context.settings): build_own_claim(context, old_record.members if old_record else {})},
    )
    if old_record:
        replace_observed_record(context, new_record, "create again")
        return None
    with step("create"):
        record, etag = records.create_record(context.world.store, context.settings.cluster, new_record)
    return start_seed_in_same_cycle(context, record, etag, report)


def start_seed_in_same_cycle(context: ActionContext, record: ClusterRecord, etag: str, report: Report) -> str | None:
    """Build and start the seed as the next cycle would, with the record and the report that this cycle has just written.

    If that fails, the next cycle tries again, and logs the reason.
    """
    observation = observation_with_report(context.observation._replace(record=record), report)
    view = ClusterView(observation)
    decision = build_seed(view)
    with suppress(ZkbootError):
        message = build_and_start_seed(context._replace(observation=observation, view=view, record_etag=etag, decision=decision))
        context.log(context.decision.reason)
        return message or decision.reason
    return None


def begin_reseed(context: ActionContext) -> None:
    """Name this node, which has the newest data, as the seed of the next generation. The next cycle builds its disk."""
    stop_server(context)  # a seed must acknowledge no write before its new disk is built
    (_, zxid), _, quarantined = context.view.ranked_survivor_data[0]
    write_own_report_as_step(context, ReportedState.JOINING)
    data_identity = (quarantined or context.observation.disk).identity
    replace_observed_record(
        context,
        build_next_generation_record(
            context, GenerationState.RESEEDING, quarantined.name if quarantined else "", zxid, data_identity
        ),
        "reseed",
    )


def begin_restore(context: ActionContext) -> None:
    """Name this node as the seed, which will be built from the newest backup."""
    backup = context.observation.backup
    assert isinstance(backup, BackupSummary)
    stop_server(context)
    write_own_report_as_step(context, ReportedState.JOINING)
    replace_observed_record(
        context, build_restore_record(context, backup, context.settings.backup.prefix + backup.source_name), "restore"
    )


def build_restore_record(context: ActionContext, backup: BackupSummary, source: str) -> ClusterRecord:
    """Return the record of the next generation, which is restored from that backup.

    Generation and epoch are also above those in the backup, which may come from another cluster. If the backup is in another
    location, or the record is new, the backup's ensemble may still exist. That ensemble must never reach the new epochs, so the
    margin is larger.
    """
    margin = EPOCHS_PER_GENERATION * (
        MAX_UNSEEN_GENERATIONS if parse_restore_source(source).location or not context.record.created else 1
    )
    new_record = build_next_generation_record(context, GenerationState.RESTORING, source, backup.zxid, backup.identity)
    return new_record._replace(
        generation=max(new_record.generation, backup.identity.generation + 1),
        zk_epoch=max(new_record.zk_epoch, max(backup.epoch, epoch_of(backup.zxid)) + margin),
    )


def build_next_generation_record(
    context: ActionContext, state: GenerationState, source: str, zxid: int = 0, data_identity: ClusterIdentity | None = None
) -> ClusterRecord:
    """Return the record that names this node as the seed of the next generation, above every known epoch.

    The new record ends an operator's intent. `zxid` is the last transaction of the seed's data.
    """
    parent = data_identity.generation if data_identity and data_identity.cluster_id == context.record.cluster_id else 0
    date = context.observation.date or (context.view.group.date if context.view.group else 0.0)
    return context.record._replace(
        generation=context.record.generation + 1,
        state=state,
        seed=context.this_instance.instance_id,
        started=False,
        zk_epoch=highest_known_epoch(context) + EPOCHS_PER_GENERATION,
        source=source,
        intent=None,
        origin=GenerationOrigin(date, zxid, context.decision.lossless, parent),
        losses=losses_for_next_generation(context.record),
    )


def highest_known_epoch(context: ActionContext) -> int:
    """Return the highest ZooKeeper epoch in the record, and on any known disk or in its quarantine."""
    epochs = [context.record.zk_epoch]
    disks = [r.data for r in context.view.reports.values()] + [context.observation.disk.data]
    for data in disks:
        if data is not None:
            versions = [epoch_of(c.version) for c in (data.committed, data.pending) if c is not None]
            epochs += [data.current_epoch, data.accepted_epoch, epoch_of(data.zxid), *versions]
    quarantined = [entry for report in context.view.reports.values() for entry in report.archives]
    for entry in (*quarantined, *context.observation.disk.archives):
        epochs += [entry.current_epoch, epoch_of(entry.zxid)]
    return max(epochs)


def build_and_start_seed(context: ActionContext) -> str | None:
    """Build the seed's disk, mark the record as started (the commit point), and start the server, in this order."""
    record = context.record
    stop_server(context)
    ensure_cluster_id_and_password(context.world, context.settings, record)
    super_password = read_super_password(context)
    report_joining(context)
    record, server_id = claim_server_id(context)
    identity = ClusterIdentity(record.cluster_id, record.generation)
    write_lineage(context, identity, record)
    seed_configuration = Configuration(
        first_configuration_version(record), (context.view.make_voter_entry(server_id, context.this_instance.address),)
    )
    if record.state is GenerationState.CREATING and context.observation.disk.state is not DiskState.EMPTY:
        stop_server_and_quarantine_data(context)  # only `create --accept-data-loss` comes here with data
    is_built = context.observation.disk.state is DiskState.DATA and context.observation.disk.identity == identity
    if record.state is GenerationState.RESTORING and not is_built:
        try:
            download_backup_to_quarantine(context, identity, server_id)
        except (DamagedData, NotEnoughDiskSpace, IncompatibleSettings, UnknownFact) as error:
            if not isinstance(error, DamagedData) and not should_abandon_failing_restore(context.view):
                raise
            update_record_with_retry(context, lambda record: record._replace(source=""), "give up")
            why = f"the backup is damaged: {error}" if isinstance(error, DamagedData) else f"it fails again and again: {error}"
            return f"{context.decision.reason}; the restore was given up and no data was changed, because {why}"
    quarantine_name = source_quarantine_name(record)
    if record.state is not GenerationState.CREATING and quarantine_name:
        disk = context.world.disk.inspect()
        if disk.state is not DiskState.EMPTY and any(entry.name == quarantine_name for entry in disk.archives):
            stop_server_and_quarantine_data(context)  # the generation uses the quarantined data instead
        with step("bring back"):
            context.world.disk.move_back_from_quarantine(quarantine_name)
    require_record_unchanged(context)
    require_data_as_proved(context, record)
    with step("build"):
        if record.state is GenerationState.CREATING:
            context.world.disk.build_empty_seed(identity, server_id, seed_configuration, record.zk_epoch)
        else:
            context.world.disk.build_seed_from_own_data(identity, server_id, seed_configuration, record.zk_epoch)
    origin = expire_sessions_unless_lossless(context, record)
    if tls_note := prepare_tls(context, record):
        context.log(tls_note.removeprefix("; "))
    update_record_with_retry(context, lambda record: record._replace(started=True, origin=origin), "fence")
    clear_promise_on_disk(context)  # before the commit point is marked on the disk, which means that earlier promises have ended
    mark_commit_point_on_disk(context)
    configure_and_start_server(context, super_password)
    return None


def require_data_as_proved(context: ActionContext, record: ClusterRecord) -> None:
    """Raise Halted if `ensemble.require_lossless` is set, and the disk has less data than the proof of this recovery assumed."""
    if not context.observation.limits.require_lossless or record.origin is None or not record.origin.whole:
        return
    disk = context.world.disk.inspect()
    if disk.data is None:
        raise StaleState(f"the seed's disk is {disk.state} now: checking again")
    if seed_may_lack_writes(record, disk.data.zxid):
        raise Halted(
            f"halted: the seed's data ends at {disk.data.zxid:#x} instead of {record.origin.zxid:#x}, and "
            "ensemble.require_lossless forbids a recovery that may lose writes; "
            f"{RESCUER_IS_NEEDED}. An operator must choose: "
            f"`zkboot reseed` continues from a member's data, {MAY_LOSE_WRITES}; "
            f"`zkboot restore` continues from the bucket, {MAY_LOSE_WRITES}"
        )


def write_lineage(context: ActionContext, identity: ClusterIdentity, record: ClusterRecord) -> None:
    """Record in the bucket which data this generation begins from, before any disk has the generation's identity."""
    if record.origin is None:
        return
    try:
        with step("name history"):
            context.world.backups.write_lineage(identity, record.origin, record.source)
    except AccessDenied as refusal:  # then this node sends no segments either
        context.log(f"WARNING: the stream cannot be written: {refusal}")


def expire_sessions_unless_lossless(context: ActionContext, record: ClusterRecord) -> GenerationOrigin | None:
    """End all sessions and skip sequence numbers in the seed's data, unless the recovery is lossless.

    Then no client trusts what it saw of the lost writes. Return the origin with the beginning of the loss. The disk may also hold
    less data than the proof of a lossless recovery assumed.
    """
    origin = record.origin
    data = context.world.disk.inspect().data if origin and origin.whole else None
    zxid = data.zxid if data else -1
    if not seed_may_lack_writes(record, zxid):
        return origin
    if origin is not None:
        end_zxid = max(zxid, 0) if origin.whole else origin.zxid
        data_end = KeptTransaction(end_zxid, context.world.backups.read_logged_time(end_zxid))
        kept_zxid, since = find_last_kept(context.world, record, data_end)
        origin = origin._replace(whole=False, zxid=end_zxid, kept=kept_zxid, since=since)
    context.keep_alive()
    with step("rewind"):
        message = context.world.disk.expire_sessions_and_skip_sequences(record.zk_epoch)
    if message:
        context.log(message)
    return origin


def find_last_kept(world: World, record: ClusterRecord, data_end: KeptTransaction) -> KeptTransaction:
    """Return where the loss begins if the cluster continues from data with that end. Raises UnknownFact."""
    forked = list_current_forks(record, world.backups.find_forked_generations(record.cluster_id))
    fork_point = world.backups.read_fork_point(ClusterIdentity(record.cluster_id, forked[0])) if forked else None
    return choose_last_kept(data_end, fork_point)


def download_backup_to_quarantine(context: ActionContext, identity: ClusterIdentity, server_id: int) -> None:
    """Download the backup into this node's quarantine, unless it is there already. The live data does not change meanwhile."""
    name = source_quarantine_name(context.record)
    if all(entry.name != name for entry in context.observation.disk.archives):
        with step("unpack"):
            context.world.backups.download_to_quarantine(
                context.record.source, name, identity, server_id, context.log, context.keep_alive
            )


def source_quarantine_name(record: ClusterRecord) -> str:
    """Return the name of the quarantine entry that becomes the seed's data, or "" if the seed uses its live data."""
    return f"restore-{record.generation}" if record.state is GenerationState.RESTORING else record.source


def ensure_cluster_id_and_password(world: World, settings: Settings, record: ClusterRecord) -> None:
    """Write the cluster id marker and the super password into SSM, after the record, once, and never over existing values.

    Raises Halted if SSM has the id of another cluster. Two nodes may both have created the record: S3 asks to wait 15 minutes
    after versioning is first enabled on a bucket, and does not guarantee `If-None-Match` before that. SSM keeps the first value.
    """
    stored_cluster_id = world.store.get_secret(settings.aws.witness)
    if stored_cluster_id is None:
        with step("witness"):
            was_created = world.store.create_secret(settings.aws.witness, record.cluster_id)
        stored_cluster_id = record.cluster_id if was_created else world.store.get_secret(settings.aws.witness)
    if stored_cluster_id != record.cluster_id:
        raise Halted(
            f"halted: the record belongs to cluster {record.cluster_id}, but the parameter {settings.aws.witness} names"
            f" {stored_cluster_id}: no server is started. If cluster {stored_cluster_id} still exists, its record was"
            f" overwritten: put back its last version (`aws s3api list-object-versions --bucket {settings.aws.bucket} --prefix"
            f" {records.record_key(settings.cluster)}` lists all). If that cluster is gone for good, delete the parameter"
        )
    if world.store.get_secret(settings.aws.secret) is None:
        with step("secret"):
            world.store.create_secret(settings.aws.secret, secrets.token_urlsafe(32))


def prove_quorum(context: ActionContext) -> None:
    """Prove the quorum with a write of the identity znode."""
    with step("prove"):
        context.world.server.write_identity_znode(
            context.this_instance.address,
            read_super_password(context),
            ClusterIdentity(context.record.cluster_id, context.record.generation),
            read_restored_backup_identity(context),
        )


def read_restored_backup_identity(context: ActionContext) -> ClusterIdentity | None:
    """Return the identity in the restored backup, which may be another cluster's, or None if nothing was restored."""
    if context.record.state is not GenerationState.RESTORING:
        return None
    try:
        return context.world.backups.describe_backup(parse_restore_source(context.record.source).backup_path).identity
    except DamagedData:
        return None  # deleted meanwhile: then only this cluster's own identity may be overwritten


def mark_generation_created(context: ActionContext) -> None:
    """Mark the generation as created in the record. Several nodes may try, and the first node succeeds."""
    update_record_with_retry(context, with_generation_created, "set created")


def with_generation_created(record: ClusterRecord) -> ClusterRecord:
    return record._replace(state=GenerationState.CREATED, created=(*record.created, record.generation))
