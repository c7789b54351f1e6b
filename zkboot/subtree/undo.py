"""`zkboot restore --path --session`: takes back the changes of some sessions, and keeps everybody else's work.

The stream is replayed from the restore point to the present, and `session_changes` decides. Only the znodes that the sessions
have changed are read from the ensemble, so no write to another znode can stop the command.
"""

import itertools
import time
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact, UsageError
from zkboot.history import command_marks, past_znodes
from zkboot.history.printed_commands import format_history_command
from zkboot.history.session_selection import SessionSelection
from zkboot.history.znode_paths import PROTECTED_PATHS
from zkboot.operator.preconditions import CommandRefused
from zkboot.stream import search
from zkboot.stream.lineage_markers import find_kept_zxids
from zkboot.stream.point_in_time import RestoreChain, RestorePoint
from zkboot.subtree import counters, live_znodes, planner
from zkboot.subtree.caveats import UPLOAD_WAIT_SECONDS, MissingEphemeral, find_missing_ephemerals
from zkboot.subtree.diff import ZnodesByPath
from zkboot.subtree.live_ensemble import LiveEnsemble
from zkboot.subtree.planner import SubtreeComparison
from zkboot.subtree.session_changes import SessionChanges, find_deletable_paths

UPLOAD_POLL_SECONDS = 0.5


class UndoRequest(NamedTuple):
    path: str
    before: RestorePoint
    selection: SessionSelection
    delete_newer: bool = False
    reuse_numbers: bool = False


class _Replay(NamedTuple):
    changes: SessionChanges
    znodes: ZnodesByPath  # those of the changes' paths that exist at the end
    end: RestoreChain  # the last transaction that was read, with the latest listing of the stream


def compare_with_found_znodes(
    ensemble: LiveEnsemble, repository: BackupRepository, cluster_id: str, request: UndoRequest
) -> SubtreeComparison:
    """Compare the live znodes with those that the selected sessions have found. Nothing is changed.

    Raises CommandRefused, UsageError, and UnknownFact if the bucket does not have the selected changes yet.
    """
    path = request.path
    if not repository.stream_enabled:
        raise CommandRefused(
            "--session needs the stream, and backup.stream is off: nothing was done",
            f"`{format_history_command(path)}` has what the backups can bring back",
        )
    with ensemble.open_session() as session:
        top = planner.find_highest_missing_ancestor(session, path)
        live_znodes.commit_empty_transactions(session, 1)  # an idle ensemble would upload its last sessions only a minute later
        live_zxid = session.client.last_zxid
        identity = session.read_identity()
    listings = _list_until_uploaded(repository, cluster_id, request.before, live_zxid)
    for chain in listings:
        search.require_members_past(chain)
        if not chain.gap_reason:
            break
    search.require_known_epoch(repository, request.before, chain)
    if request.selection.until_zxid and request.selection.until_zxid <= chain.last_zxid:
        raise UsageError("--until lies before the restore point: nothing was done", "give the zxid of the last wrong change")
    if chain.gap_reason:
        raise _make_gap_error(request, chain, chain.gap_reason)
    changes, streamed, end = _replay(repository, chain, listings, top, request)
    if identity:
        _refuse_discarded_changes(request, end, identity.generation)
    _require_selected_changes(request, chain, changes, end, live_zxid)
    with ensemble.open_session() as session:
        session.await_result(session.client.sync_async("/"))
        live, unread_parents = live_znodes.read_live_znodes(session, top, changes.paths.__contains__)
    changes.observe_live(streamed, live)
    target = changes.choose_target(streamed, live)
    znodes = counters.with_needed_counters(
        repository, chain, target.znodes, counters.LaterUse({}, target.znodes.keys(), {}), top, path
    )
    newer = find_deletable_paths(target.created_paths, live, unread_parents) if request.delete_newer else set()
    current = {name: znode for name, znode in live.items() if name in znodes or name in newer}
    past = planner.make_past_subtree(chain, znodes, lambda top, zxid: streamed)
    comparison = planner.compare_znodes(ensemble, path, past, current, request.delete_newer, request.reuse_numbers)
    return comparison._replace(
        plan=comparison.plan._replace(kept_paths=tuple(name for name in target.created_paths if name not in newer)),
        missing_ephemerals=_find_unrestored_ephemerals(changes.ephemerals, live),
        selection=request.selection,
        conflicts=tuple(conflict for conflict in target.conflicts if conflict.before_zxid or request.delete_newer),
        stream_warning=_describe_unknown_changes(end.last_zxid) if end.last_zxid < live_zxid else "",
    )


