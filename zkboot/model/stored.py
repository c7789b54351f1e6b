"""The shared state in the bucket: the cluster record and each instance's report. `zkboot.record` reads and writes them.

Most field names are also the keys of the stored JSON.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

from zkboot.model.ensemble import ClusterIdentity, DiskData


class ClusterScope(NamedTuple):
    """The account, region, VPC and group in which a cluster runs. A record with another scope belongs to another cluster."""

    account: str
    region: str
    vpc: str
    group: str

    @property
    def account_and_region(self) -> tuple[str, str]:
        """The account and the region. EC2 lists instances only within one region of one account."""
        return self.account, self.region


class GenerationState(StrEnum):
    """The state of the record's generation. Only in `created` does zkboot guarantee that no acknowledged write is lost."""

    CREATING = "creating"
    CREATED = "created"
    RESEEDING = "reseeding"
    RESTORING = "restoring"


class Claim(NamedTuple):
    """An instance's reservation of a server id in the cluster record. `claimed` is the time by S3's clock."""

    instance_id: str
    address: str
    zone: str
    claimed: float
    tls: int = 0  # the `TlsStage` of its server


class Intent(NamedTuple):
    """An operator's command that stands in the cluster record until the command has ended."""

    command: str  # reseed, restore, create
    instance_id: str  # the node where it was typed, which carries it out
    source: str  # for a restore the backup (prefix and name), else ""
    requested: float


class GenerationOrigin(NamedTuple):
    """The data from which a generation began, if it has replaced another. `at` is the time by S3's clock."""

    at: float
    zxid: int  # its last transaction; 0 for an empty tree
    whole: bool = False  # the data is lossless: it provably has every acknowledged write
    parent: int | None = None  # the generation of that data; 0 for an empty tree or another cluster's; an older zkboot drops it
    # If writes may be missing: the last transaction that is known to be kept, and its time. An older zkboot drops both.
    kept: int | None = None  # after a fork, it is earlier than `zxid`
    since: float | None = None


class KeptTransaction(NamedTuple):
    """The last transaction before a loss. `made_at` is the time by its leader's clock, or None if that is unknown."""

    zxid: int
    made_at: float | None


class DataLoss(NamedTuple):
    """A generation that lacks, or may lack, the writes after `zxid`. `at` is the time by S3's clock."""

    generation: int
    at: float
    zxid: int
    since: float | None = None  # the time of that transaction; an older zkboot drops it


class ReplacementRequest(NamedTuple):
    """An instance's request for its own replacement. `at` is the time by S3's clock."""

    instance_id: str
    at: float


class RollingRestart(NamedTuple):
    """The progress of a rolling restart, by instance ids. Instances that are not living members are ignored."""

    waiting: tuple[str, ...] = ()  # the instances whose restart `zkboot restart` has requested
    current: str = ""  # the only instance that may stop its server now


class ClusterRecord(NamedTuple):
    """The cluster's record (`control/<cluster>/record.json`), changed only by compare-and-set."""

    revision: int
    nonce: str
    cluster_id: str
    scope: ClusterScope
    generation: int
    state: GenerationState
    seed: str  # instance id
    started: bool  # the commit point: set after the seed's disk is built and before its server starts
    created: tuple[int, ...]  # the generations that were created
    zk_epoch: int  # the next seed's ZooKeeper epoch is higher
    members: Mapping[int, Claim]
    # The source of the seed's data: a backup (`zkboot.backup.source`; "" once the restore was abandoned), or a folder in the
    # seed's quarantine.
    source: str = ""
    intent: Intent | None = None
    origin: GenerationOrigin | None = None  # an older zkboot drops it; writes may then have been lost
    replacement: ReplacementRequest | None = None  # the last request; an older zkboot drops it
    restart: RollingRestart = RollingRestart()  # an older zkboot drops it, which ends the restart
    losses: tuple[DataLoss, ...] = ()  # the last losses of earlier generations; an older zkboot drops them


class ReportedState(StrEnum):
    """The state that a report gives for its node's disk.

    STOPPED is a promise: the server stays stopped until the report is replaced. Either the disk is empty, or an operator's
    command or a shutdown has stopped the server, and the report describes the data on the disk. In JSON the value is "empty".
    """

    DATA = "data"
    STOPPED = "empty"
    JOINING = "joining"
    UNKNOWN = "unknown"


class QuarantineEntry(NamedTuple):
    """Former data in a node's quarantine: the folder's name, the data's identity, and its last complete transaction."""

    name: str
    identity: ClusterIdentity | None
    current_epoch: int
    zxid: int
    damaged: bool = False  # it failed verification; `zxid` is the last complete transaction before the damage


class Report(NamedTuple):
    """The report of one instance about its disk (`control/<cluster>/reports/<instance-id>.json`)."""

    instance_id: str
    address: str
    holds: ReportedState
    identity: ClusterIdentity | None  # None if the data belongs to no cluster
    server_id: int | None
    revision: int  # the record's revision when this was written; 0 without a record
    data: DiskData | None
    archives: tuple[QuarantineEntry, ...]  # the data in quarantine
    read: float = 0.0  # S3's clock before the disk was read; the report may arrive much later
    ids: tuple[int, ...] = ()  # all servers in the disk's configurations; `data` has only the voters
    etag: str = ""
    modified: float = 0.0
    tls: int = 0  # the `TlsStage` of its server
    observers: bool = False  # its zkboot knows the observers' group; an observer of 0.22.0 joins only beside such members
    is_shutdown_report: bool = (
        False  # if so, `data` is undamaged, and is all that the server has ever logged; None if it never ran
    )
    desired_tls_stage: int | None = None  # by its settings; None if its zkboot knows no rolling restarts
    # The ports to which this voter cannot connect, for each instance that it has probed. None if its zkboot has never probed.
    closed_ports: Mapping[str, tuple[int, ...]] | None = None
