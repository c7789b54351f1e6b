"""The commands that make, read and restore backups."""

import os
import sys
from argparse import Namespace
from contextlib import nullcontext
from typing import TYPE_CHECKING

from zkboot.cli.command import FROM_ANYWHERE, Document, Group, OnMember, command, one_of, option
from zkboot.cli.first_backup import with_first_backup
from zkboot.cli.hints import place_of
from zkboot.cli.places import meant, of_several, opened
from zkboot.cli.repair import NEW_GENERATION, new_generation
from zkboot.cli.shared import (
    advice_on_damage,
    backup_lock,
    buckets_of,
    confirm,
    nothing_done,
    print_as,
    settings_of,
    show_progress,
    speaker,
    world,
)
from zkboot.errors import DONE, FAILED, WAITING, UnknownFact, UsageError, ZkbootError
from zkboot.settings.keys import Settings

if TYPE_CHECKING:
    from zkboot.backup.manifest import Manifest
    from zkboot.backup.repository import Repository
    from zkboot.loop.turn import Say
    from zkboot.world import World

BESIDE_A_SERVER = 10  # nice: a tenth of a busy processor, as an operator waits for it; the timer's unit gets less
COPIES = option("--copies", "use the copies in the second bucket (backup.copy_bucket)")
FROM = option("--from s3://BUCKET/PREFIX", "read the backups there, and change nothing there", dest="place")
AS_OF = option("--as-of TIME", "read the bucket as it was right before that time, with what was deleted or overwritten since")
OF = option("--of CLUSTER_ID", "the cluster that you mean, if several have backups under the prefix")
PLACE = (one_of(COPIES, FROM), AS_OF)
SCHEDULED = option("--scheduled", "only if it is due and it is this node's turn (used by the timer)")
NAME = option("name NAME", "a backup, as `zkboot backups` lists it", nargs="?")
LATEST = option("--latest", "the newest; this is the default")
ZNODE = option("path PATH", "the znode, such as /configs/app")
SINCE = option("--since TIME|ZXID", "only from that time or transaction on, such as '2h ago'")
BEFORE = option("--before TIME|ZXID", "right before that time or transaction, such as 2026-11-22T10:47:00Z or 0x100000a31")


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
    with progress.kept(progress.resting()) if beside else nullcontext():
        if options.scheduled:
            tasks.scheduled(*given, lambda: backup_lock(options, settings))
        else:
            with backup_lock(options, settings):
                tasks.make_now(*given)
    return DONE


@command(Group.BACKUPS, "zkboot backups --json", *PLACE, OF, *FROM_ANYWHERE)
def backups(options: Namespace) -> int:
    """List the backups.

    For each backup it shows the age, the last transaction, the size, and when it was verified. The exit code is 1 if a manifest
    cannot be read.
    """
    from zkboot.loop.observe import learn
    from zkboot.restore import reach
    from zkboot.upkeep import table

    settings, repository = opened(options)
    listed = table.read(repository)
    cluster_id = of_several(options, settings, repository, listed.writers)
    listed = listed.only(options.of) if options.of else listed._replace(meant=cluster_id)
    if listed.meant or len(listed.writers) < 2:
        listed = listed._replace(stream=learn(lambda: reach.of_backups(repository, listed.complete)))
    if not listed.rows and repository.read_only and not options.of and not options.json:
        print(repository.no_backup())
    else:
        print_as(options, listed, lambda told: place_of(options).text(table.as_text(told)), table.as_json)
    return FAILED if listed.unreadable else DONE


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
            tasks.drill_scheduled(world(settings), repository, settings, speaker(options))
        elif options.drill:
            drill.drill(repository, settings, _to_verify(options, settings, repository), by, speaker(options))
        else:
            verify.read_back(repository, _to_verify(options, settings, repository), by, speaker(options))
    return DONE


