"""These actions correct reports that are no longer true, and stop the server for an operator's intent.

A node that reports `empty` promises that its server stays stopped, so other nodes decide without its data. Before the server may
start again, the node withdraws this promise in its report and in the cluster record.
"""

from zkboot.actions.context import ActionContext
from zkboot.actions.server import release, stop
from zkboot.actions.writing import amend_record, report_joining, write_report
from zkboot.errors import Stale
from zkboot.model import DiskState, ReportedState
from zkboot.policy.reports import reported_state_of_disk


def report_disk(a: ActionContext) -> None:
    """Report the state of the disk. A server without loadable data is stopped first."""
    if a.seen.disk.state is not DiskState.DATA:
        stop_as_seen(a)
    write_report(a, reported_state_of_disk(a.seen))


def stop_as_seen(a: ActionContext) -> None:
    """Stop the server. Raises StaleState if the disk has changed by then: a running server may still sync from a leader."""
    stop(a)
    state = a.seen.disk.state
    if state is not DiskState.DATA and a.world.disk.read().state is not state:
        raise Stale(f"the disk is no longer {state}: checking again before it is reported")


def withdraw(a: ActionContext) -> None:
    """End the promise of an `empty` report: report `joining`, raise the record's revision, then report the data."""
    report_joining(a)
    amend_record(a, lambda record: record, "raise")
    if a.view.disk_is_of_current_generation:
        release(a)


def obey(a: ActionContext) -> str | None:
    """Follow an operator's intent: stop the server, promise that it stays stopped, and write the report.

    The node where the command was typed stops last, because its server notifies the other members. For a reseed, that node
    reports its data.

    The data stays on the disk until the new generation's seed leads, so a canceled command loses nothing. The promise prevents a
    start meanwhile, even if AWS cannot be reached.
    """
    intent = a.record.intent
    assert intent is not None
    typed_here = intent.instance_id == a.me.instance_id
    keeps = typed_here and intent.command == "reseed"
    if typed_here and (serving := others_serving(a)):
        # The other members may acknowledge writes until they stop, and a reseed must contain those writes.
        return (
            f"waiting: operator command `{intent.command}` was typed here, so this server stops last; "
            f"{', '.join(map(str, serving))} still serve. `zkboot {intent.command} --abort` on any node cancels it"
        )
    stop_as_seen(a)
    holds = reported_state_of_disk(a.seen) if keeps else ReportedState.STOPPED
    if not is_reported(a, holds):
        write_report(a, holds)
    return None


def is_reported(a: ActionContext, holds: ReportedState) -> bool:
    """Whether this node's report was written for the current intent, and is still right about whether the disk has data."""
    report = a.view.own_report
    if report is None or (report.holds, report.revision) != (holds, a.record.revision):
        return False
    return holds is not ReportedState.STOPPED or (report.data is None) == (a.seen.disk.data is None)


def others_serving(a: ActionContext) -> list[int]:
    own = a.view.own_server_entry
    return sorted(a.view.quorum.serving - ({own.id} if own else set())) if a.view.quorum else []
