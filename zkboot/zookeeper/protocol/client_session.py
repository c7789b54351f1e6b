"""Opens a kazoo session with exactly one server, and sends zkboot's requests through that session.

No call waits forever, even if there is no quorum. All requests of a session share one deadline, and closing the session takes at
most the same time again.
"""

import logging
import socket
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from kazoo import exceptions
from kazoo.security import make_acl, make_digest_acl

from zkboot import versioned_json
from zkboot.errors import NoSession, StaleState, UnknownFact, ZkbootError
from zkboot.model import SERVING_MODES, ClusterIdentity, Configuration, Reconfiguration
from zkboot.node_protocols import ConfigurationAndIdentity
from zkboot.policy.conflicts import describe_copied_identity
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.protocol import four_letter_words

if TYPE_CHECKING:
    from kazoo.client import KazooClient

CONFIG_ZNODE = "/zookeeper/config"
IDENTITY_ZNODE = "/zkboot"
IDENTITY_SCHEMA = 1
NONEXISTENT_ZNODE = f"{IDENTITY_ZNODE}/none"  # this znode never exists: only the super user could create it
# This login may read a hidden configuration. It is no secret: see `Session.restrict_config_acl_if_tree_empty`.
CONFIG_READER_AUTH = ("digest", "reader:reader")
NO_TLS_OPTIONS: Mapping[str, Any] = {}
# The times are in seconds. kazoo tries again only until the session's deadline.
RECONNECT_POLICY = {"max_tries": -1, "delay": 0.05, "backoff": 2, "max_delay": 0.5, "max_jitter": 0.1}
LIVENESS_CHECK_SECONDS = 1.0  # after this time without a connection, zkboot checks whether the server has stopped


class AclDenied(ZkbootError):
    """An ACL forbids a request."""


