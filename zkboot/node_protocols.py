"""The protocols through which the loop uses this machine and the ZooKeeper servers. `zkboot.world` has the protocols for AWS.

The tests' simulation implements the same protocols. Every method may raise `UnknownFact`: a fact could not be read, or it is
unknown whether a change took effect.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, NamedTuple, Protocol

from zkboot.model import (
    CanaryComparison,
    ClusterIdentity,
    Configuration,
    Disk,
    Mode,
    ProbeResult,
    QuarantineEntry,
    Reconfiguration,
    ServerProcess,
    TlsStage,
)
from zkboot.model.acls import ServedAcl
from zkboot.zxids import counter_of, epoch_of


class ServerStats(NamedTuple):
    """A server's answer to `srvr`, and for a leader also its answer to `mntr`."""

    mode: Mode
    zxid: int
    synced_followers: int = 0  # from a leader: the voters that follow it with all data
    quorum_size: int = 0  # from a leader: the number of voters in its configuration
    synced_observers: int | None = None  # from a leader
    mntr_timed_out: bool = False  # a leader did not answer `mntr` in time, so its figures are unknown
    znode_count: int = 0  # the number of znodes in the server's tree
    snapshot_seconds: float | None = None  # from a leader: how long it needs to write a snapshot

    @property
    def epoch(self) -> int:
        """The upper half of the last zxid. A new leader shows its new epoch there even before the first transaction."""
        return epoch_of(self.zxid)

    @property
    def has_transaction_in_epoch(self) -> bool:
        """Whether the server has a transaction of its current epoch."""
        return counter_of(self.zxid) != 0

    def transactions_behind(self, leader: "ServerStats") -> int | None:
        """Return the number of transactions by which this server lags the leader.

        Return None if the lag is unknown, because the server does not serve or is in another epoch.
        """
        if self.mode is Mode.NONE or self.epoch != leader.epoch:
            return None
        return max(leader.zxid - self.zxid, 0)


class ConfigurationAndIdentity(NamedTuple):
    """What a client reads from a server: the configuration, and the identity znode (None if that znode does not exist)."""

    configuration: Configuration
    identity: ClusterIdentity | None


class ServerApi(Protocol):
    """The control of this node's server process, and the requests to the ensemble's servers."""

    def inspect_process(self, wait_longer: bool = False) -> ServerProcess:
        """Return the state of this node's server. With `wait_longer`, the server gets some more seconds to answer."""

    def start(self) -> None: ...

    def stop(self) -> None: ...

    def query_stats(self, addresses: frozenset[str]) -> dict[str, ServerStats | None]:
        """Send `srvr` to all addresses at once. The value is None for a server that does not answer in time."""

    def probe_health(self, address: str) -> ProbeResult | None:
        """Send a health probe through that server, which changes no znode. Return None if the server does not claim to serve."""

    def set_quorum_tcp_timeouts(self) -> None:
        """Let the kernel close the server's connections to other members if their hosts become unresponsive.

        Idle election connections get keep-alive probes.
        """

    def read_configuration_and_identity(self, address: str) -> ConfigurationAndIdentity:
        """Read the configuration and the identity znode through that server."""

    def compare_with_leader(self, address: str, leader_address: str) -> CanaryComparison:
        """Compare the server at `address` with the leader. A client reads from the server first."""

    def reconfigure(
        self, address: str, password: str, change: Reconfiguration, on_committed: Callable[[], None] = ...
    ) -> Configuration:
        """Change the members through that server, by compare-and-set, and return the new configuration.

        Raises StaleState if the version is no longer `change.version`, or if the ensemble refuses for now (the message says why).
        `on_committed` is called if the change is seen committed before the session is closed.
        """

    def write_identity_znode(
        self, address: str, password: str, identity: ClusterIdentity, restored_identity: ClusterIdentity | None = None
    ) -> None:
        """Write the identity znode through that server, within a time limit. A quorum has acknowledged the write on return.

        The znode of another cluster is not overwritten, except that of `restored_identity`, whose backup was restored here.
        """

    def confirm_quorum(self, address: str, identity: ClusterIdentity) -> None:
        """Prove the quorum without a password: send a write that the ensemble refuses.

        A quorum has acknowledged the refusal when this returns. Raises StaleState if the ensemble has another identity.
        """


