"""The output of `zkboot history`, `zkboot show` and `zkboot top`, as text and as JSON.

Clients wrote the paths and the data. So in text, characters that would control a terminal are shown as escapes.
"""

import base64
import json
from typing import NamedTuple

from zkboot.cli.hints import AS_SAID, Hints
from zkboot.restore.history_reader import ZnodeEvent, ZnodeHistory
from zkboot.restore.stream_coverage import StreamGap
from zkboot.restore.tree_usage import UsageReport
from zkboot.stream.point_in_time import RestoreChain, describe_gap
from zkboot.text import escape_unprintable, format_duration, format_size, format_table, format_time_with_ms, quote_for_shell
from zkboot.zookeeper.file_formats.znode_tree import Znode

KEPT = "\n\t"  # in a znode's data
SHOWN = 4000
CHILDREN = 100


class Seen(NamedTuple):
    """A znode at a restore point. `znode` is None if the znode did not exist then. `children` has names, not paths."""

    path: str
    moment: RestoreChain
    znode: Znode | None
    children: tuple[str, ...]


def seen(path: str, found: RestoreChain, tree: dict[str, Znode]) -> Seen:
    below = path.rstrip("/") + "/"
    children = (name.removeprefix(below) for name in tree if name.startswith(below) and name != path)
    return Seen(path, found, tree.get(path), tuple(sorted(name for name in children if "/" not in name)))


def format_history(told: ZnodeHistory, below: bool, place: Hints = AS_SAID) -> str:
    path = escape_unprintable(told.path)
    backup = told.chain.manifest.name
    if not told.events:
        if told.since.text:
            answer = f"No change of {path} is known since {told.since.text} (read from backup {backup} on)."
        elif told.is_complete:
            answer = f"{path} did not exist from backup {backup} on."
        else:
            answer = f"{path} is not in what could be read, from backup {backup} on. It may have existed in a gap."
        return "\n".join([answer, *history_limits(told)])
    lines = format_table(_cells(event, below) for event in told.events)
    last = told.events[-1]
    if any(event.session is None for event in told.events):
        where = f"From before backup {backup}{' and from the gaps' if told.gaps else ''}"
        lines.append(f"{where}, only the first and the last change of each znode are known.")
    lines += history_limits(told)
    if last.session is not None:
        audit = "With the audit log on (docs/security.md#who-changed-a-znode)"
        lines.append(f"{audit}, `session={_session(last.session)}` in `zkboot logs --all` has the user and address.")
    if last.action != "created":
        zxid = last.zxid
        change = "the last change"
        if told.recursive_delete:
            zxid, count = told.recursive_delete
            noun = "znodes" if count > 1 else "znode"
            change = f"that session deleted it and {count:,} {noun} below it"
        again = f"zkboot show {quote_for_shell(last.path)} --before 0x{zxid:x}"
        lines.append(f"As it was before {change}: {place.text(again)}")
    return "\n".join(lines)


def history_limits(told: ZnodeHistory) -> list[str]:
    """Return the sentences that say which changes were read, and which may be missing."""
    lines = [f"GAP: {_describe_gap(gap)}. Changes in it may be missing here." for gap in told.gaps]
    if deleted := told.deleted_in_gaps:
        more = f" and {len(deleted) - 1:,} more" if len(deleted) > 1 else ""
        lines.append(f"Deleted in a gap, because the next backup lacks it: {escape_unprintable(deleted[0])}{more}.")
    if told.unread_backup_count:
        lines.append(f"Older backups ({told.unread_backup_count}) were not read, because the stream does not reach back to them.")
    until = f"The bucket has all {'other ' if told.gaps else ''}changes up to {format_duration(told.chain.age_seconds)} ago."
    return [*lines, f"{until} Nothing later is known, because {told.chain.gap_reason}." if told.chain.gap_reason else until]


def _describe_gap(gap: StreamGap) -> str:
    times = [
        f"{word} {format_time_with_ms(time)}"
        for word, time in (("after", gap.began_at), ("before", gap.ended_at))
        if time is not None
    ]
    return describe_gap(gap.after_zxid, gap.last_zxid) + (f" (made {' and '.join(times)})" if times else "")


def _cells(event: ZnodeEvent, below: bool) -> tuple[str, ...]:
    by = "" if event.session is None else f"session {_session(event.session)}"
    size = "" if event.size is None else f"{event.size} bytes"
    path = (escape_unprintable(event.path),) if below else ()
    return format_time_with_ms(event.timestamp), f"0x{event.zxid:x}", event.action, *path, size, by


def _session(number: int) -> str:
    return f"0x{number & (1 << 64) - 1:x}"


def history_json(told: ZnodeHistory) -> str:
    """Format each event as one JSON object on its own line."""
    return "\n".join(
        json.dumps(
            {
                "path": event.path,
                "time": format_time_with_ms(event.timestamp),
                "zxid": f"0x{event.zxid:x}",
                "event": event.action,
                "session": None if event.session is None else _session(event.session),
                "size": event.size,
            }
        )
        for event in told.events
    )


