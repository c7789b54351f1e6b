"""The commands that make, list, verify and prune backups."""

import os
from argparse import Namespace
from contextlib import nullcontext
from typing import TYPE_CHECKING

from zkboot.cli.backup_options import (
    BESIDE_A_SERVER,
    LATEST,
    NAME,
    OF,
    PLACE,
    SCHEDULED,
)
from zkboot.cli.command import FROM_ANYWHERE, Document, Group, OnMember, command, one_of, option
from zkboot.cli.hints import place_of
from zkboot.cli.places import of_several, opened
from zkboot.cli.shared import (
    advice_on_damage,
    backup_lock,
    buckets_of,
    print_as,
    settings_of,
    show_progress,
    speaker,
    world,
)
from zkboot.errors import EXIT_DONE, EXIT_FAILED, UsageError
from zkboot.settings.keys import Settings

if TYPE_CHECKING:
    from zkboot.backup.manifest import Manifest
    from zkboot.backup.repository import BackupRepository


@command(Group.BACKUPS, "zkboot backup", SCHEDULED, on_member=OnMember(Document.OPERATE))
def backup(options: Namespace) -> int:
    """Make a backup of this node's data in the bucket, and verify it.

    A backup is the newest complete snapshot and the logs after it. No client's write is delayed. With backup.mode = cold this
    node's server is stopped meanwhile, if the others keep the quorum. If nothing was written since the newest backup, that backup
    is marked as still current instead. Without a quorum a backup is made too, and marked so, unless the newest backup is newer
    than this node's data.
    """
    settings = settings_of(options)
    beside = settings.backup.mode == "hot"  # a cold backup stops the server, so it must be quick
    if beside and not options.scheduled:
        os.nice(BESIDE_A_SERVER)

    from zkboot.backup import progress  # these imports are half the work of a small backup
    from zkboot.upkeep import tasks

    given = world(settings), buckets_of(settings), settings, speaker(options)
    with progress.call_on_progress(progress.make_throttle()) if beside else nullcontext():
        if options.scheduled:
            tasks.run_scheduled_backup(*given, lambda: backup_lock(options, settings))
        else:
            with backup_lock(options, settings):
                tasks.run_manual_backup(*given)
    return EXIT_DONE


@command(Group.BACKUPS, "zkboot backups --json", *PLACE, OF, *FROM_ANYWHERE)
def backups(options: Namespace) -> int:
    """List the backups.

    For each backup it shows the age, the last transaction, the size, and when it was verified. The exit code is 1 if a manifest
    cannot be read.
    """
    from zkboot.loop.unknown_facts import read_or_unknown
    from zkboot.restore import stream_continuity
    from zkboot.upkeep import backup_listing

    settings, repository = opened(options)
    listed = backup_listing.read_listing(repository)
    cluster_id = of_several(options, settings, repository, listed.writer_cluster_ids)
    listed = listed.filter_by_cluster(options.of) if options.of else listed._replace(selected_cluster_id=cluster_id)
    if listed.selected_cluster_id or len(listed.writer_cluster_ids) < 2:
        listed = listed._replace(
            stream_coverage=read_or_unknown(
                lambda: stream_continuity.find_extent_after_newest_backup(repository, listed.backups_with_all_writes)
            )
        )
    if not listed.rows and repository.read_only and not options.of and not options.json:
        print(repository.no_backup_error())
    else:
        print_as(
            options,
            listed,
            lambda told: place_of(options).text(backup_listing.format_listing_as_text(told)),
            backup_listing.format_listing_as_json,
        )
    return EXIT_FAILED if listed.has_unreadable_manifest else EXIT_DONE


@command(
    Group.BACKUPS,
    "zkboot verify 20261122T104700Z",
    one_of(NAME, LATEST),
    option("--drill", "also start a separate server from the backup, and compare its tree with the ensemble's"),
    SCHEDULED,
    *PLACE,
    OF,
    on_member=OnMember(Document.OPERATE, "--latest --drill --copies --from --as-of --of"),
)
def verify(options: Namespace) -> int:
    """Read a whole backup and check that it can be restored.

    It checks every checksum, reads the snapshot and every record, and checks that no record is missing within an epoch. A good
    backup is marked as verified. For a damaged one, the file and the offset are named. A drill uses a loopback port and a limited
    heap, and records the duration of the restore and the age of the data.
    """
    from zkboot.backup import verify
    from zkboot.restore import drill
    from zkboot.upkeep import tasks

    settings, repository = opened(options)
    if repository.read_only and options.drill:
        raise UsageError("a drill uses the cluster's own backups:", "remove --drill, or --from and --as-of")
    if options.scheduled and not options.drill:
        raise UsageError("--scheduled works only with --drill:", "add --drill")
    show_progress(options)
    by = os.uname().nodename
    lock = backup_lock(options, settings) if options.drill else nullcontext()
    marked = "it is marked as damaged; zkboot backup makes a new one"
    with lock, advice_on_damage("try an older backup, or an earlier --as-of" if repository.read_only else marked):
        if options.scheduled:
            tasks.run_scheduled_drill(world(settings), repository, settings, speaker(options))
        elif options.drill:
            drill.run_drill(repository, settings, _to_verify(options, settings, repository), by, speaker(options))
        else:
            verify.verify_and_mark_backup(repository, _to_verify(options, settings, repository), by, speaker(options))
    return EXIT_DONE


def _to_verify(options: Namespace, settings: Settings, repository: "BackupRepository") -> "Manifest":
    """Return the named backup, or else the latest one. If several clusters have backups, return the selected cluster's latest."""
    from zkboot.restore.source_selection import refuse_none_or_many_clusters

    writers = {} if options.name else repository.manifests_by_cluster_id()
    if options.name or (len(writers) < 2 and options.of is None):
        return repository.read_named_or_latest_manifest(options.name, os.uname().nodename)
    cluster_id = of_several(options, settings, repository, writers)
    if cluster_id in writers:
        return writers[cluster_id][0]
    if options.of:
        raise refuse_none_or_many_clusters(repository, {}, f" of cluster {options.of}")
    raise refuse_none_or_many_clusters(repository, writers, "")


@command(
    Group.BACKUPS,
    "zkboot prune --dry-run",
    option("--dry-run", "show what would be kept, and why; delete nothing"),
    on_member=OnMember(Document.OPERATE, "--dry-run"),
)
def prune(options: Namespace) -> int:
    """Delete the backups that no retention rule keeps.

    The rules are backup.keep_count, keep_days, keep_daily, keep_weekly and keep_monthly. Every scheduled backup also prunes. Only
    verified backups count, and the newest verified backup is never deleted. If a listing or a manifest cannot be read, nothing is
    deleted.
    """
    from zkboot.upkeep import backup_listing, prune, tasks

    settings = settings_of(options)
    repository = buckets_of(settings).primary
    if options.dry_run:
        print_as(
            options,
            prune.plan_prune(world(settings), repository, settings),
            backup_listing.format_prune_plan_as_text,
            backup_listing.format_prune_plan_as_json,
        )
        return EXIT_DONE
    with backup_lock(options, settings):
        tasks.run_manual_prune(world(settings), repository, settings, speaker(options))
    return EXIT_DONE
