"""Two regions run a cluster with the same name, and copy their backups to the same prefix of one bucket.

Each region uses only its own.
"""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab.sample_cycle import RECORD
from tests.lab.stream import make_repository, read_catalogue
from tests.unit.backups import make_manifest
from zkboot.backup import age_file, catalogue
from zkboot.backup.manifest import (
    CURRENT_SUFFIX,
    DRILLED_SUFFIX,
    MANIFEST_SUFFIX,
    TARBALL_SUFFIX,
    VERIFIED_SUFFIX,
    TarballFile,
    serialize_manifest,
    start_time_from_name,
)
from zkboot.backup.repository import BackupRepository
from zkboot.backup.store import ObjectListing
from zkboot.errors import UnknownFact
from zkboot.model import ClusterIdentity, GenerationState, Intent
from zkboot.operator.preconditions import CommandRefused
from zkboot.restore import planning
from zkboot.restore.plans import RestorePlan, RestoreRequest
from zkboot.settings.keys import Aws, Backup, Node, Settings
from zkboot.stream import segments
from zkboot.stream.buckets import BackupBuckets
from zkboot.stream.lineage_markers import LineageMarker, build_marker_key
from zkboot.stream.point_in_time import LATEST, RestorePoint
from zkboot.stream.reachable_point import UnreachableRestorePoint
from zkboot.upkeep import backup_copies, backup_listing, prune, tasks
from zkboot.zookeeper.data.generation_file import GenerationFile

FIRST_RECORD = RECORD._replace(generation=1, created=(1,))
PREFIX = "backups/orders/"
OLD, EU, US = "20261121T100000Z", "20261122T100000Z", "20261122T150000Z"
NOW = start_time_from_name(US) + 600
BOTH = ((OLD, "eu"), (EU, "eu"), (US, "us"))


class Shelf:
    """A bucket with complete backups, each with a name and a cluster id."""

    def __init__(self, held: Sequence[tuple[str, str]]) -> None:
        none = {
            "largest": 1,
            "size": 0,
            "sha256": "0" * 64,
            "pieces": (),
            "files": (TarballFile("version-2/snapshot.1", 1, "0" * 64),),
        }
        self.objects: dict[str, bytes] = {}
        for name, cluster_id in held:
            made = make_manifest({"first": 1, "last": 2, "largest": 1, **none})
            whose = made._replace(name=name, cluster="orders", cluster_id=cluster_id)
            self.objects |= {f"{PREFIX}{name}{MANIFEST_SUFFIX}": serialize_manifest(whose)}
            self.objects |= {f"{PREFIX}{name}{ending}": b"" for ending in (TARBALL_SUFFIX, VERIFIED_SUFFIX)}

    def list(self, prefix: str, after: str = "") -> ObjectListing:
        there = [key for key in self.objects if key.startswith(prefix) and key > after]
        written = {
            key: start_time_from_name(key.removeprefix(PREFIX)[: len(EU)])
            for key in there
            if PREFIX in key and CURRENT_SUFFIX not in key
        }
        return ObjectListing({key: written.get(key, NOW) for key in there}, NOW)

    def get(self, key: str) -> bytes | None:
        return self.objects.get(key)

    def read(self, key: str) -> Iterator[bytes]:
        yield self.objects[key]


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    node = Node(data_dir=f"{tmp_path}/data", data_log_dir=f"{tmp_path}/data", state_dir=f"{tmp_path}/state")
    return Settings("orders", Aws(bucket="b"), node=node, backup=Backup(prefix=PREFIX, bucket="b", copy_bucket="copies"))


def choose(settings: Settings, held: Sequence[tuple[str, str]], own: str | None, *asked: Any, moved: str = "") -> RestorePlan:
    """Choose a backup. `own` is the cluster id in the region's parameter. There is no record."""
    store = SimpleNamespace(get=lambda key: None, get_secret=lambda name: own)
    shelf: Any = Shelf(held)
    world: Any = SimpleNamespace(
        store=store, backups=SimpleNamespace(describe_move=lambda cluster_id: moved, find_newer_in_copy_bucket=lambda *_: None)
    )
    return planning.plan_restore(
        world,
        BackupRepository.from_settings(shelf, settings),
        settings,
        RestoreRequest(*asked or (None, None, True)),
        lambda text: None,
    )


