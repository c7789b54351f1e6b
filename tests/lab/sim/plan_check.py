"""The checks of every simulated cycle: observing writes nothing, and the cycle does and logs what `plan` predicted.

The evidence is the list of the node's calls to the simulated world (`Node.calls`), not zkboot's own account of them.
"""

from collections.abc import Iterator

from tests.lab.sim.node import Node, NodeLink
from zkboot.loop.cycle import IDLE_ACTIONS, CycleResult, observe_and_decide
from zkboot.loop.fact_gathering import ObservedState
from zkboot.loop.node_state import NodeState
from zkboot.model import Action, Decision, DiskState
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.housekeeping import does_routine_housekeeping
from zkboot.policy.port_reports import should_probe_ports
from zkboot.settings.loading import Settings
from zkboot.world import World

READ_ONLY_CALLS = (
    "get ",
    "list ",
    "secret ",
    "describe",
    "taken",
    "process",
    "ask",
    "pulse",
    "view",
    "disk read",
    "read manifest",
)
PUT_RECORD_CALL = "put control/c/record.json"
JOIN_ACTIONS, SEED_ACTIONS = {Action.JOIN, Action.REJOIN}, {Action.CREATE, Action.BUILD_SEED}
STOP_ACTIONS = {Action.STOP, Action.STOP_STUCK, Action.ROLLING_RESTART}
# For each effect: the actions that always have it, and those that may have it.
EFFECTS: dict[str, tuple[set[Action], set[Action]]] = {
    "server start": ({Action.START, Action.RESTART, *JOIN_ACTIONS}, SEED_ACTIONS),
    "server stop": (
        {
            *STOP_ACTIONS,
            Action.RESTART,
            Action.LEAVE,
            Action.ABANDON_LAUNCH,
            Action.COMPLETE_TERMINATION_HOOK,
            Action.RESEED,
            Action.RESTORE,
            *JOIN_ACTIONS,
        },
        {Action.STOP_FOR_INTENT, Action.REPORT, *SEED_ACTIONS},
    ),
    "rewind": (set(), {Action.BUILD_SEED}),
    "set unhealthy": ({Action.REPLACE}, set()),
    "mend": ({Action.REPAIR_LOG}, set()),
    "archive": ({Action.QUARANTINE}, {Action.BUILD_SEED, *JOIN_ACTIONS}),
    "reconfigure request": ({Action.RECONFIGURE, Action.LEAVE}, set()),
    "prove request": ({Action.PROVE_QUORUM}, {Action.REJOIN}),
    PUT_RECORD_CALL: (
        {Action.ROLLING_RESTART, Action.REPLACE, Action.ADOPT, Action.SET_CREATED, Action.RESEED, Action.RESTORE, *SEED_ACTIONS},
        {Action.WITHDRAW_PROMISE, *JOIN_ACTIONS},
    ),
}


def observe_and_record_plan(world: World, settings: Settings, notes: NodeState) -> tuple[ObservedState, Decision]:
    """Replace the part that a cycle shares with `plan`. Check that it writes nothing, and record its decision."""
    assert isinstance(world.clock, NodeLink)
    node = world.clock.node
    try:
        found, decision = observe_and_decide(world, settings, notes)
    finally:
        written = [call for call in node.calls or () if not call.startswith(READ_ONLY_CALLS)]
        assert not written, f"looking wrote: {written}"
    node.planned = CycleResult(found.observation, decision, decision.reason)
    return found, decision


def deviations_from_plan(node: Node, cycle: CycleResult) -> Iterator[str]:
    """Yield the ways in which a cycle deviated from its plan. A cycle that fails may do less, but never more."""
    if node.planned is None or node.planned.observation is None:
        yield from ["it had no plan"] if cycle.observation else []
        return
    seen, plan, calls = node.planned.observation, node.planned.decision, set(node.calls or ())
    stopped = cycle.decision.action is Action.HALT and plan.action is Action.BUILD_SEED  # by the witness of another cluster
    completed = cycle.observation is not None and not cycle.nothing_done and not stopped
    expected = {effect: plan.action in always for effect, (always, maybe) in EFFECTS.items() if plan.action not in maybe}
    expected["heartbeat for a dead host"] = bool(plan.hosts_to_keep)
    expected["before mark over"] = plan.marks_disk_replaced
    may_report = should_probe_ports(ClusterView(seen), plan) or does_routine_housekeeping(ClusterView(seen), plan)
    if plan.report is not None or (plan.action in (Action.WAIT, Action.HALT) and not may_report):
        expected[f"put control/c/reports/{node.id}.json"] = plan.report is not None
    if plan.hook_to_extend or plan.action in IDLE_ACTIONS:
        expected["heartbeat"] = bool(plan.hook_to_extend)
    for effect, planned in expected.items():
        if (effect in calls) != planned and (completed or not planned):
            yield f"`{effect}` was {'left out' if planned else 'not planned'}"
    if completed and cycle.decision != plan:
        yield f"it decided {cycle.decision}"
    if completed and plan.action not in (Action.CREATE, Action.STOP_FOR_INTENT) and not cycle.message.startswith(plan.reason):
        yield f"it said: {cycle.message}"  # those two say how far they have come
    if "archive" in calls and "quarantine" not in plan.reason:
        view, state = ClusterView(seen), seen.disk.state
        if state is DiskState.DAMAGED or (
            state is DiskState.DATA and (view.accepted_epoch_is_ahead_of_leader or not view.disk_is_of_current_generation)
        ):
            yield "it archived data without a word"  # else the disk has changed since
