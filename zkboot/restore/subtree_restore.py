"""`zkboot restore --path`: brings one znode and its descendants back, while the ensemble serves.

The past znodes come from a backup and the stream. They are compared with the live znodes, and only the differences are written.
With `--session`, `session_undo` finds the past znodes instead.
"""

import json
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, suppress
from functools import partial
from typing import NamedTuple

from zkboot.backup import progress
from zkboot.backup.repository import BackupRepository
from zkboot.errors import EndedBySignal, StaleState, UnknownFact, UsageError, ZkbootError
from zkboot.operator.preconditions import CommandRefused
from zkboot.record import store as records
from zkboot.restore import (
    live_subtree,
    past_znodes,
    restore_point_parser,
    subtree_caveats,
    subtree_counters,
    subtree_diff,
    subtree_load,
)
from zkboot.restore.session_changes import Conflict
from zkboot.restore.session_selection import SessionSelection, format_session_id
from zkboot.restore.subtree_caveats import KindChange, MissingEphemeral, NewestSubtreeReader
from zkboot.restore.subtree_diff import AclChange, SubtreePlan, ZnodesByPath, is_in_any_subtree
from zkboot.restore.subtree_load import ServerCapacity
from zkboot.restore.subtree_writer import PlanWriter
from zkboot.settings.loading import Settings
from zkboot.stream import search
from zkboot.stream.point_in_time import RestoreChain
from zkboot.text import escape_unprintable, format_time, quote_for_shell
from zkboot.world import World
from zkboot.zookeeper.file_formats.znode_tree import Znode, parse_znode_path
from zkboot.zookeeper.protocol import client_session
from zkboot.zookeeper.protocol.client_session import IDENTITY_ZNODE, Session

PROTECTED_PATHS = ("/zookeeper", IDENTITY_ZNODE)  # ZooKeeper's own znodes, and zkboot's
MAX_LINES_PER_LIST = 20  # --json prints all lines
MAX_TRANSACTION_BYTES = (1 << 20) - 1  # a longer transaction would make the clients wait, even if the servers accept it
RETRY_ADVICE = "run the command again: it writes what is still missing"
EPHEMERALS_WARNING = (
    "Ephemeral znodes do not come back. Restart their clients, which may still believe that they hold a lock or are registered"
)
LOST_WRITES_WARNING = (
    "For Kafka, Solr or ClickHouse that is a loss of writes, which needs repairs (docs/after-lost-writes.md). To take back only"
    " one session's changes, use its command from"
)
PROGRESS_LINE_SECONDS = 5.0
REQUEST_OVERHEAD_BYTES = 1024  # the room in a request for everything except its operations


def validate_path(path: str) -> str:
    """Return the path in ZooKeeper's spelling. Raises UsageError, also for a protected path."""
    normalized = parse_znode_path(path)
    top = "/".join(normalized.split("/")[:2])
    if top in PROTECTED_PATHS:
        owner = "zkboot's" if top == IDENTITY_ZNODE else "ZooKeeper's"
        raise UsageError(f"--path {path}: {top} holds {owner} own data, which only a restore of the whole cluster brings back")
    return normalized


class LiveEnsemble(NamedTuple):
    """The access to the serving ensemble: through this node's own server, as the super user."""

    open_session: Callable[[], AbstractContextManager[Session]]
    max_transaction_bytes: int
    max_request_bytes: int = MAX_TRANSACTION_BYTES  # the servers' jute.maxbuffer
    capacity: ServerCapacity = ServerCapacity()

    @classmethod
    def from_settings(cls, world: World, settings: Settings) -> "LiveEnsemble":
        password = world.store.get_secret(settings.aws.secret)
        if password is None:
            raise ZkbootError(
                f"the parameter {settings.aws.secret} is missing in SSM; without it zkboot cannot write every znode"
            )
        address = world.metadata.get_instance_identity().address
        zookeeper = settings.zookeeper
        return cls(
            lambda: client_session.open_session(
                address, zookeeper.client_port, settings.timing.client_timeout, password, world.tls.client_options()
            ),
            min(zookeeper.jute_maxbuffer, MAX_TRANSACTION_BYTES) - REQUEST_OVERHEAD_BYTES,
            zookeeper.jute_maxbuffer,
            subtree_load.read_server_capacity(settings, address),
        )


