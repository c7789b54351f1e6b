"""The rebuilding of a cluster record that was lost with its bucket: from the live ensemble, or from a disk without a quorum."""

from collections.abc import Collection

from zkboot.model import (
    Claim,
    ClusterRecord,
    DiskState,
    GenerationState,
    Intent,
    Quorum,
    Report,
    ReportedState,
    TlsStage,
    Unknown,
    majority_of,
)
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.ranking import DataCopy, sort_newest_first
from zkboot.policy.row_helpers import ADVICE_ON_MISSING_REPORT
from zkboot.policy.terms import election_rank
from zkboot.zxids import epoch_of


def rebuild_record_from_ensemble(view: ClusterView, reports: Collection[Report], own_tls_stage: TlsStage) -> ClusterRecord:
    """Return the record of the live ensemble. The ids and addresses are from its configuration, the instances found by address.

    A member that has not reported its TLS stage gets `own_tls_stage`, because its stage is at most one step away.
    """
    quorum = view.quorum
    group = view.group
    identity = view.observation.disk.identity
    assert quorum is not None and group is not None and identity is not None
    living = {i.address: i for i in group.instances.values() if i.address and i.state in ("pending", "running")}
    members = {}
    for server in quorum.configuration.servers:
        # A server's own report names its instance, even if that is gone; else the address does, which only living instances
        # have. Ids and addresses are reused, so the report of a living instance counts first.
        instance = living.get(server.address)
        server_reports = [r for r in reports if (r.server_id, r.address) == (server.id, server.address)]
        living_report = next((r for r in server_reports if instance is not None and r.instance_id == instance.id), None)
        report = living_report or max(server_reports, key=lambda r: r.modified, default=None)
        if report is not None:
            tls_stage = report.tls if report.holds is ReportedState.DATA else own_tls_stage
            members[server.id] = Claim(
                report.instance_id, server.address, instance.zone if instance else "", group.date, tls_stage
            )
        elif instance is not None:
            members[server.id] = Claim(instance.id, server.address, instance.zone, group.date, own_tls_stage)
    epochs = (
        (view.observation.disk.data.current_epoch, view.observation.disk.data.accepted_epoch)
        if view.observation.disk.data
        else (0,)
    )
    # The generation counts as created only if enough voters serve; else a later cycle sets that.
    is_created = len(view.serving_voters) >= majority_of(view.target_voter_count)
    return ClusterRecord(
        revision=max((r.revision for r in reports), default=0),
        nonce="",
        cluster_id=identity.cluster_id,
        scope=view.observation.me.scope,
        generation=identity.generation,
        state=GenerationState.CREATED if is_created else GenerationState.RESEEDING,
        seed=view.observation.me.instance_id,
        started=True,
        created=(identity.generation,) if is_created else (),
        zk_epoch=max(*epochs, epoch_of(quorum.configuration.version)),
        members=members,
    )


def find_instance_with_newest_data(view: ClusterView) -> str:
    """Return the id of the living instance whose disk has the newest data of a cluster, or "" if no instance has data."""
    disk = view.observation.disk
    disks = {i: (report.identity, report.data) for i, report in view.reports.items() if not view.instance_is_terminated(i)}
    disks[view.observation.me.instance_id] = disk.identity, disk.data if disk.state is DiskState.DATA else None
    candidates = [
        (identity, DataCopy(election_rank(data), i, None)) for i, (identity, data) in disks.items() if identity and data
    ]
    return sort_newest_first(candidates, None, view.observer_group_instances)[0].instance_id if candidates else ""


def why_no_reseed_without_record(view: ClusterView, marker_cluster_id: str | None) -> str:
    """Return why this node's disk cannot be the seed without a record, or "" if it can. `marker_cluster_id` is from SSM."""
    observation = view.observation
    identity = view.observation.disk.identity
    if isinstance(observation.quorum, Quorum):
        return "an ensemble serves: its members write the record again by themselves"
    unknown = [fact.why for fact in (observation.quorum, observation.reports, observation.group) if isinstance(fact, Unknown)]
    if unknown:
        return f"it is unknown what the other instances hold ({unknown[0]}): run the command again later"
    if observation.disk.state is not DiskState.DATA or identity is None:
        return "this disk has no data of it: `zkboot plan` says what to do"
    if marker_cluster_id not in (None, identity.cluster_id):
        return f"this disk holds cluster {identity.cluster_id}, not {marker_cluster_id}: run the command on another instance"
    for instance_id, report in sorted(view.reports.items()):
        is_later = report.identity is not None and report.identity.generation > identity.generation
        if is_later and not view.instance_is_terminated(instance_id):
            return f"{instance_id} has data of a later generation: run the command there"
    assert view.group is not None
    others = (
        instance_id
        for instance_id in view.group.instances
        if instance_id != observation.me.instance_id and not view.instance_is_terminated(instance_id)
    )
    unreported = ", ".join(sorted(instance_id for instance_id in others if instance_id not in view.reports))
    return f"no report came from {unreported} yet, which may have newer data: {ADVICE_ON_MISSING_REPORT}" if unreported else ""


def rebuild_record_for_reseed(view: ClusterView) -> ClusterRecord:
    """Return the record of this disk's generation, with the members that have reported, and with this node's intent to reseed."""
    me = view.observation.me
    disk = view.observation.disk
    group = view.group
    assert disk.identity is not None and disk.data is not None and group is not None
    reports = (r for r in view.reports.values() if r.identity == disk.identity and r.instance_id in group.instances)
    members = {
        r.server_id: Claim(r.instance_id, r.address, group.instances[r.instance_id].zone, group.date, r.tls)
        for r in sorted(reports, key=lambda r: r.modified)
        if r.server_id is not None
    }
    return ClusterRecord(
        revision=max((r.revision for r in view.reports.values()), default=0),
        nonce="",
        cluster_id=disk.identity.cluster_id,
        scope=me.scope,
        generation=disk.identity.generation,
        state=GenerationState.CREATED,
        seed=me.instance_id,
        started=True,
        created=(disk.identity.generation,),
        zk_epoch=max(disk.data.current_epoch, disk.data.accepted_epoch),
        members=members,
        intent=Intent("reseed", me.instance_id, "", group.date),
    )
