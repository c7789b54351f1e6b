"""What is concluded from the facts of a cluster, and when a wait ends."""

import re
from typing import Any

import pytest

from tests.lab.sample_cycle import DATA, IDENTITY, RECORD
from tests.lab.schema import parse_and_validate
from zkboot.cli import remote_status_output
from zkboot.cli.command_hints import HintRewriter
from zkboot.errors import UnknownFact, UsageError, ZkbootError
from zkboot.model import GenerationState, Report, ReportedState, RollingRestart
from zkboot.policy.dns_ownership import SHARED_NAME_PAGE
from zkboot.remote import cluster_health, health_reasons, member_selection, rollout_wait
from zkboot.remote.fact_types import ClusterFacts, GroupInstance, InstanceRefresh, ScalingActivity, SuspendedProcess

FOLLOWS = {"Time": 950, "Quorum": 1, "Znodes": 5, "Decision": "healthy"}
LEADS = FOLLOWS | {"Voters": 3, "Tolerance": 1}
ALONE = {"Time": 990, "Quorum": 0, "Decision": "wait"}
HALTS = ALONE | {"Halted": 1, "Reason": "halted: choose"}


def cluster(*metrics: dict[str, Any], **third: Any) -> ClusterFacts:
    one, two, three = (
        GroupInstance(f"i-{n}", "a", "InService", metrics=told) for n, told in enumerate(metrics or (LEADS, FOLLOWS, FOLLOWS), 1)
    )
    reports = {"i-1": Report("i-1", "", ReportedState.DATA, IDENTITY, 1, 1, DATA, ())}
    return ClusterFacts("orders", 1000, 3, (one, two, three._replace(**third)), RECORD, reports=reports)


def launching(status: str, time: float, **metrics: Any) -> ClusterFacts:
    facts = cluster(LEADS, FOLLOWS, ALONE | metrics, lifecycle="Pending:Wait")
    return facts._replace(activities=(ScalingActivity("Launching a new EC2 instance: i-3", status, "the reason", time),))


def new(*metrics: dict[str, str], outdated: bool = False) -> ClusterFacts:
    told = tuple(map(health_reasons.parse_reason_from_metrics, metrics))
    return cluster(LEADS, FOLLOWS, FOLLOWS | {"Quorum": 0}, lifecycle="Pending:Wait", reasons=told, outdated=outdated)


