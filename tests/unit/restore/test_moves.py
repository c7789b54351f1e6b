"""What a move to another region leaves in the buckets: last reports, and the mark for the old ensemble."""

import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.lab.stream import BACKUPS_PREFIX, STREAMS_PREFIX, MemoryBucket, make_repository
from tests.unit.regions import (
    END,
    OWN,
    Away,
    Site,
    choose_from,
    deny,
    last,
    make_copy_bucket,
    marked,
    ran,
    send,
    switch_stream_off,
    voters,
)
from tests.unit.streams import START_TIME
from zkboot.actions.seeding import MAX_UNSEEN_GENERATIONS
from zkboot.backup import moved_marker
from zkboot.backup.manifest import (
    MANIFEST_SUFFIX,
    serialize_manifest,
)
from zkboot.backup.moved_marker import MovedMarker, MoveReason
from zkboot.backup.repository import IMPORT_MODE
from zkboot.cli import cluster_move, parser
from zkboot.errors import AccessDenied, UnknownFact
from zkboot.model import (
    ClusterIdentity,
    GenerationOrigin,
    Report,
)
from zkboot.restore import active_cluster, planning, plans
from zkboot.stream import lineage_markers, segments, shutdown_reports
from zkboot.zookeeper.data.session_reset import EPOCHS_PER_GENERATION
from zkboot.zookeeper.file_formats import data_files, transactions

THREE = voters(1, 1, 2, 3)


@pytest.mark.parametrize(
    ("reports", "ends"),
    [
        ([], []),
        ([last(1, 9, THREE)], []),
        ([last(1, 7, THREE), last(2, 9, THREE)], [9]),
        ([last(1, 7, THREE), last(2, 8, THREE), last(3, 9, THREE)], [9, 8]),
        ([last(1, 7, THREE), last(3, 9, voters(2, 3))], [9]),
        ([last(1, 7, THREE), last(2, 9, voters(2, 2, 3))], [9]),
        ([last(1, 7, THREE), last(2, 9, voters(2, 2, 3, 4))], []),
        ([last(1, 7, THREE), last(2, 9, THREE, voters(2, 2, 4, 5))], []),
        ([last(1, 7, THREE), last(2, 9, THREE)._replace(address="10.0.0.99")], []),
    ],
)
def test_only_a_majority_of_each_possible_configuration_proves_an_end(reports: list[Report], ends: list[int]) -> None:
    bucket = MemoryBucket()
    for report in reports:
        shutdown_reports.write_shutdown_report(make_repository(bucket), report)
    assert shutdown_reports.find_lossless_end_zxids(make_repository(bucket), OWN) == [END + zxid for zxid in ends]


@pytest.mark.parametrize(
    "key",
    [
        segments.build_segment_key(STREAMS_PREFIX, ClusterIdentity("c", 3), 1, 2, 1),
        lineage_markers.build_marker_key(STREAMS_PREFIX, "c", lineage_markers.LineageMarker(3, END, 2)),
    ],
)
def test_a_later_generation_ends_the_proof(key: str) -> None:
    bucket = MemoryBucket()
    shutdown_reports.write_shutdown_report(make_repository(bucket), last(1, 7, voters(1, 1)))
    bucket.put(lineage_markers.build_marker_key(STREAMS_PREFIX, "c", lineage_markers.LineageMarker(2, 1, 1)), b"")
    assert shutdown_reports.find_lossless_end_zxids(make_repository(bucket), OWN) == [END + 7]
    bucket.put(key, b"")
    assert shutdown_reports.find_lossless_end_zxids(make_repository(bucket), OWN) == []


@pytest.fixture
def copies(monkeypatch: pytest.MonkeyPatch) -> MemoryBucket:
    return make_copy_bucket(monkeypatch)


def test_rehearsals_a_move_a_move_back_and_another_rehearsal(copies: MemoryBucket, tmp_path: Path) -> None:
    home, there = Site("c", copies, tmp_path), Site("new", copies, tmp_path)
    for _ in range(2):
        active_cluster.mark_rehearsal(there.buckets, "new", "c", 0x10)
        assert not home.warning and "is a rehearsal with the data of cluster c" in there.warning
    for _ in range(2):
        active_cluster.mark_competitors_moved(there.buckets, "new", {"c": 0x10})
        assert "was restored in cluster new" in home.warning and not there.warning
    for _ in range(2):
        active_cluster.mark_competitors_moved(home.buckets, "c", {"new": 0x20})
        assert "was restored in cluster c" in there.warning and not home.warning
    active_cluster.mark_rehearsal(there.buckets, "new", "c", 0x30)
    assert not home.warning and "is a rehearsal" in there.warning


