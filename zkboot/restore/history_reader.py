"""Reads a znode's history: when it was created, changed and deleted, by which session, and in which transaction."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from math import inf
from typing import NamedTuple

from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact, UnreadableObject
from zkboot.restore import past_znodes, stream_coverage
from zkboot.restore.change_series import ChangeSeries, ZnodeEvent, find_series
from zkboot.restore.history_undos import Undo, ZnodeVersion, list_undos
from zkboot.restore.recursive_delete import RecursiveDelete, find_recursive_delete
from zkboot.restore.session_lives import read_session_lives
from zkboot.restore.stream_coverage import StreamGap
from zkboot.restore.subtree_diff import is_in_any_subtree
from zkboot.stream import search
from zkboot.stream.point_in_time import LATEST, RestoreChain, RestorePoint
from zkboot.zookeeper.file_formats.data_files import CLOSE_SESSION
from zkboot.zookeeper.file_formats.log_blocks import LogBlock
from zkboot.zookeeper.file_formats.transactions import (
    CREATE,
    CREATE2,
    DELETE_CONTAINER,
    MULTI,
    SET_DATA_TYPES,
    TransactionHeader,
    ZnodeChange,
    decode_effect,
    decode_header,
)
from zkboot.zookeeper.file_formats.znode_tree import Subtree, SubtreeDepth, Znode

# The beginning of a recursive delete, or of a series of changes, is searched for in this time before its end.
SEARCH_SECONDS = 7200.0
# A seed and `restore --path` raise a parent's sequence counter by creating and deleting a child with such a name.
COUNTING_CHILD_PATTERN = re.compile("/zkboot-[0-9a-f]+$")


class ZnodeHistory(NamedTuple):
    """The known events of a znode. `chain` has the backup and the spans of the stream from which they were read.

    For the time before that backup, and for the `gaps`, the only evidence is the stat of the znodes in a backup: when they were
    created, and when they were last changed.
    """

    path: str
    events: tuple[ZnodeEvent, ...]
    chain: RestoreChain
    since: RestorePoint = LATEST
    # If `last_deletion` ended a recursive delete: the delete's first zxid, and the number of deleted descendants.
    recursive_delete: tuple[int, int] | None = None
    gaps: tuple[StreamGap, ...] = ()
    deleted_in_gaps: tuple[str, ...] = ()  # the paths of znodes that existed before a gap, and are not in the backup after it
    unread_backup_count: int = 0  # the backups that are older than the chain's backup
    # The first of the `undos` that ends with a deletion, with the deletions that led up to it.
    last_deletion: tuple[ZnodeEvent, RecursiveDelete] | None = None
    last_seen_zxid: int = 0  # the last transaction after which the first of `deleted_in_gaps` is known to have existed
    unrelated_backup_names: tuple[str, ...] = ()  # the backups that are not part of this history
    unreachable_versions: frozenset[ZnodeVersion] = frozenset()  # those of `former_versions` that `--before` does not give
    ephemeral_versions: frozenset[ZnodeVersion] = frozenset()  # those of `former_versions` that belonged to a session
    undos: tuple[Undo, ...] = ()  # oldest first
    unlisted_change_zxid: int = 0  # if the events leave the descendants out: the last transaction that may have changed one

    @property
    def is_complete(self) -> bool:
        """Whether every transaction from the backup to the end of the bucket was read."""
        return not self.gaps and not self.chain.gap_reason

    @property
    def former_versions(self) -> list[ZnodeVersion]:
        """The versions that an operator may want back: those of the `undos`, and that before a deletion in a gap."""
        last_seen = [ZnodeVersion(path, self.last_seen_zxid + 1) for path in self.deleted_in_gaps[:1]]
        return [undo.version for undo in self.undos] + last_seen


def read_znode_history(
    repository: BackupRepository, cluster_id: str, path: str, include_descendants: bool, since: RestorePoint = LATEST
) -> ZnodeHistory:
    """Return the history of the znode `path`, and optionally of its descendants. Raises ZkbootError, DamagedData, UnknownFact."""
    return stream_coverage.read_around_damage(
        repository, lambda readable: _read_history(readable, cluster_id, path, include_descendants, since)
    )


def _read_history(
    repository: BackupRepository, cluster_id: str, path: str, include_descendants: bool, since: RestorePoint
) -> ZnodeHistory:
    covered = stream_coverage.find_stream_coverage(repository, cluster_id, since)
    depth = SubtreeDepth.ALL if include_descendants else SubtreeDepth.ZNODE_ONLY
    chain = covered.chain
    tree = _read_backup_or_advise(repository, cluster_id, chain.manifest, path, depth)
    descendants = _DescendantWatch(path)
    blocks = chain.stream.read_blocks(chain.spans)
    replayed = _replay_events(tree, blocks if include_descendants else descendants.watch(blocks))
    events, ephemeral_creations = _collect_needed_events(replayed, since, covered.gaps)
    last_seen_zxids: dict[str, int] = {}  # of the znodes that were deleted in a gap
    previous_zxid = chain.manifest.last
    for backup in covered.backups_of_gaps:
        znodes = _read_backup_or_advise(repository, cluster_id, backup, path, depth).znodes
        ephemeral_creations |= _list_ephemeral_creations(znodes)
        gap_start = min(gap.after_zxid for gap in covered.gaps if gap.last_zxid > previous_zxid)
        for name, changed_zxid in _find_znodes_expected_in_backup(events, backup).items():
            if name not in znodes and last_seen_zxids.get(name, -1) < changed_zxid:
                last_seen_zxids[name] = max(previous_zxid, gap_start, changed_zxid)
        previous_zxid = backup.last
        inferred_events = {event for name, znode in znodes.items() for event in _infer_events_from_stat(name, znode)} - set(
            events
        )
        events += sorted(
            event for event in inferred_events if any(gap.after_zxid < event.zxid <= gap.last_zxid for gap in covered.gaps)
        )
        events.sort(key=lambda event: event.zxid)  # stable, so the changes of one transaction keep their order
    deleted = tuple(sorted(last_seen_zxids))
    history = ZnodeHistory(
        path,
        tuple(event for event in events if since.is_reached_at(event.zxid, event.timestamp)),
        chain,
        since,
        gaps=covered.gaps,
        deleted_in_gaps=deleted,
        unread_backup_count=covered.unread_backup_count,
        last_seen_zxid=last_seen_zxids[deleted[0]] if deleted else 0,
        unrelated_backup_names=covered.unrelated_backup_names,
        unlisted_change_zxid=descendants.last_zxid,
    )
    restorable_events = _select_restorable_events(events, since, ephemeral_creations) if include_descendants else ()
    history = _with_undos(history, _read_last_series(history, list(restorable_events)))
    versions = set(history.former_versions)
    return history._replace(
        unreachable_versions=frozenset(
            version for version in versions if not _can_reach(repository, cluster_id, history, version.before_zxid)
        ),
        ephemeral_versions=frozenset(version for version in versions if _find_creation(events, version) in ephemeral_creations),
    )


class _DescendantWatch:
    """Finds the last transaction that may concern a znode below a path, without decoding any transaction."""

    def __init__(self, path: str) -> None:
        self._prefix = f"{path.rstrip('/')}/".encode()
        self.last_zxid = 0

    def watch(self, blocks: Iterable[LogBlock]) -> Iterator[LogBlock]:
        for block in blocks:
            self.last_zxid = block.find_last_zxid_containing(self._prefix) or self.last_zxid
            yield block


def _replay_events(tree: Subtree, blocks: Iterable[LogBlock]) -> Iterator[tuple[ZnodeEvent, bool]]:
    """Yield the events that the backup's tree shows, and then the stream's, each with whether it creates an ephemeral znode."""
    for event in sorted(event for name, znode in tree.znodes.items() for event in _infer_events_from_stat(name, znode)):
        yield event, event.action == "created" and tree.znodes[event.path].kind == "ephemeral"
    for block in blocks:
        for record in block.find_records_containing(tree.relevant_byte_patterns):
            header = decode_header(record)
            for change in _without_counting_children(header, tree.apply_transaction(record, "the stream")):
                size = len(change.data) if change.is_create or change.kind in SET_DATA_TYPES else None
                action, cause = _name_action(change), _name_cause(header)
                event = ZnodeEvent(header.zxid, header.time_ms / 1000, action, change.path or "/", header.session, size, cause)
                yield event, change.kind in (CREATE, CREATE2) and bool(change.owner)


def _collect_needed_events(
    replayed: Iterable[tuple[ZnodeEvent, bool]], since: RestorePoint, gaps: Sequence[StreamGap]
) -> tuple[list[ZnodeEvent], set[tuple[str, int]]]:
    """Return the events that the history needs, and the path and zxid of each creation of an ephemeral znode among them.

    The time before `since` and before the first gap only has to tell which znodes exist, and which of them are ephemeral. So one
    event stands for each znode of that time, and nothing is kept of a znode that has come and gone.
    """
    first_gap_start = min((gap.after_zxid for gap in gaps), default=inf)
    existing: dict[str, ZnodeEvent] = {}
    events: list[ZnodeEvent] = []
    followed_paths: set[str] = set()  # their later events are needed too, even if a leader's clock dates them before `since`
    ephemeral_creations: set[tuple[str, int]] = set()
    for event, creates_ephemeral in replayed:
        if creates_ephemeral:
            ephemeral_creations.add((event.path, event.zxid))
        if since.is_reached_at(event.zxid, event.timestamp) or event.zxid > first_gap_start or event.path in followed_paths:
            events.append(event)
            followed_paths.add(event.path)
        elif event.action == "deleted":
            if forgotten := existing.pop(event.path, None):
                ephemeral_creations.discard((forgotten.path, forgotten.zxid))
        elif event.action == "created" or event.path not in existing:
            existing[event.path] = event
    return [*existing.values(), *events], ephemeral_creations


def _list_ephemeral_creations(znodes: Mapping[str, Znode]) -> set[tuple[str, int]]:
    return {(path, znode.stat.czxid) for path, znode in znodes.items() if znode.kind == "ephemeral"}


def _find_creation(events: Iterable[ZnodeEvent], version: ZnodeVersion) -> tuple[str, int]:
    """Return the path and the zxid of the znode's creation, or 0 if that is unknown. A path can be created many times."""
    czxids = (event.zxid for event in events if event.path == version.path and event.action == "created")
    return version.path, max((czxid for czxid in czxids if czxid < version.before_zxid), default=0)


