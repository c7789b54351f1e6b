"""The checks of every simulated cycle: observing writes nothing, and the cycle does and logs what `plan` predicted.

The evidence is the list of the node's calls to the simulated world (`Node.calls`), not zkboot's own account of them.
"""

from collections.abc import Iterator

from tests.lab.sim.node import Link, Node
from zkboot.loop.cycle import IDLE_ACTIONS, CycleResult, observe_and_decide
from zkboot.loop.fact_gathering import ObservedState
from zkboot.loop.node_state import NodeState
from zkboot.model import Action, Decision, DiskState
from zkboot.policy.cluster_view import ClusterView
from zkboot.settings.loading import Settings
from zkboot.world import World

READS = ("get ", "list ", "secret ", "describe", "taken", "process", "ask", "pulse", "view", "disk read", "read manifest")
RECORD = "put control/c/record.json"
JOINS, SEEDS = {Action.JOIN, Action.REJOIN}, {Action.CREATE, Action.BUILD_SEED}
STOPS = {Action.STOP, Action.STOP_STUCK, Action.ROLLING_RESTART}
# For each effect: the actions that always have it, and those that may have it.
EFFECTS: dict[str, tuple[set[Action], set[Action]]] = {
    "server start": ({Action.START, Action.RESTART, *JOINS}, SEEDS),
    "server stop": (
        {*STOPS, Action.RESTART, Action.LEAVE, Action.COMPLETE_TERMINATION_HOOK, Action.RESEED, Action.RESTORE, *JOINS},
        {Action.STOP_FOR_INTENT, Action.REPORT, *SEEDS},
    ),
    "rewind": (set(), {Action.BUILD_SEED}),
    "set unhealthy": ({Action.REPLACE}, set()),
    "mend": ({Action.REPAIR_LOG}, set()),
    "archive": ({Action.QUARANTINE}, {Action.BUILD_SEED, *JOINS}),
    "reconfigure request": ({Action.RECONFIGURE, Action.LEAVE}, set()),
    "prove request": ({Action.PROVE_QUORUM}, {Action.REJOIN}),
    RECORD: (
        {Action.ROLLING_RESTART, Action.REPLACE, Action.ADOPT, Action.SET_CREATED, Action.RESEED, Action.RESTORE, *SEEDS},
        {Action.WITHDRAW_PROMISE, *JOINS},
    ),
}


def looking(world: World, settings: Settings, notes: NodeState) -> tuple[ObservedState, Decision]:
    """Replace the part that a cycle shares with `plan`. Check that it writes nothing, and record its decision."""
    assert isinstance(world.clock, Link)
    node = world.clock.node
    try:
        found, decision = observe_and_decide(world, settings, notes)
    finally:
        written = [call for call in node.calls or () if not call.startswith(READS)]
        assert not written, f"looking wrote: {written}"
    node.planned = CycleResult(found.observation, decision, decision.reason)
    return found, decision


def differences(node: Node, made: CycleResult) -> Iterator[str]:
    """Yield the ways in which a cycle deviated from its plan. A cycle that fails may do less, but never more."""
    if node.planned is None or node.planned.observation is None:
        yield from ["it had no plan"] if made.observation else []
        return
    seen, plan, calls = node.planned.observation, node.planned.decision, set(node.calls or ())
    stopped = made.decision.action is Action.HALT and plan.action is Action.BUILD_SEED  # by the witness of another cluster
    whole = made.observation is not None and not made.nothing_done and not stopped
    expected = {effect: plan.action in always for effect, (always, maybe) in EFFECTS.items() if plan.action not in maybe}
    expected["before mark over"] = plan.marks_disk_replaced
    if plan.report is not None or plan.action in (Action.WAIT, Action.HALT):
        expected[f"put control/c/reports/{node.id}.json"] = plan.report is not None
    if plan.hook_to_extend or plan.action in IDLE_ACTIONS:
        expected["heartbeat"] = bool(plan.hook_to_extend)
    for effect, planned in expected.items():
        if (effect in calls) != planned and (whole or not planned):
            yield f"`{effect}` was {'left out' if planned else 'not planned'}"
    if whole and made.decision != plan:
        yield f"it decided {made.decision}"
    if whole and plan.action not in (Action.CREATE, Action.STOP_FOR_INTENT) and not made.message.startswith(plan.reason):
        yield f"it said: {made.message}"  # those two say how far they have come
    if "archive" in calls and "archive" not in plan.reason:
        view, state = ClusterView(seen), seen.disk.state
        if state is DiskState.DAMAGED or (
            state is DiskState.DATA and (view.accepted_epoch_is_ahead_of_leader or not view.disk_is_of_current_generation)
        ):
            yield "it archived data without a word"  # else the disk has changed since
