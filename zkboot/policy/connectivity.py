"""The conclusions from closed ports between members: how many voters may fail, and whether a new member may go into service.

A follower needs only its own connection to the leader. So an ensemble can serve for months although its members could not elect
the next leader. Each voter therefore probes the ports of all other members, and states the result in its report.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from zkboot.model import Action, Decision, ReasonCode, Server, Unknown, failure_tolerance
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.restarting_members import find_servers_to_keep_in_dns
from zkboot.policy.row_helpers import condition_has_lasted, make_decision
from zkboot.policy.terms import CONDITION_WAITING

CLOSED_PORTS_ADVICE = "see docs/troubleshooting.md#members-cannot-connect"
SILENT_VOTERS_ADVICE = "see docs/troubleshooting.md#the-voters-do-not-report"
MAX_VOTERS_FOR_EXACT_COUNT = 15


class BrokenLink(NamedTuple):
    """The instance `source` cannot connect to these ports of the instance `target`."""

    source: str
    target: str
    ports: tuple[int, ...]


def list_broken_links(closed_ports: Mapping[str, Mapping[str, Sequence[int]]], targets: Collection[str]) -> list[BrokenLink]:
    """Return the broken links to these instances. `closed_ports` is keyed by the source, and then by the target."""
    return sorted(
        BrokenLink(source, target, tuple(ports))
        for source, findings in closed_ports.items()
        for target, ports in findings.items()
        if ports and target in targets
    )


def describe_broken_links(links: Iterable[BrokenLink]) -> list[str]:
    """Return one sentence for all sources that miss the same ports of a target."""
    sources: dict[tuple[str, tuple[int, ...]], list[str]] = {}
    for link in links:
        sources.setdefault((link.target, link.ports), []).append(link.source)
    return [f"{', '.join(ids)} cannot connect to {target} at {format_ports(ports)}" for (target, ports), ids in sources.items()]


def format_ports(ports: Sequence[int]) -> str:
    return f"{'port' if len(ports) == 1 else 'ports'} {', '.join(map(str, ports))}"


def count_fully_connected(voters: Collection[str], links: Iterable[BrokenLink]) -> int:
    """Return the size of the largest set of these voters in which each can connect to each other.

    No quick algorithm finds that set in every case. So if very many voters have broken links, the result may be too low.
    """
    cut_off: dict[str, set[str]] = {voter: set() for voter in voters}
    for source, target, _ in links:
        if source in cut_off and target in cut_off:
            cut_off[source].add(target)
            cut_off[target].add(source)

    def count(candidates: set[str]) -> int:
        suspects = {voter for voter in candidates if cut_off[voter] & candidates}
        if not suspects:
            return len(candidates)
        # The largest set has this voter, or a voter that is cut off from it.
        best = min(sorted(suspects), key=lambda voter: len(cut_off[voter] & suspects))
        choices = {best, *(cut_off[best] & suspects)} if len(suspects) <= MAX_VOTERS_FOR_EXACT_COUNT else {best}
        return len(candidates - suspects) + 1 + max(count(suspects - cut_off[voter] - {voter}) for voter in choices)

    return count(set(voters))


# --- on a node


def list_other_instances(view: ClusterView, servers: Iterable[Server]) -> dict[str, int]:
    """Return the ids of these servers by instance id, without this node and without terminated instances."""
    instances = {view.instance_id_of(server): server.id for server in servers if not view.server_is_terminated(server)}
    return {
        instance: server_id
        for instance, server_id in instances.items()
        if instance and instance != view.observation.me.instance_id
    }


def list_voters_without_report(view: ClusterView) -> list[str]:
    """Return the other serving voters whose reports this cycle does not have. It is unknown which ports they reach."""
    return sorted(list_other_instances(view, view.serving_voters).keys() - view.reports.keys())


def _collect_reported_ports(view: ClusterView) -> dict[str, Mapping[str, Sequence[int]]]:
    """Return what each serving voter has reported.

    A voter with 0.11.0 or older probes nothing, and is left out. Otherwise no new member could join during an upgrade.
    """
    reports = (view.reports.get(view.instance_id_of(voter) or "") for voter in view.serving_voters)
    return {report.instance_id: report.closed_ports for report in reports if report and report.closed_ports is not None}


def find_broken_links(view: ClusterView) -> list[BrokenLink]:
    """Return the broken links between the members of a serving quorum, by the reports that this cycle has read."""
    if view.quorum is None:
        return []
    members = {view.observation.me.instance_id, *list_other_instances(view, view.quorum.configuration.servers)}
    return list_broken_links(_collect_reported_ports(view), members)


def find_links_that_hold_restarts(view: ClusterView) -> list[BrokenLink]:
    """Return the broken links because of which a restarted server might not find the leader again.

    An observer's server may have closed its election port itself. Only a restart cures that, so this link is left out.
    """
    assert view.quorum is not None
    curable = {(view.instance_id_of(observer), (observer.election_port,)) for observer in view.quorum.configuration.observers}
    return [link for link in find_broken_links(view) if (link.target, link.ports) not in curable]


def count_connected_voters(view: ClusterView) -> int:
    """Return how many voters serve and can elect each other."""
    voters = [view.instance_id_of(voter) or voter.address for voter in view.serving_voters]
    return count_fully_connected(voters, find_broken_links(view))


def count_tolerated_failures(view: ClusterView) -> int:
    """Return how many more voters may fail, so that the rest can still elect a leader."""
    assert view.quorum is not None
    return max(failure_tolerance(count_connected_voters(view), len(view.quorum.configuration.voters)), 0)


def describe_tolerated_failures(view: ClusterView) -> str:
    """Say how many more voters may fail, and whose reports could still lower that number."""
    count = count_tolerated_failures(view)
    probes_ports = view.own_report is not None and view.own_report.closed_ports is not None
    unread = list_voters_without_report(view) if count and probes_ports else []
    doubt = f" if the voters can connect, which is unknown without the reports of {', '.join(unread)}" if unread else ""
    return f"{count} more may fail{doubt}"


def why_own_ports_are_in_doubt(view: ClusterView) -> str:
    """Return why it is unknown whether the other voters reach this node's ports, or "" if each of them has tested the ports."""
    if unread := list_voters_without_report(view):
        return f"the reports of {', '.join(unread)} are missing or cannot be read, so this node's ports may be closed to them"
    own_id = view.observation.me.instance_id
    silent = sorted(source for source, findings in _collect_reported_ports(view).items() if own_id not in {source, *findings})
    return f"no test of this node's ports was reported by {', '.join(silent)}; {SILENT_VOTERS_ADVICE}" if silent else ""


