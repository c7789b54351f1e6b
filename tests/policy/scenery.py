"""Turn the words of a situation into an `Observation`.

The words say which instances live, what they report, what is on the disks, and which servers vote.
This node is server 1 on i-1. Without a quorum, the others are `other` (2), `third` (3), a dead claim (4) and a terminated seed
(10). With a quorum, the other voters are 2 to 5, the observers 6 and 7, a second claimant 8, and a launched instance without a
claim i-9.
The record's generation is 2, and its revision 7. Too few voters were first found at second 1,000 of S3's clock.
"""

from functools import cache
from typing import NamedTuple

from zkboot.model import (
    BackupSummary,
    CanaryComparison,
    Claim,
    ClusterIdentity,
    ClusterRecord,
    ClusterScope,
    ConditionAge,
    Configuration,
    Disk,
    DiskData,
    DiskState,
    ForeignLeader,
    GenerationState,
    Group,
    HeapComparison,
    Instance,
    Intent,
    Limits,
    LocalNode,
    Mode,
    Observation,
    QuarantineEntry,
    Quorum,
    ReplacementRequest,
    Report,
    ReportedState,
    Role,
    RollingRestart,
    Server,
    ServerHealth,
    ServerProcess,
    Symptom,
    TlsStage,
    Unknown,
)
from zkboot.policy.terms import (
    CONDITION_AWAITING_SECOND_JOINER,
    CONDITION_CANARY_HEALTHY,
    CONDITION_NO_QUORUM,
    CONDITION_NO_QUORUM_SEEN,
    CONDITION_ONLY_FAILING_MEMBER,
    CONDITION_SERVER_NOT_SERVING,
    CONDITION_SERVER_STUCK,
    majority_lost_condition_name,
    unlisted_condition_name,
)

CLUSTER, FOREIGN_CLUSTER = "cluster-of-ours", "cluster-of-others"
SCOPE = ClusterScope("1", "eu-west-1", "vpc-1", "keepers")
LIMITS = Limits(auto_restore=3600.0, backups=True, canary=60.0, replace_after=90.0)
NOW, FOUND, REVISION, GENERATION, EPOCH = 10_000.0, 1_000.0, 7, 2, 2
GONE = 10  # the id of a terminated seed
PATIENCE = {"short": 5.0, "long": 100.0}

RECORDS = (
    "absent",
    "unknown",
    *(
        f"{state}, seed {seed}, {started}"
        for state in ("creating", "reseeding", "restoring")
        for seed in ("me", "other", "gone")
        for started in ("started", "not started")
    ),
    "restoring, seed me, given up",
    "restoring, seed other, given up",
    "created, seed me",
    "created, seed other",
)
DISKS = (
    "unknown",
    "empty",
    "empty, marked",
    "empty, a joiner's",
    "empty, built by me, unfenced",
    "empty, built by me, fenced",
    "damaged",
    "data",
    "data, built by me, unfenced",
    "data, built by me, fenced",
    "data of an older generation",
    "data of a generation seen to be over",
    "data of nobody",
)
BEFORE = "data before zkboot"  # of no cluster; `myid` has the id of the line at this node's address; only with a quorum
PROMISED = "data, and a later epoch promised"  # a later epoch than the leader's; only with a quorum
PROPOSED = ("data, and a proposal of this leader", "data, and a proposal of a former leader")  # only with a quorum
OWN_REPORTS = ("nothing", "unknown", "empty", "joining", "data", "data stale")
SERVERS = ("stopped", "young", "old", "follows", "leads")
EARLY = "empty, before the record"
ANOTHERS = ("another's beside it", "another's as the service")  # servers that run on this node from another folder
LIVES = (
    "runs",
    "waits",
    "stopped",
    "being terminated",
    "terminated",
    "not listed",
    "not listed once",
    "not listed, just claimed",
)
SAYS = (
    "nothing",
    "unknown",
    "empty",
    "empty, with an archive",
    "joining",
    "data",
    "data ahead",
    "data stale",
    "data at an old revision",
    "data of an older generation",
    "data of nobody",
)
BACKUPS = (
    "none",
    "behind",
    "ahead",
    "unknown",
    "ahead, too old",
    "ahead, made without a quorum",
    "ahead, of an older generation",
)


