"""The decisions about partly failed servers: a server that says that it serves but is stuck, or one that restarts do not fix.

The module also says when the voters are badly spread over the availability zones.
"""

from collections import Counter
from collections.abc import Mapping

from zkboot.model import Action, Decision, DiskState, Mode, Pulse, Quorum, Server, State, Symptom, Vitals
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.conflicts import commanded, conflict
from zkboot.policy.shared import halt, lasting, loads, say
from zkboot.policy.terms import DIFFERS, STUCK, UNWELL, majority

TRIES = 3
# The limit is for the whole cluster: a fault that all members share must not get them all replaced.
APART = 6 * 3600.0


def ailments(w: ClusterView) -> list[str]:
    """Return the names of the timed conditions about this server's health that hold now."""
    found = {STUCK: is_stuck(w), DIFFERS: w.seen.vitals.symptom is Symptom.DIFFERS, UNWELL: is_unwell(w)}
    return [name for name, holds in found.items() if holds]


def known_voters(w: ClusterView) -> tuple[Server, ...]:
    """Return the voters of the quorum, else those on this disk, else those in this node's report if the disk cannot be read."""
    data = w.seen.disk.data or (w.own_report.data if w.own_report else None)
    if w.quorum:
        return w.quorum.configuration.voters
    return data.committed.voters if data and data.committed else ()


def members_to_try(w: ClusterView) -> list[Server]:
    """Return the other members, if the decision depends on whether a health probe through them succeeds."""
    vitals = w.seen.vitals
    created = w.record is not None and w.record.state is State.CREATED
    counts = (
        w.quorum is not None and created and (w.leads or w.seen.terminating is True or lasting(w, UNWELL, w.seen.limits.start))
    )
    restarts = w.seen.me.instance_id in w.to_restart
    compares = vitals.symptom is Symptom.MUTE or (vitals.symptom is Symptom.STALLED and w.seen.server.mode is not Mode.LEADER)
    if w.quorum and (counts or restarts):
        members = w.quorum.configuration.servers
    elif compares:
        members = known_voters(w)
    else:
        members = ()
    return [member for member in members if member.address != w.seen.me.address]


def with_pulses(w: ClusterView, pulses: Mapping[int, Pulse]) -> Vitals:
    """Return this node's health together with the probe results of other members. `probes` is keyed by server id.

    If most voters differ from the leader, the divergence is the leader's symptom. That server must not lead, because each new
    member would sync its tree.
    """
    vitals = w.seen.vitals
    voters = known_voters(w)
    differing = sum(voter.id in pulses and pulses[voter.id].differs for voter in voters)
    outvoted = w.leads and not vitals.symptom and differing >= majority(len(voters))
    others = {member: pulse.seconds is not None for member, pulse in pulses.items()}
    return vitals._replace(symptom=Symptom.OUTVOTED if outvoted else vitals.symptom, others=others)


def working(quorum: Quorum, vitals: Vitals, leads: bool) -> Quorum:
    """Return the quorum in which a member counts as serving only if its health probe did not time out.

    A leader that has a symptom itself, such as overload, cannot blame its followers. Its quorum stays as it is.
    """
    mute = {member for member, answered in vitals.others.items() if not answered}
    return quorum if leads and vitals.symptom else quorum._replace(serving=quorum.serving - mute)


def needs_watching(w: ClusterView) -> bool:
    """Whether the next check must be a full check instead of a quick check.

    Only the leader's full check puts a member that is back into DNS, ends the lifecycle hook of an instance that has died during
    its launch, or sees that the group is stable enough to move a vote.
    """
    misses = w.quorum is not None and len(w.quorum.serving) < len(w.quorum.configuration.servers)
    return bool((w.leads and (misses or awaits_launch(w) or better_placed(w))) or w.seen.vitals.symptom or w.seen.vitals.cures)


def awaits_launch(w: ClusterView) -> bool:
    """Whether Auto Scaling is launching an instance of the voters' group, or has yet to."""
    states = [i.lifecycle for i in w.group.instances.values() if i.lifecycle and i.id not in w.observers] if w.group else []
    return w.group is not None and bool(states) and states.count("InService") < w.group.desired


# --- a restart


def is_stalled_leader(w: ClusterView) -> bool:
    return w.seen.vitals.symptom is Symptom.STALLED and w.seen.server.mode is Mode.LEADER


def is_stuck(w: ClusterView) -> bool:
    """Whether this server itself has the fault. A follower that is only as stuck as all other members waits for the leader."""
    vitals = w.seen.vitals
    data = w.seen.disk.data
    if is_stalled_leader(w):
        # A pending reconfiguration may be the cause of the stall. `leader_cannot_commit_reconfiguration` handles that case.
        return data is None or data.pending is None
    if vitals.symptom in (Symptom.STALLED, Symptom.MUTE):
        return any(vitals.others.values())
    return vitals.symptom in (Symptom.DEAF, Symptom.UNFLUSHED, Symptom.SKIPS_READS, Symptom.OUTVOTED)


def data_outlasts_server(w: ClusterView) -> bool:
    """Whether the data is safe if this server stops: it is on this disk, or there are other voters.

    A torn log counts as safe. It holds every write of the only voter, and is repaired before the next start.
    """
    return w.seen.disk.state is DiskState.DATA or w.seen.disk.torn or len(known_voters(w)) > 1


