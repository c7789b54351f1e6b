"""What the bucket stores of a cluster: its record, and the report of each instance. `zkboot.record` reads and writes them."""

from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

from zkboot.model.ensemble import Data, Identity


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
