"""This package carries out one decision in named steps. It contains no policy.

Every action is idempotent: if it is interrupted at any point, the next cycle finishes or repeats it. Every handler takes an
`ActionContext` and returns the message to log, or None for the decision's own reason. `StaleState` means that the state has
changed and nothing was done. `UnknownFact` means that it is unknown whether the last step happened. Both errors end the cycle,
and the next cycle observes again. `ACTION_HANDLERS` maps each action to its handler.
"""

from collections.abc import Callable

from zkboot.actions.context import ActionContext
from zkboot.actions.local_server import (
    quarantine_damaged_data,
    repair_torn_logs,
    restart_server,
    rewrite_files,
    start_server_with_own_data,
    stop_server,
)
from zkboot.actions.membership_changes import (
    abandon_launch_hook,
    complete_launch_hook,
    complete_termination_hook,
    confirm_quorum_and_rejoin,
    join_ensemble,
    leave_ensemble,
    reconfigure_and_report,
    request_instance_replacement,
)
from zkboot.actions.promises import report_disk_state, stop_server_for_intent, withdraw_promise
from zkboot.actions.rolling_restart import stop_for_rolling_restart
from zkboot.actions.seeding import (
    begin_reseed,
    begin_restore,
    build_and_start_seed,
    create_cluster,
    mark_generation_created,
    prove_quorum,
)
from zkboot.actions.state_writes import recreate_lost_record
from zkboot.model import Action


def execute_action(context: ActionContext) -> str:
    """Carry out `context.decision`, and return the message that says what was done. Raises StaleState, UnknownFact."""
    handler = ACTION_HANDLERS.get(context.decision.action)
    message = handler(context) if handler else None
    return message or context.decision.reason


ACTION_HANDLERS: dict[Action, Callable[[ActionContext], str | None]] = {
    Action.STOP_FOR_INTENT: stop_server_for_intent,
    Action.LEAVE: leave_ensemble,
    Action.COMPLETE_TERMINATION_HOOK: complete_termination_hook,
    Action.ADOPT: recreate_lost_record,
    Action.START: start_server_with_own_data,
    Action.REJOIN: confirm_quorum_and_rejoin,
    Action.RESTART: restart_server,
    Action.PROVE_QUORUM: prove_quorum,
    Action.SET_CREATED: mark_generation_created,
    Action.COMPLETE_LAUNCH_HOOK: complete_launch_hook,
    Action.ABANDON_LAUNCH: abandon_launch_hook,
    Action.RECONFIGURE: reconfigure_and_report,
    Action.JOIN: join_ensemble,
    Action.REPORT: report_disk_state,
    Action.WITHDRAW_PROMISE: withdraw_promise,
    Action.CREATE: create_cluster,
    Action.BUILD_SEED: build_and_start_seed,
    Action.STOP: stop_server,
    Action.RESEED: begin_reseed,
    Action.RESTORE: begin_restore,
    Action.REPLACE: request_instance_replacement,
    Action.STOP_STUCK: stop_server,
    Action.ROLLING_RESTART: stop_for_rolling_restart,
    Action.REPAIR_LOG: repair_torn_logs,
    Action.REWRITE_FILES: rewrite_files,
    Action.QUARANTINE: quarantine_damaged_data,
}
