"""Reads a znode's history: when it was created, changed and deleted, by which session, and in which transaction."""

import heapq
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from math import inf
from typing import NamedTuple

from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact, UnreadableObject
from zkboot.history import past_znodes, shell_loops, stream_coverage
from zkboot.history.rows import Row, ZnodeVersion, list_rows
from zkboot.history.session_lives import SessionLives
from zkboot.history.session_runs import MAX_PAUSE_SECONDS, cut_into_runs
from zkboot.history.stream_coverage import StreamGap
from zkboot.history.znode_events import ZnodeEvent, infer_events_from_stat, make_events
from zkboot.history.znode_paths import PROTECTED_PATHS, is_in_any_subtree
from zkboot.stream import search
from zkboot.stream.point_in_time import LATEST, RestoreChain, RestorePoint
from zkboot.zookeeper.file_formats.log_blocks import LogBlock
from zkboot.zookeeper.file_formats.transactions import decode_effect, decode_header
from zkboot.zookeeper.file_formats.znode_tree import Subtree, SubtreeDepth, Znode

# If the descendants are not listed, their deletions are searched for in this time before each deletion of the znode.
SEARCH_SECONDS = 7200.0


class ZnodeHistory(NamedTuple):
    """The known events of a znode. `chain` has the backup and the spans of the stream from which they were read.

    For the time before that backup, and for the `gaps`, the only evidence is the stat of the znodes in a backup: when they were
    created, and when they were last changed.
    """

    path: str
    events: tuple[ZnodeEvent, ...]
    chain: RestoreChain
    since: RestorePoint = LATEST
    gaps: tuple[StreamGap, ...] = ()
    deleted_in_gaps: tuple[str, ...] = ()  # the paths of znodes that existed before a gap, and are not in the backup after it
    unread_backup_count: int = 0  # the backups that are older than the chain's backup
    last_seen_zxid: int = 0  # the last transaction after which the first of `deleted_in_gaps` is known to have existed
    unrelated_backup_names: tuple[str, ...] = ()  # the backups that are not part of this history
    unreachable_versions: frozenset[ZnodeVersion] = frozenset()  # those of `former_versions` that `--before` does not give
    ephemeral_versions: frozenset[ZnodeVersion] = frozenset()  # those of `former_versions` that belonged to a session
    rows: tuple[Row, ...] = ()  # oldest first
    unlisted_change_zxid: int = 0  # if the events leave the descendants out: the last transaction that may have changed one

    @property
    def is_complete(self) -> bool:
        """Whether every transaction from the backup to the end of the bucket was read."""
        return not self.gaps and not self.chain.gap_reason

    @property
    def former_versions(self) -> list[ZnodeVersion]:
        """The versions that an operator may want back: those of the `rows`, and that before a deletion in a gap."""
        last_seen = [ZnodeVersion(path, self.last_seen_zxid + 1) for path in self.deleted_in_gaps[:1]]
        return [row.version for row in self.rows] + last_seen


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
    lives = SessionLives()
    tree = _read_backup_or_advise(repository, cluster_id, chain.manifest, path, depth, lives.watch_backup)
    lives.note_end_of_backup(tree.snapshot_sessions)
    descendants = _DescendantWatch(path, since)
    needed = _NeededEvents(since, covered.gaps)
    needed.add(_infer_events(tree))
    for block in chain.stream.read_blocks(chain.spans):
        lives.note_beginnings(block)
        lives.note_ends(block, needed.add(_replay_events(tree, block, lives.commands)))
        if not include_descendants:
            descendants.note(block)
    events, ephemeral_creations, hidden_until = needed.list_events(), needed.ephemeral_creations, needed.hidden_until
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
        inferred_events = {event for name, znode in znodes.items() for event in infer_events_from_stat(name, znode)} - set(events)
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
    restorable = list(_select_restorable_events(events, since, ephemeral_creations))
    if descendants.has_changes and (deletions := [event for event in restorable if event.action == "deleted"]):
        rows = _list_rows(history, _add_descendants(chain, restorable, deletions, lives), lives, hidden_until, path)
    else:
        rows = _list_rows(history, restorable, lives, hidden_until)
    rows += _list_rows_without_session(history, rows)
    history = history._replace(rows=tuple(sorted(rows, key=lambda row: row.version.before_zxid)))
    return history._replace(
        unreachable_versions=frozenset(_find_unreachable_versions(repository, cluster_id, history)),
        ephemeral_versions=frozenset(
            version
            for version in _list_versions_without_session(history)
            if _find_creation(events, version) in ephemeral_creations
        ),
    )