class Session:
    """One client session with one server, to be used until `deadline` (time.monotonic)."""

    def __init__(self, client: "KazooClient", address: str, port: int, deadline: float, timeout: float) -> None:
        self.client = client
        self._address = address
        self._port = port
        self._deadline = deadline
        self._timeout = timeout

    def connect(self) -> None:
        """Wait until the session is established. Raises NoSession if the server gives no session in time."""
        connected = self.client.start_async()
        while not connected.wait(self._next_wait_seconds()):
            if not self._next_wait_seconds():
                endpoint = f"{self._address}:{self._port}"
                raise NoSession(f"{endpoint} gave no session within {self._timeout:g} s{self._explain_missing_session()}")
            self._require_server_running()

    def reset_deadline(self) -> None:
        """Give the next requests the whole timeout again, for work that consists of very many requests."""
        self._deadline = time.monotonic() + self._timeout

    def read_configuration_and_identity(self) -> ConfigurationAndIdentity:
        """Return the configuration and the content of the identity znode. Raises UnknownFact."""
        # The identity is awaited first. Only the first request learns why a server refuses the client, and no request may be
        # under way during the login that a hidden configuration needs.
        identity_result = self.client.get_async(IDENTITY_ZNODE)
        config_result = self.client.get_async(CONFIG_ZNODE)
        identity = self._await_identity(identity_result)
        try:
            return ConfigurationAndIdentity(self._await_configuration(config_result), identity)
        except exceptions.NoNodeError as error:
            raise UnknownFact(
                f"{self._address} has no {CONFIG_ZNODE}:", "upgrade its ensemble to ZooKeeper 3.5 or newer"
            ) from error

    def read_configuration_text(self) -> str:
        """Return the server lines as a server of ZooKeeper 3.5 or newer shows them. Raises UnknownFact."""
        return self._await_configuration_text(self.client.get_async(CONFIG_ZNODE))

    def read_identity(self) -> ClusterIdentity | None:
        """Return the content of the identity znode; None if there is no such znode. Raises UnknownFact."""
        return self._await_identity(self.client.get_async(IDENTITY_ZNODE))

    def reconfigure(self, change: Reconfiguration) -> None:
        """Request the reconfiguration, once. Raises StaleState if it was refused, and UnknownFact if the outcome is not known."""
        # Members that join or leave together ask at the same time, so the first two answers are routine.
        refusals = {
            exceptions.BadVersionError: "the configuration has changed meanwhile; checking again",
            exceptions.ReconfigInProcessError: "another reconfiguration is under way; checking again",
            exceptions.NewConfigNoQuorumError: (
                f"reconfiguration of version 0x{change.version:x} refused: "
                "too few of the new voters are in sync with the leader (observers do not count)"
            ),
        }
        joining = ",".join(dynamic_config.format_server_line(server) for server in change.joining) or None
        leaving = ",".join(str(server_id) for server_id in change.leaving) or None
        try:
            self.await_result(self.client.reconfig_async(joining, leaving, None, change.version))
        except tuple(refusals) as error:
            raise StaleState(refusals[type(error)]) from error

    def restrict_config_acl_if_tree_empty(self, member_subject: str) -> None:
        """If the tree is still empty, hide the members' addresses from clients, by an ACL on /zookeeper/config.

        `member_subject` is the subject of the members' certificates.

        Curator replaces its connect string by the addresses that it can read, and so never finds an ensemble whose members were
        all lost. An ensemble in use stays as it is: a Curator that has taken addresses must be able to read the next addresses.
        zkboot 0.7.0 does not know `CONFIG_READER_AUTH`, and reads with its certificate.
        """
        if self.await_result(self.client.get_async("/"))[1].numChildren == 1:  # /zookeeper
            readers = [make_acl("x509", member_subject, read=True), make_digest_acl(*CONFIG_READER_AUTH[1].split(":"), read=True)]
            self.await_result(self.client.set_acls_async(CONFIG_ZNODE, readers))

    def write_identity_znode(self, identity: ClusterIdentity, former_identity: ClusterIdentity | None) -> None:
        """Write the identity znode, which proves the quorum.

        Raises UnknownFact and StaleState. Raises ZkbootError if the znode names neither the cluster of `identity` nor the cluster
        of `former_identity`.
        """
        body = versioned_json.dump(identity._asdict(), IDENTITY_SCHEMA).encode()
        world_readable = [make_acl("world", "anyone", read=True)]  # the super user may write without an entry
        try:
            self.await_result(self.client.create_async(IDENTITY_ZNODE, body, acl=world_readable))
            return
        except exceptions.NodeExistsError:
            stored_body, stat = self.await_result(self.client.get_async(IDENTITY_ZNODE))
        stored_identity = parse_identity(stored_body)
        if stored_identity.cluster_id not in (identity.cluster_id, former_identity.cluster_id if former_identity else ""):
            raise ZkbootError(describe_copied_identity(stored_identity.cluster_id))
        if stored_identity.generation > identity.generation:
            raise StaleState(
                f"the ensemble at {self._address} is of generation {stored_identity.generation}, above {identity.generation}"
            )
        try:
            self.await_result(self.client.set_async(IDENTITY_ZNODE, body, version=stat.version))
        except exceptions.BadVersionError as error:
            raise StaleState(f"{IDENTITY_ZNODE} was written by another node meanwhile") from error

    def confirm_quorum_and_identity(self, identity: ClusterIdentity) -> None:
        """Prove the quorum with a write to a znode that does not exist, then check that the ensemble still has this identity.

        The server refuses the write, but the refusal is a transaction too. Raises UnknownFact, StaleState.
        """
        with suppress(exceptions.NoNodeError):
            self.await_result(self.client.set_async(NONEXISTENT_ZNODE, b""))
        stored = self._await_identity(self.client.get_async(IDENTITY_ZNODE))
        if stored != identity:
            raise StaleState(f"the ensemble at {self._address} is of {stored or 'no cluster'}, not of {identity}; looking again")

    def _await_identity(self, async_result: Any) -> ClusterIdentity | None:
        try:
            return parse_identity(self.await_result(async_result)[0])
        except exceptions.NoNodeError:
            return None

    def _await_configuration_text(self, async_result: Any) -> str:
        with suppress(AclDenied):
            return str(self.await_result(async_result)[0].decode(errors="replace"))
        self.await_result(self.client.add_auth_async(*CONFIG_READER_AUTH))
        return str(self.await_result(self.client.get_async(CONFIG_ZNODE))[0].decode(errors="replace"))

    def _await_configuration(self, async_result: Any) -> Configuration:
        text = self._await_configuration_text(async_result)
        try:
            # The session's port stands in for each line that has no client port.
            return dynamic_config.resolve_host_names(dynamic_config.parse_configuration(text, client_port=self._port))
        except ValueError as error:
            raise UnknownFact(f"zkboot does not understand the configuration that {self._address} shows: {error}") from error

    def _explain_missing_session(self) -> str:
        """Return a suffix that says what a server without an answer to the handshake may lack."""
        endpoint = (self._address, self._port)
        answer = four_letter_words.send_word(b"srvr", [endpoint], LIVENESS_CHECK_SECONDS)[endpoint]
        if answer is None:
            return ": it may be stuck, or have all the connections that it takes from this address (zookeeper.max_client_cnxns)"
        if four_letter_words.parse_srvr(answer).mode in SERVING_MODES:
            return ", although it says that it serves: it may commit nothing, or refuse this node's certificate"
        return ": it may be without a quorum"

    def _next_wait_seconds(self) -> float:
        """Return the seconds to wait until the next check of the server; 0 after the deadline."""
        return min(max(self._deadline - time.monotonic(), 0.0), LIVENESS_CHECK_SECONDS)

    def _require_server_running(self) -> None:
        """Raise UnknownFact if the server has stopped, as a leaving leader does. kazoo would retry until the deadline."""
        with suppress(OSError):
            try:
                _connect((self._address, self._port), self._next_wait_seconds()).close()
            except ConnectionRefusedError as error:
                raise UnknownFact(f"{self._address} closed the connection: its server has stopped") from error

    def await_result(self, async_result: Any) -> Any:
        """Wait for the response. Raises UnknownFact if none comes, and kazoo's own error for a refusal that callers handle."""
        try:
            while seconds := self._next_wait_seconds():
                with suppress(self.client.handler.timeout_exception):
                    return async_result.get(timeout=seconds)
                if not self.client.connected:
                    self._require_server_running()
            return async_result.get(timeout=0.0)
        except self.client.handler.timeout_exception as error:
            raise UnknownFact(f"{self._address} did not answer in time: it may be without a quorum") from error
        except (
            exceptions.ConnectionLoss,
            exceptions.ConnectionClosedError,
            exceptions.SessionExpiredError,
            exceptions.OperationTimeoutError,
            exceptions.CancelledError,
        ) as error:
            raise UnknownFact(f"{self._address} closed the connection before it answered") from error
        except exceptions.NoAuthError as error:
            if set(self.client.auth_data) <= {CONFIG_READER_AUTH}:
                raise AclDenied(
                    f"an ACL forbids reading {CONFIG_ZNODE} or {IDENTITY_ZNODE} at {self._address} without a login",
                    "add world:anyone:r to that ACL (setAcl in zkCli.sh)",
                ) from error
            raise AclDenied(
                f"{self._address} refuses the super password: its zoo.cfg has another superDigest than the stored secret;"
                " start that server again through zkboot"
            ) from error
        except exceptions.SessionClosedRequireSaslError as error:
            raise ZkbootError(
                f"{self._address} wants a certificate (mTLS) or a SASL login, and this node showed none",
                'with zookeeper.tls = "required", `sudo zkboot recover` gets a certificate, or says why not',
            ) from error
        except (
            exceptions.NoNodeError,
            exceptions.NodeExistsError,
            exceptions.BadVersionError,
            exceptions.NewConfigNoQuorumError,
            exceptions.ReconfigInProcessError,
        ):
            raise
        except exceptions.ZookeeperError as error:
            raise ZkbootError(f"{self._address} refuses: {type(error).__name__} {error}") from error


