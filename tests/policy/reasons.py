"""Invariants of the sentences: each reason names the facts on which it rests."""

from tests.policy.facts import Facts
from tests.policy.invariants import conflicting, invariant
from tests.policy.quorum_invariants import change_of
from zkboot.model import Action, Decision, DiskState, GenerationState, Unknown
from zkboot.policy.terms import CONDITION_NO_QUORUM_SEEN


@invariant(*Action)
def a_decision_gives_its_reason(f: Facts, d: Decision) -> bool:
    """Every decision has a row and one line of reason."""
    return (
        bool(d.row and d.name)
        and len(d.reason) > 10
        and "\n" not in d.reason
        and "None" not in d.reason
        and "Unknown(" not in d.reason
    )


@invariant(Action.WAIT)
def waiting_for_a_fact_names_why_it_is_unknown(f: Facts, d: Decision) -> bool:
    """If a node waits because a fact is unknown, its sentence says why the fact is unknown."""
    return "unknown" not in d.reason or any(why in d.reason for why in f.unknown.values())


@invariant(Action.WAIT)
def waiting_for_instances_names_who_is_there(f: Facts, d: Decision) -> bool:
    """If a node waits for instances to register, its sentence names them.

    It names the registered instances, the desired number, and the living instances that are missing.
    """
    if f.seen.record is not None or f.seen.quorum is not None or f.unknown or f.group is None or f.seen.terminating is True:
        return True
    if f.me in f.never_vote:
        return "observer" in d.reason
    missing = [i for i in f.group.instances.values() if i.lifecycle and i not in f.registered and i.id not in f.never_vote]
    return all(i.id in d.reason for i in (*f.registered, *missing)) and str(f.group.desired) in d.reason


@invariant(Action.WAIT)
def waiting_with_what_is_over_says_so(f: Facts, d: Decision) -> bool:
    """If a node keeps its server stopped because its generation was replaced, its sentence says this.

    It also names the generation. This applies while the record cannot be read.
    """
    if d.name not in ("member_stopped", "fact_unknown") or not f.disk.over or f.running or not isinstance(f.seen.record, Unknown):
        return True
    assert f.disk.identity is not None
    return f"generation {f.disk.identity.generation}, which was replaced" in d.reason


@invariant(Action.HALT)
def a_conflict_names_both(f: Facts, d: Decision) -> bool:
    """If a node halts for a conflict, its sentence names both clusters, scopes or generations."""
    if not conflicting(f):
        return True
    disk, record, foreign = f.disk.identity, f.record, f.seen.foreign
    pairs = []
    if record is not None and record.scope != f.seen.me.scope:
        pairs.append((record.scope.region, f.seen.me.scope.region))
    if record is not None and disk is not None and disk.cluster_id != record.cluster_id:
        pairs.append((disk.cluster_id, record.cluster_id))
    if record is not None and disk is not None and disk.generation > record.generation:
        pairs.append((str(disk.generation), str(record.generation)))
    if foreign is not None:
        pairs.append((foreign.cluster_id, record.cluster_id if record else disk.cluster_id if disk else foreign.address))
    return any(a in d.reason and b in d.reason for a, b in pairs)


@invariant(Action.HALT)
def a_halt_gives_the_command(f: Facts, d: Decision) -> bool:
    """If a node halts for a loss, its sentence gives the exact command to continue, or says how to put the missing thing back."""
    choices = " ".join(d.choices)
    return conflicting(f) or "`zkboot " in choices or ("`aws s3api " in choices and f.seen.record is None)


@invariant(Action.HALT)
def a_lost_record_names_what_exists(f: Facts, d: Decision) -> bool:
    """If a node halts for a lost record, its sentence names something that shows that an ensemble existed."""
    if conflicting(f) or f.seen.record is not None:
        return True
    shown = [r.instance_id for r in f.reports.values() if r.identity or r.archives or r.data]
    shown += [a.name for a in f.disk.archives] + (list(f.seen.witnesses) if isinstance(f.seen.witnesses, tuple) else [])
    if f.seen.backup is not None and not isinstance(f.seen.backup, Unknown):
        shown.append(f.seen.backup.name)
    return not shown or any(name in d.reason for name in shown) or "this disk" in d.reason


@invariant(Action.STOP_FOR_INTENT)
def obeying_names_the_command(f: Facts, d: Decision) -> bool:
    """If a node obeys an operator command, its sentence names the command and the instance on which it was typed."""
    intent = f.record.intent if f.record else None
    return intent is not None and intent.command in d.reason and intent.instance_id in d.reason


@invariant(Action.RECONFIGURE, Action.LEAVE)
def a_reconfiguration_names_the_servers(f: Facts, d: Decision) -> bool:
    """The sentence of a reconfiguration names every server that is added, removed or changes its role.

    For a dead server, it also names the instance.
    """
    change = change_of(d)
    named = all(str(i) in d.reason for i in (*(s.id for s in change.joining), *change.leaving))
    gone = [s for s in (f.quorum.configuration.servers if f.quorum else ()) if s.id in change.leaving and f.server_terminated(s)]
    return named and all((f.holder(s) or "") in d.reason for s in gone)


