"""`zkboot restore`: the restore of the whole cluster, of one subtree (--path), or into a local folder (--to)."""

from argparse import Namespace
from typing import TYPE_CHECKING

from zkboot.cli.backup_options import AS_OF, BEFORE, FROM, LATEST, NAME, OF
from zkboot.cli.command import Document, Group, OnMember, command, one_of, option
from zkboot.cli.first_backup import with_first_backup
from zkboot.cli.places import meant, open_cluster_backups, opened
from zkboot.cli.repair import NEW_GENERATION, new_generation
from zkboot.cli.shared import (
    advice_on_damage,
    buckets_of,
    confirm,
    nothing_done,
    print_as,
    settings_of,
    show_progress,
    speaker,
    world,
)
from zkboot.errors import EXIT_DONE, UsageError
from zkboot.restore import execution, plans, restore_point_parser
from zkboot.settings.keys import Settings

if TYPE_CHECKING:
    from zkboot.loop.cycle import CycleLogger
    from zkboot.world import World


@command(
    Group.BACKUPS,
    "zkboot restore --before 2026-11-22T10:47:00Z",
    one_of(NAME, LATEST, BEFORE),
    option("--adopt-cluster-id", "allow the backup of another cluster; --from allows that too"),
    FROM,
    AS_OF,
    OF,
    option("--planned-move", "that cluster was scaled to zero and has not been started since: keep its sessions"),
    option("--clients-stay-here", "mark the other cluster as moved, even if it still runs; alone, this restores nothing"),
    option("--path PATH", "bring only this znode back, and everything below it, while the ensemble serves"),
    option("--delete-newer", "with --path: delete the znodes that came later"),
    option("--reuse-numbers", "with --path: do not let parents count on; quicker, but sequence numbers are given out again"),
    option("--dry-run", "show the effect; change nothing"),
    option("--to FOLDER", "write that moment into a new folder, as the dataDir of a local server; the cluster stays as it is"),
    *NEW_GENERATION,
    on_member=OnMember(
        Document.RESCUE,
        "--latest --before --adopt-cluster-id --from --as-of --of --path --delete-newer --reuse-numbers --dry-run --confirm"
        " --planned-move --clients-stay-here --replace-live --abort",
        when=lambda options: options.to is None,
    ),
)
def restore(options: Namespace) -> int:
    """Restore the cluster or one path (point-in-time recovery).

    The moment comes from a backup and the stream of transactions after it. Both are verified first. The command says which
    transaction will be the last, and when it was made. Then every living member stops and reports its data. This node starts a
    new generation from the backup, and the other nodes join it. The former data of all members stays in their archives for at
    least a week. With NAME, the cluster goes back to this backup, without the stream.

    With --from it restores a copy, or the backup of another cluster; this ensemble keeps its own cluster id. If the cluster has
    no record (another region, a new bucket) and no node has its data, the cluster is created from the backup. If no cluster of
    this name has existed here, it gets a new id, and needs --from or --adopt-cluster-id.

    After a restore from another cluster of this name, that cluster is marked as moved if its stream has stopped. If it runs, or
    may run, only --clients-stay-here marks it. That flag also works later: alone, or with --of, it restores and stops nothing.

    With --path, nothing stops: it shows how one znode and everything below it differ from what they were, asks, and writes the
    differences into the ensemble. If a client changes one of these znodes meanwhile, the command stops. Up to 1 MB is
    written in one transaction; of a larger subtree, the earlier parts stay written.
    """
    from zkboot.cli import moves, question
    from zkboot.restore import planning
    from zkboot.restore.restore_point_parser import parse_restore_point
    from zkboot.stream.point_in_time import RestorePoint

    if options.clients_stay_here and (options.to is not None or options.path is not None or options.abort):
        raise UsageError("--clients-stay-here does not work with --to, --path or --abort")
    if options.to is not None:
        return _restore_to(options)
    settings = settings_of(options)
    show_progress(options)
    if options.path is not None:
        return _restore_path(options, settings)
    if options.delete_newer or options.reuse_numbers:
        raise UsageError("--reuse-numbers and --delete-newer work only with --path")
    if options.abort and options.dry_run:
        raise UsageError("--abort has no dry run", "`zkboot status` shows the command that is in progress")
    if options.abort:
        return new_generation(options, "restore", "")
    if moves.only_marks(options):
        return moves.mark_competitors(options, settings)
    end = RestorePoint(zxid=parse_restore_point(getattr(options, "end", None)).zxid)
    before = parse_restore_point(options.before)
    adopt = options.adopt_cluster_id or options.place is not None
    with nothing_done(), advice_on_damage("nothing was done; zkboot backups lists the other backups"):
        _, repository = opened(options)
        moves.expect_restore_is_meant(options, world(settings), settings)
        asked = plans.RestoreRequest(options.name, before, adopt, end, meant(options, repository), options.planned_move)
        chosen = planning.plan_restore(world(settings), repository, settings, asked, speaker(options))
        effect = question.of_restore(options, world(settings), buckets_of(settings).primary, settings, chosen)
    if options.dry_run:
        speaker(options)(f"without --dry-run, this command {effect}")
        return EXIT_DONE
    pinned_zxid = None if options.name else chosen.last_zxid  # a backup's name fixes the restore point already
    confirm(options, settings, effect, f"{chosen.manifest.cluster_id} {chosen.last_zxid}", pinned_zxid)

    def restore_and_settle(here: "World", own_settings: Settings, say: "CycleLogger") -> int:
        code = execution.execute_restore_plan(here, own_settings, say, chosen, options.replace_live)
        if code == EXIT_DONE:
            moves.settle_after_restore(options, here, own_settings, chosen)
        return code

    return with_first_backup(options, restore_and_settle, chosen.success_message)


