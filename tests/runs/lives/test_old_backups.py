"""Chosen lives: prunes after a restore that has discarded a backup, and a history whose oldest backups are archived."""

import re
from collections.abc import Callable, Iterator
from random import Random

import pytest

from tests.tools.lives import events
from tests.tools.lives.life import Life, Shape
from tests.tools.lives.play import Plot, Step, play
from tests.tools.lives.stores import DAY
from zkboot.errors import EXIT_WAITING, UnknownFact
from zkboot.stream.lineage_markers import MARKER_FOLDER

DEFAULT_RULES: dict[str, int] = {}
ONLY_THE_NEWEST = {"keep_count": 1, "keep_days": 0}


def live(story: Callable[[Life, Random], None]) -> None:
    outcome = play(Plot(Shape(has_copy_bucket=True, has_scheduled_backups=False), (Step(story),)))
    assert not outcome.violation, "\n".join(outcome.story)


def configure(life: Life, **backup: object) -> None:
    settings = life.cluster.settings
    life.cluster.settings = settings._replace(backup=settings.backup._replace(**backup))


def prune_after(life: Life, days: float) -> None:
    """Prune in both ways. A merged segment is young again, so time passes twice."""
    for _ in range(2):
        life.pass_time(days * DAY)
    life.prune_with("prune", life.cluster)


def count_backups(life: Life) -> list[int]:
    return [len(life.oracle.find_holdings(bucket, life.cluster.id).backups) for bucket in life.cluster.buckets]


def assert_buckets_lead_to_present(life: Life, from_before: float = float("inf")) -> None:
    for bucket in life.cluster.buckets:
        assert life.oracle.find_holdings(bucket, life.cluster.id).can_restore(life.cluster.state, from_before), bucket.name


@pytest.mark.parametrize("rules", [DEFAULT_RULES, ONLY_THE_NEWEST], ids=["default rules", "only the newest"])
@pytest.mark.parametrize("sequel", ["nothing", "another restore", "unverified backup", "reseed", "reseed without markers"])
def test_the_way_to_the_present_stays_until_the_next_backup(rules: dict[str, int], sequel: str) -> None:
    def story(life: Life, random: Random) -> None:
        configure(life, **rules)
        events.undo_mistake(life, random)
        if sequel == "another restore":
            events.undo_mistake(life, random)
        elif sequel == "unverified backup":
            events.manual_backup(life, random)
        elif sequel != "nothing":
            events.reseed(life, random)
        for bucket in life.cluster.buckets:
            if sequel == "unverified backup":
                bucket.delete(max(key for key in bucket.objects if key.endswith(".verified.json")))
                bucket.damage(max(key for key in bucket.objects if key.endswith(".tar.gz")))
            elif sequel == "reseed without markers":
                bucket.delete_all([key for key in bucket.objects if MARKER_FOLDER in key])
        prune_after(life, 16)
        assert_buckets_lead_to_present(life)

        configure(life, **ONLY_THE_NEWEST)
        events.manual_backup(life, random)
        prune_after(life, 9)
        assert count_backups(life) == [1, 1]
        assert not [key for bucket in life.cluster.buckets for key in bucket.objects if "/00000001/" in key]

    live(story)


def test_the_source_of_a_restore_stays_the_base_until_the_next_backup_is_old_enough() -> None:
    def story(life: Life, random: Random) -> None:
        configure(life, keep_count=1, keep_days=7)
        events.undo_mistake(life, random)
        prune_after(life, 9)
        before_backup = life.clock.time
        events.manual_backup(life, random)
        prune_after(life, 1)
        assert_buckets_lead_to_present(life, before_backup)

    live(story)


def test_the_stream_expires_although_older_backups_stay() -> None:
    def story(life: Life, random: Random) -> None:
        events.manual_backup(life, random)
        written = life.cluster.state
        prune_after(life, 10)
        assert count_backups(life) == [2, 2]
        for bucket in life.cluster.buckets:
            assert written not in life.oracle.find_holdings(bucket, life.cluster.id).streamed, bucket.name

    live(story)


@pytest.mark.parametrize("has_markers", [True, False])
def test_a_recovery_that_continues_the_newest_backup_holds_up_no_prune(has_markers: bool) -> None:
    def story(life: Life, random: Random) -> None:
        configure(life, **ONLY_THE_NEWEST)
        events.manual_backup(life, random)
        for _ in range(2 if has_markers else 1):
            events.reseed(life, random)
        for bucket in () if has_markers else life.cluster.buckets:
            bucket.delete_all([key for key in bucket.objects if MARKER_FOLDER in key])
        prune_after(life, 9)
        assert count_backups(life) == [1, 1]
        assert_buckets_lead_to_present(life)

    live(story)


@pytest.mark.parametrize("archived_count", [1, 3, 4])
def test_history_names_a_since_that_needs_no_archived_backup(monkeypatch: pytest.MonkeyPatch, archived_count: int) -> None:
    def story(life: Life, random: Random) -> None:
        for _ in range(3):
            life.pass_time(9 * DAY)
            events.manual_backup(life, random)
        names = list(life.oracle.backups)
        read = life.cluster.primary.read

        def read_unless_archived(key: str) -> Iterator[bytes]:
            """Like the reader of S3, this generator fails only when its first bytes are taken."""
            if any(name in key for name in names[:archived_count]):
                raise UnknownFact(f"{key} is archived", "thaw it")
            yield from read(key)

        monkeypatch.setattr(life.cluster.primary, "read", read_unless_archived)
        error = life.type("history / --below --since 90d").error
        assert error and error.exit_code == EXIT_WAITING and "thaw it" in error.next_step
        answers = [life.type(f"history / --below {since}") for since in re.findall("--since .*", error.next_step)]
        assert [answer.result.chain.entry.name for answer in answers] == names[archived_count:][:1]

    live(story)
