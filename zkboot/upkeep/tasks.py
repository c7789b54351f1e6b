"""The tasks of `zkboot backup`, `zkboot prune` and the timers on one node. `upkeep.schedule` has the decisions."""

import os
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import NamedTuple, TypeVar

from zkboot import files, parallel
from zkboot.backup import age_file, catalogue
from zkboot.backup.catalogue import Catalogue, Entry
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import Repository
from zkboot.backup.store import Store
from zkboot.backup.survey import following
from zkboot.backup.verify import Tell, load, mark_damaged, verify
from zkboot.errors import Damaged, Stale, UnknownFact, ZkbootError
from zkboot.restore import drill, reach, scratch
from zkboot.settings import sizing
from zkboot.settings.loading import Settings
from zkboot.stream import keep
from zkboot.stream.segments import prefix_of
from zkboot.text import span
from zkboot.upkeep import copies, lease, old_archives, prune, schedule, table
from zkboot.upkeep.making import make
from zkboot.upkeep.node import Node, read_node
from zkboot.upkeep.table import Listed
from zkboot.world import World
from zkboot.zookeeper import formats
from zkboot.zookeeper.generation import Generation

T = TypeVar("T")


class Work(NamedTuple):
    """What this node has done in the first bucket."""

    gap: str | None = None  # in the stream, before the work
    node: Node | None = None  # this node, if it has had the turn
    made: bool = False  # a new backup, and not only a mark


def scheduled(
    world: World,
    store: Store,
    settings: Settings,
    tell: Tell,
    second: Store | None = None,
    locked: Callable[[], AbstractContextManager[None]] = nullcontext,
) -> None:
    """Do the scheduled work on backups. The backup timer calls this on every node. Raises the errors of `back_up_if_due`.

    The first bucket never waits for the second one. Its work comes first, and only its work is `locked` against other commands on
    this node. The timer cannot start this again before it has ended, so that work is repeated while the second bucket is slow.
    """
    if not settings.backup.interval:
        with files.unknown_on_error():
            age_file.forget(settings.node.state_dir)
        tell("no backup: backup.interval is 0, which switches scheduled backups off")
        if settings.backup.stream != "off":
            tell('WARNING: the stream grows until you type `zkboot backup` and `zkboot prune`; or set backup.stream = "off"')
        if second is not None:
            warn_if_moved(world, settings, tell)
        return

    def back_up(gap_there: str = "") -> Work:
        with locked():
            return back_up_if_due(world, store, settings, tell, gap_there)

    def copy(work: Work) -> str:
        if second is None:
            return ""
        return parallel.beside(
            partial(keep_copies, world, store, second, settings, work, tell),
            partial(attempt, "no backup is made now", back_up, tell),
            schedule.BESIDE_A_COPY,
        )

    try:
        work = back_up()
    except ZkbootError:
        attempt("the copies cannot be checked", partial(copy, Work()), tell)
        raise
    if (gap := copy(work)) and (work := back_up(gap)).node:
        copy(work)