class _DescendantWatch:
    """Finds the last transaction that may concern a znode below a path, without decoding any transaction."""

    def __init__(self, path: str, since: RestorePoint) -> None:
        self._prefix = f"{path.rstrip('/')}/".encode()
        self._since = since
        self.has_changes = False  # also before `since`
        self.last_zxid = 0

    def note(self, block: LogBlock) -> None:
        if zxid := block.find_last_zxid_containing(self._prefix):
            self.has_changes = True
            if self._since.is_reached_at(zxid, block.timestamp_at(zxid - block.after_zxid - 1)):
                self.last_zxid = zxid


def _infer_events(tree: Subtree) -> Iterator[tuple[ZnodeEvent, bool]]:
    """Yield the events that a backup's tree shows, each with whether it creates an ephemeral znode."""
    for event in sorted(event for name, znode in tree.znodes.items() for event in infer_events_from_stat(name, znode)):
        yield event, event.action == "created" and tree.znodes[event.path].kind == "ephemeral"


def _replay_events(tree: Subtree, block: LogBlock, commands: Mapping[int, str]) -> Iterator[tuple[ZnodeEvent, bool]]:
    """Apply a block of the stream to the tree, and yield its events, each with whether it creates an ephemeral znode."""
    for record in block.find_records_containing(tree.relevant_byte_patterns):
        if changes := tree.apply_transaction(record, "the stream"):
            header = decode_header(record)
            yield from make_events(header, changes, commands.get(header.session))


class _NeededEvents:
    """Keeps the events that the history needs.

    The time before `since` and before the first gap only has to tell which znodes exist, and which of them are ephemeral. So one
    event stands for each znode of that time, and nothing is kept of a znode that has come and gone.
    """

    def __init__(self, since: RestorePoint, gaps: Sequence[StreamGap]) -> None:
        self._since = since
        self._first_gap_start = min((gap.after_zxid for gap in gaps), default=inf)
        self._existing: dict[str, ZnodeEvent] = {}
        self._later: list[ZnodeEvent] = []
        self.ephemeral_creations: set[tuple[str, int]] = set()  # the path and the zxid of each
        self.hidden_until = -inf  # the time of the last change that `since` hides

    def add(self, replayed: Iterable[tuple[ZnodeEvent, bool]]) -> list[ZnodeEvent]:
        """Note further events, and return those that may be listed."""
        earlier_count = len(self._later)
        for event, creates_ephemeral in replayed:
            if creates_ephemeral:
                self.ephemeral_creations.add((event.path, event.zxid))
            is_listed = self._since.is_reached_at(event.zxid, event.timestamp)
            if not is_listed and event.action != "created":
                self.hidden_until = max(self.hidden_until, event.timestamp)
            # All later events are needed too, even if a leader's clock dates them before `since`.
            if is_listed or event.zxid > self._first_gap_start or self._later:
                self._later.append(event)
            elif event.action == "deleted":
                if forgotten := self._existing.pop(event.path, None):
                    self.ephemeral_creations.discard((forgotten.path, forgotten.zxid))
            elif event.action == "created" or event.path not in self._existing:
                self._existing[event.path] = event
        return self._later[earlier_count:]

    def list_events(self) -> list[ZnodeEvent]:
        return [*self._existing.values(), *self._later]


def _list_ephemeral_creations(znodes: Mapping[str, Znode]) -> set[tuple[str, int]]:
    return {(path, znode.stat.czxid) for path, znode in znodes.items() if znode.kind == "ephemeral"}


def _find_creation(events: Iterable[ZnodeEvent], version: ZnodeVersion) -> tuple[str, int]:
    """Return the path and the zxid of the znode's creation, or 0 if that is unknown. A path can be created many times."""
    czxids = (event.zxid for event in events if event.path == version.path and event.action == "created")
    return version.path, max((czxid for czxid in czxids if czxid < version.before_zxid), default=0)


