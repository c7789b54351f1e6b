"""Which node makes a backup, and when."""

from types import SimpleNamespace
from typing import Any

import pytest

from tests.unit.backups import make_quorum
from zkboot.backup import catalogue
from zkboot.backup import manifest as manifests
from zkboot.backup.manifest import backup_name_at, start_time_from_name
from zkboot.backup.store import ObjectListing
from zkboot.errors import UnknownFact, UsageError
from zkboot.model import Quorum
from zkboot.settings.keys import Aws, Settings
from zkboot.upkeep import due_checks, lease, schedule
from zkboot.world import HookWaitPeriod, StoredObject

DAY = 86_400.0
NAME = "20261122T104700Z"
BEGAN = start_time_from_name(NAME)


def listed(date: float, *objects: str, **modified: float) -> catalogue.Catalogue:
    """Return a listing of these objects. Each manifest has its archive."""
    archives = [name.replace(".manifest.json", ".tar.gz") for name in objects if name.endswith(".manifest.json")]
    kinds = {name: name.rpartition(".")[0].rpartition(".")[2] for name in (*objects, *archives)}
    keys = {
        f"b/{name}": modified.get(kind, manifests.start_time_from_name(name[:16]) if manifests.is_backup_name(name[:16]) else 0.0)
        for name, kind in kinds.items()
    }
    return catalogue.catalogue_from_listing(ObjectListing(keys, date), "b/")


@pytest.mark.parametrize(
    ("seen", "order"),
    [
        (make_quorum(1), (2, 3, 1)),
        (make_quorum(2), (1, 3, 2)),
        (make_quorum(1, observers=(4, 5)), (4, 5, 2, 3, 1)),
        (make_quorum(1, observers=(4,), silent=(2, 4)), (3, 1)),
    ],
)
def test_an_observer_or_a_follower_before_the_leader(seen: Quorum, order: tuple[int, ...]) -> None:
    assert schedule.rank_members_for_backup(seen) == order


def test_the_first_goes_at_once_the_others_when_it_does_not() -> None:
    seen = make_quorum(1)
    assert schedule.reason_to_wait_for_other_members(seen, 2, 0.0) == ""
    assert (
        schedule.reason_to_wait_for_other_members(seen, 3, 60.0)
        == "it is server 2's turn; this node takes over in 2340 s if it is not done by then"
    )
    assert schedule.reason_to_wait_for_other_members(seen, 3, 2 * schedule.TIMER_PERIOD_SECONDS) == ""
    assert schedule.reason_to_wait_for_other_members(
        seen, 1, 2 * schedule.TIMER_PERIOD_SECONDS
    ) and not schedule.reason_to_wait_for_other_members(seen, 1, 4 * schedule.TIMER_PERIOD_SECONDS)
    assert (
        schedule.reason_to_wait_for_other_members(seen, 9, 1e9)
        == schedule.reason_to_wait_for_other_members(seen, None, 1e9)
        == "this node is not a serving member of the ensemble"
    )


def test_one_follower_makes_the_first_backup_while_others_still_observe() -> None:
    seen = make_quorum(1, observers=(4, 5))
    assert [
        own for own in (None, 1, 2, 3, 4, 5) if due_checks.is_lowest_id_follower(SimpleNamespace(quorum=seen, server_id=own))
    ] == [2]


def test_exactly_one_goes_while_none_is_late() -> None:
    for seen in (make_quorum(1), make_quorum(3), make_quorum(2, observers=(4,)), make_quorum(2, silent=(1,))):
        assert [i for i in range(6) if not schedule.reason_to_wait_for_other_members(seen, i, 0.0)] == [
            schedule.rank_members_for_backup(seen)[0]
        ]


def test_a_backup_is_due_a_look_before_the_interval_has_passed() -> None:
    archive, manifest, current = f"{NAME}.tar.gz", f"{NAME}.manifest.json", f"{NAME}.current.json"
    assert schedule.seconds_backup_overdue(listed(BEGAN), DAY) == 0.0
    assert schedule.seconds_backup_overdue(listed(BEGAN + DAY, archive), DAY) == 0.0  # without a manifest it is no backup
    assert (
        schedule.seconds_backup_overdue(listed(BEGAN + 100, archive, manifest), DAY) == 100 + schedule.TIMER_PERIOD_SECONDS - DAY
    )
    assert schedule.seconds_backup_overdue(listed(BEGAN + DAY, archive, manifest), DAY) == schedule.TIMER_PERIOD_SECONDS
    assert (
        schedule.seconds_backup_overdue(listed(BEGAN + DAY, archive, manifest, current, current=BEGAN + DAY - 10), DAY)
        == 10 + schedule.TIMER_PERIOD_SECONDS - DAY
    )


