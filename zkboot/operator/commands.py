"""The operator commands `reseed`, `restore` and `create --accept-data-loss`, and how to cancel them (`--abort`).

Each of the three first writes its intent into the record by compare-and-set. A living member that reads the intent stops its
server, reports its data, and stays stopped until the command is done or canceled. Once every living member has reported, the
command starts the next generation.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial

from zkboot.actions.context import ActionContext, password
from zkboot.actions.members import takes_password
from zkboot.actions.seeding import next_generation, restoring
from zkboot.actions.writing import put_report, replace_record
from zkboot.errors import FAILED, Damaged, Denied, Halted, Stale, UnknownFact, ZkbootError, if_ended
from zkboot.loop import pause
from zkboot.loop.memory import Notes
from zkboot.loop.observe import Seen, learn, observe
from zkboot.loop.repeat import bootstrap
from zkboot.loop.rest import LISTING, wait_until
from zkboot.loop.turn import Say, Turn, turn
from zkboot.model import Action, Change, Decision, DiskState, Holds, Intent, Observation, Quorum, Record, Report, State, Unknown
from zkboot.policy import lost_record
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.losses import loses_nothing
from zkboot.policy.terms import ACCEPTED, rank
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World

WITHDRAWN = "the command was canceled or replaced by another; nothing more is done here"


class Refused(ZkbootError):
    """The command is not possible in this state; nothing was changed."""

    exit_code = FAILED


def replace(world: World, settings: Settings, say: Say, command: str, live: bool, source: str = "") -> int:
    """Carry out `reseed`, `restore` (of the backup `source`) or `create` with this node as the seed of the next generation.

    Raises Refused before anything was changed, and Halted if members do not stop and report in time.
    """
    with if_ended("nothing was done"):
        expect_no_pause(world, settings)
        found = observe(world, settings, Notes(world))
    if source and under_way(found.observation, source):
        return bootstrap(world, settings, say)
    if command == "reseed" and found.observation.record is None:
        record = intend_without_record(world, settings, found.observation)
    else:
        record = intend(world, settings, found, command, live, source)
    with say_how_to_cancel(command):
        carry_out(world, settings, say, record, found.observation)
    with if_ended("the next turn goes on from here"):
        return bootstrap(world, settings, say)


def expect_no_pause(world: World, settings: Settings) -> None:
    """Raise Refused during a pause: the members would stop, but nothing would start before the pause ends."""
    if paused := pause.read(world.store, settings.cluster):
        raise Refused(f"cluster {settings.cluster} is {paused}: nothing was done. Type `zkboot resume`, then this command again")


def carry_out(world: World, settings: Settings, say: Say, record: Record, seen: Observation) -> None:
    """Wait until all members have stopped, then name this node as the seed. Reads and writes that fail are tried again.

    If the backup is damaged, gone or refused by then, the command is canceled, so that the members start again. Raises Refused.
    """
    assert record.intent is not None
    end = world.clock.monotonic() + settings.timing.bootstrap_timeout
    while True:
        latest = follow(world, settings, say, record, seen)
        try:
            say(latest._replace(sentence=what_is_lost(world, latest, record.intent)))
            name_seed(world, settings, record)
            return
        except (Damaged, Stale, UnknownFact) as error:
            if isinstance(error, (Damaged, Denied)) and record.intent.source:
                raise Refused(f"nothing was restored, because {error}: {abort(world, settings)}") from error
            if world.clock.monotonic() >= end:
                raise
            say(latest._replace(sentence=f"waiting: {error}"))
            world.clock.sleep(settings.timing.turn_pause)


@contextmanager
def say_how_to_cancel(command: str) -> Iterator[None]:
    """Tell the operator, after an error or a signal, that members may stay stopped until the command is repeated or canceled."""
    left = (
        f"members that have read the command stay stopped: run it again, or cancel it with `zkboot {command} --abort` on any node"
    )
    try:
        with if_ended(left):
            yield
    except (Stale, UnknownFact) as error:
        raise type(error)(str(error), left) from error


def under_way(seen: Observation, source: str) -> bool:
    """Whether this node is already the seed that restores this backup, and was interrupted. Raises Refused if another node is."""
    record = seen.record
    if (
        not isinstance(record, Record)
        or (record.state, record.source) != (State.RESTORING, source)
        or ClusterView(seen).seed_gone
    ):
        return False
    if record.seed != seen.me.instance_id:
        raise Refused(
            f"{record.seed} is already restoring {source}, in generation {record.generation}: nothing was done. "
            "If that fails, see its log; terminate that instance, then run this command again"
        )
    return True


def intend(world: World, settings: Settings, found: Seen, command: str, live: bool, source: str) -> Record:
    """The record with this command's intent, which is written now if it is not there yet."""
    seen = found.observation
    record, me = known_record(found), seen.me.instance_id
    if record.intent is not None:
        if (record.intent.command, record.intent.instance_id, record.intent.source) == (command, me, source):
            return record
        of = f" of {record.intent.source}" if record.intent.source else ""
        raise Refused(
            f"`{record.intent.command}`{of} from {record.intent.instance_id} is already in progress; "
            f"finish it there, or cancel it with `zkboot {record.intent.command} --abort` on any node"
        )
    if not live and (serving := may_serve(seen, record)):
        raise Refused(f"{serving}: nothing was done. To replace it anyway, add --replace-live")
    if command != "reseed" and ClusterView(seen).observes:
        raise Refused(f"this instance is an observer: nothing was done. Run it on an instance of the group {seen.me.scope.group}")
    if command == "reseed" and (unfit := why_not_a_seed(seen, record)):
        raise Refused(unfit)
    group = ClusterView(seen).group
    with step("intend"):
        intent = Intent(command, me, source, group.date if group else 0.0)
        with say_how_to_cancel(command):  # the write may succeed without an answer
            try:
                record, _ = records.replace(world.store, settings.cluster, record._replace(intent=intent), found.etag)
            except Stale as error:
                raise Refused(
                    f"nothing was done, because another node has just changed the record: run the command again ({error})"
                ) from error
    return record


