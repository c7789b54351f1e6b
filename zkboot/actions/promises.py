"""These actions correct reports that are no longer true, and stop the server for an operator's intent.

A node that reports `empty` promises that its server stays stopped, so other nodes decide without its data. Before the server may
start again, the node withdraws this promise in its report and in the cluster record.
"""

from zkboot.actions.context import ActionContext
from zkboot.actions.local_server import clear_promise_on_disk, stop_server
from zkboot.actions.state_writes import report_joining, update_record_with_retry, write_own_report_as_step
from zkboot.errors import StaleState
from zkboot.model import DiskState, ReportedState
from zkboot.policy.reports import reported_state_of_disk


def report_disk_state(context: ActionContext) -> None:
    """Report the state of the disk. A server without loadable data is stopped first."""
    if context.observation.disk.state is not DiskState.DATA:
        stop_server_and_recheck_disk(context)
    write_own_report_as_step(context, reported_state_of_disk(context.observation))


def stop_server_and_recheck_disk(context: ActionContext) -> None:
    """Stop the server. Raises StaleState if the disk has changed by then: a running server may still sync from a leader."""
    stop_server(context)
    state = context.observation.disk.state
    if state is not DiskState.DATA and context.world.disk.inspect().state is not state:
        raise StaleState(f"the disk is no longer {state}: checking again before it is reported")


def withdraw_promise(context: ActionContext) -> None:
    """End the promise of an `empty` report: report `joining`, raise the record's revision, then report the data."""
    report_joining(context)
    update_record_with_retry(context, lambda record: record, "raise")
    if context.view.disk_is_of_current_generation:
        clear_promise_on_disk(context)


def stop_server_for_intent(context: ActionContext) -> str | None:
    """Follow an operator's intent: stop the server, promise that it stays stopped, and write the report.

    The node where the command was typed stops last, because its server notifies the other members. For a reseed, that node
    reports its data.

    The data stays on the disk until the new generation's seed leads, so a canceled command loses nothing. The promise prevents a
    start meanwhile, even if AWS cannot be reached.
    """
    intent = context.record.intent
    assert intent is not None
    typed_here = intent.instance_id == context.this_instance.instance_id
    reports_data = typed_here and intent.command == "reseed"
    if typed_here and (serving := other_serving_ids(context)):
        # The other members may acknowledge writes until they stop, and a reseed must contain those writes.
        return (
            f"waiting: operator command `{intent.command}` was typed here, so this server stops last; "
            f"{', '.join(map(str, serving))} still serve. `zkboot {intent.command} --abort` on any node cancels it"
        )
    stop_server_and_recheck_disk(context)
    holds = reported_state_of_disk(context.observation) if reports_data else ReportedState.STOPPED
    if not is_report_current(context, holds):
        write_own_report_as_step(context, holds)
    return None


def is_report_current(context: ActionContext, holds: ReportedState) -> bool:
    """Whether this node's report was written for the current intent, and is still right about whether the disk has data."""
    report = context.view.own_report
    if report is None or (report.holds, report.revision) != (holds, context.record.revision):
        return False
    return holds is not ReportedState.STOPPED or (report.data is None) == (context.observation.disk.data is None)


def other_serving_ids(context: ActionContext) -> list[int]:
    own_server = context.view.own_server_entry
    return sorted(context.view.quorum.serving - ({own_server.id} if own_server else set())) if context.view.quorum else []
