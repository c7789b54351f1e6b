"""These rules decide which node makes a backup or a drill, and when. They do no I/O."""

from zkboot.backup.catalogue import BackupEntry, Catalogue
from zkboot.model import Quorum
from zkboot.text import format_duration

# The longest time between two runs of the backup timer, with its random delay (zkboot-backup.timer).
TIMER_PERIOD_SECONDS = 1200.0

# The time between two backups when only they hold the newest data: a stream is interrupted, or AWS will end the last instance.
URGENT_BACKUP_INTERVAL_SECONDS = 3600.0

# The time between two checks whether a backup is due, while a slow copy bucket keeps the timer's run busy.
DUE_CHECK_DURING_COPY_SECONDS = 600.0

# terraform/copy locks an object for at least 7 days after it is written. An idle cluster's backup is made again after this time.
OBJECT_LOCK_RENEWAL_SECONDS = 3 * 86_400.0

# Backups that operators make can postpone the scheduled backup, and its prune, forever. So the timer also prunes this often.
PRUNE_INTERVAL_SECONDS = 86_400.0

# Such a prune applies the rules as of this long ago. The backup before a restore thus cannot displace the restore's source.
PRUNE_GRACE_SECONDS = 86_400.0

LONG_STREAM_BYTES = 256 << 20  # a restore replays so much in some seconds
DRILL_GRACE_SECONDS = 6 * 3600.0  # by then each member has had its chance to run the drill


def rank_members_for_backup(quorum: Quorum) -> tuple[int, ...]:
    """Return the ids of the serving members, in their order for making a backup: observers, then followers, then the leader."""
    leader = quorum.serving & {quorum.leader}
    observers = quorum.serving & {server.id for server in quorum.configuration.observers}
    return (*sorted(observers - leader), *sorted(quorum.serving - observers - leader), *leader)


def seconds_backup_overdue(catalogue: Catalogue, interval: float) -> float:
    """Return for how many seconds a backup has been due, or a negative number if no backup is due yet.

    A backup is due one timer period before the interval ends, so that the timer's next run cannot be too late. A backup is due at
    once if there is no undamaged backup, or if the newest backup was made while the store's clock was ahead.
    """
    if (
        catalogue.newest_undamaged is None
        or catalogue.newest_undamaged.complete_as_of > catalogue.listed_at + TIMER_PERIOD_SECONDS
    ):
        return 0.0
    return catalogue.listed_at - catalogue.newest_undamaged.complete_as_of - max(interval - TIMER_PERIOD_SECONDS, 0.0)


def seconds_overdue_after_stream_gap(catalogue: Catalogue) -> float:
    """Return for how many seconds a backup has been due if a stream is interrupted: then a backup is made each hour."""
    return (
        catalogue.listed_at - catalogue.newest_undamaged.complete_as_of - URGENT_BACKUP_INTERVAL_SECONDS
        if catalogue.newest_undamaged
        else 0.0
    )


def max_stream_bytes_between_backups(snapshot_bytes: int, log_bytes: int) -> int:
    """Return after how many bytes of stream the next backup is due, given the sizes of the last backup's snapshot and logs.

    A restore should not replay more than twice the snapshot's size. A restore replays the backup's own logs too. Those logs count
    only up to the snapshot's size, because a new backup would hold them again.
    """
    return max(LONG_STREAM_BYTES, 2 * snapshot_bytes) - min(log_bytes, snapshot_bytes)


def seconds_overdue_by_volume(backup_age: float, stream_bytes: int, snapshot_bytes: int, log_bytes: int = 0) -> float:
    """Return for how many seconds the stream has exceeded `max_stream_bytes_between_backups`, or a negative number.

    The estimate assumes that `stream_bytes` were written evenly over the `backup_age` seconds since the backup.
    """
    return max(backup_age, 1.0) * (1 - max_stream_bytes_between_backups(snapshot_bytes, log_bytes) / max(stream_bytes, 1))


def is_prune_due(catalogue: Catalogue, last_checked_at: float) -> bool:
    """Whether a prune is due although no backup is. `last_checked_at` is when this node last pruned, or left that to another."""
    has_old_backup = any(catalogue.listed_at - entry.started_at > PRUNE_GRACE_SECONDS for entry in catalogue.entries)
    return has_old_backup and abs(catalogue.listed_at - last_checked_at) >= PRUNE_INTERVAL_SECONDS


def needs_object_lock_renewal(catalogue: Catalogue, entry: BackupEntry) -> bool:
    """Whether a backup must be made again although nothing was written since, because its copy's Object Lock would expire."""
    return catalogue.listed_at - entry.started_at >= OBJECT_LOCK_RENEWAL_SECONDS


def reason_drills_are_unhealthy(catalogue: Catalogue, interval: float) -> str:
    """Return why no drill vouches for the backups, or "" if the last drill passed and the next is not late."""
    last_drilled = max(catalogue.entries, key=lambda entry: entry.drill_passed_at or entry.drill_differed_at or 0.0, default=None)
    if last_drilled is not None and last_drilled.drill_differed_at:
        return f"backup {last_drilled.name} differed in its drill"
    if not interval:
        return ""
    overdue = seconds_drill_overdue(catalogue, interval)
    if overdue > DRILL_GRACE_SECONDS:
        return f"no member has finished the drill that was due {format_duration(overdue)} ago"
    return ""


def is_verification_overdue(catalogue: Catalogue) -> bool:
    """Whether the newest backup is older than one timer period, and the node that made the backup never verified it."""
    newest = catalogue.newest_undamaged
    return newest is not None and newest.verified_at is None and catalogue.listed_at - newest.started_at > TIMER_PERIOD_SECONDS


def seconds_drill_overdue(catalogue: Catalogue, interval: float) -> float:
    """Return for how many seconds a drill of the newest backup has been due.

    The number is negative if no drill is due yet, or if there is no backup. The first drill is due as soon as there is a backup.
    After a drill that differed, a drill of the next backup is due at once too, because the cause may persist.
    """
    if catalogue.newest_undamaged is None:
        return -interval
    last_drilled = next(
        (entry for entry in reversed(catalogue.entries) if entry.drill_passed_at or entry.drill_differed_at), None
    )
    if last_drilled is not None and last_drilled.drill_differed_at and last_drilled.name < catalogue.newest_undamaged.name:
        return max(catalogue.listed_at - catalogue.newest_undamaged.started_at, 0.0)
    last_drill_at = max(entry.drill_passed_at or entry.drill_differed_at or 0.0 for entry in catalogue.entries)
    if last_drill_at:
        return catalogue.listed_at - last_drill_at - interval
    first = catalogue.entries[0]  # on an idle cluster its `complete_as_of` moves on each day
    return max(catalogue.listed_at - min(first.started_at, first.complete_as_of), 0.0)


def reason_to_wait_for_other_members(quorum: Quorum, server_id: int | None, overdue: float) -> str:
    """Return why this node must not make a backup or a drill now, or "".

    The first member of `rank_members_for_backup` may start at once. Each further member may start two timer periods later, in
    case the members before it cannot do the work.
    """
    ranked_ids = rank_members_for_backup(quorum)
    if server_id not in ranked_ids:
        return "this node is not a serving member of the ensemble"
    takeover_delay = 2 * TIMER_PERIOD_SECONDS * ranked_ids.index(server_id)
    if overdue >= takeover_delay:
        return ""
    return (
        f"it is server {ranked_ids[0]}'s turn; this node takes over in {takeover_delay - overdue:.0f} s if it is not done by then"
    )
