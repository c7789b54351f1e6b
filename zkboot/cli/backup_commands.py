"""The commands that make, list, verify and prune backups."""

import os
from argparse import Namespace
from contextlib import nullcontext
from typing import TYPE_CHECKING

from zkboot.cli.backup_options import (
    BACKUP_LOCATION_OPTIONS,
    BACKUP_NAME_ARGUMENT,
    BACKUP_NICENESS,
    LATEST_OPTION,
    OF_OPTION,
    SCHEDULED_OPTION,
)
from zkboot.cli.backup_selection import choose_cluster_id_among_writers, open_selected_repository
from zkboot.cli.command import (
    CONFIRM_OPTION,
    REMOTE_CLUSTER_OPTIONS,
    HelpGroup,
    MemberExecution,
    SsmDocument,
    command,
    mutually_exclusive,
    option,
)
from zkboot.cli.command_hints import make_hint_rewriter
from zkboot.cli.command_support import (
    add_advice_to_damage_errors,
    build_world,
    enable_progress_bar,
    hold_backup_lock,
    load_command_settings,
    make_logger,
    open_backup_buckets,
    print_text_or_json,
)
from zkboot.errors import EXIT_DONE, EXIT_FAILED, UsageError
from zkboot.settings.keys import Settings

if TYPE_CHECKING:
    from zkboot.backup.manifest import Manifest
    from zkboot.backup.repository import BackupRepository


@command(HelpGroup.BACKUPS, "zkboot backup --cluster orders", SCHEDULED_OPTION, on_member=MemberExecution(SsmDocument.OPERATE))
def backup(options: Namespace) -> int:
    """Back up this node's data to the bucket, and verify the backup.

    A backup contains the newest complete snapshot and the transaction logs after it. It delays no client's write. With
    backup.mode = cold, this node's server is stopped during the backup, provided that the other members keep the quorum.

    If nothing was written since the newest backup, and that backup can be read, the command only marks it as still current. If
    there is no quorum, the command still makes a backup, and marks it as made without a quorum. It skips this backup if the
    newest backup is newer than this node's data.
    """
    settings = load_command_settings(options)
    is_hot = settings.backup.mode == "hot"  # a cold backup stops the server, so it must be quick
    if is_hot and not options.scheduled:
        os.nice(BACKUP_NICENESS)

    from zkboot.backup import progress  # these imports are half the work of a small backup
    from zkboot.upkeep import tasks

    task_arguments = build_world(settings), open_backup_buckets(settings), settings, make_logger(options)
    with progress.call_on_progress(progress.make_throttle()) if is_hot else nullcontext():
        if options.scheduled:
            tasks.run_scheduled_backup(*task_arguments, lambda: hold_backup_lock(options, settings))
        else:
            with hold_backup_lock(options, settings):
                tasks.run_manual_backup(*task_arguments)
    return EXIT_DONE


@command(
    HelpGroup.BACKUPS,
    "zkboot backups --cluster orders\nzkboot backups --copies --cluster orders",
    *BACKUP_LOCATION_OPTIONS,
    OF_OPTION,
    *REMOTE_CLUSTER_OPTIONS,
)
def backups(options: Namespace) -> int:
    """List the backups.

    For each backup it shows the age, the last transaction, the size, and when it was verified. To read a znode in a backup,
    run `zkboot show PATH --at NAME`. The exit code is 1 if a manifest cannot be read.
    """
    from zkboot.loop.unknown_facts import read_or_unknown
    from zkboot.restore import stream_continuity
    from zkboot.upkeep import backup_listing

    settings, repository = open_selected_repository(options)
    listing = backup_listing.read_listing(repository)
    cluster_id = choose_cluster_id_among_writers(options, settings, repository, listing.writer_cluster_ids)
    listing = listing.filter_by_cluster(options.of) if options.of else listing._replace(selected_cluster_id=cluster_id)
    if listing.selected_cluster_id or len(listing.writer_cluster_ids) < 2:
        listing = listing._replace(
            stream_coverage=read_or_unknown(
                lambda: stream_continuity.find_extent_after_newest_backup(
                    repository, listing.backups_with_all_writes, may_lack_read_access=True
                )
            )
        )
    if not listing.rows and repository.read_only and not options.of and not options.json:
        print(repository.no_backup_error())
    else:
        print_text_or_json(
            options,
            listing,
            lambda rows: make_hint_rewriter(options).rewrite_text(backup_listing.format_listing_as_text(rows)),
            backup_listing.format_listing_as_json,
        )
    if listing.refusal:
        raise listing.refusal
    return EXIT_FAILED if listing.has_unreadable_manifest else EXIT_DONE


