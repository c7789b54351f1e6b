"""Sends requests to the ensemble through one server: reads the configuration, changes it, or proves the quorum with a write.

Each function opens and closes its own sessions, and has their time limits: see `client_session`.
"""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from typing import Any, TypeVar

from zkboot.errors import Stale, UnknownFact
from zkboot.model import ClusterIdentity, Configuration, Reconfiguration
from zkboot.node_protocols import View
from zkboot.zookeeper.client_session import (
    PLAIN_TEXT,
    Forbidden,
    Session,
    session,
)

T = TypeVar("T")
Password = Callable[[], str | None]  # returns the super password, or None if there is no such password


def view(address: str, port: int, timeout: float, tls: Mapping[str, Any] = PLAIN_TEXT, password: Password = lambda: None) -> View:
    """Return the configuration and the content of the identity znode, read through this server."""
    return _past_acls(Session.view, lambda login: session(address, port, timeout, login, tls), password)


def _past_acls(
    ask: Callable[[Session], T], connect: Callable[[str | None], AbstractContextManager[Session]], password: Password
) -> T:
    """Make the request without a login, and repeat it as the super user only if an ACL forbids it.

    The password is the second choice because it must be fetched from SSM, and crosses the network.
    """
    try:
        with connect(None) as opened:
            return ask(opened)
    except Forbidden:
        if (login := password()) is None:
            raise
    with connect(login) as opened:
        return ask(opened)


def reconfigure(
    address: str,
    port: int,
    timeout: float,
    password: str,
    change: Reconfiguration,
    tls: Mapping[str, Any] = PLAIN_TEXT,
    done: Callable[[], None] = lambda: None,
) -> Configuration:
    """Change the members, as `ServerApi.reconfigure` describes, and return the configuration afterwards.

    Even after an error, the configuration that is read afterwards decides whether the reconfiguration succeeded.
    """
    failure: Stale | UnknownFact | None = None
    try:
        with session(address, port, timeout, password, tls) as opened:
            try:
                opened.reconfigure(change)
            except Stale as error:
                failure = error
            now = opened.view().configuration
            if now.version != change.version and applied(change, now):
                done()  # before the session is closed, because a former leader answers the close only at its next tick
                return now
    except UnknownFact as error:
        failure = failure or error
        now = view(address, port, timeout, tls, lambda: password).configuration
        if now.version != change.version and applied(change, now):
            done()
            return now
    if failure is None:
        raise UnknownFact(
            f"{address} accepted the reconfiguration but still shows version 0x{now.version:x}", "zkboot looks again"
        )
    raise failure


def applied(change: Reconfiguration, now: Configuration) -> bool:
    """Whether the configuration contains the change: it has the joining servers, and lacks the leaving servers."""
    return all(server in now.servers for server in change.joining) and all(
        now.find_server(i) is None or any(s.id == i for s in change.joining) for i in change.leaving
    )


def prove(
    address: str,
    port: int,
    timeout: float,
    password: str,
    identity: ClusterIdentity,
    former: ClusterIdentity | None = None,
    tls: Mapping[str, Any] = PLAIN_TEXT,
    member: str = "",
) -> None:
    """Write the identity znode, as `ServerApi.write_identity_znode` describes.

    With `member_subject`, a new ensemble first hides its configuration from clients.
    """
    with session(address, port, timeout, password, tls) as opened:
        if member:
            opened.hide_configuration(member)
        opened.prove(identity, former)


def confirm(
    address: str,
    port: int,
    timeout: float,
    identity: ClusterIdentity,
    tls: Mapping[str, Any] = PLAIN_TEXT,
    password: Password = lambda: None,
) -> None:
    """Prove the quorum and check the ensemble's identity, as `ServerApi.confirm_quorum` describes."""
    _past_acls(lambda opened: opened.confirm(identity), lambda login: session(address, port, timeout, login, tls), password)