def back_up_if_due(world: World, store: Store, settings: Settings, tell: Tell, gap_there: str = "") -> Work:
    """Do the scheduled work in the first bucket. `gap_there` is a gap in the stream of the second one.

    First, archives that are older than a verified backup are deleted. Then, if a backup is due and it is this node's turn, the
    node makes the backup, and deletes old backups. Raises UnknownFact if it is unknown whether this node should do this, and the
    errors of `make`.
    """
    interval, has_copies = settings.backup.interval, bool(settings.backup.copy_bucket)
    listed = own_backups(store, settings)
    gap = gap_there or gap_after(store, settings, listed, tell)
    if not has_copies:  # else the copies count
        remember(settings, listed, gap, listed)
    attempt(
        "archives of earlier data are not deleted",
        lambda: old_archives.delete_outdated(world, store, settings, listed, tell),
        tell,
    )
    terminating = world.metadata.terminating()
    kept = terminating and is_kept(world, settings, listed.date)
    overdue = due(store, settings, listed, min(interval, schedule.KEPT_INTERVAL) if kept else interval)
    if gap and (after_gap := schedule.due_after_gap(listed)) > overdue:
        overdue = after_gap
        tell(f"{gap}: a new backup goes on from there")
    grown = attempt("the stream's size is unknown", lambda: due_by_volume(store, settings, listed), tell) if overdue < 0 else None
    if grown is not None:
        overdue = grown
        tell("a backup is due, because the stream after the last one has grown long")
    if overdue < 0 and not schedule.unverified(listed):
        tell(f"no backup is due: the next one in {span(-overdue)}")
        return Work(gap)
    if terminating and not kept:
        tell("this node makes no backup: Auto Scaling is terminating this instance")
        return Work(gap)
    node = read_node(world, settings)
    if node.quorum is None and not kept:
        raise UnknownFact(
            "this node makes no backup: no quorum was found", "to back up this node's data anyway, run zkboot backup"
        )
    refusal = schedule.refusal(node.quorum, node.server_id, max(overdue, 0.0)) if node.quorum is not None and not kept else ""
    if refusal and not (listed.newest is None and is_first_follower(node)):
        tell(f"this node makes no backup now: {refusal}")
        return Work(gap)
    made = None
    with lease.held(world.store, settings.cluster, node.me.instance_id) as (held, _):
        if overdue >= 0:
            made = make(world, store, settings, node._replace(by_volume=grown is not None), held, tell)
        elif listed.newest is not None:
            newest = load(store, settings, listed.newest.name, node.me.instance_id)
            verify(store, settings, newest, node.me.instance_id, tell)
        attempt("old backups are not deleted", lambda: delete_old(world, store, settings, held, tell), tell)
    if not has_copies:
        remember(settings, own_backups(store, settings), "" if made else gap, listed)
    return Work(gap, node, made is not None)


def keep_copies(world: World, store: Store, second: Store, settings: Settings, work: Work, tell: Tell) -> str:
    """Do the scheduled work in the second bucket. Returns the gap in its stream if that makes a backup due, else "".

    The node that has had the turn makes the copies, and deletes old ones. If it has failed, the first node in the order does.
    """
    warn_if_moved(world, settings, tell)
    listed = own_backups(store, settings)
    node, copied = work.node, None if work.node else copies_of(listed, second, settings, tell)
    if copy_is_late(listed, copied):
        node = attempt("this node makes no copy", partial(if_first, world, settings), tell)
    if node is not None:
        copy_under_lease(world, store, second, settings, node, tell, prunes=True)
        listed = own_backups(store, settings)
        copied = copies_of(listed, second, settings, tell)
    gap = "" if work.made else gap_in_any(store, second, settings, listed, copied, tell)
    remember(settings, copied, gap, listed)
    return gap if gap and gap != work.gap and not work.node and schedule.due_after_gap(listed) >= 0 else ""


def if_first(world: World, settings: Settings) -> Node | None:
    """This node, if it stays and is the first in the order of turns. Raises UnknownFact."""
    if world.metadata.terminating():
        return None
    node = read_node(world, settings)
    return None if node.quorum is None or schedule.refusal(node.quorum, node.server_id, 0.0) else node


def warn_if_moved(world: World, settings: Settings, tell: Tell) -> None:
    """Ask the second bucket whether this cluster's data goes on elsewhere. The metrics then have the answer."""
    with files.unknown_on_error():
        generation = Generation.read(settings.node.data_dir)
    if generation is not None and (said := world.backups.moved(generation.identity.cluster_id)):
        tell(f"WARNING: {said}")


def is_first_follower(node: Node) -> bool:
    """This one does not leave a cluster's first backup to an observer: in a new cluster, observers are about to vote."""
    if node.quorum is None:
        return False
    voters = {voter.id for voter in node.quorum.configuration.voters}
    return node.server_id == min(voters & node.quorum.serving - {node.quorum.leader}, default=-1)


