"""Reads a znode's history: when it was created, changed and deleted, by which session, and in which transaction."""

import heapq
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache, partial
from math import inf
from typing import NamedTuple

from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact, UnreadableObject
from zkboot.history import past_znodes, shell_loops, stream_coverage
from zkboot.history.rows import Row, ZnodeVersion, list_rows
from zkboot.history.session_lives import SessionLives
from zkboot.history.session_runs import MAX_PAUSE_SECONDS, Run, cut_into_runs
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
EphemeralCreations = dict[tuple[str, int], int]  # the owner of each ephemeral znode, by its path and the zxid of its creation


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
        return [part.version for row in self.rows for part in row.parts] + last_seen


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
    find_stretch = partial(bisect_left, [gap.last_zxid for gap in history.gaps])
    runs = list(cut_into_runs(restorable, find_stretch))
    deletions = [event for event in restorable if event.action == "deleted"]
    if descendants.has_changes and (deletions or any(run.first.zxid < run.last.zxid for run in runs)):
        below = _DescendantSearch(path, deletions, runs).read_events(chain, lives)
        runs = [
            run
            for run in cut_into_runs(heapq.merge(below, restorable, key=lambda event: event.zxid), find_stretch)
            if path in run.effects or "deleted" in run.actions
        ]
        if deletions:  # the search for the descendants' deletions goes back beyond `--since`
            hidden_until = -inf
    rows = _list_rows(history, runs, lives, hidden_until)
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


def _infer_events(tree: Subtree) -> Iterator[tuple[ZnodeEvent, int]]:
    """Yield the events that a backup's tree shows, each with the owner of an ephemeral znode that it creates."""
    for event in sorted(event for name, znode in tree.znodes.items() for event in infer_events_from_stat(name, znode)):
        znode = tree.znodes[event.path]
        yield event, znode.stat.ephemeral_owner if event.action == "created" and znode.kind == "ephemeral" else 0


def _replay_events(tree: Subtree, block: LogBlock, commands: Mapping[int, str]) -> Iterator[tuple[ZnodeEvent, int]]:
    """Apply a block to the tree, and yield its events, each with the owner of an ephemeral znode that it creates."""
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
        self.ephemeral_creations: EphemeralCreations = {}
        self.hidden_until = -inf  # the time of the last change that `since` hides

    def add(self, replayed: Iterable[tuple[ZnodeEvent, int]]) -> list[ZnodeEvent]:
        """Note further events, and return those that may be listed."""
        earlier_count = len(self._later)
        for event, owner in replayed:
            if owner:
                self.ephemeral_creations[event.path, event.zxid] = owner
            is_listed = self._since.is_reached_at(event.zxid, event.timestamp)
            if not is_listed and (event.action != "created" or (event.is_request and not owner)):
                self.hidden_until = max(self.hidden_until, event.timestamp)
            # All later events are needed too, even if a leader's clock dates them before `since`.
            if is_listed or event.zxid > self._first_gap_start or self._later:
                self._later.append(event)
            elif event.action == "deleted":
                if forgotten := self._existing.pop(event.path, None):
                    self.ephemeral_creations.pop((forgotten.path, forgotten.zxid), None)
            elif event.action == "created" or event.path not in self._existing:
                self._existing[event.path] = event
        return self._later[earlier_count:]

    def list_events(self) -> list[ZnodeEvent]:
        return [*self._existing.values(), *self._later]


def _list_ephemeral_creations(znodes: Mapping[str, Znode]) -> EphemeralCreations:
    return {(path, znode.stat.czxid): znode.stat.ephemeral_owner for path, znode in znodes.items() if znode.kind == "ephemeral"}


def _find_creation(events: Iterable[ZnodeEvent], version: ZnodeVersion) -> tuple[str, int]:
    """Return the path and the zxid of the znode's creation, or 0 if that is unknown. A path can be created many times."""
    czxids = (event.zxid for event in events if event.path == version.path and event.action == "created")
    return version.path, max((czxid for czxid in czxids if czxid < version.before_zxid), default=0)


