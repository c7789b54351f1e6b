"""Connects zkboot's commands to a life. This module has all that is replaced: AWS, the servers, the clock and threads."""

import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import cache, lru_cache
from importlib import import_module
from pathlib import Path
from pkgutil import walk_packages
from shutil import rmtree
from types import SimpleNamespace
from typing import Any

from tests.tools.lives import ensemble
from tests.tools.lives.life import Life
from tests.tools.lives.oracle import Backup, require
from tests.tools.lives.tree import pack_snapshot
from zkboot import cli, history, model, parallel, restore, subtree, upkeep
from zkboot.aws import backup_locations, scaling_history
from zkboot.backup import manifest as manifests
from zkboot.backup import progress
from zkboot.backup.file_selection import DataFolders, open_consistent_files
from zkboot.backup.repository import IMPORT_MODE, BackupRepository
from zkboot.backup.store import ReadOnlyStore
from zkboot.cli import command_support, parser
from zkboot.loop import cycle
from zkboot.migrate import backup_import, snapshot_conversion
from zkboot.record import json_format
from zkboot.restore import execution, planning, scratch_server
from zkboot.stream import reachable_point
from zkboot.subtree import live_ensemble, writer
from zkboot.upkeep import backup_creation, lease, node_facts

PURE_FUNCTIONS = (parser._build_parser, manifests.parse_manifest, manifests.start_time_from_name, json_format.record_from_json)
CACHED_FUNCTIONS = {function: lru_cache(256)(function) for function in PURE_FUNCTIONS}