def show(told: Seen) -> str:
    when = f" of {format_time_with_ms(told.moment.last_timestamp)}" if told.moment.last_timestamp is not None else ""
    gap = f"\nNothing later is known, because {told.moment.gap_reason}." if told.moment.gap_reason else ""
    path = escape_unprintable(told.path)
    at = f"after transaction 0x{told.moment.last_zxid:x}{when}{gap}"
    if told.znode is None:
        return f"{path} did not exist {at}"
    stat = told.znode.stat
    data = told.znode.data
    text = escape_unprintable(data.decode(errors="backslashreplace"), KEPT)
    changed = f", changed {format_time_with_ms(stat.mtime / 1000)} (0x{stat.mzxid:x})" if stat.mzxid != stat.czxid else ""
    acls = ", ".join(escape_unprintable(f"{acl.scheme}:{acl.id}:{rights(acl.perms)}") for acl in told.znode.acl)
    more = f", and {len(told.children) - CHILDREN:,} more; --json lists all" if len(told.children) > CHILDREN else ""
    return "\n".join(
        (
            f"{path} {at}",
            f"{told.znode.kind}, created {format_time_with_ms(stat.ctime / 1000)} (0x{stat.czxid:x}){changed}, version {stat.version}",
            f"ACLs: {acls}",
            f"children: {', '.join(map(escape_unprintable, told.children[:CHILDREN])) or 'none'}{more}",
            "data: null" if told.znode.data_is_null else f"data: {len(data)} bytes",
            *((text[:SHOWN],) if data else ()),
            *((f"... These are the first {SHOWN} characters; --raw writes all.",) if len(text) > SHOWN else ()),
        )
    )


def rights(perms: int) -> str:
    """Format an ACL's permission bits as the letters that ZooKeeper's own client uses."""
    return "".join(letter for bit, letter in enumerate("rwcda") if perms >> bit & 1)


def show_json(told: Seen) -> str:
    """Format the znode as JSON, with `data` in base64. If the znode did not exist, its data and its other fields are null."""
    znode = told.znode
    when = told.moment.last_timestamp
    return json.dumps(
        {
            "path": told.path,
            "zxid": f"0x{told.moment.last_zxid:x}",
            "time": None if when is None else format_time_with_ms(when),
            "gap": told.moment.gap_reason,
            "data": base64.b64encode(znode.data).decode() if znode else None,
            "children": told.children if znode else None,
            "acl": [acl._asdict() for acl in znode.acl] if znode else None,
            "kind": znode.kind if znode else None,
            "created": f"0x{znode.stat.czxid:x}" if znode else None,
            "changed": f"0x{znode.stat.mzxid:x}" if znode else None,
            "version": znode.stat.version if znode else None,
        }
    )


def top(told: UsageReport) -> str:
    end = told.chain
    gap = f" Nothing later is known, because {told.chain.gap_reason}." if told.chain.gap_reason else ""
    lines = [
        f"About {told.total.quantity:,} znodes, {format_size(told.total.size)}, {format_duration(end.age_seconds)} ago (transaction 0x{end.last_zxid:x}).{gap}"
    ]
    if told.period:
        began, ended = told.period
        lines.append(f"Growth and writes are those of the {format_duration(ended - began)} since {format_time_with_ms(began)}.")
    for heading, found in (
        (("znodes", "size", "largest subtrees", ""), told.largest),
        (("znodes", "size", "fastest-growing subtrees", ""), told.growing),
        (("writes", "size", "subtrees that are written most", ""), told.busiest_paths),
        (("writes", "size", "sessions that write most", ""), told.busiest_sessions),
    ):
        rows = [
            (f"{number:,}", format_size(size), escape_unprintable(name), told.session_addresses.get(name, ""))
            for name, number, size in found
        ]
        lines += ["", *format_table([heading, *rows])] if rows else []
    return "\n".join(lines)


def top_json(told: UsageReport) -> str:
    since, until = map(format_time_with_ms, told.period) if told.period else (None, None)
    return json.dumps(
        {
            "zxid": f"0x{told.chain.last_zxid:x}",
            "gap": told.chain.gap_reason,
            "since": since,
            "until": until,
            "znodes": told.total.quantity,
            "size": told.total.size,
            "largest": [{"path": path, "znodes": number, "size": size} for path, number, size in told.largest],
            "growing": [{"path": path, "znodes": number, "size": size} for path, number, size in told.growing],
            "written": [{"path": path, "writes": number, "size": size} for path, number, size in told.busiest_paths],
            "sessions": [
                {"session": name, "writes": number, "size": size, "address": told.session_addresses.get(name)}
                for name, number, size in told.busiest_sessions
            ],
        }
    )