def _list_versions_without_session(history: ZnodeHistory) -> list[ZnodeVersion]:
    streamed = {part.version for row in history.rows if row.selection for part in row.parts}
    return [version for version in history.former_versions if version not in streamed]


class _Reach(NamedTuple):
    """Where `show` and `restore --path` get a version from. Between two versions with the same reach, all have that reach."""

    is_exact: bool  # whether they get this history's data; if a gap is in the way, they take older data instead
    source: object


def _find_unreachable_versions(repository: BackupRepository, cluster_id: str, history: ZnodeHistory) -> Iterator[ZnodeVersion]:
    """Each search lists the bucket, and a busy writer has thousands of rows. So the versions are bisected."""
    find_reach = cache(partial(_find_reach, repository, cluster_id, history))

    def select_unreachable(versions: Sequence[ZnodeVersion]) -> Sequence[ZnodeVersion]:
        if not versions:
            return ()
        if (reach := find_reach(versions[0].before_zxid)) == find_reach(versions[-1].before_zxid):
            return () if reach.is_exact else versions
        middle = len(versions) // 2
        return [*select_unreachable(versions[:middle]), *select_unreachable(versions[middle:])]

    streamed = [part.version for row in history.rows if row.selection for part in row.parts]
    yield from select_unreachable(sorted(streamed, key=lambda version: version.before_zxid))
    yield from (version for version in _list_versions_without_session(history) if not find_reach(version.before_zxid).is_exact)


def _find_reach(repository: BackupRepository, cluster_id: str, history: ZnodeHistory, before_zxid: int) -> _Reach:
    try:
        chain = search.find_restore_chain(repository, RestorePoint(hex(before_zxid), zxid=before_zxid), cluster_id)
    except (search.NoBackupBeforeRestorePoint, UnreadableObject) as error:
        return _Reach(False, type(error))
    # Only the stream shows which transaction the first one of an epoch follows.
    is_streamed = any(span.after_zxid < before_zxid <= span.last_zxid for span in history.chain.spans)
    is_exact = chain.last_zxid == before_zxid - 1 or (is_streamed and not chain.gap_reason)
    # A zxid may also occur in data that an import has replaced.
    if not is_exact or chain.entry.name in history.unrelated_backup_names:
        return _Reach(False, (chain.entry.name, chain.last_zxid))
    first, end = history.chain.manifest, history.chain
    is_unbroken = first.generation == end.generation and end.stream.find_gapless_spans_between(first.last, end.last_zxid)
    return _Reach(True, None if is_unbroken else (chain.entry.name, chain.generation))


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


def _list_rows(history: ZnodeHistory, runs: Iterable[Run], lives: SessionLives, hidden_until: float) -> list[Row]:
    """Return the rows of the known sessions."""
    expiry_zxids = {event.path: event.zxid for event in history.events if event.cause == "expired"}
    unknown_until = [hidden_until, *(gap.ended_at for gap in history.gaps if gap.ended_at)]
    return [
        row._replace(may_begin_earlier=any(0 <= row.first_event.timestamp - time <= MAX_PAUSE_SECONDS for time in unknown_until))
        for row in list_rows(runs, lives, expiry_zxids)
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
        has_deletions = any("deleted" in part.counts for row in rows for part in row.parts)
        if all(row.is_creation for row in rows) or last.session is None or (has_expired and not has_deletions):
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
    events: Iterable[ZnodeEvent], since: RestorePoint, ephemeral_creations: EphemeralCreations
) -> Iterator[ZnodeEvent]:
    """Yield the events from the first listed one on that a command can take back. ZooKeeper's and zkboot's znodes have none."""
    has_begun = False
    ephemerals = _Ephemerals()
    for event in events:
        is_restorable = ephemerals.follow(event, ephemeral_creations.get((event.path, event.zxid), 0))
        has_begun = has_begun or since.is_reached_at(event.zxid, event.timestamp)
        if is_restorable and has_begun and not is_in_any_subtree(event.path, PROTECTED_PATHS):
            yield event