def wait_until_ports_are_reached(view: ClusterView) -> Decision | None:
    """Return the wait that keeps this new member out of service, or None if the other voters have reached its ports.

    Only voters that serve and are in service count, because the new member may be the replacement of any other. For the same
    reason, a voter whose zkboot stays silent is not awaited for long, if another voter has reached the ports.
    """
    assert view.group is not None
    if isinstance(view.observation.reports, Unknown):
        return _wait_as_blocked(f"it is unknown whether the voters reach this node's ports ({view.observation.reports.why})")
    own_id = view.observation.me.instance_id
    in_service = {instance.id for instance in view.group.instances.values() if instance.lifecycle == "InService"}
    reported = {source: findings for source, findings in _collect_reported_ports(view).items() if source in in_service}
    if links := list_broken_links(reported, {own_id}):
        return _wait_as_blocked("; ".join([*describe_broken_links(links), CLOSED_PORTS_ADVICE]))
    silent = sorted(source for source, findings in reported.items() if own_id not in findings)
    if not silent:
        return None
    if not condition_has_lasted(view, CONDITION_WAITING, 2 * view.observation.limits.start):
        return make_decision(Action.WAIT, f"waiting: the other voters test the ports of server {view.own_server_id}")
    if len(silent) < len(reported):
        return None
    return _wait_as_blocked(
        f"the voters {', '.join(silent)} serve, but have reported no test of this node's ports. Their zkboot probably cannot "
        "reach AWS, which `sudo zkboot plan` on one of them shows. If so, restore their route or their proxy, and this launch "
        "goes on by itself. Do not end the launch hook by hand, because these voters could not leave the ensemble in order; "
        f"{SILENT_VOTERS_ADVICE}"
    )


def _wait_as_blocked(cause: str) -> Decision:
    return make_decision(Action.WAIT, f"waiting: {cause}")._replace(code=ReasonCode.BLOCKED, detail=cause)


def list_instances_missing_in_dns(view: ClusterView) -> list[str]:
    """Return the members that this leader leaves out of the DNS name because they do not answer it."""
    if view.quorum is None or not view.is_leader or not view.observation.limits.dns_drain_seconds:
        return []
    kept = find_servers_to_keep_in_dns(view)
    silent = (server for server in view.quorum.configuration.servers if server.id not in kept)
    return sorted(list_other_instances(view, (server for server in silent if not view.server_is_terminating(server))))