def test_a_lost_region_is_told_whose_backups_there_are_and_what_to_type(settings: Settings) -> None:
    with pytest.raises(CommandRefused) as refused:
        choose(settings, BOTH, None)
    assert re.search(rf"`--of eu` \(its newest backup is {EU}, .* its oldest is {OLD}\) or `--of us` .*{US}", str(refused.value))
    chosen = choose(settings, BOTH, None, None, None, True, LATEST, "eu")
    assert chosen.manifest.name == EU and ", of cluster eu)" in chosen.effect_description, "who confirms reads whose it is"


def test_before_the_other_region_had_any_nobody_is_asked(settings: Settings) -> None:
    with pytest.raises(UnreachableRestorePoint, match=f"of backup {EU};"):  # these buckets have no stream
        choose(settings, BOTH, None, None, RestorePoint(timestamp=start_time_from_name(US) - 1), True)
    assert choose(settings, BOTH[:2], None).manifest.name == EU


def test_without_a_backup_only_a_typed_moment_is_mentioned(settings: Settings) -> None:
    for before, then in ((LATEST, ""), (RestorePoint(timestamp=1.0), " from before then")):
        with pytest.raises(CommandRefused, match=f"there is no backup under s3://b/{PREFIX}{then}; zkboot backup"):
            choose(settings, BOTH if then else (), None, None, before, False)


def test_a_known_cluster_goes_back_to_its_own_newest_unless_it_may_be_a_rehearsal(settings: Settings) -> None:
    assert choose(settings, BOTH, "eu", None, None, False).manifest.name == EU
    for adopt, moved in ((True, ""), (False, "it is a rehearsal")):
        with pytest.raises(CommandRefused, match="which of them you mean"):
            choose(settings, BOTH, "us", None, None, adopt, moved=moved)


def test_a_cluster_without_a_backup_takes_the_only_others_in_when_told_to(settings: Settings) -> None:
    with pytest.raises(
        CommandRefused, match=rf"backup {EU} is of cluster orders \(eu\), but this cluster is new: nothing was done"
    ):
        choose(settings, BOTH[:2], "new", None, None, False)
    chosen = choose(settings, BOTH[:2], "new")
    assert chosen.manifest.name == EU and all(
        "no backup of this cluster, new" in text for text in (chosen.effect_description, chosen.success_message)
    )


def test_the_age_of_the_copies_is_that_of_ones_own(settings: Settings) -> None:
    """The alarm rings although the other region's copies still arrive."""
    Path(settings.node.data_dir).mkdir()
    GenerationFile(ClusterIdentity("eu", 1), 1, seeded=False).write(settings.node.data_dir)
    first: Any = Shelf(BOTH[:2])
    second: Any = Shelf([BOTH[0], BOTH[2]])
    leaving: Any = SimpleNamespace(  # this node only reads
        store=SimpleNamespace(get=lambda key: None),
        metadata=SimpleNamespace(is_terminating=lambda: True),
        group=SimpleNamespace(get_hook_wait_period=lambda hook: None),
        backups=SimpleNamespace(describe_move=lambda cluster_id: ""),
    )
    said: list[str] = []
    tasks.run_scheduled_backup(leaving, BackupBuckets.from_settings(settings, first, second), settings, said.append)
    known = age_file.read_newest_backup(settings.node.state_dir)
    assert known and (known.name, known.as_of) == (OLD, start_time_from_name(OLD)), said


def test_while_nothing_is_written_the_copy_is_as_young_as_its_backup(settings: Settings) -> None:
    """Each day the backup is marked as current in the first bucket, and nothing is copied."""
    first, second = Shelf([(OLD, "eu")]), Shelf([(OLD, "eu")])
    first.objects[f"{PREFIX}{OLD}{CURRENT_SUFFIX}"] = b""
    world: Any = SimpleNamespace(
        metadata=SimpleNamespace(is_terminating=lambda: False), store=SimpleNamespace(get=lambda key: None)
    )
    tasks.due_checks.write_last_prune_check(settings, NOW)
    tasks.run_scheduled_backup(world, BackupBuckets.from_settings(settings, first, second), settings, lambda text: None)
    known = age_file.read_newest_backup(settings.node.state_dir)
    assert known and known.as_of == NOW, "else the alarm for old backups rings"


