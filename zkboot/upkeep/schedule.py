"""These rules decide which node makes a backup or a drill, and when. They do no I/O."""

from zkboot.backup.catalogue import Catalogue, Entry
from zkboot.model import Quorum
from zkboot.text import span

# The longest time between two runs of the backup timer, with its random delay (zkboot-backup.timer).
TIMER_PERIOD = 1200.0

# The time between two backups when only they hold the newest data: the stream has a gap, or AWS will terminate the last instance.
KEPT_INTERVAL = 3600.0

# The time between two checks whether a backup is due, while a slow copy bucket keeps the timer's run busy.
BESIDE_A_COPY = 600.0

# terraform/copy locks an object for at least 7 days after it is written. An idle cluster's backup is made again after this time.
LOCK_RENEWAL = 3 * 86_400.0

LONG_STREAM = 256 << 20  # a restore replays so much in some seconds
LATE_DRILL = 6 * 3600.0  # by then each member has had its chance to run the drill


def order(quorum: Quorum) -> tuple[int, ...]:
    """Return the ids of the serving members, in their order for making a backup: observers, then followers, then the leader."""
    leader = quorum.serving & {quorum.leader}
    observers = quorum.serving & {server.id for server in quorum.configuration.observers}
    return (*sorted(observers - leader), *sorted(quorum.serving - observers - leader), *leader)


def due(catalogue: Catalogue, interval: float) -> float:
    """Return for how many seconds a backup has been due, or a negative number if no backup is due yet.

    A backup is due one timer period before the interval ends, so that the timer's next run cannot be too late. A backup is due at
    once if there is no undamaged backup, or if the newest backup was made while the store's clock was ahead.
    """
    if catalogue.newest is None or catalogue.newest.as_of > catalogue.date + TIMER_PERIOD:
        return 0.0
    return catalogue.date - catalogue.newest.as_of - max(interval - TIMER_PERIOD, 0.0)


def due_after_gap(catalogue: Catalogue) -> float:
    """Return for how many seconds a backup has been due if the stream has a gap: then a new backup is made each hour."""
    return catalogue.date - catalogue.newest.as_of - KEPT_INTERVAL if catalogue.newest else 0.0


def longest_stream(snapshot: int, logs: int) -> int:
    """Return after how many bytes of stream the next backup is due, given the sizes of the last backup's snapshot and logs.

    A restore should not replay more than twice the snapshot's size. A restore replays the backup's own logs too. Those logs count
    only up to the snapshot's size, because a new backup would hold them again.
    """
    return max(LONG_STREAM, 2 * snapshot) - min(logs, snapshot)


def due_by_volume(age: float, stream: int, snapshot: int, logs: int = 0) -> float:
    """Return for how many seconds the stream has exceeded `max_stream_bytes_between_backups`, or a negative number.

    The estimate assumes that `stream_bytes` were written evenly over the `backup_age` seconds since the backup.
    """
    return max(age, 1.0) * (1 - longest_stream(snapshot, logs) / max(stream, 1))


def needs_new_lock(catalogue: Catalogue, entry: Entry) -> bool:
    """Whether a backup must be made again although nothing was written since, because its copy's Object Lock would expire."""
    return catalogue.date - entry.began >= LOCK_RENEWAL


def drill_trouble(catalogue: Catalogue, interval: float) -> str:
    """Return why no drill vouches for the backups, or "" if the last drill passed and the next is not late."""
    last = max(catalogue.entries, key=lambda entry: entry.drilled or entry.differs or 0.0, default=None)
    if last is not None and last.differs:
        return f"backup {last.name} differed in its drill"
    if not interval:
        return ""
    late = drill_due(catalogue, interval)
    if late > LATE_DRILL:
        return f"no member has finished the drill that was due {span(late)} ago"
    return ""


def unverified(catalogue: Catalogue) -> bool:
    """Whether the newest backup is older than one timer period, and the node that made the backup never verified it."""
    newest = catalogue.newest
    return newest is not None and newest.verified is None and catalogue.date - newest.began > TIMER_PERIOD


def drill_due(catalogue: Catalogue, interval: float) -> float:
    """Return for how many seconds a drill of the newest backup has been due.

    The number is negative if no drill is due yet, or if there is no backup. The first drill is due as soon as there is a backup.
    After a drill that differed, a drill of the next backup is due at once too, because the cause may persist.
    """
    if catalogue.newest is None:
        return -interval
    last = next((entry for entry in reversed(catalogue.entries) if entry.drilled or entry.differs), None)
    if last is not None and last.differs and last.name < catalogue.newest.name:
        return max(catalogue.date - catalogue.newest.began, 0.0)
    drilled = max(entry.drilled or entry.differs or 0.0 for entry in catalogue.entries)
    return catalogue.date - drilled - interval if drilled else max(catalogue.date - catalogue.entries[0].as_of, 0.0)


def refusal(quorum: Quorum, server_id: int | None, overdue: float) -> str:
    """Return why this node must not make a backup or a drill now, or "".

    The first member of `rank_members_for_backup` may start at once. Each further member may start two timer periods later, in
    case the members before it cannot do the work.
    """
    names = order(quorum)
    if server_id not in names:
        return "this node is not a serving member of the ensemble"
    waits = 2 * TIMER_PERIOD * names.index(server_id)
    if overdue >= waits:
        return ""
    return f"it is server {names[0]}'s turn; this node takes over in {waits - overdue:.0f} s if it is not done by then"