WELL, OLD = cluster(), cluster(outdated=True)
REFRESHING = OLD._replace(refreshes=(InstanceRefresh("InProgress", 33, "", 900),))
WORSE = {"Reason": "any words", "Code": "bad_canary", "Detail": "its tree differs"}
CRASHES = {"Reason": "any words", "Code": "crash_loop"}
CROWDED = cluster(LEADS | {"ZoneMajority": 1}, FOLLOWS, FOLLOWS)
LEAVING = cluster(lifecycle="Terminating")._replace(desired=2)
NO_CAPACITY = ScalingActivity("Launching a new EC2 instance", "Failed", "no capacity", 900)
NAMELESS = LEADS | {"DnsFailure": 181, "DnsError": "denied"}
MISSES_3 = {"ClosedPorts": {"i-3": [2888, 3888]}}
GIVEN_UP = (SuspendedProcess("zkboot-orders", "Launch", "Administrative suspension"),)
# The facts, the health, what a wait is for, and the obstacle.
CASES = {
    "well": (WELL, "healthy", "", ""),
    "closed ports": (
        cluster(LEADS | MISSES_3, FOLLOWS | MISSES_3, FOLLOWS),
        "degraded",
        "i-1, i-2 cannot connect to i-3 at ports",
        "",
    ),
    "closed ports and no leader": (cluster({}, ALONE | MISSES_3, ALONE), "down", "i-2 cannot connect to i-3", ""),
    "closed ports of a former member": (cluster(LEADS | {"ClosedPorts": {"i-9": [1]}}, FOLLOWS, FOLLOWS), "healthy", "", ""),
    "malformed findings": (
        cluster(LEADS | {"ClosedPorts": {"i-2": 5}, "Notices": 1, "NotInDns": 1}, FOLLOWS, FOLLOWS),
        "healthy",
        "",
        "",
    ),
    "not in DNS": (cluster(LEADS | {"NotInDns": ["i-3"]}, FOLLOWS, FOLLOWS), "degraded", "the DNS name lacks i-3", ""),
    "lost ACLs": (cluster(LEADS, FOLLOWS, FOLLOWS | {"Notices": {"LostAcls": "words"}}), "degraded", "on i-3, words", ""),
    "another notice": (cluster(LEADS, FOLLOWS, FOLLOWS | {"Notices": {"CopyAhead": "words"}}), "healthy", "", ""),
    "a confirmed restore": (WELL._replace(commands_in_preparation=("restore on i-2",)), "degraded", "restore on i-2", ""),
    "a suspension that holds no change up": (WELL._replace(suspended_processes=GIVEN_UP), "degraded", "", ""),
    "a damaged disk": (cluster(LEADS, FOLLOWS, FOLLOWS | {"DiskDamage": "why"}), "degraded", "i-3 serves from memory", ""),
    "two voters in one zone": (CROWDED, "healthy", "in one zone", ""),
    "the third zone is full": (CROWDED._replace(activities=(NO_CAPACITY,)), "healthy", "in one zone", "no capacity"),
    "no rebalancing": (
        CROWDED._replace(suspended_processes=(SuspendedProcess("g", "AZRebalance"),)),
        "healthy",
        "in one zone",
        "AZRebalance is suspended",
    ),
    "Route 53 has just failed": (cluster(NAMELESS | {"DnsFailure": 1}, FOLLOWS, FOLLOWS), "healthy", "DNS records", ""),
    "Route 53 stays away": (cluster(NAMELESS, FOLLOWS, FOLLOWS), "healthy", "DNS records", "DNS records: denied"),
    "no fresh metrics": (cluster({}, {}, {}), "unknown", "unknown", ""),
    "none of the leader": (cluster({}, FOLLOWS, FOLLOWS), "unknown", "unknown", ""),
    "none of a follower": (cluster(LEADS, FOLLOWS, {}), "degraded", "i-3 has not reported", ""),
    "a tree differs": (cluster(LEADS, FOLLOWS, FOLLOWS | {"Code": "other_tree"}), "degraded", "the tree of i-3 differs", ""),
    "the leader misses one": (cluster(LEADS | {"Tolerance": 0}, FOLLOWS, FOLLOWS), "degraded", "the leader has not", ""),
    "one is cut off": (cluster(LEADS, FOLLOWS, ALONE), "degraded", "i-3", ""),
    "one is cut off, and says so": (cluster(LEADS, FOLLOWS, ALONE | {"Reason": "words"}), "degraded", "i-3 has not reported", ""),
    "a blocked member serves": (
        cluster(LEADS, FOLLOWS, FOLLOWS | {"Reason": "words", "Code": "blocked"}),
        "degraded",
        "the health is degraded",
        "",
    ),
    "one is cut off, as the leader knows": (cluster(LEADS | {"Tolerance": 0}, FOLLOWS, ALONE), "degraded", "i-3", ""),
    "two have no quorum": (cluster({}, ALONE, ALONE), "down", "down", ""),
    "writes stall": (cluster(LEADS | {"Quorum": 0, "Impaired": 1}, FOLLOWS | {"Quorum": 0}, {}), "down", "down", ""),
    "halted": (cluster({}, ALONE, HALTS), "halted", "halted", "i-3: halted: choose"),
    "a halt from before the wait": (cluster(LEADS, FOLLOWS, HALTS | {"Time": 900}), "halted", "halted", ""),
    "scaled to zero": (WELL._replace(desired=0, members=()), "off", "", ""),
    "scaled to zero between two stages of TLS": (WELL._replace(desired=0, members=(), tls_stages_left=2), "off", "", ""),
    "scaled up": (WELL._replace(desired=5), "degraded", "2 to launch", ""),
    "scaled down": (WELL._replace(desired=1), "healthy", "2 to terminate", ""),
    "metrics from before the end": (
        WELL._replace(activities=(ScalingActivity("", "Successful", "", 960),)),
        "healthy",
        "confirmed",
        "",
    ),
    "restoring": (
        WELL._replace(record=RECORD._replace(state=GenerationState.RESTORING)),
        "degraded",
        "restoring generation 2",
        "",
    ),
    "refreshing": (REFRESHING, "healthy", "refresh at 33 %", ""),
    "no refresh": (OLD, "healthy", "1 to replace", "i-3 will not be replaced: no instance refresh runs"),
    "a failed refresh": (
        OLD._replace(refreshes=(InstanceRefresh("Failed", 0, "why", 0),)),
        "healthy",
        "replace",
        "is Failed why",
    ),
    "a bad canary": (new({}, WORSE, WORSE, WORSE), "degraded", "launching", "i-3 is bad, so no member is replaced: its tree"),
    "spoilt comparisons": (new(WORSE, {}, WORSE, WORSE), "degraded", "launching", ""),
    "a server that does not start": (new({}, CRASHES), "degraded", "launching", "i-3 ends soon after each start"),
    "a server that says why it does not start": (
        new(CRASHES | {"Detail": "Invalid config"}),
        "degraded",
        "launching",
        "i-3 cannot join: Invalid config",
    ),
    "only the code counts": (
        new({"Code": "of_a_later_version", "Reason": "waiting: the server has ended soon after each of its last 5 starts"}),
        "degraded",
        "launching",
        "",
    ),
    "the canary of the apply before": (new(WORSE, WORSE, WORSE, outdated=True), "degraded", "launching", ""),
    "abandoned": (launching("Cancelled", 990), "degraded", "launching", "did not come into service: the reason"),
    "refused long ago": (launching("Failed", 100)._replace(desired=4), "degraded", "launching", ""),
    "refused, and still wanted": (launching("Failed", 990)._replace(desired=4), "degraded", "1 to launch", "AWS refuses"),
    "refused, and no longer wanted": (launching("Failed", 990), "degraded", "launching", ""),
    "refused, and scaled down": (WELL._replace(desired=1, activities=(NO_CAPACITY,)), "healthy", "2 to terminate", ""),
    "refused, and one leaves": (LEAVING._replace(activities=(NO_CAPACITY,)), "healthy", "1 terminating", ""),
    "abandoned, and one leaves": (
        LEAVING._replace(activities=launching("Cancelled", 990).activities),
        "healthy",
        "terminating",
        "",
    ),
    "refused in a refresh": (
        WELL._replace(refreshes=REFRESHING.refreshes, activities=(NO_CAPACITY._replace(time=990),)),
        "healthy",
        "33 %",
        "refuses",
    ),
    "refused, and the refresh has ended": (OLD._replace(activities=(NO_CAPACITY,)), "healthy", "1 to replace", "AWS refuses"),
    "no S3 yet": (launching("MidLifecycleAction", 900, RecordUnknown=True, Code="blocked"), "degraded", "launching", ""),
    "no S3": (launching("MidLifecycleAction", 600, RecordUnknown=True, Code="blocked"), "degraded", "launching", "a way to S3"),
    "no AWS": (
        launching("MidLifecycleAction", 0)._replace(instances_without_logs=("i-3",)),
        "degraded",
        "launching",
        "a way to AWS",
    ),
    "EC2 is away": (WELL._replace(failed_calls=("ec2 fails",)), "healthy", "ec2 fails", ""),
    "restarting": (
        WELL._replace(record=RECORD._replace(restart=RollingRestart(("i-1", "i-9"), "i-2"))),
        "healthy",
        "2 to restart",
        "",
    ),
    "the leader has just stopped": (WELL._replace(record_written_at=960), "healthy", "not confirmed", ""),
    "TLS is on its way": (WELL._replace(tls_stages_left=2), "healthy", "TLS", ""),
    "TLS is not there": (WELL._replace(tls_stages_left=2, tls_holdouts=("i-1",)), "healthy", "TLS", "zookeeper.tls"),
}


