"""The helpers that several commands share: settings, the `World`, the node's locks, output and confirmation prompts."""

import argparse
import gc
import json
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from threading import Event
from typing import TYPE_CHECKING, TypeVar

from zkboot import files
from zkboot.backup.store import ObjectStore
from zkboot.cli.hints import place_of
from zkboot.errors import DamagedData, EndedBySignal, SettingsError, UsageError, ZkbootError, remaining_work_on_signal
from zkboot.host.clock import SystemClock
from zkboot.loop import cycle_log
from zkboot.loop.lock import hold_node_lock
from zkboot.settings import aws_keys
from zkboot.settings.keys import Settings
from zkboot.settings.loading import DEFAULT_SETTINGS_PATH, load_settings_with_origins

if TYPE_CHECKING:
    from zkboot.loop.cycle import CycleResult
    from zkboot.stream.buckets import BackupBuckets
    from zkboot.world import World

T = TypeVar("T")


def world(settings: Settings) -> "World":
    """Build this node's `World` from the real adapters: AWS, the server, the disk, the clock and the backups."""
    from zkboot.aws import backup_locations
    from zkboot.aws.auto_scaling import AutoScalingGroupClient, create_metadata_client
    from zkboot.aws.route53 import Route53MemberNames
    from zkboot.aws.s3_store import S3Store
    from zkboot.restore.node_backups import NodeBackups
    from zkboot.tls.node_tls import NodeTlsManager
    from zkboot.world import NO_DNS_RECORDS, World
    from zkboot.zookeeper.disk import NodeDisk
    from zkboot.zookeeper.process.join_diagnostics import NodeJoinDiagnostics
    from zkboot.zookeeper.server import NodeServer

    metadata = create_metadata_client(settings)
    store = S3Store(settings)
    tls = NodeTlsManager(settings, store, metadata, SystemClock())

    def back_up(tell: Callable[[str], None]) -> None:
        from zkboot.upkeep import tasks

        tasks.run_manual_backup(world(settings), buckets_of(settings), settings, tell)

    return World(
        store=store,
        group=AutoScalingGroupClient(settings, metadata),
        metadata=metadata,
        server=NodeServer(
            settings,
            tls,
            lambda: store.get_secret(settings.aws.secret),
            lambda: store.read_previous_secret_version(settings.aws.secret),
        ),
        disk=NodeDisk(settings),
        clock=SystemClock(),
        backups=NodeBackups(backup_locations.open_cluster_buckets(settings, fail_fast=True), settings, back_up),
        tls=tls,
        dns=Route53MemberNames(settings) if settings.dns.name else NO_DNS_RECORDS,
        diagnostics=NodeJoinDiagnostics(settings),
    )


def bucket_of(settings: Settings) -> ObjectStore:
    return buckets_of(settings).primary.store


def buckets_of(settings: Settings) -> "BackupBuckets":
    from zkboot.aws import backup_locations

    return backup_locations.open_cluster_buckets(settings)


def patience_of(settings: Settings) -> float:
    """Return how long a command waits for another zkboot on this node.

    The wait is long, because a command that is called only once must not be lost.
    """
    return settings.timing.bootstrap_timeout


def loop(
    options: argparse.Namespace,
    command: "Callable[[World, Settings, Callable[[CycleResult], None]], int]",
    patience: Callable[[Settings], float] = patience_of,
) -> int:
    """Hold the node's lock, run a command of the reconciliation loop, and log the message of each cycle."""
    settings = settings_of(options)
    clock = SystemClock()
    speak = speaker(options)

    quiet = getattr(options, "quiet", False)
    last: CycleResult | None = None
    measured = clock.monotonic()
    sent_blocker = False
    show_progress(options)

    def tell(turn: "CycleResult") -> None:
        nonlocal quiet, last, measured, sent_blocker
        last = turn
        runs_longer()
        # A boot can take long, so it writes its metrics as often as the recovery timer does. A blocker is sent at once.
        if clock.monotonic() - measured >= settings.timing.recover_interval or (turn.blocker and not sent_blocker):
            measured = clock.monotonic()
            sent_blocker = bool(turn.blocker)
            _write_figures(settings, turn)
        terminating = turn.observation is not None and turn.observation.terminating is True
        quiet = quiet and turn.decision.action == "healthy" and not terminating and not turn.warns
        if quiet:
            return
        speak(turn.message, row=turn.decision.row, action=str(turn.decision.action))

    with hold_node_lock(settings.node.state_dir, patience(settings), speak, clock):
        if operator := getattr(options, "operator", None):  # a generation may have begun during the wait for the lock
            operator.expect_same_generation()
        here = world(settings)
        try:
            code = command(here, settings, tell)
        except SettingsError as error:
            _write_settings_error(here, settings, error)
            raise
        if last is not None:
            _write_figures(settings, last)
        return code


def runs_longer() -> None:
    """Turn on garbage collection, which `__main__` has turned off.

    The objects of the imports so far are frozen, and not scanned.
    """
    if not gc.isenabled():
        gc.freeze()
        gc.enable()


def stopped_by_signal() -> Event:
    """Return an event that SIGTERM and SIGINT set, for a command that runs until it is stopped."""
    runs_longer()
    stop = Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: stop.set())
    return stop


def _write_settings_error(here: "World", settings: Settings, error: SettingsError) -> None:
    """Publish in the metrics that the settings do not fit this node, as with too large a heap. `status --cluster` reads them."""
    from zkboot.loop.blockers import ensure_instance_identity_cached
    from zkboot.loop.cycle import result_from_error
    from zkboot.loop.node_state import NodeState

    ensure_instance_identity_cached(here, NodeState(here))
    _write_figures(settings, result_from_error(error)._replace(blocker=str(error)))


