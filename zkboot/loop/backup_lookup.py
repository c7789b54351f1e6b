"""This module adds the best backup to an observation. The search is slow, so it runs only if it can affect the decision."""

from zkboot.loop.unknown_facts import learn
from zkboot.model import BackupSummary, ClusterRecord, Observation, Unknown
from zkboot.policy import apply_due_report, data_loss, plan_cycle
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.majority_lost import recovery_may_lose_writes
from zkboot.policy.ranking import DataRank
from zkboot.policy.table import ROWS_BY_NUMBER
from zkboot.world import World


def with_backup(world: World, seen: Observation) -> Observation:
    """Add the best backup to the observation, if a backup can affect the decision and none was added before."""
    record = seen.record
    if seen.backup is not None or not isinstance(record, ClusterRecord) or not backup_decides(seen):
        return seen
    seen = seen._replace(move_notice=world.backups.moved(record.cluster_id))
    seen = seen._replace(backup=learn(lambda: best_backup(world, ClusterView(apply_due_report(seen)[1]), record)))
    return seen if seen.move_notice else with_copy(world, seen, record)


def with_copy(world: World, seen: Observation, record: ClusterRecord) -> Observation:
    """Add what the copy bucket holds, if the cycle would otherwise halt, or recover without a proof that nothing is lost."""
    row = plan_cycle(seen).name
    view = ClusterView(apply_due_report(seen)[1])
    newest_zxid = max(
        [view.newest_backup.zxid if view.newest_backup else 0, *(held.rank[1] for held in view.ranked_survivor_data)]
    )
    if row in ("reseed", "restore") and recovery_may_lose_writes(view):
        seen = seen._replace(newer_backup_in_copy=learn(lambda: world.backups.copy_ahead(record.cluster_id, newest_zxid)))
        row = plan_cycle(seen).name
    if row == "operator_chooses":
        return seen._replace(copy_restore_advice=world.backups.better_copy(record.cluster_id, newest_zxid))
    return seen


def best_backup(world: World, view: ClusterView, record: ClusterRecord) -> BackupSummary | None:
    """Return the state in the bucket that provably has every acknowledged write, else the newest state. Raises UnknownFact."""

    def reaching(ends: list[DataRank]) -> BackupSummary | None:
        states = ((epoch, world.backups.reaching(record.cluster_id, zxid)) for epoch, zxid in ends)
        return next((found._replace(epoch=epoch) for epoch, found in states if found), None)

    if proved := reaching(data_loss.lossless_log_ends_to_search(view)):
        return proved
    newest = world.backups.newest(record.cluster_id)
    if newest is None:
        return None
    return reaching(data_loss.reported_log_ends_after(view, newest.zxid)) or newest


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
    return seen.quorum is None and ROWS_BY_NUMBER[plan_cycle(seen).row].needs_newest_backup