class Versions(NamedTuple):
    """The versions of the launch template around a canary. The defaults are those of a patch."""

    members: int = 1
    canary: int = 2
    group: int = 2
    has_successor: bool = False  # one instance in service has the group's version, and was launched after the canary


VERSIONS = {
    "no longer wanted": Versions(group=3),
    "no longer wanted, beside its successor": Versions(group=3, has_successor=True),
    "of a desired configuration with a newer version": Versions(group=1),
    "of a desired configuration with an older version": Versions(members=2, canary=1),
}
CANARIES: dict[str, tuple[CanaryComparison | None | Unknown, float | None]] = {
    # what this turn finds, and for how long the canary was as good as the others before
    "compared for the first time": (CanaryComparison("3.9.8", "3.9.7", 0, 0), None),
    "as good as the others for a moment": (CanaryComparison("3.9.7", "3.9.7", 0, 0), 5.0),
    "as good as the others for long": (CanaryComparison("3.9.7", "3.9.7", 0, 0), 100.0),
    "behind after long": (CanaryComparison("3.9.7", "3.9.7", 7, 0), 100.0),
    "beside a new leader after long": (CanaryComparison("3.9.7", "3.9.7", None, 0), 100.0),
    "with too small a heap after long": (CanaryComparison("3.9.7", "3.9.7", 0, 0, HeapComparison(100, "i-2", 90, 400)), 100.0),
    "as full as the others after long": (CanaryComparison("3.9.7", "3.9.7", 0, 0, HeapComparison(100, "i-2", 90, 100)), 100.0),
    "held, without metrics": (CanaryComparison("3.9.7", "3.9.7", 0, 0, HeapComparison(100, "i-2", 90, Unknown("503"))), 100.0),
    "held, with all watches itself": (CanaryComparison("3.9.7", "3.9.7", 0, 0, HeapComparison(100, "i-2", 10), 90), 100.0),
    "held, and all need little": (CanaryComparison("3.9.7", "3.9.7", 0, 0, HeapComparison(100, "i-2", 10), 10), 100.0),
    "of other data after long": (CanaryComparison("3.9.7", "3.9.7", 0, 1), 100.0),
    "unreadable after long": (Unknown("10.0.0.1:2181 gave no session within 10 s"), 100.0),
    **dict.fromkeys(VERSIONS, (CanaryComparison("3.9.7", "3.9.7", 0, 0), 100.0)),
}


class Alone(NamedTuple):
    """A situation without a quorum, or with an unknown one. The defaults are the normal case: a member of three that restarts."""

    record: str = "created, seed other"
    claim: str = "mine"
    disk: str = "data"
    configuration: str = "three"  # the committed configuration on the disks of the generation
    own: str = "data"
    promise: bool = False
    server: str = "stopped"
    archive: bool = False
    terminating: str = "no"
    group: str = "known"
    desired: int = 3
    reports: str = "known"
    other: tuple[str, str] = ("runs", "data")
    third: tuple[str, str] = ("runs", "data")
    witnesses: str = "none"
    backup: str = "none"
    no_quorum: str = "short"
    too_few: str = "no"
    quorum: str = "none"
    conflict: str = "none"
    never_vote: tuple[int, ...] = ()  # the servers whose instances are in the observers' group


class Among(NamedTuple):
    """A situation with a quorum. The defaults are the normal case: a voter of three that serves."""

    record: str = "created, seed other"
    claim: str = "mine"
    disk: str = "data"
    own: str = "data"
    promise: bool = False
    server: str = "follows"
    archive: bool = False
    terminating: str = "no"
    group: str = "known"
    desired: int = 3
    reports: str = "known"
    place: str = "voter"
    lifecycle: str = "InService"
    voters: tuple[str, ...] = ("serves", "serves")
    observers: tuple[str, ...] = ()
    claimant: bool = False  # another node outside the configuration, with a claim and a server in step
    newcomer: bool = False  # a newly launched instance without a claim
    alone: str = "no"  # how long this node has waited for a second one
    in_step: bool = False
    proved: bool = True
    canary: str = "no"  # this node's launch template: "no" is that of the others
    symptom: Symptom = Symptom.NONE
    others_write: bool = True  # a test write through another voter comes back
    ailing: str = "no"  # how long this node's server has been stuck or down
    replaced: str = "never"  # when another member asked for its replacement
    waiting: tuple[int, ...] = ()  # the servers that `zkboot restart` has named
    restarting: int = 0  # the server that has begun its restart
    levels: tuple[int, ...] = ()  # of TLS: of this node, and of the others
    wishes: tuple[int | None, ...] = ()  # the same for what the settings ask for
    never_vote: tuple[int, ...] = ()  # the servers whose instances are in the observers' group


