"""Finds the former versions that a history names, but that no command brings back."""

from collections.abc import Iterable, Iterator, Sequence
from functools import cache, partial
from typing import NamedTuple

from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnreadableObject
from zkboot.history.restorable_events import EphemeralCreations
from zkboot.history.rows import ZnodeVersion
from zkboot.history.znode_events import ZnodeEvent
from zkboot.history.znode_history import ZnodeHistory
from zkboot.stream import search
from zkboot.stream.point_in_time import RestorePoint


def find_ephemeral_versions(
    history: ZnodeHistory, events: Sequence[ZnodeEvent], ephemeral_creations: EphemeralCreations
) -> Iterator[ZnodeVersion]:
    """Yield the versions that belonged to a session. `events` has those before `--since` too."""
    for version in _list_versions_without_session(history):
        if _find_creation(events, version) in ephemeral_creations:
            yield version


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


def find_unreachable_versions(repository: BackupRepository, cluster_id: str, history: ZnodeHistory) -> Iterator[ZnodeVersion]:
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
