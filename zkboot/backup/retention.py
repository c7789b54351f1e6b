"""The retention rules decide which backups of one cluster are kept.

As in other backup tools, a backup is kept if any rule keeps it. Only verified backups count for the rules, so that unverified
backups never replace a backup that is known to be intact. These backups are always kept: the newest verified backup, all later
backups, the newest backup that passed a drill, and the newest backup that failed no drill.
"""

import time
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from zkboot.backup.catalogue import Entry

DAY = 86_400.0
HOUR = 3600.0
PERIODS = (("day", "%Y-%m-%d"), ("week", "%G-%V"), ("month", "%Y-%m"))  # in UTC; weeks as in ISO 8601


class Plan(NamedTuple):
    """What a prune deletes and keeps.

    Backups are given by name, and the stream's segments by key. An incomplete backup has objects, but no manifest.
    """

    delete: tuple[str, ...]
    kept: Mapping[str, str]
    left: tuple[str, ...]
    segments: tuple[str, ...] = ()


class Rules(NamedTuple):
    """The retention rules. If all are 0, nothing is deleted.

    `keep_days` is the highest age, in days of 24 hours. The age is counted from the time up to which a backup is known to hold
    all data.
    """

    newest: int = 0
    days: float = 0
    daily: int = 0
    weekly: int = 0
    monthly: int = 0


def thinned(entries: Sequence[Entry], by_volume: Collection[str], date: float, streamed: float, interval: float) -> list[Entry]:
    """Return the backups without those of `volume_triggered` that are too dense for their age.

    All backups of the last day stay. Then one backup an hour stays for `stream_retention_seconds`, the period in which any
    restore point can be reached. After that one backup stays for each `interval`, as in a quiet cluster. `select_backups_to_keep`
    decides about the backups that are returned.
    """
    short_period = min(HOUR, interval)
    periods = short_period, interval
    last = {(period, entry.began // period): entry.name for period in periods for entry in entries if entry.good}

    def stays(entry: Entry) -> bool:
        age = date - entry.as_of
        period = interval if age > streamed else short_period
        return age <= DAY or entry.name >= last.get((period, entry.began // period), "")

    return [entry for entry in entries if entry.name not in by_volume or entry.drilled or stays(entry)]


def kept(entries: Sequence[Entry], rules: Rules, date: float) -> dict[str, str]:
    """Return the name of each backup to keep, with the reason. All other backups may be deleted.

    `entries` are the backups of one cluster, oldest first. `now` is the time of the store's clock.
    """
    verified = [entry for entry in entries if entry.verified is not None]
    if not any(rules):
        return {entry.name: "no retention rule is set" for entry in entries}
    if not verified:
        return {entry.name: "no backup is verified yet" for entry in entries}
    newest = verified[-1]
    why = {newest.name: "the newest verified backup"}
    why |= {entry.name: "newer than the newest verified backup" for entry in entries if entry.began > newest.began}
    drilled = [entry.name for entry in verified if entry.drilled is not None]
    why |= {name: "the newest backup that passed a drill" for name in drilled[-1:] if name not in why}
    good = [entry.name for entry in verified if entry.good]
    why |= {name: "later backups failed their drill" for name in good[-1:] if name not in why}
    if rules.newest:
        why |= {entry.name: f"one of the newest {rules.newest}" for entry in verified[-rules.newest :] if entry.name not in why}
    if rules.days:
        young = (entry for entry in entries if date - entry.as_of <= rules.days * DAY)
        why |= {entry.name: f"not older than {rules.days:g} d" for entry in young if entry.name not in why}
    for (period, form), number in zip(PERIODS, (rules.daily, rules.weekly, rules.monthly), strict=True):
        last = {time.strftime(form, time.gmtime(entry.began)): entry for entry in verified}
        chosen = list(last.values())[len(last) - min(number, len(last)) :]
        why |= {entry.name: f"the last backup of its {period}" for entry in chosen if entry.name not in why}
    return why
