"""This module adds the best backup to an observation. The search is slow, so it runs only if it can affect the decision."""

from zkboot.loop.unknown_facts import learn
from zkboot.model import (
    Backup,
    Observation,
    Record,
    Unknown,
)
from zkboot.policy import losses, plan, reported
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.majority_lost import may_lose_writes
from zkboot.policy.ranking import Rank
from zkboot.policy.table import BY_NUMBER
from zkboot.world import World


def with_backup(world: World, seen: Observation) -> Observation:
    """Add the best backup to the observation, if a backup can affect the decision and none was added before."""
    record = seen.record
    if seen.backup is not None or not isinstance(record, Record) or not backup_decides(seen):
        return seen
    seen = seen._replace(moved=world.backups.moved(record.cluster_id))
    seen = seen._replace(backup=learn(lambda: best_backup(world, ClusterView(reported(seen)[1]), record)))
    return seen if seen.moved else with_copy(world, seen, record)


def with_copy(world: World, seen: Observation, record: Record) -> Observation:
    """Add what the copy bucket holds, if the cycle would otherwise halt, or recover without a proof that nothing is lost."""
    row = plan(seen).name
    view = ClusterView(reported(seen)[1])
    newest_zxid = max([view.backup.zxid if view.backup else 0, *(held.rank[1] for held in view.holdings)])
    if row in ("reseed", "restore") and may_lose_writes(view):
        seen = seen._replace(copy_ahead=learn(lambda: world.backups.copy_ahead(record.cluster_id, newest_zxid)))
        row = plan(seen).name
    if row == "operator_chooses":
        return seen._replace(copy=world.backups.better_copy(record.cluster_id, newest_zxid))
    return seen


def best_backup(world: World, view: ClusterView, record: Record) -> Backup | None:
    """Return the state in the bucket that provably has every acknowledged write, else the newest state. Raises UnknownFact."""

    def reaching(ends: list[Rank]) -> Backup | None:
        states = ((epoch, world.backups.reaching(record.cluster_id, zxid)) for epoch, zxid in ends)
        return next((found._replace(epoch=epoch) for epoch, found in states if found), None)

    if proved := reaching(losses.wanted_ends(view)):
        return proved
    newest = world.backups.newest(record.cluster_id)
    if newest is None:
        return None
    return reaching(losses.reported_ends(view, newest.zxid)) or newest


def backup_decides(seen: Observation) -> bool:
    """Whether a backup can affect the decision: too few voters remain, or the group's last members are terminating.

    A backup does not matter while an operator's intent stands or a seed is at work. A row above those that compare backups
    decides then, and the search for the newest backup would only delay the cycle.
    """
    view = ClusterView(seen)
    if view.group is None or isinstance(seen.reports, Unknown):
        return False
    if seen.terminating is True and view.group.desired == 0:
        return True
    return seen.quorum is None and BY_NUMBER[plan(seen).row].compares_backups
