"""The one question of each form of `zkboot rescue`. This module does no I/O."""

from collections.abc import Iterator
from typing import NamedTuple

from zkboot.policy.lost_periods import describe_period
from zkboot.remote.ensemble_facts import find_surviving_data
from zkboot.remote.fact_types import Condition
from zkboot.rescue import bring_back
from zkboot.rescue.facts import Host, RescueFacts
from zkboot.rescue.steps import Consent, is_suspension_in_force, list_hosts_at_risk, list_ids
from zkboot.text import escape_unprintable, format_table


class Question(NamedTuple):
    details: list[str]  # lines
    effect: str  # continues the sentence "`zkboot rescue` ..."


def describe_hosts(facts: RescueFacts) -> list[str]:
    """Return the lines of a table of all instances."""
    zxids = {disk.instance_id: f"{disk.rank[1]:#x}" for disk in facts.surviving_disks}
    rows = (
        (
            host.id,
            host.member.zone,
            "voter" if host.id in facts.voter_ids else "no vote",
            host.member.lifecycle,
            _describe_state(host),
            zxids.get(host.id, "-"),
        )
        for host in facts.hosts
    )
    return format_table([("instance", "zone", "role", "lifecycle", "state", "reported data"), *rows])


def _describe_state(host: Host) -> str:
    marks = {"impaired": host.ec2.is_impaired, "unhealthy": host.member.unhealthy, "spot": host.ec2.is_spot}
    return ", ".join([host.condition, *(mark for mark, applies in marks.items() if applies)])


def ask_to_bring_back(facts: RescueFacts, consent: Consent) -> Question:
    to_stop = [host for host in facts.hosts if consent.covers(host)]
    to_start = bring_back.list_hosts_to_start(facts)
    at_risk = list_hosts_at_risk(facts) if to_stop or is_suspension_in_force(facts) else []
    if facts.quorum_serves and not at_risk:
        return _ask_to_end_protection(facts)
    details = []
    if in_hook := [host for host in to_stop if not host.is_in_service]:
        details.append(f"the risk for {list_ids(in_hook)}: {bring_back.HOOK_RISK}")
    if not facts.quorum_serves and not facts.are_enough(h for h in facts.hosts if h.is_up or h in to_stop or h in to_start):
        to_name = bring_back.list_hosts_to_name(facts, consent.named)
        details.append("these hosts are too few for a quorum" + (f": {bring_back.advise_naming(to_name)}" if to_name else ""))
    if to_stop or at_risk:
        details.append("once a quorum serves with every write, Auto Scaling deletes each host that cannot return, and its disk")
    hosts_by_effect = {
        "suspends Auto Scaling's replacement, pauses the cluster, and stops and starts": to_stop,
        "forces the stop of": [host for host in to_start if host.condition is Condition.STOPPING],
        "starts": to_start,
    }
    effect = ", and ".join(f"{words} {list_ids(hosts)}" for words, hosts in hosts_by_effect.items() if hosts) or "stops no host"
    return Question(
        [*details, *_describe_what_ends(facts)], f"{effect}. It ends the pause and the suspension when a quorum can serve"
    )


def _ask_to_end_protection(facts: RescueFacts) -> Question:
    in_force = {"the pause": facts.cluster.pause, "the suspension": is_suspension_in_force(facts)}
    ended = " and ".join(name for name, applies in in_force.items() if applies)
    return Question(["a quorum serves, so there is nothing to rescue", *_describe_what_ends(facts)], f"only ends {ended}")


def ask_to_give_up(facts: RescueFacts, consent: Consent) -> Question:
    data = find_surviving_data(facts.cluster)
    if facts.quorum_serves:
        return ask_to_bring_back(facts, consent)
    if data is None or consent.surviving_zxid is None:  # then no host is left to terminate
        return Question(list(_describe_what_ends(facts)), "terminates no host, and waits for a quorum")
    doomed = [host for host in facts.hosts if consent.covers(host) and host.condition is not Condition.SHUTTING_DOWN]
    details = [
        f"the newest data that survives: up to transaction {data.zxid:#x}, in {data.place}",
        f"the writes that may be lost: {describe_period(data.current_at, None)}; all sessions end",
        "first stop the applications that must not see older data, such as Kafka; see docs/after-lost-writes.md",
        *_describe_what_ends(facts),
        *_describe_way_without_loss(facts),
    ]
    terminates = f"TERMINATES {list_ids(doomed)}, which deletes their disks, and " if doomed else ""
    return Question(details, f"with --accept-data-loss {terminates}continues from the data in {data.place}")


def _describe_way_without_loss(facts: RescueFacts) -> Iterator[str]:
    """Name the other form of the command, if the hosts that it would bring back are enough for a quorum."""
    returning = [*bring_back.list_hosts_to_stop(facts, ()), *bring_back.list_hosts_to_start(facts)]
    up = [host for host in facts.hosts if host.is_up]
    to_name = bring_back.list_hosts_to_name(facts, ())
    if returning and not any(host.is_off for host in returning) and facts.are_enough([*up, *returning]):
        hosts = list_ids(returning)
        yield f"TRY THIS FIRST: without --accept-data-loss, `zkboot rescue` can bring {hosts} back, and loses nothing"
        return
    if returning and facts.are_enough([*up, *returning]):
        yield f"without --accept-data-loss, `zkboot rescue` loses nothing if EC2 can start {list_ids(returning)} again"
    if to_name and facts.are_enough([*up, *returning, *to_name]):
        yield f"a way that may lose nothing: {bring_back.advise_naming(to_name)}"


def _describe_what_ends(facts: RescueFacts) -> Iterator[str]:
    """The command cannot tell its own pause and suspension from those of somebody who maintains the cluster."""
    if facts.cluster.pause:
        yield escape_unprintable(f"the cluster is already {facts.cluster.pause}: this command will end that pause")
    if is_suspension_in_force(facts):
        yield "Auto Scaling's replacement is already suspended: this command will resume HealthCheck and ReplaceUnhealthy"