def is_kept(world: World, settings: Settings, date: float) -> bool:
    """Whether this instance cannot leave the ensemble, although Auto Scaling is terminating it. Also True if this is unknown.

    This is so if its termination has waited for longer than a node needs to leave. In the end AWS will terminate the instance
    with its data, which may be the last data that exists.
    """
    try:
        wait = world.group.wait(settings.aws.termination_hook)
    except UnknownFact:
        return True
    return wait is not None and date - wait.began > schedule.TIMER_PERIOD


def due(store: Store, settings: Settings, listed: Catalogue, interval: float) -> float:
    """For how many seconds a backup has been due; below 0 if no backup is due yet.

    The value also grows if there is no backup at all, or none of the present generation. So if a node cannot make the backup,
    other nodes take over.
    """
    found = schedule.due(listed, interval)
    if listed.newest is None:
        with files.unknown_on_error():
            known = age_file.read(settings.node.state_dir)
        return max(listed.date - known.as_of, 0.0) if known else found
    return max(found, 0.0) if superseded(store, settings, listed) else found


def due_by_volume(store: Store, settings: Settings, listed: Catalogue) -> float | None:
    """For how many seconds a backup has been due because a restore would replay too much; None if it is not."""
    newest = listed.newest_verified
    if newest is None or settings.backup.stream == "off":
        return None
    manifest = catalogue.load(store, settings.backup.prefix, newest.name)
    sizes = manifest.files[0].size, sum(file.size for file in manifest.files[1:])
    longest = schedule.longest_stream(*sizes)
    with files.unknown_on_error():
        logs = following(manifest.last, formats.named(f"{settings.node.log_dir}/version-2", formats.LOG))
        if logs and logs[0].zxid <= manifest.last + 1 and sum(os.stat(log.path).st_size for log in logs) < longest:
            return None  # this disk has all that was written since, and it is little: a quiet cluster asks nothing more
    late = schedule.due_by_volume(listed.date - newest.as_of, reach.volume(store, settings, manifest), *sizes)
    return late if late >= 0 else None


def was_verified(entry: Entry) -> bool:
    return entry.good


def was_drilled(entry: Entry) -> bool:
    return entry.drilled is not None or entry.differs is not None


def own_backups(
    store: Store,
    settings: Settings,
    counts: Callable[[Entry, Manifest], bool] = catalogue.has_all,
    enough: Callable[[Entry], bool] = was_verified,
) -> Catalogue:
    """The backups that decide when the next one is due, and how old the backed-up data are.

    Left out are backups of another cluster under the same prefix (the cluster's name was used before, or two clusters share the
    prefix), and backups that do not count by `counts`, such as a backup that was made without a quorum. Only the newest backups
    are checked, back to the newest one that counts and is `enough`. Older backups stay in the list unchecked.
    """
    backups = Repository(store, settings.backup.prefix)
    listed = backups.listed
    with files.unknown_on_error():
        generation = Generation.read(settings.node.data_dir)

    def mark_and_fail(entry: Entry, damage: Damaged) -> None:
        mark_damaged(store, settings, entry.name, os.uname().nodename, damage)
        raise damage

    entries = list(listed.entries)
    for entry, manifest in backups.usable(on_damage=mark_and_fail):
        foreign = generation is not None and manifest.cluster_id != generation.identity.cluster_id
        if foreign or not counts(entry, manifest):
            entries.remove(entry)
        elif enough(entry):
            break
    return listed._replace(entries=tuple(entries))


def superseded(store: Store, settings: Settings, listed: Catalogue) -> bool:
    """Whether the newest backup is of an earlier generation than this node's data.

    zkboot never restores such a backup by itself, so a new backup is needed at once.
    """
    with files.unknown_on_error():
        generation = Generation.read(settings.node.data_dir)
    if generation is None or listed.newest is None:
        return False
    manifest, identity = load(store, settings, listed.newest.name, os.uname().nodename), generation.identity
    return manifest.cluster_id == identity.cluster_id and manifest.generation < identity.generation


