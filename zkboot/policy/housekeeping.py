"""Decides which housekeeping follows a cycle's action, and whether the next cycle must take it up again."""

from collections.abc import Iterable
from enum import Enum, auto

from zkboot.model import Action, Decision, Observation, TlsStage, Unknown
from zkboot.policy.canary import is_serving_canary
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.dns_names import ALWAYS_LISTED_NUMBERS, ALWAYS_PUBLISHED_NUMBERS, NameLending
from zkboot.policy.terminating import members_to_publish_in_dns


class TaskOutcome(Enum):
    DONE = auto()
    FAILED = auto()
    POSTPONED = auto()  # the task must not do its work now, but may have to do it soon


def does_routine_housekeeping(view: ClusterView, decision: Decision) -> bool:
    """Whether this cycle runs all tasks. A canary does so while it waits, because it may vote or lead for days."""
    return decision.action is Action.HEALTHY or (decision.action is Action.WAIT and is_serving_canary(view))


def should_refresh_secrets(observation: Observation, decision: Decision, tls_stage: TlsStage) -> bool:
    """Whether this node brings its certificates and SASL users up to date. `tls_stage` is the stage of its server.

    A node that cannot read the leader's configuration may lack CAs that the leader has taken over first. With its former CAs it
    never joins or becomes healthy, and its server goes on accepting the keys that they have signed.
    """
    may_lack_new_cas = tls_stage is not TlsStage.PLAIN and isinstance(observation.quorum, Unknown)
    return decision.action is Action.HEALTHY or (decision.action is Action.WAIT and may_lack_new_cas)


def should_update_dns_records(view: ClusterView) -> bool:
    """Whether this node maintains the DNS records. The leader does, and a terminating member to which a record still resolves."""
    return view.quorum is not None and (view.is_leader or view.observation.listed_in_dns is True)


def should_report_foreign_records(is_marked: bool | Unknown) -> bool:
    """Whether foreign DNS records are a failure. The names of a cluster with a moved marker are expected to lead elsewhere."""
    return is_marked is not True


def decide_name_lending(view: ClusterView) -> NameLending:
    """Return which DNS names may be lent, and to which members. While the group is unknown, no further name is lent.

    The connect string has a name for each instance of the voters' group, so the observers' group borrows none.
    """
    assert view.quorum is not None
    members = view.quorum.configuration.servers
    if view.group is None:
        return NameLending(ALWAYS_LISTED_NUMBERS, excluded_ids=frozenset(server.id for server in members))
    member_ids = {server.id for server in members}
    claimants = (view.make_voter_entry(server_id, claim.address) for server_id, claim in view.living_claims.items())
    joiners = [server for server in claimants if server.id not in member_ids and not view.server_is_terminating(server)]
    return NameLending(
        listed_numbers=ALWAYS_PUBLISHED_NUMBERS[: max(view.group_size, len(ALWAYS_LISTED_NUMBERS))],
        reserved_numbers=frozenset(server.id for server in (*members_to_publish_in_dns(view), *joiners)),
        excluded_ids=frozenset(server.id for server in members if view.server_is_in_observer_group(server)),
    )


def quick_checks_may_follow(urgent_outcomes: Iterable[TaskOutcome]) -> bool:
    """Whether the urgent tasks need no further full check.

    The leader of a marked cluster postpones its DNS records. So it keeps making full checks, and takes the records soon after it
    becomes active.
    """
    return all(outcome is TaskOutcome.DONE for outcome in urgent_outcomes)
