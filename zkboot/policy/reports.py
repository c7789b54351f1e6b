"""The rules for what this node reports and when, and for which reports can be deleted."""

from zkboot.model import Configuration, DiskState, Holds, Identity, Observation, Report, Unknown
from zkboot.policy.cluster_view import ClusterView


def what_to_report(seen: Observation) -> Holds:
    """Return the state that a report gives for this disk. A damaged disk is `unknown` until its data is in quarantine."""
    return {DiskState.DATA: Holds.DATA, DiskState.EMPTY: Holds.STOPPED}.get(seen.disk.state, Holds.UNKNOWN)


def report_of(seen: Observation, view: ClusterView, holds: Holds) -> Report:
    """Return this node's next report, with the ETag of its current report."""
    disk = seen.disk
    old = view.own_report
    data = disk.data if holds in (Holds.DATA, Holds.STOPPED) else None
    return Report(
        instance_id=seen.me.instance_id,
        address=seen.me.address,
        holds=holds,
        identity=disk.identity,
        server_id=view.own_id,
        revision=view.record.revision if view.record else 0,
        data=data.for_report if data else None,
        archives=disk.archives,
        read=seen.date,
        ids=data.ids if data else (),
        observers=True,
        tls_wish=seen.tls_wish,
        etag=old.etag if old else "",
    )


def with_report(seen: Observation, report: Report) -> Observation:
    """Return the observation as it is after this node has written that report."""
    assert not isinstance(seen.reports, Unknown)
    disk = seen.disk._replace(promised=seen.disk.promised or report.holds is Holds.STOPPED)
    return seen._replace(reports={**seen.reports, report.instance_id: report}, disk=disk)


def due_report(view: ClusterView) -> Holds | None:
    """Return the state to report while there is no quorum, or None if no report is due.

    Only a row of the decision table ends an `empty` or a `joining` report.
    """
    seen = view.seen
    if seen.quorum is not None or isinstance(seen.reports, Unknown) or isinstance(seen.record, Unknown):
        return None
    return refreshed(seen, view, seen.since_report >= report_interval(view))


def report_interval(view: ClusterView) -> float:
    """Return how often this node writes its report.

    The interval is shorter while the majority is lost, because the other nodes wait for a newer report. A report that is older
    than that finding does not count, so a new report is due at once.
    """
    limits = view.seen.limits
    me = view.seen.me.instance_id
    if view.found_too_few is None:
        return limits.report
    return min(limits.report, limits.staleness / 4) if view.valid(me) else 0.0


def refreshed(seen: Observation, view: ClusterView, due: bool) -> Holds | None:
    """Return the state to report now, or None if the current report stays."""
    report = view.own_report
    truth = what_to_report(seen)
    if seen.server.running and seen.disk.state is not DiskState.DATA:
        # The report may have been lost together with the bucket, while this node joined.
        lost = report is None and seen.record is None and seen.disk.identity is not None
        return Holds.JOINING if lost else None  # the disk is reported when its server has stopped
    if view.record is not None and view.record.intent is not None:
        return None
    if report is None and seen.disk.promised:
        return Holds.STOPPED  # the promise to stay stopped holds, even if the report or the data is gone
    if report is None or report.holds is Holds.UNKNOWN:
        return truth if report is None or truth is not Holds.UNKNOWN or due else None
    if report.holds is Holds.DATA:
        return truth if due or truth is not Holds.DATA else None
    if report.holds is Holds.STOPPED and truth is Holds.DATA and seen.record is None and report.revision == 0:
        return truth  # a server was set up here without zkboot since then; no new cluster may start over its data
    if report.holds is Holds.STOPPED and seen.disk.state is DiskState.DAMAGED:
        return Holds.STOPPED if report.data is not None else None  # the reported data is lost
    if report.holds is Holds.STOPPED and seen.disk.state is DiskState.EMPTY:
        # The data was quarantined or lost since that report. If zkboot was interrupted then, no report names the folder yet.
        told = {archive.name for archive in report.archives}
        return Holds.STOPPED if report.data is not None or {archive.name for archive in seen.disk.archives} - told else None
    return None


def is_of_no_use(report: Report, view: ClusterView) -> bool:
    """Whether no later decision can need this report.

    A report is needed if only it tells which instance a member ran on. It is also needed if it has a newer configuration than
    this node's own disk, because a node without a quorum learns the voters from the reports.
    """
    seen = view.seen
    if seen.disk.data is None or seen.disk.data.committed is None or view.promised or not view.of_generation:
        return False
    assert view.quorum is not None
    knowing = ClusterView(seen._replace(reports={**view.reports, report.instance_id: report}))
    if any(knowing.instance_of(server) == report.instance_id for server in view.quorum.configuration.servers):
        return False
    told = report.data.committed if report.data else None
    return told is None or told_at(report.identity, told) <= told_at(seen.disk.identity, seen.disk.data.committed)


def told_at(identity: Identity | None, configuration: Configuration) -> tuple[int, int]:
    """Return the key that orders configurations by age: the generation, then the version."""
    return identity.generation if identity else 0, configuration.version
