"""The shared data types: the observed facts, and the decision that follows from them.

A fact that may be unknown has the type `T | Unknown`. A fact that may be absent has the type `T | None`. Unknown never means
absent. Server addresses are IP addresses as text. Times (`modified`, `date`) are seconds since 1970 by the clock of S3 or EC2,
never by the node's own clock.
"""

from collections.abc import Mapping
from enum import IntEnum, StrEnum
from typing import NamedTuple


class Unknown(NamedTuple):
    """A fact that could not be learned, with the reason. zkboot then waits."""

    why: str


HIGHEST_ID = 255  # the highest server id in ZooKeeper


class Role(StrEnum):
    """What a server is in a configuration, in ZooKeeper's words."""

    PARTICIPANT = "participant"
    OBSERVER = "observer"


class Ports(NamedTuple):
    """The ports of a server. All servers of an ensemble use the same `client` port."""

    client: int = 2181
    quorum: int = 2888
    election: int = 3888


class Server(NamedTuple):
    """One `server.N=` line of a configuration. `ClusterView.line` makes the line of a new server."""

    id: int
    address: str
    role: Role = Role.PARTICIPANT
    client_port: int = Ports().client
    quorum_port: int = Ports().quorum
    election_port: int = Ports().election


class Configuration(NamedTuple):
    """The members of an ensemble at one version, which is the zxid of the change (0 for a file without a version)."""

    version: int
    servers: tuple[Server, ...]

    @property
    def voters(self) -> tuple[Server, ...]:
        return tuple(s for s in self.servers if s.role is Role.PARTICIPANT)

    @property
    def observers(self) -> tuple[Server, ...]:
        return tuple(s for s in self.servers if s.role is Role.OBSERVER)

    def server(self, server_id: int) -> Server | None:
        return next((s for s in self.servers if s.id == server_id), None)


class Scope(NamedTuple):
    """Where a cluster runs. A record with another scope belongs to another cluster."""

    account: str
    region: str
    vpc: str
    group: str

    @property
    def region_of_account(self) -> tuple[str, str]:
        """EC2 lists instances only within one region of one account."""
        return self.account, self.region


class Me(NamedTuple):
    """This node, by its instance metadata."""

    instance_id: str
    address: str
    zone: str
    scope: Scope


class Identity(NamedTuple):
    """The cluster and generation that data belongs to. It is in the generation file, in the identity znode and in reports."""

    cluster_id: str
    generation: int

    def __str__(self) -> str:
        return f"generation {self.generation} of cluster {self.cluster_id}"


class State(StrEnum):
    """The state of the record's generation. Only in `created` does zkboot guarantee that no acknowledged write is lost."""

    CREATING = "creating"
    CREATED = "created"
    RESEEDING = "reseeding"
    RESTORING = "restoring"


class Claim(NamedTuple):
    """The instance that has a server id, in the record. `claimed` is the time by S3's clock."""

    instance_id: str
    address: str
    zone: str
    claimed: float
    tls: int = 0  # how far its server uses TLS (`zkboot.tls.levels`)


class Intent(NamedTuple):
    """An operator command that is in progress, in the record."""

    command: str  # reseed, restore, create
    instance_id: str  # the node where it was typed, which carries it out
    source: str  # for a restore the backup (prefix and name), else ""
    requested: float


class Origin(NamedTuple):
    """The data from which a generation began, if it has replaced another. `at` is the time by S3's clock."""

    at: float
    zxid: int  # its last transaction; 0 for an empty tree
    whole: bool = False  # it is proved to hold every acknowledged write
    parent: int | None = None  # the generation of that data; 0 for an empty tree or another cluster's; an older zkboot drops it


class Loss(NamedTuple):
    """A generation that began without the writes after `zxid`, or may have. `at` is the time by S3's clock."""

    generation: int
    at: float
    zxid: int


class Replacement(NamedTuple):
    """An instance has asked for its own replacement. `at` is the time by S3's clock."""

    instance_id: str
    at: float


class Restart(NamedTuple):
    """A rolling restart, by instance ids. Instances that are no living members do not count."""

    waiting: tuple[str, ...] = ()  # `zkboot restart` has asked for these
    current: str = ""  # only this one may stop its server now