def test_a_rehearsal_in_the_former_region_does_not_mark_production(copies: MemoryBucket, tmp_path: Path) -> None:
    former, production = Site("c", copies, tmp_path), Site("new", copies, tmp_path)
    active_cluster.mark_competitors_moved(production.buckets, "new", {"c": 0x10})
    active_cluster.mark_rehearsal(former.buckets, "c", "new", 0x20)
    assert not production.warning and "is a rehearsal with the data of cluster new" in former.warning


def test_a_rehearsal_leaves_the_mark_of_its_source_alone(copies: MemoryBucket, tmp_path: Path) -> None:
    moved_marker.write_marker(make_repository(copies), "c", MovedMarker("third", 0x10))
    active_cluster.mark_rehearsal(Site("new", copies, tmp_path).buckets, "new", "c", 0x10)
    assert marked(copies) == {"c", "new"} and moved_marker.read_marker(make_repository(copies), "c") == MovedMarker("third", 0x10)


def test_newer_backups_of_the_source_make_no_cluster_a_rehearsal(copies: MemoryBucket, tmp_path: Path) -> None:
    """The old cluster makes a last backup when it is scaled to zero after a failover."""
    ran(copies, ClusterIdentity("new", 3), START_TIME + 10, epoch=5 + MAX_UNSEEN_GENERATIONS * EPOCHS_PER_GENERATION)
    ran(copies, OWN, START_TIME + 20)
    assert Site("new", copies, tmp_path).warning == ""


@pytest.fixture
def typed(monkeypatch: pytest.MonkeyPatch) -> Callable[..., int]:
    """Type `zkboot restore --clients-stay-here` at a site."""

    def type_at(site: Site, *more: str) -> int:
        with monkeypatch.context() as patch:
            stand_in_for(site, patch)
            return parser.run_command_line(["restore", "--clients-stay-here", *more])

    return type_at


def stand_in_for(site: Site, patch: pytest.MonkeyPatch) -> None:
    """Let the command line work on that site. It has no servers, so a restore would fail."""
    patch.setattr("zkboot.cli.restore_command.load_command_settings", lambda options: site.settings)
    patch.setattr(cluster_move, "build_world", lambda settings: site.world)
    patch.setattr(cluster_move, "open_backup_buckets", lambda settings: site.buckets)
    patch.setattr("zkboot.record.store.read_record", lambda *_: (site.record, ""))


CONFIRM = ("--confirm", "test")
GUESSED_REHEARSAL = MovedMarker("c", 0x10, MoveReason.REHEARSAL)  # as releases up to 0.20.0 have stored it


def test_the_operators_word_marks_a_source_that_runs(copies: MemoryBucket, tmp_path: Path, typed: Callable[..., int]) -> None:
    old, new = Site("c", copies, tmp_path), Site("new", copies, tmp_path)
    name = ran(copies, OWN, START_TIME + 5)
    new.restored(name, START_TIME)
    moved_marker.write_marker(make_repository(copies), "new", GUESSED_REHEARSAL)
    assert re.findall("`(.*?)`", new.warning) == ["zkboot restore --clients-stay-here --of c"]
    assert (typed(new, "--dry-run"), typed(new), marked(copies)) == (0, 2, {"new"})
    for flags in (("--of", "c"), ()):
        assert typed(new, *flags, *CONFIRM) == 0
        assert moved_marker.read_cached_warning(new.settings.node.state_dir) == "", "the alarm ends"
        assert "was restored in cluster new" in old.warning and "--since 0x11" in old.warning and not new.warning
    assert marked(copies) == {"c"}

    assert "`zkboot restore --clients-stay-here --of new`" in old.warning and typed(old, *CONFIRM) == 0
    assert new.warning and not old.warning


def test_the_word_needs_another_cluster_and_every_bucket(
    copies: MemoryBucket, tmp_path: Path, typed: Callable[..., int], capsys: pytest.CaptureFixture[str]
) -> None:
    new = Site("new", copies, tmp_path)
    ran(copies, OWN, START_TIME)
    ran(copies, ClusterIdentity("new", 3), START_TIME + 10)
    assert [typed(new, *flags, *CONFIRM) for flags in ((), ("--of", "typo"), ("--of", "new"))] == [1, 1, 1]
    assert [typed(new, *flags, *CONFIRM) for flags in (("--abort",), ("--path", "/a"), ("--to", "a"))] == [2, 2, 2]
    assert marked(copies) == marked(new.first) == set()
    copies.put = Away().put  # type: ignore[method-assign]
    assert typed(new, "--of", "c", *CONFIRM) != 0 and "s3://copies/backups/test/ are not up to date" in "".join(
        capsys.readouterr()
    )
    del copies.put
    assert typed(new, "--of", "c", *CONFIRM) == 0 and marked(copies) == {"c"}


