"""These actions start a generation: they name the seed, build its disk, prove its quorum, and mark the generation as created."""

import secrets
import uuid
from contextlib import suppress

from zkboot.actions.context import ActionContext, password
from zkboot.actions.server import archive, fence_on_disk, prepare_tls, release, start, stop
from zkboot.actions.writing import amend_record, claim, look_again, own_claim, replace_record, report_joining, write_report
from zkboot.backup.restore_source import parse_restore_source
from zkboot.errors import Damaged, Denied, Halted, NoRoom, Unfit, UnknownFact, ZkbootError
from zkboot.model import (
    BackupSummary,
    ClusterIdentity,
    ClusterRecord,
    Configuration,
    DiskState,
    GenerationOrigin,
    GenerationState,
    Report,
    ReportedState,
)
from zkboot.policy.cluster_creation import build_seed, should_abandon_failing_restore
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.data_loss import losses_for_next_generation, seed_may_lack_writes
from zkboot.policy.reports import observation_with_report
from zkboot.policy.start_configuration import first_configuration_version
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World
from zkboot.zookeeper.data.session_reset import EPOCHS_PER_GENERATION

LEAP = 64  # generations that an ensemble elsewhere may begin unseen; 31 bits of epoch allow 500 such leaps


def create(a: ActionContext) -> str | None:
    """Name this node as the seed of the first generation, and start its server.

    If the seed of an earlier attempt was lost, this only names this node as the seed of the next generation.
    """
    old = a.view.record
    report = write_report(a, ReportedState.JOINING)
    new = ClusterRecord(
        revision=old.revision if old else 0,
        nonce="",
        cluster_id=old.cluster_id if old else uuid.uuid4().hex,
        scope=a.me.scope,
        generation=old.generation + 1 if old else 1,
        state=GenerationState.CREATING,
        seed=a.me.instance_id,
        started=False,
        created=old.created if old else (),
        zk_epoch=old.zk_epoch + EPOCHS_PER_GENERATION if old else 0,
        members={a.settings.ensemble.id_offset + 1: own_claim(a, old.members if old else {})},
    )
    if old:
        replace_record(a, new, "create again")
        return None
    with step("create"):
        record, etag = records.create(a.world.store, a.settings.cluster, new)
    return seed_at_once(a, record, etag, report)


def seed_at_once(a: ActionContext, record: ClusterRecord, etag: str, report: Report) -> str | None:
    """Build and start the seed as the next cycle would, with the record and the report that this cycle has just written.

    If that fails, the next cycle tries again, and logs the reason.
    """
    seen = observation_with_report(a.seen._replace(record=record), report)
    view = ClusterView(seen)
    decision = build_seed(view)
    with suppress(ZkbootError):
        said = seed(a._replace(seen=seen, view=view, etag=etag, decision=decision))
        a.tell(a.decision.reason)
        return said or decision.reason
    return None


def reseed(a: ActionContext) -> None:
    """Name this node, which has the newest data, as the seed of the next generation. The next cycle builds its disk."""
    stop(a)  # a seed must acknowledge no write before its new disk is built
    (_, zxid), _, archive = a.view.ranked_survivor_data[0]
    write_report(a, ReportedState.JOINING)
    whose = (archive or a.seen.disk).identity
    replace_record(a, next_generation(a, GenerationState.RESEEDING, archive.name if archive else "", zxid, whose), "reseed")
    announce_restore(a, whose)


def restore(a: ActionContext) -> None:
    """Name this node as the seed, which will be built from the newest backup."""
    backup = a.seen.backup
    assert isinstance(backup, BackupSummary)
    stop(a)
    write_report(a, ReportedState.JOINING)
    replace_record(a, restoring(a, backup, a.settings.backup.prefix + backup.source_name), "restore")
    announce_restore(a, backup.identity)


def restoring(a: ActionContext, backup: BackupSummary, source: str) -> ClusterRecord:
    """Return the record of the next generation, which is restored from that backup.

    Generation and epoch are also above those in the backup, which may come from another cluster. If the backup is in another
    location, or the record is new, the backup's ensemble may still exist. That ensemble must never reach the new epochs, so the
    margin is larger.
    """
    margin = EPOCHS_PER_GENERATION * (LEAP if parse_restore_source(source).location or not a.record.created else 1)
    new = next_generation(a, GenerationState.RESTORING, source, backup.zxid, backup.identity)
    return new._replace(
        generation=max(new.generation, backup.identity.generation + 1),
        zk_epoch=max(new.zk_epoch, max(backup.epoch, backup.zxid >> 32) + margin),
    )


