"""The invariants of rolling restarts."""

from tests.policy.facts import Facts
from tests.policy.invariants import invariant
from zkboot.model import Action, Decision, DiskState, GenerationState, Mode, Symptom


def levels(f: Facts) -> dict[str, int]:
    assert f.record and f.group
    living = {i.id for i in f.group.instances.values() if i.state != "terminated"}
    return {claim.instance_id: claim.tls for claim in f.record.members.values() if claim.instance_id in living}


def steps(f: Facts) -> dict[str, int]:
    """Return the next level of each member that can come nearer to the wish of all, and still understand everybody."""
    now, wish = levels(f), f.seen.desired_tls_stage
    if {f.reports[i].desired_tls_stage if i in f.reports else None for i in now} != {wish}:
        return {}
    nearer = {i: level + (wish > level) - (wish < level) for i, level in now.items() if level != wish}
    return {i: level for i, level in nearer.items() if all(abs(level - other) <= 1 for other in now.values())}


@invariant(*Action)
def members_restart_one_at_a_time_while_all_is_well(f: Facts, d: Decision) -> bool:
    """A member restarts exactly if it is due, all serve and are in service, and no other one restarts; the leader is the last."""
    if not (f.quorum and f.record and f.group and (any(f.record.restart) or any(c.tls for c in f.record.members.values()))):
        return d.action is not Action.ROLLING_RESTART
    waiting, current = f.record.restart
    due = {*waiting, current, *steps(f)} & levels(f).keys()
    its_turn = current == f.me if current in due else f.me in due and (f.seen.server.mode is not Mode.LEADER or len(due) == 1)
    well = (
        all(server.id in f.quorum.serving for server in f.quorum.configuration.servers)
        and f.record.state is GenerationState.CREATED
    )
    calm = {i.lifecycle for i in f.group.instances.values()} == {"InService"} and len(f.group.instances) == f.group.desired
    fit = f.disk.state is DiskState.DATA and not f.promised and f.seen.health.symptom is Symptom.NONE
    return (d.action is Action.ROLLING_RESTART) == (its_turn and well and calm and fit and not f.unknown)


@invariant(Action.ROLLING_RESTART)
def a_restart_takes_one_step_of_tls(f: Facts, d: Decision) -> bool:
    """A restart takes the step of TLS that is possible. A restart that is repeated takes no second one."""
    assert f.record
    return d.tls_stage == (levels(f) | ({} if f.record.restart.current == f.me else steps(f)))[f.me]