class InlineExecutor(Executor):
    def submit(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        future = Future[Any]()
        try:
            future.set_result(function(*args, **kwargs))
        except Exception as error:
            future.set_exception(error)
        return future


def do_nothing(*args: object, **kwargs: object) -> None:
    pass


@contextmanager
def connect_zkboot(life: Life) -> Iterator[None]:
    clock = life.clock
    stand_ins = {
        # Only zkboot gets the virtual clock, because the process may have the threads of other tests.
        time: SimpleNamespace(**vars(time) | {"time": clock.now, "monotonic": clock.monotonic, "sleep": clock.sleep}),
        **CACHED_FUNCTIONS,
        **_replace_machine(life),
        **_replace_servers(life),
        **_observe_results(life),
        parallel.map_in_threads: lambda function, items, max_threads: list(map(function, items)),
        parallel.run_with_heartbeat: lambda task, *_: task(),
        ThreadPoolExecutor: lambda *_: InlineExecutor(),
        progress.make_throttle: lambda: do_nothing,
    }
    idle_thread = SimpleNamespace(start=do_nothing, join=do_nothing)
    live = live_ensemble.LiveEnsemble(lambda: ensemble.open_session(life.host), live_ensemble.MAX_TRANSACTION_BYTES)
    patches: list[tuple[object, str, object]] = [
        (live_ensemble, "LiveEnsemble", SimpleNamespace(from_settings=lambda *_: live)),
        (writer, "secrets", SimpleNamespace(token_hex=lambda length: "00" * length)),
        # No upload arrives during a command, and 90 searches of a long stream would exceed the limit of steps.
        (reachable_point, "POLL_SECONDS", reachable_point.TRANSACTION_WAIT_SECONDS),
        (os, "fsync", do_nothing),
        (os, "nice", do_nothing),
        (lease, "threading", SimpleNamespace(Lock=threading.Lock, Event=threading.Event, Thread=lambda **_: idle_thread)),
        (backup_import, "uuid", SimpleNamespace(uuid4=lambda: SimpleNamespace(hex=f"import{life.clock.time:.0f}"))),
    ]
    patches += [(module, old.__name__, new) for old, new in stand_ins.items() for module in _find_modules_with(old)]
    with ExitStack() as undo:
        for owner, name, new in patches:
            undo.callback(setattr, owner, name, getattr(owner, name))
            setattr(owner, name, new)
        yield


@cache
def _import_commands() -> None:
    """Import what commands import on demand. A module that is imported during a life would keep the stand-ins for good."""
    for package in (cli, history, restore, subtree, upkeep):
        for module in walk_packages(package.__path__, f"{package.__name__}."):
            import_module(module.name)


@cache
def _find_modules_with(original: Any) -> list[object]:
    _import_commands()
    modules = [module for name, module in sys.modules.items() if name.startswith("zkboot.")]
    return [module for module in modules if vars(module).get(original.__name__) is original]


def _replace_machine(life: Life) -> dict[Any, Any]:
    def open_read_only_repository(settings: object, location: Any) -> BackupRepository:
        buckets = {bucket.name: bucket for bucket in (*life.cluster.buckets, *life.other.buckets)}
        return BackupRepository(ReadOnlyStore(buckets[location.bucket]), location)

    def fetch_scaling_history(aws: object, region: str, group: str) -> scaling_history.ScalingHistory:
        cluster = life.cluster if life.cluster.scope.region == region else life.other
        return scaling_history.ScalingHistory(len(cluster.members), tuple(cluster.terminations))

    def plan_cycle(world: object, settings: Any) -> SimpleNamespace:
        unknown = model.Unknown("not asked")
        observation = model.Observation(
            me=life.host.describe_worker(),
            limits=settings.build_policy_limits(),
            cluster=settings.cluster,
            terminating=False,
            record=life.host.record,
            reports={},
            group=unknown,
            witnesses=(),
            backup=None,
            disk=model.Disk(model.DiskState.UNKNOWN),
            server=model.ServerProcess(),
            quorum=unknown,
        )
        return SimpleNamespace(observation=observation)

    return {
        command_support.load_command_settings: lambda options: life.host.settings_of(life.host.worker),
        command_support.require_local_settings: do_nothing,
        command_support.build_world: lambda settings: life.host.build_world(),
        backup_locations.open_cluster_buckets: lambda *_, **__: life.host.open_buckets(),
        backup_locations.open_read_only_repository: open_read_only_repository,
        scaling_history.fetch_scaling_history: fetch_scaling_history,
        cycle.plan_cycle: plan_cycle,
    }


def _replace_servers(life: Life) -> dict[Any, Any]:
    def execute_restore_plan(world: object, settings: object, log: object, plan: Any, *_: object) -> int:
        life.answer.state = life.host.restore(plan.source, plan.lossless)
        return 0

    @contextmanager
    def provision_scratch_server(settings: Any, manifest: manifests.Manifest, *_: object) -> Iterator[object]:
        server: Any = scratch_server.ScratchServer(settings, 0)
        folder = Path(server.data_dir, "version-2")

        def start() -> float:
            server.disk.prepare_snapshots_for_start()
            state = life.oracle.load_folder(folder, life.oracle.backups[manifest.name])
            (folder / f"snapshot.{state.zxid:x}").write_bytes(pack_snapshot(state))
            life.answer.state = next(earlier for earlier in state.ancestry() if earlier.payload in life.oracle.states)
            return 0.0

        server.start = start
        try:
            yield server
        finally:
            rmtree(server.folder, ignore_errors=True)

    @contextmanager
    def convert_to_snapshot(settings: object, request: Any, *_: object) -> Iterator[object]:
        with open_consistent_files(DataFolders(request.path, request.path, 1 << 20), 0) as file_set:
            yield snapshot_conversion.ConvertedSnapshot(file_set, None)

    return {
        node_facts.read_node_facts: lambda *_: life.host.read_node_facts(),
        node_facts.require_no_divergence: do_nothing,
        node_facts.require_no_better_acls_elsewhere: do_nothing,
        execution.execute_restore_plan: execute_restore_plan,
        scratch_server.provision_scratch_server: provision_scratch_server,
        snapshot_conversion.convert_to_snapshot: convert_to_snapshot,
    }


def _observe_results(life: Life) -> dict[Any, Any]:
    plan_restore = planning.plan_restore
    commit_manifest = backup_creation.commit_manifest

    def print_and_keep(options: object, result: object, as_text: Any, as_json: Any) -> None:
        life.answer.result = result
        life.answer.json_text += "".join(f"{line}\n" for line in as_json(result).splitlines())
        print(as_text(result))

    def plan_and_keep(*args: Any, **kwargs: Any) -> object:
        life.answer.result = plan_restore(*args, **kwargs)
        return life.answer.result

    def commit_and_keep(repository: BackupRepository, manifest: manifests.Manifest, *args: Any) -> None:
        state = life.imported if manifest.mode == IMPORT_MODE else life.host.state
        require(manifest.last == state.zxid, "wrong backup", f"it ends at {manifest.last:#x}, and the data at {state}")
        life.oracle.backups[manifest.name] = Backup(manifest.name, manifest.cluster_id, state, life.clock.time)
        commit_manifest(repository, manifest, *args)

    return {command_support.print_text_or_json: print_and_keep, plan_restore: plan_and_keep, commit_manifest: commit_and_keep}
