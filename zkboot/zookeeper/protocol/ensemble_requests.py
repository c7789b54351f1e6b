"""Sends requests to the ensemble through one server: reads the configuration, changes it, or proves the quorum with a write.

Each function opens and closes its own sessions, and has their time limits: see `client_session`.
"""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from typing import Any, TypeVar

from zkboot.errors import NoSession, StaleState, UnknownFact
from zkboot.model import ClusterIdentity, Configuration, Reconfiguration
from zkboot.node_protocols import ConfigurationAndIdentity
from zkboot.zookeeper.protocol.client_session import (
    NO_TLS_OPTIONS,
    AclDenied,
    Session,
    open_session,
)

T = TypeVar("T")
PasswordFetcher = Callable[[], str | None]  # returns the super password, or None if there is no such password


def read_configuration_and_identity(
    address: str, port: int, timeout: float, tls: Mapping[str, Any] = NO_TLS_OPTIONS, password: PasswordFetcher = lambda: None
) -> ConfigurationAndIdentity:
    """Return the configuration and the content of the identity znode, read through this server."""
    return _request_with_superuser_fallback(
        Session.read_configuration_and_identity, lambda login: open_session(address, port, timeout, login, tls), password
    )


def _request_with_superuser_fallback(
    request: Callable[[Session], T], connect: Callable[[str | None], AbstractContextManager[Session]], password: PasswordFetcher
) -> T:
    """Make the request without a login, and repeat it as the super user only if an ACL forbids it.

    The password is the second choice because it must be fetched from SSM, and crosses the network.
    """
    try:
        with connect(None) as open_client:
            return request(open_client)
    except AclDenied:
        if (login := password()) is None:
            raise
    with connect(login) as open_client:
        return request(open_client)


def reconfigure_ensemble(
    address: str,
    port: int,
    timeout: float,
    password: str,
    change: Reconfiguration,
    tls: Mapping[str, Any] = NO_TLS_OPTIONS,
    on_committed: Callable[[], None] = lambda: None,
) -> Configuration:
    """Change the members, as `ServerApi.reconfigure` describes, and return the configuration afterwards.

    Even after an error, the configuration that is read afterwards decides whether the reconfiguration succeeded.
    """
    failure: StaleState | UnknownFact | None = None
    try:
        with open_session(address, port, timeout, password, tls) as open_client:
            try:
                open_client.reconfigure(change)
            except StaleState as error:
                failure = error
            current_config = open_client.read_configuration_and_identity().configuration
            if current_config.version != change.version and is_change_applied(change, current_config):
                on_committed()  # before the session is closed, because a former leader answers the close only at its next tick
                return current_config
    except NoSession:
        raise  # nothing was requested
    except UnknownFact as error:
        failure = failure or error
        current_config = read_configuration_and_identity(address, port, timeout, tls, lambda: password).configuration
        if current_config.version != change.version and is_change_applied(change, current_config):
            on_committed()
            return current_config
    if failure is None:
        raise UnknownFact(
            f"{address} accepted the reconfiguration but still shows version 0x{current_config.version:x}", "zkboot looks again"
        )
    raise failure


def is_change_applied(change: Reconfiguration, current_config: Configuration) -> bool:
    """Whether the configuration contains the change: it has the joining servers, and lacks the leaving servers."""
    return all(server in current_config.servers for server in change.joining) and all(
        current_config.find_server(server_id) is None or any(joiner.id == server_id for joiner in change.joining)
        for server_id in change.leaving
    )


def write_identity_znode(
    address: str,
    port: int,
    timeout: float,
    password: str,
    identity: ClusterIdentity,
    former_identity: ClusterIdentity | None = None,
    tls: Mapping[str, Any] = NO_TLS_OPTIONS,
    member_subject: str = "",
) -> None:
    """Write the identity znode, as `ServerApi.write_identity_znode` describes.

    With `member_subject`, a new ensemble first hides its configuration from clients.
    """
    with open_session(address, port, timeout, password, tls) as open_client:
        if member_subject:
            open_client.restrict_config_acl_if_tree_empty(member_subject)
        open_client.write_identity_znode(identity, former_identity)


def confirm_quorum_and_identity(
    address: str,
    port: int,
    timeout: float,
    identity: ClusterIdentity,
    tls: Mapping[str, Any] = NO_TLS_OPTIONS,
    password: PasswordFetcher = lambda: None,
) -> None:
    """Prove the quorum and check the ensemble's identity, as `ServerApi.confirm_quorum` describes."""
    _request_with_superuser_fallback(
        lambda open_client: open_client.confirm_quorum_and_identity(identity),
        lambda login: open_session(address, port, timeout, login, tls),
        password,
    )
