"""Writes the cluster's record and this node's report, and claims a server id."""

from collections.abc import Callable, Mapping

from zkboot.actions.context import ActionContext
from zkboot.errors import Stale, UnknownFact
from zkboot.model import Claim, DiskState, Holds, Level, Observation, Record, Report, Restart, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.lost_record import of_ensemble
from zkboot.policy.reports import report_of
from zkboot.policy.terms import id_of
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.tls.levels import for_new_member
from zkboot.tls.wish import of_newcomer
from zkboot.world import World


def replace_record(a: ActionContext, new: Record, name: str) -> ActionContext:
    """Write the record, only if it is still the revision that this turn observed. Returns the context with the new record."""
    with step(name):
        record, etag = records.replace(a.world.store, a.settings.cluster, new, a.etag)
    seen = a.seen._replace(record=record)
    return a._replace(seen=seen, view=ClusterView(seen), etag=etag)


def amend_record(a: ActionContext, change: Callable[[Record], Record], name: str) -> Record:
    """Change the record by compare-and-set, and repeat the change if other nodes wrote the record meanwhile.

    That is also safe if it is unknown whether the first write succeeded: a change that was made already changes nothing more.
    Raises Stale or UnknownFact if the record is no longer at the same stage of the same generation.
    """
    record, etag = a.record, a.etag
    with step(name):
        while True:
            try:
                return records.replace(a.world.store, a.settings.cluster, change(record), etag)[0]
            except (Stale, UnknownFact):
                found = records.read(a.world.store, a.settings.cluster)
                if found is not None and stage(found[0]) == stage(change(record)) != stage(record):
                    return found[0]  # another node made the same change
                if found is None or found[1] == etag or stage(found[0]) != stage(record):
                    raise
                record, etag = found


def adopt(a: ActionContext) -> None:
    """Write the record again if it is missing while the ensemble serves."""
    if a.view.group is None:
        raise Stale("waiting: the record is missing and is written again as soon as EC2 lists the instances and their addresses")
    reports = records.read_reports(a.world.store, a.settings.cluster)
    new = of_ensemble(a.view, reports.values(), a.world.tls.level())
    with step("adopt"):
        records.create(a.world.store, a.settings.cluster, new)


def stage(record: Record) -> Record:
    """The part of the record that must not change during an action.

    Everything but the claims, the revision, what an older zkboot drops, and `started`, which only the seed itself changes.
    """
    kept = record._replace(origin=None, replacement=None, restart=Restart(), losses=())
    return kept._replace(revision=0, nonce="", started=False, members={})


def write_report(a: ActionContext, holds: Holds) -> Report:
    with step(f"report {holds}"):
        return put_report(a.world, a.settings, a.seen, a.view, holds)


def put_report(
    world: World, settings: Settings, seen: Observation, view: ClusterView, holds: Holds, last: bool = False
) -> Report:
    """Write this node's report by compare-and-set. For `empty`, the promise is first written to the root disk."""
    if holds is Holds.STOPPED:
        world.disk.promise()
    return records.write_report(
        world.store, settings.cluster, report_of(seen, view, holds)._replace(tls=world.tls.level(), last=last)
    )


def report_membership(world: World, settings: Settings, seen: Observation, view: ClusterView) -> None:
    """Write a report while a quorum serves, if the members, the disk's generation, its archives or the TLS level have changed.

    After an upgrade too: an observer waits until every member's report is that of a zkboot that knows the observers' group.

    A node that is left without a quorum learns from the reports which servers were voters.
    """
    disk, report = seen.disk, view.own_report
    if isinstance(seen.reports, Unknown) or disk.state is not DiskState.DATA or disk.data is None or view.promised:
        return
    now = disk.identity, disk.data.for_report.committed, disk.archives, world.tls.level(), True
    told = report and report.data and (report.identity, report.data.committed, report.archives, report.tls, report.observers)
    if told != now or (report and report.tls_wish != seen.tls_wish):
        with step("report membership"):
            put_report(world, settings, seen, view, Holds.DATA)


def look_again(a: ActionContext) -> None:
    """Read the record again before a destructive step. Raises Stale if it is no longer at the stage that was observed."""
    found = records.read(a.world.store, a.settings.cluster)
    if found is None or stage(found[0]) != stage(a.record):
        raise Stale("the cluster's record has just changed; checking again")


def claim(a: ActionContext) -> tuple[Record, int]:
    """Claim a server id for this node: its former id, else the lowest free one. Returns the record and the id.

    If this node had promised to stay stopped, the record is written in any case, because a higher revision ends the promise.
    """
    record = a.record
    if not a.view.promised and (held := id_of(a.me.instance_id, record)) is not None:
        return record, held
    record = amend_record(a, lambda record: with_claim(a, record), "claim")
    held = id_of(a.me.instance_id, record)
    assert held is not None
    return record, held


def with_claim(a: ActionContext, record: Record) -> Record:
    """The record with this node's claim, and without claims of terminated instances whose ids are in no configuration.

    Without a quorum all claims stay, because they tell which voters are terminated.
    """
    taken, ends = ids_in_use(a), a.view.quorum is not None
    members = {i: c for i, c in record.members.items() if not ends or i in taken or not a.view.terminated(c.instance_id)}
    held, first = id_of(a.me.instance_id, record), a.settings.ensemble.id_offset + 1
    free = (i for i in range(first, 256) if i not in members and i not in taken)
    server_id = held if held is not None else next(free, None)
    if server_id is None:
        raise Stale(f"waiting: no server id from {first} to 255 is free; lower ensemble.id_offset")
    return record._replace(members={**members, server_id: own_claim(a, members, record.restart.current)})


def own_claim(a: ActionContext, beside: Mapping[int, Claim], restarting: str = "") -> Claim:
    """This node's claim. Its TLS level fits the other members, which must understand its server."""
    others = [Level(claim.tls) for claim in beside.values() if claim.instance_id != a.me.instance_id]
    level = for_new_member(of_newcomer(a.settings.zookeeper, beside.values(), restarting), others)
    return Claim(a.me.instance_id, a.me.address, a.me.zone, a.view.group.date if a.view.group else 0.0, level)


def ids_in_use(a: ActionContext) -> set[int]:
    """All server ids in the live configuration or in a reported one."""
    live = a.view.quorum.configuration.servers if a.view.quorum else ()
    return {server.id for server in live}.union(*(report.ids for report in a.view.reports.values()))


def report_joining(a: ActionContext) -> None:
    """Report `joining`. After a promise over data that is always written, so that a late last report is refused."""
    promised = a.seen.disk.promised and a.seen.disk.state is DiskState.DATA
    if promised or a.view.own_report is None or a.view.own_report.holds is not Holds.JOINING:
        write_report(a, Holds.JOINING)
