"""This module writes the cluster record and this node's report for the actions, and claims a server id."""

from collections.abc import Callable, Mapping

from zkboot.actions.context import ActionContext
from zkboot.errors import Stale, UnknownFact
from zkboot.model import Claim, ClusterRecord, DiskState, Observation, Report, ReportedState, RollingRestart, TlsStage, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.lost_record import rebuild_record_from_ensemble
from zkboot.policy.reports import build_own_report
from zkboot.policy.terms import server_id_of
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.tls.levels import for_new_member
from zkboot.tls.wish import of_newcomer
from zkboot.world import World


def replace_record(a: ActionContext, new: ClusterRecord, name: str) -> ActionContext:
    """Write the record if it still has the revision that this cycle observed. Return the context with the new record."""
    with step(name):
        record, etag = records.replace(a.world.store, a.settings.cluster, new, a.etag)
    seen = a.seen._replace(record=record)
    return a._replace(seen=seen, view=ClusterView(seen), etag=etag)


def amend_record(a: ActionContext, change: Callable[[ClusterRecord], ClusterRecord], name: str) -> ClusterRecord:
    """Change the record by compare-and-set, and apply the change again if other nodes wrote the record meanwhile.

    The retry is also safe if the outcome of the first write is unknown, because the change is idempotent. Raises StaleState or
    UnknownFact if the record is no longer in the same state of the same generation.
    """
    record = a.record
    etag = a.etag
    with step(name):
        while True:
            try:
                return records.replace(a.world.store, a.settings.cluster, change(record), etag)[0]
            except (Stale, UnknownFact):
                stored = records.read(a.world.store, a.settings.cluster)
                if stored is None:
                    raise
                stored_record, stored_etag = stored
                if stage(stored_record) == stage(change(record)) != stage(record):
                    return stored_record  # another node made the same change
                if stored_etag == etag or stage(stored_record) != stage(record):
                    raise
                record, etag = stored


def adopt(a: ActionContext) -> None:
    """Write the record again if it is missing while the ensemble serves."""
    if a.view.group is None:
        raise Stale("waiting: the record is missing and is written again as soon as EC2 lists the instances and their addresses")
    reports = records.read_reports(a.world.store, a.settings.cluster)
    new = rebuild_record_from_ensemble(a.view, reports.values(), a.world.tls.level())
    with step("adopt"):
        records.create(a.world.store, a.settings.cluster, new)


def stage(record: ClusterRecord) -> ClusterRecord:
    """Return the part of the record that must not change during an action.

    Left out are the claims, the revision, the fields that an older zkboot drops, and `started`, which only the seed changes.
    """
    kept = record._replace(origin=None, replacement=None, restart=RollingRestart(), losses=())
    return kept._replace(revision=0, nonce="", started=False, members={})


def write_report(a: ActionContext, holds: ReportedState) -> Report:
    with step(f"report {holds}"):
        return put_report(a.world, a.settings, a.seen, a.view, holds)


def put_report(
    world: World, settings: Settings, seen: Observation, view: ClusterView, holds: ReportedState, last: bool = False
) -> Report:
    """Write this node's report by compare-and-set. For `empty`, the promise is first written to the root disk."""
    if holds is ReportedState.STOPPED:
        world.disk.promise()
    return records.write_report(
        world.store,
        settings.cluster,
        build_own_report(seen, view, holds)._replace(tls=world.tls.level(), is_shutdown_report=last),
    )


def report_membership(world: World, settings: Settings, seen: Observation, view: ClusterView) -> None:
    """Write a report while a quorum serves, if the members, the disk's generation, the quarantine or the TLS stage have changed.

    The report is also written after an upgrade: an observer waits until every member's report comes from a zkboot that knows the
    observers' group.

    A node that is left without a quorum learns from the reports which servers were voters.
    """
    disk = seen.disk
    report = view.own_report
    if (
        isinstance(seen.reports, Unknown)
        or disk.state is not DiskState.DATA
        or disk.data is None
        or view.promised_to_stay_stopped
    ):
        return
    now = disk.identity, disk.data.trimmed_for_report.committed, disk.archives, world.tls.level(), True
    told = None
    if report and report.data:
        told = report.identity, report.data.committed, report.archives, report.tls, report.observers
    if told != now or (report and report.desired_tls_stage != seen.desired_tls_stage):
        with step("report membership"):
            put_report(world, settings, seen, view, ReportedState.DATA)


def look_again(a: ActionContext) -> None:
    """Read the record again before a destructive step. Raises StaleState if more than its volatile fields have changed."""
    found = records.read(a.world.store, a.settings.cluster)
    if found is None or stage(found[0]) != stage(a.record):
        raise Stale("the cluster's record has just changed; checking again")


def claim(a: ActionContext) -> tuple[ClusterRecord, int]:
    """Claim a server id for this node: its former id, else the lowest free id. Return the record and the id.

    If this node had promised to stay stopped, the record is written in any case, because a higher revision ends the promise.
    """
    record = a.record
    former_id = server_id_of(a.me.instance_id, record)
    if not a.view.promised_to_stay_stopped and former_id is not None:
        return record, former_id
    record = amend_record(a, lambda record: with_claim(a, record), "claim")
    claimed_id = server_id_of(a.me.instance_id, record)
    assert claimed_id is not None
    return record, claimed_id


def with_claim(a: ActionContext, record: ClusterRecord) -> ClusterRecord:
    """Return the record with this node's claim, and without claims of terminated instances whose ids are in no configuration.

    Without a quorum all claims stay, because they tell which voters are terminated.
    """
    used_ids = ids_in_use(a)
    has_quorum = a.view.quorum is not None
    members = {
        member_id: member_claim
        for member_id, member_claim in record.members.items()
        if not has_quorum or member_id in used_ids or not a.view.instance_is_terminated(member_claim.instance_id)
    }
    former_id = server_id_of(a.me.instance_id, record)
    first_id = a.settings.ensemble.id_offset + 1
    free_ids = (i for i in range(first_id, 256) if i not in members and i not in used_ids)
    server_id = former_id if former_id is not None else next(free_ids, None)
    if server_id is None:
        raise Stale(f"waiting: no server id from {first_id} to 255 is free; lower ensemble.id_offset")
    return record._replace(members={**members, server_id: own_claim(a, members, record.restart.current)})


def own_claim(a: ActionContext, beside: Mapping[int, Claim], restarting: str = "") -> Claim:
    """Return this node's claim, with a TLS stage at which the other members can talk to its server."""
    others = [TlsStage(claim.tls) for claim in beside.values() if claim.instance_id != a.me.instance_id]
    level = for_new_member(of_newcomer(a.settings.zookeeper, beside.values(), restarting), others)
    return Claim(a.me.instance_id, a.me.address, a.me.zone, a.view.group.date if a.view.group else 0.0, level)


def ids_in_use(a: ActionContext) -> set[int]:
    """Return all server ids that are in the live configuration or in a reported configuration."""
    live = a.view.quorum.configuration.servers if a.view.quorum else ()
    return {server.id for server in live}.union(*(report.ids for report in a.view.reports.values()))


def report_joining(a: ActionContext) -> None:
    """Report `joining`, unless the report says so already.

    After a promise on a disk with data, the report is written in any case, so that S3 refuses a late shutdown report.
    """
    promised = a.seen.disk.promised and a.seen.disk.state is DiskState.DATA
    if promised or a.view.own_report is None or a.view.own_report.holds is not ReportedState.JOINING:
        write_report(a, ReportedState.JOINING)
