"""The decisions that a node takes on its own while no quorum is seen: to start or stop its server, or to correct its report."""

from zkboot.model import Action, Decision, DiskState, Holds, State, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.creating import beside_seed
from zkboot.policy.pending import cannot_commit, leads_in_vain, without_lost_proposal
from zkboot.policy.shared import BACK, hung, lasting, not_serving_for, replaced_generation, say
from zkboot.policy.terms import NO_QUORUM, UNSEEN


def stuck(w: ClusterView) -> bool:
    """Whether the server runs, but no serving ensemble was seen within the start timeout, which doubles with each restart."""
    return (hung(w) or leads_in_vain(w)) and lasting(w, UNSEEN, w.patience)


def votes(w: ClusterView) -> bool:
    """Whether this node is a voter by its own configuration, by a proposal, or by the newest configuration.

    An observer takes no part in an election, so it starts only when a quorum serves.
    """
    if w.fenced_creation or w.vote is not None:
        return True
    return w.record is not None and w.of_generation and any(v.id == w.own_id and v.address == w.seen.me.address for v in w.voters)


def record_lets(w: ClusterView) -> bool:
    """Whether the record allows this disk's server to start: it names the disk's generation, and a seed is past its commit point.

    If the record cannot be read, the server may start too, unless the disk is a seed's disk before the commit point, or its
    generation was replaced.
    """
    disk = w.seen.disk
    if isinstance(w.seen.record, Unknown):
        return disk.identity is not None and (not disk.seeded or disk.fenced) and not disk.over
    return w.record is not None and w.of_generation and not (w.is_seed and not w.record.started)


def start_with_own_data(w: ClusterView) -> Decision:
    if leads_in_vain(w):
        return say(Action.RESTART, f"{cannot_commit(w)}: restarted, so that the voters elect a leader again")
    if w.seen.server.running:
        seconds = not_serving_for(w)
        found = say(Action.RESTART, f"server {w.own_id} has run {seconds:.0f} s without a quorum: restarted")
    else:
        data = w.seen.disk.data if w.seen.disk.state is DiskState.DATA else None
        held = f"its own data, up to {data.zxid:#x}" if data is not None else "the disk that it built as the seed"
        situation = "no quorum seen" if w.seen.quorum is None else "no leader accepts clients"
        found = say(Action.START, f"{situation}; started server {w.own_id} with {held}")
    return without_lost_proposal(w, found)


def report_is_wrong(w: ClusterView) -> bool:
    """Whether this node's report is outdated, or its server runs on data that it may not use."""
    if w.record is None or isinstance(w.seen.reports, Unknown) or w.seen.disk.state is DiskState.UNKNOWN:
        return False
    if leads_in_vain(w):
        return lost_beneath(w) and stuck(w)
    return w.seen.quorum is None and (promise_is_over(w) or joining_is_over(w) or runs_in_vain(w))


def promise_is_over(w: ClusterView) -> bool:
    """Whether this node has promised to stay stopped, but its disk is usable again, so that the promise must end.

    The disk has data of this generation, or of the previous generation if this one was lost with its seed. Or it is the new disk
    of a cluster's first seed that was away and now continues.
    """
    if not w.promised or w.group is None:
        return False
    if w.seen.disk.state is not DiskState.DATA:
        begun = w.own_report is not None and w.own_report.holds is Holds.JOINING
        return begun and w.fenced_creation and w.of_generation
    # Data of the previous generation is reported, and may become a seed or join again. It never starts as it is.
    told_empty = w.own_report is not None and w.own_report.holds is Holds.STOPPED
    before = told_empty and w.orphaned and w.counts(w.seen.disk.identity)
    return w.of_generation or before


