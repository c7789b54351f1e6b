"""The protocols through which the loop uses AWS, the servers and this machine. The tests' simulation implements them too.

Every method may raise `UnknownFact`: a fact could not be learned, or it is unknown whether an effect happened.
"""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, Protocol

from zkboot.model import (
    Archive,
    Backup,
    Change,
    Comparison,
    Configuration,
    Disk,
    Group,
    Identity,
    Level,
    Me,
    Mode,
    Origin,
    Process,
    Pulse,
    Record,
    Report,
)


class Stored(NamedTuple):
    """One object of the store. `modified` and `date` are seconds since 1970 by the store's clock."""

    body: bytes
    etag: str
    modified: float
    date: float


class Listed(NamedTuple):
    """One entry of a listing."""

    key: str
    etag: str
    modified: float


class Store(Protocol):
    """The bucket and the secrets."""

    def get(self, key: str, listed: Listed | None = None) -> Stored | None:
        """The object, or None if the store answers 404. With its entry in a listing, an earlier answer with this ETag is enough.

        A 403 is UnknownFact: a role that may not list gets it for missing ones.
        """

    def put(self, key: str, body: bytes, match: str | None) -> str:
        """Write by compare-and-set. `match` is the ETag to replace, or None if no object may exist. Returns the new ETag.

        Raises Stale if the precondition failed (412), which can also be caused by the first attempt of the same write. Raises
        UnknownFact if the outcome is unknown.
        """

    def list(self, prefix: str) -> tuple[Listed, ...]:
        """All objects under the prefix."""

    def delete(self, key: str) -> None:
        """Delete an object. Its former versions stay. A missing object is no error."""

    def secret(self, name: str) -> str | None:
        """The decrypted value of a parameter; None if it does not exist."""

    def create_secret(self, name: str, value: str) -> bool:
        """Create a SecureString. Returns False if it exists already; it is never overwritten."""


class HookWait(NamedTuple):
    """How long a lifecycle hook keeps this instance, in seconds since 1970 by AWS's clock."""

    began: float
    ends: float  # AWS terminates the instance then, even if more time is requested


class GroupApi(Protocol):
    """The Auto Scaling group, the observers' group if there is one, and EC2."""

    def describe(self, instance_ids: frozenset[str]) -> Group:
        """The group, the instances of both groups and the named ones, with this node's own instance if EC2 lists it."""

    def complete(self, hook: str, instance_id: str = "") -> bool:
        """Complete the lifecycle hook of this instance, or of that one (CONTINUE). Returns False if the hook was not waiting."""

    def abandon(self, hook: str, instance_id: str = "") -> bool:
        """As `complete`, but with ABANDON: Auto Scaling gives the launch up, and terminates the instance."""

    def set_unhealthy(self) -> None:
        """Ask Auto Scaling to replace this instance. Raises Denied if the role may not."""

    def heartbeat(self, hook: str) -> None:
        """Extend the time of the lifecycle hook."""

    def wait(self, hook: str) -> HookWait | None:
        """How long the lifecycle hook keeps this instance; None if it does not."""

    def activity(self) -> str:
        """The newest reason in the group's activity log why an instance is missing, or ""."""


class Metadata(Protocol):
    """The instance metadata service, version 2."""

    def me(self) -> Me: ...

    def terminating(self) -> bool:
        """Whether the group's target state for this instance is Terminated, or a state of a warm pool."""


class Peer(NamedTuple):
    """A server's answer to `srvr`, and a leader's to `mntr`."""

    mode: Mode
    zxid: int
    synced_followers: int = 0  # from a leader: the voters that follow it with all data
    quorum_size: int = 0  # from a leader: the number of voters in its configuration
    synced_observers: int | None = None  # from a leader
    late: bool = False  # a leader did not answer `mntr` in time, so its figures are unknown
    znodes: int = 0  # in its tree
    snapshot_seconds: float | None = None  # from a leader: how long it needs to write a snapshot

    @property
    def epoch(self) -> int:
        """The epoch: the upper half of the last zxid. A new leader has its new epoch there even before the first transaction."""
        return self.zxid >> 32

    @property
    def has_written(self) -> bool:
        """Whether the server has a transaction of its epoch."""
        return self.zxid & 0xFFFFFFFF != 0

    def behind(self, leader: "Peer") -> int | None:
        """By how many transactions this server is behind the leader; None if that is unknown, as they are in different epochs."""
        if self.mode is Mode.NONE or self.epoch != leader.epoch:
            return None
        return max(leader.zxid - self.zxid, 0)


class View(NamedTuple):
    """What a client reads from a server: its configuration, and the identity znode (None if it does not exist)."""

    configuration: Configuration
    identity: Identity | None


