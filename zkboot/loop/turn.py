"""One turn of the loop: look, decide, do, say. `plan` is the same turn without the doing."""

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
from zkboot.loop.observe import NOBODY, Seen, learn, observe
from zkboot.loop.vitals import note_vitals
from zkboot.model import Action, Code, Decision, Observation, State, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.health import needs_watching
from zkboot.policy.losses import all_losses
from zkboot.policy.reports import with_report
from zkboot.policy.rules import WITHOUT_AWS, starts_server
from zkboot.policy.terms import TOO_FEW
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import Peer, World

Say = Callable[["Turn"], None]
IDLE = (Action.WAIT, Action.HALT, Action.HEALTHY)


class Turn(NamedTuple):
    """The result of one turn: the observation (None if that failed), the decision, and the sentence to print."""

    observation: Observation | None
    decision: Decision
    sentence: str
    nothing_done: bool = False  # because another node was first, or because the ensemble refused for now
    peers: Mapping[str, Peer | None] = NOBODY  # the servers' answers before the decision
    etag: str = ""  # of the record before the decision
    warns: bool = False  # the sentence is printed although the node is healthy
    blocker: str = ""  # why this node has been unable to go on for a while (`zkboot.loop.blockers`)

    @property
    def exit_code(self) -> int:
        if self.decision.action is Action.HALT:
            return HALTED
        return DONE if self.decision.action is Action.HEALTHY else WAITING


def say_nothing(latest: Turn) -> None:
    """Print nothing."""


def turn(world: World, settings: Settings, say: Say = say_nothing, only: Container[Action] = frozenset(Action)) -> Turn:
    """Look, decide and do. The caller says the result, which may be an error. Actions that are not in `only` are left undone.

    `say` is called only before a step that takes long or ends this machine. Raises SettingsError, because waiting does not help.
    """
    return with_blocker(world, settings, attempt_turn(world, settings, say, only))


def attempt_turn(world: World, settings: Settings, say: Say, only: Container[Action]) -> Turn:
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
        sentence, warns = carry_out(world, settings, notes, found, decision, say) if wanted else (decision.reason, False)
        return Turn(found.observation, decision, sentence, peers=found.peers, etag=found.etag, warns=warns or decision.warns)
    except Stale as e:
        return Turn(found.observation, decision, str(e), nothing_done=True)
    except Halted as e:
        return Turn(found.observation, decision._replace(action=Action.HALT), str(e))
    except ZkbootError as e:
        return failed(e)


def with_blocker(world: World, settings: Settings, latest: Turn) -> Turn:
    """The turn with what keeps this node from going on. The notes are read again, because a failed turn must not save its own."""
    notes, has_failed = Notes(world), latest.observation is None or latest.nothing_done
    if latest.observation is None or has_failed:
        blocker = Blocker(latest.sentence)
    else:
        blocker = find_blocker(world, notes, latest.observation, latest.decision)
    patience = 0.0 if latest.decision.code is Code.CRASH_LOOP else settings.timing.start_limit / 4  # that has lasted already
    lasting = note_blocker(world, notes, blocker.cause.removeprefix("waiting: "), has_failed, patience)
    return latest._replace(sentence=latest.sentence + blocker.addition, blocker=lasting)


def plan(world: World, settings: Settings) -> Turn:
    """Look and decide, and say what a turn would do. Only the last turn can tell that the action fails or halts."""
    notes = Notes(world)
    (seen, *_), decision = observe_and_decide(world, settings, notes)
    if why := last_halt(notes, decision):
        decision = decision._replace(action=Action.HALT, reason=f"{why} (as the last turn has found)")
    elif decision.action not in (Action.HEALTHY, Action.HALT):
        failure = f"; the last turn has failed: {notes.state['failure']}" if "failure" in notes.state else ""
        decision = decision._replace(reason=decision.reason + find_blocker(world, notes, seen, decision).addition + failure)
    return Turn(seen, decision, in_lines(decision, deadline(world, decision.hook, seen) if decision.action in IDLE else ""))


# --- look and decide


def observe_and_decide(world: World, settings: Settings, notes: Notes) -> tuple[Seen, Decision]:
    """This writes nothing."""
    found = observe(world, settings, notes)
    decision = policy.plan(found.observation)
    if decision.pausable and (paused := pause.current(world, settings.cluster, notes, decision.action not in WITHOUT_AWS)):
        found = found._replace(observation=found.observation._replace(pause=str(paused)))
        decision = policy.plan(found.observation)
    return found, decision


def last_halt(notes: Notes, decision: Decision) -> str:
    """Why the action of the same decision has halted in the last turn; "" if it has not."""
    reason, why = notes.state.get("halted", ("", ""))
    return why if reason == decision.reason else ""


