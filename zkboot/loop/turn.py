"""One turn of the loop: observe, decide, act, and say it in one sentence."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from zkboot.actions import act
from zkboot.actions.context import ActionContext
from zkboot.actions.old_reports import delete_old_reports, end_dead_launches, end_their_hooks
from zkboot.actions.writing import put_report, report_membership
from zkboot.errors import DONE, HALTED, WAITING, Halted, SettingsError, Stale, ZkbootError
from zkboot.host.logs import where_to_look
from zkboot.loop import pause
from zkboot.loop.hooks import deadline, keep_waiting, keeper
from zkboot.loop.memory import Notes
from zkboot.loop.observe import NOBODY, Seen, learn, observe, with_backup
from zkboot.model import Action, Decision, DiskState, Group, Holds, Observation, State, Unknown
from zkboot.policy import decide
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.reports import refreshed, report_interval, what_to_report
from zkboot.policy.terms import TOO_FEW
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import Peer, World

Say = Callable[["Turn"], None]
IDLE = (Action.WAIT, Action.HALT, Action.HEALTHY)
STARTS = 5  # after this many failed starts in a row, the server is started less often


class Turn(NamedTuple):
    """The result of one turn: the observation (None if that failed), the decision, and the sentence to print."""

    observation: Observation | None
    decision: Decision
    sentence: str
    nothing_done: bool = False  # because another node was first, or because the ensemble refused for now
    peers: Mapping[str, Peer | None] = NOBODY  # the servers' answers before the decision
    etag: str = ""  # of the record before the decision

    @property
    def exit_code(self) -> int:
        if self.decision.action is Action.HALT:
            return HALTED
        return DONE if self.decision.action is Action.HEALTHY else WAITING


def plan(world: World, settings: Settings) -> Turn:
    """Observe and decide, without any change."""
    seen = observe(world, settings, Notes(world)).observation
    decision = decide(seen)
    hook = hook_to_keep(settings, ClusterView(seen), decision)
    return Turn(seen, decision, decision.reason + (deadline(world, hook, seen) if decision.action in IDLE else ""))


def say_nothing(latest: Turn) -> None:
    """Print nothing."""


def turn(world: World, settings: Settings, say: Say = say_nothing) -> Turn:
    """Observe, decide and act once. Errors become the turn's sentence, which the caller prints.

    `say` is called only before a step that takes long or ends this machine. Raises SettingsError, because waiting does not help.
    """
    try:
        notes = Notes(world)
        found, decision = observe_and_decide(world, settings, notes)
    except SettingsError:
        raise
    except ZkbootError as e:
        return Turn(None, Decision(row=0, action=Action.WAIT, reason=str(e)), str(e))
    if paused := pause.holding(world, settings.cluster, notes, found.observation, decision.action):
        seen = found.observation
        hook = hook_to_keep(settings, ClusterView(seen), decision) or launching(settings, seen)
        keep_waiting(world, hook)
        sentence = f"{paused}; then: {decision.reason}" + (deadline(world, hook, seen) if seen.terminating is True else "")
        return Turn(seen, decision._replace(action=Action.WAIT, reason=sentence), sentence)
    try:
        sentence = carry_out(world, settings, notes, found, decision, say)
        return Turn(found.observation, decision, sentence, peers=found.peers, etag=found.etag)
    except Stale as e:
        return Turn(found.observation, decision, str(e), nothing_done=True)
    except Halted as e:
        return Turn(found.observation, decision._replace(action=Action.HALT), str(e))
    except ZkbootError as e:
        return Turn(None, Decision(row=0, action=Action.WAIT, reason=str(e)), str(e))


def observe_and_decide(world: World, settings: Settings, notes: Notes) -> tuple[Seen, Decision]:
    """Observe and decide. Also repair this node's disk, write its report if needed, and note how long conditions have held."""
    found = observe(world, settings, notes)
    if mended(world, settings, notes, found.observation):
        found = observe(world, settings, notes)
    found = register(world, settings, notes, mark_over(world, found))
    seen = found.observation
    decision = decide(seen)
    note(world, settings, notes, decision)
    if decision.action is not Action.HEALTHY:
        notes.state["healthy"] = False
    view = ClusterView(seen)
    if view.serves and view.quorum is not None:
        notes.state["restarts"] = 0
    notes.save()
    return found, decision


def mended(world: World, settings: Settings, notes: Notes, seen: Observation) -> bool:
    """Repair a log that a full disk has torn, if the server is stopped. Returns whether something was repaired.

    During a pause, an operator may be working on the files.
    """
    if seen.disk.state is not DiskState.DAMAGED or seen.server.running or pause.current(world, settings.cluster, notes):
        return False
    with step("mend"):
        return world.disk.mend()


def mark_over(world: World, found: Seen) -> Seen:
    """Note on the disk that its generation was replaced, because a later turn may not be able to read the record."""
    seen = found.observation
    if seen.disk.over or not ClusterView(seen).generation_replaced:
        return found
    with step("mark over"):
        world.disk.mark_over()
    return Seen(seen._replace(disk=seen.disk._replace(over=True)), found.etag, found.peers)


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


