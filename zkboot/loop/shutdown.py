"""`zkboot shutdown`: a voter's last report and the rest of its log, before EC2 stops or terminates its instance.

`zkboot.policy.losses` says what they prove. Time is short, so this looks at less than a turn does.
"""

from zkboot.actions.writing import put_report
from zkboot.errors import Denied, Stale, UnknownFact
from zkboot.loop.observe import learn
from zkboot.model import Disk, DiskState, Holds, Observation, Process, Unknown
from zkboot.policy import losses
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.trust import damaged_if_foreign
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World

LAG = 20.0  # seconds for which EC2 may still say `running`, but no longer than timing.consistency
PATIENCE = 40.0  # seconds in which a failure is tried again; zkboot-shutdown.service has 60


def shut_down(world: World, settings: Settings) -> str:
    """Returns the log message. No turn follows, so a failure is tried again here. Raises UnknownFact, Stale."""
    deadline, caught_up = (world.clock.monotonic() + seconds for seconds in (PATIENCE, min(LAG, settings.timing.consistency)))
    while True:
        try:
            return report_and_send(world, settings, caught_up)
        except (UnknownFact, Stale) as error:
            if isinstance(error, Denied) or world.clock.monotonic() >= deadline:
                raise
        world.clock.sleep(1.0)


def report_and_send(world: World, settings: Settings, caught_up: float = 0.0) -> str:
    """Until `caught_up`, in seconds since boot, it waits for AWS to say that this instance goes."""
    while not losses.is_going(view := look(world, settings)) and world.clock.monotonic() < caught_up:
        world.clock.sleep(1.0)
    if losses.is_going(view):
        with step("stop"):
            world.server.stop()
        disk = damaged_if_foreign(world.disk.read(), view.record, view.seen.me.instance_id)
        view = ClusterView(view.seen._replace(disk=disk))
    if (end := losses.owed(view)) is not None:
        assert view.seen.disk.identity is not None
        with step("send rest"):
            world.backups.send_rest(view.seen.disk.identity, view.seen.disk.server_id or 0, end)
        return f"this seed has not started: its log is sent up to transaction {end:#x}, for the next one"
    if why := losses.why_no_last_report(view):
        return f"no last report is written: {why}"
    with step("report last"):  # first, because it helps even if no time is left for the log
        report = put_report(world, settings, view.seen, view, Holds.STOPPED, last=True)
    assert report.identity is not None and report.server_id is not None and report.data is not None
    with step("send rest"):
        world.backups.send_rest(report.identity, report.server_id, report.data.zxid)
    if losses.ends_for_good(view):
        world.backups.hand_over(report)
    return f"server {report.server_id} has stopped at transaction {report.data.zxid:#x}, and its last report is written"


def look(world: World, settings: Settings) -> ClusterView:
    """The record, the group and this node's report. The disk is read when the server has stopped."""
    me, unasked = world.metadata.me(), Unknown("not asked")
    record, _, date = records.read_dated(world.store, settings.cluster) or (None, "", 0.0)
    own = records.read_report(world.store, settings.cluster, me.instance_id)
    reports, group = {me.instance_id: own} if own else {}, world.group.describe(frozenset({me.instance_id}))
    disk, limits, going = Disk(DiskState.UNKNOWN), settings.limits(), learn(world.metadata.terminating)
    return ClusterView(
        Observation(me, limits, settings.cluster, going, record, reports, group, (), None, disk, Process(), unasked, date=date)
    )
