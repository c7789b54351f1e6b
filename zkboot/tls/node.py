"""Manages TLS on this node: issues and renews its certificate, stores its server's TLS stage, and lets zkboot itself connect.

It also fetches the clients' SASL passwords whenever it updates the certificate.

The CAs' keys are only in the memory of this process, and only while it signs a certificate. They are never on the disk.
"""

import hashlib
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from zkboot import files
from zkboot.errors import StaleState, UnknownFact
from zkboot.model import TlsStage
from zkboot.node_protocols import Clock, TlsApi
from zkboot.policy.dns_names import all_dns_names_of_server
from zkboot.record import store as records
from zkboot.settings.keys import Settings
from zkboot.settings.sasl_properties import jaas_file, own_jaas_file
from zkboot.steps import step
from zkboot.tls import sasl
from zkboot.tls.levels import for_new_member, speaks
from zkboot.tls.problems import remember_secret_failure
from zkboot.tls.wish import of_newcomer
from zkboot.world import MetadataApi, StateStore
from zkboot.zookeeper.config import dynamic_config, tls_files, zoo_cfg
from zkboot.zookeeper.config.tls_files import PemFiles, TlsState

if TYPE_CHECKING:
    from zkboot.tls.authority import Authority
    from zkboot.tls.parameters import Authorities

LOCAL = ("127.0.0.1", "localhost")  # for connections from the same machine


def load_balancer(region: str) -> str:
    """Return a wildcard name that matches every load balancer of the region.

    The cluster's own load balancer has no name yet when the first node boots. Clients trust only certificates of their cluster,
    so the wildcard admits no other server.
    """
    return f"*.elb.{region}.amazonaws.com{'.cn' if region.startswith('cn-') else ''}"