def test_a_drill_of_an_import_does_not_stand_for_ones_own(settings: Settings) -> None:
    """Each import is drilled at once."""
    Path(settings.node.data_dir).mkdir()
    GenerationFile(ClusterIdentity("eu", 1), 1, seeded=False).write(settings.node.data_dir)
    shelf = Shelf([(OLD, "eu"), (EU, "imported"), (US, "eu")])
    shelf.objects |= {f"{PREFIX}{name}{DRILLED_SUFFIX}": b"" for name in (OLD, EU)}
    daily = settings._replace(backup=settings.backup._replace(drill_interval=86_400))
    store: Any = shelf

    def me() -> None:
        raise UnknownFact("it is due, and this node looks whose turn it is")

    world: Any = SimpleNamespace(metadata=SimpleNamespace(get_instance_identity=me))
    with pytest.raises(UnknownFact, match="it is due"):
        tasks.run_scheduled_drill(world, BackupRepository.from_settings(store, daily), daily, lambda text: None)


def test_what_the_other_region_copied_later_hides_no_lacking_copy() -> None:
    def listed(*held: tuple[str, str]) -> catalogue.Catalogue:
        shelf: Any = Shelf(held)
        return read_catalogue(shelf, PREFIX)

    assert [entry.name for entry in backup_copies.find_uncopied_backups(listed(*BOTH[:2]), listed(BOTH[0], BOTH[2]))] == [EU]
    assert [entry.name for entry in backup_copies.find_uncopied_backups(listed(*BOTH[:2]), listed(BOTH[2]))] == [EU], (
        "to it the bucket is new"
    )
    assert backup_copies.find_uncopied_backups(listed(*BOTH[:2]), listed(*BOTH)) == ()


def test_the_rules_of_one_region_delete_nothing_of_the_other(settings: Settings) -> None:
    """Neither its copies, nor the stream that continues them."""
    Path(settings.node.data_dir).mkdir()
    GenerationFile(ClusterIdentity("eu", 1), 1, seeded=False).write(settings.node.data_dir)
    first: Any = Shelf([(OLD, "eu"), (EU, "eu")])
    second: Any = Shelf([(OLD, "eu"), ("20261121T110000Z", "us"), (EU, "eu"), (US, "us")])
    streams = {whose: segments.build_segment_key("streams/orders/", ClusterIdentity(whose, 1), 1, 2, 1) for whose in ("eu", "us")}
    second.objects |= dict.fromkeys(streams.values(), b"")
    world: Any = SimpleNamespace(store=SimpleNamespace(get=lambda key: None))
    strict = settings._replace(backup=settings.backup._replace(keep_count=1, keep_days=0, stream_days=0))
    planned = prune.plan_prune(
        world, BackupRepository.from_settings(second, strict), strict, backup_listing.read_listing(make_repository(first, PREFIX))
    )
    assert planned.backups_to_delete == (OLD,) and planned.segments_to_delete == (streams["eu"],)
    assert planned.keep_reasons[US] == "it belongs to cluster us, which may still run"


@pytest.mark.parametrize("stream", ["on", "off"])
@pytest.mark.parametrize("recorded", [True, False])
def test_a_rehearsal_in_the_bucket_of_copies_deletes_nothing_of_production(
    settings: Settings, monkeypatch: pytest.MonkeyPatch, stream: str, recorded: bool
) -> None:
    own_old = "20261122T140000Z"
    shelf: Any = Shelf([*BOTH, (own_old, "us")])
    record = FIRST_RECORD._replace(cluster_id="us"), ""
    monkeypatch.setattr(prune.records, "read_record", lambda *_: record if recorded else None)
    if stream == "on":  # of production, and of a cluster whose first backup has not arrived
        shelf.objects |= {
            segments.build_segment_key("streams/orders/", ClusterIdentity(whose, 1), 1, 2, 1): b"" for whose in ("eu", "young")
        }
    strict = settings._replace(backup=settings.backup._replace(keep_count=1, keep_days=0, stream_days=0))
    world: Any = SimpleNamespace(store=None)
    planned = prune.plan_prune(world, make_repository(shelf, PREFIX), strict)
    assert (planned.backups_to_delete, planned.segments_to_delete) == ((own_old,) if recorded else (), ())


