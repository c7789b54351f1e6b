"""The rules for what this node reports and when, and for which reports can be deleted."""

from zkboot.model import ClusterIdentity, Configuration, DiskState, Observation, Report, ReportedState, Unknown
from zkboot.policy.cluster_view import ClusterView


def reported_state_of_disk(observation: Observation) -> ReportedState:
    """Return the state that a report gives for this disk. A damaged disk is `unknown` until its data is in quarantine."""
    return {DiskState.DATA: ReportedState.DATA, DiskState.EMPTY: ReportedState.STOPPED}.get(
        observation.disk.state, ReportedState.UNKNOWN
    )


def build_own_report(observation: Observation, view: ClusterView, reported_state: ReportedState) -> Report:
    """Return this node's next report, with the ETag of its current report."""
    disk = observation.disk
    current_report = view.own_report
    data = disk.data if reported_state in (ReportedState.DATA, ReportedState.STOPPED) else None
    return Report(
        instance_id=observation.me.instance_id,
        address=observation.me.address,
        holds=reported_state,
        identity=disk.identity,
        server_id=view.own_server_id,
        revision=view.record.revision if view.record else 0,
        data=data.trimmed_for_report if data else None,
        archives=disk.archives,
        read=observation.date,
        ids=data.server_ids if data else (),
        observers=True,
        desired_tls_stage=observation.desired_tls_stage,
        closed_ports=current_report.closed_ports if current_report else None,
        etag=current_report.etag if current_report else "",
    )


def observation_with_report(observation: Observation, report: Report) -> Observation:
    """Return the observation as it is after this node has written that report."""
    assert not isinstance(observation.reports, Unknown)
    disk = observation.disk._replace(promised=observation.disk.promised or report.holds is ReportedState.STOPPED)
    return observation._replace(reports={**observation.reports, report.instance_id: report}, disk=disk)


def due_report_state(view: ClusterView) -> ReportedState | None:
    """Return the state to report while there is no quorum, or None if no report is due.

    Only a row of the decision table ends an `empty` or a `joining` report.
    """
    observation = view.observation
    if observation.quorum is not None or isinstance(observation.reports, Unknown) or isinstance(observation.record, Unknown):
        return None
    if observation.terminating is True and view.has_never_joined:
        return None  # no node needs this report, and a bucket that refuses it would hold the termination up
    return next_report_state(observation, view, observation.seconds_since_report >= report_interval_seconds(view))


def report_interval_seconds(view: ClusterView) -> float:
    """Return how often this node writes its report.

    The interval is shorter while the majority is lost, because the other nodes wait for a newer report. A report that is older
    than that finding does not count, so a new report is due at once.
    """
    limits = view.observation.limits
    own_instance_id = view.observation.me.instance_id
    if view.majority_lost_age is None:
        return limits.report
    return min(limits.report, limits.staleness / 4) if view.instance_has_valid_report(own_instance_id) else 0.0


def next_report_state(observation: Observation, view: ClusterView, interval_elapsed: bool) -> ReportedState | None:
    """Return the state to report now, or None if the current report stays."""
    report = view.own_report
    actual_state = reported_state_of_disk(observation)
    if observation.server.running and observation.disk.state is not DiskState.DATA:
        # The report may have been lost together with the bucket, while this node joined.
        report_was_lost = report is None and observation.record is None and observation.disk.identity is not None
        return ReportedState.JOINING if report_was_lost else None  # the disk is reported when its server has stopped
    if view.record is not None and view.record.intent is not None:
        return None
    if report is None and observation.disk.promised:
        return ReportedState.STOPPED  # the promise to stay stopped holds, even if the report or the data is gone
    if report is None or report.holds is ReportedState.UNKNOWN:
        return actual_state if report is None or actual_state is not ReportedState.UNKNOWN or interval_elapsed else None
    if report.holds is ReportedState.DATA:
        return actual_state if interval_elapsed or actual_state is not ReportedState.DATA else None
    if (
        report.holds is ReportedState.STOPPED
        and actual_state is ReportedState.DATA
        and observation.record is None
        and report.revision == 0
    ):
        return actual_state  # a server was set up here without zkboot since then; no new cluster may start over its data
    if report.holds is ReportedState.STOPPED and observation.disk.state is DiskState.DAMAGED:
        return ReportedState.STOPPED if report.data is not None else None  # the reported data is lost
    if report.holds is ReportedState.STOPPED and observation.disk.state is DiskState.EMPTY:
        # The data was quarantined or lost since that report. If zkboot was interrupted then, no report names the folder yet.
        reported_names = {quarantined.name for quarantined in report.archives}
        return (
            ReportedState.STOPPED
            if report.data is not None or {quarantined.name for quarantined in observation.disk.archives} - reported_names
            else None
        )
    return None


def report_is_obsolete(report: Report, view: ClusterView) -> bool:
    """Whether no later decision can need this report.

    A report is needed if only it tells which instance a member ran on. It is also needed if it has a newer configuration than
    this node's own disk, because a node without a quorum learns the voters from the reports.
    """
    observation = view.observation
    if (
        observation.disk.data is None
        or observation.disk.data.committed is None
        or view.promised_to_stay_stopped
        or not view.disk_is_of_current_generation
    ):
        return False
    assert view.quorum is not None
    view_with_report = ClusterView(observation._replace(reports={**view.reports, report.instance_id: report}))
    if any(view_with_report.instance_id_of(server) == report.instance_id for server in view.quorum.configuration.servers):
        return False
    reported_configuration = report.data.committed if report.data else None
    return reported_configuration is None or configuration_sort_key(
        report.identity, reported_configuration
    ) <= configuration_sort_key(observation.disk.identity, observation.disk.data.committed)


def configuration_sort_key(identity: ClusterIdentity | None, configuration: Configuration) -> tuple[int, int]:
    """Return the key that orders configurations by age: the generation, then the version."""
    return identity.generation if identity else 0, configuration.version