@pytest.mark.parametrize("case", CASES)
def test_health_and_end_of_a_wait(case: str) -> None:
    facts, health, awaited, obstacle = CASES[case]
    assert parse_and_validate(remote_status_output.format_status_json(facts), "overview")[0]["health"] == health
    assert remote_status_output.format_status_text(facts).splitlines()[-1].startswith(f"{health}: ")
    for wanted, found in (
        (awaited, cluster_health.list_unmet_wait_conditions(facts)),
        (obstacle, list(cluster_health.find_rollout_blockers(facts, 800, 920))),
    ):
        assert wanted in "; ".join(map(str, found)) and bool(wanted) == bool(found)


@pytest.mark.parametrize(
    ("status", "message", "cure"),
    [
        ("Failed", "You have requested more vCPU capacity than your current vCPU limit of 5 allows", "raise the region's quota"),
        ("Failed", "The specified instance type is not eligible for Free Tier", "t3.small"),
        ("Cancelled", "Termination Reason: Client.InternalError: Client error on launch", "get-ebs-default-kms-key-id"),
        ("Cancelled", "Client.InvalidKMSKey.InvalidState: The KMS key provided is in an incorrect state", "grant it"),
    ],
)
def test_a_failed_launch_has_its_own_cure(status: str, message: str, cure: str) -> None:
    (obstacle,) = cluster_health.find_rollout_blockers(
        WELL._replace(desired=5, activities=(ScalingActivity("Launching", status, message, 990),))
    )
    assert cure in obstacle.next_step


