"""The checks before `reseed`, `restore` or `create` prompts for confirmation: whether it is possible, and what data is lost."""

from argparse import Namespace

from zkboot.backup.repository import BackupRepository
from zkboot.backup.restore_source import parse_restore_source
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.loop.cycle import plan_cycle
from zkboot.model import ClusterRecord, GenerationState, Observation
from zkboot.operator import preconditions
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.data_loss import backup_is_lossless
from zkboot.restore.plans import RestorePlan
from zkboot.settings.keys import Settings
from zkboot.stream import point_in_time, search
from zkboot.world import World

COUNTER = (1 << 32) - 1  # the part of a zxid that counts within its epoch
SESSIONS = "all sessions end"


def expect_possible(options: Namespace, world: World, settings: Settings) -> None:
    """Raise CommandRefused now if the command would refuse after the prompt. The command repeats these checks, and has more."""
    if not _is_answered(options, settings):
        _expect_possible(world, settings, _look(world, settings), options.replace_live)


def _is_answered(options: Namespace, settings: Settings) -> bool:
    """Whether the operator has confirmed already, so that no prompt will appear."""
    if operator := getattr(options, "operator", None):
        return bool(operator.agreed)
    return bool(options.confirm == settings.cluster)


def _look(world: World, settings: Settings) -> Observation | None:
    """Observe the cluster, or return None if nothing is known.

    The operator is then asked all the same, and the command decides.
    """
    try:
        return plan_cycle(world, settings).observation
    except UnknownFact:
        return None


def _expect_possible(world: World, settings: Settings, seen: Observation | None, live: bool) -> None:
    if seen is None or not isinstance(seen.record, ClusterRecord):
        return
    preconditions.expect_no_pause(world, settings)
    goes_on = seen.record.intent is not None or seen.record.state is GenerationState.RESTORING  # the command may be typed again
    if live or goes_on:
        return
    if serving := preconditions.may_serve(seen, seen.record):
        raise preconditions.Refused(f"{serving}: nothing was done. To replace it anyway, add --replace-live")


def of_restore(options: Namespace, world: World, repository: BackupRepository, settings: Settings, chosen: RestorePlan) -> str:
    """Describe the effect of a restore, and which data is lost by it. Raises CommandRefused."""
    if not chosen.cluster_has_record or (_is_answered(options, settings) and not options.dry_run):
        return chosen.effect_description
    seen = _look(world, settings)
    if not options.dry_run:
        _expect_possible(world, settings, seen, options.replace_live)
    if seen is None or not isinstance(seen.record, ClusterRecord):
        return f"{chosen.effect_description}. It is unknown how many later transactions are lost; {SESSIONS}"
    if (parse_restore_source(chosen.source).stream_cluster_id or chosen.manifest.cluster_id) != seen.record.cluster_id:
        return f"{chosen.effect_description}. All present data leaves the ensemble, and {SESSIONS}"
    if _is_proved_whole(world, seen, chosen):
        return f"{chosen.effect_description}. No write is lost"
    return f"{chosen.effect_description}. {_later(repository, seen.record.cluster_id, chosen.last_zxid)}, and {SESSIONS}"


def _is_proved_whole(world: World, seen: Observation, chosen: RestorePlan) -> bool:
    try:
        return backup_is_lossless(ClusterView(seen), world.backups.describe_backup(chosen.source))
    except UnknownFact:
        return False


def _later(repository: BackupRepository, cluster_id: str, last: int) -> str:
    """Describe the transactions after `last_zxid`. Their count is a lower bound, because the bucket may lack the newest ones."""
    try:
        end = search.find_restore_chain(repository, point_in_time.LATEST, cluster_id, allow_failed_drill=True)
        way = end.stream.find_spans_between(last, end.last_zxid) if last < end.last_zxid else []
    except ZkbootError as error:
        return f"All later transactions leave the ensemble (their number is unknown: {error.problem})"
    if way is None:
        return "All transactions of the present history since then leave the ensemble"
    # A span that ends at counter 0 is the jump to a new epoch, and holds no transactions.
    count = sum(part.last_zxid - part.after_zxid for part in way if part.last_zxid & COUNTER)
    if not count:
        return "Writes that have not reached the bucket leave the ensemble"
    return f"At least {count:,} later {'transaction leaves' if count == 1 else 'transactions leave'} the ensemble"
