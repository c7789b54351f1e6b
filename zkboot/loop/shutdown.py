"""`zkboot shutdown` writes a voter's shutdown report and uploads its log tail, before EC2 stops or terminates the instance.

`zkboot.policy.data_loss` says what the report and the log tail prove. Time is short, so this reads fewer facts than a cycle does.
"""

from zkboot.actions.state_writes import write_own_report
from zkboot.errors import AccessDenied, StaleState, UnknownFact
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import Disk, DiskState, Observation, ReportedState, ServerProcess, Unknown
from zkboot.policy import data_loss
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.trust import mark_damaged_if_foreign_disk
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World

EC2_STATE_LAG_SECONDS = 20.0  # EC2 may still say `running` for this long; timing.consistency caps the wait
RETRY_TIMEOUT_SECONDS = 40.0  # zkboot-shutdown.service allows 60 seconds


def shut_down_node(world: World, settings: Settings) -> str:
    """Write the shutdown report, upload the log tail, and return the log message.

    No cycle follows, so a failure is retried here. Raises UnknownFact, StaleState.
    """
    deadline = world.clock.monotonic() + RETRY_TIMEOUT_SECONDS
    ec2_lag_deadline = world.clock.monotonic() + min(EC2_STATE_LAG_SECONDS, settings.timing.consistency)
    while True:
        try:
            return write_shutdown_report_and_log_tail(world, settings, ec2_lag_deadline)
        except (UnknownFact, StaleState) as error:
            if isinstance(error, AccessDenied) or world.clock.monotonic() >= deadline:
                raise
        world.clock.sleep(1.0)


def write_shutdown_report_and_log_tail(world: World, settings: Settings, ec2_lag_deadline: float = 0.0) -> str:
    """Make one attempt to write the shutdown report and upload the log tail, and return the log message.

    Until `ec2_lag_deadline` (in seconds since boot), this waits for AWS to confirm that the instance stops or terminates.
    """
    view = observe_for_shutdown(world, settings)
    while not data_loss.instance_is_shutting_down(view) and world.clock.monotonic() < ec2_lag_deadline:
        world.clock.sleep(1.0)
        view = observe_for_shutdown(world, settings)
    if data_loss.instance_is_shutting_down(view):
        with step("stop"):
            world.server.stop()
        disk = mark_damaged_if_foreign_disk(world.disk.inspect(), view.record, view.observation.me.instance_id)
        view = ClusterView(view.observation._replace(disk=disk))
    end_zxid = data_loss.zxid_that_unstarted_seed_must_upload(view)
    if end_zxid is not None:
        assert view.observation.disk.identity is not None
        with step("send rest"):
            world.backups.upload_log_tail(view.observation.disk.identity, view.observation.disk.server_id or 0, end_zxid)
        return f"this seed has not started: its log is sent up to transaction {end_zxid:#x}, for the next one"
    if why := data_loss.why_no_shutdown_report(view):
        return f"no last report is written: {why}"
    with step("report last"):  # the report comes first, because it helps even if no time is left for the log tail
        report = write_own_report(world, settings, view.observation, view, ReportedState.STOPPED, is_shutdown_report=True)
    assert report.identity is not None and report.server_id is not None and report.data is not None
    with step("send rest"):
        world.backups.upload_log_tail(report.identity, report.server_id, report.data.zxid)
    if data_loss.is_terminating_without_replacement(view):
        world.backups.publish_shutdown_report(report)
    return f"server {report.server_id} has stopped at transaction {report.data.zxid:#x}, and its last report is written"


def observe_for_shutdown(world: World, settings: Settings) -> ClusterView:
    """Read the record, the group and this node's report. The disk is read later, when the server has stopped."""
    me = world.metadata.get_instance_identity()
    record, _, date = records.read_record_with_date(world.store, settings.cluster) or (None, "", 0.0)
    own_report = records.read_report(world.store, settings.cluster, me.instance_id)
    group = world.group.describe_group(frozenset({me.instance_id}))
    observation = Observation(
        me=me,
        limits=settings.build_policy_limits(),
        cluster=settings.cluster,
        terminating=read_or_unknown(world.metadata.is_terminating),
        record=record,
        reports={me.instance_id: own_report} if own_report else {},
        group=group,
        witnesses=(),
        backup=None,
        disk=Disk(DiskState.UNKNOWN),
        server=ServerProcess(),
        quorum=Unknown("not asked"),
        date=date,
    )
    return ClusterView(observation)
