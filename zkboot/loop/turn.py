"""One cycle of the reconciliation loop observes, decides, acts and logs. `plan_cycle` is the same cycle without the action."""

from collections.abc import Callable, Container, Mapping
from typing import NamedTuple

from zkboot import policy
from zkboot.actions import act
from zkboot.actions.context import ActionContext
from zkboot.actions.writing import put_report
from zkboot.errors import DONE, HALTED, WAITING, Halted, SettingsError, Stale, ZkbootError
from zkboot.loop import pause
from zkboot.loop.blockers import Blocker, find_blocker, note_blocker
from zkboot.loop.chores import do_chores
from zkboot.loop.hooks import deadline, keep_waiting, keeper
from zkboot.loop.memory import Notes
from zkboot.loop.observe import NOBODY, Seen, observe
from zkboot.loop.unknown_facts import learn
from zkboot.loop.vitals import note_vitals
from zkboot.model import Action, Decision, GenerationState, Observation, ReasonCode, Unknown
from zkboot.node_protocols import Peer
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.common_rules import ACTIONS_ALLOWED_WITHOUT_AWS, decision_starts_server
from zkboot.policy.data_loss import list_data_losses
from zkboot.policy.reports import observation_with_report
from zkboot.policy.server_health import needs_full_check_next
from zkboot.policy.terms import CONDITION_PREFIX_MAJORITY_LOST
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World

Say = Callable[["Turn"], None]
IDLE = (Action.WAIT, Action.HALT, Action.HEALTHY)


class Turn(NamedTuple):
    """The result of one cycle: the observation (None if the cycle has failed), the decision, and the message to log."""

    observation: Observation | None
    decision: Decision
    sentence: str
    nothing_done: bool = False  # because another node was first, or because the ensemble refused for now
    peers: Mapping[str, Peer | None] = NOBODY  # the servers' answers before the decision
    etag: str = ""  # of the record before the decision
    warns: bool = False  # the message is logged although the node is healthy
    blocker: str = ""  # why this node has been unable to go on for a while (`zkboot.loop.blockers`)

    @property
    def exit_code(self) -> int:
        if self.decision.action is Action.HALT:
            return HALTED
        return DONE if self.decision.action is Action.HEALTHY else WAITING


def say_nothing(latest: Turn) -> None:
    """Discard the result. This is the default logger of a cycle."""


def turn(world: World, settings: Settings, say: Say = say_nothing, only: Container[Action] = frozenset(Action)) -> Turn:
    """Observe, decide and act once. An action that is not in `allowed_actions` is left undone.

    The caller logs the result, which may be an error. `log` is called only before a step that takes long or ends this machine.
    Raises SettingsError, because waiting does not help against wrong settings.
    """
    return with_blocker(world, settings, attempt_turn(world, settings, say, only))


def attempt_turn(world: World, settings: Settings, say: Say, only: Container[Action]) -> Turn:
    """Run the cycle, and turn every ZkbootError except SettingsError into a result."""
    try:
        notes = Notes(world)
        found, decision = observe_and_decide(world, settings, notes)
        found = prepare(world, settings, notes, found, decision)
    except SettingsError:
        raise
    except ZkbootError as e:
        return failed(e)
    wanted = decision.action in only
    try:
        if wanted:
            sentence, warns = carry_out(world, settings, notes, found, decision, say)
        else:
            sentence, warns = decision.reason, False
        return Turn(
            found.observation, decision, sentence, peers=found.peers, etag=found.etag, warns=warns or decision.has_warning
        )
    except Stale as e:
        return Turn(found.observation, decision, str(e), nothing_done=True)
    except Halted as e:
        return Turn(found.observation, decision._replace(action=Action.HALT), str(e))
    except ZkbootError as e:
        return failed(e)