class Record(NamedTuple):
    """The cluster's record (`control/<cluster>/record.json`), changed only by compare-and-set."""

    revision: int
    nonce: str
    cluster_id: str
    scope: Scope
    generation: int
    state: State
    seed: str  # instance id
    started: bool  # the seed's fence: set after its disk is built and before its server starts
    created: tuple[int, ...]  # the generations that were created
    zk_epoch: int  # the next seed's ZooKeeper epoch is higher
    members: Mapping[int, Claim]
    source: str = ""  # of the seed's data: a backup (`zkboot.backup.source`; "" once it was given up), or the seed's archive
    intent: Intent | None = None
    origin: Origin | None = None  # an older zkboot drops it; writes may then have been lost
    replacement: Replacement | None = None  # the last one; an older zkboot drops it
    restart: Restart = Restart()  # an older zkboot drops it, which ends the restart
    losses: tuple[Loss, ...] = ()  # of the last earlier generations that had one; an older zkboot drops them


class Data(NamedTuple):
    """The data on a disk that ZooKeeper can load: its epochs, last zxid and configurations."""

    current_epoch: int
    accepted_epoch: int
    zxid: int
    committed: Configuration | None
    pending: Configuration | None = None

    @property
    def ids(self) -> tuple[int, ...]:
        """The ids of all servers in its configurations."""
        configurations = [c for c in (self.committed, self.pending) if c]
        return tuple(sorted({server.id for c in configurations for server in c.servers}))

    @property
    def for_report(self) -> "Data":
        """The data as it is reported.

        Configurations then have only the voters, so that reports of large ensembles stay small. And a number that is below 0 on a
        damaged disk without one whole transaction is 0.
        """
        return Data(
            current_epoch=max(self.current_epoch, 0),
            accepted_epoch=max(self.accepted_epoch, 0),
            zxid=max(self.zxid, 0),
            committed=voters_alone(self.committed),
            pending=voters_alone(self.pending),
        )


def voters_alone(configuration: Configuration | None) -> Configuration | None:
    """The configuration without observers; None if it has no voters."""
    return configuration._replace(servers=configuration.voters) if configuration and configuration.voters else None


class Holds(StrEnum):
    """What a report says of its node's disk.

    STOPPED is a promise: the server stays stopped until the report is replaced. The disk is empty; or it holds data, which the
    report then names, and an operator command or a shutdown has stopped the server. (In JSON it is "empty".)
    """

    DATA = "data"
    STOPPED = "empty"
    JOINING = "joining"
    UNKNOWN = "unknown"


class Archive(NamedTuple):
    """Former data that is kept on a node: the folder's name, its identity, and its last complete transaction."""

    name: str
    identity: Identity | None
    current_epoch: int
    zxid: int
    damaged: bool = False  # it failed verification; `zxid` is the last complete transaction before the damage


class Report(NamedTuple):
    """The report of one instance about its disk (`control/<cluster>/reports/<instance-id>.json`)."""

    instance_id: str
    address: str
    holds: Holds
    identity: Identity | None  # None if the data belongs to no cluster
    server_id: int | None
    revision: int  # the record's revision when this was written; 0 without a record
    data: Data | None
    archives: tuple[Archive, ...]
    read: float = 0.0  # S3's clock before the disk was read; the report may arrive much later
    ids: tuple[int, ...] = ()  # all servers in the disk's configurations; `data` has only the voters
    etag: str = ""
    modified: float = 0.0
    tls: int = 0  # how far its server uses TLS (`zkboot.tls.levels`)
    observers: bool = False  # its zkboot knows the observers' group
    last: bool = False  # written at a shutdown: `data` is whole, and all that its server has ever logged
    tls_wish: int | None = None  # the level that its settings ask for; None if its zkboot knows no rolling restarts


class DiskState(StrEnum):
    """`unknown`: the disk is not mounted, is full or has an I/O error. `damaged`: its content failed verification."""

    UNKNOWN = "unknown"
    EMPTY = "empty"
    DAMAGED = "damaged"
    DATA = "data"


