"""Opens a kazoo session with exactly one server, and sends zkboot's requests through that session.

No call waits forever, even if there is no quorum. All requests of a session share one deadline, and closing the session takes at
most the same time again.
"""

import json
import logging
import socket
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any

from kazoo import exceptions
from kazoo.security import make_acl, make_digest_acl

from zkboot.errors import NewerSchema, Stale, UnknownFact, ZkbootError
from zkboot.model import ClusterIdentity, Configuration, Reconfiguration
from zkboot.node_protocols import View
from zkboot.zookeeper import configuration

if TYPE_CHECKING:
    from kazoo.client import KazooClient

CONFIG_NODE = "/zookeeper/config"
IDENTITY_NODE = "/zkboot"
IDENTITY_SCHEMA = 1
NOBODYS_NODE = f"{IDENTITY_NODE}/none"  # this znode never exists: only the super user could create it
# This login may read a hidden configuration. It is no secret: see `Session.restrict_config_acl_if_tree_empty`.
READER = ("digest", "reader:reader")
PLAIN_TEXT: Mapping[str, Any] = {}
# The times are in seconds. kazoo tries again only until the session's deadline.
RECONNECT = {"max_tries": -1, "delay": 0.05, "backoff": 2, "max_delay": 0.5, "max_jitter": 0.1}
LOOK_AGAIN = 1.0  # after this time without a connection, zkboot checks whether the server has stopped