def intend_without_record(world: World, settings: Settings, seen: Observation) -> Record:
    """Write the record again from the disks, with the intent to reseed: the quorum was lost before it could do so."""
    view = ClusterView(seen)
    if refusal := lost_record.why_no_reseed(view, world.store.secret(settings.aws.witness)):
        raise Refused(f"nothing was done: cluster {settings.cluster} has no record, and {refusal}")
    with step("intend"), say_how_to_cancel("reseed"):
        try:
            return records.create(world.store, settings.cluster, lost_record.for_reseed(view))[0]
        except Stale as error:
            raise Refused(f"nothing was done, because another node has just written the record ({error})") from error


def may_serve(seen: Observation, record: Record) -> str:
    """Why an ensemble serves, or may serve without being seen from here; "" if too few voters remain for a quorum."""
    quorum, view = seen.quorum, ClusterView(seen)
    if isinstance(quorum, Quorum):
        return f"an ensemble of generation {record.generation} serves, led by server {quorum.leader}"
    unknown = [fact.why for fact in (quorum, seen.reports, seen.group) if isinstance(fact, Unknown)]
    if unknown:
        return f"it is unknown whether an ensemble of generation {record.generation} serves ({unknown[0]})"
    if not view.too_few:
        return (
            f"{len(view.remaining)} of {len(view.voters)} voters of generation {record.generation} can still vote "
            f"({view.names(view.remaining)}); they may serve without being seen from here"
        )
    return f"this node's own server serves, as {seen.server.mode}" if view.serves else ""


def why_not_a_seed(seen: Observation, record: Record) -> str:
    """Why no generation can start from this node's data; "" if one can."""
    disk, view = seen.disk, ClusterView(seen)
    if own_archive(view):
        return ""
    if disk.state is not DiskState.DATA:
        return f"this node's disk is {disk.state}{': ' + disk.why if disk.why else ''}; run the command on a member that has data"
    if view.counts(disk.identity):
        return ""
    older = disk.identity is not None and disk.identity.cluster_id == record.cluster_id
    later = f"generation {max(record.created)} was created since" if older else f"the record is of cluster {record.cluster_id}"
    return (
        f"this node's data is of {disk.identity or 'no cluster'}, and {later}: "
        "run the command on a member with newer data (`zkboot status` shows each member's data)"
    )


