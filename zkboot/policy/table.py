"""The whole policy on one page. A cycle reads the table from the top and takes the first row whose conditions all hold.

`zkboot plan --why` and docs/policy.md are made from this table. What a row says and does in detail is in the module that `then`
names. The `COMMON_RULES` below the table apply to the decision of every row.

Every row keeps one rule. A server starts from nothing in two ways only: as the seed of a generation, which the record names; or
as a joining server, which cannot vote until the ensemble adds it. And a generation is replaced only when too few of its voters
remain to elect a leader.
"""

# ruff: noqa: PLW0108 - the functions are looked up at each call, so that tests can replace them

from collections.abc import Callable
from enum import Enum
from typing import NamedTuple

from zkboot.model import Decision, DiskState, State
from zkboot.policy import (
    advice,
    conflicts,
    creating,
    damage,
    health,
    joining,
    majority_lost,
    member,
    no_quorum,
    reports,
    rolling,
    rules,
    terminating,
)
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.shared import lasting
from zkboot.policy.terms import STUCK


class Condition(NamedTuple):
    """A condition in words, and the same in code."""

    text: str
    holds: Callable[[ClusterView], bool]


class When(tuple[Condition, ...]):
    """The conditions of a row. Each condition may rely on the conditions before it."""

    def __call__(self, w: ClusterView) -> bool:
        return self.missing(w) is None

    def missing(self, w: ClusterView) -> str | None:
        """Return the text of the first condition that does not hold, or None if all hold."""
        return next((condition.text for condition in self if not condition.holds(w)), None)


class Awaits(Enum):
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
    awaits: Awaits = Awaits.NOTHING
    compares_backups: bool = False  # the cycle must look the newest backup up for this row
    name: str = ""


def when(*conditions: tuple[str, Callable[[ClusterView], bool]]) -> When:
    return When(Condition(*condition) for condition in conditions)


def named(**rows: Row) -> tuple[Row, ...]:
    """Return the rows in their order, each with its keyword as its name. These names are printed, and appear in JSON."""
    return tuple(row._replace(name=name) for name, row in rows.items())


STOPPED = ("this node's server is stopped", lambda w: not w.seen.server.running)
DAMAGED = ("the disk is damaged", lambda w: w.seen.disk.state is DiskState.DAMAGED)
QUORUM = ("a quorum of this generation serves", lambda w: w.quorum is not None)
MEMBER = ("its configuration contains this node", lambda w: w.own_server is not None)
NO_RECORD = ("the cluster has no record", lambda w: w.seen.record is None)
COPY_NOT_AHEAD = ("the copy is not known to have more", lambda w: not majority_lost.copy_is_ahead(w))