def _create_socket(endpoint: four_letter_words.Endpoint, family: int) -> socket.socket:
    """Return a socket whose source address no program on this machine shares, because a server limits the connections of each."""
    connection = socket.socket(family)
    four_letter_words.bind_alternate_loopback_if_local(connection, endpoint)
    return connection


def _connect(endpoint: four_letter_words.Endpoint, timeout: float) -> socket.socket:
    connection = _create_socket(endpoint, socket.AF_INET6 if ":" in endpoint[0] else socket.AF_INET)
    try:
        connection.settimeout(timeout)
        connection.connect(endpoint)
    except OSError:
        connection.close()
        raise
    return connection


def _connect_for_kazoo(address: four_letter_words.Endpoint, **options: Any) -> Any:
    """Open kazoo's connection. kazoo has no option for the source address, but takes a stand-in for the module `socket`."""
    from kazoo.handlers.utils import create_tcp_connection

    replaced = {"socket": partial(_create_socket, address), "create_connection": _connect}
    return create_tcp_connection(SimpleNamespace(**vars(socket) | replaced), address, **options)


@contextmanager
def open_session(
    address: str, port: int, timeout: float, password: str | None = None, tls: Mapping[str, Any] = NO_TLS_OPTIONS
) -> Iterator[Session]:
    """Yield a session with exactly this server. With a password, the session is that of the super user.

    `tls` is the result of `TlsApi.client_options`. Without `tls` the password is sent unencrypted: then use a password only for
    the server on this machine. Raises UnknownFact if the server gives no session in time.
    """
    from kazoo.client import KazooClient

    deadline = time.monotonic() + timeout
    _require_open_port(address, port, timeout)
    quiet_logger = logging.getLogger("zkboot.kazoo")
    quiet_logger.setLevel(logging.CRITICAL)  # every error that matters is raised
    client = KazooClient(
        hosts=f"[{address}]:{port}" if ":" in address else f"{address}:{port}",
        timeout=timeout,
        connection_retry=dict(RECONNECT_POLICY),
        auth_data=[("digest", f"super:{password}")] if password is not None else None,
        logger=quiet_logger,
        **tls,
    )
    client.handler.create_connection = _connect_for_kazoo
    try:
        new_session = Session(client, address, port, deadline, timeout)
        new_session.connect()
        yield new_session
    finally:
        with suppress(AttributeError):  # kazoo has no socket yet if a signal has ended its start
            client.stop()
        client.close()


def parse_identity(body: bytes) -> ClusterIdentity:
    """Parse the content of the identity znode. Raises NewerSchema, and UnknownFact if zkboot did not write the content."""
    try:
        fields = versioned_json.parse(body, IDENTITY_ZNODE, IDENTITY_SCHEMA)
        return ClusterIdentity(str(fields["cluster_id"]), int(fields["generation"]))
    except (ValueError, KeyError, TypeError) as error:
        raise UnknownFact(f"{IDENTITY_ZNODE} holds content that zkboot did not write: {body[:80]!r}") from error


def _require_open_port(address: str, port: int, timeout: float) -> None:
    """Raise UnknownFact at once if the server refuses a connection. kazoo would retry until its time is over."""
    try:
        _connect((address, port), timeout).close()
    except OSError as error:
        raise UnknownFact(f"{address}:{port}: {error.strerror or 'no connection'}") from error
