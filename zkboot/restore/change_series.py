"""Finds the series of changes that ends with the newest change of a subtree, such as a script's deletions below a parent.

A series has one action, and touches each znode once, without a pause. It is the work of one session, or of a shell loop with a
session for each step. A restore to its beginning must not take back good work. So where the beginning is unclear, the series is
only the last transaction.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from itertools import groupby
from posixpath import commonpath
from typing import NamedTuple

from zkboot.restore.session_lives import SessionLife, SessionLivesReader
from zkboot.restore.subtree_diff import is_in_any_subtree, list_ancestors

MAX_STEP_SECONDS = 10.0  # between two steps of a script; a shell loop starts a JVM for each
RELATED_SECONDS = 600.0  # a change so shortly before a series may belong to the same mistake
MIN_LOOP_SESSIONS = 3  # two sessions may as well be a right command and a wrong one


class ZnodeEvent(NamedTuple):
    """One change of a znode."""

    zxid: int
    timestamp: float  # seconds since 1970, by the leader's clock
    action: str  # created, changed, ACLs changed, deleted
    path: str
    session: int | None  # None if the event is known only from the znode's stat
    size: int | None  # bytes of its data after the change; None if that is unknown
    cause: str | None = None  # why a znode was deleted without a request: expired, session ended, recovery

    @property
    def is_undoable_request(self) -> bool:
        """Whether a known client has replaced or deleted a version of the znode."""
        return self.action != "created" and self.session is not None and not self.cause


class ChangeSeries(NamedTuple):
    path: str  # the top of the smallest subtree that has all its znodes
    first_zxid: int
    last_event: ZnodeEvent
    znode_count: int
    session_count: int
    may_begin_earlier: bool
    later_write_count: int  # the other writes in that subtree since `first_zxid`, which a restore takes back too


def find_series(
    events: Sequence[ZnodeEvent], last: ZnodeEvent, known_since: float, read_lives: SessionLivesReader
) -> ChangeSeries:
    """Return the series that ends with `last`, which is the last undoable request among the `events`.

    `events` are those of the znodes that a restore can write, oldest first. Before the time `known_since`, some may be missing.
    """
    last_transaction = [event for event in events if event.zxid == last.zxid and event.is_undoable_request]
    changes = _find_changes([event for event in events if event.zxid <= last.zxid], last_transaction, read_lives)
    if changes and changes[0].timestamp - known_since > MAX_STEP_SECONDS and not _has_newer_znode(changes, events):
        return _summarize(changes, events, is_unclear=False)
    return _summarize(last_transaction, events, is_unclear=True)


def _find_changes(
    events: Sequence[ZnodeEvent], last_transaction: list[ZnodeEvent], read_lives: SessionLivesReader
) -> list[ZnodeEvent] | None:
    """Return the changes of the series, oldest first, or None if its beginning is unclear."""
    by_session: dict[int, list[ZnodeEvent]] = defaultdict(list)
    for event in events:
        if event.session is not None and not event.cause:
            by_session[event.session].append(event)
    own_events = by_session[last_transaction[0].session or 0]
    changes = _find_changes_of_session(own_events, last_transaction)
    return _add_steps_of_loop(changes, by_session, read_lives) if changes == own_events else changes


def _find_changes_of_session(events: Sequence[ZnodeEvent], last_transaction: list[ZnodeEvent]) -> list[ZnodeEvent] | None:
    """Go back through one session's transactions, until the session did something else, or nothing for a long time.

    The result is None if the session works slowly, as a person does, or writes a znode again, as an application does.
    """
    newest_first = last_transaction[::-1]
    last = newest_first[0]
    paths = {event.path for event in newest_first}
    for _, group in groupby((event for event in reversed(events) if event.zxid < last.zxid), lambda event: event.zxid):
        transaction = list(group)
        pause = newest_first[-1].timestamp - transaction[0].timestamp
        if pause > RELATED_SECONDS or any(event.action != last.action for event in transaction):
            break
        if abs(pause) > MAX_STEP_SECONDS or not paths.isdisjoint(_list_paths(transaction)):
            return None
        newest_first += transaction
        paths |= _list_paths(transaction)
    return newest_first[::-1]


def _add_steps_of_loop(
    last_step: list[ZnodeEvent], by_session: dict[int, list[ZnodeEvent]], read_lives: SessionLivesReader
) -> list[ZnodeEvent] | None:
    """Go back through the sessions that did nothing but the same as the last one. All other sessions are applications.

    The result is None if such a session is no step of a loop, because it may then be a first attempt as well as good work.
    """
    target = _find_target(last_step)
    similar = {session: events for session, events in by_session.items() if _is_similar(events, last_step[-1].action, target)}
    similar[last_step[0].session or 0] = last_step
    if len(similar) == 1:
        return last_step
    lives = read_lives(similar)
    changes, paths, step_count = list(last_step), _list_paths(last_step), 1
    began_at, next_life = last_step[0].timestamp, lives[last_step[0].session or 0]
    for session, step in sorted(similar.items(), key=lambda item: item[1][-1].zxid, reverse=True)[1:]:
        pause = began_at - step[-1].timestamp
        if pause > RELATED_SECONDS:
            break
        if not _was_opened_for(step, lives[session]) or lives[session].outlives(next_life):
            continue
        is_next_step = abs(pause) <= MAX_STEP_SECONDS and not _find_target(step).spans(target)
        is_repeated = not paths.isdisjoint(_list_paths(step))
        if is_repeated and not is_next_step:
            break  # an earlier job has written what the series has replaced
        if is_repeated or not is_next_step:
            return None
        changes += step
        paths |= _list_paths(step)
        began_at, next_life, step_count = min(began_at, step[0].timestamp), lives[session], step_count + 1
    if step_count == 1:
        return last_step
    is_loop = step_count >= MIN_LOOP_SESSIONS and _was_opened_for(last_step, lives[last_step[0].session or 0])
    return sorted(changes, key=lambda event: event.zxid) if is_loop else None


class _Target(NamedTuple):
    """The smallest subtree that has a session's changes."""

    top: str
    includes_top: bool

    def spans(self, other: "_Target") -> bool:
        """Whether the session goes through the descendants of a parent, and the other session's znodes are among these."""
        return not self.includes_top and is_in_any_subtree(other.top, [self.top])