Situation = Alone | Among


def story(s: Situation) -> str:
    """Describe the differences between the situation and the normal case."""
    calm = type(s)()
    told = [f"{name.replace('_', ' ')}: {said(value)}" for name, value in s._asdict().items() if value != getattr(calm, name)]
    return f"{'without' if isinstance(s, Alone) else 'with'} a quorum; " + ("; ".join(told) or "all calm")


def said(value: object) -> str:
    return ", ".join(map(str, value)) or "none" if isinstance(value, tuple) else str(value)


def oddness(s: Situation) -> int:
    """Return the number of differences from the normal case. The smallest counterexample has the fewest."""
    calm = type(s)()
    return sum(value != other for value, other in zip(s, calm, strict=True))


def stage(record: str) -> str:
    return record.split(",", maxsplit=1)[0]


def instance_id(server_id: int) -> str:
    return f"i-{server_id}"


def address(server_id: int) -> str:
    return f"10.0.0.{server_id}"


def zone(server_id: int) -> str:
    return f"eu-west-1{'cab'[server_id % 3]}"


def server(server_id: int, role: Role = Role.PARTICIPANT) -> Server:
    return Server(server_id, address(server_id), role)


ME = LocalNode(instance_id(1), address(1), zone(1), SCOPE)


# --- the meaning of the situation's words


@cache
def configurations(name: str) -> tuple[Configuration | None, Configuration | None]:
    """Return the (committed, pending) configurations on the disks of the generation."""

    def of(version: int, *ids: int) -> Configuration:
        return Configuration(version, tuple(map(server, ids)))

    return {
        "three": (of(5, 1, 2, 3), None),
        "readdressed": (Configuration(5, (Server(1, address(99)), server(2), server(3))), None),
        "two": (of(5, 1, 2), None),
        "me": (of(5, 1), None),
        "other": (of(5, 2), None),
        "others": (of(5, 2, 3), None),
        "other newer": (of(5, 1, 2, 3), None),
        "growing": (of(5, 1), of(6, 1, 2)),
        "grown, and forgot": (of(5, 1), of(6, 1, 2, 3)),
        "growing, the other dead": (of(5, 1, 2, 3), of(6, 1, 2, 3, 4)),
        "entering": (of(5, 2, 3), of(6, 1, 2, 3)),
        "none": (None, None),
    }[name]


@cache
def record_of(
    name: str, claim: str, conflict: str, members: tuple[int, ...], fresh: tuple[int, ...]
) -> ClusterRecord | None | Unknown:
    if name == "absent":
        return None
    if name == "unknown":
        return Unknown("S3: timed out reading the record")
    words = name.split(", ")
    seed = {"seed me": 1, "seed other": 2, "seed gone": GONE}[words[1]]
    holders = {i: instance_id(i) for i in members}
    if claim == "mine":
        holders[1] = ME.instance_id
    elif claim == "another's":
        holders[1] = "i-77"
    if seed == GONE:
        holders[GONE] = instance_id(GONE)
    claims = {i: Claim(h, address(i), zone(i), NOW - (10.0 if i in fresh else 5_000.0)) for i, h in sorted(holders.items())}
    state = GenerationState(words[0])
    return ClusterRecord(
        revision=REVISION,
        nonce="n",
        cluster_id=CLUSTER,
        scope=SCOPE._replace(region="us-east-1") if conflict == "scope" else SCOPE,
        generation=GENERATION,
        state=state,
        seed=instance_id(seed),
        started=words[-1] not in ("not started", "given up"),
        created={GenerationState.CREATED: (1, 2), GenerationState.CREATING: ()}.get(state, (1,)),
        zk_epoch=0,
        members=claims,
        source="backups/x/backup-1"
        if state is GenerationState.RESTORING and words[-1] != "given up"
        else "adopt"
        if words[-1] == "adopted"
        else "",
        intent=Intent("reseed", "i-2", "", NOW) if conflict == "intent" else None,
    )