def test_a_clock_that_was_ahead_for_a_while_puts_no_backup_off() -> None:
    """The clock of a store (not Amazon's) was one year ahead when a backup was made. Backup names never go backwards."""
    ahead = BEGAN + 365 * DAY
    names = [backup_name_at(ahead), backup_name_at(ahead + 1)]
    objects = {f"b/{name}{ending}": ahead for name in names[:1] for ending in (".tar.gz", ".manifest.json")}
    found = catalogue.catalogue_from_listing(ObjectListing(objects, BEGAN + DAY), "b/")
    assert schedule.seconds_backup_overdue(found, DAY) == 0.0, "nobody knows when that was"
    objects |= {f"b/{names[1]}{ending}": BEGAN + DAY for ending in (".tar.gz", ".manifest.json")}
    found = catalogue.catalogue_from_listing(ObjectListing(objects, BEGAN + DAY + 100), "b/")
    assert (
        found.newest_undamaged
        and found.newest_undamaged.name == names[1]
        and found.newest_undamaged.complete_as_of == BEGAN + DAY
    )
    assert schedule.seconds_backup_overdue(found, DAY) == 100 + schedule.TIMER_PERIOD_SECONDS - DAY


def test_the_newest_is_the_last_by_name_and_others_are_asked_for_by_name() -> None:
    later = backup_name_at(BEGAN + 1)
    found = listed(
        0.0, f"{later}.manifest.json", f"{NAME}.manifest.json", f"{NAME}.verified.json", "x.manifest.json", verified=5.0
    )
    assert [(e.name, e.verified_at) for e in found.entries] == [(NAME, 5.0), (later, None)]
    assert found.newest_undamaged and found.newest_undamaged.name == later and found.require_backup(NAME).started_at == BEGAN
    with pytest.raises(UsageError, match=f"there is no backup x; the latest is {later}"):
        found.require_backup("x")


def test_what_no_clock_ever_shows_is_no_name() -> None:
    found = listed(0.0, f"{NAME}.manifest.json", "20261322T104700Z.manifest.json", "20260230T000000Z.manifest.json")
    assert [entry.started_at for entry in found.entries] == [BEGAN]


def test_a_backup_found_damaged_is_not_the_newest_any_more() -> None:
    later = backup_name_at(BEGAN + DAY)
    names = f"{NAME}.manifest.json", f"{later}.manifest.json", f"{later}.verified.json", f"{later}.damaged.json"
    for verified, damaged, newest in ((5.0, 6.0, NAME), (6.0, 6.0, NAME), (7.0, 6.0, later)):
        found = listed(BEGAN + DAY, *names, verified=verified, damaged=damaged)
        assert found.latest and found.latest.name == later and found.newest_undamaged and found.newest_undamaged.name == newest
        assert schedule.seconds_backup_overdue(found, DAY) == (
            schedule.TIMER_PERIOD_SECONDS if newest == NAME else schedule.TIMER_PERIOD_SECONDS - DAY
        )


def test_a_backup_without_its_archive_is_a_damaged_one() -> None:
    marks = {f"b/{NAME}.manifest.json": 4.0, f"b/{NAME}.verified.json": 5.0}
    (entry,) = catalogue.catalogue_from_listing(ObjectListing(marks, 9.0), "b/").entries
    assert (entry.verified_at, entry.damaged_at) == (None, 4.0)


@pytest.mark.parametrize(("drilled", "differs"), [(BEGAN + 8, BEGAN + 9), (BEGAN + 9, BEGAN + 8)])
def test_of_two_drills_the_later_one_holds_and_either_was_one(drilled: float, differs: float) -> None:
    objects = (f"{NAME}.{mark}.json" for mark in ("manifest", "drilled", "differs"))
    found = listed(BEGAN + 10, *objects, drilled=drilled, differs=differs)
    (entry,) = found.entries
    assert (entry.drill_passed_at is None, entry.drill_differed_at is None) == (
        drilled < differs,
        drilled > differs,
    ) and not entry.damaged_at
    assert schedule.seconds_drill_overdue(found, DAY) == 1 - DAY
    assert bool(schedule.reason_drills_are_unhealthy(found, DAY)) == (drilled < differs)


