"""This module reads the reports that a cycle needs, and makes sure that they are consistent if there is no quorum."""

from collections.abc import Mapping

from zkboot.errors import UnknownFact
from zkboot.loop.unknown_facts import learn
from zkboot.model import LocalNode, Quorum, Report, Server, Unknown
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.world import World

PASSES = 4  # two listings in a row must agree, and several nodes often report at the same time


def read_reports(
    world: World,
    settings: Settings,
    me: LocalNode,
    quorum: Quorum | None | Unknown,
    strangers: tuple[Server, ...],
    observes: bool = False,
) -> dict[str, Report] | Unknown:
    """Return the reports that this cycle needs, by instance id.

    With a quorum that is usually this node's own report. All reports are needed if a member's instance is known only by its
    report, or if this node needs a second new server to join a single voter with. A new observer learns from the reports which
    zkboot the members run. Without a quorum all reports are read, until two listings agree.
    """
    if strangers or needs_second_server(me, quorum) or (observes and is_new(me, quorum)):
        return learn(lambda: records.read_reports(world.store, settings.cluster))
    if isinstance(quorum, Quorum):
        own = learn(lambda: records.read_report(world.store, settings.cluster, me.instance_id))
        if isinstance(own, Unknown):
            return own
        return {me.instance_id: own} if own else {}
    return learn(lambda: settled_reports(world, settings, me))


def settled_reports(world: World, settings: Settings, me: LocalNode) -> dict[str, Report]:
    """Return all reports, once a second listing shows that no other node's report has changed. Raises UnknownFact."""
    listed = records.list_reports(world.store, settings.cluster)
    changed: list[str] = []
    for _ in range(PASSES - 1):
        reports = records.read_reports(world.store, settings.cluster, listed)
        listed = records.list_reports(world.store, settings.cluster)
        changed = rewritten(reports, {i: entry.etag for i, entry in listed.items()}, me)
        if not changed:
            return reports
    raise UnknownFact(f"the reports of {', '.join(changed)} are just being written")


def rewritten(reports: Mapping[str, Report], etags: Mapping[str, str], me: LocalNode) -> list[str]:
    """Return the other instances whose reports were created, changed or deleted. `etags` is a listing newer than `reports`."""
    either = etags.keys() | reports.keys()
    return sorted(i for i in either if i != me.instance_id and (i not in reports or etags.get(i) != reports[i].etag))


def needs_second_server(me: LocalNode, quorum: Quorum | None | Unknown) -> bool:
    """Whether this node is new and the ensemble has one voter, so that the node must join together with a second new server."""
    return isinstance(quorum, Quorum) and len(quorum.configuration.voters) == 1 and is_new(me, quorum)


def is_new(me: LocalNode, quorum: Quorum | None | Unknown) -> bool:
    """Whether a quorum serves whose configuration does not have this node's address."""
    return isinstance(quorum, Quorum) and all(s.address != me.address for s in quorum.configuration.servers)


def reporters(reports: dict[str, Report], quorum: Quorum | None | Unknown, strangers: tuple[Server, ...]) -> list[str]:
    """Return the instances that the next cycle asks EC2 about, besides the instances in the record."""
    places = {s.address for s in strangers}
    return sorted(i for i, r in reports.items() if not isinstance(quorum, Quorum) or r.address in places)