def _list_until_uploaded(
    repository: BackupRepository, cluster_id: str, point: RestorePoint, live_zxid: int
) -> Iterator[RestoreChain]:
    """Yield the chain to the restore point again and again, until its stream has `live_zxid`, or should have had it long ago."""
    deadline = time.monotonic() + UPLOAD_WAIT_SECONDS
    while True:
        is_late = time.monotonic() >= deadline
        chain = search.find_restore_chain(repository, point, cluster_id)
        yield chain
        if is_late or _find_newest_zxid(chain) >= live_zxid:
            return
        time.sleep(UPLOAD_POLL_SECONDS)


def _find_newest_zxid(chain: RestoreChain) -> int:
    return max((segment.last_zxid for segment in chain.stream.segments), default=0)


def _replay(
    repository: BackupRepository, chain: RestoreChain, later_listings: Iterable[RestoreChain], top: str, request: UndoRequest
) -> _Replay:
    """Follow the subtree from the restore point up to the end of the stream, or up to its first gap."""
    tree = past_znodes.read_subtree_at(repository, chain, top, branch=request.path)
    changes = SessionChanges(request.path, request.selection, PROTECTED_PATHS)
    end = chain
    for listed in itertools.chain([chain], later_listings):
        end = listed._replace(last_zxid=end.last_zxid)
        for block in past_znodes.read_later_blocks(end):
            marks = command_marks.find_marked_sessions(block)
            changes.restore_sessions.update(session for session, command in marks if command == "restore")
            for record in block.find_records_containing(tree.relevant_byte_patterns):
                tree.apply_transaction(record, "the stream", changes.observe)
            end = end._replace(last_zxid=block.last_zxid)
    return _Replay(changes, {path: tree.znodes[path] for path in changes.paths if path in tree.znodes}, end)


def _refuse_discarded_changes(request: UndoRequest, end: RestoreChain, live_generation: int) -> None:
    """Refuse if the stream has led into a past that the ensemble has left, and the last selected change is part of that past."""
    kept_zxids = find_kept_zxids(live_generation, end.stream.metadata.lineage_markers)
    zxids = (end.last_zxid, min(request.selection.until_zxid or end.last_zxid, end.last_zxid))
    if all((generation := end.stream.find_generation(zxid)) and zxid > kept_zxids.get(generation, 0) for zxid in zxids):
        raise CommandRefused(
            f"the ensemble no longer has transaction {zxids[1]:#x}, because the whole tree was restored since: nothing was done",
            f"`{format_history_command(request.path)} --below` shows the changes that it has",
        )


def _require_selected_changes(
    request: UndoRequest, chain: RestoreChain, changes: SessionChanges, end: RestoreChain, live_zxid: int
) -> None:
    """Refuse unless all selected changes were read, and each named session has made one."""
    selection = request.selection
    listing = f"`{format_history_command(request.path)} --below`"
    if (selection.until_zxid or 0) > max(live_zxid, end.last_zxid):
        raise UsageError(
            f"--until {selection.until_zxid:#x} is later than the ensemble's last transaction, {live_zxid:#x}: nothing was done",
            f"take the zxid from {listing}",
        )
    if end.last_zxid < (selection.until_zxid or live_zxid):
        raise _make_gap_error(request, end, f"the stream lacks the transactions after {end.last_zxid:#x}")
    if idle := [one for one in selection.ranges if one not in changes.used_ranges]:
        until = f" and up to {selection.until_zxid:#x}" if selection.until_zxid else ""
        raise CommandRefused(
            f"{selection._replace(ranges=tuple(idle)).describe()} changed nothing in the subtree"
            f" after {chain.last_zxid:#x}{until}: nothing was done",
            f"{listing} shows who has changed what",
        )


def _make_gap_error(request: UndoRequest, chain: RestoreChain, reason: str) -> Exception:
    problem = f"it is unknown what the sessions have changed, because {reason}: nothing was done"
    listing = (
        f"`{format_history_command(request.path)} --below` has the commands for the changes that are known. For the others, see"
        " docs/backup-and-recovery.md#move-a-subtree-back-in-time"
    )
    if _find_newest_zxid(chain) <= chain.last_zxid or search.may_gap_still_be_filled(chain):
        return UnknownFact(problem, f"run the command again in a minute. If that does not help, {listing}")
    return CommandRefused(problem, listing)


def _find_unrestored_ephemerals(found: ZnodesByPath, live: ZnodesByPath) -> tuple[MissingEphemeral, ...]:
    intact = {
        path: live[path]
        for path, znode in found.items()
        if path in live and (live[path].data, set(live[path].acl)) == (znode.data, set(znode.acl))
    }
    return tuple(find_missing_ephemerals(found, intact))


def _describe_unknown_changes(streamed_zxid: int) -> str:
    return (
        f"The stream cannot be followed beyond {streamed_zxid:#x}. If a client has created and deleted one of these znodes since,"
        " that znode comes back too"
    )