def with_blocker(world: World, settings: Settings, latest: Turn) -> Turn:
    """Add to the result what keeps this node from making progress.

    The node state is read again, because the changes that a failed cycle has made to it must not be saved.
    """
    notes = Notes(world)
    has_failed = latest.observation is None or latest.nothing_done
    if latest.observation is None or has_failed:
        blocker = Blocker(latest.sentence)
    else:
        blocker = find_blocker(world, notes, latest.observation, latest.decision)
    # A crash loop has lasted for a while by the time it is recognized, so it is reported at once.
    patience = 0.0 if latest.decision.code is ReasonCode.CRASH_LOOP else settings.timing.start_limit / 4
    lasting = note_blocker(world, notes, blocker.cause.removeprefix("waiting: "), has_failed, patience)
    return latest._replace(sentence=latest.sentence + blocker.addition, blocker=lasting)


def plan(world: World, settings: Settings) -> Turn:
    """Observe and decide, and return what a cycle would do.

    No action runs, so only the node state of the last cycle can tell that the action fails or halts.
    """
    notes = Notes(world)
    (seen, *_), decision = observe_and_decide(world, settings, notes)
    if why := last_halt(notes, decision):
        decision = decision._replace(action=Action.HALT, reason=f"{why} (as the last turn has found)")
    elif decision.action not in (Action.HEALTHY, Action.HALT):
        failure = f"; the last turn has failed: {notes.state['failure']}" if "failure" in notes.state else ""
        decision = decision._replace(reason=decision.reason + find_blocker(world, notes, seen, decision).addition + failure)
    deadline_note = deadline(world, decision.hook_to_extend, seen) if decision.action in IDLE else ""
    return Turn(seen, decision, in_lines(decision, deadline_note))


# --- observe and decide


def observe_and_decide(world: World, settings: Settings, notes: Notes) -> tuple[Seen, Decision]:
    """Gather the facts and apply the decision table, with the pause if the decision can be paused. Nothing is written."""
    found = observe(world, settings, notes)
    decision = policy.plan_cycle(found.observation)
    if not decision.pausable:
        return found, decision
    paused = pause.current(world, settings.cluster, notes, decision.action not in ACTIONS_ALLOWED_WITHOUT_AWS)
    if paused:
        found = found._replace(observation=found.observation._replace(pause_notice=str(paused)))
        decision = policy.plan_cycle(found.observation)
    return found, decision


def last_halt(notes: Notes, decision: Decision) -> str:
    """Return why the action of the same decision has halted in the last cycle, or "" if it has not halted."""
    reason, why = notes.state.get("halted", ("", ""))
    return why if reason == decision.reason else ""


# --- act


def prepare(world: World, settings: Settings, notes: Notes, found: Seen, decision: Decision) -> Seen:
    """Write what must precede the action: the disk's flag for a replaced generation, the report and the node state.

    Return the observed state with the new report.
    """
    seen = found.observation
    view = ClusterView(seen)
    if decision.marks_disk_replaced:
        with step("mark over"):
            world.disk.mark_over()
    if decision.report is not None:
        with step("register"):
            seen = observation_with_report(seen, put_report(world, settings, seen, view, decision.report))
        notes.mark("reported")
    note(world, settings, notes, decision)
    if not last_halt(notes, decision):
        notes.state.pop("halted", None)
    note_vitals(notes, view, decision)
    if decision.action is not Action.HEALTHY:
        notes.state["healthy"] = False
    if view.is_serving and view.quorum is not None:
        notes.state["restarts"] = 0
    lost = list_data_losses(view.record) if view.record is not None else ()
    if lost:
        notes.state["went_back"] = lost[-1].at
    notes.save()
    return found._replace(observation=seen)


