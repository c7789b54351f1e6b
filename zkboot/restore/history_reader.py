"""Reads a znode's history: when it was created, changed and deleted, by which session, and in which transaction."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.restore import past_znodes, stream_coverage
from zkboot.restore.stream_coverage import StreamGap
from zkboot.stream.point_in_time import LATEST, RestoreChain, RestorePoint
from zkboot.zookeeper.file_formats.transactions import SET_DATA_TYPES, ZnodeChange, decode_effect, decode_header
from zkboot.zookeeper.file_formats.znode_tree import SubtreeDepth, Znode

MAX_DELETE_PAUSE_SECONDS = 30.0  # between two steps of a recursive delete
MAX_RECURSIVE_DELETE_SECONDS = 3600.0  # for all steps together


class ZnodeEvent(NamedTuple):
    """One change of a znode."""

    zxid: int
    timestamp: float  # seconds since 1970, by the leader's clock
    action: str  # created, changed, ACLs changed, deleted
    path: str
    session: int | None  # None if the event is known only from the znode's stat
    size: int | None  # bytes of its data after the change; None if that is unknown


class ZnodeHistory(NamedTuple):
    """The known events of a znode. `chain` has the backup and the spans of the stream from which they were read.

    For the time before that backup, and for the `gaps`, the only evidence is the stat of the znodes in a backup: when they were
    created, and when they were last changed.
    """

    path: str
    events: tuple[ZnodeEvent, ...]
    chain: RestoreChain
    since: RestorePoint = LATEST
    # If the last event ended a recursive delete: the delete's first zxid, and the number of deleted descendants.
    recursive_delete: tuple[int, int] | None = None
    gaps: tuple[StreamGap, ...] = ()
    deleted_in_gaps: tuple[str, ...] = ()  # the paths of znodes that existed before a gap, and are not in the backup after it
    unread_backup_count: int = 0  # the backups that are older than the chain's backup

    @property
    def is_complete(self) -> bool:
        """Whether every transaction from the backup to the end of the bucket was read."""
        return not self.gaps and not self.chain.gap_reason


def read_znode_history(
    repository: BackupRepository, cluster_id: str, path: str, include_descendants: bool, since: RestorePoint = LATEST
) -> ZnodeHistory:
    """Return the history of the znode `path`, and optionally of its descendants. Raises ZkbootError, DamagedData, UnknownFact."""
    covered = stream_coverage.find_stream_coverage(repository, cluster_id, since)
    depth = SubtreeDepth.ALL if include_descendants else SubtreeDepth.ZNODE_ONLY
    chain = covered.chain
    tree = past_znodes.read_subtree_from_backup(repository, chain.manifest, path, depth)
    events = sorted(event for name, znode in tree.znodes.items() for event in _infer_events_from_stat(name, znode))
    for record in (
        record
        for block in chain.stream.read_blocks(chain.spans)
        for record in block.find_records_containing(tree.relevant_byte_patterns)
    ):
        header = decode_header(record)
        for change in tree.apply_transaction(record, "the stream"):
            size = len(change.data) if change.is_create or change.kind in SET_DATA_TYPES else None
            # Earlier events tell what existed before a gap.
            if covered.gaps or since.is_reached_at(header.zxid, header.time_ms / 1000):
                events.append(
                    ZnodeEvent(header.zxid, header.time_ms / 1000, _name_action(change), change.path, header.session, size)
                )
    deleted: set[str] = set()
    for backup in covered.backups_after_gaps:
        znodes = past_znodes.read_subtree_from_backup(repository, backup, path, depth).znodes
        deleted |= _find_paths_expected_in_backup(events, backup) - znodes.keys()
        inferred_events = {event for name, znode in znodes.items() for event in _infer_events_from_stat(name, znode)} - set(
            events
        )
        events += sorted(
            event for event in inferred_events if any(gap.after_zxid < event.zxid <= gap.last_zxid for gap in covered.gaps)
        )
        events.sort(key=lambda event: event.zxid)  # stable, so the changes of one transaction keep their order
    events = [event for event in events if since.is_reached_at(event.zxid, event.timestamp)]
    recursive_delete = None
    if events and events[-1].action == "deleted":
        deletion = events[-1]
        has_all_descendant_events = include_descendants and since == LATEST
        recursive_delete = _detect_recursive_delete(
            deletion, events if has_all_descendant_events else _read_descendant_events_before(chain, deletion)
        )
    return ZnodeHistory(
        path, tuple(events), chain, since, recursive_delete, covered.gaps, tuple(sorted(deleted)), covered.unread_backup_count
    )


def _find_paths_expected_in_backup(events: Iterable[ZnodeEvent], backup: Manifest) -> set[str]:
    """Return the paths that a backup should have, if these events were all that happened before it."""
    last_actions = {event.path: event.action for event in events if event.zxid <= backup.last}
    return {path for path, action in last_actions.items() if action != "deleted"}


def _read_descendant_events_before(chain: RestoreChain, deletion: ZnodeEvent) -> Iterator[ZnodeEvent]:
    """Yield the changes in the transactions that lead up to a deletion, and that name a descendant of the deleted znode."""
    for block in chain.stream.read_blocks(chain.spans):
        if (
            block.transaction_count
            and block.timestamp_at(block.transaction_count - 1) >= deletion.timestamp - MAX_RECURSIVE_DELETE_SECONDS
        ):
            for record in block.slice_by_zxid(0, deletion.zxid).find_records_containing([f"{deletion.path}/".encode()]):
                header = decode_header(record)
                for change in decode_effect(record, "the stream").changes:
                    yield ZnodeEvent(header.zxid, header.time_ms / 1000, _name_action(change), change.path, header.session, None)
        if block.last_zxid >= deletion.zxid:
            return


def _detect_recursive_delete(deletion: ZnodeEvent, events: Iterable[ZnodeEvent]) -> tuple[int, int] | None:
    """Return the first zxid and the number of descendants of the recursive delete that ended with `deletion`; None if none did.

    ZooKeeper has no recursive delete: a client deletes the descendants one after the other, and then the znode itself.
    """
    first_zxid = deletion.zxid
    count = 0
    previous_at = 0.0
    for event in events:
        if event.session != deletion.session or not event.path.startswith(f"{deletion.path}/"):
            continue
        if event.action != "deleted" or event.timestamp - previous_at > MAX_DELETE_PAUSE_SECONDS:
            count = 0
        if event.action == "deleted":
            if not count:
                first_zxid = event.zxid
            count += 1
            previous_at = event.timestamp
    return (first_zxid, count) if count and deletion.timestamp - previous_at <= MAX_DELETE_PAUSE_SECONDS else None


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