def finish_restore(site: Site, name: str, plan: plans.RestorePlan, flag: str, patch: pytest.MonkeyPatch) -> None:
    """Let the members complete the restore, and the command its last step."""
    site.restored(name, START_TIME + 600)
    stand_in_for(site, patch)
    cluster_move.mark_inactive_cluster_after_restore(
        parser.parse_command_line(["restore", flag]), site.world, site.settings, plan
    )


@pytest.mark.parametrize("flag", ["--clients-stay-here", "--planned-move"])
def test_the_command_marks_a_source_that_has_no_stream(
    copies: MemoryBucket, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], flag: str
) -> None:
    new, name = Site("new", copies, tmp_path), ran(copies, OWN, START_TIME)
    switch_stream_off(copies)
    finish_restore(new, name, choose_from(copies, new), flag, monkeypatch)
    said = capsys.readouterr().out
    assert marked(copies) == {"c"} and "the clients stay here" in said and "WARNING" not in said


def test_a_node_keeps_what_the_copy_said_last(copies: MemoryBucket, tmp_path: Path) -> None:
    site, cut_off = Site("c", copies, tmp_path), Site("c", Away(), tmp_path)
    assert cut_off.warning == site.warning == ""
    moved_marker.write_marker(make_repository(copies), "c", MovedMarker("new\x1b", 0x10))
    assert (
        "in cluster new\\x1b" in site.warning and f"--since 0x11 --from s3://copies/{BACKUPS_PREFIX} --of c`" in cut_off.warning
    )
    copies.put(f"{BACKUPS_PREFIX}c{moved_marker.MOVED_SUFFIX}", b"[")
    assert "restored elsewhere" in site.warning
    moved_marker.write_marker(make_repository(copies), "new", MovedMarker("c", 0x20))
    assert site.warning == cut_off.warning == ""
    moved_marker.write_marker(make_repository(cut_off.first), "c", MovedMarker("other", 1, MoveReason.REHEARSAL))
    assert "is a rehearsal" in cut_off.warning


def test_the_copy_counts_for_the_next_generation_and_for_a_halt(copies: MemoryBucket, tmp_path: Path) -> None:
    backups = Site("c", copies, tmp_path).backups
    ran(copies, OWN, START_TIME)
    copies.put(segments.build_segment_key(STREAMS_PREFIX, ClusterIdentity("other", 99), 1, 2, 1), b"")
    assert backups.suggest_copy_bucket_restore("c", END).startswith(
        f"`zkboot restore --from s3://copies/{BACKUPS_PREFIX} --of c` goes back to"
    )
    assert backups.suggest_copy_bucket_restore("c", END + 7) == ""
    assert "once the copy can be read" in Site("c", Away(), tmp_path).backups.suggest_copy_bucket_restore("c", END)
    copies.put(segments.build_segment_key(STREAMS_PREFIX, ClusterIdentity("c", 66), 9 << 32, 9 << 32, 1), b"")
    assert backups.find_highest_generation_and_epoch("c") == (66, 9)


def test_a_restore_without_the_copy_leaps_over_what_it_may_show(copies: MemoryBucket, tmp_path: Path) -> None:
    """An earlier restore from elsewhere may have left its generation only there."""
    site = Site("c", Away(), tmp_path)
    ran(site.first, OWN, START_TIME)
    generation, epoch = site.backups.find_highest_generation_and_epoch("c")
    assert (
        generation > OWN.generation + MAX_UNSEEN_GENERATIONS + 1
        and epoch > 5 + (MAX_UNSEEN_GENERATIONS + 1) * EPOCHS_PER_GENERATION
    )


def test_the_copy_is_ahead_only_by_writes_and_a_node_remembers_that(copies: MemoryBucket, tmp_path: Path) -> None:
    backups, cut_off = Site("c", copies, tmp_path).backups, Site("c", Away(), tmp_path).backups
    ran(copies, OWN, START_TIME)
    send(copies, END + 8, data_files.CREATE_SESSION)
    assert backups.find_newer_in_copy_bucket("c", END + 7) is None
    with pytest.raises(UnknownFact):
        cut_off.find_newer_in_copy_bucket("c", END + 7)
    send(copies, END + 9, transactions.SET_DATA)
    for node in (backups, cut_off):
        ahead = node.find_newer_in_copy_bucket("c", END + 7)
        assert ahead and (ahead.identity, ahead.zxid) == (OWN, END + 9)
    assert backups.find_newer_in_copy_bucket("c", END + 9) is None
    with pytest.raises(UnknownFact):
        cut_off.find_newer_in_copy_bucket("c", END + 9)


