"""The checks by which an operator's command refuses to run, before it changes anything."""

from zkboot.errors import EXIT_FAILED, UnknownFact, ZkbootError
from zkboot.loop import pause
from zkboot.loop.fact_gathering import ObservedState
from zkboot.model import ClusterRecord, DiskState, GenerationState, Observation, Quorum, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.settings.loading import Settings
from zkboot.world import World


class Refused(ZkbootError):
    """The command is not possible in the cluster's present state. Nothing was changed."""

    exit_code = EXIT_FAILED


def expect_no_pause(world: World, settings: Settings) -> None:
    """Raise CommandRefused during a pause: the members would stop, but nothing would start before the pause ends."""
    if paused := pause.read_pause(world.store, settings.cluster):
        raise Refused(f"cluster {settings.cluster} is {paused}: nothing was done. Type `zkboot resume`, then this command again")


def known_record(found: ObservedState) -> ClusterRecord:
    """Return the observed record. Raises CommandRefused if there is no record, and UnknownFact if it cannot be read."""
    record = found.observation.record
    if isinstance(record, ClusterRecord):
        return record
    if record is None:
        raise Refused("the cluster has no record: nothing was done. `zkboot plan` says what to do")
    raise UnknownFact(f"nothing was done, because the cluster's record could not be read: {record.why}")


def under_way(seen: Observation, source: str) -> bool:
    """Whether this node is already the seed that restores this backup, and was interrupted.

    Raises CommandRefused if another node is that seed.
    """
    record = seen.record
    if (
        not isinstance(record, ClusterRecord)
        or (record.state, record.source) != (GenerationState.RESTORING, source)
        or ClusterView(seen).seed_cannot_finish
    ):
        return False
    if record.seed != seen.me.instance_id:
        raise Refused(
            f"{record.seed} is already restoring {source}, in generation {record.generation}: nothing was done. "
            "If that fails, see its log; terminate that instance, then run this command again"
        )
    return True


def may_serve(seen: Observation, record: ClusterRecord) -> str:
    """Return why an ensemble serves, or may serve without being seen from here.

    Return "" if too few voters remain for a quorum.
    """
    quorum = seen.quorum
    view = ClusterView(seen)
    if isinstance(quorum, Quorum):
        return f"an ensemble of generation {record.generation} serves, led by server {quorum.leader}"
    unknown = [fact.why for fact in (quorum, seen.reports, seen.group) if isinstance(fact, Unknown)]
    if unknown:
        return f"it is unknown whether an ensemble of generation {record.generation} serves ({unknown[0]})"
    if not view.majority_is_lost:
        return (
            f"{len(view.remaining_voters)} of {len(view.newest_known_voters)} voters of generation {record.generation} can still vote "
            f"({view.describe_servers(view.remaining_voters)}); they may serve without being seen from here"
        )
    return f"this node's own server serves, as {seen.server.mode}" if view.is_serving else ""


def why_not_a_seed(seen: Observation, record: ClusterRecord) -> str:
    """Return why no generation can start from this node's data, or "" if a generation can."""
    disk = seen.disk
    view = ClusterView(seen)
    if own_archive(view):
        return ""
    if disk.state is not DiskState.DATA:
        return f"this node's disk is {disk.state}{': ' + disk.why if disk.why else ''}; run the command on a member that has data"
    if view.data_is_current(disk.identity):
        return ""
    older = disk.identity is not None and disk.identity.cluster_id == record.cluster_id
    later = f"generation {max(record.created)} was created since" if older else f"the record is of cluster {record.cluster_id}"
    return (
        f"this node's data is of {disk.identity or 'no cluster'}, and {later}: "
        "run the command on a member with newer data (`zkboot status` shows each member's data)"
    )


def own_archive(view: ClusterView) -> str:
    """Return the name of the quarantined data that a reseed uses if this node's disk is empty, or "" if there is none.

    Quarantined data of an earlier generation is used only if no node has data that counts.
    """
    if view.observation.disk.state is not DiskState.EMPTY:
        return ""
    me = view.observation.me.instance_id
    return next((archive.name for _, holder, archive in view.data_for_manual_reseed if holder == me and archive is not None), "")