def test_older_imports_are_deleted_unless_they_may_be_another_clusters(
    settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    shelf: Any = Shelf([(OLD, "imported"), (EU, "imported"), (US, "us")])
    for key in (f"{PREFIX}{name}{MANIFEST_SUFFIX}" for name in (OLD, EU)):
        shelf.objects[key] = shelf.objects[key].replace(b'"hot"', b'"import"')
    monkeypatch.setattr(prune.records, "read_record", lambda *_: (FIRST_RECORD._replace(cluster_id="us"), ""))
    strict = settings._replace(backup=settings.backup._replace(keep_count=1, keep_days=0))
    world: Any = SimpleNamespace(store=None)
    assert prune.plan_prune(world, make_repository(shelf, PREFIX), strict).backups_to_delete == (OLD,)
    shelf.objects |= Shelf([("20261122T140000Z", "eu")]).objects
    assert prune.plan_prune(world, make_repository(shelf, PREFIX), strict).backups_to_delete == ()


def test_a_restored_import_stays_until_the_cluster_has_a_backup(settings: Settings, monkeypatch: pytest.MonkeyPatch) -> None:
    shelf: Any = Shelf([(OLD, "imported"), (EU, "imported")])
    shelf.objects = {key: content.replace(b'"hot"', b'"import"') for key, content in shelf.objects.items()}
    shelf.objects[build_marker_key("streams/orders/", "us", LineageMarker(2, 1, adopted_backup=OLD))] = b""
    monkeypatch.setattr(prune.records, "read_record", lambda *_: (FIRST_RECORD._replace(cluster_id="us", generation=2), ""))
    strict = settings._replace(backup=settings.backup._replace(keep_count=1, keep_days=0))
    world: Any = SimpleNamespace(store=None)
    assert prune.plan_prune(world, make_repository(shelf, PREFIX), strict).backups_to_delete == ()


def test_the_list_judges_the_stream_of_the_cluster_that_is_meant() -> None:
    listed = backup_listing.read_listing(make_repository(Shelf(BOTH), PREFIX))
    assert "with --of CLUSTER_ID" in backup_listing.format_listing_as_text(listed)
    assert [entry.name for entry in listed._replace(selected_cluster_id="eu").backups_with_all_writes.entries] == [OLD, EU]
    assert [entry.name for entry, _ in listed.filter_by_cluster("us").rows] == [US]


def test_a_backup_that_was_still_being_made_is_not_from_before_that_time(settings: Settings) -> None:
    with pytest.raises(UnreachableRestorePoint, match=f"of backup {EU};"):
        choose(settings, BOTH, None, None, RestorePoint(timestamp=start_time_from_name(US) + 0.5), True)


@pytest.mark.parametrize(
    ("intent", "state", "deleted"),
    [
        (Intent("restore", "i-1", PREFIX + OLD, NOW), GenerationState.RESEEDING, ()),
        (None, GenerationState.RESTORING, ()),
        (None, GenerationState.RESEEDING, (OLD,)),
    ],
    ids=["asked for", "being restored", "no restore"],
)
def test_an_old_backup_is_kept_while_a_restore_needs_it(
    settings: Settings, monkeypatch: pytest.MonkeyPatch, intent: Intent | None, state: GenerationState, deleted: tuple[str, ...]
) -> None:
    record = FIRST_RECORD._replace(cluster_id="eu", intent=intent, state=state, source=PREFIX + OLD)
    monkeypatch.setattr(prune.records, "read_record", lambda *_: (record, ""))
    strict = settings._replace(backup=settings.backup._replace(keep_count=1, keep_days=0))
    world: Any = SimpleNamespace(store=None)
    assert prune.plan_prune(world, make_repository(Shelf(BOTH[:2]), PREFIX), strict).backups_to_delete == deleted
