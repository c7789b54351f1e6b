"""Keeps a rehearsal, or a cluster that has moved, away from the DNS records of the active cluster of the same name."""

from zkboot.errors import UnknownFact
from zkboot.policy.cluster_view import ClusterView
from zkboot.record import store as records
from zkboot.world import World

DNS_LEFT_ALONE_SUFFIX = "; the DNS records stay as they are while this cluster is marked as inactive"


def records_belong_to_other_cluster(world: World, view: ClusterView) -> bool:
    """Whether this cluster has a moved marker, and a record has an address that none of its instances has had.

    A marked cluster still maintains records that are wholly its own. The marker is read only for a foreign address, so a cluster
    that replaces its members does not depend on the copy bucket's region. Raises UnknownFact.
    """
    assert view.quorum is not None
    addresses = world.dns.list_addresses()
    foreign = addresses - {server.address for server in view.quorum.configuration.servers}
    if not foreign:
        return False
    identity = view.record or view.observation.disk.identity
    try:
        foreign -= {report.address for report in records.read_reports(world.store, view.observation.cluster).values()}
        return bool(foreign and identity and world.backups.has_moved_marker(identity.cluster_id))
    except UnknownFact as error:
        # An outage of S3 must not keep a former member in records that lead to this cluster.
        if foreign != addresses:
            return bool(identity and world.backups.describe_move(identity.cluster_id))
        raise UnknownFact(
            f"they lead to no instance of this cluster, and it is unknown whether another cluster is active ({error.problem})",
            "if no other cluster uses these records, delete them",
        ) from error