OURS, OLDER, NEWER = ClusterIdentity(CLUSTER, GENERATION), ClusterIdentity(CLUSTER, 1), ClusterIdentity(CLUSTER, 3)
ARCHIVE = QuarantineEntry("1-20260101T000000Z", OLDER, 1, 0x1000000F0)


def proposed(epoch: int) -> Configuration:
    return Configuration((epoch << 32) + 9, tuple(map(server, (1, 2, 3, 4))))


@cache
def disk_of(name: str, configuration: str, promised: bool, archive: bool, kept: int) -> Disk:
    committed, pending = configurations(configuration)
    archives = (ARCHIVE,) if archive else ()
    data = DiskData(EPOCH, EPOCH, 0x200000010, committed, pending)
    empty = Disk(DiskState.EMPTY, promised=promised, archives=archives)
    full = Disk(DiskState.DATA, identity=OURS, server_id=kept, data=data, promised=promised, archives=archives)
    older = full._replace(identity=OLDER, data=data._replace(current_epoch=1, zxid=0x1000000FF))
    return {
        "unknown": Disk(DiskState.UNKNOWN, "the volume is not mounted", promised=promised),
        "empty": empty,
        "empty, marked": empty._replace(marked=True),
        "empty, a joiner's": empty._replace(identity=OURS, server_id=kept),
        "empty, built by me, unfenced": empty._replace(identity=OURS, server_id=kept, seeded=True, marked=True),
        "empty, built by me, fenced": empty._replace(identity=OURS, server_id=kept, seeded=True, marked=True, fenced=True),
        "damaged": Disk(
            DiskState.DAMAGED, "log.200000001: a checksum is wrong", OURS, kept, data=data, promised=promised, archives=archives
        ),
        "torn": full._replace(state=DiskState.DAMAGED, why="log.200000001: torn", has_torn_log=True),
        "data": full,
        "data, built by me, unfenced": full._replace(seeded=True),
        "data, built by me, fenced": full._replace(seeded=True, fenced=True),
        "data of an older generation": older,
        "data of a generation seen to be over": older._replace(over=True),
        "data of nobody": full._replace(identity=None, server_id=None, data=data._replace(committed=None, pending=None)),
        BEFORE: full._replace(identity=None, server_id=None),
        PROMISED: full._replace(data=data._replace(accepted_epoch=EPOCH + 1)),
        PROPOSED[0]: full._replace(data=data._replace(pending=proposed(EPOCH))),
        PROPOSED[1]: full._replace(data=data._replace(pending=proposed(EPOCH - 1))),
        "data of another cluster": full._replace(identity=ClusterIdentity(FOREIGN_CLUSTER, 1)),
        "data of a newer generation": full._replace(identity=NEWER),
    }[name]


@cache
def report_of(server_id: int, says: str, configuration: str) -> Report | None:
    if says == "nothing":
        return None
    committed, pending = configurations(configuration)
    if configuration == "other newer" and server_id == 2:
        committed = Configuration(6, (server(2), server(3)))
    if configuration == "grown, and forgot" and server_id != 1:
        committed, pending = pending, None
    zxid = {"data ahead": 0x200000020}.get(says, 0x200000010 if server_id in (1, 3) else 0x200000008)
    data = DiskData(EPOCH, EPOCH, zxid, committed, pending)
    identity: ClusterIdentity | None = OURS
    if says == "data of an older generation":
        identity, data = OLDER, data._replace(current_epoch=1, zxid=0x1000000FF)
    if says == "data of nobody":
        identity, data = None, data._replace(committed=None, pending=None)
    holds = ReportedState(says.split(maxsplit=1)[0].rstrip(","))
    return Report(
        instance_id=instance_id(server_id),
        address=address(server_id),
        holds=holds,
        identity=identity if holds is ReportedState.DATA else None,
        server_id=server_id,
        revision=0 if says == EARLY else REVISION - (says == "data at an old revision"),
        data=data.trimmed_for_report if holds is ReportedState.DATA else None,
        archives=(ARCHIVE,) if says == "empty, with an archive" else (),
        etag="e",
        read=FOUND - 100.0 if says == "data stale" else FOUND + 50.0,
        ids=data.server_ids if holds is ReportedState.DATA else (),
    )


