"""Finds writes that a recovery has left behind in the copy bucket, for example because that bucket could not be read then."""

from zkboot import files
from zkboot.backup.log_messages import LogCallback
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact
from zkboot.model import ClusterRecord, DataLoss
from zkboot.monitoring.notices import Notice, save_notice
from zkboot.policy.lost_periods import list_data_losses
from zkboot.record import store as records
from zkboot.restore.node_backups import has_writes_after
from zkboot.settings.keys import Settings
from zkboot.stream import search
from zkboot.stream.buckets import BackupBuckets
from zkboot.stream.point_in_time import RestoreChain, RestorePoint
from zkboot.text import SECONDS_PER_UNIT
from zkboot.world import World


def warn_of_writes_left_in_copy(world: World, buckets: BackupBuckets, settings: Settings, log: LogCallback) -> None:
    """Log the warning, and save it for `status`. It ends when the stream of that time expires. Raises ZkbootError."""
    stored = records.read_record_with_date(world.store, settings.cluster)
    if stored is None:
        return
    record, _, now = stored
    warning = describe_writes_left_in_copy(buckets, record, now - settings.backup.stream_days * SECONDS_PER_UNIT["d"])
    if warning:
        log(f"WARNING: {warning}")
    with files.os_errors_as_unknown_fact():
        save_notice(settings, Notice.COPY_AHEAD, warning)


def describe_writes_left_in_copy(buckets: BackupBuckets, record: ClusterRecord, since: float) -> str:
    """Return a warning about the newest loss after `since` of which only the copy bucket has writes; "" if there is none."""
    assert buckets.copy is not None
    losses = [loss for loss in list_data_losses(record) if loss.zxid and loss.at > since]
    for loss in reversed(losses):
        in_copy = _find_data_before_loss(buckets.copy, record.cluster_id, loss)
        if in_copy is None or in_copy.last_zxid <= loss.zxid:
            continue
        was_restored_later = any(
            later.generation > loss.generation and loss.zxid < later.zxid <= in_copy.last_zxid for later in losses
        )
        # If the primary bucket has later transactions too, an operator has chosen to go back.
        in_primary = _find_data_before_loss(buckets.primary, record.cluster_id, loss)
        was_chosen = in_primary is not None and in_primary.last_zxid > loss.zxid
        if not was_restored_later and not was_chosen and has_writes_after(in_copy, loss.zxid):
            return (
                f"the copy bucket has later writes that generation {loss.generation} began without: those after {loss.zxid:#x} "
                f"and before {in_copy.last_zxid + 1:#x}; see docs/disaster-recovery.md#the-copy-has-more-than-the-first-bucket"
            )
    return ""


def _find_data_before_loss(repository: BackupRepository, cluster_id: str, loss: DataLoss) -> RestoreChain | None:
    try:
        chain = search.find_restore_chain(repository, RestorePoint(timestamp=loss.at), cluster_id, allow_failed_drill=True)
    except search.NoBackupBeforeRestorePoint:
        return None
    if chain.stream.metadata.listing_error and repository.stream_enabled:
        raise UnknownFact(chain.stream.metadata.listing_error)
    return chain if chain.generation < loss.generation else None
