"""This package carries out one decision in named steps. It contains no policy.

Every action is idempotent: if it is interrupted at any point, the next cycle finishes or repeats it. Every handler takes an
`ActionContext` and returns the message to log, or None for the decision's own reason. `StaleState` means that the state has
changed and nothing was done. `UnknownFact` means that it is unknown whether the last step happened. Both errors end the cycle,
and the next cycle observes again. `ACTION_HANDLERS` maps each action to its handler.
"""

from collections.abc import Callable

from zkboot.actions.context import ActionContext
from zkboot.actions.members import abandon, ask_for_replacement, join, leave, let_go, let_in, reconfigure, rejoin
from zkboot.actions.promises import obey, report_disk, withdraw
from zkboot.actions.rolling import roll
from zkboot.actions.seeding import create, prove, reseed, restore, seed, set_created
from zkboot.actions.server import archive_damaged, mend, restart, start_own, stop
from zkboot.actions.writing import adopt
from zkboot.model import Action


def act(a: ActionContext) -> str:
    """Carry out `context.decision`, and return the message that says what was done. Raises StaleState, UnknownFact."""
    effect = EFFECTS.get(a.decision.action)
    said = effect(a) if effect else None
    return said or a.decision.reason


EFFECTS: dict[Action, Callable[[ActionContext], str | None]] = {
    Action.STOP_FOR_INTENT: obey,
    Action.LEAVE: leave,
    Action.COMPLETE_TERMINATION_HOOK: let_go,
    Action.ADOPT: adopt,
    Action.START: start_own,
    Action.REJOIN: rejoin,
    Action.RESTART: restart,
    Action.PROVE_QUORUM: prove,
    Action.SET_CREATED: set_created,
    Action.COMPLETE_LAUNCH_HOOK: let_in,
    Action.ABANDON_LAUNCH: abandon,
    Action.RECONFIGURE: reconfigure,
    Action.JOIN: join,
    Action.REPORT: report_disk,
    Action.WITHDRAW_PROMISE: withdraw,
    Action.CREATE: create,
    Action.BUILD_SEED: seed,
    Action.STOP: stop,
    Action.RESEED: reseed,
    Action.RESTORE: restore,
    Action.REPLACE: ask_for_replacement,
    Action.STOP_STUCK: stop,
    Action.ROLLING_RESTART: roll,
    Action.REPAIR_LOG: mend,
    Action.QUARANTINE: archive_damaged,
}
