"""The input and the output of the policy: the observation of one cycle, and the decision."""

from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

from zkboot.model.ensemble import Change, Level
from zkboot.model.facts import (
    Backup,
    Comparison,
    ConditionAge,
    Disk,
    Foreign,
    Group,
    Limits,
    Me,
    Process,
    Quorum,
    Unknown,
    Vitals,
)
from zkboot.model.stored import Holds, Record, Report


class Places(NamedTuple):
    """The names of the lifecycle hooks, folders and logs that a decision may refer to."""

    launch_hook: str = ""
    termination_hook: str = ""
    archives: str = ""
    logs: str = ""  # which log to read, in words


class Observation(NamedTuple):
    """All facts that one cycle has observed."""

    me: Me
    limits: Limits
    cluster: str
    terminating: bool | Unknown  # Auto Scaling is terminating this instance
    record: Record | None | Unknown
    reports: Mapping[str, Report] | Unknown
    group: Group | Unknown
    witnesses: tuple[str, ...] | Unknown  # the cluster id markers that exist ("SSM parameter /zkboot/a/cluster-id")
    backup: Backup | None | Unknown  # the newest backup; read only if the decision needs it
    disk: Disk
    server: Process
    quorum: Quorum | None | Unknown
    foreign: Foreign | None = None
    date: float = 0.0  # S3's clock when the record was read, before this node's disk; 0 without a record
    condition_ages: Mapping[str, ConditionAge] = {}
    restarts: int = 0  # restarts of this node's server since it last served in a quorum
    comparison: Comparison | None | Unknown = None  # read only if this node is the canary
    bucket: str = ""  # the bucket of the cluster record, for messages
    places: Places = Places()
    vitals: Vitals = Vitals()
    pause: str = ""  # until when the cluster is paused, in words; read only if a pause would block the decision
    starts: int = 0  # starts of this node's server that followed each other within `Limits.start`
    since_start: float = float("inf")  # since the last of those starts
    since_report: float = float("inf")  # since this node last wrote a report that was due
    tls_wish: Level = Level.PLAIN  # by this node's settings
    moved: str = ""  # says that the cluster's data continues elsewhere; read together with the backup
    named: bool | Unknown = False  # a DNS record leads to this node; read only while it is terminating
    parameter: str = ""  # the entry of `witnesses` that is in SSM
    asked_to_leave: bool = False  # this instance counts as terminating because of `zkboot leave`
    copy: str = ""  # how to restore from the copy bucket, if it has the newest data; read only for a halt
    # The newest state in the copy bucket, if only that bucket has some writes. Read only if a new generation may lose writes.
    copy_ahead: Backup | None | Unknown = None


class Action(StrEnum):
    """What a cycle does. Each action except `halt`, `wait` and `healthy` is one function in `actions`."""

    HALT = "halt"
    OBEY = "obey"  # for an operator's command: stop the server, keep it stopped, and report
    WAIT = "wait"
    LEAVE = "leave"
    LET_GO = "let go"  # let the termination of this instance continue
    ADOPT = "adopt"
    START = "start"
    REJOIN = "rejoin"  # quarantine data that cannot be used, and join again
    RESTART = "restart"
    HEALTHY = "healthy"
    PROVE = "prove"  # prove the quorum with a write of the identity znode
    SET_CREATED = "set created"
    LET_IN = "let in"  # let Auto Scaling put this instance into service
    ABANDON = "abandon"  # end the launch: Auto Scaling terminates this instance
    RECONFIGURE = "reconfigure"
    JOIN = "join"
    REPORT = "report"  # replace an outdated report
    WITHDRAW = "withdraw"  # end the promise of an `empty` report, so that the server may start again
    CREATE = "create"
    SEED = "seed"  # build the seed's disk, mark the record as started, and start the server
    STOP = "stop"  # stop a server that runs on data that it may not use
    RESEED = "reseed"
    RESTORE = "restore"
    STOP_STUCK = "stop stuck"  # stop a server that says that it serves, and does not work
    REPLACE = "replace"  # ask Auto Scaling to replace this instance
    ROLL = "rolling restart"  # stop a healthy server, as the next of a rolling restart
    MEND = "mend"  # repair a torn transaction log
    ARCHIVE = "archive"  # move the data of a damaged disk into quarantine


class Code(StrEnum):
    """The machine-readable reason of a decision, if the name of its row is not precise enough. No program may parse the message.

    The metrics contain the code, and other versions of zkboot read the metrics. So a value never changes.
    """

    NONE = ""
    BAD_CANARY = "bad_canary"  # `Decision.detail` says what is worse on it
    BLOCKED = "blocked"  # the node cannot go on; the detail is the cause (`zkboot.loop.blockers`)
    CRASH_LOOP = "crash_loop"
    OTHER_TREE = "other_tree"  # this server's tree differs from the leader's


class Decision(NamedTuple):
    """What this cycle does, and why.

    `conditions` are the timed conditions that hold now. The loop records how long they hold (`Observation.condition_ages`).
    """

    row: int
    action: Action
    reason: str
    change: Change | None = None
    aside: bool = False  # set a pending configuration aside before the start
    back_up: bool = False  # make a final backup before the termination continues
    conditions: tuple[str, ...] = ()
    name: str = ""  # of the row
    choices: tuple[str, ...] = ()  # for the operator after a halt; the reason ends with them
    marks: bool = False  # first mark the disk as replaced
    report: Holds | None = None  # first write this report
    hook: str = ""  # the name of a lifecycle hook
    whole: bool = False  # the next generation begins with every acknowledged write
    pausable: bool = False  # a pause blocks this decision
    tls: Level = Level.PLAIN  # of this server after a rolling restart
    code: Code = Code.NONE
    detail: str = ""  # more about `code`
    warns: bool = False  # the reason has a warning, so it is printed although the node is healthy
    advises: bool = False  # the reason of this wait names a command already