ROWS = named(
    incurable=Row(
        26,
        when(
            ("only this server is down for `ensemble.replace_after`, despite three starts", lambda w: health.is_incurable(w)),
            ("all instances are in service, and no operator command is in progress", lambda w: health.is_calm(w)),
            ("no other member has asked for its replacement in six hours", lambda w: health.is_first(w)),
        ),
        "Ask Auto Scaling to replace this instance.",
        "No restart cures a read-only disk, and the other voters have all data.",
        health.replace,
    ),
    mend_log=Row(
        23,
        when(
            ("a transaction log is torn", lambda w: w.seen.disk.torn),
            STOPPED,
            ("its data may be needed: no quorum of its generation goes on without it", lambda w: damage.is_needed(w)),
        ),
        "Mend the log.",
        "ZooKeeper cannot load a log that a full disk has torn, although it holds every write that this server acknowledged.",
        damage.mend,
        awaits=Awaits.DISK,
    ),
    archive_damaged=Row(
        24,
        when(DAMAGED, STOPPED, ("there is no quorum, and a report is due", lambda w: reports.due_report(w) is not None)),
        "Move the data to an archive. The next turn reports an empty disk.",
        "The other members must not wait for a vote that cannot come.",
        damage.archive,
        awaits=Awaits.DISK,
    ),
    conflict=Row(
        1,
        when(
            (
                "two things belong to different clusters, or an operator command is in progress",
                lambda w: bool(conflicts.conflict(w)) or conflicts.commanded(w),
            )
        ),
        "Halt and name both things. For a command: stop the server, keep its data, and report it.",
        "Data of two clusters must never mix, and a command needs every member to stand still.",
        conflicts.halt_or_obey,
    ),
    stuck=Row(
        25,
        when(
            (
                "its pulse shows that its server is stuck, or leads with another tree than most voters",
                lambda w: health.is_stuck(w),
            ),
            ("that has lasted for a third of `timing.start_limit`, or more", lambda w: lasting(w, STUCK, health.patience(w))),
            ("the data is on its disk, or on other voters", lambda w: health.data_outlasts_server(w)),
        ),
        "Stop the server. The next turn starts it.",
        "A stuck leader stops all writes, and ZooKeeper elects no other. New members copy the leader's tree.",
        health.stop_stuck,
    ),
    terminating=Row(
        2,
        when(
            ("Auto Scaling is terminating this instance", lambda w: w.seen.terminating is True),
            (
                "it holds no cluster data, or the ensemble keeps a quorum without it, or the group shrinks to zero",
                lambda w: terminating.can_go(w),
            ),
        ),
        "Once no DNS record leads here: leave the configuration, stop the server, and let the termination continue.",
        "The ensemble must keep its quorum while instances go. A leader first takes the votes of other terminating voters. "
        "The last ones make a backup first.",
        terminating.go,
    ),
    stuck_alone=Row(
        29,
        when(
            ("its server leads, and commits nothing", lambda w: health.is_stuck(w) and health.is_stalled_leader(w)),
            ("that has lasted for a third of `timing.start_limit`, or more", lambda w: lasting(w, STUCK, health.patience(w))),
        ),
        "Leave the server running, halt, and name the commands that end it.",
        "Its disk is damaged, and no other voter has the data: a restart would lose what only its memory holds.",
        health.halt_stuck,
    ),
    rewrite_record=Row(
        3,
        when(QUORUM, NO_RECORD),
        "Write the record again from the live ensemble.",
        "A quorum that serves is the proof of what the record must say.",
        member.restore_record,
    ),
    member_stopped=Row(
        4,
        when(
            QUORUM,
            MEMBER,
            ("its server is stopped, or zkboot does not manage it yet", lambda w: member.idle(w)),
            ("the state of its disk is known", lambda w: w.seen.disk.state is not DiskState.UNKNOWN),
        ),
        "Start the server. If its disk is damaged or empty, archive the disk and join again.",
        "A member with its own data can go on. One without may not vote.",
        member.start,
    ),
    member_silent=Row(
        5,
        when(QUORUM, MEMBER, ("its server runs but does not serve", lambda w: w.seen.server.running and not w.serves)),
        "Wait. Restart the server if that lasts longer than a start may take.",
        "Loading the data takes time, and a hung server does not recover by itself.",
        member.wait_or_restart,
        awaits=Awaits.SERVERS,
    ),
    rolling_restart=Row(
        27,
        when(
            QUORUM,
            MEMBER,
            ("`zkboot restart` has named it, or all members wish another TLS level", lambda w: rolling.is_due(w)),
            ("all members serve, and all instances are in service", lambda w: w.serves and not rolling.unsettled(w)),
            ("this node is healthy", lambda w: not rolling.unfit(w)),
            ("no other member restarts, and the leader is the last", lambda w: not rolling.ahead(w)),
        ),
        "Name this node in the record, take one step of TLS if that is due, and stop the server. The next turn starts it.",
        "A server reads its TLS level and the super password only at its start. The others keep the quorum.",
        rolling.roll,
    ),
    member_serving=Row(
        6,
        when(QUORUM, MEMBER, ("its server serves", lambda w: w.serves)),
        "Healthy. A new instance comes into service, a canary only after its comparison. The leader also makes one change of "
        "members per turn, if one is due.",
        "One change at a time keeps a quorum at every step.",
        member.serve,
        awaits=Awaits.SERVERS,
    ),
    join_unknown=Row(
        7,
        when(QUORUM, ("a fact that decides this node's place is unknown", lambda w: bool(joining.undecided(w)))),
        "Wait, and name the fact.",
        "Unknown is never treated as absent.",
        joining.wait_for_fact,
        awaits=Awaits.FACTS,
    ),
    join=Row(
        8,
        when(QUORUM),
        "Join: claim a server id, copy the data from the leader, then become a voter or a spare.",
        "A joining server cannot vote, so an empty disk can never outvote a full one.",
        joining.join,
        awaits=Awaits.SERVERS,
    ),
    start_own_data=Row(
        9,
        when(
            ("no quorum is seen", lambda w: w.quorum is None),  # also if that is unknown: this vote may be the missing one
            ("this node has not promised to stay stopped", lambda w: not w.promised),
            (
                "its disk can be loaded, or is the one that it built as the seed",
                lambda w: w.seen.disk.state is DiskState.DATA or w.fenced_creation,
            ),
            ("this node is a voter", lambda w: no_quorum.votes(w)),
            ("the record allows this disk's generation to start, or cannot be read", lambda w: no_quorum.record_lets(w)),
            (
                "its server is stopped, or has made no progress for longer than a start may take",
                lambda w: not w.seen.server.running or no_quorum.stuck(w),
            ),
        ),
        "Start or restart the server with its own data. This needs no AWS.",
        "After a reboot or a power cut the voters elect a leader from what they hold.",
        no_quorum.start_with_own_data,
    ),
    correct_report=Row(
        10,
        when(
            (
                "this node's report is outdated, or its server runs on data that it may not use",
                lambda w: no_quorum.report_is_wrong(w),
            )
        ),
        "Correct the report, or stop the server.",
        "Other nodes decide by this report whether the data is lost.",
        no_quorum.correct_report,
    ),
    fact_unknown=Row(
        11,
        when(("a fact that decides is unknown", lambda w: bool(no_quorum.unknown(w)))),
        "Wait, and name the fact.",
        "Unknown is never treated as absent.",
        no_quorum.wait_for_fact,
        awaits=Awaits.FACTS,
    ),
    record_lost=Row(
        12,
        when(NO_RECORD, ("something of an older ensemble exists", lambda w: bool(creating.remains(w)))),
        "Halt, and say how to put the record back.",
        "A lost record must never lead to a new, empty cluster.",
        creating.halt_record_lost,
    ),
    await_instances=Row(
        13,
        when(
            NO_RECORD,
            ("instances are missing, or this one may not create the cluster", lambda w: creating.incomplete(w)),
        ),
        "Wait for all instances of the group, and name those that are missing.",
        "Membership and majority depend on how many there are.",
        creating.wait_for_instances,
        awaits=Awaits.INSTANCES,
    ),
    create=Row(
        14,
        when(NO_RECORD),
        "Create the cluster: write its record with this node as the seed, and go on as `build_seed` does.",
        "The record is written by compare-and-set, so only one node can be the seed.",
        creating.create,
    ),
    build_seed=Row(
        15,
        when(
            (
                "the record's generation is not created yet",
                lambda w: w.record is not None and w.record.state is not State.CREATED,
            ),
            ("this node is its seed", lambda w: w.is_seed),
            ("the seed has not started yet", lambda w: w.record is not None and not w.record.started),
            (
                "the seed's disk can be built, or its report is outdated",
                lambda w: creating.buildable(w) or not creating.reported_true(w),
            ),
        ),
        "Build the seed's disk. If writes may be missing, end all sessions. Mark the record as started, and start the server.",
        "Once the record says so, no other node can take the seed's place.",
        creating.build_seed,
    ),
    await_seed=Row(
        16,
        when(("another node is the seed and can still finish", lambda w: creating.beside_seed(w))),
        "Wait for the seed, without a limit: if it never leads, terminate it. A node without data starts its server now.",
        "Data of an older generation is kept until the new one serves.",
        creating.wait_for_seed,
        awaits=Awaits.SEED,
    ),
    await_election=Row(
        17,
        when(("enough voters remain to elect a leader", lambda w: not w.too_few)),
        "Wait for their election.",
        "Voters that are only stopped or unreachable may come back with newer data.",
        majority_lost.wait_for_election,
        awaits=Awaits.SERVERS,
    ),
    await_reports=Row(
        18,
        when(("too few voters were found only just now, or a report is missing", lambda w: majority_lost.too_early(w))),
        "Wait until every living member has reported.",
        "The member with the newest data must be found before any node goes on.",
        majority_lost.wait_for_reports,
        awaits=Awaits.REPORTS,
    ),
    reseed=Row(
        19,
        when(
            ("a living member holds data that counts", lambda w: bool(w.holdings)),
            ("no backup is newer", lambda w: not majority_lost.backup_is_ahead(w)),
            (
                "the stream can be read, or that data lacks no write",
                lambda w: not majority_lost.stream_may_be_ahead(w),
            ),
            COPY_NOT_AHEAD,
        ),
        "The member with the newest data (the highest epoch, then the highest zxid) becomes the seed of a new generation.",
        "Everything that any survivor holds is kept.",
        majority_lost.reseed,
        compares_backups=True,
    ),
    restore=Row(
        20,
        when(("a backup is newer, and `auto_restore` allows its age", lambda w: majority_lost.may_restore(w)), COPY_NOT_AHEAD),
        "Restore that backup into a new generation.",
        "The operator sets how much age is acceptable. By default any age is, if last reports prove that nothing is lost.",
        majority_lost.restore,
        compares_backups=True,
    ),
    create_again=Row(
        21,
        when(("the cluster was never created, and no data of it exists", lambda w: majority_lost.nothing_was_written(w))),
        "Create the cluster again.",
        "The first seed died before anything was written.",
        majority_lost.create_again,
        compares_backups=True,
    ),
    operator_chooses=Row(
        22,
        when(("no row above applies", lambda w: True)),
        "Halt, and list the commands that an operator can choose from.",
        "Each choice loses something, so zkboot does not choose.",
        majority_lost.halt_with_choices,
        compares_backups=True,
    ),
)
BY_NUMBER = {row.number: row for row in ROWS}

