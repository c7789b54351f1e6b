"""These functions are the entry points of `zkboot backup`, `zkboot prune` and the timers on one node."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import NamedTuple

from zkboot import files, parallel
from zkboot.backup import age_file
from zkboot.backup.catalogue import Catalogue
from zkboot.backup.repository import Repository
from zkboot.backup.verify import Tell, read_back
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.restore import drill, scratch
from zkboot.settings import sizing
from zkboot.settings.loading import Settings
from zkboot.stream.buckets import Buckets
from zkboot.text import span
from zkboot.upkeep import copies, due, lease, old_archives, prune, schedule
from zkboot.upkeep.inventory import gap_after, own_backups, remember, was_drilled
from zkboot.upkeep.lease import attempt
from zkboot.upkeep.making import make
from zkboot.upkeep.node import Node, identity_on_disk, read_node
from zkboot.world import World


class Work(NamedTuple):
    """What this node has done in the primary bucket during one scheduled run."""

    gap: str | None = None  # the gap that the stream had before the run
    node: Node | None = None  # this node's facts, if this node did the work
    made: bool = False  # False if only a marker was written


def scheduled(
    world: World,
    buckets: Buckets,
    settings: Settings,
    tell: Tell,
    locked: Callable[[], AbstractContextManager[None]] = nullcontext,
) -> None:
    """Do the scheduled work on backups. The backup timer calls this on every node. Raises the errors of `back_up_if_due`.

    The primary bucket never waits for the copy bucket. The work in the primary bucket comes first, and only that work holds
    `local_lock` against other commands on this node. The timer cannot start a second run before this run has ended, so the work
    in the primary bucket is repeated while the copy bucket is slow.
    """
    if not settings.backup.interval:
        with files.unknown_on_error():
            age_file.forget(settings.node.state_dir)
        tell("no backup: backup.interval is 0, which switches scheduled backups off")
        if buckets.first.streamed:
            tell('WARNING: the stream grows until you type `zkboot backup` and `zkboot prune`; or set backup.stream = "off"')
        warn_if_moved(world, settings, tell)
        return

    def back_up(gap_there: str = "") -> Work:
        with locked():
            return back_up_if_due(world, buckets.first, settings, tell, gap_there)

    def copy(work: Work) -> str:
        if buckets.copy is None:
            warn_if_moved(world, settings, tell)
            return ""
        return parallel.beside(
            partial(keep_copies, world, buckets, settings, work, tell),
            partial(attempt, "no backup is made now", back_up, tell),
            schedule.BESIDE_A_COPY,
        )

    try:
        work = back_up()
    except ZkbootError:
        attempt("the copies cannot be checked", partial(copy, Work()), tell)
        raise
    gap = copy(work)
    if gap:
        second_outcome = back_up(gap)
        if second_outcome.node:
            copy(second_outcome)


def back_up_if_due(world: World, first: Repository, settings: Settings, tell: Tell, gap_there: str = "") -> Work:
    """Do the scheduled work in the primary bucket. `copy_stream_gap` describes a gap in the copy bucket's stream.

    First, quarantined data that is older than a verified backup is deleted. Then, if a backup is due and no other member ranks
    before this node, the node makes the backup, and deletes old backups. Raises UnknownFact if it is unknown whether this node
    should do the work, and the errors of `create_and_verify_backup`.
    """
    listed = own_backups(first, settings)
    gap = gap_there or gap_after(first, listed, tell)
    if not settings.backup.copy_bucket:  # with a copy bucket, the age of the copies is reported instead
        remember(settings, listed, gap, listed)
    outdated = partial(old_archives.delete_outdated, world, first, settings, listed, tell)
    attempt("archives of earlier data are not deleted", outdated, tell)
    terminating = world.metadata.terminating()
    kept = terminating and due.is_kept(world, settings, listed.date)
    overdue, by_volume = how_overdue(first, settings, listed, gap, kept, tell)
    if overdue < 0 and not schedule.unverified(listed):
        tell(f"no backup is due: the next one in {span(-overdue)}")
        return Work(gap)
    if terminating and not kept:
        tell("this node makes no backup: Auto Scaling is terminating this instance")
        return Work(gap)
    node = read_node(world, settings)
    refusal = "" if kept else due.why_not_now(node, listed, overdue)
    if refusal:
        tell(f"this node makes no backup now: {refusal}")
        return Work(gap)
    made = None
    me = node.me.instance_id
    with lease.held(world.store, settings.cluster, me) as (held, _):
        if overdue >= 0:
            made = make(world, first, settings, node._replace(by_volume=by_volume), held, tell)
        elif listed.newest is not None:
            read_back(first, first.manifest_or_mark(listed.newest.name, me), me, tell)
        attempt("old backups are not deleted", lambda: prune.delete_old(world, first, settings, held, tell), tell)
    if not settings.backup.copy_bucket:
        remember(settings, own_backups(first, settings), "" if made else gap, listed)
    return Work(gap, node, made is not None)


def how_overdue(
    first: Repository, settings: Settings, listed: Catalogue, gap: str | None, kept: bool, tell: Tell
) -> tuple[float, bool]:
    """Return for how many seconds a backup has been due, and whether the stream's size is the only cause.

    `due_checks.is_termination_stalled` explains `termination_stalled`.
    """
    interval = settings.backup.interval
    overdue = due.by_time(first, settings, listed, min(interval, schedule.KEPT_INTERVAL) if kept else interval)
    after_gap = schedule.due_after_gap(listed)
    if gap and after_gap > overdue:
        overdue = after_gap
        tell(f"{gap}: a new backup goes on from there")
    if overdue >= 0:
        return overdue, False
    grown = attempt("the stream's size is unknown", lambda: due.by_volume(first, settings, listed), tell)
    if grown is None:
        return overdue, False
    tell("a backup is due, because the stream after the last one has grown long")
    return grown, True


def keep_copies(world: World, buckets: Buckets, settings: Settings, work: Work, tell: Tell) -> str:
    """Do the scheduled work in the copy bucket. Return the gap in its stream if that gap makes a backup due, else "".

    The node that has acted in the primary bucket makes the copies, and deletes old copies. If that node has failed, the member
    that ranks first does the work.
    """
    warn_if_moved(world, settings, tell)
    listed = own_backups(buckets.first, settings)
    node = work.node
    copied = None if node else copies.copies_of(buckets, settings, listed, tell)
    if copies.copy_is_late(listed, copied):
        node = attempt("this node makes no copy", partial(due.if_first, world, settings), tell)
    if node is not None:
        copies.copy_under_lease(world, buckets, settings, node, tell, prunes=True)
        listed = own_backups(buckets.first, settings)
        copied = copies.copies_of(buckets, settings, listed, tell)
    gap = "" if work.made else copies.gap_in_any(buckets, listed, copied, tell)
    remember(settings, copied, gap, listed)
    if not gap or gap == work.gap or work.node:
        return ""
    return gap if schedule.due_after_gap(listed) >= 0 else ""


def warn_if_moved(world: World, settings: Settings, tell: Tell) -> None:
    """Log a warning if this cluster's data continues in another cluster. The check also caches its answer for the metrics."""
    own = identity_on_disk(settings)
    if own is None:
        return
    warning = world.backups.moved(own.cluster_id)
    if warning:
        tell(f"WARNING: {warning}")