def carry_out(world: World, settings: Settings, notes: Notes, found: Seen, decision: Decision, say: Say) -> str:
    seen = found.observation
    view = ClusterView(seen)
    if decision.action in (Action.RESTART, Action.JOIN, Action.REJOIN) and seen.server.running:
        notes.state["restarts"] = seen.restarts + 1
        notes.save()
    starts = decision.action in (Action.START, Action.JOIN) and not seen.server.running
    if starts and (why := why_not_started(settings, notes, seen)):
        return why
    told = Turn(seen, decision, decision.reason)
    hook = hook_to_keep(settings, view, decision)
    awaited = settings.aws.termination_hook if decision.back_up else hook  # the hook that must keep waiting during the action
    tell, keep = lambda text: say(told._replace(sentence=text)), keeper(world, awaited)
    try:
        sentence = act(ActionContext(world, settings, seen, view, found.etag, decision, tell, keep))
    except ZkbootError:
        keep_waiting(world, hook)  # the next turn tries again
        raise
    if starts:
        notes.state["starts"] = 1 + (notes.state["starts"] if notes.since("started") < seen.limits.start else 0)
        notes.mark("started")
        notes.save()
    kept = keep_waiting(world, hook)
    if isinstance(kept, Unknown):
        sentence = f"{sentence}; the lifecycle hook {hook} could not be extended: {kept.why}"
    elif seen.terminating is True and decision.action in IDLE:
        sentence += deadline(world, hook, seen)
    if decision.action is Action.HEALTHY:
        report_membership(world, settings, seen, view)
        allow_quick_checks(notes, view)
        notes.save()
        certified = learn(lambda: world.tls.prepare(None))
        sentence += f"; {certified.why}" if isinstance(certified, Unknown) else certified
        ended = learn(lambda: end_their_hooks(world, settings, view))
        if isinstance(ended, Unknown):
            sentence = f"{sentence}; Auto Scaling still waits for terminated instances: {ended.why}"
        forgotten = learn(lambda: delete_old_reports(world, settings, view))
        if isinstance(forgotten, Unknown):
            sentence = f"{sentence}; old reports of terminated instances were not deleted: {forgotten.why}"
    if isinstance(replaced := learn(lambda: end_dead_launches(world, settings, view)), Unknown):
        sentence = f"{sentence}; Auto Scaling still waits for terminated instances: {replaced.why}"
    named = learn(lambda: keep_names(world, view))
    if isinstance(named, Unknown):
        notes.state["healthy"] = False  # so that the next turn tries again
        notes.save()
        return f"{sentence}; the members' names in DNS may be outdated: {named.why}"
    return sentence + named


def keep_names(world: World, view: ClusterView) -> str:
    """Let the names in DNS lead to the members that serve, if this node leads them. Raises UnknownFact."""
    quorum = view.quorum
    if quorum is None or not view.leads:
        return ""
    addresses = {server.id: server.address for server in quorum.configuration.servers}
    serving = {server_id: address for server_id, address in addresses.items() if server_id in quorum.serving}
    return world.names.keep(serving, frozenset(addresses))


def why_not_started(settings: Settings, notes: Notes, seen: Observation) -> str:
    """Why the server is not started now: it has ended soon after each of its last starts. "" if it may be started."""
    starts, pause = notes.state.get("starts", 0), seen.limits.start / 2
    if starts < STARTS or notes.since("started") >= pause:
        return ""
    every = f"it is started again every {pause:.0f} s"
    return f"waiting: the server has ended soon after each of its last {starts} starts, and {every}; {where_to_look(settings)}"


def launching(settings: Settings, seen: Observation) -> str:
    """The launch hook, if Auto Scaling waits for this instance to serve; else ""."""
    own = seen.group.instances.get(seen.me.instance_id) if isinstance(seen.group, Group) else None
    return settings.aws.launch_hook if own is not None and own.lifecycle == "Pending:Wait" else ""


def hook_to_keep(settings: Settings, view: ClusterView, decision: Decision) -> str:
    """The lifecycle hook that must be extended, or "". If it ended now, Auto Scaling would terminate an instance too early.

    That concerns an instance that cannot leave the ensemble yet, one that has data and is not in service yet, and one that
    restores a backup or waits for that.
    """
    seen = view.seen
    if seen.terminating is True:
        return "" if decision.action is Action.LET_GO else settings.aws.termination_hook
    restoring = view.record is not None and view.record.state is State.RESTORING
    needed = decision.action not in (Action.LET_IN, Action.ABANDON) and (restoring or seen.disk.state is DiskState.DATA)
    return launching(settings, seen) if needed else ""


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


# --- this node's report


def register(world: World, settings: Settings, notes: Notes, found: Seen) -> Seen:
    """Write this node's report if there is no quorum: at the start, and again at regular times while it is true.

    The policy decides on reports that change their meaning, such as the end of an `empty` or a `joining` report.
    """
    seen = found.observation
    if seen.quorum is not None or isinstance(seen.reports, Unknown) or isinstance(seen.record, Unknown):
        return found
    view = ClusterView(seen)
    holds = refreshed(seen, view, notes.since("reported") >= report_interval(view))
    if holds is None:
        return found
    if seen.disk.state is DiskState.DAMAGED:
        if pause.current(world, settings.cluster, notes):
            return found  # an operator may be working on the files
        with step("archive damaged"):
            world.disk.archive()
        seen = seen._replace(disk=world.disk.read())
        holds = what_to_report(seen)
    with step("register"):
        report = put_report(world, settings, seen, view, holds)
    notes.mark("reported")
    disk = seen.disk._replace(promised=seen.disk.promised or report.holds is Holds.STOPPED)
    seen = seen._replace(reports={**view.reports, seen.me.instance_id: report}, disk=disk)
    return Seen(with_backup(world, seen), found.etag, found.peers)  # with the new report, this turn may already compare backups