@command(
    HelpGroup.BACKUPS,
    "zkboot verify --cluster orders\nzkboot verify 20261122T104700Z --cluster orders\nzkboot verify --drill --cluster orders",
    mutually_exclusive(BACKUP_NAME_ARGUMENT, LATEST_OPTION),
    option("--drill", "also run a drill: restore the backup to a scratch server, and compare its tree with the ensemble's"),
    SCHEDULED_OPTION,
    *BACKUP_LOCATION_OPTIONS,
    OF_OPTION,
    on_member=MemberExecution(SsmDocument.OPERATE, "--latest --drill --copies --from --as-of --of"),
)
def verify(options: Namespace) -> int:
    """Read a whole backup and check that it can be restored.

    The command checks every checksum, reads the snapshot and every log entry, and checks that no log entry is missing within an
    epoch. It marks a good backup as verified. For a damaged backup, it names the file and the offset.

    A drill's scratch server uses a loopback port and a limited heap. The drill stores the duration of the restore and the age of
    the data.
    """
    from zkboot.restore import backup_verifier, drill
    from zkboot.upkeep import tasks

    settings, repository = open_selected_repository(options)
    if repository.read_only and options.drill:
        raise UsageError("a drill uses the cluster's own backups:", "remove --drill, or --from and --as-of")
    if options.scheduled and not options.drill:
        raise UsageError("--scheduled works only with --drill:", "add --drill")
    enable_progress_bar(options)
    hostname = os.uname().nodename
    lock = hold_backup_lock(options, settings) if options.drill else nullcontext()
    damage_advice = "it is marked as damaged; zkboot backup makes a new one"
    with (
        lock,
        add_advice_to_damage_errors("try an older backup, or an earlier --as-of" if repository.read_only else damage_advice),
    ):
        if options.scheduled:
            tasks.run_scheduled_drill(build_world(settings), repository, settings, make_logger(options))
        elif options.drill:
            drill.run_drill(
                repository, settings, _select_backup_to_verify(options, settings, repository), hostname, make_logger(options)
            )
        else:
            backup_verifier.verify_and_mark_backup(
                repository, _select_backup_to_verify(options, settings, repository), hostname, make_logger(options)
            )
    return EXIT_DONE


def _select_backup_to_verify(options: Namespace, settings: Settings, repository: "BackupRepository") -> "Manifest":
    """Return the named backup, or else the latest one. If several clusters have backups, return the selected cluster's latest."""
    from zkboot.restore.source_selection import refuse_none_or_many_clusters

    writers = {} if options.name else repository.manifests_by_cluster_id(stop_at_unreadable=options.of is None)
    if options.name or (len(writers) < 2 and options.of is None):
        return repository.read_named_or_latest_manifest(options.name, os.uname().nodename)
    cluster_id = choose_cluster_id_among_writers(options, settings, repository, writers)
    if cluster_id in writers:
        return writers[cluster_id][0]
    if options.of:
        raise refuse_none_or_many_clusters(repository, {}, f" of cluster {options.of}")
    raise refuse_none_or_many_clusters(repository, writers, "")


@command(
    HelpGroup.BACKUPS,
    "zkboot prune --dry-run --cluster orders\nzkboot prune --of FORMER_CLUSTER_ID --copies --cluster orders",
    option("--dry-run", "show which backups would be kept, and why; delete nothing"),
    option("--of CLUSTER_ID", "instead, delete all backups and the stream of this former cluster"),
    option("--copies", "with --of: delete them in the copy bucket (backup.copy_bucket)"),
    CONFIRM_OPTION,
    on_member=MemberExecution(
        SsmDocument.OPERATE, "--dry-run --of --copies --confirm", lambda options: options.of is None, rescue_flag="--of"
    ),
)
def prune(options: Namespace) -> int:
    """Delete the backups that no retention rule keeps.

    The rules are backup.keep_count, keep_days, keep_daily, keep_weekly and keep_monthly. The timer also prunes: after each of
    its backups, or else once a day. Only verified backups count, and the newest verified backup is never deleted. If a listing or
    a manifest cannot be read, nothing is deleted.

    The rules never delete the backups of another cluster, such as those that a move or a rehearsal leaves behind. For those, give
    --of, and run the command for the active cluster. It lists the backups and asks. It refuses while the former cluster may run.
    """
    from zkboot.upkeep import backup_listing, prune, tasks

    if options.of is not None:
        from zkboot.cli.former_cluster_prune import prune_former_cluster

        return prune_former_cluster(options)
    if options.copies:
        raise UsageError("--copies works only with --of:", "the backup timer prunes this cluster's own copies")
    settings = load_command_settings(options)
    repository = open_backup_buckets(settings).primary
    if options.dry_run:
        print_text_or_json(
            options,
            prune.plan_prune(build_world(settings), repository, settings),
            backup_listing.format_prune_plan_as_text,
            backup_listing.format_prune_plan_as_json,
        )
        return EXIT_DONE
    with hold_backup_lock(options, settings):
        tasks.run_manual_prune(build_world(settings), repository, settings, make_logger(options))
    return EXIT_DONE