def make_now(world: World, buckets: Buckets, settings: Settings, tell: Tell) -> None:
    """Make the backup that an operator asked for. The backup is made at once from this node's data, even without a quorum."""
    node = read_node(world, settings)
    if not node.has_all:
        tell("no quorum was found: this backup holds only this node's data, and other nodes may have newer data")
    with lease.held(world.store, settings.cluster, node.me.instance_id) as (held, _):
        made = make(world, buckets.first, settings, node, held, tell)
    copies.copy_under_lease(world, buckets, settings, node, tell)
    listed = own_backups(buckets.first, settings)
    copied = copies.copies_of(buckets, settings, listed, tell)
    remember(settings, copied, "" if made else copies.gap_in_any(buckets, listed, copied, tell), listed)


def make_first(world: World, buckets: Buckets, settings: Settings, tell: Tell) -> None:
    """Make the first backup of the generation that this node has seeded. This node is the leader, so the backup is never cold.

    Another node may still hold the lease for a backup of the former generation, or may be making this very backup.
    """
    hot = settings._replace(backup=settings.backup._replace(mode="hot"))
    end = world.clock.monotonic() + lease.LASTS + lease.RENEWED
    waits = False
    while True:
        try:
            return make_now(world, buckets, hot, tell)
        except lease.LeaseTaken:
            if world.clock.monotonic() >= end:
                raise
        if not waits:
            tell("waiting: another node is working on the backups")
        waits = True
        world.clock.sleep(settings.timing.turn_pause)


def drill_scheduled(world: World, first: Repository, settings: Settings, tell: Tell) -> None:
    """Run a scheduled drill of the newest backup, if a drill is due and no other member ranks before this node.

    The drill timer calls this on every node. Raises UnknownFact if it is unknown whether this node should run the drill, and the
    errors of the drill itself.
    """
    scratch.Scratch(settings, sizing.SMALLEST_HEAP).remove()
    interval = settings.backup.drill_interval
    if not interval:
        tell("no drill: backup.drill_interval is 0, which switches scheduled drills off")
        return
    listed = own_backups(first, settings, enough=was_drilled)  # leaves out imports, which have drill markers too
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
        manifest = first.manifest_or_mark(listed.newest.name, node.me.instance_id)
        drill.drill(first, settings, manifest, node.me.instance_id, tell)


def prune_now(world: World, first: Repository, settings: Settings, tell: Tell) -> None:
    """Delete old backups now, because an operator asked for it."""
    with lease.held(world.store, settings.cluster, world.metadata.me().instance_id) as (held, _):
        if not prune.delete_old(world, first, settings, held, tell):
            tell("nothing to delete: the retention rules keep every backup")
