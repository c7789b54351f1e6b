"""The wait until every living member has read an operator's intent, stopped its server and reported its data."""

from collections.abc import Mapping
from functools import partial

from zkboot.errors import Halted, UnknownFact
from zkboot.loop.backoff import BUCKET_POLL_INTERVAL_SECONDS, poll_until_changed
from zkboot.loop.cycle import CycleLogger, CycleResult, run_cycle
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import ClusterRecord, Observation, Report, ReportedState, Unknown
from zkboot.operator.member_wakeup import wake_members
from zkboot.operator.preconditions import CommandRefused
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import ADVICE_ON_MISSING_REPORT
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.world import World

INTENT_WITHDRAWN_MESSAGE = "the command was canceled or replaced by another; nothing more is done here"


def wait_for_members_to_stop(
    world: World, settings: Settings, log: CycleLogger, record: ClusterRecord, observation: Observation | None
) -> CycleResult:
    """Run cycles until every living member has stopped and reported, and return the last cycle.

    `observation` is from before the first cycle.
    """
    deadline = world.clock.monotonic() + settings.timing.bootstrap_timeout
    wake_at = 0.0
    while True:
        if world.clock.monotonic() >= wake_at and wake_members(world, settings, observation):
            wake_at = world.clock.monotonic() + settings.timing.recover_interval
        previous_etags = read_or_unknown(lambda: records.list_report_etags(world.store, settings.cluster))
        last_cycle = run_cycle(world, settings)
        observation = last_cycle.observation
        missing = find_members_not_yet_stopped(last_cycle, record)
        log(last_cycle._replace(message=describe_stop_progress(missing)))
        if missing == []:
            return last_cycle
        if world.clock.monotonic() >= deadline:
            if isinstance(missing, Unknown):
                raise UnknownFact(f"it is unknown which members have stopped and reported: {missing.why}")
            assert record.intent is not None
            raise Halted(
                f"{', '.join(missing)} did not stop and report: {ADVICE_ON_MISSING_REPORT}, or "
                f"cancel the command with `zkboot {record.intent.command} --abort` on any node"
            )
        poll_until_changed(
            world,
            partial(have_reports_changed, world, settings, previous_etags),
            settings.timing.turn_pause,
            BUCKET_POLL_INTERVAL_SECONDS,
        )


def have_reports_changed(world: World, settings: Settings, previous_etags: Mapping[str, str] | Unknown) -> bool:
    """Whether any report, this node's own included, was written since `previous_etags` were listed."""
    current_etags = read_or_unknown(lambda: records.list_report_etags(world.store, settings.cluster))
    return not isinstance(current_etags, Unknown) and current_etags != previous_etags


def describe_stop_progress(missing: list[str] | Unknown) -> str:
    if isinstance(missing, Unknown):
        return f"waiting: it is unknown which members have stopped and reported ({missing.why})"
    if missing:
        return f"waiting for {', '.join(missing)} to stop and report"
    return "every living member has stopped and reported"


def find_members_not_yet_stopped(last_cycle: CycleResult, record: ClusterRecord) -> list[str] | Unknown:
    """Return the living members that have not stopped and reported yet.

    While there is a quorum, return the members that serve, and always the leader: a leader whose health probe has timed out does
    not count as serving, but its ensemble can still acknowledge writes.
    """
    observation = last_cycle.observation
    if observation is None:
        return Unknown(last_cycle.message)
    unknown = [
        fact
        for fact in (observation.record, observation.quorum, observation.reports, observation.group)
        if isinstance(fact, Unknown)
    ]
    if unknown:
        return unknown[0]
    if not isinstance(observation.record, ClusterRecord):
        return Unknown(f"cluster {observation.cluster} has no record")
    if observation.record.intent != record.intent:
        raise CommandRefused(INTENT_WITHDRAWN_MESSAGE)
    view = ClusterView(observation)
    if view.quorum is not None:
        return [
            view.instance_id_of(server) or server.address
            for server in view.quorum.configuration.servers
            if server.id in view.quorum.serving or server.id == view.quorum.leader
        ]
    return [
        instance_id
        for instance_id in view.surviving_instances
        if not has_stopped_for_intent(view.reports.get(instance_id), observation.record)
    ]


def has_stopped_for_intent(report: Report | None, record: ClusterRecord) -> bool:
    """Whether the report shows that its member has stopped because of the record's intent."""
    assert record.intent is not None
    if report is None or report.revision < record.revision:
        return False
    return report.holds is ReportedState.STOPPED or (
        report.instance_id == record.intent.instance_id and report.holds is ReportedState.DATA
    )