def _restore_to(options: Namespace) -> int:
    from zkboot.restore import datadir_export

    others = ("path", "delete_newer", "reuse_numbers", "dry_run", "abort", "replace_live", "planned_move", "instance")
    if not options.to or any(getattr(options, name) for name in others):
        raise UsageError("--to needs a folder, and works only with a backup's name, --latest or --before")
    point = restore_point_parser.parse_restore_point(options.before)
    _, repository, cluster_id = open_cluster_backups(options)
    datadir_export.export_datadir(repository, cluster_id, options.name, point, options.to, speaker(options))
    return EXIT_DONE


def _restore_path(options: Namespace, settings: Settings) -> int:
    from zkboot.restore import subtree_restore

    if options.before is None or options.abort or options.replace_live or options.adopt_cluster_id:
        raise UsageError("--path needs --before, and does not work with --abort, --replace-live or --adopt-cluster-id")
    if options.place is not None or options.as_of is not None or options.of is not None or options.planned_move:
        raise UsageError("--path uses the cluster's own backups:", "remove --from, --as-of, --of and --planned-move")
    path = subtree_restore.validate_path(options.path)
    here = world(settings)
    with nothing_done():
        living = subtree_restore.LiveEnsemble.from_settings(here, settings)
        past = subtree_restore.make_past_subtree_reader(here, buckets_of(settings).primary, settings, options.before)
        found = subtree_restore.compare_with_past(living, past, path, options.delete_newer, options.reuse_numbers)
    print_as(options, found, subtree_restore.format_comparison, subtree_restore.format_comparison_json)
    if found.plan.is_empty or options.dry_run:
        return EXIT_DONE
    paths = [
        [one.path for one in part]
        for part in (found.plan.creations, found.plan.data_changes, found.plan.acl_changes, found.plan.deletions)
    ]
    effect = "writes this into the ensemble, which keeps serving"
    confirm(options, settings, effect, f"{found.past.last_zxid} {paths}", found.past.last_zxid)
    subtree_restore.apply_subtree_plan(living, found.plan, speaker(options))
    speaker(options)(f"{path} is back {subtree_restore.describe_restore_point(found.past)}")
    return EXIT_DONE
