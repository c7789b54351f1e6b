"""Writes the cluster record of a cluster that is created from a backup, in a new region or with a new bucket.

The backup's ensemble may still exist in its region, and may return. So the cluster gets a new id, unless it already has an id
here. Its stream is then a folder that no other ensemble writes to, and no restore can mix the two lineages.
"""

import uuid
from collections.abc import Callable

from zkboot.actions.seeding import MAX_UNSEEN_GENERATIONS, build_restore_record
from zkboot.actions.state_writes import build_own_claim, require_free_server_id, write_own_report
from zkboot.backup.restore_source import parse_restore_source
from zkboot.errors import StaleState
from zkboot.loop.fact_gathering import ObservedState, observe_cluster
from zkboot.loop.node_state import NodeState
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
from zkboot.operator.preconditions import CommandRefused
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import ADVICE_ON_MISSING_REPORT
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World


def create_record_for_restore(
    world: World, settings: Settings, source: str, lossless: bool = False, prepare: Callable[[str], None] | None = None
) -> None:
    """Write the cluster's first record here, with this node as the seed that restores the backup `source`.

    `lossless` says that the source provably has every acknowledged write. The record is written only if no live node has data of
    the cluster. `prepare` is called with the cluster's id before that. Raises CommandRefused before anything was changed.
    """
    preconditions.require_not_paused(world, settings)
    observation = observe_cluster(world, settings, NodeState(world)).observation
    reports = ClusterView(observation).reports
    refusal = explain_why_creation_is_blocked(observation) or describe_nodes_with_data(world, observation, reports)
    if refusal:
        raise CommandRefused(f"nothing was done: cluster {settings.cluster} has no record, and {refusal}")
    identities: list[ClusterIdentity] = []
    for report in reports.values():
        reported = (report.identity, *(quarantined.identity for quarantined in report.archives))
        identities += [identity for identity in reported if identity is not None]
    backup = world.backups.describe_backup(source)
    known_id = find_known_cluster_id(world, settings, identities)
    # No generation number may be used twice. An earlier restore under this id may have left its generation only in the copy
    # bucket. Another backup location may lack later generations, or may be read as it was before them. The highest generation
    # includes a margin for a bucket that cannot be read.
    generation, epoch = world.backups.find_highest_generation_and_epoch(known_id) if known_id else (0, 0)
    unseen_generation = (
        backup.identity.generation + MAX_UNSEEN_GENERATIONS if known_id and parse_restore_source(source).location else 0
    )
    base_record = ClusterRecord(
        revision=max((report.revision for report in reports.values()), default=0),
        nonce="",
        cluster_id=known_id or uuid.uuid4().hex,
        scope=observation.me.scope,
        generation=max([unseen_generation, generation, *(identity.generation for identity in identities)]),
        state=GenerationState.RESTORING,
        seed="",
        started=False,
        created=(),
        zk_epoch=epoch,
        members={},
    )
    context = member_wakeup.build_action_context(world, settings, ObservedState(observation._replace(record=base_record), ""))
    record = build_restore_record(context._replace(decision=context.decision._replace(lossless=lossless)), backup, source)
    if prepare:
        prepare(record.cluster_id)
    with step("report joining"):
        write_own_report(world, settings, observation, ClusterView(observation), ReportedState.JOINING)
    try:
        with step("begin"):
            records.create_record(
                world.store,
                settings.cluster,
                record._replace(members={require_free_server_id(settings): build_own_claim(context, {})}),
            )
    except StaleState as error:
        raise CommandRefused(
            f"another node has just written the record: nothing was done; run the command again ({error})"
        ) from error


def explain_why_creation_is_blocked(observation: Observation) -> str:
    """Return why the observed state forbids creating the cluster now; "" if nothing does."""
    if observation.record is not None:
        return "another node is just writing it: run the command again"
    if isinstance(observation.quorum, Quorum):
        return "an ensemble serves, and its members will write the record again by themselves"
    unknown = [
        fact.why
        for fact in (observation.quorum, observation.reports, observation.group, observation.terminating)
        if isinstance(fact, Unknown)
    ]
    if unknown:
        return f"it is unknown whether data of the cluster exists ({unknown[0]}): run the command again later"
    return "Auto Scaling is terminating this instance: run the command on another one" if observation.terminating else ""


def describe_nodes_with_data(world: World, observation: Observation, reports: dict[str, Report]) -> str:
    """Return a message about the live nodes that have data of the cluster, or may have; "" if all nodes are empty."""
    own_instance_id = observation.me.instance_id
    advice = "put the record back, as `zkboot plan` says"
    if observation.disk.state is not DiskState.EMPTY:
        return f"this node's disk is not empty ({observation.disk.state}): {advice}"
    if observation.disk.archives:
        return f"this node has earlier data in quarantine: {advice}"
    group = world.group.describe_group(frozenset({own_instance_id, *reports}))
    living = {instance.id for instance in group.instances.values() if instance.state != "terminated"} - {own_instance_id}
    holders = [
        report
        for report in reports.values()
        if report.instance_id in living and (report.holds is not ReportedState.STOPPED or report.data or report.archives)
    ]
    if holders:
        names = ", ".join(sorted(f"{report.instance_id} ({report.holds})" for report in holders))
        return f"{names} may have data of the cluster: {advice}"
    unreported = sorted(living - reports.keys())
    return f"no report came from {', '.join(unreported)} yet: {ADVICE_ON_MISSING_REPORT}" if unreported else ""


def find_known_cluster_id(world: World, settings: Settings, identities: list[ClusterIdentity]) -> str | None:
    """Return the cluster id in the reports or in the cluster id marker; else None. Raises CommandRefused if there are two ids."""
    marker_id = world.store.get_secret(settings.aws.witness)
    known_ids = {identity.cluster_id for identity in identities} | ({marker_id} if marker_id else set())
    if len(known_ids) > 1:
        raise CommandRefused(
            f"two clusters have existed here, {' and '.join(sorted(known_ids))}: nothing was done. Remove the reports of one of "
            f"them under control/{settings.cluster}/reports/, or the parameter {settings.aws.witness}"
        )
    return next(iter(known_ids), None)
