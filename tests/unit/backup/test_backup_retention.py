"""The backups that are kept: properties of this decision for all sets of backups and rules."""

import itertools

from hypothesis import example, given
from hypothesis import strategies as st

from zkboot.backup import retention
from zkboot.backup.catalogue import BackupEntry
from zkboot.backup.manifest import backup_name_at
from zkboot.backup.retention import DAY_SECONDS, RetentionRules, select_backups_to_keep

NOW = 1_795_000_000.0
HOUR = 3600.0


def entry(age: float, verified: bool = True, damaged: bool = False) -> BackupEntry:
    """Return a backup that is so many hours old."""
    began = NOW - age * HOUR
    return BackupEntry(
        backup_name_at(began), began + 1 if verified and not damaged else None, began + 1 if damaged else None, None
    )


@st.composite
def catalogues(draw: st.DrawFn) -> tuple[BackupEntry, ...]:
    ages = draw(st.lists(st.integers(0, 24 * 500), unique=True, max_size=60))
    return tuple(entry(age, *draw(st.sampled_from([(True, False), (False, False), (False, True)]))) for age in sorted(ages)[::-1])


numbers = st.integers(0, 6)
rules = st.builds(RetentionRules, numbers, st.integers(0, 60), numbers, numbers, numbers)


def verified_of(entries: tuple[BackupEntry, ...]) -> list[BackupEntry]:
    return [entry for entry in entries if entry.verified_at is not None]


def after(entries: tuple[BackupEntry, ...], asked: RetentionRules, date: float = NOW) -> tuple[BackupEntry, ...]:
    why = select_backups_to_keep(entries, asked, date)
    return tuple(entry for entry in entries if entry.name in why)


@given(catalogues(), rules)
def test_the_newest_verified_and_all_after_it_are_kept(entries: tuple[BackupEntry, ...], asked: RetentionRules) -> None:
    left = after(entries, asked)
    found = verified_of(entries)
    if not found:
        assert left == entries
    else:
        assert set(entries[entries.index(found[-1]) :]) <= set(left)


@given(catalogues(), rules)
@example((entry(1000), entry(999, damaged=True), entry(1)), RetentionRules(keep_monthly=3))
@example((entry(50), entry(49, verified=False), entry(1)), RetentionRules(keep_daily=3))
def test_each_rule_holds_whatever_the_others_are(entries: tuple[BackupEntry, ...], asked: RetentionRules) -> None:
    left = set(after(entries, asked))
    found = verified_of(entries)
    assert set(found[len(found) - min(asked.keep_count, len(found)) :]) <= left
    assert {e for e in entries if asked.keep_days and NOW - e.complete_as_of <= asked.keep_days * DAY_SECONDS} <= left
    days = {e.name[:8]: e for e in found}
    months = {e.name[:6]: e for e in found}
    for last, number in ((days, asked.keep_daily), (months, asked.keep_monthly)):
        assert {last[period] for period in sorted(last)[len(last) - min(number, len(last)) :]} <= left


@given(catalogues(), rules)
def test_once_more_deletes_nothing_more(entries: tuple[BackupEntry, ...], asked: RetentionRules) -> None:
    left = after(entries, asked)
    assert after(left, asked) == left


@given(catalogues(), rules, st.integers(0, 4))
def test_a_higher_number_deletes_nothing_more(entries: tuple[BackupEntry, ...], asked: RetentionRules, field: int) -> None:
    if not any(asked):
        return  # 0 for every rule means that no backup is deleted
    more = RetentionRules(*(number + (index == field) for index, number in enumerate(asked)))
    assert set(after(entries, asked)) <= set(after(entries, more))


@given(catalogues())
@example((entry(5), entry(3, verified=False), entry(1)))
def test_without_a_rule_nothing_is_deleted(entries: tuple[BackupEntry, ...]) -> None:
    assert after(entries, RetentionRules()) == entries


def test_one_a_day_for_two_years_leaves_what_the_rules_say() -> None:
    asked = RetentionRules(keep_count=3, keep_daily=7, keep_weekly=4, keep_monthly=12)
    entries: tuple[BackupEntry, ...] = ()
    for day in range(730):
        date = NOW + day * DAY_SECONDS
        entries = after((*entries, BackupEntry(backup_name_at(date), date, None, None)), asked, date)
    ages = [round((NOW + 729 * DAY_SECONDS - e.started_at) / DAY_SECONDS) for e in entries][::-1]
    assert ages[:7] == list(range(7)) and 17 <= len(ages) <= 7 + 4 + 12
    assert ages[-1] >= 304 and all(b - a <= 31 for a, b in itertools.pairwise(ages))


def test_what_is_not_verified_takes_nobodys_place() -> None:
    old, bad, unread, newest = entry(30), entry(20, damaged=True), entry(10, verified=False), entry(1)
    asked = RetentionRules(keep_count=2)
    assert select_backups_to_keep((old, bad, unread, newest), asked, NOW) == {
        old.name: "one of the newest 2",
        newest.name: "the newest verified backup",
    }
    assert after((old, bad, unread), asked) == (old, bad, unread), "all after the newest verified one"
    assert after((bad, unread), asked) == (bad, unread), "no backup is verified yet"


def test_a_backup_is_as_young_as_the_last_look_that_found_nothing_written_since() -> None:
    """Nothing was written for a long time, and then something by mistake.

    Only the older backup holds the state before the mistake.
    """
    before, mistake = entry(24 * 60)._replace(confirmed_current_at=NOW - 25 * HOUR), entry(24)
    assert after((before, mistake), RetentionRules(keep_count=1, keep_days=7)) == (before, mistake)
    assert after((before, mistake), RetentionRules(keep_count=1, keep_days=1)) == (mistake,)


def test_the_newest_that_a_drill_found_good_is_kept_while_later_ones_differ() -> None:
    good = [entry(24 * day)._replace(drill_passed_at=NOW) for day in (40, 39)]
    later = [entry(24 * day)._replace(drill_differed_at=NOW) for day in range(38, 0, -1)]
    why = select_backups_to_keep((*good, *later), RetentionRules(keep_count=7), NOW)
    assert why[good[1].name] == "the newest backup that passed a drill" and good[0].name not in why and later[0].name not in why


def test_backups_that_were_due_by_volume_are_thinned_out() -> None:
    day = retention.DAY_SECONDS
    now = 20_000 * day
    entries = [BackupEntry(backup_name_at(now - 1200 * number), now, None, None) for number in range(72 * 4, 0, -1)]
    typed = entries[5]
    left = retention.thin_out_volume_backups(entries, {entry.name for entry in entries} - {typed.name}, now, 2 * day, day)
    assert [sum(days * day < now - entry.started_at <= (days + 1) * day for entry in left) for days in range(4)] == [72, 24, 1, 2]
    assert typed in left
