"""Rolling restarts: one member after the other, the leader last, and only while all members serve.

No node coordinates them. A member that is due (`ClusterView.instances_due_for_restart`) names itself in the record, by
compare-and-set, and removes its name after its server has stopped. Every cycle reads the record before it asks the servers. So
the next member finds either that name, or a server that does not serve, or a server that has restarted.
"""

from zkboot.model import Action, Decision, DiskState, Level, Symptom, Unknown
from zkboot.policy import health, member
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.shared import say


def is_due(w: ClusterView) -> bool:
    return w.seen.me.instance_id in w.to_restart


def is_coming(w: ClusterView) -> bool:
    """Whether this member's restart is due, or will be due for a change of its TLS stage."""
    return is_due(w) or w.wishes_other_tls


def obstacle(w: ClusterView) -> str:
    """Return what a member with an upcoming restart waits for."""
    others = "others take their step of TLS first" if w.behind_in_tls else "the members differ in zookeeper.tls or in their image"
    return unsettled(w) or unfit(w) or (ahead(w) if is_due(w) else others)


def unsettled(w: ClusterView) -> str:
    """Return why no member may restart now, or "" if a member may."""
    if w.quorum is None:
        return "no quorum serves"
    if w.record is None or w.group is None or isinstance(w.seen.reports, Unknown):
        return "the record, the reports or the group cannot be read"
    not_serving = {*w.living_claims, *(v.id for v in w.quorum.configuration.voters)} - w.quorum.serving
    if not_serving:
        return f"server {min(not_serving)} does not serve"
    return "" if health.is_calm(w) else "not all instances are in service, or an operator command is in progress"


def unfit(w: ClusterView) -> str:
    """Return why this node's server might not come back from a restart, or has other work first, or "" if it can restart."""
    disk = w.seen.disk
    symptom = w.seen.vitals.symptom
    if disk.state is not DiskState.DATA or not w.of_generation or w.promised:
        return "its server could not start from this disk"
    if symptom not in (Symptom.NONE, Symptom.OVERLOADED):
        return f"its server {symptom}"
    return "" if member.serve(w).action is Action.HEALTHY else "the members change"


def ahead(w: ClusterView) -> str:
    """Return why another member restarts before this member, or "" if this member is next."""
    assert w.record is not None
    me = w.seen.me.instance_id
    current = w.record.restart.current
    if current in w.to_restart:
        return "" if current == me else f"{current} restarts now"
    return "the leader is the last" if w.leads and len(w.to_restart) > 1 else ""


def next_level(w: ClusterView) -> Level:
    """Return the TLS stage after this restart. A restart that was interrupted has taken its step already."""
    assert w.record is not None and w.claimed_id is not None
    me = w.seen.me.instance_id
    level = w.record.members[w.claimed_id].tls
    if me not in w.behind_in_tls or w.record.restart.current == me:
        return Level(level)
    return Level(level + (1 if w.seen.tls_wish > level else -1))


def roll(w: ClusterView) -> Decision:
    level = next_level(w)
    why = f"for TLS level {level} (wanted: {w.seen.tls_wish})" if w.seen.me.instance_id in w.behind_in_tls else "in its turn"
    return say(Action.ROLL, f"rolling restart: all members serve, and server {w.own_id} restarts {why}")._replace(tls=level)
