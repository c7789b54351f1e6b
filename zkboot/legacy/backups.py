"""Former functions that took a store with settings or a prefix. Today's take a `Repository`, or `Buckets`."""

import inspect
from collections.abc import Callable, Container
from typing import Any

from zkboot.aws.backups import S3Backups
from zkboot.backup import verify as verifying
from zkboot.backup.manifest import MANIFEST, NAME_LENGTH, Manifest
from zkboot.backup.place import Place
from zkboot.backup.repository import Repository, Usable
from zkboot.backup.store import ObjectStore, ReadOnly
from zkboot.cli import past
from zkboot.cli.hints import Hints
from zkboot.legacy.arguments import extend_constructor, overloaded, renamed
from zkboot.migrate import importing
from zkboot.model import ClusterIdentity
from zkboot.restore import coverage, history, moment, node_backups, reach, restore_path, source_selection, whole
from zkboot.restore import drill as drills
from zkboot.restore.plans import Asked, Chosen
from zkboot.settings.keys import Settings
from zkboot.stream import keep, replay, search
from zkboot.stream.buckets import Buckets
from zkboot.stream.point_in_time import END, Point
from zkboot.upkeep import copies, inventory, making, old_archives, table, tasks
from zkboot.upkeep import due as dues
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
    buckets = Buckets.of(given["settings"], store, given.get("second"))
    names = {"self": buckets.first, "repository": buckets.first, "second": buckets.copy, "buckets": buckets}
    return names if "repository" in wanted else names | {"first": buckets.first}


def _under(store: ObjectStore, prefix: str) -> Repository:
    return Repository(store, Place("", prefix))


def _of_stream(store: ObjectStore, prefix: str) -> Repository:
    return _under(store, f"backups/{prefix.removeprefix('streams/')}")


chosen = _former(Repository.named_or_latest, "store settings name by")
load = _former(Repository.manifest_or_mark, "store settings name by")
mark_damaged = _former(Repository.mark_damaged, "store settings name by damage")
verify = _former(verifying.read_back, "store settings manifest by tell known=")
copy_missing = _former(copies.copy_missing, "first second settings by confirm tell")
copy_backup = _former(copies.copy, "first second settings manifest confirm")
copy_over = _former(copies.copy_over, "first second settings node held tell")
copies_of = _former(copies.copies_of, "listed second settings tell")
gap_in_any = _former(copies.gap_in_any, "store second settings listed copied tell")
drill = _former(drills.drill, "store settings manifest by tell")
unpack = _former(drills.unpack, "store settings manifest data_dir")
already_backed_up = _former(making.already_backed_up, "store settings node begun found tell")
begin = _former(making.begin, "store settings")
copy = _former(making.copy, "store settings node found begun held tell")
finish = _former(making.finish, "store settings made held check")
hot = _former(making.hot, "store settings node held tell")
make = _former(making.make, "world store settings node held tell")
still_current = _former(making.still_current, "store settings node newest tell")
stopped = _former(making.stopped, "world store settings node held tell")
upload = _former(making.upload, "store settings found listed held tell")
delete_outdated = _former(old_archives.delete_outdated, "world store settings listed tell")
plan = _former(pruning.plan, "world store settings first=")
prune = _former(pruning.prune, "store settings planned confirm tell")
delete_old = _former(pruning.delete_old, "world store settings held tell first=")
merge_stream = _former(pruning.merge_stream, "store settings held tell")
of_catalogue = _former(table.of_catalogue, "store prefix listed")
read_table = _former(table.read, "store prefix")
due = _former(dues.by_time, "store settings listed interval")
superseded = _former(dues.superseded, "store settings listed")
gap_after = _former(inventory.gap_after, "store settings listed tell")
own_backups = _former(inventory.own_backups, "store settings counts= enough=")
drill_scheduled = _former(tasks.drill_scheduled, "world store settings tell")
make_now = _former(tasks.make_now, "world store settings tell second=")
prune_now = _former(tasks.prune_now, "world store settings tell")
scheduled = _former(tasks.scheduled, "world store settings tell second= locked=")
bring = _former(importing.bring, "world store settings asked tell")
whose = _former(source_selection.whose, "world store settings")
past_of = _former(restore_path.past_of, "world store settings before")
read_history = _former(history.read, "store settings cluster_id path below since=")
earliest = _former(coverage.earliest, "store settings cluster_id since=")
find = _former(search.find, "store settings point cluster_id differed=")
subtree_of = _former(moment.subtree_of, "store settings manifest path depth=")
znodes_at = _former(moment.znodes_at, "store settings found path depth=")
of_backups = _former(reach.of_backups, "store settings listed")
read_stream = _former(replay.stream_of, "store backups cluster_id since= rests=")