def _list_versions_without_session(history: ZnodeHistory) -> list[ZnodeVersion]:
    streamed = {row.version for row in history.rows if row.selection}
    return [version for version in history.former_versions if version not in streamed]


def _find_unreachable_versions(repository: BackupRepository, cluster_id: str, history: ZnodeHistory) -> Iterator[ZnodeVersion]:
    """Each search lists the bucket. So one search also answers for the older rows that the same stream leads to."""
    find_chain = partial(_find_exact_chain, repository, cluster_id, history)
    first, end = history.chain.manifest, history.chain
    is_unbroken = first.generation == end.generation and end.stream.find_gapless_spans_between(first.last, end.last_zxid)
    reachable_after = inf  # each later row is reachable
    for version in (row.version for row in reversed(history.rows) if row.selection):
        if version.before_zxid > reachable_after:
            continue
        if (chain := find_chain(version.before_zxid)) is None:
            yield version
        elif not _may_use_old_logs(chain):
            reachable_after = 0 if is_unbroken else chain.manifest.last
    yield from (version for version in _list_versions_without_session(history) if not find_chain(version.before_zxid))


def _may_use_old_logs(chain: RestoreChain) -> bool:
    """A later generation's stream may have logs of the backup's generation, which the search for an older row does not use."""
    later_segments = (segment for segment in chain.stream.segments if segment.generation > chain.manifest.generation)
    return any(segment.after_zxid < chain.last_zxid for segment in later_segments)


def _find_exact_chain(
    repository: BackupRepository, cluster_id: str, history: ZnodeHistory, before_zxid: int
) -> RestoreChain | None:
    """Return the chain by which `show` and `restore --path` get this history's data as it was right before that transaction.

    If a gap is in the way, these commands take older data instead. A zxid may also occur in data that an import has replaced.
    """
    try:
        chain = search.find_restore_chain(repository, RestorePoint(hex(before_zxid), zxid=before_zxid), cluster_id)
    except (search.NoBackupBeforeRestorePoint, UnreadableObject):
        return None
    # Only the stream shows which transaction the first one of an epoch follows.
    is_streamed = any(span.after_zxid < before_zxid <= span.last_zxid for span in history.chain.spans)
    is_exact = chain.last_zxid == before_zxid - 1 or (is_streamed and not chain.gap_reason)
    return chain if is_exact and chain.entry.name not in history.unrelated_backup_names else None


def _read_backup_or_advise(
    repository: BackupRepository,
    cluster_id: str,
    backup: Manifest,
    path: str,
    depth: SubtreeDepth,
    watch: Callable[[Iterator[LogBlock]], Iterator[LogBlock]] = iter,
) -> Subtree:
    """Return a backup's subtree. If S3 does not deliver the backup, the error names a `--since` that does not need it."""
    try:
        return past_znodes.read_subtree_from_backup(repository, backup, path, depth, watch=watch)
    except UnknownFact as error:
        since = stream_coverage.find_since_after_unreadable(repository, cluster_id, backup.name)
        if since is None:
            raise
        raise error.with_way_around(f"to see only the later changes, repeat your command with --since {since.text}") from error


def _list_rows(
    history: ZnodeHistory, events: Iterable[ZnodeEvent], lives: SessionLives, hidden_until: float, listed_path: str = ""
) -> list[Row]:
    """Return the rows of the known sessions. With `listed_path`, a row for other znodes begins only with a deletion."""
    gap_ends = [gap.last_zxid for gap in history.gaps]
    runs = cut_into_runs(
        events, partial(bisect_left, gap_ends), lambda event: listed_path in ("", event.path) or event.action == "deleted"
    )
    rows = list_rows(runs, lives)
    # The search for the descendants' deletions goes back beyond `--since`.
    unknown_until = [gap.ended_at for gap in history.gaps if gap.ended_at] + ([] if listed_path else [hidden_until])
    return [
        row._replace(may_begin_earlier=True)
        if any(0 <= row.first_event.timestamp - time <= MAX_PAUSE_SECONDS for time in unknown_until)
        else row
        for row in rows
    ]