@cache
def instance_of(server_id: int, life: str) -> Instance | None:
    if life.startswith("not listed"):
        return None
    state, lifecycle = {
        "runs": ("running", "InService"),
        "launched": ("running", "Pending:Wait"),
        "waits": ("running", "Pending:Wait"),
        "stopped": ("stopped", ""),
        "being terminated": ("running", "Terminating:Wait"),
        "terminated": ("terminated", ""),
    }[life]
    return Instance(instance_id(server_id), address(server_id), zone(server_id), state, lifecycle)


@cache
def group_of(label: str, desired: int, lives: tuple[tuple[int, str], ...], never_vote: tuple[int, ...]) -> Group | Unknown:
    if label == "unknown":
        return Unknown("DescribeAutoScalingGroups: throttled")
    listed = {i: instance_of(i, life) for i, life in lives}
    if label == "does not list me":
        del listed[1]
    known = {instance_id(i): x for i, x in listed.items() if x is not None}
    return Group(desired, known, label == "known", NOW, observers=frozenset(map(instance_id, never_vote)))


def with_versions(group: Group, versions: Versions) -> Group:
    """Return the group with launch templates and launch times, by which this node is the canary."""
    launches = dict.fromkeys(group.instances, (versions.members, 100.0)) | {ME.instance_id: (versions.canary, 200.0)}
    in_service = [i.id for i in group.instances.values() if i.lifecycle == "InService" and i.id != ME.instance_id]
    if versions.has_successor and in_service:
        launches[in_service[-1]] = (versions.group, 300.0)
    instances = {i: x._replace(template=f"lt-1:{launches[i][0]}", started_at=launches[i][1]) for i, x in group.instances.items()}
    return group._replace(instances=instances, template=f"lt-1:{versions.group}")


BACKUP: dict[str, BackupSummary | None | Unknown] = {
    "none": None,
    "behind": BackupSummary("backup-1", OLDER, 1, 0x100000005, 100.0),
    "ahead": BackupSummary("backup-1", OURS, 2, 0x2000000FF, 100.0),
    "ahead, too old": BackupSummary("backup-1", OURS, 2, 0x2000000FF, 5_412.0),
    "ahead, made without a quorum": BackupSummary("backup-1", OURS, 2, 0x2000000FF, None),
    "ahead, of an older generation": BackupSummary("backup-1", OLDER, 2, 0x2000000FF, 100.0),
    "unknown": Unknown("S3: AccessDenied listing the backups"),
}
PARAMETER = "the parameter /zkboot/x/cluster-id (cluster cluster-of-ours)"
WITNESSES: dict[str, tuple[str, ...] | Unknown] = {
    "none": (),
    "one": (PARAMETER,),
    "unknown": Unknown("SSM: timed out"),
}
TAKEN: dict[str, bool | Unknown] = {"no": False, "yes": True, "unknown": Unknown("the metadata service does not answer")}
PROCESSES = {
    "stopped": ServerProcess(),
    "young": ServerProcess(True, 10.0, Mode.NONE),
    "old": ServerProcess(True, 1_000.0, Mode.NONE),
    "old, silent a moment": ServerProcess(True, 1_000.0, Mode.NONE),
    "follows": ServerProcess(True, 10.0, Mode.FOLLOWER),
    "leads": ServerProcess(True, 10.0, Mode.LEADER),
    ANOTHERS[0]: ServerProcess(),
    ANOTHERS[1]: ServerProcess(True, 1_000.0, Mode.NONE),
}


def silence_of(server: str) -> dict[str, ConditionAge]:
    """Return for how long this node's server has run without serving."""
    process = PROCESSES[server]
    if not process.running or process.mode is not Mode.NONE:
        return {}
    return {
        CONDITION_SERVER_NOT_SERVING: ConditionAge(PATIENCE["short"] if server == "old, silent a moment" else process.age, FOUND)
    }