def _write_figures(settings: Settings, turn: "CycleResult") -> None:
    from zkboot.model import Action, ReasonCode, Unknown
    from zkboot.monitoring import metrics_collector

    seen = turn.observation
    decision = turn.decision
    quorum = None if seen is None or isinstance(seen.quorum, Unknown) else seen.quorum is not None
    reason = "" if decision.action is Action.HEALTHY else turn.message
    unknown = seen is not None and isinstance(seen.record, Unknown)
    verdict = metrics_collector.CycleOutcome(
        decision.row, decision.action, quorum, decision.action is Action.HALT, reason, unknown
    )
    code = decision.code or (ReasonCode.BLOCKED if turn.blocker else ReasonCode.NONE)
    detail = decision.detail or turn.blocker
    metrics_collector.publish_metrics(settings, verdict._replace(code=code, detail=detail, choices=decision.choices))


@contextmanager
def backup_lock(options: argparse.Namespace, settings: Settings) -> Iterator[None]:
    """Hold the lock for backups. This lock is not the node's lock, so recovery continues during a long backup."""
    show_progress(options)
    with hold_node_lock(f"{settings.node.state_dir}/backup", 0.0, speaker(options), SystemClock()):
        yield


def settings_of(options: argparse.Namespace) -> Settings:
    """Load the settings of --cluster, or else of this node. AWS access keys in the file become a profile, with a warning."""
    if getattr(options, "cluster", None) is not None:
        from zkboot.remote import discovery

        return discovery.settings(options.cluster, options.region, options.set)
    if hasattr(options, "cluster"):
        if options.region or getattr(options, "instance", None) is not None:  # the command would act on this node instead
            raise UsageError("--instance and --region work only with --cluster", "add --cluster NAME")
        expect_node(options)
    loaded = load_settings_with_origins(options.config, options.set)
    state_dir = loaded.settings.node.state_dir
    if loaded.access_keys is None:
        aws_keys.delete_credentials_file(state_dir)
        return loaded.settings
    with files.os_errors_as_unknown_fact():
        aws_keys.write_credentials_file(state_dir, loaded.access_keys)
        print(f"zkboot: {aws_keys.format_access_key_warning(loaded.path, state_dir)}", file=sys.stderr)
    return loaded.settings


def expect_node(options: argparse.Namespace) -> None:
    """Raise SettingsError if this machine has no settings of a cluster, and the command line gives none."""
    if not (
        options.config or options.set or os.environ.get("ZKBOOT_CONFIG") or os.path.exists(os.path.dirname(DEFAULT_SETTINGS_PATH))
    ):
        advice = f"name it, zkboot {options.command} --cluster NAME --region REGION"
        raise SettingsError("this machine has no settings of a cluster:", advice)


def show_progress(options: argparse.Namespace) -> None:
    """Show a progress bar if the output is a terminal."""
    from zkboot.backup import progress

    progress.output_terminal = sys.stdout if sys.stdout.isatty() and not options.json else None


def print_as(options: argparse.Namespace, result: T, as_text: Callable[[T], str], as_json: Callable[[T], str]) -> None:
    """Print a result in the form that the command line asks for."""
    if text := (as_json if options.json else as_text)(result):
        print(text)


def error_line(error: ZkbootError, as_json: bool) -> str:
    return json.dumps(error.json_fields) if as_json else f"zkboot: {error}"


def speaker(options: argparse.Namespace) -> cycle_log.DeduplicatingLogger:
    write = cycle_log.format_json_line if options.json else cycle_log.format_text_line
    place = place_of(options)
    return cycle_log.DeduplicatingLogger(sys.stdout, lambda now, sentence, facts: write(now, place.text(sentence), facts))


def confirm(options: argparse.Namespace, settings: Settings, effect: str, plan: str = "", last: int | None = None) -> None:
    """Ask the operator for the cluster's name. Raises UsageError if another name was typed.

    For an operator on another machine, the command runs twice (`zkboot.remote.request`). The second run restores to the same
    `last_zxid`. It must arrive at the same `plan`, or at the same `effect` if there is no plan.
    """
    if operator := getattr(options, "operator", None):
        operator.confirm(effect, plan or effect, last)
        return
    typed = options.confirm
    if not typed and sys.stdin.isatty():
        typed = ask(f"`zkboot {options.command}` {effect}.\nType the cluster's name to go on: ")
    if typed.strip() != settings.cluster:
        wrong = f" you typed {typed.strip()!r}, but the cluster is {settings.cluster}" if typed.strip() else ""
        raise UsageError(f"nothing was done:{wrong}", f"to confirm, give the cluster's name: --confirm {settings.cluster}")


def ask(question: str) -> str:
    """Return the line that the operator types, or "" at the end of input.

    The question goes to standard error, because standard output may be redirected into a file.
    """
    with nothing_done():
        sys.stdout.flush()  # the question may refer to the output so far
        print(question, end="", file=sys.stderr, flush=True)
        try:
            return input()
        except EOFError:
            print(file=sys.stderr)
            return ""
        except EndedBySignal:
            print(file=sys.stderr)
            raise


def nothing_done() -> AbstractContextManager[None]:
    """Return a context for steps that change nothing. If a signal ends the command there, the error says "nothing was done"."""
    return remaining_work_on_signal("nothing was done")


@contextmanager
def advice_on_damage(advice: str) -> Iterator[None]:
    """Add the command's own advice to the error about a damaged backup."""
    try:
        yield
    except DamagedData as damage:
        raise DamagedData(str(damage), advice) from damage
