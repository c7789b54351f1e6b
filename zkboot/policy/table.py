"""The whole policy on one page. A cycle reads the table from the top and takes the first row whose conditions all hold.

`zkboot plan --why` and docs/decision-table.md are made from this table. What a row says and does in detail is in the module that
`then` names. The `COMMON_RULES` below the table apply to the decision of every row.

Every row keeps one rule. A server starts from nothing in two ways only: as the seed of a generation, which the record names; or
as a joining server, which cannot vote until the ensemble adds it. And a generation is replaced only when too few of its voters
remain to elect a leader.
"""

# ruff: noqa: PLW0108 - the functions are looked up at each call, so that tests can replace them

from collections.abc import Callable
from enum import Enum
from typing import NamedTuple

from zkboot.model import Decision, DiskState, GenerationState
from zkboot.policy import (
    canary,
    cluster_creation,
    common_rules,
    conflicts,
    damaged_disk,
    dead_hosts,
    deleted_files,
    joining,
    lost_acls,
    majority_lost,
    member,
    no_quorum,
    operator_advice,
    recovery_choices,
    reports,
    rolling_restart,
    server_health,
    terminating,
)
from zkboot.policy.canary_choice import node_is_superseded
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import condition_has_lasted
from zkboot.policy.terms import CONDITION_SERVER_STUCK


class Condition(NamedTuple):
    """A condition in words, and the same in code."""

    text: str
    holds: Callable[[ClusterView], bool]


class RowConditions(tuple[Condition, ...]):
    """The conditions of a row. Each condition may rely on the conditions before it."""

    def __call__(self, view: ClusterView) -> bool:
        return self.first_failed_condition(view) is None

    def first_failed_condition(self, view: ClusterView) -> str | None:
        """Return the text of the first condition that does not hold, or None if all hold."""
        return next((condition.text for condition in self if not condition.holds(view)), None)


class AwaitedEvent(Enum):
    """What a cycle waits for in a row. The sleep after the cycle can end as soon as that changes."""

    NOTHING = 0
    FACTS = 1  # something that is unknown now
    SERVERS = 2
    SEED = 3  # the first write, by which the seed proves its quorum
    INSTANCES = 4
    REPORTS = 5
    DISK = 6  # the repair of this node's own disk


class Row(NamedTuple):
    """One row of the table."""

    number: int  # in JSON and metrics, so it never changes. A new row gets the next number, wherever it stands
    when: Callable[[ClusterView], bool]
    does: str
    why: str
    then: Callable[[ClusterView], Decision]
    awaits: AwaitedEvent = AwaitedEvent.NOTHING
    needs_newest_backup: bool = False  # the cycle must look the newest backup up for this row
    name: str = ""


def when(*conditions: tuple[str, Callable[[ClusterView], bool]]) -> RowConditions:
    return RowConditions(Condition(*condition) for condition in conditions)


def name_rows(**rows: Row) -> tuple[Row, ...]:
    """Return the rows in their order, each with its keyword as its name. These names are printed, and appear in JSON."""
    return tuple(row._replace(name=name) for name, row in rows.items())


SERVER_IS_STOPPED = ("this node's server is stopped", lambda view: not view.observation.server.running)
SERVER_SERVES = ("this node's server serves", lambda view: view.is_serving)
DISK_IS_DAMAGED = ("this node's disk is damaged", lambda view: view.observation.disk.state is DiskState.DAMAGED)
QUORUM_SERVES = ("a quorum of the current generation serves", lambda view: view.quorum is not None)
NODE_IS_MEMBER = ("this node is in the ensemble's configuration", lambda view: view.own_server_entry is not None)
RECORD_IS_ABSENT = ("the cluster record does not exist", lambda view: view.observation.record is None)
COPY_BUCKET_IS_NOT_AHEAD = (
    "the copy bucket is not known to be more than 4 seconds ahead of the backup bucket",
    lambda view: not majority_lost.copy_bucket_is_ahead(view),
)