@pytest.mark.parametrize("newer_backup_differed", [True, False])
@pytest.mark.parametrize("differed_last", [True, False])
def test_of_the_drills_of_two_backups_the_later_drill_holds(newer_backup_differed: bool, differed_last: bool) -> None:
    differed, passed = sorted((NAME, backup_name_at(BEGAN - DAY)), reverse=newer_backup_differed)
    objects = (f"{passed}.manifest.json", f"{passed}.drilled.json", f"{differed}.manifest.json", f"{differed}.differs.json")
    drilled, differs = (BEGAN + 8, BEGAN + 9) if differed_last else (BEGAN + 9, BEGAN + 8)
    found = listed(BEGAN + 10, *objects, drilled=drilled, differs=differs)
    assert schedule.reason_drills_are_unhealthy(found, DAY) == (
        f"backup {differed} differed in its drill" if differed_last else ""
    )
    assert schedule.seconds_drill_overdue(found, DAY) == 1 - DAY


def test_after_a_drill_that_differed_the_next_backup_is_drilled_at_once_although_an_older_drill_passed() -> None:
    passed, differed = backup_name_at(BEGAN - 2 * DAY), backup_name_at(BEGAN - DAY)
    backups = (f"{name}.manifest.json" for name in (passed, differed, NAME))
    found = listed(BEGAN + 10, *backups, f"{passed}.drilled.json", f"{differed}.differs.json")
    assert schedule.seconds_drill_overdue(found, 7 * DAY) == 10
    assert schedule.reason_drills_are_unhealthy(found._replace(listed_at=BEGAN + 2 * DAY), DAY), "also if the next one cannot run"


def test_the_first_drill_is_due_at_once_and_for_the_others_when_it_is_late() -> None:
    found = listed(BEGAN + 100, f"{NAME}.manifest.json")
    assert schedule.seconds_drill_overdue(found, DAY) == 100
    assert schedule.seconds_drill_overdue(found._replace(entries=()), DAY) < 0


def test_a_backup_that_was_never_read_back_is_noticed_a_look_later() -> None:
    manifest, verified = f"{NAME}.manifest.json", f"{NAME}.verified.json"
    assert not schedule.is_verification_overdue(listed(BEGAN + schedule.TIMER_PERIOD_SECONDS, manifest))
    assert schedule.is_verification_overdue(listed(BEGAN + schedule.TIMER_PERIOD_SECONDS + 1, manifest))
    assert not schedule.is_verification_overdue(listed(BEGAN + DAY, manifest, verified))


def stored(holder: str, age: float) -> StoredObject:
    return StoredObject(f'{{"schema": 1, "holder": "{holder}", "nonce": "n"}}'.encode(), "e", 1000.0, 1000.0 + age)


def test_a_lease_is_free_when_nobody_renews_it() -> None:
    assert lease.can_acquire_lease(None, "i-1") and lease.can_acquire_lease(stored("", 0), "i-1")
    # A killed zkboot of the same node held it; the node's lock prevents two at once.
    assert lease.can_acquire_lease(stored("i-1", 0), "i-1")
    assert not lease.can_acquire_lease(stored("i-2", lease.LEASE_TTL_SECONDS), "i-1")
    assert lease.can_acquire_lease(stored("i-2", lease.LEASE_TTL_SECONDS + 1), "i-1")
    with pytest.raises(UnknownFact, match="delete this object"):
        lease.can_acquire_lease(StoredObject(b"[]", "e", 0, 0), "i-1")


@pytest.mark.parametrize(("waits", "kept"), [(None, False), (60.0, False), (1201.0, True), ("unknown", True)])
def test_whoever_leaves_within_minutes_makes_no_backup(waits: float | str | None, kept: bool) -> None:
    """A node that must wait longer does make a backup, because AWS terminates it together with its data."""

    def wait(hook: str) -> HookWaitPeriod | None:
        if isinstance(waits, str):
            raise UnknownFact(waits)
        return None if waits is None else HookWaitPeriod(BEGAN - waits, BEGAN + DAY)

    world: Any = SimpleNamespace(group=SimpleNamespace(get_hook_wait_period=wait))
    assert due_checks.is_termination_stalled(world, Settings("orders", Aws(bucket="b")), BEGAN) is kept