def _can_reach(repository: BackupRepository, cluster_id: str, history: ZnodeHistory, before_zxid: int) -> bool:
    """Whether `show` and `restore --path` get this history's data as it was right before that transaction.

    If a gap is in the way, these commands take older data instead. A zxid may also occur in data that an import has replaced.
    """
    try:
        chain = search.find_restore_chain(repository, RestorePoint(hex(before_zxid), zxid=before_zxid), cluster_id)
    except (search.NoBackupBeforeRestorePoint, UnreadableObject):
        return False
    # Only the stream shows which transaction the first one of an epoch follows.
    is_streamed = any(span.after_zxid < before_zxid <= span.last_zxid for span in history.chain.spans)
    is_exact = chain.last_zxid == before_zxid - 1 or (is_streamed and not chain.gap_reason)
    return is_exact and chain.entry.name not in history.unrelated_backup_names


def _read_backup_or_advise(
    repository: BackupRepository, cluster_id: str, backup: Manifest, path: str, depth: SubtreeDepth
) -> Subtree:
    """Return a backup's subtree. If S3 does not deliver the backup, the error names a `--since` that does not need it."""
    try:
        return past_znodes.read_subtree_from_backup(repository, backup, path, depth)
    except UnknownFact as error:
        since = stream_coverage.find_since_after_unreadable(repository, cluster_id, backup.name)
        if since is None:
            raise
        raise error.with_way_around(f"to see only the later changes, repeat your command with --since {since.text}") from error