@pytest.mark.parametrize(("codes", "ends_wait"), [(("blocked", "blocked"), True), (("", "blocked"), False)])
def test_a_new_instance_ends_a_wait_only_if_it_was_blocked_twice(codes: tuple[str, str], ends_wait: bool) -> None:
    facts = launching("MidLifecycleAction", 600, Reason="words", Code="blocked")
    reasons = tuple(health_reasons.UnhealthyReason("words", code) for code in codes)
    facts = facts._replace(members=(*facts.members[:2], facts.members[2]._replace(reasons=reasons)))
    found = [error.problem for error in cluster_health.find_rollout_blockers(facts, 800, 920)]
    assert found == ["i-3 cannot join: words"] * ends_wait


def test_the_tolerance_counts_a_failure_that_the_leader_has_not_reported_yet() -> None:
    assert remote_status_output.format_status_text(cluster(LEADS, FOLLOWS, ALONE)).endswith(
        "2 of 3 instances are known to serve; 0 more may fail"
    )


def test_a_wait_outlasts_a_late_change_a_single_failure_and_an_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    looks = [WELL, launching("Failed", 990), REFRESHING, None, WELL, WELL]

    def look() -> ClusterFacts:
        if facts := looks.pop(0):
            return facts
        raise UnknownFact("no answer")

    monkeypatch.setattr(rollout_wait, "POLL_INTERVAL_SECONDS", 0)
    assert rollout_wait.wait_until_settled(look, print, 3600) == WELL and looks == []
    with pytest.raises(UnknownFact, match=r"is not done after .* refresh at 33 %"):
        rollout_wait.wait_until_settled(lambda: REFRESHING, print, 0)


def test_a_wait_gives_up_only_after_minutes_of_refused_launches(monkeypatch: pytest.MonkeyPatch) -> None:
    def refused(minutes: int) -> ClusterFacts:
        failures = [launching("Failed", 990 + 60 * minute).activities[0] for minute in range(minutes, -1, -1)]
        return launching("Failed", 0)._replace(now=1000 + 60 * minutes, desired=4, activities=tuple(failures))

    monkeypatch.setattr(rollout_wait, "POLL_INTERVAL_SECONDS", 0)
    assert rollout_wait.wait_until_settled(iter([*map(refused, range(4)), WELL, WELL]).__next__, print, 3600) == WELL
    with pytest.raises(ZkbootError, match="AWS refuses to launch an instance: the reason"):
        rollout_wait.wait_until_settled(map(refused, range(8)).__next__, print, 3600)


CHOICES = ["`zkboot reseed` on i-2 continues (a; b)", "`zkboot adopt` here adopts"]


def test_a_halt_is_a_list_of_commands_for_this_machine() -> None:
    fields = {"Reason": "halted: the cause", "Code": "", "Choices": CHOICES}
    shown = remote_status_output.format_status_text(cluster({}, ALONE, HALTS | fields), HintRewriter("orders"))
    assert re.search("halted: the cause; .*`rescuer`.*; an operator must choose:\n", shown) and shown.count("`zkboot reseed") == 1
    assert "\n  - `zkboot reseed --cluster orders --instance i-2` on i-2 continues (a; b)\n" in shown
    assert "\n  - `zkboot adopt --cluster orders --instance i-3` here" in shown


def test_work_goes_to_a_living_follower_and_a_reseed_to_the_newest_data() -> None:
    assert [one.id for one in member_selection.rank_members_for_command(cluster(LEADS, {}, FOLLOWS))] == ["i-3", "i-1", "i-2"]
    assert member_selection.rank_members_for_command(cluster({}, {}, {}, state="running"))[0].id == "i-3", (
        "EC2 tells only of its zone"
    )
    zxids = {"i-1": 5, "i-2": 7, "i-3": 6, "i-terminated": 9}
    reports = {i: Report(i, "", ReportedState.DATA, IDENTITY, 1, 1, DATA._replace(zxid=zxid), ()) for i, zxid in zxids.items()}
    assert member_selection.find_instance_with_newest_data(cluster(HALTS, HALTS, HALTS), reports) == "i-2"
    with pytest.raises(UsageError, match="--instance"):
        member_selection.find_instance_with_newest_data(WELL, reports)
    fresh = {i: report._replace(modified=990) for i, report in reports.items()}
    assert member_selection.find_instance_with_newest_data(cluster({}, {}, {}), fresh) == "i-2", "it needs no metrics"
    with pytest.raises(UsageError, match="`zkboot restore` continues"):
        member_selection.find_instance_with_newest_data(cluster(HALTS, HALTS, HALTS), {})
    with pytest.raises(UsageError, match="choose one of: i-1, i-2, i-3"):
        member_selection.find_member_by_id_prefix(WELL, "i-")