def observe(s: Situation) -> Observation:
    return observe_alone(s) if isinstance(s, Alone) else with_restart(s, with_vitals(s, observe_among(s)))


def with_restart(s: Among, seen: Observation) -> Observation:
    if not s.levels or not isinstance(seen.record, ClusterRecord):
        return seen
    restart = RollingRestart(tuple(map(instance_id, s.waiting)), instance_id(s.restarting) if s.restarting else "")
    members = {i: claim._replace(tls=s.levels[i != 1]) for i, claim in seen.record.members.items()}
    record = seen.record._replace(restart=restart, members=members)
    if not isinstance(seen.reports, Unknown):
        seen = seen._replace(
            reports={i: r._replace(desired_tls_stage=s.wishes[i != ME.instance_id]) for i, r in seen.reports.items()}
        )
    return seen._replace(record=record, desired_tls_stage=TlsStage(s.wishes[0] or 0))


def with_vitals(s: Among, seen: Observation) -> Observation:
    if s.ailing == "no":
        return seen
    if s.replaced != "never" and isinstance(seen.record, ClusterRecord):
        seen = seen._replace(
            record=seen.record._replace(replacement=ReplacementRequest("i-77", -100_000.0 * (s.replaced == "long ago")))
        )
    ages = {
        **seen.condition_ages,
        **dict.fromkeys((CONDITION_SERVER_STUCK, CONDITION_ONLY_FAILING_MEMBER), ConditionAge(PATIENCE[s.ailing], FOUND)),
    }
    return seen._replace(
        health=ServerHealth(s.symptom, {2: s.others_write}, start_attempts=0 if s.symptom else 3), condition_ages=ages
    )


def observe_alone(s: Alone) -> Observation:
    lives = [(1, "being terminated" if s.terminating == "yes" else "runs"), (2, s.other[0]), (3, s.third[0])]
    if "seed gone" in s.record:
        lives.append((GONE, "terminated"))
    if "dead" in s.configuration:
        lives.append((4, "terminated"))
    reports = {
        r.instance_id: r
        for r in (report_of(i, says, s.configuration) for i, says in ((1, s.own), (2, s.other[1]), (3, s.third[1])))
        if r
    }
    held = {
        name: ConditionAge(PATIENCE[s.no_quorum], FOUND) for name in (CONDITION_NO_QUORUM, CONDITION_NO_QUORUM_SEEN)
    } | silence_of(s.server)
    if s.too_few == "long, before a raise":
        held[majority_lost_condition_name(REVISION - 1)] = ConditionAge(PATIENCE["long"], FOUND)
    elif s.too_few != "no":
        held[majority_lost_condition_name(REVISION)] = ConditionAge(PATIENCE[s.too_few], FOUND)
    for i, life in lives:
        if life.startswith("not listed"):
            held[unlisted_condition_name(instance_id(i))] = ConditionAge(
                PATIENCE["short" if life == "not listed once" else "long"], FOUND
            )
    fresh = tuple(i for i, life in lives if life == "not listed, just claimed")
    return Observation(
        me=ME,
        limits=LIMITS,
        cluster="keepers",
        bucket="zkboot-keepers",
        terminating=TAKEN[s.terminating],
        record=record_of(s.record, s.claim, s.conflict, (2, 3, 4) if "dead" in s.configuration else (2, 3), fresh),
        reports=Unknown("S3: 503 listing the reports") if s.reports == "unknown" else reports,
        group=group_of(s.group, s.desired, tuple(lives), s.never_vote),
        witnesses=WITNESSES[s.witnesses],
        ssm_marker=PARAMETER if s.witnesses == "one" else "",
        backup=BACKUP[s.backup],
        disk=disk_of(s.disk, s.configuration, s.promise, s.archive, 1),
        server=PROCESSES[s.server],
        quorum=None if s.quorum == "none" else Unknown("10.0.0.2 leads, its configuration could not be read"),
        foreign=ForeignLeader(address(9), FOREIGN_CLUSTER) if s.conflict == "foreign" else None,
        condition_ages=held,
    )