ROWS = name_rows(
    incurable=Row(
        26,
        when(
            (
                "only this node's server has been down for `ensemble.replace_after`, despite three starts or with an unreadable "
                "disk",
                lambda view: server_health.restarts_failed_to_recover_server(view),
            ),
            (
                "all instances are in service, and no operator command is in progress",
                lambda view: server_health.group_is_stable(view),
            ),
            (
                "no other member has asked for its replacement in the last six hours",
                lambda view: server_health.replacement_rate_limit_allows(view),
            ),
        ),
        "Ask Auto Scaling to replace this instance.",
        "A restart cannot fix a fault such as a read-only disk. The other voters have all the data.",
        server_health.request_own_replacement,
    ),
    mend_log=Row(
        23,
        when(
            (
                "a transaction log on this node is torn (it was only partly written)",
                lambda view: view.observation.disk.has_torn_log,
            ),
            SERVER_IS_STOPPED,
            (
                "this node's data may be needed, because no quorum of its generation continues without it",
                lambda view: damaged_disk.torn_log_may_be_needed(view),
            ),
        ),
        "Repair the transaction log.",
        "A full disk can tear a log. ZooKeeper cannot load that log, although it has every write that this server acknowledged.",
        damaged_disk.repair_torn_log,
        awaits=AwaitedEvent.DISK,
    ),
    archive_damaged=Row(
        24,
        when(
            DISK_IS_DAMAGED,
            SERVER_IS_STOPPED,
            ("there is no quorum, and this node's report is due", lambda view: reports.due_report_state(view) is not None),
        ),
        "Move the data into quarantine. The next cycle reports an empty disk.",
        "This server cannot start with a damaged disk, so the other members must not wait for its vote.",
        damaged_disk.quarantine_damaged_data,
        awaits=AwaitedEvent.DISK,
    ),
    conflict=Row(
        1,
        when(
            (
                "the cluster record, this node, its disk or a leader disagree about the cluster's identity, or an operator "
                "command is in progress",
                lambda view: bool(conflicts.describe_identity_conflict(view)) or conflicts.has_operator_intent(view),
            )
        ),
        "If identities conflict, halt and name both sides. During an operator command, stop the server, keep its data, and "
        "report that data.",
        "The data of two clusters must never mix. An operator command needs every member to be stopped.",
        conflicts.halt_or_stop_for_intent,
    ),
    files_deleted=Row(
        31,
        when(
            QUORUM_SERVES,
            NODE_IS_MEMBER,
            SERVER_SERVES,
            (
                "`myid`, `zkboot.json`, `version-2` or `zoo.cfg` is missing, or its transaction log is newly found deleted",
                lambda view: deleted_files.must_rewrite_files(view),
            ),
            (
                "this node's disk or its report says of which generation the server is",
                lambda view: deleted_files.identity_of_running_server(view) is not None,
            ),
        ),
        "Write the missing files again while the server serves. If its transaction log is deleted, mark the disk as damaged.",
        "The stream, the backups, an election and the next start need these files. Without its log, the server would start "
        "without writes that it has acknowledged.",
        deleted_files.rewrite_files,
    ),
    stuck=Row(
        25,
        when(
            (
                "the health probe shows that this node's server is stuck, or that it leads and its data diverges from that of "
                "most voters",
                lambda view: server_health.server_is_stuck(view),
            ),
            (
                "this fault has lasted for at least a third of `timing.start_limit`",
                lambda view: condition_has_lasted(view, CONDITION_SERVER_STUCK, server_health.stuck_timeout_seconds(view)),
            ),
            (
                "the data survives a restart, because it is on this node's disk or on other voters",
                lambda view: server_health.data_survives_restart(view),
            ),
        ),
        "Stop the server. The next cycle starts it again.",
        "A stuck leader blocks all writes, and ZooKeeper does not elect another leader. A leader with diverged data would pass "
        "that data to each new member.",
        server_health.stop_stuck_server,
    ),
    terminating=Row(
        2,
        when(
            ("Auto Scaling is terminating this instance", lambda view: view.observation.terminating is True),
            (
                "this node holds no cluster data, or the ensemble keeps a quorum without it, or the group is scaled to zero",
                lambda view: terminating.termination_may_continue(view),
            ),
        ),
        "Wait until no DNS record resolves to this instance. Then leave the configuration, stop the server, and let the "
        "termination continue.",
        "The ensemble must keep its quorum while instances are terminated. A terminating leader first makes other terminating "
        "voters observers, so that none of them is elected next. If the group is scaled to zero, the last members first make a "
        "backup. If no instance is in service, the old members stay until a canary has passed.",
        terminating.decide_termination_step,
    ),
    superseded=Row(
        30,
        when(
            (
                "this node is a canary, and its group has got another launch template or is scaled to zero",
                lambda view: node_is_superseded(view.observation),
            ),
            (
                "this node is no member, or the ensemble keeps a quorum without it",
                lambda view: canary.ensemble_can_do_without_canary(view),
            ),
        ),
        "Leave the configuration, stop the server, and abandon the launch hook.",
        "A rollback waits until this launch has ended. In service, the canary would take the place of a sound member.",
        canary.leave_or_abandon_launch,
    ),
    stuck_alone=Row(
        29,
        when(
            (
                "this node's server is the leader, and commits no writes",
                lambda view: server_health.server_is_stuck(view) and server_health.is_stalled_leader(view),
            ),
            (
                "this fault has lasted for at least a third of `timing.start_limit`",
                lambda view: condition_has_lasted(view, CONDITION_SERVER_STUCK, server_health.stuck_timeout_seconds(view)),
            ),
        ),
        "Leave the server running, halt, and name the command that ends the halt.",
        "The disk is damaged, and no other voter has the data. A restart would lose the writes that are only in the server's "
        "memory.",
        server_health.halt_for_stuck_sole_voter,
    ),
    rewrite_record=Row(
        3,
        when(QUORUM_SERVES, RECORD_IS_ABSENT),
        "A member writes the cluster record again from the running ensemble.",
        "A serving quorum proves what the cluster record must contain.",
        member.rewrite_missing_record,
    ),
    member_stopped=Row(
        4,
        when(
            QUORUM_SERVES,
            NODE_IS_MEMBER,
            (
                "this node's server is stopped, or it does not serve and is not adopted yet",
                lambda view: member.is_stopped_or_unadopted(view),
            ),
            ("the state of this node's disk is known", lambda view: view.observation.disk.state is not DiskState.UNKNOWN),
        ),
        "Start the server. If the disk is empty or unusable, move any data into quarantine and join again. A server that is not "
        "adopted yet is left alone.",
        "A member that still has its data can continue. A member that has lost its data must not vote.",
        member.start_or_rejoin_member,
    ),
    member_silent=Row(
        5,
        when(
            QUORUM_SERVES,
            NODE_IS_MEMBER,
            ("this node's server runs but does not serve", lambda view: view.observation.server.running and not view.is_serving),
        ),
        "Wait. If the server makes no progress within `timing.start_limit`, restart it, or join again if the disk is "
        "unusable. The limit doubles with each restart.",
        "A server needs time to load its data, but a hung server does not recover by itself.",
        member.wait_or_restart,
        awaits=AwaitedEvent.SERVERS,
    ),
    rolling_restart=Row(
        27,
        when(
            QUORUM_SERVES,
            NODE_IS_MEMBER,
            (
                "`zkboot restart` has requested this node's restart, or all members are configured for another TLS stage",
                lambda view: rolling_restart.restart_is_due(view),
            ),
            (
                "all members serve, and all instances are in service",
                lambda view: view.is_serving and not rolling_restart.why_no_member_may_restart(view),
            ),
            ("this node is healthy", lambda view: not rolling_restart.why_this_node_cannot_restart(view)),
            (
                "no other member is restarting, and this node, if it leads, is the last to restart",
                lambda view: not rolling_restart.why_another_member_restarts_first(view),
            ),
        ),
        "Note in the cluster record that this node restarts, move to the next TLS stage if that is due, and stop the server. The "
        "next cycle starts it again.",
        "A server reads its TLS stage and the super user's password only when it starts. The other members keep the quorum "
        "meanwhile.",
        rolling_restart.restart_own_server,
    ),
    member_serving=Row(
        6,
        when(QUORUM_SERVES, NODE_IS_MEMBER, SERVER_SERVES),
        "The node is healthy. A new instance completes its launch hook once the other voters have reached its ports, and a "
        "canary must first keep up with the leader, and have enough heap. The leader also makes one reconfiguration per cycle, "
        "if one is due.",
        "With one reconfiguration at a time, the ensemble keeps a quorum at every step.",
        member.decide_for_serving_member,
        awaits=AwaitedEvent.SERVERS,
    ),
    join_unknown=Row(
        7,
        when(
            QUORUM_SERVES,
            (
                "a fact that this node needs in order to join is unknown",
                lambda view: bool(joining.describe_unknown_join_fact(view)),
            ),
        ),
        "Wait, and say which fact is unknown.",
        "Something that cannot be read may still exist, so `zkboot` never treats it as absent.",
        joining.wait_for_unknown_join_fact,
        awaits=AwaitedEvent.FACTS,
    ),
    join=Row(
        8,
        when(QUORUM_SERVES),
        "Join the ensemble: claim a server id, sync the data from the leader, and then become a voter or a spare.",
        "A joining server cannot vote, so servers with empty disks can never outvote a server that has the data.",
        joining.decide_join_step,
        awaits=AwaitedEvent.SERVERS,
    ),
    start_own_data=Row(
        9,
        when(
            # The condition also holds if the fact is unknown: this vote may be the missing one.
            (
                "this node sees no quorum",
                lambda view: view.quorum is None,
            ),
            ("this node has not promised to stay stopped", lambda view: not view.promised_to_stay_stopped),
            (
                "this node's disk has data that can be loaded, or is the disk that this node built as the seed",
                lambda view: view.observation.disk.state is DiskState.DATA or view.is_empty_seed_past_commit_point,
            ),
            ("this node is a voter", lambda view: no_quorum.node_is_voter(view)),
            (
                "the cluster record allows this disk's generation to start, or the cluster record cannot be read",
                lambda view: no_quorum.record_allows_start(view),
            ),
            (
                "this node's server is stopped, or has made no progress for longer than `timing.start_limit`",
                lambda view: not view.observation.server.running or no_quorum.is_stuck_without_quorum(view),
            ),
        ),
        "Start or restart the server with its own data. This works even if AWS is unreachable.",
        "After a reboot or a power cut, the voters elect a leader with the data on their disks.",
        no_quorum.start_with_own_data,
    ),
    correct_report=Row(
        10,
        when(
            (
                "this node's report is outdated, or its server runs on a lost disk or on data of a replaced generation",
                lambda view: no_quorum.must_correct_report_or_stop(view),
            )
        ),
        "Correct the report, or stop the server.",
        "The other nodes use this report to decide whether this node's data is lost.",
        no_quorum.correct_report_or_stop,
    ),
    fact_unknown=Row(
        11,
        when(("a fact that the rows below need is unknown", lambda view: bool(no_quorum.describe_unknown_recovery_fact(view)))),
        "Wait, and say which fact is unknown.",
        "Something that cannot be read may still exist, so `zkboot` never treats it as absent.",
        no_quorum.wait_for_unknown_recovery_fact,
        awaits=AwaitedEvent.FACTS,
    ),
    record_lost=Row(
        12,
        when(
            RECORD_IS_ABSENT,
            (
                "a former cluster has left traces: data, a report, a cluster id marker or a backup",
                lambda view: bool(cluster_creation.describe_former_cluster_traces(view)),
            ),
        ),
        "Halt, and say how to get the cluster record back.",
        "A lost cluster record must never lead to a new, empty cluster.",
        cluster_creation.halt_for_lost_record,
    ),
    await_instances=Row(
        13,
        when(
            RECORD_IS_ABSENT,
            (
                "not all instances of the group have written a report, or this instance may not create the cluster",
                lambda view: cluster_creation.must_wait_to_create_cluster(view),
            ),
        ),
        "Wait for all instances of the group, and name the missing instances.",
        "The members and the size of the majority depend on the number of instances.",
        cluster_creation.wait_for_instances,
        awaits=AwaitedEvent.INSTANCES,
    ),
    create=Row(
        14,
        when(RECORD_IS_ABSENT),
        "Create the cluster: write the cluster record with this node as the seed, and continue as in `build_seed`.",
        "The cluster record is written by compare-and-set, so only one node can become the seed.",
        cluster_creation.create_cluster,
    ),
    build_seed=Row(
        15,
        when(
            (
                "the generation in the cluster record is not marked as created yet",
                lambda view: view.record is not None and view.record.state is not GenerationState.CREATED,
            ),
            ("this node is the seed of that generation", lambda view: view.is_seed),
            ("the seed has not reached its commit point", lambda view: view.record is not None and not view.record.started),
            (
                "the data for the seed's disk is available, or the seed's report is outdated",
                lambda view: cluster_creation.can_build_seed_disk(view) or not cluster_creation.own_report_matches_disk(view),
            ),
        ),
        "Build the seed's disk. If writes may be missing, end all client sessions. Write the commit point to the cluster record, "
        "and start the server. If the data is gone, report that instead.",
        "After the commit point, no other node can become the seed of this generation.",
        cluster_creation.build_seed,
    ),
    await_seed=Row(
        16,
        when(
            (
                "another node is the seed, and can still start the generation",
                lambda view: cluster_creation.should_wait_for_seed(view),
            )
        ),
        "Wait for the seed, without a time limit, because it may have the only data. A node without data already starts its "
        "server.",
        "Each node keeps its data of an older generation until the new generation serves.",
        cluster_creation.wait_for_seed,
        awaits=AwaitedEvent.SEED,
    ),
    await_election=Row(
        17,
        when(("enough voters remain to elect a leader", lambda view: not view.majority_is_lost)),
        "Wait until these voters elect a leader.",
        "Voters that are only stopped or unreachable may come back with newer data.",
        majority_lost.wait_for_election,
        awaits=AwaitedEvent.SERVERS,
    ),
    await_reports=Row(
        18,
        when(
            (
                "this node has only just found that too few voters remain, or a surviving member's report is missing",
                lambda view: majority_lost.is_too_early_to_recover(view),
            )
        ),
        "Wait for a short grace period, and until every surviving member has reported.",
        "The member with the newest data must be known before any node begins a new generation.",
        majority_lost.wait_for_reports,
        awaits=AwaitedEvent.REPORTS,
    ),
    reseed=Row(
        19,
        when(
            (
                "a surviving member has data of the last created generation, or of a later one",
                lambda view: bool(view.ranked_survivor_data),
            ),
            ("no backup is newer than that data", lambda view: not majority_lost.backup_is_newer_than_survivors(view)),
            (
                "the stream can be read, or that data provably has every acknowledged write",
                lambda view: not majority_lost.unreadable_stream_may_be_newer(view),
            ),
            (
                "`ensemble.require_lossless` is off, or that data provably has every acknowledged write",
                lambda view: majority_lost.reseed_is_safe_enough(view),
            ),
            COPY_BUCKET_IS_NOT_AHEAD,
        ),
        "The member with the newest data (the highest epoch, then the highest zxid) becomes the seed of a new generation.",
        "The new generation keeps every write that a surviving member has.",
        majority_lost.reseed_from_newest_survivor,
        needs_newest_backup=True,
    ),
    restore=Row(
        20,
        when(
            (
                "the newest backup is newer than the data of every surviving member, and `ensemble.auto_restore` allows its age",
                lambda view: majority_lost.may_restore_automatically(view),
            ),
            (
                "`ensemble.require_lossless` is off, or that backup provably has every acknowledged write",
                lambda view: majority_lost.restore_is_safe_enough(view),
            ),
            COPY_BUCKET_IS_NOT_AHEAD,
        ),
        "Restore that backup into a new generation.",
        "The operator decides how old a backup may be for an automatic restore. By default, a backup of any age is restored if "
        "the shutdown reports prove that the restore is lossless.",
        majority_lost.restore_newest_backup,
        needs_newest_backup=True,
    ),
    create_again=Row(
        21,
        when(
            (
                "the creation of the cluster never finished, and no data of the cluster exists",
                lambda view: majority_lost.cluster_never_had_data(view),
            ),
            (
                "`ensemble.require_lossless` is off, or the lost seed's server has provably never run",
                lambda view: majority_lost.new_creation_is_safe_enough(view),
            ),
        ),
        "Create the cluster again.",
        "The first seed was lost before any data was written.",
        majority_lost.create_cluster_again,
        needs_newest_backup=True,
    ),
    operator_chooses=Row(
        22,
        when(("no row above applies", lambda view: True)),
        "Halt, and list the commands that an operator can choose from.",
        "Each choice may lose data, so `zkboot` leaves the decision to an operator.",
        recovery_choices.halt_with_recovery_choices,
        needs_newest_backup=True,
    ),
)
ROWS_BY_NUMBER = {row.number: row for row in ROWS}