def joining_is_over(w: ClusterView) -> bool:
    """Whether this node reports `joining`, although no ensemble or seed is left that it could join."""
    assert w.record is not None
    if w.own_report is None or w.own_report.holds is not Holds.JOINING or w.fenced_creation:
        return False
    if w.is_seed and w.record.started and w.record.state is not State.CREATED and w.seen.disk.state is not DiskState.DATA:
        return True
    if not lasting(w, NO_QUORUM, w.seen.limits.staleness) or (w.is_seed and not w.record.started):
        return False
    return not beside_seed(w)


def runs_in_vain(w: ClusterView) -> bool:
    """Whether the server runs on data that it may not use: its generation was replaced, or its disk was lost while it ran."""
    assert w.record is not None
    if w.is_seed and not w.record.started:
        return False  # its disk will be built again
    if lost_beneath(w):
        return stuck(w)
    return w.seen.server.running and w.generation_replaced and w.record.state is State.CREATED


def lost_beneath(w: ClusterView) -> bool:
    """Whether the disk is damaged or empty while the report does not say so. The other nodes then wait for this node's vote."""
    told = w.own_report is not None and w.own_report.holds in (Holds.DATA, Holds.UNKNOWN)
    return told and w.seen.disk.state in (DiskState.DAMAGED, DiskState.EMPTY)


def correct_report(w: ClusterView) -> Decision:
    if promise_is_over(w) and w.own_report is not None and w.own_report.last:
        return say(Action.WITHDRAW, BACK)
    if promise_is_over(w):
        held = "holds data again" if w.seen.disk.state is DiskState.DATA else "is again the one that this node built as the seed"
        return say(Action.WITHDRAW, f"this disk was reported empty and {held}: the report is corrected")
    if leads_in_vain(w):
        disk = w.seen.disk
        return say(Action.STOP, f"{cannot_commit(w)}: stopped, as its disk is {disk.state} ({disk.why})")
    if not joining_is_over(w):
        return say(Action.STOP, f"stopped this node's server: {why_it_may_not_run(w)}")
    why = "nobody leads yet" if w.is_seed else "no ensemble to join was found"
    held = "holds data" if w.seen.disk.state is DiskState.DATA else f"is {w.seen.disk.state}"
    return say(Action.REPORT, f"{why}: this node reports that its disk {held}")


def why_it_may_not_run(w: ClusterView) -> str:
    disk = w.seen.disk
    if disk.state is DiskState.DATA:
        return f"its data is of {disk.identity}, which was replaced"
    found = f"its disk is {disk.state}{f' ({disk.why})' if disk.why else ''}"
    return f"{found}, and it has seen no quorum for {not_serving_for(w):.0f} s"


def wait_for_fact(w: ClusterView) -> Decision:
    reason = f"waiting: no quorum seen, and it is unknown {unknown(w)}"
    replaced = replaced_generation(w)
    if replaced and not w.seen.server.running:
        reason += f"; the server stays stopped until the cluster record can be read: its disk is{replaced}"
    return say(Action.WAIT, reason)


def unknown(w: ClusterView) -> str:
    """Return the first unknown fact that a decision without a quorum needs, in words, or "" if all are known."""
    seen = w.seen
    facts: list[tuple[str, object]] = [
        ("whether an ensemble serves", seen.quorum),
        ("what the record says", seen.record),
        ("what the members report", seen.reports),
        ("which instances are in the group, and which are terminated", seen.group),
    ]
    if seen.record is None:
        facts.append(("whether a witness of an older ensemble exists", seen.witnesses))
    if w.record is None or w.record.state is State.CREATING:
        facts.append(("whether Auto Scaling is terminating this instance", seen.terminating))
    if seen.record is None or (
        w.record is not None and not isinstance(seen.reports, Unknown) and w.group is not None and w.too_few
    ):
        facts.append(("whether a backup exists", seen.backup))
    for what, fact in facts:
        if isinstance(fact, Unknown):
            return f"{what} ({fact.why})"
    return f"what this node's disk holds ({seen.disk.why})" if seen.disk.state is DiskState.UNKNOWN else ""