def serving_voters(s: Among) -> tuple[int, int]:
    """Return (serving voters, all voters)."""
    mine = s.place == "voter"
    other_id = s.place.startswith("outside, my")
    serving = sum(kind in SERVING_VOTER_KINDS for kind in s.voters) + (mine and s.server in ("leads", "follows"))
    return serving, len(s.voters) + mine + other_id


LIFE = {"serves": "runs", "spare": "runs", "silent": "runs", "dead": "terminated", "terminating": "being terminated"}
LIFE["given up"] = "being terminated"  # and silent
LIFE["stopped"] = LIFE["just started"] = "stopped"  # the second one serves, although EC2 still calls it stopped
SERVING_VOTER_KINDS = ("serves", "terminating", "just started")


def observe_among(s: Among) -> Observation:
    voters, observers = list(enumerate(s.voters, 2)), list(enumerate(s.observers, 6))
    mine = {
        "voter": (server(1),),
        "observer": (server(1, Role.OBSERVER),),
        "outside": (),
        "outside, my address another id's": (Server(5, address(1)),),
        "outside, my id at another address": (Server(1, address(99)),),
    }[s.place]
    servers = (*mine, *(server(i) for i, _ in voters), *(server(i, Role.OBSERVER) for i, _ in observers))
    serving = {i for i, kind in voters + observers if kind in (*SERVING_VOTER_KINDS, "spare")}
    here = next((x.id for x in mine if x.address == ME.address), None)
    if here is not None and s.server in ("leads", "follows", *ANOTHERS):
        serving.add(here)
    lives = [(i, LIFE[kind]) for i, kind in voters + observers]
    lives.append((1, "being terminated" if s.terminating == "yes" else "waits" if s.lifecycle == "Pending:Wait" else "runs"))
    members = [i for i, _ in voters + observers]
    if s.claimant:
        lives.append((8, "runs"))
        members.append(8)
    if s.newcomer:
        lives.append((9, "waits"))
    if "seed gone" in s.record:
        lives.append((GONE, "terminated"))
    synced = ({address(1)} if s.in_step and not s.place.startswith(("voter", "observer")) else set()) | (
        {address(8)} if s.claimant else set()
    )
    reported = {1: s.own} | ({i: "data" for i, life in lives if i != 1 and life != "terminated"} if s.reports == "all" else {})
    if s.claimant and s.reports != "all":  # a node that holds data does not join, so its report is always `joining` here
        reported[8] = "joining"
    reports = {r.instance_id: r for r in (report_of(i, says, "three") for i, says in reported.items()) if r}
    comparison, as_good = CANARIES.get(s.canary, (None, None))
    group = group_of(s.group, s.desired, tuple(sorted(lives)), s.never_vote)
    if s.canary != "no" and isinstance(group, Group):
        group = with_versions(group, VERSIONS.get(s.canary, Versions()))
    return Observation(
        me=ME,
        limits=LIMITS,
        cluster="keepers",
        bucket="zkboot-keepers",
        terminating=TAKEN[s.terminating],
        record=record_of(s.record, s.claim, "none", tuple(members), ()),
        reports=Unknown("S3: 503 listing the reports") if s.reports == "unknown" else reports,
        group=group,
        witnesses=(),
        backup=None,
        disk=disk_of(s.disk, "three", s.promise, s.archive, 1)._replace(myid=(here or 1) if s.disk == BEFORE else None),
        server=PROCESSES[s.server],
        quorum=Quorum(
            leader=1 if s.server == "leads" else next(i for i, kind in voters if kind in ("serves", "terminating")),
            epoch=EPOCH,
            configuration=Configuration(5, servers),
            serving=frozenset(serving),
            synced=frozenset(synced),
            proved=s.proved,
        ),
        condition_ages=({CONDITION_AWAITING_SECOND_JOINER: ConditionAge(PATIENCE[s.alone], FOUND)} if s.alone != "no" else {})
        | ({CONDITION_CANARY_HEALTHY: ConditionAge(as_good, FOUND)} if as_good is not None else {})
        | silence_of(s.server),
        comparison=comparison,
        heap_hold="its heap was too small" if s.canary.startswith("held") else "",
    )
