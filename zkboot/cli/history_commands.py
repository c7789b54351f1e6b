"""The commands that read the tree's past from the backups and the stream: `history`, `show` and `top`."""

import sys
from argparse import Namespace

from zkboot.cli.backup_options import BEFORE, OF, PLACE, SINCE, ZNODE
from zkboot.cli.command import FROM_ANYWHERE, Group, command, one_of, option
from zkboot.cli.hints import place_of
from zkboot.cli.places import open_cluster_backups
from zkboot.cli.shared import print_as
from zkboot.errors import EXIT_DONE, EXIT_FAILED, EXIT_WAITING, UnknownFact, ZkbootError
from zkboot.restore import restore_point_parser
from zkboot.stream import search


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
    from zkboot.restore import history_reader

    since = restore_point_parser.parse_restore_point(options.since)
    _, repository, cluster_id = open_cluster_backups(options)
    told = history_reader.read_znode_history(repository, cluster_id, options.path, options.below, since)
    print_as(options, told, lambda told: past.format_history(told, options.below, place_of(options)), past.history_json)
    if options.json and not told.is_complete:
        print(*past.history_limits(told), sep="\n", file=sys.stderr)
    if told.events:
        return EXIT_DONE
    return EXIT_FAILED if told.is_complete else EXIT_WAITING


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
    from zkboot.restore import past_znodes
    from zkboot.zookeeper.file_formats.znode_tree import SubtreeDepth

    point = (
        restore_point_parser.parse_restore_point(options.before)
        if options.at is None
        else restore_point_parser.parse_inclusive_restore_point(options.at)
    )
    _, repository, cluster_id = open_cluster_backups(options)
    found = search.find_restore_chain(repository, point, cluster_id)
    depth = SubtreeDepth.ZNODE_ONLY if options.raw else SubtreeDepth.CHILD_NAMES
    told = past.seen(options.path, found, past_znodes.read_znodes_at(repository, found, options.path, depth))
    if not options.raw:
        print_as(options, told, past.show, past.show_json)
    elif told.znode is None:
        raise (UnknownFact if found.gap_reason else ZkbootError)(past.show(told))
    else:
        sys.stdout.buffer.write(told.znode.data)
    if told.znode:
        return EXIT_DONE
    return EXIT_WAITING if found.gap_reason else EXIT_FAILED


@command(Group.LOOK, "zkboot top --since '30m ago'", SINCE, *PLACE, OF, *FROM_ANYWHERE)
def top(options: Namespace) -> int:
    """Show the largest and fastest-growing subtrees, and who writes most.

    It reads the newest backup and the stream, so it works while the ensemble is down and costs the servers nothing. On a member
    it adds the addresses of the sessions, except with tls = "required". Without --since, growth and writes are those of the last
    hour, as far as the newest backup reaches back. Sizes are estimates.
    """
    from zkboot.cli import past
    from zkboot.restore import tree_usage

    since = restore_point_parser.parse_restore_point(options.since)
    settings, repository, cluster_id = open_cluster_backups(options)
    print_as(options, tree_usage.build_usage_report(repository, settings, cluster_id, since), past.top, past.top_json)
    return EXIT_DONE