COMMON_RULES = {
    common_rules.halt_if_cluster_moved: (
        "If the cluster has moved, or if this cluster is a rehearsal, the node halts instead of a reseed or restore."
    ),
    common_rules.halt_if_stream_forked: (
        "If the members have gone back to older data, so that the stream has another past, the node halts instead of a reseed or "
        "restore."
    ),
    lost_acls.contain_lost_acls: (
        "A new member that has lost ACLs stays out of service while another member may have them, unless a voter is down. A "
        "leader that cannot read an ACL restarts, if the other voters are a quorum. Otherwise lost ACLs only add a warning."
    ),
    common_rules.wait_if_paused: (
        "During a pause, the node waits instead of starting a server, changing the members or touching the data."
    ),
    dead_hosts.release_or_keep_dead_hosts: (
        "If a recovery waits only for instances that do not respond, a new instance completes its launch hook early, so that "
        "Auto Scaling can replace the next of them. The nodes extend the termination hooks of these instances instead during a "
        "pause, and if the ensemble could not recover by itself when the hooks end, or if that is unknown. While an "
        "operator command waits, they extend the hooks only during a pause and with `ensemble.require_lossless`."
    ),
    common_rules.back_off_in_crash_loop: (
        "If the server has exited soon after each of five starts in a row, the node waits half of `timing.start_limit` between "
        "two starts."
    ),
    common_rules.apply_health_symptoms: (
        "A server that fails its health probe is not healthy. Overload, divergence from the leader and a full heap only add a "
        "warning to the message."
    ),
    common_rules.explain_waiting_restart: (
        "If a healthy member still has its rolling restart ahead, its message says what the restart waits for."
    ),
    common_rules.reset_replacement_timer: (
        "The timer for `ensemble.replace_after` starts from zero after a pause, and after each request for a replacement."
    ),
    common_rules.track_wait_duration: "The node keeps track of how long it has been waiting.",
    operator_advice.add_operator_advice: (
        "If a node waits for stopped instances, its next step is to start them. For dead hosts, it names their page. Any other "
        "wait that lasts longer than `timing.start_limit` names a command that shows its cause."
    ),
    # This wait is planned, so it follows the two rules that time a wait and advise on it.
    common_rules.wait_for_dns_expiry: (
        "If the cluster has DNS records, a member that has left delays its termination by 90 seconds, so that the DNS caches of "
        "clients expire."
    ),
    common_rules.extend_lifecycle_hook: (
        "A terminating instance extends its termination hook while it cannot leave yet. A new instance extends its launch hook "
        "if it has data, if a restore is in progress, or if the cluster is paused."
    ),
    common_rules.mark_disk_if_generation_replaced: (
        "If the disk's generation was replaced, the node first notes that on the disk, because S3 may be unreachable at the next "
        "start."
    ),
}


def row_numbers_awaiting(*events: AwaitedEvent) -> tuple[int, ...]:
    """Return the numbers of the rows that wait for one of these events."""
    return tuple(row.number for row in ROWS if row.awaits in events)


def first_failed_condition_of_row(row_number: int, view: ClusterView) -> str:
    """Return the text of that row's first condition that does not hold, or "" if all hold."""
    conditions = ROWS_BY_NUMBER[row_number].when
    return (conditions.first_failed_condition(view) or "") if isinstance(conditions, RowConditions) else ""


def failed_conditions_above_row(view: ClusterView, row_number: int) -> list[tuple[int, str]]:
    """Return the number and the first failed condition of each row above that row."""
    return [
        (above.number, first_failed_condition_of_row(above.number, view))
        for above in ROWS[: ROWS.index(ROWS_BY_NUMBER[row_number])]
    ]
