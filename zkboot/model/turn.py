"""What goes into the policy and what comes out of it: the observation of one turn, and the decision."""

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
    """What a decision may have to name."""

    launch_hook: str = ""
    termination_hook: str = ""
    archives: str = ""  # the folder
    logs: str = ""  # which log to read, in words


class Observation(NamedTuple):
    """All facts of one turn."""

    me: Me
    limits: Limits
    cluster: str
    terminating: bool | Unknown  # Auto Scaling is terminating this instance
    record: Record | None | Unknown
    reports: Mapping[str, Report] | Unknown
    group: Group | Unknown
    witnesses: tuple[str, ...] | Unknown  # traces of a cluster outside its record ("SSM parameter /zkboot/a/cluster-id")
    backup: Backup | None | Unknown  # the newest one; read only if the decision needs it
    disk: Disk
    server: Process
    quorum: Quorum | None | Unknown
    foreign: Foreign | None = None
    date: float = 0.0  # S3's clock when the record was read, before this node's disk; 0 without a record
    condition_ages: Mapping[str, ConditionAge] = {}
    restarts: int = 0  # restarts of this node's server since it last served in a quorum
    comparison: Comparison | None | Unknown = None  # read only if this node is the canary
    bucket: str = ""  # which has the record, for messages
    places: Places = Places()
    vitals: Vitals = Vitals()
    pause: str = ""  # until when the cluster is paused, in words; read only if a pause would hold the decision back
    starts: int = 0  # starts of this node's server that followed each other within `Limits.start`
    since_start: float = float("inf")  # seconds since the last of them
    since_report: float = float("inf")  # seconds since this node last wrote a report that was due
    tls_wish: Level = Level.PLAIN  # the level that this node's settings ask for
    moved: str = ""  # that the cluster's data goes on elsewhere, in words; read together with the backup
    named: bool | Unknown = False  # a DNS record leads to this node; read only while it is terminating
    parameter: str = ""  # that one of the witnesses which is in SSM
    asked_to_leave: bool = False  # it counts as terminating because of `zkboot leave`
    copy: str = ""  # how to restore the second bucket, if that has the newest data; read only for a halt
    # The newest state in the second bucket, if only that has some writes. It is read only if a new generation may lose writes.
    copy_ahead: Backup | None | Unknown = None


class Action(StrEnum):
    """What a turn does. Each action except `halt`, `wait` and `healthy` is one function in `actions`."""

    HALT = "halt"
    OBEY = "obey"  # an operator command: stop the server, keep it stopped, and report
    WAIT = "wait"
    LEAVE = "leave"
    LET_GO = "let go"  # let the termination of this instance continue
    ADOPT = "adopt"
    START = "start"
    REJOIN = "rejoin"  # archive a disk that cannot be used, and join again
    RESTART = "restart"
    HEALTHY = "healthy"
    PROVE = "prove"  # prove the quorum with a write of the identity znode
    SET_CREATED = "set created"
    LET_IN = "let in"  # complete the launch hook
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
    ROLL = "rolling restart"  # stop a healthy server in its turn
    MEND = "mend"  # a torn log
    ARCHIVE = "archive"  # a damaged disk


class Code(StrEnum):
    """The reason of a decision for programs, if the name of its row does not tell enough. No program may search the words.

    The metrics have it, and other versions of zkboot read them. So a value never changes.
    """

    NONE = ""
    BAD_CANARY = "bad_canary"  # `Decision.detail` says what is worse on it
    BLOCKED = "blocked"  # the node cannot go on; the detail is the cause (`zkboot.loop.blockers`)
    CRASH_LOOP = "crash_loop"
    OTHER_TREE = "other_tree"  # than the leader's


class Decision(NamedTuple):
    """What this turn does and why. `conditions` hold now; the loop notes how long (`Observation.condition_ages`)."""

    row: int
    action: Action
    reason: str
    change: Change | None = None
    aside: bool = False  # set a pending configuration aside before the start
    back_up: bool = False  # make a last backup before the termination continues
    conditions: tuple[str, ...] = ()
    name: str = ""  # of the row
    choices: tuple[str, ...] = ()  # for the operator after a halt; the reason ends with them
    marks: bool = False  # first mark the disk as replaced
    report: Holds | None = None  # first write this report
    hook: str = ""  # the lifecycle hook to extend
    whole: bool = False  # the next generation begins with every acknowledged write
    pausable: bool = False  # a pause holds it back
    tls: Level = Level.PLAIN  # of this server after a rolling restart
    code: Code = Code.NONE
    detail: str = ""  # belongs to the code
    warns: bool = False  # the reason has a warning, so it is printed although the node is healthy
    advises: bool = False  # the reason of this wait names a command already
