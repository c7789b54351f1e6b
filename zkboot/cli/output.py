"""The output of `zkboot status` and `zkboot plan` on a node: an observation and the decision on it, as text or as JSON."""

import json
from collections.abc import Iterator, Mapping
from itertools import chain

from zkboot.cli.schema import plain
from zkboot.cli.status import Figures, Status
from zkboot.loop.cycle import CycleResult
from zkboot.loop.pause import Pause
from zkboot.model import Configuration, Decision, Disk, DiskState, Mode, Observation, Quorum, Report, Role, Server, Unknown
from zkboot.policy import data_loss, explain_skipped_rows, server_health
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import failure_tolerance
from zkboot.text import format_duration, format_table

Row = tuple[str, ...]
FIGURES = ("version", "behind", "clients", "up for")


def status(told: Status) -> str:
    """Describe the ensemble, its members, this node, the upcoming tasks, and what the next cycle would do."""
    if told.turn.observation is None:
        return plan(told.turn)
    seen = ClusterView(told.turn.observation)
    parts = (
        _cluster(seen),
        _pause(told.pause),
        _members(seen, told.servers),
        _crowded_zone(seen),
        _doubts(told),
        _refusals(seen, told.servers),
        (f"rolling restart: still to restart are {', '.join(sorted(seen.instances_due_for_restart))}",)
        if seen.instances_due_for_restart
        else (),
        told.tls.format_lines() if told.tls else (),
        _reports(seen),
        _group(seen),
        _own(seen.observation),
        (told.stream.line(),) if told.stream else (),
        (told.next.line(),) if told.next else (),
    )
    return "\n".join([*chain.from_iterable(parts), plan(told.turn)])


def status_json(told: Status) -> str:
    return json.dumps(plain(told), sort_keys=True)


def plan(turn: CycleResult) -> str:
    """Describe the cycle's decision: the row of the decision table, the action and the reason."""
    decision = turn.decision
    return f"next turn (row {decision.row}, {decision.action}): {turn.message}{_change(decision)}"


def plan_json(turn: CycleResult) -> str:
    return json.dumps(plain(turn.decision), sort_keys=True)


def why(turn: CycleResult) -> str:
    """List, for each row above the row that matched, the condition that does not hold."""
    assert turn.observation is not None
    rows = [
        (row.name, f"row {row.number:2} does not match; it requires that {text}")
        for row, text in explain_skipped_rows(turn.observation)
    ]
    return "\n".join(format_table([*rows, (turn.decision.name, f"row {turn.decision.row:2} matches")]))


def why_json(turn: CycleResult) -> str:
    assert turn.observation is not None
    rows = explain_skipped_rows(turn.observation)
    return json.dumps([{"row": row.number, "row_name": row.name, "asks": text} for row, text in rows])


def _cluster(view: ClusterView) -> Iterator[str]:
    seen = view.observation
    if isinstance(seen.record, Unknown):
        yield f"cluster {seen.cluster}: the record is unknown: {seen.record.why}"
    elif seen.record is None:
        yield f"cluster {seen.cluster}: no record yet"
    else:
        record = seen.record
        state = f"generation {record.generation}, {record.state}; record revision {record.revision}"
        yield f"cluster {seen.cluster} ({record.cluster_id}): {state}"
        if origin := data_loss.describe_data_losses(record):
            yield origin
        if record.intent is not None:
            of = f" of {record.intent.source}" if record.intent.source else ""
            yield f"command: {record.intent.command}{of}, typed on {record.intent.instance_id}"
    yield _quorum(view)


def _pause(pause: Pause | None | Unknown) -> Iterator[str]:
    if isinstance(pause, Unknown):
        yield f"it is unknown whether the cluster is paused: {pause.why}"
    elif pause is not None:
        yield f"{pause}: no node changes the ensemble by itself; `zkboot resume` ends this"


