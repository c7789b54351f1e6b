"""The record is lost with its bucket, and the quorum too, before a member could write the record again. Only disks are left."""

from zkboot.model import Claim, DiskState, Intent, Quorum, Record, State, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import rank


def newest_disk(w: ClusterView) -> str:
    """The living instance whose disk has the newest data of a cluster; "" if none has any."""
    disk = w.seen.disk
    disks = {i: (report.identity, report.data) for i, report in w.reports.items() if not w.terminated(i)}
    disks[w.seen.me.instance_id] = disk.identity, disk.data if disk.state is DiskState.DATA else None
    held = [(identity.generation, rank(data), i) for i, (identity, data) in disks.items() if identity and data]
    return max(held)[-1] if held else ""


def why_no_reseed(w: ClusterView, witness: str | None) -> str:
    """Why this node's disk cannot go on without a record; "" if it can. `witness` is the cluster id in SSM."""
    seen, own = w.seen, w.seen.disk.identity
    if isinstance(seen.quorum, Quorum):
        return "an ensemble serves: its members write the record again by themselves"
    if unknown := [fact.why for fact in (seen.quorum, seen.reports, seen.group) if isinstance(fact, Unknown)]:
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
    """The record of this disk's generation, with the members that have reported, and with this node's intent to reseed."""
    me, disk, group = w.seen.me, w.seen.disk, w.group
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