def make_now(world: World, store: Store, settings: Settings, tell: Tell, second: Store | None = None) -> None:
    """Make the backup that an operator asked for: of this node's data, now, even without a quorum."""
    node = read_node(world, settings)
    if not node.has_all:
        tell("no quorum was found: this backup holds only this node's data, and other nodes may have newer data")
    with lease.held(world.store, settings.cluster, node.me.instance_id) as (held, _):
        made = make(world, store, settings, node, held, tell)
    if second is not None:
        copy_under_lease(world, store, second, settings, node, tell)
    listed = own_backups(store, settings)
    copied = copies_of(listed, second, settings, tell)
    remember(settings, copied, "" if made else gap_in_any(store, second, settings, listed, copied, tell), listed)


def make_first(world: World, store: Store, settings: Settings, tell: Tell, second: Store | None = None) -> None:
    """Make the first backup of the generation that this node has begun. It leads, so the backup is never a cold one.

    Another node may still hold the lease for a backup of the former generation, or make this very backup.
    """
    hot = settings._replace(backup=settings.backup._replace(mode="hot"))
    end, waits = world.clock.monotonic() + lease.LASTS + lease.RENEWED, False
    while True:
        try:
            return make_now(world, store, hot, tell, second)
        except lease.LeaseTaken:
            if world.clock.monotonic() >= end:
                raise
        if not waits:
            tell("waiting: another node is working on the backups")
        waits = True
        world.clock.sleep(settings.timing.turn_pause)


def drill_scheduled(world: World, store: Store, settings: Settings, tell: Tell) -> None:
    """Make a scheduled drill of the newest backup, if a drill is due and it is this node's turn.

    The timer for drills calls this on every node. Raises UnknownFact if it is unknown whether this node should make the drill,
    and the errors of `drill`.
    """
    scratch.Scratch(settings, sizing.SMALLEST_HEAP).remove()
    interval = settings.backup.drill_interval
    if not interval:
        tell("no drill: backup.drill_interval is 0, which switches scheduled drills off")
        return
    listed = own_backups(store, settings, enough=was_drilled)  # without imports: each of them was drilled, too
    overdue = schedule.drill_due(listed, interval)
    if listed.newest is None or overdue < 0:
        tell(f"no drill is due: the next one in {span(-overdue)}" if listed.newest else "no drill: there is no backup yet")
        return
    node = read_node(world, settings)
    if node.quorum is None:
        raise UnknownFact("this node makes no drill: no quorum was found", "to make one anyway, run zkboot verify --drill")
    refusal = schedule.refusal(node.quorum, node.server_id, overdue)
    if refusal:
        tell(f"this node makes no drill now: {refusal}")
        return
    with lease.held(world.store, settings.cluster, node.me.instance_id):
        manifest = load(store, settings, listed.newest.name, node.me.instance_id)
        drill.drill(store, settings, manifest, node.me.instance_id, tell)


def prune_now(world: World, store: Store, settings: Settings, tell: Tell) -> None:
    """Delete old backups now, because an operator asked for it."""
    with lease.held(world.store, settings.cluster, world.metadata.me().instance_id) as (held, _):
        if not delete_old(world, store, settings, held, tell):
            tell("nothing to delete: the retention rules keep every backup")


def delete_old(
    world: World, store: Store, settings: Settings, held: lease.Lease, tell: Tell, first: Listed | None = None
) -> bool:
    """Delete old backups. Returns whether there was anything to delete.

    For copies in the second bucket, `first` has the backups of the first bucket.
    """
    planned = prune.plan(world, store, settings, first)
    prune.prune(store, settings, planned, held.confirm, tell)
    attempt("the stream is not merged", lambda: merge_stream(store, settings, held, tell), tell)
    return bool(planned.delete or planned.left or planned.segments)


def merge_stream(store: Store, settings: Settings, held: lease.Lease, tell: Tell) -> None:
    with files.unknown_on_error():
        generation = Generation.read(settings.node.data_dir)
    if generation is not None:
        keep.merge(store, prefix_of(settings.backup.prefix), generation.identity.cluster_id, held.confirm, tell)