def _quorum(view: ClusterView) -> str:
    quorum = view.observation.quorum
    if isinstance(quorum, Unknown):
        return f"quorum: unknown: {quorum.why}"
    if quorum is None:
        return "quorum: none was found"
    voters = len(quorum.configuration.voters)
    serving = len(view.serving_voters)
    more = failure_tolerance(serving, voters)
    return (
        f"quorum: server {quorum.leader} leads, {serving} of {voters} voters serve; {more} more may fail; "
        f"configuration 0x{quorum.configuration.version:x}"
    )


def _members(view: ClusterView, figures: Mapping[int, Figures]) -> Iterator[str]:
    """Yield a table of the ensemble's configuration. Without a quorum, the table shows the newest configuration on any disk."""
    if isinstance(view.observation.quorum, Quorum):
        servers = view.observation.quorum.configuration.servers
    elif view.record is not None:
        newest = max(view.committed_configurations_by_instance.values(), key=_newest, default=None)
        servers = newest.servers if newest else ()
    else:
        servers = ()
    if servers:
        header = ("id", "role", "address", "instance", "zone", "server", *(FIGURES if figures else ()), "instance is")
        rows = ((*_member(view, s), *_figures(s, figures), _instance(view, s)) for s in sorted(servers))
        yield from format_table([header, *rows], "  ")


def _figures(server: Server, figures: Mapping[int, Figures]) -> Row:
    """Return the server's cells for `SERVER_STATS_COLUMNS`. There are none if no server was asked, because no quorum serves."""
    if not figures:
        return ()
    own = figures.get(server.id, Figures())
    known = (own.version, own.behind, own.connections, None if own.uptime is None else format_duration(own.uptime))
    return tuple("?" if value is None else str(value) for value in known)


def _crowded_zone(view: ClusterView) -> Iterator[str]:
    if zone := server_health.find_quorum_critical_zone(view):
        yield f"WARNING: most voters are in {zone}, so the ensemble stops if that zone fails. Auto Scaling moves one if it can"


def _doubts(told: Status) -> Iterator[str]:
    """Yield a warning for each sign that a server does not work, or that data is wrong."""
    see = "see docs/backup-and-recovery.md#a-drill-failed-or-a-tree-differs"
    for server_id, own in sorted(told.servers.items()):
        if own.stalls:
            yield f"WARNING: server {server_id} answers, but a test write through it did not return: it is stuck or overloaded"
        if own.unknown:
            yield (
                f"WARNING: it is unknown whether the tree of server {server_id} differs, and whether it refuses connections: "
                "its answer to `mntr` is late or incomplete. Try again, or raise timing.ask_timeout"
            )
        if own.mismatches:
            yield f"WARNING: the tree of server {server_id} differed from the leader's after {own.mismatches} transactions; {see}"
    if told.drill_failure:
        yield f"WARNING: {told.drill_failure}; {see}"
    if told.dns_failure:
        yield f"WARNING: the DNS records cannot be updated, so clients may find no member: {told.dns_failure}"
    if told.silence_failure:
        yield f"WARNING: this member notices a dead host only after syncLimit, because {told.silence_failure}"


def _refusals(view: ClusterView, figures: Mapping[int, Figures]) -> Iterator[str]:
    """Name the servers that refused clients at the connection limit. Otherwise only a server's own log would show that."""
    for server in view.quorum.configuration.servers if view.quorum else ():
        if count := figures.get(server.id, Figures()).refused:
            logs = f"zkboot logs --since 1d --instance {view.instance_id_of(server) or 'INSTANCE'}"
            yield (
                f"server {server.id} has refused {count} connections since it started: one client address had as many as"
                f" zookeeper.max_client_cnxns allows; `{logs}` names the address"
            )


def _newest(configuration: Configuration) -> tuple[int, int]:
    """Sort by version, then by completeness: this node's disk lists all servers, but a report lists only the voters."""
    return configuration.version, len(configuration.servers)


