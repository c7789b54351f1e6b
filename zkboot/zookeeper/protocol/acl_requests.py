"""Implements `AclsApi` on real servers: reads the ACLs of znodes and writes them again, as the super user."""

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from kazoo import exceptions
from kazoo.security import ACL, READ_ACL_UNSAFE, Id

from zkboot import files
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.model.acls import UNREADABLE_ACL, ServedAcl
from zkboot.node_protocols import AclsApi, TlsApi
from zkboot.settings.keys import Settings
from zkboot.text import quote_for_shell
from zkboot.zookeeper.data import acl_repair, lost_acls
from zkboot.zookeeper.protocol.client_session import IDENTITY_ZNODE, AclDenied, Session, open_session
from zkboot.zookeeper.protocol.ensemble_requests import PasswordFetcher

READS_IN_FLIGHT = 200
# The next cycle writes the remaining ACLs.
MAX_REWRITE_SECONDS = 20.0
LOG_POLL_SECONDS = 0.05
IMPOSSIBLE_VERSION = -2


class NodeAcls(AclsApi):
    """The implementation of `AclsApi` with this node's files and real servers."""

    def __init__(self, settings: Settings, tls: TlsApi, password: PasswordFetcher, former_password: PasswordFetcher) -> None:
        self._settings = settings
        self._tls = tls
        self._password_fetchers = password, former_password

    def find_lost_paths(self) -> tuple[str, ...]:
        return lost_acls.find_paths_with_lost_acls(self._settings)

    def read_acls(self, address: str, paths: Sequence[str]) -> dict[str, ServedAcl]:
        acls: dict[str, ServedAcl] = {}
        with self._open_super_session(address) as session:
            session.await_result(session.client.sync_async("/"))
            for start in range(0, len(paths), READS_IN_FLIGHT):
                session.reset_deadline()
                requests = {path: session.client.get_acls_async(path) for path in paths[start : start + READS_IN_FLIGHT]}
                acls |= {path: acl for path, request in requests.items() if (acl := _await_acl(session, request))}
        return acls

    def rewrite_acls(self, leader_address: str, acls: Mapping[str, ServedAcl]) -> list[str]:
        deadline = time.monotonic() + MAX_REWRITE_SECONDS
        with self._open_super_session(leader_address) as session:
            return [path for path, acl in acls.items() if time.monotonic() < deadline and self._rewrite_acl(session, path, acl)]

    def _rewrite_acl(self, session: Session, path: str, acl: ServedAcl) -> bool:
        """Write the ACL by compare-and-set, and return whether it was written.

        ZooKeeper compares only `aversion`, which a znode that was deleted and created again may have too. So `czxid` is compared
        right before the write, and again in the answer.
        """
        session.reset_deadline()
        present = _await_acl(session, session.client.get_acls_async(path))
        if present is None or (present.czxid, present.aversion) != (acl.czxid, acl.aversion):
            return False
        with suppress(exceptions.BadVersionError, exceptions.NoNodeError):
            entries = [ACL(permissions, Id(scheme, name)) for permissions, scheme, name in acl.entries]
            stat = session.await_result(session.client.set_acls_async(path, entries, acl.aversion))
            if stat.czxid == acl.czxid:
                return True
            clients_acl = self._read_logged_acl(path, stat.czxid, acl.aversion)
            self._rewrite_acl(session, path, ServedAcl(clients_acl, stat.czxid, stat.aversion))
        return False

    def _read_logged_acl(self, path: str, czxid: int, aversion: int) -> acl_repair.AclList:
        """Return the ACL that a client has just given to a new znode, as soon as this node's log has the write."""
        deadline = time.monotonic() + self._settings.timing.client_timeout
        while time.monotonic() < deadline:
            with files.os_errors_as_unknown_fact():
                history = acl_repair.list_logged_acls(path, czxid, f"{self._settings.node.log_dir}/version-2")
            if len(history) > aversion:
                return history[aversion]
            time.sleep(LOG_POLL_SECONDS)
        raise UnknownFact(
            f"a client created {quote_for_shell(path)} again during the repair, and the new znode has got the former ACL",
            "set its ACL again: see docs/damaged-acls.md",
        )

    @contextmanager
    def _open_super_session(self, address: str) -> Iterator[Session]:
        """Yield a session that is proved to be the super user's. Every error in it is raised as UnknownFact.

        A server accepts any password, and hides the digests in an ACL from other users. Such an ACL must never be written. After
        a change of the password, a server knows only the former password until it restarts.
        """
        port, timeout = self._settings.zookeeper.client_port, self._settings.timing.client_timeout
        try:
            for password in filter(None, (fetch() for fetch in self._password_fetchers)):
                with open_session(address, port, timeout, password, self._tls.client_options()) as session:
                    if _is_super_user(session):
                        yield session
                        return
        except ZkbootError as error:
            raise UnknownFact(str(error)) from error
        raise UnknownFact(f"{address} does not accept the super password in {self._settings.aws.secret}")


def _is_super_user(session: Session) -> bool:
    """Ask to change the identity znode with an impossible version. Only the super user gets as far as the version's check."""
    try:
        session.await_result(session.client.set_acls_async(IDENTITY_ZNODE, READ_ACL_UNSAFE, IMPOSSIBLE_VERSION))
    except exceptions.BadVersionError:
        return True
    except (AclDenied, exceptions.NoNodeError):
        pass
    return False


def _await_acl(session: Session, request: Any) -> ServedAcl | None:
    """Return the answer to a `getACL`, or None if the znode does not exist."""
    try:
        acls, stat = session.await_result(request)
    except exceptions.NoNodeError:
        return None
    except ZkbootError:
        if isinstance(request.exception, exceptions.MarshallingError):
            return UNREADABLE_ACL
        raise
    entries = tuple((acl.perms, acl.id.scheme, acl.id.id) for acl in acls)
    return ServedAcl(() if entries == acl_repair.LOST_ACL_PLACEHOLDER else entries, stat.czxid, stat.aversion)
