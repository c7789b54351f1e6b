"""The end of `zkboot history`: who has changed what, each with the command that takes it back.

Operators run the last line. So that line is a command only if there is nothing to choose.
"""

from collections.abc import Iterator

from zkboot.cli.command_hints import HintRewriter
from zkboot.history.printed_commands import format_restore_command
from zkboot.history.reader import ZnodeHistory
from zkboot.history.rows import Row, ZnodeVersion
from zkboot.history.session_selection import format_session_id
from zkboot.history.znode_paths import PROTECTED_PATHS, is_in_any_subtree
from zkboot.text import escape_unprintable, format_duration, format_time_with_ms, quote_for_shell

MAX_NAME_CHARACTERS = 200
VERBS = {"deleted": "deleted", "changed": "overwrote", "ACLs changed": "changed the ACLs of", "created": "created"}
EPHEMERAL_CAUSES = ("session ended", "recovery")
UNCLEAR_HISTORY_PAGE = "docs/backup-and-recovery.md#if-the-history-is-not-clear"
CHOICE_PAGE = "docs/backup-and-recovery.md#choose-the-row"


def format_rows(history: ZnodeHistory, hints: HintRewriter) -> Iterator[str]:
    row_count = len(history.rows) + bool(history.deleted_in_gaps)
    if not row_count:
        return
    yield "Who has changed what:"
    # Busy writers come first, so that they push no other row out of sight.
    for row in sorted(history.rows, key=lambda row: not row.left_out_count):
        yield _describe_row(row)
        yield from (f"  {line}" for line in _suggest_commands(history, row, hints, is_only_row=row_count == 1))
    if history.deleted_in_gaps:
        yield f"In a gap, an unknown session deleted {shorten_name(history.deleted_in_gaps[0])}"
        yield from (f"  {line}" for line in _suggest_last_seen(history, hints))
    has_restore = any(row.first_event.command == "restore" for row in history.rows)
    if row_count > 1 or has_restore:
        restored = ", and a restore may have undone the mistake already" * has_restore
        yield f"Choose the row of the mistake, and run only its command. Other rows may be good work{restored} ({CHOICE_PAGE})."


def _describe_row(row: Row) -> str:
    first, path = row.first_event, shorten_name(row.version.path)
    when = format_time_with_ms(first.timestamp)
    if row.selection is None:
        writer = "the server" if first.cause else f"session {format_session_id(first.session)}" if first.session else ""
        return f"{when}  {writer or 'an unknown session'} {VERBS[first.action]} {path}"
    if row.znode_count == 1:
        return f"{when}  {_describe_writer(row)} {VERBS[next(iter(row.counts))]} {path}"
    done = (f"{verb} {count:,} znode{'s' * (count != 1)}" for action, verb in VERBS.items() if (count := row.counts.get(action)))
    duration = format_duration(abs(row.last_event.timestamp - first.timestamp))
    return f"{when}  {_describe_writer(row)} {' and '.join(done)} in {path}, within {duration}"


def _describe_writer(row: Row) -> str:
    first, life = row.first_event, row.life
    if life.opened_at is not None:
        age = f"open for {format_duration(max(first.timestamp - life.opened_at, 0))}"
    elif life.open_before is not None:
        age = f"open for over {format_duration(max(first.timestamp - life.open_before, 0))}"
    else:
        age = "open for an unknown time"
    session = f"session {format_session_id(first.session or 0)} ({age})"
    if row.session_count > 1:
        return f"{session} and {row.session_count - 1:,} more, probably a shell loop,"
    return f"{session}, by zkboot {first.command}," if first.command else session


def _suggest_commands(history: ZnodeHistory, row: Row, hints: HintRewriter, is_only_row: bool) -> Iterator[str]:
    if row.left_out_count:
        yield f"This is a busy writer. Some of its rows are left out ({row.left_out_count:,}). For these, see {CHOICE_PAGE}"
    if row.may_begin_earlier:
        yield "It may have begun earlier, before --since or in a gap. This row has only the changes that are listed."
    if row.selection is None or row.version in history.unreachable_versions:
        yield from _suggest_version(history, row.version, "before that", hints, row.last_event.cause)
        return
    if (is_only_row and row.znode_count == 1) or _reads_elsewhere(hints):
        yield _format_show_line(row.version, "before that", hints)
    if _reads_elsewhere(hints):
        return
    command = format_restore_command(*row.version, row.selection)
    if row.first_event.command == "restore":
        yield f"Only if that restore was wrong: {hints.rewrite_text(command + ' --delete-newer' * ('created' in row.counts))}"
    else:
        yield f"To take that back: {hints.rewrite_text(command)}"


def _suggest_last_seen(history: ZnodeHistory, hints: HintRewriter) -> Iterator[str]:
    """Yield the commands that show and restore a znode that was deleted in a gap."""
    path = history.deleted_in_gaps[0]
    when = "last seen before it was deleted in a gap"
    first = history.chain.manifest
    # This cluster may have used the zxids of an import too.
    if first.last == history.last_seen_zxid and first.cluster_id != history.chain.stream.metadata.cluster_id:
        yield f"As it was {when}: {hints.rewrite_text(f'zkboot show {quote_for_shell(path)} --at {first.name}')}"
    else:
        yield from _suggest_version(history, ZnodeVersion(path, history.last_seen_zxid + 1), when, hints)


def _suggest_version(
    history: ZnodeHistory, version: ZnodeVersion, when: str, hints: HintRewriter, deletion_cause: str | None = None
) -> Iterator[str]:
    """Yield the commands that show and restore a whole version, as far as they can. `when` ends the words "as it was"."""
    if version in history.unreachable_versions:
        path = shorten_name(version.path)
        yield f"No readable backup leads to {path} as it was {when}. For an older version, see {UNCLEAR_HISTORY_PAGE}"
        return
    yield _format_show_line(version, when, hints)
    is_ephemeral = version in history.ephemeral_versions or deletion_cause in EPHEMERAL_CAUSES
    if not (is_ephemeral or _reads_elsewhere(hints) or is_in_any_subtree(version.path, PROTECTED_PATHS)):
        yield f"To bring that back, with its subtree: {hints.rewrite_text(format_restore_command(*version))}"


def _format_show_line(version: ZnodeVersion, when: str, hints: HintRewriter) -> str:
    show = f"zkboot show {quote_for_shell(version.path)} --before {version.before_zxid:#x}"
    return f"As it was {when}: {hints.rewrite_text(show)}"


def _reads_elsewhere(hints: HintRewriter) -> bool:
    """`restore --path` reads only the cluster's first bucket."""
    return bool(hints.location_flags or hints.copies)


def shorten_name(name: str) -> str:
    """Return a znode's name or path for a list. --json has it in full."""
    cut = f"... ({len(name):,} characters)" if len(name) > MAX_NAME_CHARACTERS else ""
    return escape_unprintable(name[:MAX_NAME_CHARACTERS]) + cut