@invariant(Action.COMPLETE_TERMINATION_HOOK)
def letting_go_says_why(f: Facts, d: Decision) -> bool:
    """If termination continues, the sentence names Auto Scaling, or the desired capacity 0."""
    at_zero = f.quorum is None and f.disk.state is not DiskState.EMPTY
    return "desired capacity is 0" in d.reason or (not at_zero and "Auto Scaling" in d.reason)


@invariant(Action.START, Action.RESTART, Action.REJOIN, Action.HEALTHY, Action.PROVE_QUORUM, Action.COMPLETE_LAUNCH_HOOK)
def a_server_is_named(f: Facts, d: Decision) -> bool:
    """The sentence about this node's server names the server's id, if it has one."""
    begins = d.action is Action.REJOIN and f.member is None
    return (f.id is not None and f"server {f.id}" in d.reason) or f.fenced_creation or begins


@invariant(Action.RESTART)
def a_restart_names_the_time(f: Facts, d: Decision) -> bool:
    """The sentence of a restart says for how long the server ran without serving, or led without committing."""
    unseen = f.seen.condition_ages.get(CONDITION_NO_QUORUM_SEEN)
    seconds = unseen.seconds if f.serving and unseen is not None else f.silence
    return f"{seconds:.0f} s" in d.reason


@invariant(Action.RESEED)
def a_reseed_names_what_is_kept(f: Facts, d: Decision) -> bool:
    """The sentence of a reseed names the survivor, its last zxid, and the lost voters."""
    lost = [v for v in f.voters if f.lost(v)]
    return f.me in d.reason and hex(f.survivors[f.me][1]) in d.reason and all(v.address in d.reason for v in lost)


@invariant(Action.RESTORE)
def a_restore_names_the_backup(f: Facts, d: Decision) -> bool:
    """The sentence of a restore names the backup, its last zxid and its age."""
    backup = f.seen.backup
    if backup is None or isinstance(backup, Unknown):
        return False
    return backup.name in d.reason and hex(backup.zxid) in d.reason and f"{backup.age:.0f} s" in d.reason


@invariant(Action.WAIT)
def waiting_for_an_election_names_who_remains(f: Facts, d: Decision) -> bool:
    """If a node waits for an election or for reports, its sentence names the voters that remain or are lost."""
    if f.seen.quorum is not None or not f.judged or f.unknown or f.seen.terminating is True or f.record is None:
        return True
    if "election" in d.reason:
        return all(v.address in d.reason or (f.holder(v) or v.address) in d.reason for v in f.remaining)
    return (
        "too few" not in d.reason
        or "has the newest data" in d.reason
        or "backup" in d.reason
        or all(v.address in d.reason for v in f.voters if f.lost(v))
    )


@invariant(Action.WAIT)
def waiting_for_reports_names_the_silent(f: Facts, d: Decision) -> bool:
    """If a node waits for reports, its sentence names every living member whose report is missing."""
    if "reports are missing from" not in d.reason or f.record is None:
        return True
    return all(i in d.reason for i in f.living if not f.has_spoken(i))


@invariant(Action.WAIT)
def waiting_for_the_seed_names_it(f: Facts, d: Decision) -> bool:
    """If a node waits for a seed, its sentence names the seed and its generation."""
    if d.name != "await_seed" or f.record is None:
        return True
    return f.record.seed in d.reason and str(f.record.generation) in d.reason


@invariant(Action.CREATE, Action.BUILD_SEED, Action.SET_CREATED)
def a_founding_names_its_generation(f: Facts, d: Decision) -> bool:
    """The sentence of a new generation names the generation. For the first one, it names the cluster and the instances."""
    if f.record is None:
        return f.seen.cluster in d.reason and all(i.id in d.reason for i in f.registered)
    return f"generation {f.record.generation}" in d.reason


@invariant(Action.JOIN)
def joining_names_whom(f: Facts, d: Decision) -> bool:
    """If a node joins, its sentence names the leader, or the seed beside which it starts."""
    if f.quorum is not None:
        return f"server {f.quorum.leader}" in d.reason or (f.id is not None and f"server {f.id}" in d.reason)
    return f.record is not None and f.record.seed in d.reason


@invariant(Action.WAIT)
def waiting_for_created_counts(f: Facts, d: Decision) -> bool:
    """If a member waits for `created`, its sentence says how many voters serve, and how many are needed."""
    if f.member is None or not f.serving or f.record is None or f.group is None or f.record.state is GenerationState.CREATED:
        return True
    return f"{f.serving_voters} of {f.target}" in d.reason