def carry_out(world: World, settings: Settings, notes: Notes, found: Seen, decision: Decision, say: Say) -> tuple[str, bool]:
    """Run the action, extend the lifecycle hook, and do the housekeeping. Return the message, and whether housekeeping warns."""
    seen = found.observation
    view = ClusterView(seen)
    hook = decision.hook_to_extend
    keep = keeper(world, settings.aws.termination_hook if decision.back_up else hook)

    def tell(text: str) -> None:
        if notes.state.pop("halted", None):  # the action goes on now, and may take long
            notes.save()
        say(Turn(seen, decision, text))

    context = ActionContext(world, settings, seen, view, found.etag, decision, tell, keep)
    if decision.action in (Action.RESTART, Action.JOIN, Action.REJOIN) and seen.server.running:
        notes.state["restarts"] = seen.restarts + 1
        notes.save()
    try:
        sentence = act(context)
    except ZkbootError as error:
        keep_waiting(world, hook)  # the next cycle tries again
        if isinstance(error, Halted):
            notes.state["halted"] = [decision.reason, str(error)]
            notes.save()
        raise
    if decision_starts_server(view, decision):
        notes.state["starts"] = 1 + (seen.rapid_starts if notes.since("started") < seen.limits.start else 0)
        notes.mark("started")
        notes.save()
    heartbeat_failure = keep_waiting(world, hook)
    if isinstance(heartbeat_failure, Unknown):
        sentence += f"; the lifecycle hook {hook} could not be extended: {heartbeat_failure.why}"
    elif seen.terminating is True and decision.action in IDLE:
        sentence += deadline(world, hook, seen)
    chores = do_chores(context, notes)
    if decision.action is Action.HEALTHY:
        allow_quick_checks(notes, view)
        notes.state["healthy"] = chores.all_urgent and not needs_full_check_next(view)
        notes.save()
    return sentence + chores.said, chores.warns


def note(world: World, settings: Settings, notes: Notes, decision: Decision) -> None:
    """Update the timers that tell how long the decision's conditions have held.

    The condition that too few voters remain needs a date by S3's clock. If S3 does not answer, the timer of that condition starts
    in the next cycle.
    """
    if not notes.is_new(tuple(c for c in decision.conditions if c.startswith(CONDITION_PREFIX_MAJORITY_LOST))):
        notes.note(decision.conditions, 0.0)
        return
    found = learn(lambda: world.store.get(records.record_key(settings.cluster)))
    if isinstance(found, Unknown):
        notes.note(
            tuple(c for c in decision.conditions if not c.startswith(CONDITION_PREFIX_MAJORITY_LOST) or not notes.is_new((c,))),
            0.0,
        )
        return
    # Without a record the date does not matter.
    notes.note(decision.conditions, found.date if found else 0.0)


def allow_quick_checks(notes: Notes, view: ClusterView) -> None:
    """Store the facts that let the next quick checks end without asking AWS."""
    notes.state["healthy"] = True
    record = view.record
    own = view.own_server_entry
    group = view.group
    if record is None or own is None or record.state is not GenerationState.CREATED:
        return
    instance = group.instances.get(view.observation.me.instance_id) if group else None
    assert view.quorum is not None
    notes.state.pop("copied", None)  # the server id on the disk is this node's own by now
    notes.state |= {"created": record.generation, "server_id": own.id, "address": own.address}
    # An operator's command first writes its intent to the record, then rewrites the configuration. The first cycle that sees the
    # new version may have read the record before the intent was there. So the version counts only when a second cycle sees it.
    version = view.quorum.configuration.version
    if notes.state.get("met_version") == version:
        notes.state["version"] = version
    notes.state["met_version"] = version
    if instance is not None:
        notes.state["let_in"] = instance.lifecycle in ("", "InService")
        notes.mark("audited")


# --- log


def failed(error: ZkbootError) -> Turn:
    sentence = f"waiting: {str(error).removeprefix('waiting: ')}"
    return Turn(None, Decision(0, Action.WAIT, sentence), sentence)


def in_lines(decision: Decision, more: str = "") -> str:
    """Format the decision for an operator's terminal, with one choice a line. A log message is always one line."""
    lines = [decision.reason.removesuffix("; ".join(decision.choices)).rstrip(), *(f"- {way}" for way in decision.choices)]
    lines[-1] += more
    if decision.report:
        lines.append(f"first, this node writes its report ({decision.report})")
    if decision.marks_disk_replaced:
        lines.append("first, this disk is marked: its generation was replaced")
    return "\n  ".join(lines)