class DiskApi(Protocol):
    """This node's data and configuration folders, and the small state files on its root disk."""

    def inspect(self) -> Disk:
        """Return what the disk holds now."""

    def repair_torn_logs(self) -> bool:
        """Repair logs that a full disk has torn, and return whether a log was repaired. The server must be stopped."""

    def rewrite_files(self, identity: ClusterIdentity, server_id: int, configuration: Configuration, served_zxid: int) -> None:
        """Write the missing small files of a running server again. An existing generation file or configuration stays valid.

        From now on, the disk counts as damaged as long as its snapshots and logs end before `served_zxid`.
        """

    def note_served_zxid(self, identity: ClusterIdentity, zxid: int) -> None:
        """Note that the server has served this transaction, so that logs which skip it count as damaged. Never fails."""

    def quarantine_data(self) -> QuarantineEntry | None:
        """Move the data, the generation file and the configuration into the quarantine.

        Return the new quarantine entry, or None if there was nothing to move. The next call completes an interrupted move.
        """

    def move_back_from_quarantine(self, name: str) -> None:
        """Move the quarantine entry `name` back to the empty disk. Nothing happens if the entry was moved back already."""

    def adopt_data(self, identity: ClusterIdentity, server_id: int, configuration: Configuration) -> None:
        """Take over data that was made without zkboot: write the ensemble's configuration, then the generation file."""

    def build_empty_seed(self, identity: ClusterIdentity, server_id: int, configuration: Configuration, epoch: int) -> None:
        """Build the disk of a new, empty cluster. The configuration has this node alone. The generation file is written last.

        If `epoch` is above 0, it is written to both epoch files. It is higher than the epoch of every leader of an earlier
        generation.
        """

    def build_seed_from_own_data(
        self, identity: ClusterIdentity, server_id: int, configuration: Configuration, epoch: int
    ) -> None:
        """Build a seed's disk from this node's own data.

        Both epoch files get `epoch`, and a pending configuration is removed. The generation file is written last.
        """

    def build_joiner(self, identity: ClusterIdentity, server_id: int, configuration: Configuration) -> None:
        """Build the disk of a joining server: the generation file, and a configuration of the members with this node as observer.

        The version of that configuration is below the members' own version.
        """

    def expire_sessions_and_skip_sequences(self, epoch: int) -> str:
        """Add transactions of that epoch to a seed's data, which end all sessions and skip sequence numbers.

        The transactions are added atomically, and only once. Return a log message, or "".
        """

    def mark_commit_point_passed(self) -> None:
        """Note in the generation file that the record says `started`, so that the seed may start without reading the record."""

    def mark_generation_replaced(self) -> None:
        """Write into the generation file that the generation was replaced, so that its server does not start without the record.

        Building a new disk removes this flag.
        """

    def prepare_snapshots_for_start(self) -> object:
        """Rewrite or rename the snapshots from which a server would load a wrong tree. Every start needs this step first."""

    def write_server_config(self, super_digest: str | None, set_pending_aside: bool, znode_count: int = 0) -> None:
        """Write zoo.cfg from the settings, and also call `prepare_snapshots_for_start`. The dynamic configuration file stays.

        A pending configuration is put back, unless `set_pending_aside` is true. If `super_digest` is None, the present digest
        stays. `znode_count` is the size of the leader's tree; with 0, the size of this node's own snapshot counts.
        """

    def require_settings_keep_znodes(self) -> None:
        """Raise IncompatibleSettings if a server with this node's settings would delete znodes of this disk as the leader."""

    def record_promise(self) -> None:
        """Record on the root disk that this node has promised to keep its server stopped (an `empty` report)."""

    def clear_promise(self) -> None:
        """Remove the flag that `record_promise` has written."""

    def load_node_state(self) -> dict[str, object]:
        """Return the node state (`zkboot.loop.node_state`), or {} if the file is missing or damaged."""

    def save_node_state(self, state: dict[str, object]) -> None:
        """Store the node state. If the disk is full or read-only, the state lasts only until the next boot."""


class Clock(Protocol):
    """The node's own clocks. No decision depends on whether they agree with other clocks."""

    def now(self) -> float:
        """Return the seconds since 1970, for log lines."""

    def monotonic(self) -> float:
        """Return the seconds since boot, including suspended time."""

    def boot_id(self) -> str: ...

    def sleep(self, seconds: float) -> None: ...


class TlsApi:
    """This node's certificates and TLS settings. This base class serves a node without TLS."""

    def current_stage(self) -> TlsStage:
        """Return the TLS stage for which this node's server was last prepared."""
        return TlsStage.PLAIN

    def prepare_for_stage(self, stage: TlsStage | None) -> str:
        """Prepare the certificate and the settings for a server at that TLS stage. None means the present stage.

        If no new certificate can be made, the present certificate is kept, and the returned text says so. Raises UnknownFact if
        the node has no certificate to keep.
        """
        return ""

    def refresh_secrets(self) -> str:
        """Bring a serving member's certificates and SASL users up to date, and return a suffix for the cycle's message.

        A secret that cannot be used is named in that text, and is remembered for `status` and the metrics.
        """
        return self.prepare_for_stage(None)

    def check_secrets(self) -> None:
        """Raise UnknownFact if a server that starts now would keep outdated certificates or passwords. No server file changes."""

    def client_options(self) -> Mapping[str, Any]:
        """Return the TLS options of a client that connects to a member as this node. They are empty without TLS."""
        return {}


NO_TLS = TlsApi()


class JoinDiagnostics:
    """The sources of evidence for why servers cannot join or elect each other. This base class finds no evidence."""

    def find_closed_ports(
        self, configuration: Configuration, server_ids: Collection[int], own_address: str
    ) -> Mapping[int, tuple[int, ...]] | None:
        """Return the ports of these members to which this node cannot connect, or None if nothing was probed.

        A member that may be down is left out.
        """
        return None

    def try_connect(self, address: str, port: int) -> OSError | None:
        """Open a TCP connection and close it. Return the error, or None if the connection was accepted."""
        return None

    def has_logged_missing_acl(self) -> bool:
        """Whether the end of the server's log says that a znode refers to an ACL that the server lacks."""
        return False

    def read_server_errors(self) -> list[str]:
        """Return the last few warnings and errors in the log of this node's server, or [] if the log cannot be read."""
        return []


NO_DIAGNOSTICS = JoinDiagnostics()


class AclsApi:
    """The search for ACLs that this node's server has lost, and their repair. This base class searches nothing."""

    def find_lost_paths(self) -> tuple[str, ...] | None:
        """Return the znodes whose ACLs this node's files prove to be lost, or None if no search was made."""
        return None

    def read_acls(self, address: str, paths: Sequence[str]) -> dict[str, ServedAcl]:
        """Return the ACLs that the server at `address` has for these znodes. A znode that does not exist is left out."""
        return {}

    def rewrite_acls(self, leader_address: str, acls: Mapping[str, ServedAcl]) -> list[str]:
        """Write each ACL again, unless a client has changed or replaced it meanwhile. Return the paths that were written."""
        return []


NO_ACL_SEARCH = AclsApi()
