"""Writes the cluster record of a cluster that is created from a backup, in a new region or with a new bucket.

The backup's ensemble may still exist in its region, and may return. So the cluster gets a new id, unless it already has an id
here. Its stream is then a folder that no other ensemble writes to, and no restore can mix the two lineages.
"""

import uuid

from zkboot.actions.seeding import LEAP, restoring
from zkboot.actions.writing import own_claim, put_report
from zkboot.backup.restore_source import parse_restore_source
from zkboot.errors import Stale
from zkboot.loop.memory import Notes
from zkboot.loop.observe import Seen, observe
from zkboot.model import (
    ClusterIdentity,
    ClusterRecord,
    DiskState,
    GenerationState,
    Observation,
    Quorum,
    Report,
    ReportedState,
    Unknown,
)
from zkboot.operator import member_wakeup, preconditions
from zkboot.operator.preconditions import Refused
from zkboot.policy.cluster_view import ClusterView
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World


def begin(world: World, settings: Settings, source: str, whole: bool = False) -> None:
    """Write the cluster's first record here, with this node as the seed that restores the backup `source`.

    `lossless` says that the source provably has every acknowledged write. The record is written only if no live node has data of
    the cluster. Raises Refused before anything was changed.
    """
    preconditions.expect_no_pause(world, settings)
    seen = observe(world, settings, Notes(world)).observation
    reports = ClusterView(seen).reports
    refusal = why_not_now(seen) or who_has_data(world, seen, reports)
    if refusal:
        raise Refused(f"nothing was done: cluster {settings.cluster} has no record, and {refusal}")
    identities: list[ClusterIdentity] = []
    for r in reports.values():
        reported = (r.identity, *(quarantined.identity for quarantined in r.archives))
        identities += [identity for identity in reported if identity is not None]
    backup = world.backups.backup(source)
    known = cluster_id(world, settings, identities)
    # No generation number may be used twice. An earlier restore under this id may have left its generation only in the copy
    # bucket. Another backup location may lack later generations, or may be read as it was before them. The highest generation
    # includes a margin for a bucket that cannot be read.
    generation, epoch = world.backups.highest(known) if known else (0, 0)
    unseen = backup.identity.generation + LEAP if known and parse_restore_source(source).location else 0
    former = ClusterRecord(
        revision=max((r.revision for r in reports.values()), default=0),
        nonce="",
        cluster_id=known or uuid.uuid4().hex,
        scope=seen.me.scope,
        generation=max([unseen, generation, *(identity.generation for identity in identities)]),
        state=GenerationState.RESTORING,
        seed="",
        started=False,
        created=(),
        zk_epoch=epoch,
        members={},
    )
    act = member_wakeup.context_for_command(world, settings, Seen(seen._replace(record=former), ""))
    new = restoring(act._replace(decision=act.decision._replace(lossless=whole)), backup, source)
    with step("report joining"):
        put_report(world, settings, seen, ClusterView(seen), ReportedState.JOINING)
    try:
        with step("begin"):
            records.create(
                world.store, settings.cluster, new._replace(members={settings.ensemble.id_offset + 1: own_claim(act, {})})
            )
    except Stale as error:
        raise Refused(f"another node has just written the record: nothing was done; run the command again ({error})") from error


def why_not_now(seen: Observation) -> str:
    """Return why the observed state forbids creating the cluster now; "" if nothing does."""
    if seen.record is not None:
        return "another node is just writing it: run the command again"
    if isinstance(seen.quorum, Quorum):
        return "an ensemble serves, and its members will write the record again by themselves"
    unknown = [fact.why for fact in (seen.quorum, seen.reports, seen.group, seen.terminating) if isinstance(fact, Unknown)]
    if unknown:
        return f"it is unknown whether data of the cluster exists ({unknown[0]}): run the command again later"
    return "Auto Scaling is terminating this instance: run the command on another one" if seen.terminating else ""


def who_has_data(world: World, seen: Observation, reports: dict[str, Report]) -> str:
    """Return a message about the live nodes that have data of the cluster, or may have; "" if all nodes are empty."""
    me = seen.me.instance_id
    back = "put the record back, as `zkboot plan` says"
    if seen.disk.state is not DiskState.EMPTY:
        return f"this node's disk is not empty ({seen.disk.state}): {back}"
    if seen.disk.archives:
        return f"this node has an archive of earlier data: {back}"
    group = world.group.describe(frozenset({me, *reports}))
    living = {i.id for i in group.instances.values() if i.state != "terminated"} - {me}
    holders = [
        r for r in reports.values() if r.instance_id in living and (r.holds is not ReportedState.STOPPED or r.data or r.archives)
    ]
    if holders:
        names = ", ".join(sorted(f"{r.instance_id} ({r.holds})" for r in holders))
        return f"{names} may have data of the cluster: {back}, or terminate the instances that have none"
    silent = sorted(living - reports.keys())
    return f"no report came from {', '.join(silent)} yet: wait for it, or terminate the instance" if silent else ""


def cluster_id(world: World, settings: Settings, identities: list[ClusterIdentity]) -> str | None:
    """Return the cluster id in the reports or in the cluster id marker; else None. Raises Refused if there are two ids."""
    witness = world.store.secret(settings.aws.witness)
    known = {i.cluster_id for i in identities} | ({witness} if witness else set())
    if len(known) > 1:
        raise Refused(
            f"two clusters have existed here, {' and '.join(sorted(known))}: nothing was done. Remove the reports of one of them "
            f"under control/{settings.cluster}/reports/, or the parameter {settings.aws.witness}"
        )
    return next(iter(known), None)