class Disk(NamedTuple):
    """This node's data disk, and what the root disk stores about it."""

    state: DiskState
    why: str = ""  # the reason for unknown and damaged; for empty, if a first copy had no room
    identity: Identity | None = None  # from the generation file
    server_id: int | None = None  # from the generation file
    myid: int | None = None  # from ZooKeeper's own file, if there is no generation file
    seeded: bool = False  # this node built the disk as the seed of its generation
    fenced: bool = False  # the record was marked as started before this seed's server started
    over: bool = False  # the generation was replaced, so a start needs a record that allows it
    marked: bool = False  # ZooKeeper's `initialize` marker exists
    data: Data | None = None  # for a damaged disk, the readable part
    promised: bool = False  # the root disk's copy of an `empty` report: the server stays stopped
    archives: tuple[Archive, ...] = ()
    logged: bool = True  # there is a transaction log; a server creates the first one with its first transaction
    torn: bool = False  # the damage is a torn log, which can be mended
    mismatch: int = 0  # a load of this data gave a wrong tree, from this transaction on (digest mismatch)


class Level(IntEnum):
    """TLS: the connections that a member's server accepts, and those that it makes to other members."""

    PLAIN = 0  # accepts and makes plain-text connections
    TAKES = 1  # accepts both, makes plain-text connections
    SPEAKS = 2  # accepts both, makes TLS connections
    ALONE = 3  # accepts and makes only TLS connections


class Mode(StrEnum):
    """A server's mode in its answer to `srvr`; NONE if it runs but does not serve."""

    LEADER = "leader"
    FOLLOWER = "follower"
    OBSERVER = "observer"
    STANDALONE = "standalone"
    NONE = "none"


SERVING = (Mode.LEADER, Mode.FOLLOWER, Mode.OBSERVER)


class Process(NamedTuple):
    """This node's server process: whether it runs, for how many seconds, and its mode."""

    running: bool = False
    age: float = 0.0
    mode: Mode = Mode.NONE
    moved: int = 0  # bytes that it has read and written
    out_of_memory: bool = False  # that is why it has ended


class Symptom(StrEnum):
    """What two pulses of a server show, as the end of a message about it."""

    NONE = ""
    LATE = "did not answer a test write in time"
    OVERLOADED = "answers test writes too late, but works: it is overloaded, and is not restarted"
    MUTE = "answers no writes"
    STALLED = "answers no writes, and commits none"
    UNFLUSHED = "commits writes, but flushes none to its disk"
    DEAF = "has closed its election port"
    DIFFERS = "has another tree than the leader (digest mismatch)"


class Pulse(NamedTuple):
    """A test write through a server that says that it serves, and its counters afterwards (None if it does not tell them)."""

    seconds: float | None  # None if the write did not come back
    mode: Mode
    zxid: int
    answered: int | None = None  # writes of its clients
    flushed: int | None = None  # flushes of its transaction log
    mismatches: int | None = 0  # transactions after which the digest of its tree was not the leader's
    deaf: bool = False  # its election port is closed
    names: int = 0  # about how many top-level names it keeps metrics for, if they are many

    def symptom(self, earlier: "Pulse | None") -> Symptom:
        """Overload and a stuck thread both lose the test write. Only the counters tell them apart."""
        votes = self.mode is not Mode.OBSERVER
        if self.deaf and votes:
            return Symptom.DEAF
        if earlier is None or earlier.zxid >> 32 != self.zxid >> 32:
            return Symptom.LATE if self.seconds is None else Symptom.NONE
        if votes and self.zxid > earlier.zxid and self.flushed is not None and self.flushed == earlier.flushed:
            return Symptom.UNFLUSHED
        if self.seconds is not None:
            grown = self.mismatches is not None and earlier.mismatches is not None and self.mismatches > earlier.mismatches
            return Symptom.DIFFERS if grown else Symptom.NONE
        if self.answered is not None and self.answered == earlier.answered:
            return Symptom.STALLED if self.zxid == earlier.zxid else Symptom.MUTE
        return Symptom.OVERLOADED if earlier.seconds is None else Symptom.LATE


