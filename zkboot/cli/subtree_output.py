"""What `zkboot restore --path` prints: its plan, as text and as JSON, and its last line."""

import json
from collections.abc import Iterator

from zkboot.history.printed_commands import format_restore_command
from zkboot.subtree import server_load
from zkboot.subtree.diff import SubtreePlan
from zkboot.subtree.planner import SubtreeComparison, advise_on_kind, describe_restore_point
from zkboot.subtree.session_changes import Conflict
from zkboot.text import escape_unprintable, format_time, quote_for_shell
from zkboot.zookeeper.file_formats.znode_tree import Znode

MAX_LINES_PER_LIST = 20  # --json prints all lines
EPHEMERALS_WARNING = (
    "Ephemeral znodes do not come back. Restart their clients, which may still believe that they hold a lock or are registered"
)


def format_comparison(comparison: SubtreeComparison) -> str:
    """Return the planned changes as lists for the operator. Long lists are shortened."""
    plan = comparison.plan
    lists = {
        "create": [f"{change.path} ({format_data_size(change.past)})" for change in plan.creations],
        "change": [
            f"{change.path} ({format_data_size(change.current)} now, {format_data_size(change.past)} then)"
            for change in plan.data_changes
        ],
        "change the ACLs of": [acls.path for acls in plan.acl_changes],
        "delete": [change.path for change in plan.deletions],
        "count on": [
            f"{counter.path} from {counter.current} to {counter.past}, for new sequential znodes"
            for counter in plan.counter_advances
        ],
        "keep": list(plan.kept_paths),
        "do not touch": [f"{one.path} ({one.later_change} since): {advise_on_conflict(one)}" for one in comparison.conflicts],
        "cannot restore the kind of": [change.describe() for change in comparison.kind_changes],
        "cannot restore the ACLs of": [f"{path} (they are lost or doubtful in the backup)" for path in comparison.kept_acl_paths],
        "leave out": [f"{path} (ephemeral, of session {session})" for path, session in comparison.missing_ephemerals],
    }
    lines = [f"{comparison.path} {_describe_target(comparison)}, compared with now:"]
    for action, paths in lists.items():
        lines += [f"  {action} {escape_unprintable(path)}" for path in paths[:MAX_LINES_PER_LIST]]
        if len(paths) > MAX_LINES_PER_LIST:
            lines.append(f"  {action} {len(paths) - MAX_LINES_PER_LIST} more (--json shows all)")
    counts = (
        f"{len(plan.creations)} to create, {len(plan.data_changes) + len(plan.acl_changes)} to change, "
        f"{len(plan.deletions)} to delete"
    )
    if plan.kept_paths:
        reason = "they have children that stay" if comparison.delete_newer else "--delete-newer deletes them"
        counts += f"; {len(plan.kept_paths)} came later and stay ({reason})"
    if comparison.conflicts:
        counts += f"; {len(comparison.conflicts)} stay, because they were written again"
    if comparison.stream_warning:
        lines.append(f"WARNING: {comparison.stream_warning}.")
    if expiring := next((change for change in comparison.kind_changes if change.may_expire), None):
        advice = advise_on_kind(comparison, expiring)
        lines.append(f"WARNING: The server deletes a container or a znode with a TTL that has no children; {advice}.")
    if comparison.missing_ephemerals:
        lines.append(f"WARNING: {EPHEMERALS_WARNING}.")
    if comparison.heap_warning:
        lines.append(comparison.heap_warning)
    return "\n".join([*lines, *describe_side_effects(plan), counts])


def advise_on_conflict(conflict: Conflict) -> str:
    """Return how to overwrite the later change too, without a loss of other work that the sentence does not name."""
    path = quote_for_shell(conflict.path)
    if conflict.own_zxid:
        return f"the same session did that; to take back its later changes too, repeat this with --until {conflict.own_zxid:#x}"
    if not conflict.before_zxid:
        return f"to delete it anyway{', with all its children' * conflict.takes_more}, run `zkboot delete {path}`"
    if conflict.takes_more:
        show = f"zkboot show {path} --before {conflict.before_zxid:#x}"
        return f"to overwrite it, read the former version with `{show}`, and write it with your own client"
    return f"to overwrite it, run `{format_restore_command(conflict.path, conflict.before_zxid)}`"


def describe_side_effects(plan: SubtreePlan) -> Iterator[str]:
    """Yield the sentences about what will not be as it was, and about the cost."""
    if any(change.past and change.past.stat.version for change in plan.creations):
        yield "The versions of created znodes begin again at 0: restart clients that remember a version."
    if not plan.is_empty:
        yield server_load.describe_cost(plan)
    if plan.counter_advances:
        yield (
            f"{2 * plan.counter_increment_count:,} of these writes raise counters, and each fires the watches on that parent's"
            " children. --reuse-numbers leaves them out, but sequence numbers then repeat."
        )


def describe_result(comparison: SubtreeComparison) -> str:
    """Return the last line of a restore that has written its plan."""
    when = _describe_target(comparison)
    missing = ["the kinds or ACLs that the plan names"] if comparison.kind_changes or comparison.kept_acl_paths else []
    if comparison.conflicts:
        missing.append(f"the znodes that were written again since, which the plan names ({len(comparison.conflicts):,})")
    if comparison.missing_ephemerals:
        missing.append(
            f"the ephemeral znodes that the plan names ({len(comparison.missing_ephemerals):,}): restart their clients"
        )
    if missing:
        return f"the data of {comparison.path} is restored {when}, but not {', and not '.join(missing)}"
    return f"{comparison.path} is back {when}"


def format_comparison_json(comparison: SubtreeComparison) -> str:
    past = comparison.past
    plan = comparison.plan
    return json.dumps(
        {
            "path": comparison.path,
            "transaction": f"0x{past.last_zxid:x}",
            "time": format_time(past.timestamp),
            "gap": past.gap_reason or None,
            "warning": past.warning or None,
            "create": [change.path for change in plan.creations],
            "change": [change.path for change in plan.data_changes],
            "change_acls": [acls.path for acls in plan.acl_changes],
            "delete": [change.path for change in plan.deletions],
            "count_on": {counter.path: counter.past for counter in plan.counter_advances},
            "keep": plan.kept_paths,
            "conflicts": {conflict.path: advise_on_conflict(conflict) for conflict in comparison.conflicts},
            "stream_warning": comparison.stream_warning or None,
            "keep_acls": comparison.kept_acl_paths,
            "missing_ephemerals": dict(comparison.missing_ephemerals),
            "heap_warning": comparison.heap_warning or None,
            "other_kind": {path: current.kind if current else None for path, _, current in comparison.kind_changes},
            "writes": plan.write_count,
            "seconds": 0 if plan.is_empty else server_load.estimate_seconds(plan),
        }
    )


def _describe_target(comparison: SubtreeComparison) -> str:
    past, selection = comparison.past, comparison.selection
    if selection is None:
        return describe_restore_point(past)
    until = f" up to {selection.until_zxid:#x}" if selection.until_zxid else ""
    warning = f" (WARNING: {past.warning})" if past.warning else ""
    return f"without the changes of {selection.describe()} after {past.last_zxid:#x}{until}{warning}"


def format_data_size(znode: Znode | None) -> str:
    return "null" if znode is None or znode.data_is_null else f"{len(znode.data)} bytes"