class NodeTls(TlsApi):
    """The manager of this node's certificate, trust stores and SASL users. It implements `zkboot.world.TlsApi`."""

    def __init__(self, settings: Settings, store: StateStore, metadata: MetadataApi, clock: Clock) -> None:
        self._settings = settings
        self._store = store
        self._metadata = metadata
        self._clock = clock
        self._conf_dir = settings.node.conf_dir

    def current_stage(self) -> TlsStage:
        with files.os_errors_as_unknown_fact():
            held = tls_files.read_state(self._conf_dir)
        return held.level if held and held.level else TlsStage.PLAIN

    def prepare_for_stage(self, stage: TlsStage | None) -> str:
        failures: list[str] = []
        said = self._prepare_certificate(stage, failures) + self._prepare_sasl_users(failures)
        return said + _as_warnings(failures)

    def refresh_secrets(self) -> str:
        said = ""
        failures: list[str] = []
        with _collecting(failures):
            said += self._prepare_certificate(None, failures)
        with _collecting(failures):
            said += self._prepare_sasl_users(failures)
        with _collecting(failures):
            self._check_super_password()
        remember_secret_failure(self._settings, "; ".join(failures))
        return said + _as_warnings([*failures, *self._find_ignored_logins()])

    def check_secrets(self) -> None:
        """Raise `UnknownFact`, and save the failure, if one of the secrets cannot be used.

        A success does not clear a saved failure: only a refresh of the secrets brings the server's files up to date again.
        """
        try:
            if self.current_stage():
                self._check_certificates()
            if jaas_file(self._settings):
                sasl.read_users(self._store, self._settings.cluster)
            self._check_super_password()
        except UnknownFact as error:
            remember_secret_failure(self._settings, str(error))
            raise

    def _check_certificates(self) -> None:
        from zkboot.tls import clients

        now = self._clock.now()
        with files.os_errors_as_unknown_fact():
            _signing_authority(self._authorities(tls_files.read_state(self._conf_dir), now, in_use=True), now)
        clients.read(self._store, self._settings.cluster)

    def _check_super_password(self) -> None:
        name = self._settings.aws.secret
        if self._store.get_secret(name) is None:
            raise UnknownFact(
                f"the parameter {name} is missing, and without the super password no member can join or leave",
                "create it again as a SecureString, with its former value if you have it",
            )

    def _find_ignored_logins(self) -> Iterator[str]:
        """Yield a warning if a login by the operator's JAAS file admits no client.

        This is not an error, because that JAAS file may be meant for the logins between members.
        """
        zookeeper = self._settings.zookeeper
        if own_jaas_file(zookeeper) and zookeeper.tls == "required" and zookeeper.sasl != "on":
            yield 'with tls = "required", a login by the JAAS file lets no client in; if it should, set zookeeper.sasl = "on"'

    def _prepare_sasl_users(self, failures: list[str]) -> str:
        """Write the JAAS file. If the SSM parameter cannot be used, keep the current file and append the reason to `failures`.

        If there is no current file, `UnknownFact` is raised, so that no server starts and then refuses the applications.
        """
        path = jaas_file(self._settings)
        if not path:
            return ""
        with files.os_errors_as_unknown_fact():
            try:
                users = sasl.read_users(self._store, self._settings.cluster)
            except UnknownFact as error:
                if not files.exists(path):
                    raise
                failures.append(f"the present SASL passwords stay in use, because of this error: {error}")
                return ""
            return sasl.write_jaas_file(path, users)

    def _prepare_certificate(self, level: TlsStage | None, failures: list[str]) -> str:
        """Prepare the certificate and the trust stores for a server at `stage`. None means the current stage.

        If the files cannot be updated, the current files stay, and the reason is appended to `failures`. Raises `UnknownFact` if
        the node then has no valid certificate.
        """
        with files.os_errors_as_unknown_fact():
            held = tls_files.read_state(self._conf_dir)
            if level is None:
                level = self.current_stage()
            if level is TlsStage.PLAIN:
                if held is not None and held.level is not TlsStage.PLAIN:
                    tls_files.write_files(self._conf_dir, held._replace(level=level))
                return ""
            try:
                return self._certify(level, held)
            except UnknownFact as error:
                if held is None:
                    raise
                if held.ends <= self._clock.now():
                    raise UnknownFact(f"this node's certificate has expired, and there is no new one: {error}") from error
                tls_files.write_files(self._conf_dir, held._replace(level=level))
                failures.append(
                    f"no revocation takes effect, and the present certificate stays in use, because of this error: {error}"
                )
                return ""

    def client_options(self) -> Mapping[str, Any]:
        with files.os_errors_as_unknown_fact():
            held = tls_files.read_state(self._conf_dir)
            level = held.level if held is not None else None
            if level is None:
                level = TlsStage.PLAIN if zoo_cfg.has_static_settings(self._conf_dir) else self._of_newcomer()
                if speaks(level):
                    self._certify(None, held)
        if not speaks(level):
            return {}
        place = tls_files.folder_path(self._conf_dir)
        own = f"{place}/node.pem"
        return {"use_ssl": True, "check_hostname": True, "ca": f"{place}/members.pem", "certfile": own, "keyfile": own}

    def _of_newcomer(self) -> TlsStage:
        """Return the TLS stage that this node would get if it joined now. zkboot connects to the members at this stage."""
        found = records.read_record(self._store, self._settings.cluster)
        if found is None:
            return TlsStage.PLAIN
        me = self._metadata.get_instance_identity().instance_id
        others = [claim for claim in found[0].members.values() if claim.instance_id != me]
        wish = of_newcomer(self._settings.zookeeper, others, found[0].restart.current)
        return for_new_member(wish, [TlsStage(claim.tls) for claim in others]) if others else TlsStage.PLAIN

    def _certify(self, level: TlsStage | None, held: TlsState | None) -> str:
        """Update the files on the disk: renew the certificate if necessary, and write the CAs that are trusted now.

        `stage` is None if this node only needs to connect to members that use TLS already. Returns a suffix for the cycle's log
        message: which client certificates have changed, and whether the CAs must be renewed.
        """
        from zkboot.tls import authority, clients, parameters

        now = self._clock.now()
        authorities = self._authorities(held, now, in_use=held is not None or level is None)
        signing = _signing_authority(authorities, now)
        me = self._metadata.get_instance_identity()
        names = (me.address, *LOCAL, load_balancer(me.scope.region), *self._names(), *self._settings.zookeeper.tls_names)
        made_for = hashlib.sha256("\n".join((signing.pem, *names)).encode()).hexdigest()
        present = files.read_text(f"{tls_files.folder_path(self._conf_dir)}/node.pem")
        if held is None or present is None or held.made_for != made_for or held.ends - now < parameters.LIFE / 2:
            signed = authority.sign(signing, "member", names, now, parameters.LIFE / 86_400)
            present = signed.pem
            held = TlsState(level, signed.ends, made_for)
        held = held._replace(level=level, renew_by=authorities.renew_by)
        members = parameters.bundle(authorities.trusted(parameters.MEMBERS, now))
        accepted, said = clients.follow(
            self._store, self._settings.cluster, f"{tls_files.folder_path(self._conf_dir)}/clients.json"
        )
        shared = parameters.bundle(authorities.trusted(parameters.CLIENTS, now)) if accepted.shared else ""
        contents = PemFiles(present, members, members + shared + "".join(map(authority.pem_of, accepted.cas.values())))
        with step("write certificate"):
            tls_files.write_files(self._conf_dir, held, contents)
        due = authorities.renew_by - now < parameters.LIFE / 2
        return said + (f"; WARNING: the CAs expire on {_date(signing.ends)}: run `zkboot authority renew`" if due else "")

    def _names(self) -> tuple[str, ...]:
        """Return the DNS names of this server."""
        name = self._settings.dns.name
        server_id = dynamic_config.read_myid(self._settings.node.data_dir)
        return all_dns_names_of_server(name, server_id) if name else ()

    def _authorities(self, held: TlsState | None, now: float, in_use: bool) -> "Authorities":
        """Return the cluster's CAs from SSM, and create them if there are none.

        If this cluster already uses certificates, missing CAs were lost. Then `UnknownFact` is raised, because an operator must
        put the CAs back or renew them.
        """
        from zkboot.tls import parameters

        at, client_at = parameters.names(self._settings.cluster)
        text = self._store.get_secret(at)
        client = self._store.get_secret(client_at) if text is None or held is None else ""
        if text is None:
            if in_use or client is not None:
                raise UnknownFact(
                    f"the parameter {at} is missing, which has the CAs: put its value back, or run `zkboot authority renew`"
                )
            self._store.create_secret(at, parameters.to_text(parameters.new(self._settings.cluster, now)))
            text = self._store.get_secret(at)  # another node may have created the CAs first
        if text is None:
            raise StaleState(f"the parameter {at} was written just now and cannot be read yet", "zkboot reads it again")
        found = parameters.of_text(text, self._settings.cluster, at)
        if client is None:
            self._store.create_secret(client_at, parameters.client_file(found, now))
        return found


def _signing_authority(authorities: "Authorities", now: float) -> "Authority":
    """Return the CA that signs for members. Raises `UnknownFact` if that CA has expired."""
    from zkboot.tls import parameters

    signing = authorities.signing(parameters.MEMBERS, now)
    if signing.ends <= now:
        raise UnknownFact(
            f"the CAs expired on {_date(signing.ends)}: if this node's clock is right (chronyc tracking), run"
            " `zkboot authority renew`"
        )
    return signing


def _date(seconds: float) -> str:
    return time.strftime("%Y-%m-%d", time.gmtime(seconds))


@contextmanager
def _collecting(failures: list[str]) -> Iterator[None]:
    """Append an `UnknownFact` from the block to `failures`, so that one unusable secret does not block the other secrets."""
    try:
        yield
    except UnknownFact as error:
        failures.append(str(error))


def _as_warnings(problems: list[str]) -> str:
    return "".join(f"; WARNING: {problem}" for problem in problems)