# --- do


def prepare(world: World, settings: Settings, notes: Notes, found: Seen, decision: Decision) -> Seen:
    """Write what comes before the action: the mark, the report and the notes. Returns the facts after that."""
    seen, view = found.observation, ClusterView(found.observation)
    if decision.marks:
        with step("mark over"):
            world.disk.mark_over()
    if decision.report is not None:
        with step("register"):
            seen = with_report(seen, put_report(world, settings, seen, view, decision.report))
        notes.mark("reported")
    note(world, settings, notes, decision)
    if not last_halt(notes, decision):
        notes.state.pop("halted", None)
    note_vitals(notes, view, decision)
    if decision.action is not Action.HEALTHY:
        notes.state["healthy"] = False
    if view.serves and view.quorum is not None:
        notes.state["restarts"] = 0
    if view.record is not None and (lost := all_losses(view.record)):
        notes.state["went_back"] = lost[-1].at
    notes.save()
    return found._replace(observation=seen)


def carry_out(world: World, settings: Settings, notes: Notes, found: Seen, decision: Decision, say: Say) -> tuple[str, bool]:
    """Do the action, extend the lifecycle hook, and do the chores. Returns what to say, and whether a chore warns."""
    seen, view, hook = found.observation, ClusterView(found.observation), decision.hook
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
        keep_waiting(world, hook)  # the next turn tries again
        if isinstance(error, Halted):
            notes.state["halted"] = [decision.reason, str(error)]
            notes.save()
        raise
    if starts_server(view, decision):
        notes.state["starts"] = 1 + (seen.starts if notes.since("started") < seen.limits.start else 0)
        notes.mark("started")
        notes.save()
    if isinstance(kept := keep_waiting(world, hook), Unknown):
        sentence += f"; the lifecycle hook {hook} could not be extended: {kept.why}"
    elif seen.terminating is True and decision.action in IDLE:
        sentence += deadline(world, hook, seen)
    chores = do_chores(context, notes)
    if decision.action is Action.HEALTHY:
        allow_quick_checks(notes, view)
        notes.state["healthy"] = chores.all_urgent and not needs_watching(view)
        notes.save()
    return sentence + chores.said, chores.warns


def note(world: World, settings: Settings, notes: Notes, decision: Decision) -> None:
    """Note how long conditions have held.

    The condition that too few voters remain needs a date by S3's clock. If S3 does not answer, it starts with the next turn.
    """
    if not notes.is_new(tuple(c for c in decision.conditions if c.startswith(TOO_FEW))):
        notes.note(decision.conditions, 0.0)
        return
    found = learn(lambda: world.store.get(records.record_key(settings.cluster)))
    if isinstance(found, Unknown):
        notes.note(tuple(c for c in decision.conditions if not c.startswith(TOO_FEW) or not notes.is_new((c,))), 0.0)
        return
    # Without a record the date does not matter.
    notes.note(decision.conditions, found.date if found else 0.0)


def allow_quick_checks(notes: Notes, view: ClusterView) -> None:
    """Note the facts that let the next quick checks end without asking AWS."""
    notes.state["healthy"] = True
    record, own, group = view.record, view.own_server, view.group
    if record is None or own is None or record.state is not State.CREATED:
        return
    instance = group.instances.get(view.seen.me.instance_id) if group else None
    assert view.quorum is not None
    notes.state.pop("copied", None)  # the server id on the disk is this node's own by now
    notes.state |= {"created": record.generation, "server_id": own.id, "address": own.address}
    # An operator command first writes the record, then the configuration again. The first turn that sees the new version may have
    # read the record before the command was in it. So the version counts only once a second turn has seen it.
    version = view.quorum.configuration.version
    if notes.state.get("met_version") == version:
        notes.state["version"] = version
    notes.state["met_version"] = version
    if instance is not None:
        notes.state["let_in"] = instance.lifecycle in ("", "InService")
        notes.mark("audited")


# --- say


def failed(error: ZkbootError) -> Turn:
    sentence = f"waiting: {str(error).removeprefix('waiting: ')}"
    return Turn(None, Decision(0, Action.WAIT, sentence), sentence)


def in_lines(decision: Decision, more: str = "") -> str:
    """The decision for an operator's terminal, with one choice a line. A log message is always one line."""
    lines = [decision.reason.removesuffix("; ".join(decision.choices)).rstrip(), *(f"- {way}" for way in decision.choices)]
    lines[-1] += more
    lines += [f"first, this node writes its report ({decision.report})"] if decision.report else []
    lines += ["first, this disk is marked: its generation was replaced"] if decision.marks else []
    return "\n  ".join(lines)