class ServerApi(Protocol):
    """This node's server process, and requests to the ensemble."""

    def process(self, patient: bool = False) -> Process:
        """`patient`: wait some seconds longer for the server's answer."""

    def start(self) -> None: ...

    def stop(self) -> None: ...

    def ask(self, addresses: frozenset[str]) -> dict[str, Peer | None]:
        """Send `srvr` to all addresses at once. The value is None for a server that does not answer in time."""

    def pulse(self, address: str) -> Pulse | None:
        """Send a test write through that server, which changes no znode. None if the server does not say that it serves."""

    def watch_connections(self) -> None:
        """Let the kernel end the server's connections to other members if their hosts become silent."""

    def view(self, address: str) -> View:
        """The configuration and the identity znode, read through that server."""

    def compare(self, address: str, leader: str) -> Comparison:
        """Compare the server at that address with the leader: a client reads from it first."""

    def reconfigure(self, address: str, password: str, change: Change, done: Callable[[], None] = ...) -> Configuration:
        """Change the members through that server, by compare-and-set. Returns the configuration afterwards.

        Raises Stale if the version is no longer `change.version`, or if the ensemble refuses for now (the message says why).
        `done` is called if the change is seen committed before the session is closed.
        """

    def prove(self, address: str, password: str, identity: Identity, former: Identity | None = None) -> None:
        """Write the identity znode through that server, within a time limit. A quorum has acknowledged it when this returns.

        The znode of another cluster is not overwritten, except that of `former`, whose backup was restored here.
        """

    def confirm(self, address: str, identity: Identity) -> None:
        """Prove the quorum without a password: send a write that the ensemble refuses.

        A quorum has acknowledged the refusal when this returns. Raises Stale if the ensemble has another identity.
        """


class DiskApi(Protocol):
    """The data and configuration folders, and the small state on the root disk."""

    def read(self) -> Disk: ...

    def mend(self) -> bool:
        """Repair logs that a full disk has torn. The server must be stopped. Returns whether something was repaired."""

    def archive(self) -> Archive | None:
        """Move data, generation file and configuration into an archive; None if there was nothing.

        If this is interrupted, the next call completes it.
        """

    def bring_back(self, name: str) -> None:
        """Move that archive back to the empty disk. If that was done already, nothing happens."""

    def adopt(self, identity: Identity, server_id: int, configuration: Configuration) -> None:
        """Take over data that was made without zkboot: write the ensemble's configuration, then the generation file."""

    def build_empty(self, identity: Identity, server_id: int, configuration: Configuration, epoch: int) -> None:
        """Build the disk of a new, empty cluster. The configuration has this node alone. The generation file is written last.

        If `epoch` is above 0 both epoch files get it. It is higher than the epoch of every leader of an earlier generation.
        """

    def build_from_own(self, identity: Identity, server_id: int, configuration: Configuration, epoch: int) -> None:
        """Build a seed's disk from this node's own data.

        Both epoch files get `epoch`, and a pending configuration is removed. The generation file is written last.
        """

    def build_joiner(self, identity: Identity, server_id: int, configuration: Configuration) -> None:
        """Build the disk of a joining server: the generation file, and a configuration with the members and itself as observer.

        The configuration's version is below the members' own.
        """

    def rewind(self, epoch: int) -> str:
        """Add transactions of that epoch to a seed's data, which end all sessions and skip sequence numbers.

        They are added whole or not at all, and only once. Returns a log message, or "".
        """

    def fence(self) -> None:
        """Note in the generation file that the record is marked as started, so that the seed may start without reading it
        again."""

    def mark_over(self) -> None:
        """Note in the generation file that the generation was replaced, so that the disk is not started without the record.

        Building a new disk removes this note.
        """

    def prepare_start(self, digest: str | None, aside: bool, znodes: int = 0) -> None:
        """Write zoo.cfg from the settings, right before a start. The dynamic configuration file stays.

        A pending configuration is put back, or set aside if `aside` is true. If `digest` is None, the present one stays.
        `znodes` is the size of the leader's tree; with 0, that of the own snapshot counts.
        """

    def promise(self) -> None:
        """Note on the root disk that this node has promised to stay stopped (an `empty` report)."""

    def release(self) -> None:
        """Remove the note of `promise`."""

    def load(self) -> dict[str, object]:
        """The loop's notes (`zkboot.loop.memory`); {} if there are none, or if they are damaged."""

    def save(self, state: dict[str, object]) -> None:
        """Store the loop's notes. If the disk is full or read-only, they last until the next boot."""


class Clock(Protocol):
    """The node's own clocks. No decision depends on whether they agree with other clocks."""

    def now(self) -> float:
        """Seconds since 1970, for log lines."""

    def monotonic(self) -> float:
        """Seconds since boot, including suspended time."""

    def boot_id(self) -> str: ...

    def sleep(self, seconds: float) -> None: ...