class _Ephemerals:
    """An ephemeral znode belongs to its session. A command can only take back what others have written into it."""

    def __init__(self) -> None:
        self._owners: dict[str, int] = {}

    def follow(self, event: ZnodeEvent, created_owner: int) -> bool:
        """Note an event, and return whether a command can take it back."""
        if event.action == "deleted":
            return not self._owners.pop(event.path, 0)
        if event.action == "created":
            self._owners.pop(event.path, 0)  # a gap may hide its deletion
            if created_owner:
                self._owners[event.path] = created_owner
            return not created_owner
        return self._owners.get(event.path, 0) != event.session


def _find_znodes_expected_in_backup(events: Iterable[ZnodeEvent], backup: Manifest) -> dict[str, int]:
    """Return the paths that a backup should have if these events were all that happened before it, each with its last zxid."""
    last_events = {event.path: event for event in events if event.zxid <= backup.last}
    return {path: event.zxid for path, event in last_events.items() if event.action != "deleted"}


class _DescendantSearch:
    """Reads the stream again, for those changes below a znode that the rows of the znode itself need.

    ZooKeeper has no recursive delete: clients delete the descendants one after the other, and then the znode itself. And a row's
    command also takes back what its session has written below the znode between the row's first change and its last.
    """

    def __init__(self, path: str, deletions: Sequence[ZnodeEvent], runs: Sequence[Run]) -> None:
        self._prefix = f"{path.rstrip('/')}/"
        self._path = path
        self._deletions = deletions
        self._runs = sorted(runs, key=_get_end_of_run)
        self._first_zxid = min((run.first.zxid for run in runs), default=inf)
        self._last = max([*deletions, *(run.last for run in runs)], key=lambda event: event.zxid)
        self._ephemerals = _Ephemerals()

    def read_events(self, chain: RestoreChain, lives: SessionLives) -> Iterator[ZnodeEvent]:
        for block in chain.stream.read_blocks(chain.spans):
            lives.note_beginnings(block)
            is_needed = block.last_zxid >= self._first_zxid or self._leads_to_deletion(block.after_zxid + 1, lives.read_until)
            events = list(self._decode_events(block, lives.commands)) if is_needed else []
            lives.note_ends(block, events)
            yield from events
            if block.last_zxid >= self._last.zxid and lives.read_until > self._last.timestamp + shell_loops.MAX_EXPIRY_SECONDS:
                return

    def _decode_events(self, block: LogBlock, commands: Mapping[int, str]) -> Iterator[ZnodeEvent]:
        for record in block.find_records_containing([self._prefix.encode()]):
            header = decode_header(record)
            if not (self._leads_to_deletion(header.zxid, header.time_ms / 1000) or self._is_in_run(header.session, header.zxid)):
                continue
            changes = [change for change in decode_effect(record, "the stream").changes if change.path.startswith(self._prefix)]
            for event, owner in make_events(header, changes, commands.get(header.session)):
                is_below = event.path != self._path and not is_in_any_subtree(event.path, PROTECTED_PATHS)
                if is_below and self._ephemerals.follow(event, owner):
                    yield event

    def _leads_to_deletion(self, zxid: int, timestamp: float) -> bool:
        index = bisect_left(self._deletions, zxid, key=lambda deletion: deletion.zxid)
        return index < len(self._deletions) and self._deletions[index].timestamp - timestamp <= SEARCH_SECONDS

    def _is_in_run(self, session: int, zxid: int) -> bool:
        index = bisect_left(self._runs, (session, zxid), key=_get_end_of_run)
        return any(run.session == session and run.first.zxid <= zxid for run in self._runs[index : index + 1])


def _get_end_of_run(run: Run) -> tuple[int, int]:
    return run.session, run.last.zxid