def _find_target(events: Iterable[ZnodeEvent]) -> _Target:
    paths = _list_paths(events)
    top = commonpath(list(paths))
    return _Target(top, top in paths)


def _is_similar(events: Sequence[ZnodeEvent], action: str, other: _Target) -> bool:
    """Whether a session has only done this action, once for each znode, and on the same scale as the other session."""
    if any(event.action != action for event in events) or len(_list_paths(events)) < len(events):
        return False
    target = _find_target(events)
    return target.spans(other) == other.spans(target)


def _was_opened_for(step: Sequence[ZnodeEvent], life: SessionLife) -> bool:
    return step[0].timestamp - life.opened_at <= MAX_STEP_SECONDS


def _has_newer_znode(changes: Sequence[ZnodeEvent], events: Iterable[ZnodeEvent]) -> bool:
    """Whether a changed znode was created after the first change, as in a queue. No single point then has all the znodes."""
    changed_at = {event.path: event.zxid for event in changes}
    return any(event.action == "created" and changes[0].zxid <= event.zxid < changed_at.get(event.path, 0) for event in events)


def _summarize(changes: list[ZnodeEvent], events: Sequence[ZnodeEvent], is_unclear: bool) -> ChangeSeries:
    first = changes[0]
    session_count = len({event.session for event in changes})
    # The server deletes the containers that the series has emptied.
    emptied = set(list_ancestors(event.path for event in changes if event.action == "deleted"))
    changes = changes + [e for e in events if e.zxid > first.zxid and e.cause == "expired" and e.path in emptied]
    paths = _list_paths(changes)
    top = commonpath(list(paths))
    own_changes = set(changes)
    follows_changes = any(
        event.zxid < first.zxid and event.action != "created" and first.timestamp - event.timestamp <= RELATED_SECONDS
        for event in events
    )
    later_write_count = sum(
        event.zxid > first.zxid and event not in own_changes and _is_taken_back(event, top, paths) for event in events
    )
    last_event = max(reversed(changes), key=lambda event: event.zxid)
    return ChangeSeries(top, first.zxid, last_event, len(paths), session_count, is_unclear or follows_changes, later_write_count)


def _is_taken_back(event: ZnodeEvent, top: str, restored_paths: Collection[str]) -> bool:
    """Whether a restore of the subtree undoes this later write. A new znode stays, unless a restored one takes its place."""
    return event.path in restored_paths if event.action == "created" else is_in_any_subtree(event.path, [top])


def _list_paths(events: Iterable[ZnodeEvent]) -> set[str]:
    return {event.path for event in events}
