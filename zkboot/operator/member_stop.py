"""The wait until every living member has read an operator's intent, stopped its server and reported its data."""

from collections.abc import Mapping
from functools import partial

from zkboot.errors import Halted, UnknownFact
from zkboot.loop.backoff import BUCKET_POLL_INTERVAL_SECONDS, poll_until_changed
from zkboot.loop.cycle import CycleLogger, CycleResult, run_cycle
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import ClusterRecord, Observation, Report, ReportedState, Unknown
from zkboot.operator.member_wakeup import wake_members
from zkboot.operator.preconditions import Refused
from zkboot.policy.cluster_view import ClusterView
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.world import World

WITHDRAWN = "the command was canceled or replaced by another; nothing more is done here"


def follow(world: World, settings: Settings, say: CycleLogger, record: ClusterRecord, seen: Observation | None) -> CycleResult:
    """Run cycles until every living member has stopped and reported, and return the last cycle.

    `observation` is from before the first cycle.
    """
    end = world.clock.monotonic() + settings.timing.bootstrap_timeout
    wake_at = 0.0
    while True:
        if world.clock.monotonic() >= wake_at and wake_members(world, settings, seen):
            wake_at = world.clock.monotonic() + settings.timing.recover_interval
        before = read_or_unknown(lambda: records.list_report_etags(world.store, settings.cluster))
        latest = run_cycle(world, settings)
        seen = latest.observation
        missing = missing_members(latest, record)
        say(latest._replace(message=following(missing)))
        if missing == []:
            return latest
        if world.clock.monotonic() >= end:
            if isinstance(missing, Unknown):
                raise UnknownFact(f"it is unknown which members have stopped and reported: {missing.why}")
            assert record.intent is not None
            raise Halted(
                f"{', '.join(missing)} did not stop and report. Terminate them and run the command again, "
                f"or cancel it with `zkboot {record.intent.command} --abort` on any node"
            )
        poll_until_changed(
            world, partial(have_changed, world, settings, before), settings.timing.turn_pause, BUCKET_POLL_INTERVAL_SECONDS
        )


def have_changed(world: World, settings: Settings, before: Mapping[str, str] | Unknown) -> bool:
    """Whether any report, this node's own included, was written since `previous_etags` were listed."""
    now = read_or_unknown(lambda: records.list_report_etags(world.store, settings.cluster))
    return not isinstance(now, Unknown) and now != before


def following(missing: list[str] | Unknown) -> str:
    if isinstance(missing, Unknown):
        return f"waiting: it is unknown which members have stopped and reported ({missing.why})"
    if missing:
        return f"waiting for {', '.join(missing)} to stop and report"
    return "every living member has stopped and reported"


def missing_members(latest: CycleResult, record: ClusterRecord) -> list[str] | Unknown:
    """Return the living members that have not stopped and reported yet. While a quorum serves, return the members that serve."""
    seen = latest.observation
    if seen is None:
        return Unknown(latest.message)
    unknown = [fact for fact in (seen.record, seen.quorum, seen.reports, seen.group) if isinstance(fact, Unknown)]
    if unknown:
        return unknown[0]
    if not isinstance(seen.record, ClusterRecord):
        return Unknown(f"cluster {seen.cluster} has no record")
    if seen.record.intent != record.intent:
        raise Refused(WITHDRAWN)
    view = ClusterView(seen)
    if view.quorum is not None:
        return [view.instance_id_of(s) or s.address for s in view.quorum.configuration.servers if s.id in view.quorum.serving]
    return [i for i in view.surviving_instances if not has_stopped(view.reports.get(i), seen.record)]


def has_stopped(report: Report | None, record: ClusterRecord) -> bool:
    """Whether the report shows that its member has stopped because of the record's intent."""
    assert record.intent is not None
    if report is None or report.revision < record.revision:
        return False
    return report.holds is ReportedState.STOPPED or (
        report.instance_id == record.intent.instance_id and report.holds is ReportedState.DATA
    )
