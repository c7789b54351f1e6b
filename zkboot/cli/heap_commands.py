"""The commands for a full heap: `heap` makes room for the tree, and `delete` removes what has filled it."""

from argparse import ArgumentTypeError, Namespace
from typing import TYPE_CHECKING

from zkboot import files
from zkboot.cli import memory_limit
from zkboot.cli.command import CONFIRM_OPTION, HelpGroup, MemberExecution, SsmDocument, command, option
from zkboot.cli.command_support import (
    build_world,
    confirm_with_cluster_name,
    enable_garbage_collection,
    enable_progress_bar,
    load_command_settings,
    make_logger,
    open_backup_buckets,
    report_nothing_done_on_signal,
)
from zkboot.errors import EXIT_DONE, ZkbootError
from zkboot.monitoring.notices import Notice, save_notice
from zkboot.settings import sizing
from zkboot.settings.keys import Settings
from zkboot.settings.string_formats import HEAP_SIZE
from zkboot.text import escape_unprintable
from zkboot.zookeeper.process import raised_heap

if TYPE_CHECKING:
    from zkboot.subtree.deletion import DeletionTarget
    from zkboot.zookeeper.protocol.client_session import Session

HEAP_ON_MEMBER = MemberExecution(SsmDocument.RESCUE, applies_to=lambda options: options.instance is not None)


def _parse_heap_size(text: str) -> str:
    if text != "max" and not HEAP_SIZE.matches(text):
        raise ArgumentTypeError(f"{escape_unprintable(text)}: write a size such as 6g or 1500m, or max")
    return text


@command(
    HelpGroup.REPAIR,
    "zkboot heap max --cluster orders\nzkboot heap 2g --cluster orders",
    option("size SIZE", "such as 6g; max is the most that each instance's memory allows", type=_parse_heap_size),
    on_member=HEAP_ON_MEMBER,
    default_member_help="by default, every instance runs it",
)
def heap(options: Namespace) -> int:
    """Raise the servers' heap in an emergency, also while the ensemble is down.

    With --cluster, the command goes to every instance. A server gets the new heap at its next start. zkboot starts a server that
    has run out of memory by itself. For servers that still serve, run `zkboot restart --wait` afterwards.

    The heap lasts as long as the instance, also across a reboot. A new instance has the heap of the settings. To undo the change,
    give the size that the settings have. See docs/full-heap.md.
    """
    settings = load_command_settings(options)
    if options.cluster is not None:
        return _raise_heap_on_all_instances(options, settings)
    with files.os_errors_as_unknown_fact():
        memory_bytes = sizing.read_total_memory_bytes()
        size = raised_heap.compute_largest_heap(settings, memory_bytes) if options.size == "max" else options.size
        raised_heap.store_heap(settings, memory_bytes, size)
        configured = raised_heap.get_configured_heap(settings, memory_bytes)
        is_raised = sizing.parse_jvm_size(size) > sizing.parse_jvm_size(configured)
        notice = f"an operator has raised the heap to {size}, but a new instance gets only {configured}; see docs/full-heap.md"
        save_notice(settings, Notice.RAISED_HEAP, notice if is_raised else "")
    make_logger(options)(f"the server has a heap of {size} from its next start on; the settings give it {configured}")
    return EXIT_DONE


def _raise_heap_on_all_instances(options: Namespace, settings: Settings) -> int:
    """Send the command to each instance. One that fails does not hold up the others, because a majority is enough to serve."""
    from zkboot.cli.member_calls import call_member
    from zkboot.remote.cluster_facts import gather_facts_for_command

    log = make_logger(options)
    members = gather_facts_for_command(settings, choose_member=True, record_required=False).members
    if not members:
        raise ZkbootError(f"cluster {settings.cluster} has no instance", "set zookeeper.heap in Terraform")
    errors = {}
    # An instance without metrics may not answer either, and the wait for it takes minutes.
    for member in sorted(members, key=lambda member: not member.metrics):
        try:
            for line in call_member(options, ["heap", options.size], HEAP_ON_MEMBER, member.id):
                log(f"{member.id}: {line['message']}")
        except ZkbootError as error:
            errors[member.id] = error
            log(f"{member.id}: {error}")
    if errors:
        failure = ZkbootError(f"the heap is not set on {', '.join(errors)}", "correct the cause above, and run the command again")
        failure.exit_code = min(error.exit_code for error in errors.values())
        raise failure
    log("crashed servers start by themselves: run `zkboot status --wait`, and then `zkboot restart --wait` for all others")
    return EXIT_DONE


def _parse_path_to_delete(options: Namespace) -> str:
    from zkboot.subtree import deletion

    return deletion.parse_deletable_path(options.path)


@command(
    HelpGroup.REPAIR,
    "zkboot delete /jobs/done --cluster orders",
    option("path PATH", "the znode, such as /jobs/done; a path that ends with a slash is refused"),
    CONFIRM_OPTION,
    on_member=MemberExecution(SsmDocument.RESCUE, "--confirm", check_options=_parse_path_to_delete),
)
def delete(options: Namespace) -> int:
    """Delete a znode and all znodes below it, whatever their ACLs say.

    The command counts the znodes, and asks. It then prints the command that brings them back from the backups. Ephemeral znodes
    do not come back, so their clients must be restarted.

    If the command is interrupted, a part of the subtree remains, and you can run it again. That run also prints the command that
    undoes the first run.
    """
    from zkboot.backup import progress
    from zkboot.subtree import deletion, reversal
    from zkboot.subtree.live_ensemble import LiveEnsemble

    path = _parse_path_to_delete(options)
    settings = load_command_settings(options)
    log = make_logger(options)
    enable_garbage_collection()
    with report_nothing_done_on_signal():
        ensemble = LiveEnsemble.from_settings(build_world(settings), settings)
        with ensemble.open_session() as session:
            subtree = deletion.read_subtree(session, path)
            ephemerals, problems = _read_losses(session, subtree, settings)
    for problem in problems:
        log(f"WARNING: {problem}")
    description = f"{escape_unprintable(path)} with all znodes below it ({subtree.znode_count:,} in all)"
    confirm_with_cluster_name(options, settings, f"deletes {description}. {ephemerals}", plan=f"{subtree.czxid} {path}")
    enable_progress_bar(options)
    with ensemble.open_session() as session:
        deletion.require_same_znode(session, subtree)
        for undo in reversal.begin_deletion(session, subtree):
            if settings.backup.stream != "off":
                log(undo)
        with progress.show_progress_bar("deleting", subtree.znode_count, "znodes") as advance_progress:
            ephemeral_count = deletion.delete_subtree(session, path, advance_progress)
        reversal.end_deletion(session, subtree)
    advice = f"; restart the clients of its ephemeral znodes ({ephemeral_count:,}), which no undo brings back"
    log(f"deleted {description}{advice if ephemeral_count else ''}")
    return EXIT_DONE


def _read_losses(session: "Session", subtree: "DeletionTarget", settings: Settings) -> tuple[str, list[str]]:
    """Return what the undo will not bring back: the sentences about the ephemeral znodes, and all other problems."""
    from zkboot.subtree import deletion, reversal

    survey = deletion.survey_subtree(session, subtree.path)
    with files.os_errors_as_unknown_fact():
        memory_problem = reversal.find_memory_problem(subtree, survey, memory_limit.read_limit_bytes(settings))
    bucket_problem = reversal.find_bucket_problem(session, open_backup_buckets(settings).primary)
    return deletion.describe_ephemerals(survey), list(filter(None, (bucket_problem, memory_problem)))