def _list_rows_without_session(history: ZnodeHistory, rows: Sequence[Row]) -> list[Row]:
    """Return the rows of the last overwrite in a gap, and of the last event, unless a session's row takes that back."""
    changes = [event for event in history.events if event.action != "created"]
    in_gaps = (
        event
        for event in reversed(changes)
        if event.session is None and any(gap.after_zxid < event.zxid <= gap.last_zxid for gap in history.gaps)
    )
    wanted = {next(in_gaps, None)}
    if changes and (last := changes[-1]) is history.events[-1]:
        has_expired = last.cause == "expired" and last.path == history.path
        if not rows or last.session is None or (has_expired and not any("deleted" in row.counts for row in rows)):
            wanted.add(last)
    return [
        Row(ZnodeVersion(event.path, event.zxid), event, event)
        for event in wanted
        if event and _has_existed_before(history.events, event)
    ]


def _has_existed_before(events: Iterable[ZnodeEvent], change: ZnodeEvent) -> bool:
    """One transaction can create a znode, and then change or delete it."""
    return next(event.action for event in events if (event.path, event.zxid) == (change.path, change.zxid)) != "created"


def _select_restorable_events(
    events: Iterable[ZnodeEvent], since: RestorePoint, ephemeral_creations: set[tuple[str, int]]
) -> Iterator[ZnodeEvent]:
    """Yield the events from the first listed one on, except those of znodes that are ephemeral, or ZooKeeper's or zkboot's."""
    has_begun = False
    ephemeral_paths: set[str] = set()
    for event in events:
        if event.action == "created" and (event.path, event.zxid) in ephemeral_creations:
            ephemeral_paths.add(event.path)
        elif event.action == "created":
            ephemeral_paths.discard(event.path)
        is_restorable = event.path not in ephemeral_paths and not is_in_any_subtree(event.path, PROTECTED_PATHS)
        has_begun = has_begun or since.is_reached_at(event.zxid, event.timestamp)
        if is_restorable and has_begun:
            yield event


def _find_znodes_expected_in_backup(events: Iterable[ZnodeEvent], backup: Manifest) -> dict[str, int]:
    """Return the paths that a backup should have if these events were all that happened before it, each with its last zxid."""
    last_events = {event.path: event for event in events if event.zxid <= backup.last}
    return {path: event.zxid for path, event in last_events.items() if event.action != "deleted"}


def _add_descendants(
    chain: RestoreChain, events: Sequence[ZnodeEvent], deletions: Sequence[ZnodeEvent], lives: SessionLives
) -> Iterator[ZnodeEvent]:
    """Return a znode's events together with those of its descendants before each deletion. This reads the stream again.

    ZooKeeper has no recursive delete: clients delete the descendants one after the other, and then the znode itself.
    """
    return heapq.merge(_read_descendants_events(chain, deletions, lives), events, key=lambda event: event.zxid)


def _read_descendants_events(chain: RestoreChain, deletions: Sequence[ZnodeEvent], lives: SessionLives) -> Iterator[ZnodeEvent]:
    prefix = f"{deletions[0].path}/"
    zxids = [deletion.zxid for deletion in deletions]
    ephemeral_paths = set()

    def leads_to_deletion(zxid: int, timestamp: float) -> bool:
        return zxid <= zxids[-1] and deletions[bisect_left(zxids, zxid)].timestamp - timestamp <= SEARCH_SECONDS

    def decode_events(block: LogBlock) -> Iterator[ZnodeEvent]:
        for record in block.find_records_containing([prefix.encode()]):
            header = decode_header(record)
            if not leads_to_deletion(header.zxid, header.time_ms / 1000):
                continue
            changes = [change for change in decode_effect(record, "the stream").changes if change.path.startswith(prefix)]
            for event, creates_ephemeral in make_events(header, changes, lives.commands.get(header.session)):
                if creates_ephemeral:
                    ephemeral_paths.add(event.path)
                elif event.path not in ephemeral_paths:
                    yield event
                elif event.action == "deleted":
                    ephemeral_paths.remove(event.path)

    for block in chain.stream.read_blocks(chain.spans):
        lives.note_beginnings(block)
        events = list(decode_events(block)) if leads_to_deletion(block.after_zxid + 1, lives.read_until) else []
        lives.note_ends(block, events)
        yield from events
        if block.last_zxid >= zxids[-1] and lives.read_until > deletions[-1].timestamp + shell_loops.MAX_EXPIRY_SECONDS:
            return