def own_archive(view: ClusterView) -> str:
    """The archive that a reseed uses if this disk is empty; "" if there is none. An archive of an earlier generation is used only
    if no node has data that counts."""
    if view.seen.disk.state is not DiskState.EMPTY:
        return ""
    me = view.seen.me.instance_id
    return next((archive.name for _, holder, archive in view.within_reach if holder == me and archive is not None), "")


def known_record(found: Seen) -> Record:
    """The record. Raises Refused if there is none, and UnknownFact if it cannot be read."""
    record = found.observation.record
    if isinstance(record, Record):
        return record
    if record is None:
        raise Refused("the cluster has no record: nothing was done. `zkboot plan` says what to do")
    raise UnknownFact(f"nothing was done, because the cluster's record could not be read: {record.why}")


def follow(world: World, settings: Settings, say: Say, record: Record, seen: Observation | None) -> Turn:
    """Repeat turns until every living member has stopped and reported. Returns the last turn. `seen` was observed before."""
    end, wake_at = world.clock.monotonic() + settings.timing.bootstrap_timeout, 0.0
    while True:
        if world.clock.monotonic() >= wake_at and wake_members(world, settings, seen):
            wake_at = world.clock.monotonic() + settings.timing.recover_interval
        before = learn(lambda: records.report_etags(world.store, settings.cluster))
        latest = turn(world, settings)
        seen, missing = latest.observation, missing_members(latest, record)
        say(latest._replace(sentence=following(missing)))
        if missing == []:
            return latest
        if world.clock.monotonic() >= end:
            if isinstance(missing, Unknown):
                raise UnknownFact(f"it is unknown which members have stopped and reported: {missing.why}")
            assert record.intent is not None
            raise Halted(
                f"{', '.join(missing)} did not stop and report. Terminate them and run the command again, "
                f"or cancel it with `zkboot {record.intent.command} --abort` on any node"
            )
        wait_until(world, partial(have_changed, world, settings, before), settings.timing.turn_pause, LISTING)


def have_changed(world: World, settings: Settings, before: Mapping[str, str] | Unknown) -> bool:
    """Whether a report was written since these were listed, this node's own included."""
    now = learn(lambda: records.report_etags(world.store, settings.cluster))
    return not isinstance(now, Unknown) and now != before


def wake_members(world: World, settings: Settings, seen: Observation | None) -> bool:
    """Make the serving members read the record: write their configuration again, unchanged. Returns whether that worked.

    Members that serve read the record only after a change of the configuration. One write is not enough: a member may have read
    the record right before the intent was in it. The write goes through this node's own server if possible, as it stops last.
    """
    quorum = seen.quorum if seen is not None else None
    if seen is None or not isinstance(quorum, Quorum):
        return False
    leader = quorum.configuration.server(quorum.leader)
    assert leader is not None
    with suppress(Stale, UnknownFact):
        secret = password(context_for_command(world, settings, Seen(seen, "")))
        with step("wake"):
            through = seen.me.address if takes_password(ClusterView(seen)) else leader.address
            world.server.reconfigure(through, secret, Change((leader,), (), quorum.configuration.version))
        return True
    return False


def following(missing: list[str] | Unknown) -> str:
    if isinstance(missing, Unknown):
        return f"waiting: it is unknown which members have stopped and reported ({missing.why})"
    if missing:
        return f"waiting for {', '.join(missing)} to stop and report"
    return "every living member has stopped and reported"


def missing_members(latest: Turn, record: Record) -> list[str] | Unknown:
    """The living members that have not stopped and reported yet; while a quorum serves, those that serve."""
    seen = latest.observation
    if seen is None:
        return Unknown(latest.sentence)
    if unknown := [fact for fact in (seen.record, seen.quorum, seen.reports, seen.group) if isinstance(fact, Unknown)]:
        return unknown[0]
    if not isinstance(seen.record, Record):
        return Unknown(f"cluster {seen.cluster} has no record")
    if seen.record.intent != record.intent:
        raise Refused(WITHDRAWN)
    view = ClusterView(seen)
    if view.quorum is not None:
        return [view.instance_of(s) or s.address for s in view.quorum.configuration.servers if s.id in view.quorum.serving]
    return [i for i in view.living if not has_stopped(view.reports.get(i), seen.record)]


