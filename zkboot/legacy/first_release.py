"""Kept names whose arguments in an early release differ from those of all later releases. Each takes both."""

import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from zkboot.actions import state_writes, terminated_instances
from zkboot.actions.context import ActionContext
from zkboot.backup.catalogue import BackupEntry, Catalogue
from zkboot.backup.manifest import Manifest, TarballFile
from zkboot.backup.store import ObjectStore
from zkboot.backup.tarball import WrittenTarball
from zkboot.cli import node_status_output
from zkboot.cli.node_status import Status
from zkboot.errors import EndedBySignal
from zkboot.legacy import backups, loop
from zkboot.legacy.arguments import Function, extend_constructor, overloaded, renamed
from zkboot.loop import backoff as resting
from zkboot.loop import cycle as turning
from zkboot.loop.cycle import CycleLogger, CycleResult
from zkboot.loop.fact_gathering import observe_cluster
from zkboot.loop.node_state import NodeState
from zkboot.loop.quick_check import QuickCheckFacts
from zkboot.model import Action, Claim, ClusterRecord, DiskState, Mode, Observation, Quorum
from zkboot.monitoring.logs import batches
from zkboot.operator import forced_recovery, member_stop, preconditions
from zkboot.policy import reports, table
from zkboot.restore import drill, planning
from zkboot.settings import sizing, validation
from zkboot.settings.keys import Aws, Settings
from zkboot.stream.point_in_time import RestorePoint
from zkboot.upkeep import inventory
from zkboot.world import World
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.transactions import CREATE, DELETE, TransactionEffect, TreeDigest, ZnodeChange
from zkboot.zookeeper.file_formats.tree_summary import TreeSummary
from zkboot.zookeeper.protocol.client_session import Session

__all__ = ["ActionContext", "CycleResult", "EndedBySignal", "QuickCheckFacts", "Session", "TransactionEffect", "WrittenTarball"]


def _also(present: Function) -> Callable[[Function], Function]:
    """Decorate the variant of 0.1.0. The result takes the arguments of the present function too."""
    return lambda former: overloaded(present, former)


def _with_words(present: Function) -> Function:
    """The cluster view was called `words`."""
    return overloaded(present, renamed(present, view="words"))


forget_the_gone = _with_words(terminated_instances.delete_old_reports)
outlived = _with_words(reports.report_is_obsolete)
own_archive = _with_words(preconditions.find_quarantined_data_for_reseed)
failing = _with_words(table.first_failed_condition_of_row)
put_report = _with_words(state_writes.write_own_report)
report_membership = _with_words(state_writes.report_membership_if_changed)
hook_to_keep = _with_words(loop.hook_to_keep)
refreshed = _with_words(reports.next_report_state)
settle_light = _with_words(turning.enable_quick_checks)
bytes_of = overloaded(sizing.parse_jvm_size, renamed(sizing.parse_jvm_size, size="heap"))


@_also(drill.require_equal_trees)
def compare(manifest: Manifest, wanted: TreeSummary, found: TreeSummary) -> None:
    drill.require_equal_trees(manifest, wanted, found, manifest.last)


@_also(drill.compute_expected_tree)
def expected(manifest: Manifest, data_dir: str) -> TreeSummary:
    return drill.compute_expected_tree(data_dir)


@_also(drill.read_loaded_tree)
def loaded(manifest: Manifest, data_dir: str) -> TreeSummary:
    return drill.read_loaded_tree(manifest, data_dir, manifest.last)


@_also(drill.describe_passed_drill)
def sentence(manifest: Manifest, wanted: TreeSummary, found: TreeSummary, took: drill.DrillTimings, age: float) -> str:
    return drill.describe_passed_drill(manifest, None, wanted, found, took, age)


@_also(backups.due)
def due(store: ObjectStore, settings: Settings, listed: Catalogue) -> Any:
    return backups.due(store, settings, listed, settings.backup.interval)