def test_neither_a_voter_that_cannot_be_reached_nor_a_spare_may_fail() -> None:
    facts = cluster(LEADS, FOLLOWS | MISSES_3, FOLLOWS)
    spare = GroupInstance("i-4", "a", "InService", metrics=FOLLOWS | {"Role": "observer"})
    assert remote_status_output.format_status_text(facts._replace(members=(*facts.members, spare))).endswith("0 more may fail")


@pytest.mark.parametrize("desired", [3, 5])
def test_a_suspended_process_is_named_with_its_page_instead_of_an_old_refusal(desired: int) -> None:
    facts = WELL._replace(desired=desired, suspended_processes=GIVEN_UP, activities=(NO_CAPACITY,))
    shown = remote_status_output.format_status_text(facts)
    assert (
        shown.count("Launch is suspended in the group zkboot-orders (Administrative suspension)") == 1
        and "tries again" not in shown
    )
    assert "see docs/troubleshooting.md#auto-scaling-is-suspended" in shown and "resume-processes" not in shown
    assert [error.exit_code for error in cluster_health.find_rollout_blockers(facts)] == ([1] if desired == 5 else [])


@pytest.mark.parametrize("quorum", [{}, {"Quorum": 1}], ids=["0.11.0", ""])
def test_a_blocked_leader_serves_and_a_shared_cause_is_named_once(quorum: dict[str, int]) -> None:
    denied = {"AuthProblem": 1, "AuthError": "the cause"}
    blocked = denied | {"Code": "blocked", "Detail": "the cause"}
    leader = {name: value for name, value in LEADS.items() if name != "Quorum"} | quorum
    facts = cluster(leader | blocked, FOLLOWS | blocked, FOLLOWS | denied)
    for shown in (remote_status_output.format_status_text(facts), rollout_wait.describe_what_remains(facts)):
        assert "i-1 serves, but zkboot on it is blocked: the cause" in shown and shown.count("the cause") == 1
    assert cluster_health.assess_cluster_health(facts).exit_code == 3 and cluster_health.list_unmet_wait_conditions(facts)


def test_a_restart_is_advised_only_if_none_is_under_way() -> None:
    former_users = FOLLOWS | {"AuthProblem": 1, "AuthError": "it accepts the former users; run `zkboot restart`"}
    forgotten = cluster(LEADS, FOLLOWS, former_users)
    assert "run `zkboot restart`" in rollout_wait.describe_what_remains(forgotten)
    for facts in (
        forgotten._replace(record=RECORD._replace(restart=RollingRestart(("i-3",)))),
        forgotten._replace(record_written_at=960),
        cluster(LEADS, FOLLOWS, former_users, outdated=True)._replace(refreshes=REFRESHING.refreshes),
    ):
        assert rollout_wait.describe_what_remains(facts).endswith("it accepts the former users")


def test_the_list_of_clusters_knows_lost_acls_from_the_metric_alone() -> None:
    assert cluster_health.classify_health(LEADS | {"LostAcls": 1}, 3, 3) == "degraded"


def test_foreign_dns_records_get_no_advice_on_routes_and_permissions() -> None:
    advice = "see docs/rehearsals-and-moves.md#two-clusters-have-one-dns-name"
    (blocker,) = cluster_health.find_rollout_blockers(
        cluster(NAMELESS | {"DnsError": f"not ours; {advice}", "DnsConflict": True}, FOLLOWS, FOLLOWS)
    )
    assert (blocker.problem, blocker.next_step) == ("the leader cannot update the DNS records: not ours", advice)


@pytest.mark.parametrize(
    ("is_conflict", "error", "advice"),
    [(True, "not ours", "see docs/"), (False, f"denied; see {SHARED_NAME_PAGE}", "give the subnets a way")],
)
def test_the_words_of_a_present_leader_do_not_choose_the_advice_on_dns(is_conflict: bool, error: str, advice: str) -> None:
    leader = NAMELESS | {"DnsError": error, "DnsConflict": is_conflict}
    (blocker,) = cluster_health.find_rollout_blockers(cluster(leader, FOLLOWS, FOLLOWS))
    assert blocker.next_step.startswith(advice)
