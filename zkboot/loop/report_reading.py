"""This module reads the reports that a cycle needs, and makes sure that they are consistent if there is no quorum."""

from collections.abc import Mapping

from zkboot.errors import UnknownFact
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import LocalNode, Quorum, Report, Server, Unknown
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.world import World

MAX_REPORT_LISTINGS = 4  # two listings in a row must agree, and several nodes often report at the same time


def read_needed_reports(
    world: World,
    settings: Settings,
    me: LocalNode,
    quorum: Quorum | None | Unknown,
    unclaimed_members: tuple[Server, ...],
    is_observer: bool = False,
) -> dict[str, Report] | Unknown:
    """Return the reports that this cycle needs, by instance id.

    With a quorum that is usually this node's own report. All reports are needed if a member's instance is known only by its
    report, or if this node needs a second new server to join a single voter with. A new observer learns from the reports which
    zkboot the members run. Without a quorum all reports are read, until two listings agree.
    """
    if unclaimed_members or is_joining_single_voter(me, quorum) or (is_observer and is_missing_from_configuration(me, quorum)):
        return read_or_unknown(lambda: records.read_reports(world.store, settings.cluster))
    if isinstance(quorum, Quorum):
        own_report = read_or_unknown(lambda: records.read_report(world.store, settings.cluster, me.instance_id))
        if isinstance(own_report, Unknown):
            return own_report
        return {me.instance_id: own_report} if own_report else {}
    return read_or_unknown(lambda: read_reports_until_stable(world, settings, me))


def read_reports_until_stable(world: World, settings: Settings, me: LocalNode) -> dict[str, Report]:
    """Return all reports, once a second listing shows that no other node's report has changed. Raises UnknownFact."""
    listing = records.list_reports(world.store, settings.cluster)
    changed_ids: list[str] = []
    for _ in range(MAX_REPORT_LISTINGS - 1):
        reports = records.read_reports(world.store, settings.cluster, listing)
        listing = records.list_reports(world.store, settings.cluster)
        changed_ids = instances_with_changed_reports(
            reports, {instance_id: entry.etag for instance_id, entry in listing.items()}, me
        )
        if not changed_ids:
            return reports
    raise UnknownFact(f"the reports of {', '.join(changed_ids)} are just being written")


def instances_with_changed_reports(reports: Mapping[str, Report], etags: Mapping[str, str], me: LocalNode) -> list[str]:
    """Return the other instances whose reports were created, changed or deleted. `etags` is a listing newer than `reports`."""
    instance_ids = etags.keys() | reports.keys()
    return sorted(
        instance_id
        for instance_id in instance_ids
        if instance_id != me.instance_id and (instance_id not in reports or etags.get(instance_id) != reports[instance_id].etag)
    )


def is_joining_single_voter(me: LocalNode, quorum: Quorum | None | Unknown) -> bool:
    """Whether this node is new and the ensemble has one voter, so that the node must join together with a second new server."""
    return isinstance(quorum, Quorum) and len(quorum.configuration.voters) == 1 and is_missing_from_configuration(me, quorum)


def is_missing_from_configuration(me: LocalNode, quorum: Quorum | None | Unknown) -> bool:
    """Whether a quorum serves whose configuration does not have this node's address."""
    return isinstance(quorum, Quorum) and all(server.address != me.address for server in quorum.configuration.servers)


def reporting_instances_to_describe(
    reports: dict[str, Report], quorum: Quorum | None | Unknown, unclaimed_members: tuple[Server, ...]
) -> list[str]:
    """Return the instances that the next cycle asks EC2 about, besides the instances in the record."""
    addresses = {server.address for server in unclaimed_members}
    return sorted(
        instance_id for instance_id, report in reports.items() if not isinstance(quorum, Quorum) or report.address in addresses
    )