def next_generation(
    a: ActionContext, state: GenerationState, source: str, zxid: int = 0, whose: ClusterIdentity | None = None
) -> ClusterRecord:
    """Return the record that names this node as the seed of the next generation, above every known epoch.

    The new record ends an operator's intent. `zxid` is the last transaction of the seed's data.
    """
    parent = whose.generation if whose and whose.cluster_id == a.record.cluster_id else 0
    date = a.seen.date or (a.view.group.date if a.view.group else 0.0)
    return a.record._replace(
        generation=a.record.generation + 1,
        state=state,
        seed=a.me.instance_id,
        started=False,
        zk_epoch=highest_epoch(a) + EPOCHS_PER_GENERATION,
        source=source,
        intent=None,
        origin=GenerationOrigin(date, zxid, a.decision.lossless, parent),
        losses=losses_for_next_generation(a.record),
    )


def highest_epoch(a: ActionContext) -> int:
    """Return the highest ZooKeeper epoch in the record, and on any known disk or in its quarantine."""
    epochs = [a.record.zk_epoch]
    disks = [r.data for r in a.view.reports.values()] + [a.seen.disk.data]
    for data in disks:
        if data is not None:
            versions = [c.version >> 32 for c in (data.committed, data.pending) if c is not None]
            epochs += [data.current_epoch, data.accepted_epoch, data.zxid >> 32, *versions]
    quarantined = [entry for report in a.view.reports.values() for entry in report.archives]
    for entry in (*quarantined, *a.seen.disk.archives):
        epochs += [entry.current_epoch, entry.zxid >> 32]
    return max(epochs)


def seed(a: ActionContext) -> str | None:
    """Build the seed's disk, mark the record as started (the commit point), and start the server, in this order."""
    record = a.record
    stop(a)
    put_secrets(a.world, a.settings, record)
    secret = password(a)
    report_joining(a)
    record, server_id = claim(a)
    identity = ClusterIdentity(record.cluster_id, record.generation)
    name_history(a, identity, record)
    alone = Configuration(first_configuration_version(record), (a.view.make_voter_entry(server_id, a.me.address),))
    if record.state is GenerationState.CREATING and a.seen.disk.state is not DiskState.EMPTY:
        archive(a)  # only `create --accept-data-loss` comes here with data
    built = a.seen.disk.state is DiskState.DATA and a.seen.disk.identity == identity
    if record.state is GenerationState.RESTORING and not built:
        try:
            unpack(a, identity, server_id)
        except (Damaged, NoRoom, Unfit, UnknownFact) as error:
            if not isinstance(error, Damaged) and not should_abandon_failing_restore(a.view):
                raise
            amend_record(a, lambda record: record._replace(source=""), "give up")
            why = f"the backup is damaged: {error}" if isinstance(error, Damaged) else f"it fails again and again: {error}"
            return f"{a.decision.reason}; the restore was given up and no data was changed, because {why}"
    name = source_archive(record)
    if record.state is not GenerationState.CREATING and name:
        disk = a.world.disk.read()
        if disk.state is not DiskState.EMPTY and any(kept.name == name for kept in disk.archives):
            archive(a)  # the generation uses the quarantined data instead
        with step("bring back"):
            a.world.disk.bring_back(name)
    look_again(a)
    with step("build"):
        if record.state is GenerationState.CREATING:
            a.world.disk.build_empty(identity, server_id, alone, record.zk_epoch)
        else:
            a.world.disk.build_from_own(identity, server_id, alone, record.zk_epoch)
    origin = rewind(a, record)
    if news := prepare_tls(a, record):
        a.tell(news.removeprefix("; "))
    amend_record(a, lambda record: record._replace(started=True, origin=origin), "fence")
    release(a)  # before the commit point is marked on the disk, which means that earlier promises have ended
    fence_on_disk(a)
    start(a, secret)
    return None


def name_history(a: ActionContext, identity: ClusterIdentity, record: ClusterRecord) -> None:
    """Record in the bucket which data this generation begins from, before any disk has the generation's identity."""
    if record.origin is None:
        return
    try:
        with step("name history"):
            a.world.backups.begin(identity, record.origin, record.source)
    except Denied as refusal:  # then this node sends no segments either
        a.tell(f"WARNING: the stream cannot be written: {refusal}")


