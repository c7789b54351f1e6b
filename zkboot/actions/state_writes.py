"""This module writes the cluster record and this node's report for the actions, and claims a server id."""

from collections.abc import Callable, Mapping, Set

from zkboot.actions.context import ActionContext
from zkboot.errors import StaleState, UnknownFact
from zkboot.model import Claim, ClusterRecord, DiskState, Observation, Report, ReportedState, RollingRestart, TlsStage, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.lost_record import rebuild_record_from_ensemble
from zkboot.policy.reports import build_own_report
from zkboot.policy.server_ids import choose_server_id
from zkboot.policy.terms import server_id_of
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.tls.stage_selection import choose_desired_stage_for_joiner
from zkboot.tls.tls_stages import choose_compatible_stage
from zkboot.world import World


def replace_observed_record(context: ActionContext, new_record: ClusterRecord, step_name: str) -> ActionContext:
    """Write the record if it still has the revision that this cycle observed. Return the context with the new record."""
    with step(step_name):
        record, etag = records.replace_record(context.world.store, context.settings.cluster, new_record, context.record_etag)
    observation = context.observation._replace(record=record)
    return context._replace(observation=observation, view=ClusterView(observation), record_etag=etag)


def update_record_with_retry(
    context: ActionContext, change: Callable[[ClusterRecord], ClusterRecord], step_name: str
) -> ClusterRecord:
    """Change the record by compare-and-set, and apply the change again if other nodes wrote the record meanwhile.

    The retry is also safe if the outcome of the first write is unknown, because the change is idempotent. Raises StaleState or
    UnknownFact if the record is no longer in the same state of the same generation.
    """
    record = context.record
    etag = context.record_etag
    with step(step_name):
        while True:
            try:
                return records.replace_record(context.world.store, context.settings.cluster, change(record), etag)[0]
            except (StaleState, UnknownFact):
                stored = records.read_record(context.world.store, context.settings.cluster)
                if stored is None:
                    raise
                stored_record, stored_etag = stored
                if (
                    record_without_volatile_fields(stored_record)
                    == record_without_volatile_fields(change(record))
                    != record_without_volatile_fields(record)
                ):
                    return stored_record  # another node made the same change
                if stored_etag == etag or record_without_volatile_fields(stored_record) != record_without_volatile_fields(record):
                    raise
                record, etag = stored


def recreate_lost_record(context: ActionContext) -> None:
    """Write the record again if it is missing while the ensemble serves."""
    if context.view.group is None:
        raise StaleState(
            "waiting: the record is missing and is written again as soon as EC2 lists the instances and their addresses"
        )
    reports = records.read_reports(context.world.store, context.settings.cluster)
    new_record = rebuild_record_from_ensemble(context.view, reports.values(), context.world.tls.current_stage())
    with step("adopt"):
        records.create_record(context.world.store, context.settings.cluster, new_record)


def record_without_volatile_fields(record: ClusterRecord) -> ClusterRecord:
    """Return the part of the record that must not change during an action.

    Left out are the claims, the revision, the fields that an older zkboot drops, and `started`, which only the seed changes.
    """
    stripped = record._replace(origin=None, replacement=None, restart=RollingRestart(), losses=())
    return stripped._replace(revision=0, nonce="", started=False, members={})


def write_own_report_as_step(context: ActionContext, holds: ReportedState) -> Report:
    with step(f"report {holds}"):
        return write_own_report(context.world, context.settings, context.observation, context.view, holds)


def write_own_report(
    world: World,
    settings: Settings,
    observation: Observation,
    view: ClusterView,
    holds: ReportedState,
    closed_ports: Mapping[str, tuple[int, ...]] | None = None,
) -> Report:
    """Write this node's report by compare-and-set. For `empty`, the promise is first written to the root disk."""
    if holds is ReportedState.STOPPED:
        world.disk.record_promise()
    report = build_own_report(observation, view, holds)._replace(tls=world.tls.current_stage())
    if closed_ports is not None:
        report = report._replace(closed_ports=closed_ports)
    return records.write_report(world.store, settings.cluster, report)


def may_report_data(observation: Observation, view: ClusterView) -> bool:
    """Whether a member of a serving quorum may write the report `data`. That report must never replace a promise."""
    return (
        not isinstance(observation.reports, Unknown)
        and observation.disk.state is DiskState.DATA
        and not view.promised_to_stay_stopped
    )