def _to_verify(options: Namespace, settings: Settings, repository: "Repository") -> "Manifest":
    """The named backup, or else the latest one. If several clusters have backups, it is the latest of the one that is meant."""
    from zkboot.restore.whole import not_one

    writers = {} if options.name else repository.writers()
    if options.name or (len(writers) < 2 and options.of is None):
        return repository.named_or_latest(options.name, os.uname().nodename)
    cluster_id = of_several(options, settings, repository, writers)
    if cluster_id in writers:
        return writers[cluster_id][0]
    raise not_one(repository, {}, f" of cluster {options.of}") if options.of else not_one(repository, writers, "")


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
    from zkboot.upkeep import prune, table, tasks

    settings = settings_of(options)
    repository = buckets_of(settings).first
    if options.dry_run:
        print_as(options, prune.plan(world(settings), repository, settings), table.plan_as_text, table.plan_as_json)
        return DONE
    with backup_lock(options, settings):
        tasks.prune_now(world(settings), repository, settings, speaker(options))
    return DONE


@command(
    Group.BACKUPS,
    "zkboot history /configs/app",
    ZNODE,
    option("--below", "also all znodes below it"),
    SINCE,
    *PLACE,
    OF,
    *FROM_ANYWHERE,
)
def history(options: Namespace) -> int:
    """Tell when a znode was created, changed and deleted.

    It reads the backups and the stream in the bucket, and needs no server. For each change it shows the time, the transaction
    (zxid), the size of the data and the client's session. `zkboot show` and `zkboot restore` take the zxid. It names each gap in
    the stream, with --json on stderr. If it finds no change, the exit code is 1; it is 3 if a gap may hide one.
    """
    from zkboot.cli import past
    from zkboot.restore import history, moment

    since = moment.point_of(options.since)
    _, repository, cluster_id = _past(options)
    told = history.read(repository, cluster_id, options.path, options.below, since)
    print_as(options, told, lambda told: past.format_history(told, options.below, place_of(options)), past.history_json)
    if options.json and not told.is_complete:
        print(*past.history_limits(told), sep="\n", file=sys.stderr)
    if told.events:
        return DONE
    return FAILED if told.is_complete else WAITING


@command(
    Group.BACKUPS,
    "zkboot show /configs/app --at 2026-11-22T10:47:00Z",
    ZNODE,
    one_of(option("--at TIME|ZXID", "right after that time or transaction"), BEFORE),
    option("--raw", "write only the data, byte for byte"),
    *PLACE,
    OF,
    *FROM_ANYWHERE,
)
def show(options: Namespace) -> int:
    """Show a znode as it was at any moment.

    It shows data, ACLs and the names of the children, from the bucket, and needs no server. Without --at and --before it shows
    the newest moment in the bucket. Characters that control a terminal are escaped; --raw writes the data as it is. The exit code
    is 1 if the znode did not exist; it is 3 if the bucket does not reach that moment, and the znode did not exist before.
    """
    from zkboot.cli import past
    from zkboot.restore import moment
    from zkboot.zookeeper.znodes import Depth

    point = moment.point_of(options.before) if options.at is None else moment.up_to(options.at)
    _, repository, cluster_id = _past(options)
    found = moment.find(repository, point, cluster_id)
    depth = Depth.ALONE if options.raw else Depth.NAMES
    told = past.seen(options.path, found, moment.znodes_at(repository, found, options.path, depth))
    if not options.raw:
        print_as(options, told, past.show, past.show_json)
    elif told.znode is None:
        raise (UnknownFact if found.gap else ZkbootError)(past.show(told))
    else:
        sys.stdout.buffer.write(told.znode.data)
    if told.znode:
        return DONE
    return WAITING if found.gap else FAILED


@command(Group.LOOK, "zkboot top --since '30m ago'", SINCE, *PLACE, OF, *FROM_ANYWHERE)
def top(options: Namespace) -> int:
    """Show the largest and fastest-growing subtrees, and who writes most.

    It reads the newest backup and the stream, so it works while the ensemble is down and costs the servers nothing. On a member
    it adds the addresses of the sessions, except with tls = "required". Without --since, growth and writes are those of the last
    hour, as far as the newest backup reaches back. Sizes are estimates.
    """
    from zkboot.cli import past
    from zkboot.restore import moment, top

    since = moment.point_of(options.since)
    settings, repository, cluster_id = _past(options)
    print_as(options, top.read(repository, settings, cluster_id, since), past.top, past.top_json)
    return DONE


