"""An ensemble in which an observer is about to replace a terminated voter."""

from zkboot.cli.node_status import ServerStats
from zkboot.loop.cycle import CycleResult
from zkboot.model import (
    Action,
    Claim,
    ClusterIdentity,
    ClusterRecord,
    ClusterScope,
    Configuration,
    Decision,
    Disk,
    DiskData,
    DiskState,
    GenerationState,
    Group,
    Instance,
    Limits,
    LocalNode,
    Mode,
    Observation,
    Quorum,
    Reconfiguration,
    Role,
    Server,
    ServerProcess,
)

SCOPE = ClusterScope("123456789012", "eu-west-1", "vpc-1", "demo")
IDENTITY = ClusterIdentity("c1", 2)
SERVERS = (Server(1, "10.0.0.1"), Server(2, "10.0.0.2"), Server(3, "10.0.0.3"), Server(4, "10.0.0.4", Role.OBSERVER))
CONFIGURATION = Configuration(0x200000010, SERVERS)
ZONES = dict(zip(range(1, 5), ("eu-west-1a", "eu-west-1b", "eu-west-1c", "eu-west-1a"), strict=True))
MEMBERS = {i: Claim(f"i-{i}", f"10.0.0.{i}", ZONES[i], 0.0) for i in ZONES}
RECORD = ClusterRecord(17, "n", "c1", SCOPE, 2, GenerationState.CREATED, "i-1", True, (1, 2), 65_536, MEMBERS)
INSTANCES = {f"i-{i}": Instance(f"i-{i}", f"10.0.0.{i}", ZONES[i], "running", "InService") for i in (1, 3, 4)}
INSTANCES["i-2"] = Instance("i-2", "10.0.0.2", "eu-west-1b", "terminated", "")
DATA = DiskData(3, 3, 0x30000003F, CONFIGURATION)
SERVING_OBSERVATION = Observation(
    me=LocalNode("i-1", "10.0.0.1", "eu-west-1a", SCOPE),
    limits=Limits(),
    cluster="demo",
    terminating=False,
    record=RECORD,
    reports={},
    group=Group(4, INSTANCES, True, 1000.0),
    witnesses=(),
    backup=None,
    disk=Disk(DiskState.DATA, identity=IDENTITY, server_id=1, data=DATA),
    server=ServerProcess(True, 100.0, Mode.LEADER),
    quorum=Quorum(1, 1, CONFIGURATION, frozenset({1, 3, 4}), frozenset(), True),
    foreign=None,
    condition_ages={},
)
CHANGE = Reconfiguration((Server(4, "10.0.0.4"),), (2,), CONFIGURATION.version)
REASON = "server 4 takes the place of server 2 (i-2 is terminated)"
CYCLE_RESULT = CycleResult(SERVING_OBSERVATION, Decision(6, Action.RECONFIGURE, REASON, CHANGE), REASON)
SERVER_STATS = {
    1: ServerStats("3.9.7", 0, 12, 400_000.0),
    3: ServerStats("3.9.7", 2, 60, 90.0, refused=17),
    4: ServerStats("3.9.7", None, 0, 3.0),
}