def _member(view: ClusterView, server: Server) -> Row:
    quorum = view.quorum
    role = "voter" if server.role is Role.PARTICIPANT else "observer"
    if quorum is None:
        says = "?"
    elif server.id == quorum.leader:
        says = "leads"
    else:
        says = "serves" if server.id in quorum.serving else "silent"
    return (
        str(server.id),
        role,
        server.address,
        view.instance_id_of(server) or "?",
        view.zone_of(server) or "?",
        says,
    )


def _instance(view: ClusterView, server: Server) -> str:
    if view.group is None:
        return "unknown"
    if view.server_is_terminated(server):
        return "terminated"
    holder = view.instance_id_of(server)
    instance = view.group.instances.get(holder) if holder else None
    if instance is None:
        return "not listed"
    return instance.state + (f", {instance.lifecycle}" if instance.lifecycle else ", outside the group")


def _reports(view: ClusterView) -> Iterator[str]:
    """Yield a table of the nodes' reports, unless a quorum is seen."""
    reports = view.observation.reports
    if isinstance(view.observation.quorum, Quorum):
        return
    if isinstance(reports, Unknown):
        yield f"reports: unknown: {reports.why}"
    elif reports:
        header = ("report of", "address", "holds", "server", "generation", "epoch", "zxid")
        yield from format_table([header, *map(_report, reports.values())], "  ")


def _report(report: Report) -> Row:
    return (
        report.instance_id,
        report.address,
        str(report.holds),
        str(report.server_id or "-"),
        str(report.identity.generation) if report.identity else "-",
        str(report.data.current_epoch) if report.data else "-",
        f"0x{report.data.zxid:x}" if report.data else "-",
    )


def _group(view: ClusterView) -> Iterator[str]:
    group = view.observation.group
    if isinstance(group, Unknown):
        yield f"group: unknown: {group.why}"
        return
    inside = {i.id for i in group.instances.values() if i.lifecycle and not i.lifecycle.startswith("Terminat")}
    desired = f"{group.desired} desired" + (f", and {len(inside & group.observers)} observers" if group.observers else "")
    # Instances register by their reports, which they write only while no quorum serves.
    are_reports_current = view.quorum is None and not isinstance(view.observation.reports, Unknown)
    waiting = f"; registered: {_registered(view)}" if are_reports_current else ""
    yield f"group: {len(inside - group.observers)} instances in service or on their way, {desired}{waiting}"


def _registered(view: ClusterView) -> str:
    return ", ".join(instance.id for instance in view.registered_instances) or "none"


def _own(seen: Observation) -> Iterator[str]:
    process = seen.server
    server = f"server {seen.disk.server_id}" if seen.disk.server_id else "no server id"
    if not process.running:
        state = "stopped"
    elif process.mode is Mode.NONE:
        state = "runs, does not serve"
    else:
        state = str(process.mode)
    yield f"this node: {seen.me.instance_id}, {seen.me.address}, {seen.me.zone}; {server}, {state}; disk: {_disk(seen.disk)}"
    if isinstance(seen.terminating, Unknown):
        yield f"it is unknown whether Auto Scaling is terminating it: {seen.terminating.why}"
    elif seen.terminating:
        yield "Auto Scaling is terminating this instance"
    if seen.health.symptom:
        yield f"its server {seen.health.symptom}"
    if seen.disk.promised:
        yield "its server stays stopped: this node has reported that it does not use its data"


def _disk(disk: Disk) -> str:
    if disk.state in (DiskState.UNKNOWN, DiskState.DAMAGED):
        return f"{disk.state} ({disk.why})"
    if disk.data is None:
        return str(disk.state)
    generation = f" of generation {disk.identity.generation}" if disk.identity else ""
    return f"data{generation} up to 0x{disk.data.zxid:x}"


def _change(decision: Decision) -> str:
    if decision.change is None:
        return ""
    joining = ", ".join(f"server {s.id} at {s.address} as {s.role}" for s in decision.change.joining)
    leaving = ", ".join(f"server {server_id}" for server_id in decision.change.leaving)
    return f"\n  reconfigure 0x{decision.change.version:x}: joining {joining or 'none'}; leaving {leaving or 'none'}"