class PastSubtree(NamedTuple):
    """The znodes of a subtree at a restore point, and the facts about that point."""

    tree: ZnodesByPath
    last_zxid: int  # the last transaction before the restore point
    timestamp: float  # when that transaction was made, in seconds since 1970
    backup_name: str  # the backup that ends with that transaction, if the stream does not have the transaction's time; else ""
    gap_reason: str  # why the znodes are older than the requested restore point; "" if they are not
    read_newest: NewestSubtreeReader = lambda top, zxid: {}
    warning: str = ""  # why the clients may have seen other data at the restore point
    later_writers: Mapping[str, tuple[int, ...]] | None = None  # see `LaterUse`; None if the stream was not searched for them


def make_past_subtree(chain: RestoreChain, tree: ZnodesByPath, read_newest: NewestSubtreeReader) -> PastSubtree:
    timestamp = chain.entry.started_at if chain.last_timestamp is None else chain.last_timestamp
    backup_name = chain.manifest.name if chain.last_timestamp is None else ""
    return PastSubtree(tree, chain.last_zxid, timestamp, backup_name, chain.gap_reason, read_newest, chain.warning)


def read_cluster_id(world: World, settings: Settings) -> str:
    """Raises UnknownFact."""
    recorded = records.read_record(world.store, settings.cluster)
    if recorded is None:
        raise UnknownFact(f"cluster {settings.cluster} has no record: zkboot writes it again as soon as the ensemble serves")
    return recorded[0].cluster_id


def make_past_subtree_reader(
    world: World, repository: BackupRepository, settings: Settings, before: str, branch: str = "/"
) -> Callable[[str], PastSubtree]:
    """Return a function that reads a subtree as it was before the typed time or zxid. Raises UsageError, ZkbootError.

    To save memory, the function keeps only `branch` with its ancestors and descendants.
    """
    restore_point = restore_point_parser.parse_restore_point(before)
    cluster_id = read_cluster_id(world, settings)
    restore_chain = search.find_restore_chain(repository, restore_point, cluster_id)
    search.require_known_epoch(repository, restore_point, restore_chain)
    read_newest = partial(subtree_caveats.read_newest_subtree, repository, cluster_id)

    def read_past(top: str) -> PastSubtree:
        tree = past_znodes.read_znodes_at(repository, restore_chain, top, branch=branch)
        later = subtree_counters.find_later_use(past_znodes.read_later_blocks(restore_chain), tree, top)
        tree = subtree_counters.with_needed_counters(repository, restore_chain, tree, later, top, branch)
        return make_past_subtree(restore_chain, tree, read_newest)._replace(later_writers=later.writers)

    return read_past


class SubtreeComparison(NamedTuple):
    """The past subtree at `path`, and the plan by which `restore --path` would bring it back."""

    path: str
    past: PastSubtree
    plan: SubtreePlan
    kind_changes: tuple[KindChange, ...] = ()
    kept_acl_paths: tuple[str, ...] = ()  # the znodes whose ACLs stay as they are, because the backup's cannot be trusted
    missing_ephemerals: tuple[MissingEphemeral, ...] = ()
    heap_warning: str = ""
    delete_newer: bool = False
    selection: SessionSelection | None = None  # None if the whole subtree goes back
    conflicts: tuple[Conflict, ...] = ()
    stream_warning: str = ""  # what the stream's later writes mean for this plan


def compare_with_past(
    ensemble: LiveEnsemble, read_past: Callable[[str], PastSubtree], path: str, delete_newer: bool, reuse_numbers: bool = False
) -> SubtreeComparison:
    """Compare the live subtree at `path` with its past, which `read_past` gives. Nothing is changed.

    Raises CommandRefused if the znode did not exist at the restore point, or cannot be restored.
    """
    with ensemble.open_session() as session:
        top = find_highest_missing_ancestor(session, path)
    past = read_past(top)
    past_znodes_by_path = {
        name: znode
        for name, znode in past.tree.items()
        if is_ancestor_or_in_subtree(name, path) and not is_in_any_subtree(name, PROTECTED_PATHS)
    }
    if path not in past_znodes_by_path:
        later = f"It may have existed later, but {past.gap_reason}. " if past.gap_reason else ""
        when = describe_restore_point(past._replace(gap_reason=""))
        raise CommandRefused(
            f"{path} did not exist {when}: nothing was done. {later}{format_history_command(path)} tells when it did"
        )
    with ensemble.open_session() as session:  # only now: reading the past can take minutes
        session.await_result(session.client.sync_async("/"))
        current = live_subtree.read_live_subtree(session, path, PROTECTED_PATHS)
    comparison = compare_znodes(ensemble, path, past._replace(tree=past_znodes_by_path), current, delete_newer, reuse_numbers)
    return comparison._replace(stream_warning=_describe_lost_writes(comparison))