def test_a_typed_restore_says_that_it_passes_over_the_copy(copies: MemoryBucket, tmp_path: Path) -> None:
    def choose(site: Site) -> plans.RestorePlan:
        ran(site.first, OWN, START_TIME)
        return planning.plan_restore(
            site.world, site.buckets.primary, site.settings, plans.RestoreRequest(None, None, allow_other_cluster=True), print
        )

    assert "WARNING: It is unknown whether the copy has later writes" in choose(Site("c", Away(), tmp_path)).success_message
    ran(copies, OWN, START_TIME)
    assert "WARNING" not in choose(Site("c", copies, tmp_path)).success_message
    send(copies, END + 8, transactions.SET_DATA)
    chosen = choose(Site("c", copies, tmp_path))
    assert f"`zkboot restore --from s3://copies/{BACKUPS_PREFIX} --of c`" in chosen.effect_description
    assert (
        f"The copy has later writes, up to {END + 8:#x}" in chosen.success_message
        and "zkboot restore" not in chosen.success_message
    )


def test_a_verified_archive_that_cannot_be_read_now_is_refused_before_a_server_stops(
    copies: MemoryBucket, tmp_path: Path
) -> None:
    ran(copies, OWN, START_TIME)

    def read_from_glacier(key: str) -> Iterator[bytes]:
        yield deny()

    copies.read = read_from_glacier  # type: ignore[method-assign]
    with pytest.raises(AccessDenied):
        choose_from(copies, Site("new", copies, tmp_path))


@pytest.mark.parametrize("other", [{"cluster": "staging"}, {"cluster_id": "new"}, {"mode": IMPORT_MODE}], ids=str)
def test_a_restore_of_an_import_an_own_backup_or_another_names_backup_marks_nobody(
    copies: MemoryBucket, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, other: dict[str, Any]
) -> None:
    site, name = Site("new", copies, tmp_path), ran(copies, OWN, START_TIME)
    switch_stream_off(copies)
    plan = choose_from(copies, site)
    copies.put(
        f"{BACKUPS_PREFIX}{name}{MANIFEST_SUFFIX}",
        serialize_manifest(make_repository(copies).read_manifest(name)._replace(**other)),
    )
    finish_restore(site, name, plan._replace(manifest=plan.manifest._replace(**other)), "--clients-stay-here", monkeypatch)
    assert marked(copies) == marked(site.first) == set()


def test_a_cluster_that_has_reseeded_since_its_restore_can_still_keep_its_clients(
    copies: MemoryBucket, tmp_path: Path, typed: Callable[..., int]
) -> None:
    new = Site("new", copies, tmp_path)
    moved_marker.write_marker(make_repository(copies), "new", GUESSED_REHEARSAL)
    new.record.source, new.record.origin = "", GenerationOrigin(START_TIME + 9000, 0x20, parent=3)
    assert typed(new, *CONFIRM) == 0 and marked(copies) == {"c"}


def refuse_to_list_the_stream(bucket: MemoryBucket, patch: pytest.MonkeyPatch) -> None:
    listing = bucket.list
    patch.setattr(
        bucket, "list", lambda prefix, after="": deny() if prefix.startswith(STREAMS_PREFIX) else listing(prefix, after)
    )


def test_a_restore_leaps_over_what_a_stream_that_it_may_not_list_may_show(
    copies: MemoryBucket, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ran(copies, OWN, START_TIME)
    refuse_to_list_the_stream(copies, monkeypatch)
    generation, epoch = Site("c", copies, tmp_path).backups.find_highest_generation_and_epoch("c")
    assert (
        generation > OWN.generation + MAX_UNSEEN_GENERATIONS + 1
        and epoch > 5 + (MAX_UNSEEN_GENERATIONS + 1) * EPOCHS_PER_GENERATION
    )


def test_an_empty_copy_is_not_ahead_but_one_whose_stream_is_refused_may_be(
    copies: MemoryBucket, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    backups = Site("c", copies, tmp_path).backups
    assert backups.find_newer_in_copy_bucket("c", END + 7) is None
    ran(copies, OWN, START_TIME)
    refuse_to_list_the_stream(copies, monkeypatch)
    with pytest.raises(UnknownFact):
        backups.find_newer_in_copy_bucket("c", END + 7)