RULES = {
    rules.stay_behind: "If the data goes on in another cluster, or this is a rehearsal, halt instead of a reseed or restore.",
    rules.pause: "During a pause, wait instead of starting a server, changing the members or touching the data.",
    rules.crash_loop: "If the server has ended soon after five starts in a row, wait half of `timing.start_limit` for the next.",
    rules.symptoms: "A server with a bad pulse is not healthy. Overload, a tree that differs and a full heap are warnings.",
    rules.restart_waits: "A healthy member with a rolling restart ahead says what it waits for.",
    rules.replace_later: "The time until a replacement begins again after a pause, and after each request.",
    rules.outlive_names: "With DNS records, a member that has left lets its termination continue only after 90 seconds.",
    rules.time_the_wait: "A node notes since when it waits.",
    advice.name_a_command: "A wait names a command after `timing.start_limit`; at once if it is for a stopped instance.",
    rules.keep_hook: "Extend the lifecycle hook if this instance cannot go yet, or is new and has data, restores or is paused.",
    rules.mark_replaced: "If the disk's generation was replaced, first note that on the disk: S3 may be away at the next start.",
}


def awaiting(*what: Awaits) -> tuple[int, ...]:
    """Return the numbers of the rows that wait for one of these events."""
    return tuple(row.number for row in ROWS if row.awaits in what)


def failing(number: int, w: ClusterView) -> str:
    """Return the text of that row's first condition that does not hold, or "" if all hold."""
    found = BY_NUMBER[number].when
    return (found.missing(w) or "") if isinstance(found, When) else ""


def why_not(w: ClusterView, row: int) -> list[tuple[int, str]]:
    """Return the number and the first failed condition of each row above that row."""
    return [(above.number, failing(above.number, w)) for above in ROWS[: ROWS.index(BY_NUMBER[row])]]