def patience(w: ClusterView) -> float:
    """Return how long a symptom must last before the server is restarted.

    The leader waits least, and followers wait longer in the order of their ids, so that no two members restart at once. The time
    doubles with each restart for a symptom.
    """
    limits = w.seen.limits
    before = 0 if w.seen.server.mode is Mode.LEADER else 1 + sum(v.id < (w.own_id or 0) for v in known_voters(w))
    backoff_factor = 1 << min(w.seen.vitals.cures, 6)
    return (max(limits.start / 3, limits.staleness) + before * limits.start / 6) * backoff_factor


def stop_stuck(w: ClusterView) -> Decision:
    seconds = w.seen.condition_ages[STUCK].seconds
    symptom = w.seen.vitals.symptom
    return say(Action.STOP_STUCK, f"server {w.own_id} is stuck for {seconds:.0f} s, and is restarted: it {symptom}")


def halt_stuck(w: ClusterView) -> Decision:
    disk = w.seen.disk
    me = w.seen.me.instance_id
    return halt(
        f"server {w.own_id} is stuck, and no other voter is known. It is not restarted, because its disk is "
        f"{disk.state} ({disk.why}), and only its memory has all data. Both commands lose the writes that the bucket lacks "
        "(`zkboot backups` shows how far it reaches). An operator must choose:",
        "`zkboot restore --replace-live` continues from the bucket on this instance",
        f"`aws ec2 terminate-instances --instance-ids {me}` lets a new instance do that",
    )


def differs(w: ClusterView) -> bool:
    """Whether this server does not lead, and its tree has differed from the leader's for a while.

    The member never joins again for that reason: the leader may be wrong, and this member may have the last good replica.
    """
    follows = w.seen.server.mode is not Mode.LEADER
    return follows and w.seen.vitals.symptom is Symptom.DIFFERS and lasting(w, DIFFERS, w.seen.limits.start / 3)


def impaired(w: ClusterView) -> str:
    """Return what an operator must know about this server, for an alarm, or "" if the server is fine."""
    if w.seen.disk.mismatch:
        return "has loaded a tree that does not match its digests"
    if differs(w) or (is_stuck(w) and lasting(w, STUCK, w.seen.limits.staleness)):
        return w.seen.vitals.symptom
    return "was stuck, and was restarted" if w.seen.vitals.cures else ""


# --- a replacement


def is_unwell(w: ClusterView) -> bool:
    """Whether this server does not work, while all other voters work and are a quorum without it. Divergence does not count."""
    if w.quorum is None or (w.serves and not is_stuck(w)) or w.seen.vitals.symptom is Symptom.OUTVOTED:
        return False
    voters = w.quorum.configuration.voters
    others = {v.id for v in voters if v.address != w.seen.me.address}
    return others <= w.quorum.serving and len(others) >= majority(len(voters))


def is_incurable(w: ClusterView) -> bool:
    """Whether only this server has been down for `Limits.replace_after`, despite several starts or with an unreadable disk."""
    after = w.seen.limits.replace_after
    tried = w.seen.vitals.tries >= TRIES or w.seen.disk.state is DiskState.UNKNOWN
    return after > 0 and lasting(w, UNWELL, after) and is_unwell(w) and tried and not loads(w)


def is_calm(w: ClusterView) -> bool:
    """Whether the group is complete and in service, this instance included, and no operator's command is in progress."""
    if w.record is None or w.group is None or w.record.state is not State.CREATED or commanded(w) or conflict(w):
        return False
    states = {i.id: i.lifecycle for i in w.group.instances.values() if i.lifecycle}
    whole = set(states.values()) == {"InService"} and len(states.keys() - w.observers) == w.group.desired
    return whole and w.seen.me.instance_id in states and w.seen.terminating is False


def is_first(w: ClusterView) -> bool:
    """Whether no other member has asked for its replacement within `MIN_SECONDS_BETWEEN_REPLACEMENTS`."""
    last = w.record.replacement if w.record else None
    return last is None or last.instance_id == w.seen.me.instance_id or w.seen.date - last.at > APART


def replace(w: ClusterView) -> Decision:
    seconds = w.seen.condition_ages[UNWELL].seconds
    down = f"this node's server has not served for {seconds:.0f} s, while all other voters have"
    return say(Action.REPLACE, f"{down}: asking Auto Scaling to replace this instance")


# --- zones


def crowded_zone(w: ClusterView) -> str:
    """Return the zone whose failure would end the quorum, if the group's subnets allow a better spread, or else ""."""
    voters = known_voters(w)
    if len(voters) < 3 or w.group is None or w.group.zones < 3:
        return ""
    ((zone, count),) = Counter(map(w.zone, voters)).most_common(1)
    return zone if len(voters) - count < majority(len(voters)) else ""


def better_placed(w: ClusterView) -> Server | None:
    """Return a spare whose promotion spreads the voters better over the zones, or None.

    The reconfiguration after the promotion demotes a voter of the critical zone. Auto Scaling spreads only instances, and does
    not know which of them vote.
    """
    voters = known_voters(w)
    if not w.spares or not crowded_zone(w) or not len(voters) == len(w.voters_serving) == w.target:
        return None
    zones = [w.zone(v) for v in voters]
    spare = w.spares[0]
    return spare if w.zone(spare) and zones.count(w.zone(spare)) + 1 < zones.count(crowded_zone(w)) else None