def _with_undos(history: ZnodeHistory, series: ChangeSeries | None) -> ZnodeHistory:
    chain = history.chain

    def read_recursive_delete(deletion: ZnodeEvent) -> RecursiveDelete | None:
        changes = _read_changes_leading_to(chain, deletion)
        return find_recursive_delete(deletion.path, deletion.zxid, changes, partial(read_session_lives, chain))

    undos = list_undos(history.path, history.events, series, read_recursive_delete)
    deletions = [(undo.last_event, undo.recursive_delete) for undo in undos if undo.recursive_delete]
    if not deletions:
        return history._replace(undos=tuple(undos))
    found = deletions[0][1]
    recursive_delete = (found.first_zxid, found.descendant_count) if found.descendant_count else None
    return history._replace(undos=tuple(undos), recursive_delete=recursive_delete, last_deletion=deletions[0])


def _read_last_series(history: ZnodeHistory, restorable_events: Sequence[ZnodeEvent]) -> ChangeSeries | None:
    last = next((event for event in reversed(restorable_events) if event.is_undoable_request), None)
    if last is None:
        return None
    since = history.since
    listed_since = (history.chain.stream.read_timestamp(since.zxid) if since.zxid else since.timestamp) or 0.0
    gap_ends = (gap.ended_at or gap.began_at or 0.0 for gap in history.gaps if gap.after_zxid < last.zxid)
    earliest = last.timestamp - SEARCH_SECONDS
    recent = [event for event in restorable_events if event.timestamp >= earliest or event.zxid >= last.zxid]
    return find_series(recent, last, max(earliest, listed_since, *gap_ends), partial(read_session_lives, history.chain))