class BackupsApi(Protocol):
    """The backups, as a turn needs them. A `source` is a backup's prefix and name."""

    def traces(self) -> str:
        """What exists under this cluster's backup prefix, in words; "" for nothing."""

    def newest(self, cluster_id: str) -> Backup | None:
        """The newest state of the cluster that the bucket can restore. This only reads: `unpack` verifies it."""

    def better_copy(self, cluster_id: str, zxid: int) -> str:
        """For a halt: how to restore the copy, if it has data beyond `zxid` or cannot be read; else ""."""

    def copy_ahead(self, cluster_id: str, zxid: int) -> Backup | None:
        """The newest state in the copy, if a znode was changed there after `zxid`. Raises UnknownFact."""

    def highest(self, cluster_id: str) -> tuple[int, int]:
        """The highest generation and the highest epoch that the cluster may have used, by both buckets; 0 for none."""

    def reaching(self, cluster_id: str, zxid: int) -> Backup | None:
        """The state that ends with exactly this transaction, with what `send_rest` has sent; None if the bucket lacks a part."""

    def begin(self, identity: Identity, origin: Origin, source: str) -> None:
        """Say in the bucket what that generation begins from. `source` is the record's."""

    def announce(self, record: Record, now: float, tell: Callable[[str], None]) -> None:
        """If the record's generation has another cluster's data, mark the one of the two in which the data does not go on.

        `now` is S3's time. Raises UnknownFact, and marks nobody, if it is unknown whether that cluster runs. It can be repeated.
        """

    def send_rest(self, identity: Identity, server_id: int, zxid: int) -> None:
        """Send what the bucket lacks of the stopped server's log, which ends with `zxid`. Some of it may not be committed."""

    def hand_over(self, report: Report) -> None:
        """Leave this last report and the rest of the log in both buckets, for a cluster in another region."""

    def moved(self, cluster_id: str) -> str:
        """In words, that the cluster's data goes on elsewhere; "" if no bucket has told this node so."""

    def last(self, tell: Callable[[str], None], keep: Callable[[], None]) -> None:
        """Back up this node's disk after its server was stopped for good. `keep` is called meanwhile. Raises ZkbootError."""

    def backup(self, source: str) -> Backup:
        """The facts about one backup. Raises Damaged if it is missing or its manifest cannot be read."""

    def unpack(
        self,
        source: str,
        name: str,
        identity: Identity,
        server_id: int,
        tell: Callable[[str], None],
        keep: Callable[[], None],
    ) -> None:
        """Download and verify a backup, and store it as the archive `name` on this node's disk.

        `bring_back` then makes it the disk of the seed with that identity. An incomplete archive is never left, and the data on
        the disk does not change. `keep` is called with each piece.

        Raises Damaged if the backup is damaged (it is then marked so), Unfit, NoRoom.
        """


class Tls:
    """This node's TLS. This base class is for a node without TLS."""

    def level(self) -> Level:
        """The TLS level with which this node's server was last prepared."""
        return Level.PLAIN

    def prepare(self, level: Level | None) -> str:
        """Prepare the certificate and the settings for a server of that level; None means its present level.

        If no new certificate can be made, the present one is kept, and the returned text says so. Raises UnknownFact if there is
        none.
        """
        return ""

    def refresh_secrets(self) -> str:
        """Bring a serving member's certificates and SASL users up to date. Returns an addition to the turn's message.

        A secret that cannot be used is named in that text, and is remembered for `status` and the metrics.
        """
        return self.prepare(None)

    def check_secrets(self) -> None:
        """Raise UnknownFact if a server that starts now would keep former certificates or passwords. The server's files stay."""

    def to_connect(self) -> Mapping[str, Any]:
        """The TLS options of a client that connects to a member as this node; empty without TLS."""
        return {}


PLAIN = Tls()


class Names:
    """The members' names in DNS. This base class is for a cluster without names."""

    def keep(self, serving: dict[int, str], members: frozenset[int]) -> str:
        """Let the names lead to these addresses, by server id. `members` has the ids of all members, serving or not.

        Returns an addition to the turn's sentence if something was changed, else "".
        """
        return ""

    def lead_to(self, address: str) -> bool:
        """Whether one of the names leads to this address."""
        return False


NO_NAMES = Names()


class Probes:
    """Evidence of why this node's server cannot join. No decision depends on it. This base class finds none."""

    def connect(self, address: str, port: int) -> OSError | None:
        """Open a TCP connection and close it. Returns the error, or None if the connection was accepted."""
        return None

    def read_server_errors(self) -> list[str]:
        """The last few warnings and errors in the log of this node's server; none if the log cannot be read."""
        return []


NO_PROBES = Probes()


class World(NamedTuple):
    """All protocols together."""

    store: Store
    group: GroupApi
    metadata: Metadata
    server: ServerApi
    disk: DiskApi
    clock: Clock
    backups: BackupsApi
    tls: Tls = PLAIN
    names: Names = NO_NAMES
    asked_to_leave: bool = False  # by `zkboot leave`: this instance counts as terminating, whatever the metadata says
    probes: Probes = NO_PROBES