@_also(inventory.update_age_file)
def remember(settings: Settings, listed: Catalogue | None) -> None:
    inventory.update_age_file(settings, listed, None)


@_also(forced_recovery.stop_members_and_become_seed)
def carry_out(world: World, settings: Settings, say: CycleLogger, record: ClusterRecord) -> None:
    forced_recovery.stop_members_and_become_seed(
        world, settings, say, record, observe_cluster(world, settings, NodeState(world)).observation
    )


@_also(member_stop.wait_for_members_to_stop)
def follow(world: World, settings: Settings, say: CycleLogger, record: ClusterRecord) -> CycleResult:
    return member_stop.wait_for_members_to_stop(world, settings, say, record, None)


@_also(batches.build_log_event)
def event(time: int, message: str, now: int) -> batches.LogEvent | None:
    return batches.build_log_event(min(time, now), message)


@_also(loop.mended)
def mended(world: World, seen: Observation) -> bool:
    return seen.disk.state is DiskState.DAMAGED and not seen.server.running and world.disk.repair_torn_logs()


@_also(node_status_output.format_status_text)
def status(turn: CycleResult) -> str:
    return node_status_output.format_status_text(Status(turn))


@_also(node_status_output.format_status_json)
def status_json(turn: CycleResult) -> str:
    return node_status_output.format_status_json(Status(turn))


@_also(planning.list_skipped_backups)
def passed_over(listed: Catalogue, chosen: BackupEntry, before: float | int | None) -> list[str]:
    return planning.list_skipped_backups(listed, chosen, RestorePoint(timestamp=before))


@_also(validation.find_extra_property_problems)
def of_extra(extra: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    return validation.find_extra_property_problems(extra, Settings("default", Aws("default")))


@_also(resting.summarize_server_states)
def glance(world: World, addresses: frozenset[str], seen: Observation) -> dict[str, tuple[Mode, int] | None]:
    is_proved, answers = isinstance(seen.quorum, Quorum), world.server.query_stats(addresses)
    return {address: (peer.mode, 0 if is_proved else peer.zxid) if peer else None for address, peer in answers.items()}


@_also(resting.sleep_between_cycles)
def rest(world: World, settings: Settings, latest: CycleResult) -> None:
    # From the fourth repetition on, the pause is a whole `timing.turn_pause`.
    resting.sleep_between_cycles(world, settings, latest, repeat_count=4)


@_also(resting.addresses_to_poll)
def watch_addresses(seen: Observation) -> frozenset[str]:
    return resting.addresses_to_poll(seen, Action.WAIT)


@_also(state_writes.build_own_claim)
def own_claim(a: ActionContext) -> Claim:
    return state_writes.build_own_claim(a, a.view.record.members if a.view.record else {})


def _written(
    cls: type, files: tuple[TarballFile, ...], first: int, last: int, size: int, sha256: str, pieces: tuple[str, ...]
) -> WrittenTarball:
    return WrittenTarball(
        files=files, first=first, last=last, largest=data_files.MAX_LENGTH_BYTES, size=size, sha256=sha256, pieces=pieces
    )


def _session(self: Session, client: Any, address: str, port: int, deadline: float) -> None:
    Session.__init__(self, client, address, port, deadline, deadline - time.monotonic())


def _effect(cls: type, paths: tuple[tuple[str, bool], ...], digest: TreeDigest | None) -> TransactionEffect:
    return TransactionEffect(tuple(ZnodeChange(CREATE if exists else DELETE, path) for path, exists in paths), digest)


extend_constructor(ActionContext, renamed(ActionContext, view="words"))
extend_constructor(TransactionEffect, _effect)
extend_constructor(EndedBySignal, renamed(EndedBySignal, remaining_work="stands"))
extend_constructor(QuickCheckFacts, renamed(QuickCheckFacts, terminating="taken"))
extend_constructor(CycleResult, renamed(CycleResult, nothing_done="beaten"))
extend_constructor(Session, _session)
extend_constructor(WrittenTarball, _written)