def report_membership_if_changed(world: World, settings: Settings, observation: Observation, view: ClusterView) -> None:
    """Write a report while a quorum serves, if the members, the disk's generation, the quarantine or the TLS stage have changed.

    A node that is left without a quorum learns from the reports which servers were voters.
    """
    disk = observation.disk
    report = view.own_report
    if disk.data is None or not may_report_data(observation, view):
        return
    current = disk.identity, disk.data.trimmed_for_report.committed, disk.archives, world.tls.current_stage()
    reported = None
    if report and report.data:
        reported = report.identity, report.data.committed, report.archives, report.tls
    if reported != current or (report and report.desired_tls_stage != observation.desired_tls_stage):
        with step("report membership"):
            write_own_report(world, settings, observation, view, ReportedState.DATA)


def require_record_unchanged(context: ActionContext) -> None:
    """Read the record again before a destructive step. Raises StaleState if more than its volatile fields have changed."""
    stored = records.read_record(context.world.store, context.settings.cluster)
    if stored is None or record_without_volatile_fields(stored[0]) != record_without_volatile_fields(context.record):
        raise StaleState("the cluster's record has just changed; checking again")


def claim_server_id(context: ActionContext) -> tuple[ClusterRecord, int]:
    """Claim a server id for this node: its former id, else a free id. Return the record and the id.

    If this node had promised to stay stopped, the record is written in any case, because a higher revision ends the promise.
    """
    record = context.record
    former_id = server_id_of(context.this_instance.instance_id, record)
    if not context.view.promised_to_stay_stopped and former_id is not None:
        return record, former_id
    record = update_record_with_retry(context, lambda record: add_own_claim(context, record), "claim")
    claimed_id = server_id_of(context.this_instance.instance_id, record)
    assert claimed_id is not None
    return record, claimed_id


def add_own_claim(context: ActionContext, record: ClusterRecord) -> ClusterRecord:
    """Return the record with this node's claim, and without claims of terminated instances whose ids are in no configuration.

    Without a quorum all claims stay, because they tell which voters are terminated.
    """
    used_ids = server_ids_in_use(context)
    has_quorum = context.view.quorum is not None
    members = {
        member_id: member_claim
        for member_id, member_claim in record.members.items()
        if not has_quorum or member_id in used_ids or not context.view.instance_is_terminated(member_claim.instance_id)
    }
    former_id = server_id_of(context.this_instance.instance_id, record)
    server_id = former_id if former_id is not None else require_free_server_id(context.settings, {*members, *used_ids})
    return record._replace(members={**members, server_id: build_own_claim(context, members, record.restart.current)})


def require_free_server_id(settings: Settings, taken_ids: Set[int] = frozenset()) -> int:
    """Return the id for a new member. Raises StaleState if no id is free."""
    id_offset = settings.ensemble.id_offset
    server_id = choose_server_id(taken_ids, id_offset, has_dns_names=bool(settings.dns.name))
    if server_id is None:
        raise StaleState(f"waiting: no server id from {id_offset + 1} to 255 is free; lower ensemble.id_offset")
    return server_id


def build_own_claim(context: ActionContext, existing_claims: Mapping[int, Claim], restarting_instance_id: str = "") -> Claim:
    """Return this node's claim, with a TLS stage at which the other members can talk to its server."""
    other_stages = [
        TlsStage(claim.tls) for claim in existing_claims.values() if claim.instance_id != context.this_instance.instance_id
    ]
    stage = choose_compatible_stage(
        choose_desired_stage_for_joiner(context.settings.zookeeper, existing_claims.values(), restarting_instance_id),
        other_stages,
    )
    return Claim(
        context.this_instance.instance_id,
        context.this_instance.address,
        context.this_instance.zone,
        context.view.group.date if context.view.group else 0.0,
        stage,
    )


def server_ids_in_use(context: ActionContext) -> set[int]:
    """Return all server ids that are in the live configuration or in a reported configuration."""
    live_servers = context.view.quorum.configuration.servers if context.view.quorum else ()
    return {server.id for server in live_servers}.union(*(report.ids for report in context.view.reports.values()))


def report_joining(context: ActionContext) -> None:
    """Report `joining`, unless the report says so already.

    After a promise on a disk with data, the report is written in any case, so that S3 refuses a late shutdown report.
    """
    promised = context.observation.disk.promised and context.observation.disk.state is DiskState.DATA
    if promised or context.view.own_report is None or context.view.own_report.holds is not ReportedState.JOINING:
        write_own_report_as_step(context, ReportedState.JOINING)