def find_highest_missing_ancestor(session: Session, path: str) -> str:
    """Return `path` itself if all its ancestors exist."""
    session.await_result(session.client.sync_async("/"))  # this node's server may be behind
    return next((name for name in sorted(subtree_diff.list_ancestors([path])) if not znode_exists(session, name)), path)


def compare_znodes(
    ensemble: LiveEnsemble, path: str, past: PastSubtree, current: ZnodesByPath, delete_newer: bool, reuse_numbers: bool
) -> SubtreeComparison:
    """Plan the writes that turn the `current` znodes into the past ones. Raises CommandRefused if they cannot be written."""
    kept_acl_paths = subtree_caveats.find_untrusted_acls(past.tree, current)
    wanted = {**past.tree, **{name: past.tree[name]._replace(acl=current[name].acl) for name in kept_acl_paths}}
    plan = subtree_diff.plan_subtree_restore(wanted, current, delete_newer)
    require_restorable(wanted, current, plan, ensemble.max_request_bytes)
    if reuse_numbers:
        plan = plan._replace(counter_advances=())
    subtree_load.require_room(plan, ensemble.capacity)
    kind_changes = tuple(subtree_caveats.find_kind_changes(wanted, current, path, past.read_newest))
    missing_ephemerals = tuple(subtree_caveats.find_missing_ephemerals(wanted, current))
    heap_warning = subtree_load.describe_need_for_raised_heap(plan, ensemble.capacity)
    return SubtreeComparison(path, past, plan, kind_changes, kept_acl_paths, missing_ephemerals, heap_warning, delete_newer)


def _describe_lost_writes(comparison: SubtreeComparison) -> str:
    """Return a warning if the plan takes back the writes of several sessions, or if the stream cannot rule that out."""
    writers, plan = comparison.past.later_writers, comparison.plan
    if writers is None:
        return ""
    paths = {change.path for changes in (plan.ordered_changes, plan.acl_changes) for change in changes}
    if len({session for path in paths for session in writers.get(path, ())}) > 1:
        verb = "takes"
    elif len(paths) > 1 and not paths <= writers.keys():
        verb = "may take"
    else:
        return ""
    listing = f"`{format_history_command(comparison.path)} --below`"
    return f"This {verb} back the writes of more than one session. {LOST_WRITES_WARNING} {listing}"


def require_restorable(past: ZnodesByPath, current: ZnodesByPath, plan: SubtreePlan, max_request_bytes: int) -> None:
    """Raise CommandRefused if it is certain that a znode cannot be restored."""
    for path, znode in current.items():
        if znode.kind == "ephemeral" and path in past and past[path].kind != "ephemeral":
            advice = f"stop the client with session {format_session_id(znode.stat.ephemeral_owner)} first"
            raise CommandRefused(f"{escape_unprintable(path)} is an ephemeral znode now: nothing was done", advice)
    for change in plan.ordered_changes:
        if change.max_bytes <= max_request_bytes:  # this upper bound is cheaper than the exact length
            continue
        length = live_subtree.measure_request_bytes(change)
        if length > max_request_bytes:
            size_advice = f"set zookeeper.jute_maxbuffer = {length} or more on every node"
            raise CommandRefused(
                f"{escape_unprintable(change.path)} is larger than the servers accept: nothing was done", size_advice
            )


def format_history_command(path: str) -> str:
    """Return the `zkboot history` command for a path, quoted so that an operator can copy it."""
    return f"zkboot history {quote_for_shell(path)}"


def format_restore_command(path: str, zxid: int, selection: SessionSelection | None = None) -> str:
    """Return the command that takes back the changes of a subtree from this transaction on: the selected ones, or else all."""
    command = f"zkboot restore --path {quote_for_shell(path)} --before {zxid:#x}"
    return f"{command} {selection.format_flags()}" if selection else command


def znode_exists(session: Session, path: str) -> bool:
    return live_subtree.await_read(session, path, session.client.exists_async(path)) is not None


def is_ancestor_or_in_subtree(name: str, path: str) -> bool:
    """Whether `name` is the znode `path`, one of its descendants, or one of its ancestors."""
    return name == path or is_in_any_subtree(name, [path]) or is_in_any_subtree(path, [name])