def _past(options: Namespace) -> tuple[Settings, "Repository", str]:
    """The settings, the bucket, and the id of the cluster whose past is asked for."""
    from zkboot.restore.whole import whose
    from zkboot.zookeeper.znodes import path_of

    if getattr(options, "path", None) is not None:
        options.path = path_of(options.path)
    show_progress(options)
    settings, repository = opened(options)
    return settings, repository, meant(options, repository) or whose(world(settings), repository, settings)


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
    from zkboot.restore import whole
    from zkboot.restore.moment import Point, point_of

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
    end = Point(zxid=point_of(getattr(options, "end", None)).zxid)
    before, adopt = point_of(options.before), options.adopt_cluster_id or options.place is not None
    with nothing_done(), advice_on_damage("nothing was done; zkboot backups lists the other backups"):
        _, repository = opened(options)
        moves.expect_restore_is_meant(options, world(settings), settings)
        asked = whole.Asked(options.name, before, adopt, end, meant(options, repository), options.planned_move)
        chosen = whole.choose(world(settings), repository, settings, asked, speaker(options))
        effect = question.of_restore(options, world(settings), buckets_of(settings).first, settings, chosen)
    if options.dry_run:
        speaker(options)(f"without --dry-run, this command {effect}")
        return DONE
    confirm(options, settings, effect, f"{chosen.manifest.cluster_id} {chosen.last}", None if options.name else chosen.last)

    def restore_and_settle(here: "World", own_settings: Settings, say: "Say") -> int:
        code = whole.restore(here, own_settings, say, chosen, options.replace_live)
        if code == DONE:
            moves.settle_after_restore(options, here, own_settings, chosen)
        return code

    return with_first_backup(options, restore_and_settle, chosen.done)


def _restore_to(options: Namespace) -> int:
    from zkboot.restore import export, moment

    others = ("path", "delete_newer", "reuse_numbers", "dry_run", "abort", "replace_live", "planned_move", "instance")
    if not options.to or any(getattr(options, name) for name in others):
        raise UsageError("--to needs a folder, and works only with a backup's name, --latest or --before")
    point = moment.point_of(options.before)
    _, repository, cluster_id = _past(options)
    export.write(repository, cluster_id, options.name, point, options.to, speaker(options))
    return DONE


def _restore_path(options: Namespace, settings: Settings) -> int:
    from zkboot.restore import restore_path

    if options.before is None or options.abort or options.replace_live or options.adopt_cluster_id:
        raise UsageError("--path needs --before, and does not work with --abort, --replace-live or --adopt-cluster-id")
    if options.place is not None or options.as_of is not None or options.of is not None or options.planned_move:
        raise UsageError("--path uses the cluster's own backups:", "remove --from, --as-of, --of and --planned-move")
    path, here = restore_path.checked(options.path), world(settings)
    with nothing_done():
        living = restore_path.Living.of(here, settings)
        past = restore_path.past_of(here, buckets_of(settings).first, settings, options.before)
        found = restore_path.compare(living, past, path, options.delete_newer, options.reuse_numbers)
    print_as(options, found, restore_path.as_text, restore_path.as_json)
    if found.plan.empty or options.dry_run:
        return DONE
    paths = [[one.path for one in part] for part in (found.plan.create, found.plan.change, found.plan.acls, found.plan.delete)]
    confirm(
        options, settings, "writes this into the ensemble, which keeps serving", f"{found.past.last} {paths}", found.past.last
    )
    restore_path.write(living, found.plan, speaker(options))
    speaker(options)(f"{path} is back {restore_path.moment_of(found.past)}")
    return DONE