def has_stopped(report: Report | None, record: Record) -> bool:
    """Whether that member has stopped because of this intent."""
    assert record.intent is not None
    if report is None or report.revision < record.revision:
        return False
    return report.holds is Holds.STOPPED or (report.instance_id == record.intent.instance_id and report.holds is Holds.DATA)


def name_seed(world: World, settings: Settings, intended: Record) -> None:
    """Start the next generation with this node as its seed. This ends the intent."""
    found = observe(world, settings, Notes(world))
    seen = found.observation
    if isinstance(seen.record, Unknown):
        raise UnknownFact(f"the cluster's record cannot be read: {seen.record.why}")
    record = known_record(found)
    if record.intent is None and record.generation > intended.generation and ClusterView(seen).is_seed:
        return  # an earlier attempt was written, but its answer was lost
    if record.intent is None or record.intent != intended.intent:
        raise Refused(WITHDRAWN)
    command = record.intent.command
    act = context_for_command(world, settings, found)
    with step("report joining"):
        put_report(world, settings, seen, act.view, Holds.JOINING)
    if command == "restore":
        backup = world.backups.backup(record.intent.source)
        act = act._replace(decision=act.decision._replace(whole=loses_nothing(act.view, backup)))
        new = restoring(act, backup, record.intent.source)
    elif command == "reseed":
        name = own_archive(act.view)
        archive = next((kept for kept in seen.disk.archives if kept.name == name), None)
        data = archive or seen.disk.data
        new = next_generation(act, State.RESEEDING, name, max(data.zxid, 0) if data else 0, (archive or seen.disk).identity)
    else:
        new = next_generation(act, State.CREATING, ACCEPTED)
    replace_record(act, new, "name seed")


def what_is_lost(world: World, latest: Turn, intent: Intent) -> str:
    """Which living members have newer data than the ensemble continues with, in one sentence."""
    assert latest.observation is not None
    view, kept = ClusterView(latest.observation), (0, 0)
    held = {r.instance_id: r.data for i in view.living if (r := view.reports.get(i)) is not None and r.data is not None}
    start = "starting with an empty tree"
    if intent.command == "restore":
        backup = world.backups.backup(intent.source)
        kept, start = (backup.epoch, backup.zxid), f"restoring {backup.name}, up to transaction {backup.zxid:#x}"
    elif intent.command == "reseed":
        kept = max((rank for rank, holder, _ in view.within_reach if holder == intent.instance_id), default=kept)
        start = f"continuing from the data of {intent.instance_id}, up to transaction {kept[1]:#x}"
    newer = [f"{i} ({data.zxid:#x})" for i, data in held.items() if rank(data) > kept]
    if not newer:
        return f"{start}: no living member has newer data"
    return f"{start}: newer data of {', '.join(newer)} leaves the ensemble; it stays in their archives for at least a week"


def context_for_command(world: World, settings: Settings, found: Seen) -> ActionContext:
    """The context that actions need, for a command instead of a turn."""
    seen = found.observation
    return ActionContext(
        world, settings, seen, ClusterView(seen), found.etag, Decision(1, Action.OBEY, ""), lambda text: None, lambda: None
    )


def abort(world: World, settings: Settings) -> str:
    """Cancel the command that is in progress; the members then start again with their own data."""
    found = observe(world, settings, Notes(world))
    record = known_record(found)
    if record.intent is None and record.state is not State.CREATED:
        raise Refused(
            f"{record.seed} has already begun generation {record.generation}: nothing was canceled. "
            "`zkboot status` shows how far it is"
        )
    if record.intent is None:
        raise Refused("no command is in progress: there is nothing to cancel")
    with step("withdraw intent"):
        try:
            records.replace(world.store, settings.cluster, record._replace(intent=None), found.etag)
        except Stale:  # the command went on meanwhile, or was canceled by another operator
            return abort(world, settings)
    return f"`{record.intent.command}` from {record.intent.instance_id} is canceled; the members start again with their own data"
