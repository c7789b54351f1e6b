"""`zkboot restore --path`: the restore of one subtree, and with --session the undo of a mistake."""

from argparse import Namespace
from contextlib import suppress
from typing import TYPE_CHECKING

from zkboot.cli.backup_selection import open_selected_repository
from zkboot.cli.command_support import (
    build_world,
    confirm_with_cluster_name,
    make_logger,
    open_backup_buckets,
    print_text_or_json,
    report_nothing_done_on_signal,
)
from zkboot.cli.typed_times import fix_restore_point
from zkboot.errors import EXIT_DONE, UsageError
from zkboot.history import restore_point_parser
from zkboot.settings.keys import Settings
from zkboot.text import quote_for_shell

if TYPE_CHECKING:
    from zkboot.history.session_selection import SessionSelection
    from zkboot.subtree.live_ensemble import LiveEnsemble
    from zkboot.subtree.planner import SubtreeComparison
    from zkboot.zookeeper.protocol.client_session import Session


def parse_selection_options(options: Namespace) -> "SessionSelection | None":
    """Raise UsageError rather than ignore --session or --until, because the restore would then take back everybody's writes."""
    from zkboot.history.session_selection import parse_selection

    if options.session is None and options.until is None:
        return None
    if options.session is None or options.path is None:
        raise UsageError(
            "nothing was done, because --session needs --path, and --until needs both",
            "`zkboot history PATH --below` prints the whole command",
        )
    return parse_selection(options.session, options.until)


def _advise_on_named_backup(options: Namespace, settings: Settings) -> str:
    """Return what to type for one path of a backup. A zxid stands for the backup only if the search finds that same backup."""
    from zkboot.history import printed_commands
    from zkboot.restore import source_selection
    from zkboot.stream import search

    _, repository = open_selected_repository(options)
    repository.list_backups().require_backup(options.name)
    with repository.advise_on_damage(options.name):
        manifest = repository.read_manifest(options.name)
    if not repository.read_only and manifest.cluster_id == source_selection.read_own_cluster_id(build_world(settings), settings):
        with suppress(search.NoBackupBeforeRestorePoint):
            point = restore_point_parser.parse_restore_point(hex(manifest.last + 1))
            chain = search.find_restore_chain(repository, point, manifest.cluster_id)
            if (chain.generation, chain.last_zxid) == (manifest.generation, manifest.last):
                restore_path = printed_commands.format_restore_command(options.path, manifest.last + 1)
                return f"for the state of that backup, run `{restore_path}`"
    return (
        "no restore point of this cluster leads to that backup. To read the znode in it, run"
        f" `zkboot show {quote_for_shell(options.path)} --at {options.name}`, which prints only the data if you add --raw"
    )


def _compare_subtree(options: Namespace, settings: Settings, path: str) -> "tuple[LiveEnsemble, SubtreeComparison]":
    from zkboot.subtree import live_ensemble, planner, undo

    world, repository = build_world(settings), open_backup_buckets(settings).primary
    ensemble = live_ensemble.LiveEnsemble.from_settings(world, settings)
    if selection := parse_selection_options(options):
        before = restore_point_parser.parse_restore_point(options.before)
        request = undo.UndoRequest(path, before, selection, options.delete_newer, options.reuse_numbers)
        cluster_id = planner.read_cluster_id(world, settings)
        return ensemble, undo.compare_with_found_znodes(ensemble, repository, cluster_id, request)
    read_past = planner.make_past_subtree_reader(world, repository, settings, options.before, path)
    return ensemble, planner.compare_with_past(ensemble, read_past, path, options.delete_newer, options.reuse_numbers)


def restore_subtree(options: Namespace, settings: Settings) -> int:
    from zkboot.cli import subtree_output
    from zkboot.subtree import planner, reversal, writer

    if options.name:
        raise UsageError("--path needs --before, and takes no backup's name", _advise_on_named_backup(options, settings))
    if options.before is None:
        raise UsageError("--path needs --before", "add a time such as --before '10m ago'; `zkboot history PATH` has the changes")
    if options.abort or options.replace_live or options.adopt_cluster_id:
        raise UsageError("--path does not work with --abort, --replace-live or --adopt-cluster-id")
    if options.place is not None or options.as_of is not None or options.of is not None or options.planned_move:
        raise UsageError(
            "--path uses the cluster's own backups:",
            "remove --from, --as-of, --of and --planned-move. To read the znode in another backup, run"
            f" `zkboot show {quote_for_shell(options.path)} --at NAME` with a name that `zkboot backups` lists",
        )
    path = planner.validate_path(options.path)
    with report_nothing_done_on_signal():
        ensemble, comparison = _compare_subtree(options, settings, path)
    fix_restore_point(options, comparison.past.last_zxid)
    print_text_or_json(options, comparison, subtree_output.format_comparison, subtree_output.format_comparison_json)
    if options.dry_run:
        return EXIT_DONE
    if comparison.plan.is_empty:
        planner.require_lasting(comparison)
        return EXIT_DONE
    paths = [
        [operation.path for operation in operations]
        for operations in (
            comparison.plan.creations,
            comparison.plan.data_changes,
            comparison.plan.acl_changes,
            comparison.plan.deletions,
        )
    ]
    log = make_logger(options)
    with report_nothing_done_on_signal(), ensemble.open_session() as session:
        if problem := reversal.find_bucket_problem(session, open_backup_buckets(settings).primary):
            log(f"WARNING: {problem}")
    effect = "writes this into the ensemble, which keeps serving"
    confirm_with_cluster_name(options, settings, effect, f"{comparison.past.last_zxid} {paths}", comparison.past.last_zxid)

    def print_undo(session: "Session") -> None:
        log(reversal.begin_restore(session, path, comparison.plan, has_stream=settings.backup.stream != "off"))

    writer.apply_subtree_plan(ensemble, comparison.plan, log, print_undo)
    planner.require_lasting(comparison)
    log(subtree_output.describe_result(comparison))
    return EXIT_DONE