def apply_subtree_plan(
    ensemble: LiveEnsemble, plan: SubtreePlan, log: Callable[[str], None], begin: Callable[[Session], None] = lambda session: None
) -> None:
    """Write the plan's changes. If the ensemble refuses a change, or a signal arrives, the error says how much was written.

    `begin` gets the session before its first write.
    """
    writer = PlanWriter(plan, ensemble.max_transaction_bytes, ensemble.capacity)
    next_line_at = time.monotonic() + PROGRESS_LINE_SECONDS
    try:
        with ensemble.open_session() as session:
            begin(session)
            try:
                with progress.show_progress_bar("writing", writer.total, "writes") as advance_progress:
                    for count in writer.write(session):
                        advance_progress(count)
                        if progress.output_terminal is None and time.monotonic() >= next_line_at:
                            next_line_at = time.monotonic() + PROGRESS_LINE_SECONDS
                            log(writer.describe_progress())
            except UnknownFact:
                raise
            except ZkbootError as error:  # the ensemble has refused a change
                if writer.done == len(writer.changed_acls):
                    revert_acl_changes(session, writer.changed_acls)
                    state = "nothing was done"
                else:
                    state = writer.describe_progress()
                first_step = "" if isinstance(error, StaleState) else f"{error.next_step or 'remove that cause'}, then "
                raise type(error)(f"{error.problem}: {state}", first_step + RETRY_ADVICE) from error
    except EndedBySignal as ended:
        raise EndedBySignal(ended.signal_number, f"at least {writer.describe_progress()}; {RETRY_ADVICE}") from None
    except UnknownFact as error:
        raise UnknownFact(f"{error}; at least {writer.describe_progress()}", RETRY_ADVICE) from error


def revert_acl_changes(session: Session, changed_acls: Iterable[AclChange]) -> None:
    """Give these znodes their previous ACLs back, except where a client has changed the ACLs since."""
    for acls in changed_acls:
        with suppress(StaleState):
            live_subtree.set_acls(session, acls.path, acls.current, acls.version + 1)


# --- output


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
        advice = _advise_on_kind(comparison, expiring)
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
        yield subtree_load.describe_cost(plan)
    if plan.counter_advances:
        yield (
            f"{2 * plan.counter_increment_count:,} of these writes raise counters, and each fires the watches on that parent's"
            " children. --reuse-numbers leaves them out, but sequence numbers then repeat."
        )


def require_lasting(comparison: SubtreeComparison) -> None:
    """Raise ZkbootError if the server will delete a restored znode, because that znode is of another kind now."""
    if expiring := [change for change in comparison.kind_changes if change.may_expire]:
        others = f" and {len(expiring) - 1:,} more" if len(expiring) > 1 else ""
        raise ZkbootError(
            f"the data is restored, but the server will delete {escape_unprintable(expiring[0].describe())}{others}"
            " when no children are left",
            _advise_on_kind(comparison, expiring[0]),
        )


def _advise_on_kind(comparison: SubtreeComparison, change: KindChange) -> str:
    """With --session, the same command would take the operator's deletion for somebody else's work, and leave it."""
    steps = "to restore the kind, stop the znode's clients, delete the znode, and run"
    if comparison.selection is None:
        return f"{steps} the command again"
    command = format_restore_command(change.path, comparison.past.last_zxid + 1)
    return f"{steps} `{command}`. That loses all later writes below the znode"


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
            "seconds": 0 if plan.is_empty else subtree_load.estimate_seconds(plan),
        }
    )


def _describe_target(comparison: SubtreeComparison) -> str:
    past, selection = comparison.past, comparison.selection
    if selection is None:
        return describe_restore_point(past)
    until = f" up to {selection.until_zxid:#x}" if selection.until_zxid else ""
    warning = f" (WARNING: {past.warning})" if past.warning else ""
    return f"without the changes of {selection.describe()} after {past.last_zxid:#x}{until}{warning}"


def describe_restore_point(past: PastSubtree) -> str:
    """Return words such as `as of 2026-11-22T07:16:02Z (transaction 0x500000a30)`."""
    when = f"backup {past.backup_name}" if past.backup_name else format_time(past.timestamp)
    gap = f", because {past.gap_reason}" if past.gap_reason else ""
    warning = f" (WARNING: {past.warning})" if past.warning else ""
    return f"as of {when} (transaction 0x{past.last_zxid:x}){gap}{warning}"


def format_data_size(znode: Znode | None) -> str:
    return "null" if znode is None or znode.data_is_null else f"{len(znode.data)} bytes"
