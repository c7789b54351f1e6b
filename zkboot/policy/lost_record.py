"""The rebuilding of a cluster record that was lost with its bucket: from the live ensemble, or from a disk without a quorum."""

from collections.abc import Collection

from zkboot.model import Claim, DiskState, Holds, Intent, Level, Quorum, Record, Report, State, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.ranking import Holding, newest_first
from zkboot.policy.terms import majority, rank


def of_ensemble(w: ClusterView, reports: Collection[Report], level: Level) -> Record:
    """Return the record of the live ensemble. The ids and addresses are from its configuration, the instances found by address.

    A member that has not reported its TLS stage gets `own_tls_stage`, because its stage is at most one step away.
    """
    quorum = w.quorum
    group = w.group
    identity = w.seen.disk.identity
    assert quorum is not None and group is not None and identity is not None
    living = {i.address: i for i in group.instances.values() if i.address and i.state in ("pending", "running")}
    members = {}
    for server in quorum.configuration.servers:
        # A server's own report names its instance, even if that is gone; else the address does, which only living instances
        # have. Ids and addresses are reused, so the report of a living instance counts first.
        instance = living.get(server.address)
        own = [r for r in reports if (r.server_id, r.address) == (server.id, server.address)]
        of_living = next((r for r in own if instance is not None and r.instance_id == instance.id), None)
        report = of_living or max(own, key=lambda r: r.modified, default=None)
        if report is not None:
            tls = report.tls if report.holds is Holds.DATA else level
            members[server.id] = Claim(report.instance_id, server.address, instance.zone if instance else "", group.date, tls)
        elif instance is not None:
            members[server.id] = Claim(instance.id, server.address, instance.zone, group.date, level)
    epochs = (w.seen.disk.data.current_epoch, w.seen.disk.data.accepted_epoch) if w.seen.disk.data else (0,)
    # The generation counts as created only if enough voters serve; else a later cycle sets that.
    whole = len(w.voters_serving) >= majority(w.target)
    return Record(
        revision=max((r.revision for r in reports), default=0),
        nonce="",
        cluster_id=identity.cluster_id,
        scope=w.seen.me.scope,
        generation=identity.generation,
        state=State.CREATED if whole else State.RESEEDING,
        seed=w.seen.me.instance_id,
        started=True,
        created=(identity.generation,) if whole else (),
        zk_epoch=max(*epochs, quorum.configuration.version >> 32),
        members=members,
    )


def newest_disk(w: ClusterView) -> str:
    """Return the id of the living instance whose disk has the newest data of a cluster, or "" if no instance has data."""
    disk = w.seen.disk
    disks = {i: (report.identity, report.data) for i, report in w.reports.items() if not w.terminated(i)}
    disks[w.seen.me.instance_id] = disk.identity, disk.data if disk.state is DiskState.DATA else None
    found = [(identity, Holding(rank(data), i, None)) for i, (identity, data) in disks.items() if identity and data]
    return newest_first(found, None, w.observers)[0].instance_id if found else ""


def why_no_reseed(w: ClusterView, witness: str | None) -> str:
    """Return why this node's disk cannot be the seed without a record, or "" if it can. `marker_cluster_id` is from SSM."""
    seen = w.seen
    own = w.seen.disk.identity
    if isinstance(seen.quorum, Quorum):
        return "an ensemble serves: its members write the record again by themselves"
    unknown = [fact.why for fact in (seen.quorum, seen.reports, seen.group) if isinstance(fact, Unknown)]
    if unknown:
        return f"it is unknown what the other instances hold ({unknown[0]}): run the command again later"
    if seen.disk.state is not DiskState.DATA or own is None:
        return "this disk has no data of it: `zkboot plan` says what to do"
    if witness not in (None, own.cluster_id):
        return f"this disk holds cluster {own.cluster_id}, not {witness}: run the command on another instance"
    for i, report in sorted(w.reports.items()):
        later = report.identity is not None and report.identity.generation > own.generation
        if later and not w.terminated(i):
            return f"{i} has data of a later generation: run the command there"
    assert w.group is not None
    others = (i for i in w.group.instances if i != seen.me.instance_id and not w.terminated(i))
    silent = ", ".join(sorted(i for i in others if i not in w.reports))
    return f"no report came from {silent} yet: wait for it, start the instance, or terminate it" if silent else ""


def for_reseed(w: ClusterView) -> Record:
    """Return the record of this disk's generation, with the members that have reported, and with this node's intent to reseed."""
    me = w.seen.me
    disk = w.seen.disk
    group = w.group
    assert disk.identity is not None and disk.data is not None and group is not None
    reports = (r for r in w.reports.values() if r.identity == disk.identity and r.instance_id in group.instances)
    members = {
        r.server_id: Claim(r.instance_id, r.address, group.instances[r.instance_id].zone, group.date, r.tls)
        for r in sorted(reports, key=lambda r: r.modified)
        if r.server_id is not None
    }
    return Record(
        revision=max((r.revision for r in w.reports.values()), default=0),
        nonce="",
        cluster_id=disk.identity.cluster_id,
        scope=me.scope,
        generation=disk.identity.generation,
        state=State.CREATED,
        seed=me.instance_id,
        started=True,
        created=(disk.identity.generation,),
        zk_epoch=max(disk.data.current_epoch, disk.data.accepted_epoch),
        members=members,
        intent=Intent("reseed", me.instance_id, "", group.date),
    )
