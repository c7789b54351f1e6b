"""The checks before `reseed`, `restore` or `create` prompts for confirmation: whether it is possible, and what data is lost."""

from argparse import Namespace
from functools import partial

from zkboot.actions.seeding import find_last_kept
from zkboot.backup.repository import BackupRepository
from zkboot.backup.restore_source import parse_restore_source
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.loop.cycle import plan_cycle
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import ClusterRecord, GenerationState, KeptTransaction, Observation, Unknown
from zkboot.operator import preconditions
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.data_loss import backup_is_lossless
from zkboot.policy.lost_periods import describe_period
from zkboot.restore.plans import RestorePlan
from zkboot.settings.keys import Settings
from zkboot.stream import point_in_time, search
from zkboot.world import World
from zkboot.zxids import counter_of

SESSIONS_END_MESSAGE = "all sessions end"


def describe_loss_before_prompt(options: Namespace, world: World, settings: Settings, command_name: str) -> str:
    """Return the sentence about what `reseed` or `create` gives up.

    Raises CommandRefused now if the command would refuse after the prompt. The command repeats these checks, and has more.
    """
    observation = None if _is_already_confirmed(options, settings) else _try_observe_cluster(world, settings)
    _refuse_if_paused_or_serving(world, settings, observation, options.replace_live)
    if command_name == "create":
        return f"All writes from the cluster's creation until now are lost, and {SESSIONS_END_MESSAGE}"
    data = observation.disk.data if observation else None
    data_end = KeptTransaction(data.zxid, world.backups.read_logged_time(data.zxid)) if data else KeptTransaction(0, None)
    return _describe_lost_period(world, observation, data_end)


def _describe_lost_period(world: World, observation: Observation | None, data_end: KeptTransaction) -> str:
    since = data_end.made_at
    if observation and isinstance(observation.record, ClusterRecord):
        kept = read_or_unknown(partial(find_last_kept, world, observation.record, data_end))
        since = None if isinstance(kept, Unknown) else kept.made_at
    return f"Writes {describe_period(since, None)} may be lost, and {SESSIONS_END_MESSAGE}"


def _is_already_confirmed(options: Namespace, settings: Settings) -> bool:
    """Whether the operator has confirmed already, so that no prompt will appear."""
    if operator := getattr(options, "operator", None):
        return bool(operator.agreed)
    return bool(options.confirm == settings.cluster)


def _try_observe_cluster(world: World, settings: Settings) -> Observation | None:
    """Observe the cluster, or return None if nothing is known.

    The operator is then asked all the same, and the command decides.
    """
    try:
        return plan_cycle(world, settings).observation
    except UnknownFact:
        return None


def _refuse_if_paused_or_serving(world: World, settings: Settings, observation: Observation | None, replace_live: bool) -> None:
    if observation is None or not isinstance(observation.record, ClusterRecord):
        return
    preconditions.require_not_paused(world, settings)
    # The command may be typed again.
    is_repeated = observation.record.intent is not None or observation.record.state is GenerationState.RESTORING
    if replace_live or is_repeated:
        return
    if serving := preconditions.explain_why_ensemble_may_serve(observation, observation.record):
        raise preconditions.CommandRefused(f"{serving}: nothing was done. To replace it anyway, add --replace-live")


def describe_restore_effect(
    options: Namespace, world: World, repository: BackupRepository, settings: Settings, restore_plan: RestorePlan
) -> str:
    """Describe the effect of a restore, and which data is lost by it. Raises CommandRefused."""
    if not restore_plan.cluster_has_record or (_is_already_confirmed(options, settings) and not options.dry_run):
        return restore_plan.effect_description
    observation = _try_observe_cluster(world, settings)
    if not options.dry_run:
        _refuse_if_paused_or_serving(world, settings, observation, options.replace_live)
    period = _describe_lost_period(world, observation, KeptTransaction(restore_plan.last_zxid, restore_plan.last_timestamp))
    if observation is None or not isinstance(observation.record, ClusterRecord):
        return f"{restore_plan.effect_description}. It is unknown how many later transactions are lost. {period}"
    if (
        parse_restore_source(restore_plan.source).stream_cluster_id or restore_plan.manifest.cluster_id
    ) != observation.record.cluster_id:
        return f"{restore_plan.effect_description}. All present data leaves the ensemble, and {SESSIONS_END_MESSAGE}"
    if _is_provably_lossless(world, observation, restore_plan):
        return f"{restore_plan.effect_description}. No write is lost"
    lost_transactions = _describe_lost_transactions(repository, observation.record.cluster_id, restore_plan.last_zxid)
    return f"{restore_plan.effect_description}. {lost_transactions}. {period}"


def _is_provably_lossless(world: World, observation: Observation, restore_plan: RestorePlan) -> bool:
    try:
        return backup_is_lossless(ClusterView(observation), world.backups.describe_backup(restore_plan.source))
    except UnknownFact:
        return False


def _describe_lost_transactions(repository: BackupRepository, cluster_id: str, last_zxid: int) -> str:
    """Describe the transactions after `last_zxid`. Their count is a lower bound, because the bucket may lack the newest ones."""
    try:
        end = search.find_restore_chain(repository, point_in_time.LATEST, cluster_id, allow_failed_drill=True)
        spans = end.stream.find_spans_between(last_zxid, end.last_zxid) if last_zxid < end.last_zxid else []
    except ZkbootError as error:
        return f"All later transactions leave the ensemble (their number is unknown: {error.problem})"
    if spans is None:
        return "All transactions of the present history since then leave the ensemble"
    # A span that ends at counter 0 is the jump to a new epoch, and holds no transactions.
    count = sum(span.last_zxid - span.after_zxid for span in spans if counter_of(span.last_zxid))
    if not count:
        return "Writes that have not reached the bucket leave the ensemble"
    return f"At least {count:,} later {'transaction leaves' if count == 1 else 'transactions leave'} the ensemble"