def copy_under_lease(
    world: World, first: Store, second: Store, settings: Settings, node: Node, tell: Tell, prunes: bool = False
) -> None:
    """Make the missing copies, and if it `prunes`, delete old ones. This has a lease of its own, so no backup waits for it."""
    try:
        with lease.held(world.store, settings.cluster, node.me.instance_id, lease.COPIES) as (held, _):
            copy_over(first, second, settings, node, held, tell)
            if prunes:
                what, prefix = "old copies are not deleted", settings.backup.prefix
                attempt(what, lambda: delete_old(world, second, settings, held, tell, table.read(first, prefix)), tell)
    except ZkbootError as error:
        tell(f"nothing more is copied to {settings.backup.copy_bucket} now: {error}")


def copy_over(first: Store, second: Store, settings: Settings, node: Node, held: lease.Lease, tell: Tell) -> None:
    what = f"copying to {settings.backup.copy_bucket} failed and is tried again later"
    attempt(what, lambda: copies.copy_missing(first, second, settings, node.me.instance_id, held.confirm, tell), tell)


def any_copy(entry: Entry, manifest: Manifest) -> bool:
    """Count every copy.

    Only the first bucket has the marks that say whether a backup is current, so `has_all` cannot judge copies.
    """
    return True


def copies_of(listed: Catalogue, second: Store | None, settings: Settings, tell: Tell) -> Catalogue | None:
    """This cluster's copies in the second bucket. Without a second bucket, these are the backups themselves.

    None if the copies cannot be read. Then `tell` gets the reason.
    """
    if second is None:
        return listed
    copied = attempt("the copies cannot be checked", lambda: own_backups(second, settings, any_copy), tell)
    return copied.as_current_as(listed.entries) if copied else None


def copy_is_late(listed: Catalogue, copied: Catalogue | None) -> bool:
    """Whether a copy is overdue: the node that made the backup did not copy it, or the result of its drill."""
    lacking = copies.missing(listed, copied) if copied is not None else ()
    if copied is not None and copies.unmarked(listed, copied):
        return True
    return any(listed.date - (entry.verified or 0.0) > schedule.TIMER_PERIOD for entry in lacking)


def attempt(what: str, work: Callable[[], T], tell: Tell) -> T | None:
    """Do work whose failure must not stop the backup itself. If it fails, `tell` gets the reason, and a later run tries again."""
    try:
        return work()
    except Stale:
        raise
    except ZkbootError as error:
        tell(f"{what}: {error}")
        return None


def gap_in_any(
    store: Store, second: Store | None, settings: Settings, listed: Catalogue, copied: Catalogue | None, tell: Tell
) -> str | None:
    """The same as `gap_after`, for the stream in the first bucket and for that in the second one."""
    gap = gap_after(store, settings, listed, tell)
    if not gap and second is not None and copied is not None and (there := gap_after(second, settings, copied, tell)):
        return f"in {settings.backup.copy_bucket}, {there}"
    return gap


def gap_after(store: Store, settings: Settings, listed: Catalogue, tell: Tell) -> str | None:
    """Why the stream does not go on from the newest verified backup; "" if it does, None if that is unknown or it is off."""
    found = attempt("the stream cannot be checked", lambda: reach.of_backups(store, settings, listed), tell)
    return found.gap if found else None


def remember(settings: Settings, listed: Catalogue | None, gap: str | None, drilled: Catalogue | None = None) -> None:
    """Store the age of the newest verified backup on this node, because the store is not asked each minute.

    If the backups are unknown, the earlier value stays, and its age grows. `gap` is that of the stream after the backup.
    `drilled` are the backups in the first bucket, which has the results of the drills.
    """
    if listed is None:
        return
    newest = listed.newest_verified
    as_of = newest.as_of if newest else listed.date
    found = age_file.NewestBackup(newest.name if newest else None, as_of, listed.date, gap)
    with files.unknown_on_error():
        age_file.write(settings.node.state_dir, found._replace(drill=drill_trouble(settings, drilled) if drilled else None))


def drill_trouble(settings: Settings, listed: Catalogue) -> str:
    """Why the last drill failed or could not run; "" if it passed. Raises OSError."""
    own = drill.failure(settings, max((entry.drilled or 0.0 for entry in listed.entries), default=0.0))
    return schedule.drill_trouble(listed, settings.backup.drill_interval) or own
