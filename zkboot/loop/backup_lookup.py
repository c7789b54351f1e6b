"""This module adds the best backup to an observation. The search is slow, so it runs only if it can affect the decision."""

from zkboot.errors import UnknownFact
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import BackupSummary, ClusterIdentity, ClusterRecord, Observation, StreamEnds, Unknown
from zkboot.policy import apply_due_report, data_loss, plan_cycle
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.dead_hosts import view_after_termination, waits_for_dead_hosts
from zkboot.policy.majority_lost import recovery_may_lose_writes
from zkboot.policy.ranking import DataRank
from zkboot.policy.table import ROWS_BY_NUMBER
from zkboot.world import World


def add_backup_if_relevant(world: World, observation: Observation) -> Observation:
    """Add the best backup to the observation, if a backup can affect the decision and none was added before."""
    record = observation.record
    if record is None and observation.quorum is None and not isinstance(observation.witnesses, Unknown) and observation.witnesses:
        return observation._replace(copy_restore_advice=world.backups.suggest_restore_without_record())
    if observation.backup is not None or not isinstance(record, ClusterRecord) or not can_backup_affect_decision(observation):
        return observation
    observation = observation._replace(move_notice=world.backups.describe_move(record.cluster_id))
    is_forked = read_or_unknown(lambda: is_current_data_forked(world, record))
    if isinstance(is_forked, Unknown):
        return observation._replace(backup=is_forked)
    observation = observation._replace(is_forked=is_forked)
    decision = plan_cycle(observation)
    needs_backup_now = ROWS_BY_NUMBER[decision.row].needs_newest_backup
    if observation.quorum is None and not needs_backup_now and waits_for_dead_hosts(ClusterView(observation), decision):
        return add_facts_for_dead_hosts(world, observation, record)
    observation = add_best_backup(world, observation, ClusterView(apply_due_report(observation)[1]), record)
    return observation if observation.move_notice else add_copy_bucket_facts(world, observation, record)


def is_current_data_forked(world: World, record: ClusterRecord) -> bool:
    """Whether a generation from which a recovery may continue has two pasts. Raises UnknownFact."""
    return bool(data_loss.list_current_forks(record, world.backups.find_forked_generations(record.cluster_id)))


def add_copy_bucket_facts(world: World, observation: Observation, record: ClusterRecord) -> Observation:
    """Add what the copy bucket holds, if the cycle would otherwise halt, or recover without a proof that nothing is lost."""
    row = plan_cycle(observation).name
    view = ClusterView(apply_due_report(observation)[1])
    if row in ("reseed", "restore"):
        observation = observation._replace(newer_backup_in_copy=find_newer_backup_in_copy(world, view, record))
        row = plan_cycle(observation).name
    if row == "operator_chooses":
        advice = world.backups.suggest_copy_bucket_restore(record.cluster_id, newest_known_zxid(view))
        return observation._replace(copy_restore_advice=advice)
    return observation


def add_facts_for_dead_hosts(world: World, observation: Observation, record: ClusterRecord) -> Observation:
    """Add what a recovery will find in the buckets once the dead hosts are terminated, and how long their hooks wait."""
    afterwards = view_after_termination(ClusterView(apply_due_report(observation)[1]))
    observation = add_best_backup(world, observation, afterwards, record)
    afterwards = ClusterView(afterwards.observation._replace(backup=observation.backup, streamed_zxid=observation.streamed_zxid))
    hook = observation.resource_names.termination_hook
    return observation._replace(
        newer_backup_in_copy=find_newer_backup_in_copy(world, afterwards, record),
        termination_timeout=read_or_unknown(lambda: world.group.get_hook_timeout(hook)) if hook else 0.0,
    )


def find_newer_backup_in_copy(world: World, view: ClusterView, record: ClusterRecord) -> BackupSummary | None | Unknown:
    """Return the state that only the copy bucket has, unless the recovery provably loses no write without it."""
    if not recovery_may_lose_writes(view):
        return None
    return read_or_unknown(lambda: world.backups.find_newer_in_copy_bucket(record.cluster_id, newest_known_zxid(view)))


def newest_known_zxid(view: ClusterView) -> int:
    return max([view.newest_backup.zxid if view.newest_backup else 0, *(held.rank[1] for held in view.ranked_survivor_data)])


def add_best_backup(world: World, observation: Observation, view: ClusterView, record: ClusterRecord) -> Observation:
    """Add the best backup for a recovery in that view, and the stream's end, which may contradict the view's final data."""
    try:
        streamed_zxid = read_streamed_zxid(world, view)
        backup = find_best_backup(world, ClusterView(view.observation._replace(streamed_zxid=streamed_zxid)), record)
    except UnknownFact as error:
        return observation._replace(backup=Unknown(str(error)))
    return observation._replace(backup=backup, streamed_zxid=streamed_zxid)


def read_streamed_zxid(world: World, view: ClusterView) -> int:
    """Return the stream's last committed transaction, if the final data of a voter lacks it; else 0. Raises UnknownFact."""
    ends = [zxid for _, zxid in data_loss.list_final_ranks(data_loss.view_of_last_generation_with_writes(view))]
    return list_stream_ends(world, view, min(ends)).committed_zxid if ends else 0


def list_stream_ends(world: World, view: ClusterView, after_zxid: int) -> StreamEnds:
    """Return the ends in the stream of the last generation that may have writes. Raises UnknownFact."""
    record = data_loss.view_of_last_generation_with_writes(view).record
    assert record is not None
    return world.backups.list_stream_ends(ClusterIdentity(record.cluster_id, record.generation), max(after_zxid, 0))


def find_best_backup(world: World, view: ClusterView, record: ClusterRecord) -> BackupSummary | None:
    """Return the state in the bucket that provably has every acknowledged write, else the newest state. Raises UnknownFact."""

    def find_first_restorable(ends: list[DataRank]) -> BackupSummary | None:
        states = ((epoch, world.backups.find_restorable_ending_at(record.cluster_id, zxid)) for epoch, zxid in ends)
        return next((backup._replace(epoch=epoch) for epoch, backup in states if backup), None)

    lossless = find_first_restorable(data_loss.lossless_log_ends_to_search(view))
    newest = world.backups.find_newest_restorable(record.cluster_id)
    # A backup may have more than the members have reported, if they came back from snapshots and have no stream.
    if lossless and not (newest and newest.identity == lossless.identity and newest.zxid > lossless.zxid):
        return lossless
    if newest is None:
        return None
    tail_zxids = list_stream_ends(world, view, newest.zxid).tail_zxids
    return find_first_restorable(data_loss.known_log_ends_after(view, newest.zxid, tail_zxids)) or newest


def can_backup_affect_decision(observation: Observation) -> bool:
    """Whether a backup can affect the decision: too few voters remain, hosts are dead, or the last members are terminating.

    A backup does not matter while an operator's intent stands or a seed is at work. A row above those that compare backups
    decides then, and the search for the newest backup would only delay the cycle.
    """
    view = ClusterView(observation)
    if view.group is None or isinstance(observation.reports, Unknown):
        return False
    if observation.terminating is True and view.group.desired == 0:
        return True
    if observation.quorum is not None:
        return False
    decision = plan_cycle(observation)
    return ROWS_BY_NUMBER[decision.row].needs_newest_backup or waits_for_dead_hosts(view, decision)