def rewind(a: ActionContext, record: ClusterRecord) -> GenerationOrigin | None:
    """End all sessions and skip sequence numbers in the seed's data, unless the recovery is lossless.

    Then no client trusts what it saw of the lost writes. Return the corrected origin: the disk may hold less data than the proof
    of a lossless recovery assumed.
    """
    origin = record.origin
    data = a.world.disk.read().data if origin and origin.whole else None
    zxid = data.zxid if data else -1
    if not seed_may_lack_writes(record, zxid):
        return origin
    a.keep()
    with step("rewind"):
        said = a.world.disk.rewind(record.zk_epoch)
    if said:
        a.tell(said)
    return origin._replace(whole=False, zxid=max(zxid, 0)) if origin and origin.whole else origin


def unpack(a: ActionContext, identity: ClusterIdentity, server_id: int) -> None:
    """Download the backup into this node's quarantine, unless it is there already. The live data does not change meanwhile."""
    name = source_archive(a.record)
    if all(archive.name != name for archive in a.seen.disk.archives):
        with step("unpack"):
            a.world.backups.unpack(a.record.source, name, identity, server_id, a.tell, a.keep)


def source_archive(record: ClusterRecord) -> str:
    """Return the name of the quarantine entry that becomes the seed's data, or "" if the seed uses its live data."""
    return f"restore-{record.generation}" if record.state is GenerationState.RESTORING else record.source


def put_secrets(world: World, settings: Settings, record: ClusterRecord) -> None:
    """Write the cluster id marker and the super password into SSM, after the record, once, and never over existing values.

    Raises Halted if SSM has the id of another cluster. Two nodes may both have created the record: S3 asks to wait 15 minutes
    after versioning is first enabled on a bucket, and does not guarantee `If-None-Match` before that. SSM keeps the first value.
    """
    witness = world.store.secret(settings.aws.witness)
    if witness is None:
        with step("witness"):
            created = world.store.create_secret(settings.aws.witness, record.cluster_id)
        witness = record.cluster_id if created else world.store.secret(settings.aws.witness)
    if witness != record.cluster_id:
        raise Halted(
            f"halted: the record belongs to cluster {record.cluster_id}, but the parameter {settings.aws.witness} names "
            f"{witness}: no server is started. If cluster {witness} still exists, its record was overwritten: put back its last "
            f"version (`aws s3api list-object-versions --bucket {settings.aws.bucket} --prefix "
            f"{records.record_key(settings.cluster)}` lists all). If that cluster is gone for good, delete the parameter"
        )
    if world.store.secret(settings.aws.secret) is None:
        with step("secret"):
            world.store.create_secret(settings.aws.secret, secrets.token_urlsafe(32))


def prove(a: ActionContext) -> None:
    """Prove the quorum with a write of the identity znode."""
    with step("prove"):
        a.world.server.prove(a.me.address, password(a), ClusterIdentity(a.record.cluster_id, a.record.generation), former(a))


def former(a: ActionContext) -> ClusterIdentity | None:
    """Return the identity in the restored backup, which may be another cluster's, or None if nothing was restored."""
    if a.record.state is not GenerationState.RESTORING:
        return None
    try:
        return a.world.backups.backup(parse_restore_source(a.record.source).backup_path).identity
    except Damaged:
        return None  # deleted meanwhile: then only this cluster's own identity may be overwritten


def set_created(a: ActionContext) -> None:
    """Mark the generation as created in the record. Several nodes may try, and the first node succeeds.

    The move marker of a restore is written only now: until a majority serves, the former data may still continue instead.
    """
    announce_restore(a, ClusterIdentity(a.record.cluster_id, a.record.generation))
    amend_record(a, created, "set created")


def announce_restore(context: ActionContext, continuing: ClusterIdentity | None) -> None:
    """Write the marker for the inactive cluster, if the record is of a restore and `continued_identity` is the restored data.

    That is the case when the generation is created, or when the next generation continues it because its seed was lost first.
    The ensemble never waits for the marker: the operator's command tries again, and says so if no marker could be written.
    """
    record = context.record
    if record.state is GenerationState.RESTORING and continuing == ClusterIdentity(record.cluster_id, record.generation):
        try:
            context.world.backups.announce(record, context.seen.date, context.tell)
        except UnknownFact as error:
            context.tell(f"the source of the restore is not marked as moved, because it may still run: {error.problem}")


def created(record: ClusterRecord) -> ClusterRecord:
    return record._replace(state=GenerationState.CREATED, created=(*record.created, record.generation))