class Forbidden(ZkbootError):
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
        """Wait until the session is established. Raises UnknownFact if the server gives no session in time."""
        connected = self.client.start_async()
        while not connected.wait(self._a_while()):
            if not self._a_while():
                where = f"{self._address}:{self._port}"
                raise UnknownFact(f"{where} gave no session within {self._timeout:g} s: it may be without a quorum")
            self._expect_running()

    def renew(self) -> None:
        """Give the next requests the whole timeout again, for work that consists of very many requests."""
        self._deadline = time.monotonic() + self._timeout

    def view(self) -> View:
        """Return the configuration and the content of the identity znode. Raises UnknownFact."""
        # The identity is awaited first. Only the first request learns why a server refuses the client, and no request may be
        # under way during the login that a hidden configuration needs.
        identity_result = self.client.get_async(IDENTITY_NODE)
        config_result = self.client.get_async(CONFIG_NODE)
        identity = self._identity(identity_result)
        try:
            return View(self._configuration(config_result), identity)
        except exceptions.NoNodeError as error:
            raise UnknownFact(
                f"{self._address} has no {CONFIG_NODE}:", "upgrade its ensemble to ZooKeeper 3.5 or newer"
            ) from error

    def identity(self) -> ClusterIdentity | None:
        """Return the content of the identity znode; None if there is no such znode. Raises UnknownFact."""
        return self._identity(self.client.get_async(IDENTITY_NODE))

    def reconfigure(self, change: Reconfiguration) -> None:
        """Request the reconfiguration, once. Raises Stale if it was refused, and UnknownFact if the outcome is not known."""
        refusals = {
            exceptions.BadVersionError: "the configuration has changed meanwhile",
            exceptions.NewConfigNoQuorumError: "too few of the new voters are in sync with the leader (observers do not count)",
            exceptions.ReconfigInProcessError: "another reconfiguration is under way",
        }
        joining = ",".join(configuration.server_line(s) for s in change.joining) or None
        leaving = ",".join(str(i) for i in change.leaving) or None
        try:
            self.wait(self.client.reconfig_async(joining, leaving, None, change.version))
        except tuple(refusals) as error:
            raise Stale(f"reconfiguration of version 0x{change.version:x} refused: {refusals[type(error)]}") from error

    def hide_configuration(self, member: str) -> None:
        """If the tree is still empty, hide the members' addresses from clients, by an ACL on /zookeeper/config.

        `member_subject` is the subject of the members' certificates.

        Curator replaces its connect string by the addresses that it can read, and so never finds an ensemble whose members were
        all lost. An ensemble in use stays as it is: a Curator that has taken addresses must be able to read the next addresses.
        zkboot 0.7.0 does not know `CONFIG_READER_AUTH`, and reads with its certificate.
        """
        if self.wait(self.client.get_async("/"))[1].numChildren == 1:  # /zookeeper
            readers = [make_acl("x509", member, read=True), make_digest_acl(*READER[1].split(":"), read=True)]
            self.wait(self.client.set_acls_async(CONFIG_NODE, readers))

    def prove(self, identity: ClusterIdentity, former: ClusterIdentity | None) -> None:
        """Write the identity znode, which proves the quorum.

        Raises UnknownFact and Stale. Raises ZkbootError if the znode names neither the cluster of `identity` nor the cluster of
        `former_identity`.
        """
        body = json.dumps({"schema": IDENTITY_SCHEMA, **identity._asdict()}, sort_keys=True).encode()
        readable = [make_acl("world", "anyone", read=True)]  # the super user may write without an entry
        try:
            self.wait(self.client.create_async(IDENTITY_NODE, body, acl=readable))
            return
        except exceptions.NodeExistsError:
            present, stat = self.wait(self.client.get_async(IDENTITY_NODE))
        there = parse_identity(present)
        if there.cluster_id not in (identity.cluster_id, former.cluster_id if former else ""):
            raise ZkbootError(
                f"the ensemble at {self._address} is cluster {there.cluster_id}, this node's data cluster {identity.cluster_id}:"
                " stop one of them"
            )
        if there.generation > identity.generation:
            raise Stale(f"the ensemble at {self._address} is of generation {there.generation}, above {identity.generation}")
        try:
            self.wait(self.client.set_async(IDENTITY_NODE, body, version=stat.version))
        except exceptions.BadVersionError as error:
            raise Stale(f"{IDENTITY_NODE} was written by another node meanwhile") from error

    def confirm(self, identity: ClusterIdentity) -> None:
        """Prove the quorum with a write to a znode that does not exist, then check that the ensemble still has this identity.

        The server refuses the write, but the refusal is a transaction too. Raises UnknownFact, Stale.
        """
        with suppress(exceptions.NoNodeError):
            self.wait(self.client.set_async(NOBODYS_NODE, b""))
        stored = self._identity(self.client.get_async(IDENTITY_NODE))
        if stored != identity:
            raise Stale(f"the ensemble at {self._address} is of {stored or 'no cluster'}, not of {identity}; looking again")

    def _identity(self, asked: Any) -> ClusterIdentity | None:
        try:
            return parse_identity(self.wait(asked)[0])
        except exceptions.NoNodeError:
            return None

    def _configuration(self, asked: Any) -> Configuration:
        with suppress(Forbidden):
            return self._parse(self.wait(asked)[0])
        self.wait(self.client.add_auth_async(*READER))
        return self._parse(self.wait(self.client.get_async(CONFIG_NODE))[0])

    def _parse(self, body: bytes) -> Configuration:
        try:
            # The session's port stands in for each line that has no client port.
            return configuration.resolved(configuration.parse(body.decode(), client_port=self._port))
        except ValueError as error:
            raise UnknownFact(f"zkboot does not understand the configuration that {self._address} shows: {error}") from error

    def _a_while(self) -> float:
        """Return the seconds to wait until the next check of the server; 0 after the deadline."""
        return min(max(self._deadline - time.monotonic(), 0.0), LOOK_AGAIN)

    def _expect_running(self) -> None:
        """Raise UnknownFact if the server has stopped, as a leaving leader does. kazoo would retry until the deadline."""
        with suppress(OSError):
            try:
                socket.create_connection((self._address, self._port), self._a_while()).close()
            except ConnectionRefusedError as error:
                raise UnknownFact(f"{self._address} closed the connection: its server has stopped") from error

    def wait(self, asked: Any) -> Any:
        """Wait for the response. Raises UnknownFact if none comes, and kazoo's own error for a refusal that callers handle."""
        try:
            while seconds := self._a_while():
                with suppress(self.client.handler.timeout_exception):
                    return asked.get(timeout=seconds)
                if not self.client.connected:
                    self._expect_running()
            return asked.get(timeout=0.0)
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
            if set(self.client.auth_data) <= {READER}:
                raise Forbidden(
                    f"an ACL forbids reading {CONFIG_NODE} or {IDENTITY_NODE} at {self._address} without a login",
                    "add world:anyone:r to that ACL (setAcl in zkCli.sh)",
                ) from error
            raise Forbidden(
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


@contextmanager
def session(
    address: str, port: int, timeout: float, password: str | None = None, tls: Mapping[str, Any] = PLAIN_TEXT
) -> Iterator[Session]:
    """Yield a session with exactly this server. With a password, the session is that of the super user.

    `tls` is the result of `TlsApi.client_options`. Without `tls` the password is sent unencrypted: then use a password only for
    the server on this machine. Raises UnknownFact if the server gives no session in time.
    """
    from kazoo.client import KazooClient

    deadline = time.monotonic() + timeout
    _expect_listener(address, port, timeout)
    quiet = logging.getLogger("zkboot.kazoo")
    quiet.setLevel(logging.CRITICAL)  # every error that matters is raised
    client = KazooClient(
        hosts=f"[{address}]:{port}" if ":" in address else f"{address}:{port}",
        timeout=timeout,
        connection_retry=dict(RECONNECT),
        auth_data=[("digest", f"super:{password}")] if password is not None else None,
        logger=quiet,
        **tls,
    )
    try:
        opened = Session(client, address, port, deadline, timeout)
        opened.connect()
        yield opened
    finally:
        with suppress(AttributeError):  # kazoo has no socket yet if a signal has ended its start
            client.stop()
        client.close()


def parse_identity(body: bytes) -> ClusterIdentity:
    """Parse the content of the identity znode. Raises NewerSchema, and UnknownFact if zkboot did not write the content."""
    try:
        fields = json.loads(body)
        if fields["schema"] > IDENTITY_SCHEMA:
            raise NewerSchema(f"{IDENTITY_NODE} has schema {fields['schema']}, newer than this zkboot:", "upgrade it")
        return ClusterIdentity(str(fields["cluster_id"]), int(fields["generation"]))
    except (ValueError, KeyError, TypeError) as error:
        raise UnknownFact(f"{IDENTITY_NODE} holds content that zkboot did not write: {body[:80]!r}") from error


def _expect_listener(address: str, port: int, timeout: float) -> None:
    """Raise UnknownFact at once if the server refuses a connection. kazoo would retry until its time is over."""
    try:
        socket.create_connection((address, port), timeout).close()
    except OSError as error:
        raise UnknownFact(f"{address}:{port}: {error.strerror or 'no connection'}") from error
