"""Former functions that took a store with settings or a prefix. Today's take a `Repository`, or `Buckets`."""

import inspect
from collections.abc import Callable, Container
from typing import Any

from zkboot.aws.backup_bucket import S3BackupStore
from zkboot.backup import verify as verifying
from zkboot.backup.backup_location import BackupLocation
from zkboot.backup.manifest import MANIFEST_SUFFIX, NAME_LENGTH, Manifest
from zkboot.backup.repository import BackupRepository, BackupWithManifest
from zkboot.backup.store import ObjectStore, ReadOnlyStore
from zkboot.cli import history_output
from zkboot.cli.command_hints import HintRewriter
from zkboot.legacy.arguments import extend_constructor, overloaded, renamed
from zkboot.migrate import backup_import
from zkboot.model import ClusterIdentity
from zkboot.restore import drill as drills
from zkboot.restore import (
    history_reader,
    node_backups,
    past_znodes,
    planning,
    source_selection,
    stream_continuity,
    stream_coverage,
    subtree_restore,
)
from zkboot.restore.plans import RestorePlan, RestoreRequest
from zkboot.settings.keys import Settings
from zkboot.stream import compaction, replay, search
from zkboot.stream.buckets import BackupBuckets
from zkboot.stream.point_in_time import LATEST, RestorePoint
from zkboot.upkeep import backup_copies, backup_creation, backup_listing, inventory, quarantine_cleanup, tasks
from zkboot.upkeep import due_checks as dues
from zkboot.upkeep import prune as pruning
from zkboot.world import World


def _former(function: Callable[..., Any], parameters: str) -> Callable[..., Any]:
    """Today's function with its former parameters. One that ends with `=` may be left out."""
    forwards_to = renamed(function)
    kind = inspect.Parameter.POSITIONAL_OR_KEYWORD
    wanted = inspect.signature(forwards_to).parameters
    defaults = {name.rstrip("="): None if name.endswith("=") else inspect.Parameter.empty for name in parameters.split()}
    signature = inspect.Signature([inspect.Parameter(name, kind, default=default) for name, default in defaults.items()])

    def call(*arguments: Any, **named: Any) -> Any:
        given = signature.bind(*arguments, **named).arguments
        return forwards_to(**{name: value for name, value in (given | _repositories(given, wanted)).items() if name in wanted})

    vars(call).update(__signature__=signature, forwards_to=forwards_to)
    return call


def _repositories(given: dict[str, Any], wanted: Container[str]) -> dict[str, Any]:
    """The former arguments as repositories, under each name that today's functions have for them."""
    if "settings" not in given:
        return {"repository": _under(given["store"], given["prefix"] if "prefix" in given else given["backups"])}
    store: Any = given.get("store", given.get("first"))
    buckets = BackupBuckets.from_settings(given["settings"], store, given.get("second"))
    names = {"self": buckets.primary, "repository": buckets.primary, "second": buckets.copy, "buckets": buckets}
    return names if "repository" in wanted else names | {"first": buckets.primary}


def _under(store: ObjectStore, prefix: str) -> BackupRepository:
    return BackupRepository(store, BackupLocation("", prefix))


def _of_stream(store: ObjectStore, prefix: str) -> BackupRepository:
    return _under(store, f"backups/{prefix.removeprefix('streams/')}")


chosen = _former(BackupRepository.read_named_or_latest_manifest, "store settings name by")
load = _former(BackupRepository.read_manifest_or_mark_damaged, "store settings name by")
mark_damaged = _former(BackupRepository.mark_damaged, "store settings name by damage")
verify = _former(verifying.verify_and_mark_backup, "store settings manifest by tell known=")
copy_missing = _former(backup_copies.copy_missing_backups, "first second settings by confirm tell")
copy_backup = _former(backup_copies.copy_backup, "first second settings manifest confirm")
copy_over = _former(backup_copies.try_copy_missing_backups, "first second settings node held tell")
copies_of = _former(backup_copies.list_own_copies, "listed second settings tell")
gap_in_any = _former(backup_copies.find_stream_gap_in_either_bucket, "store second settings listed copied tell")
drill = _former(drills.run_drill, "store settings manifest by tell")
unpack = _former(drills.extract_backup_timed, "store settings manifest data_dir")
already_backed_up = _former(backup_creation.confirm_existing_backup_suffices, "store settings node begun found tell")
begin = _former(backup_creation.capture_backup_start, "store settings")
copy = _former(backup_creation.upload_backup, "store settings node found begun held tell")
finish = _former(backup_creation.commit_manifest, "store settings made held check")
hot = _former(backup_creation.create_hot_backup, "store settings node held tell")
make = _former(backup_creation.create_and_verify_backup, "world store settings node held tell")
still_current = _former(backup_creation.mark_current_if_proven, "store settings node newest tell")
stopped = _former(backup_creation.create_cold_backup, "world store settings node held tell")
upload = _former(backup_creation.upload_tarball, "store settings found listed held tell")
delete_outdated = _former(quarantine_cleanup.delete_superseded_data, "world store settings listed tell")
plan = _former(pruning.plan_prune, "world store settings first=")
prune = _former(pruning.execute_prune_plan, "store settings planned confirm tell")
delete_old = _former(pruning.prune_and_merge, "world store settings held tell first=")
merge_stream = _former(pruning.merge_small_segments, "store settings held tell")
of_catalogue = _former(backup_listing.load_manifests, "store prefix listed")
read_table = _former(backup_listing.read_listing, "store prefix")
due = _former(dues.seconds_overdue_by_age, "store settings listed interval")
superseded = _former(dues.is_backup_of_older_generation, "store settings listed")
gap_after = _former(inventory.find_stream_gap, "store settings listed tell")
own_backups = _former(inventory.list_own_backups, "store settings counts= enough=")
drill_scheduled = _former(tasks.run_scheduled_drill, "world store settings tell")
make_now = _former(tasks.run_manual_backup, "world store settings tell second=")
prune_now = _former(tasks.run_manual_prune, "world store settings tell")
scheduled = _former(tasks.run_scheduled_backup, "world store settings tell second= locked=")
bring = _former(backup_import.import_as_backup, "world store settings asked tell")
whose = _former(source_selection.find_default_cluster_id, "world store settings")
past_of = _former(subtree_restore.make_past_subtree_reader, "world store settings before")
read_history = _former(history_reader.read_znode_history, "store settings cluster_id path below since=")
earliest = _former(stream_coverage.find_longest_chain, "store settings cluster_id since=")
find = _former(search.find_restore_chain, "store settings point cluster_id differed=")
subtree_of = _former(past_znodes.read_subtree_from_backup, "store settings manifest path depth=")
znodes_at = _former(past_znodes.read_znodes_at, "store settings found path depth=")
of_backups = _former(stream_continuity.find_extent_after_newest_backup, "store settings listed")
read_stream = _former(replay.list_stream, "store backups cluster_id since= rests=")