def _select_restorable_events(
    events: Iterable[ZnodeEvent], since: RestorePoint, ephemeral_creations: set[tuple[str, int]]
) -> Iterator[ZnodeEvent]:
    """Yield the listed events, except those of znodes that are ephemeral, or that belong to ZooKeeper or zkboot."""
    from zkboot.restore.subtree_restore import PROTECTED_PATHS

    ephemeral_paths: set[str] = set()
    for event in events:
        if event.action == "created" and (event.path, event.zxid) in ephemeral_creations:
            ephemeral_paths.add(event.path)
        elif event.action == "created":
            ephemeral_paths.discard(event.path)
        is_restorable = event.path not in ephemeral_paths and not is_in_any_subtree(event.path, PROTECTED_PATHS)
        if is_restorable and since.is_reached_at(event.zxid, event.timestamp):
            yield event


def _without_counting_children(header: TransactionHeader, changes: Sequence[ZnodeChange]) -> Sequence[ZnodeChange]:
    if header.kind != MULTI:
        return changes
    transient = {change.path for change in changes if change.is_create} & {change.path for change in changes if change.is_delete}
    counting = set(filter(COUNTING_CHILD_PATTERN.search, transient))
    return [change for change in changes if change.path not in counting]


def _find_znodes_expected_in_backup(events: Iterable[ZnodeEvent], backup: Manifest) -> dict[str, int]:
    """Return the paths that a backup should have if these events were all that happened before it, each with its last zxid."""
    last_events = {event.path: event for event in events if event.zxid <= backup.last}
    return {path: event.zxid for path, event in last_events.items() if event.action != "deleted"}


def _read_changes_leading_to(chain: RestoreChain, deletion: ZnodeEvent) -> Iterator[tuple[TransactionHeader, ZnodeChange]]:
    """Yield the recent changes of a deleted znode and its descendants, up to that deletion."""
    earliest = deletion.timestamp - SEARCH_SECONDS
    for block in chain.stream.read_blocks(chain.spans):
        is_last = block.last_zxid >= deletion.zxid
        if is_last or block.timestamp_at(block.transaction_count - 1) >= earliest:
            for record in block.slice_by_zxid(0, deletion.zxid).find_records_containing([deletion.path.encode()]):
                header = decode_header(record)
                if header.time_ms / 1000 >= earliest:
                    changes = _without_counting_children(header, decode_effect(record, "the stream").changes)
                    yield from ((header, change) for change in changes if f"{change.path}/".startswith(f"{deletion.path}/"))
        if is_last:
            return


def _infer_events_from_stat(path: str, znode: Znode) -> list[ZnodeEvent]:
    stat = znode.stat
    size = len(znode.data)
    created = ZnodeEvent(stat.czxid, stat.ctime / 1000, "created", path, None, size if stat.mzxid == stat.czxid else None)
    if stat.mzxid == stat.czxid:
        return [created]
    return [created, ZnodeEvent(stat.mzxid, stat.mtime / 1000, "changed", path, None, size)]


def _name_action(change: ZnodeChange) -> str:
    if change.is_create:
        return "created"
    if change.is_delete:
        return "deleted"
    return "changed" if change.kind in SET_DATA_TYPES else "ACLs changed"


def _name_cause(header: TransactionHeader) -> str | None:
    if header.kind == DELETE_CONTAINER:
        return "expired"
    if header.kind == CLOSE_SESSION:
        return "session ended"
    return "recovery" if header.kind == MULTI and not header.session else None
