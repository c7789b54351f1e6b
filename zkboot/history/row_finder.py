"""Finds all rows of a history: those of the known sessions, and those of changes whose session is unknown."""

import heapq
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from functools import partial
from math import inf

from zkboot.history.descendant_events import DescendantSearch
from zkboot.history.rows import Row, ZnodeVersion, list_rows
from zkboot.history.session_lives import SessionLives
from zkboot.history.session_runs import MAX_PAUSE_SECONDS, Run, cut_into_runs
from zkboot.history.znode_events import ZnodeEvent
from zkboot.history.znode_history import ZnodeHistory


def find_rows(
    history: ZnodeHistory, restorable: Sequence[ZnodeEvent], lives: SessionLives, has_unlisted_changes: bool, hidden_until: float
) -> tuple[Row, ...]:
    """Return the rows, oldest first. If the history leaves changes of descendants out, the stream may be read again for them.

    `hidden_until` is the time of the last change that `--since` hides.
    """
    find_stretch = partial(bisect_left, [gap.last_zxid for gap in history.gaps])
    runs = list(cut_into_runs(restorable, find_stretch))
    deletions = [event for event in restorable if event.action == "deleted"]
    if has_unlisted_changes and (deletions or any(run.first.zxid < run.last.zxid for run in runs)):
        below = DescendantSearch(history.path, deletions, runs).read_events(history.chain, lives)
        runs = [
            run
            for run in cut_into_runs(heapq.merge(below, restorable, key=lambda event: event.zxid), find_stretch)
            if history.path in run.effects or "deleted" in run.actions
        ]
        if deletions:  # the search for the descendants' deletions goes back beyond `--since`
            hidden_until = -inf
    rows = _list_rows(history, runs, lives, hidden_until)
    rows += _list_rows_without_session(history, rows)
    return tuple(sorted(rows, key=lambda row: row.version.before_zxid))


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