def mark(store: ObjectStore, settings: Settings, name: str, kind: str, **facts: object) -> None:
    BackupRepository.from_settings(store, settings).write_marker(name, kind, **facts)


def is_another_backup(second: ObjectStore, key: str, manifest: Manifest) -> bool:
    return backup_copies.has_name_conflict(_under(second, key.removesuffix(manifest.name + MANIFEST_SUFFIX)), manifest)


def delete(store: ObjectStore, stem: str) -> None:
    pruning.delete_backup(_under(store, stem[:-NAME_LENGTH]), stem[-NAME_LENGTH:])


def look(store: ObjectStore, prefix: str, ensemble: ClusterIdentity, begin: int) -> stream_continuity.StreamExtent:
    return stream_continuity.read_stream_extent(_of_stream(store, prefix), ensemble, begin)


def merge(store: ObjectStore, prefix: str, cluster_id: str, confirm: Callable[[], None], tell: verifying.LogCallback) -> None:
    compaction.merge_small_segments(_of_stream(store, prefix), cluster_id, confirm, tell)


def mark_segments(store: ObjectStore, damage: replay.DamagedStream) -> None:
    damage.mark_segments_damaged(_under(store, ""))


def _pick_of_0_9(
    backups: BackupRepository, settings: Settings, asked: RestoreRequest, own: str | None, by: str
) -> BackupWithManifest:
    return source_selection.select_backup(backups, backups.list_backups(), asked, own, by)


pick = overloaded(_former(source_selection.select_backup, "store settings listed asked own by"), _pick_of_0_9)


class AskedAtPlace(RestoreRequest):
    """A request of 0.9.0 that names the place of its backups. Today the repository knows its place."""

    place: BackupLocation | None = None


def _asked_of_0_9(
    cls: type,
    name: str | None,
    before: RestorePoint | None,
    adopt: bool,
    end: RestorePoint = LATEST,
    of: str | None = None,
    place: BackupLocation | None = None,
) -> RestoreRequest:
    asked = AskedAtPlace(name, before, adopt, end, of)
    asked.place = place
    return asked


def choose(
    world: World, store: ObjectStore, settings: Settings, asked: RestoreRequest, tell: verifying.LogCallback
) -> RestorePlan:
    repository = BackupRepository.from_settings(store, settings)
    if isinstance(asked, AskedAtPlace) and asked.place is not None:
        repository = BackupRepository(
            store if repository.read_only else ReadOnlyStore(store), asked.place, repository.stream_enabled
        )
    return planning.plan_restore(world, repository, settings, asked, tell)


def _chosen_of_0_9(
    cls: type,
    source: str,
    manifest: Manifest,
    last: int,
    instant: float | None,
    gap: str,
    age: float,
    had_all: bool,
    differed: bool,
    recorded: bool,
    warning: str = "",
    whole: bool = False,
) -> RestorePlan:
    return RestorePlan(source, manifest, last, instant, gap, age, had_all, differed, recorded, warning, lossless=whole)


def _chosen_of_0_1(
    cls: type, source: str, manifest: Manifest, age: float, had_all: bool, differed: bool, recorded: bool
) -> RestorePlan:
    return RestorePlan(source, manifest, manifest.last, None, "", age, had_all, differed, recorded)


extend_constructor(RestoreRequest, _asked_of_0_9)
extend_constructor(RestorePlan, _chosen_of_0_9, _chosen_of_0_1)


def _history_of_0_8(told: history_reader.ZnodeHistory, below: bool, cluster: str | None = None) -> str:
    return history_output.format_history(told, below, HintRewriter(cluster or ""))


format_history = overloaded(history_output.format_history, _history_of_0_8)


class NodeBackups(node_backups.NodeBackups):
    def __init__(self, store: ObjectStore, settings: Settings, copy: Callable[[verifying.LogCallback], None]) -> None:
        super().__init__(
            BackupBuckets.from_settings(settings, store, S3BackupStore.for_copy_bucket(settings, fail_fast=True)), settings, copy
        )