def mark(store: ObjectStore, settings: Settings, name: str, kind: str, **facts: object) -> None:
    Repository.of(store, settings).mark(name, kind, **facts)


def is_another_backup(second: ObjectStore, key: str, manifest: Manifest) -> bool:
    return copies.is_another_backup(_under(second, key.removesuffix(manifest.name + MANIFEST)), manifest)


def delete(store: ObjectStore, stem: str) -> None:
    pruning.delete(_under(store, stem[:-NAME_LENGTH]), stem[-NAME_LENGTH:])


def look(store: ObjectStore, prefix: str, ensemble: ClusterIdentity, begin: int) -> reach.Reach:
    return reach.look(_of_stream(store, prefix), ensemble, begin)


def merge(store: ObjectStore, prefix: str, cluster_id: str, confirm: Callable[[], None], tell: verifying.Tell) -> None:
    keep.merge_small(_of_stream(store, prefix), cluster_id, confirm, tell)


def mark_segments(store: ObjectStore, damage: replay.DamagedStream) -> None:
    damage.mark(_under(store, ""))


def _pick_of_0_9(backups: Repository, settings: Settings, asked: Asked, own: str | None, by: str) -> Usable:
    return source_selection.pick(backups, backups.catalogue(), asked, own, by)


pick = overloaded(_former(source_selection.pick, "store settings listed asked own by"), _pick_of_0_9)


class AskedAtPlace(Asked):
    """A request of 0.9.0 that names the place of its backups. Today the repository knows its place."""

    place: Place | None = None


def _asked_of_0_9(
    cls: type,
    name: str | None,
    before: Point | None,
    adopt: bool,
    end: Point = END,
    of: str | None = None,
    place: Place | None = None,
) -> Asked:
    asked = AskedAtPlace(name, before, adopt, end, of)
    asked.place = place
    return asked


def choose(world: World, store: ObjectStore, settings: Settings, asked: Asked, tell: verifying.Tell) -> Chosen:
    repository = Repository.of(store, settings)
    if isinstance(asked, AskedAtPlace) and asked.place is not None:
        repository = Repository(store if repository.read_only else ReadOnly(store), asked.place, repository.streamed)
    return whole.choose(world, repository, settings, asked, tell)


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
) -> Chosen:
    return Chosen(source, manifest, last, instant, gap, age, had_all, differed, recorded, warning, whole=whole)


def _chosen_of_0_1(
    cls: type, source: str, manifest: Manifest, age: float, had_all: bool, differed: bool, recorded: bool
) -> Chosen:
    return Chosen(source, manifest, manifest.last, None, "", age, had_all, differed, recorded)


extend_constructor(Asked, _asked_of_0_9)
extend_constructor(Chosen, _chosen_of_0_9, _chosen_of_0_1)


def _history_of_0_8(told: history.History, below: bool, cluster: str | None = None) -> str:
    return past.format_history(told, below, Hints(cluster or ""))


format_history = overloaded(past.format_history, _history_of_0_8)


class NodeBackups(node_backups.NodeBackups):
    def __init__(self, store: ObjectStore, settings: Settings, copy: Callable[[verifying.Tell], None]) -> None:
        super().__init__(Buckets.of(settings, store, S3Backups.of_copies(settings, quick=True)), settings, copy)
