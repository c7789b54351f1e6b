"""The retention rules decide which backups of one cluster are kept.

As in other backup tools, a backup is kept if any rule keeps it. Only verified backups count for the rules, so that unverified
backups never replace a backup that is known to be intact. These backups are always kept: the newest verified backup, all later
backups, the newest backup that passed a drill, and the newest backup that failed no drill.
"""

import time
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from zkboot.backup.catalogue import BackupEntry

DAY_SECONDS = 86_400.0
HOUR_SECONDS = 3600.0
CALENDAR_PERIOD_FORMATS = (("day", "%Y-%m-%d"), ("week", "%G-%V"), ("month", "%Y-%m"))  # in UTC; weeks as in ISO 8601


class PrunePlan(NamedTuple):
    """What a prune deletes and keeps.

    Backups are given by name, and the stream's segments by key. An incomplete backup has objects, but no manifest.
    """

    backups_to_delete: tuple[str, ...]
    keep_reasons: Mapping[str, str]
    incomplete_to_delete: tuple[str, ...]
    segments_to_delete: tuple[str, ...] = ()


class RetentionRules(NamedTuple):
    """The retention rules. If all are 0, nothing is deleted.

    `keep_days` is the highest age, in days of 24 hours. The age is counted from the time up to which a backup is known to hold
    all data.
    """

    keep_count: int = 0
    keep_days: float = 0
    keep_daily: int = 0
    keep_weekly: int = 0
    keep_monthly: int = 0


def thin_out_volume_backups(
    entries: Sequence[BackupEntry],
    volume_triggered: Collection[str],
    now: float,
    stream_retention_seconds: float,
    interval: float,
) -> list[BackupEntry]:
    """Return the backups without those of `volume_triggered` that are too dense for their age.

    All backups of the last day stay. Then one backup an hour stays for `stream_retention_seconds`, the period in which any
    restore point can be reached. After that one backup stays for each `interval`, as in a quiet cluster. `select_backups_to_keep`
    decides about the backups that are returned.
    """
    short_period = min(HOUR_SECONDS, interval)
    periods = short_period, interval
    last_of_period = {
        (period, entry.started_at // period): entry.name for period in periods for entry in entries if entry.is_restorable
    }

    def should_keep(entry: BackupEntry) -> bool:
        age = now - entry.complete_as_of
        period = interval if age > stream_retention_seconds else short_period
        return age <= DAY_SECONDS or entry.name >= last_of_period.get((period, entry.started_at // period), "")

    return [entry for entry in entries if entry.name not in volume_triggered or entry.drill_passed_at or should_keep(entry)]


def select_backups_to_keep(entries: Sequence[BackupEntry], rules: RetentionRules, now: float) -> dict[str, str]:
    """Return the name of each backup to keep, with the reason. All other backups may be deleted.

    `entries` are the backups of one cluster, oldest first. `now` is the time of the store's clock.
    """
    verified = [entry for entry in entries if entry.verified_at is not None]
    if not any(rules):
        return {entry.name: "no retention rule is set" for entry in entries}
    if not verified:
        return {entry.name: "no backup is verified yet" for entry in entries}
    newest = verified[-1]
    reasons = {newest.name: "the newest verified backup"}
    reasons |= {entry.name: "newer than the newest verified backup" for entry in entries if entry.started_at > newest.started_at}
    drilled = [entry.name for entry in verified if entry.drill_passed_at is not None]
    reasons |= {name: "the newest backup that passed a drill" for name in drilled[-1:] if name not in reasons}
    restorable = [entry.name for entry in verified if entry.is_restorable]
    reasons |= {name: "later backups failed their drill" for name in restorable[-1:] if name not in reasons}
    if rules.keep_count:
        reasons |= {
            entry.name: f"one of the newest {rules.keep_count}"
            for entry in verified[-rules.keep_count :]
            if entry.name not in reasons
        }
    if rules.keep_days:
        young = (entry for entry in entries if now - entry.complete_as_of <= rules.keep_days * DAY_SECONDS)
        reasons |= {entry.name: f"not older than {rules.keep_days:g} d" for entry in young if entry.name not in reasons}
    for (period, time_format), count in zip(
        CALENDAR_PERIOD_FORMATS, (rules.keep_daily, rules.keep_weekly, rules.keep_monthly), strict=True
    ):
        last_of_period = {time.strftime(time_format, time.gmtime(entry.started_at)): entry for entry in verified}
        chosen = list(last_of_period.values())[len(last_of_period) - min(count, len(last_of_period)) :]
        reasons |= {entry.name: f"the last backup of its {period}" for entry in chosen if entry.name not in reasons}
    return reasons


def select_base_of_window(entries: Sequence[BackupEntry], window_days: float, now: float) -> dict[str, str]:
    """Return the backup with which a restore to the oldest moment of the last `window_days` begins, with the reason to keep it.

    That backup is older than the window, so `keep_days` alone may delete it. `entries` are sorted oldest first.
    """
    earlier = [entry for entry in entries if entry.is_restorable and entry.started_at <= now - window_days * DAY_SECONDS]
    return {earlier[-1].name: f"a restore to {window_days:g} d ago begins with it"} if earlier and window_days else {}