class Vitals(NamedTuple):
    """Whether servers work, whatever they say. "Lately" is within ten times `Limits.start`."""

    symptom: Symptom = Symptom.NONE  # of this node's server
    others: Mapping[int, bool] = {}  # whether a test write came back, by the id of each other member that was tried
    cures: int = 0  # how often this node's server was restarted for a symptom, if it had one lately
    tries: int = 0  # attempts to start it since it last served
    idle: float = float("inf")  # seconds since it last loaded or copied data
    out_of_memory: bool = False  # it has ended for that lately
    names: int = 0  # see `Pulse`


class Quorum(NamedTuple):
    """A serving leader of this cluster and generation, and its members."""

    leader: int  # server id
    epoch: int  # the leader's
    configuration: Configuration
    serving: frozenset[int]  # ids of the members that answered as leader, follower or observer
    synced: frozenset[str]  # addresses of all servers that follow the leader with all data, members or not
    proved: bool  # the identity znode of this generation exists, so a quorum has acknowledged a write


class Comparison(NamedTuple):
    """This node's server beside the leader's, after a client has read from it."""

    version: str  # of ZooKeeper
    leaders_version: str
    behind: int | None  # transactions that the leader had before the read, and this server lacks; None after an election
    mismatches: int  # transactions during the comparison after which the digest of its tree was not the leader's


class Foreign(NamedTuple):
    """A leader of another cluster whose configuration contains this node's server."""

    address: str
    cluster_id: str


class Instance(NamedTuple):
    """An instance in EC2 and in the group. `lifecycle` is "" if it is not in the group."""

    id: str
    address: str
    zone: str
    state: str  # EC2's: pending, running, shutting-down, stopping, stopped, terminated; `unknown` where EC2 does not answer
    lifecycle: str  # the group's: Pending, Pending:Wait, InService, Terminating:Wait, …
    template: str = ""  # the launch template and its version, from which the group launched it; "" if that is unknown


class Group(NamedTuple):
    """The Auto Scaling group and the instances that were asked for, at one moment."""

    desired: int
    instances: Mapping[str, Instance]
    lists_me: bool  # the answer contains this node's own instance
    date: float  # EC2's clock at the answer
    template: str = ""  # from which this node's group launches now; "" if that is unknown
    observers: frozenset[str] = frozenset()  # the instances of the observers' group, which `desired` does not count
    zones: int = 0  # in how many zones the voters' group has subnets


class Backup(NamedTuple):
    """The facts about a backup that the policy needs."""

    name: str
    identity: Identity
    epoch: int
    zxid: int
    age: float | None  # seconds by S3's clock since it was known to contain all writes; None if it never was
    streamed: bool = False  # the stream continues it, up to `zxid`
    adopted: bool = False  # the backup is another cluster's, and the stream is that of `identity`
    unread: str = ""  # why it is unknown how far the stream continues it

    @property
    def source(self) -> str:
        """How a record names it, behind the prefix: see `zkboot.backup.source`."""
        adopter = f"+{self.identity.cluster_id}" if self.adopted else ""
        return f"{self.name}@{self.zxid:#x}{adopter}" if self.streamed else self.name


class ConditionAge(NamedTuple):
    """How long this node has found a condition true, without a break."""

    seconds: float
    since: float  # S3's clock when it was first found


class Limits(NamedTuple):
    """The settings that the policy needs. Durations are in seconds."""

    max_voters: int = 5
    id_offset: int = 0
    staleness: float = 14.0  # how long a server's answer may be outdated
    start: float = 60.0  # how long a start may take before it counts as failed
    consistency: float = 300.0  # how long EC2 may not list a new instance yet
    auto_restore: float = 0.0  # the greatest age of a backup that is restored automatically; 0 is off
    report: float = 20.0  # without a quorum, reports are written again this often
    backups: bool = False  # backups are enabled, and a last one is made when the desired capacity becomes 0
    ports: Ports = Ports()  # for new servers
    canary: float = 60.0  # how long the canary is compared with the others; 0 is off
    any_age: bool = False  # `auto_restore` is not set, so it does not limit a restore that loses nothing
    replace_after: float = 0.0  # a member that has not served for so long asks for its own replacement; 0 is off
    named: float = 0.0  # how long DNS may still name a member that has left; 0 without DNS records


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


class Change(NamedTuple):
    """One change of the members. It applies only to the configuration with that version."""

    joining: tuple[Server, ...]
    leaving: tuple[int, ...]
    version: int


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
