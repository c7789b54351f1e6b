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
from zkboot.settings.sasl_properties import find_operator_jaas_path, get_managed_jaas_path
from zkboot.steps import step
from zkboot.tls import sasl_users
from zkboot.tls.auth_problems import save_secret_failure
from zkboot.tls.stage_selection import choose_desired_stage_for_joiner
from zkboot.tls.tls_stages import choose_compatible_stage, connects_with_tls
from zkboot.world import MetadataApi, StateStore
from zkboot.zookeeper.config import dynamic_config, tls_files, zoo_cfg
from zkboot.zookeeper.config.tls_files import PemFiles, TlsState

if TYPE_CHECKING:
    from zkboot.tls.authority import CertificateAuthority
    from zkboot.tls.ca_parameters import ClusterCas

LOOPBACK_NAMES = ("127.0.0.1", "localhost")  # for connections from the same machine


def build_load_balancer_wildcard_name(region: str) -> str:
    """Return a wildcard name that matches every load balancer of the region.

    The cluster's own load balancer has no name yet when the first node boots. Clients trust only certificates of their cluster,
    so the wildcard admits no other server.
    """
    return f"*.elb.{region}.amazonaws.com{'.cn' if region.startswith('cn-') else ''}"


class NodeTlsManager(TlsApi):
    """The manager of this node's certificate, trust stores and SASL users. It implements `zkboot.world.TlsApi`."""

    def __init__(self, settings: Settings, store: StateStore, metadata: MetadataApi, clock: Clock) -> None:
        self._settings = settings
        self._store = store
        self._metadata = metadata
        self._clock = clock
        self._conf_dir = settings.node.conf_dir

    def current_stage(self) -> TlsStage:
        with files.os_errors_as_unknown_fact():
            installed = tls_files.read_state(self._conf_dir)
        return installed.level if installed and installed.level else TlsStage.PLAIN

    def prepare_for_stage(self, stage: TlsStage | None) -> str:
        failures: list[str] = []
        log_suffix = self._prepare_certificate(stage, failures) + self._update_jaas_file(failures)
        return log_suffix + _format_warnings(failures)

    def refresh_secrets(self) -> str:
        log_suffix = ""
        failures: list[str] = []
        with _collect_failures(failures):
            log_suffix += self._prepare_certificate(None, failures)
        with _collect_failures(failures):
            log_suffix += self._update_jaas_file(failures)
        with _collect_failures(failures):
            self._check_super_password_exists()
        save_secret_failure(self._settings, "; ".join(failures))
        return log_suffix + _format_warnings([*failures, *self._find_ignored_sasl_login_warnings()])

    def check_secrets(self) -> None:
        """Raise `UnknownFact`, and save the failure, if one of the secrets cannot be used.

        A success does not clear a saved failure: only a refresh of the secrets brings the server's files up to date again.
        """
        try:
            if self.current_stage():
                self._check_certificates()
            if get_managed_jaas_path(self._settings):
                sasl_users.read_user_passwords(self._store, self._settings.cluster)
            self._check_super_password_exists()
        except UnknownFact as error:
            save_secret_failure(self._settings, str(error))
            raise

    def _check_certificates(self) -> None:
        from zkboot.tls import client_trust

        now = self._clock.now()
        with files.os_errors_as_unknown_fact():
            _require_valid_signing_ca(self._load_or_create_cas(tls_files.read_state(self._conf_dir), now, must_exist=True), now)
        client_trust.read_trust_list(self._store, self._settings.cluster)

    def _check_super_password_exists(self) -> None:
        name = self._settings.aws.secret
        if self._store.get_secret(name) is None:
            raise UnknownFact(
                f"the parameter {name} is missing, and without the super password no member can join or leave",
                "create it again as a SecureString, with its former value if you have it",
            )

    def _find_ignored_sasl_login_warnings(self) -> Iterator[str]:
        """Yield a warning if a login by the operator's JAAS file admits no client.

        This is not an error, because that JAAS file may be meant for the logins between members.
        """
        zookeeper = self._settings.zookeeper
        if find_operator_jaas_path(zookeeper) and zookeeper.tls == "required" and zookeeper.sasl != "on":
            yield 'with tls = "required", a login by the JAAS file lets no client in; if it should, set zookeeper.sasl = "on"'

    def _update_jaas_file(self, failures: list[str]) -> str:
        """Write the JAAS file. If the SSM parameter cannot be used, keep the current file and append the reason to `failures`.

        If there is no current file, `UnknownFact` is raised, so that no server starts and then refuses the applications.
        """
        path = get_managed_jaas_path(self._settings)
        if not path:
            return ""
        with files.os_errors_as_unknown_fact():
            try:
                users = sasl_users.read_user_passwords(self._store, self._settings.cluster)
            except UnknownFact as error:
                if not files.exists(path):
                    raise
                failures.append(f"the present SASL passwords stay in use, because of this error: {error}")
                return ""
            return sasl_users.write_jaas_file(path, users)

    def _prepare_certificate(self, stage: TlsStage | None, failures: list[str]) -> str:
        """Prepare the certificate and the trust stores for a server at `stage`. None means the current stage.

        If the files cannot be updated, the current files stay, and the reason is appended to `failures`. Raises `UnknownFact` if
        the node then has no valid certificate.
        """
        with files.os_errors_as_unknown_fact():
            installed = tls_files.read_state(self._conf_dir)
            if stage is None:
                stage = self.current_stage()
            if stage is TlsStage.PLAIN:
                if installed is not None and installed.level is not TlsStage.PLAIN:
                    tls_files.write_files(self._conf_dir, installed._replace(level=stage))
                return ""
            try:
                return self._update_certificate_and_trust_stores(stage, installed)
            except UnknownFact as error:
                if installed is None:
                    raise
                if installed.ends <= self._clock.now():
                    raise UnknownFact(f"this node's certificate has expired, and there is no new one: {error}") from error
                tls_files.write_files(self._conf_dir, installed._replace(level=stage))
                failures.append(
                    f"no revocation takes effect, and the present certificate stays in use, because of this error: {error}"
                )
                return ""

    def client_options(self) -> Mapping[str, Any]:
        with files.os_errors_as_unknown_fact():
            installed = tls_files.read_state(self._conf_dir)
            stage = installed.level if installed is not None else None
            if stage is None:
                stage = TlsStage.PLAIN if zoo_cfg.has_static_settings(self._conf_dir) else self._choose_stage_for_joining()
                if connects_with_tls(stage):
                    self._update_certificate_and_trust_stores(None, installed)
        if not connects_with_tls(stage):
            return {}
        folder = tls_files.folder_path(self._conf_dir)
        node_pem = f"{folder}/node.pem"
        return {"use_ssl": True, "check_hostname": True, "ca": f"{folder}/members.pem", "certfile": node_pem, "keyfile": node_pem}

    def _choose_stage_for_joining(self) -> TlsStage:
        """Return the TLS stage that this node would get if it joined now. zkboot connects to the members at this stage."""
        stored_record = records.read_record(self._store, self._settings.cluster)
        if stored_record is None:
            return TlsStage.PLAIN
        own_id = self._metadata.get_instance_identity().instance_id
        other_claims = [claim for claim in stored_record[0].members.values() if claim.instance_id != own_id]
        desired = choose_desired_stage_for_joiner(self._settings.zookeeper, other_claims, stored_record[0].restart.current)
        return (
            choose_compatible_stage(desired, [TlsStage(claim.tls) for claim in other_claims]) if other_claims else TlsStage.PLAIN
        )

    def _update_certificate_and_trust_stores(self, stage: TlsStage | None, installed: TlsState | None) -> str:
        """Update the files on the disk: renew the certificate if necessary, and write the CAs that are trusted now.

        `stage` is None if this node only needs to connect to members that use TLS already. Returns a suffix for the cycle's log
        message: which client certificates have changed, and whether the CAs must be renewed.
        """
        from zkboot.tls import authority, ca_parameters, client_trust

        now = self._clock.now()
        authorities = self._load_or_create_cas(installed, now, must_exist=installed is not None or stage is None)
        signing_ca = _require_valid_signing_ca(authorities, now)
        own_instance = self._metadata.get_instance_identity()
        alternative_names = (
            own_instance.address,
            *LOOPBACK_NAMES,
            build_load_balancer_wildcard_name(own_instance.scope.region),
            *self._list_dns_names(),
            *self._settings.zookeeper.tls_names,
        )
        input_digest = hashlib.sha256("\n".join((signing_ca.certificate_pem, *alternative_names)).encode()).hexdigest()
        node_pem = files.read_text(f"{tls_files.folder_path(self._conf_dir)}/node.pem")
        if (
            installed is None
            or node_pem is None
            or installed.made_for != input_digest
            or installed.ends - now < ca_parameters.MEMBER_CERTIFICATE_VALIDITY_SECONDS / 2
        ):
            issued = authority.issue_certificate(
                signing_ca, "member", alternative_names, now, ca_parameters.MEMBER_CERTIFICATE_VALIDITY_SECONDS / 86_400
            )
            node_pem = issued.pem
            installed = TlsState(stage, issued.expires_at, input_digest)
        installed = installed._replace(level=stage, renew_by=authorities.renewal_deadline)
        member_cas = ca_parameters.concatenate_ca_certificates(authorities.list_trusted_cas(ca_parameters.MEMBER_CA_PURPOSE, now))
        trust_list, log_suffix = client_trust.sync_trust_list(
            self._store, self._settings.cluster, f"{tls_files.folder_path(self._conf_dir)}/clients.json"
        )
        shared_client_cas = (
            ca_parameters.concatenate_ca_certificates(authorities.list_trusted_cas(ca_parameters.CLIENT_CA_PURPOSE, now))
            if trust_list.accepts_shared_certificate
            else ""
        )
        contents = PemFiles(
            node_pem,
            member_cas,
            member_cas + shared_client_cas + "".join(map(authority.certificate_to_pem, trust_list.cas.values())),
        )
        with step("write certificate"):
            tls_files.write_files(self._conf_dir, installed, contents)
        is_ca_renewal_due = authorities.renewal_deadline - now < ca_parameters.MEMBER_CERTIFICATE_VALIDITY_SECONDS / 2
        return log_suffix + (
            f"; WARNING: the CAs expire on {_format_date(signing_ca.expires_at)}: run `zkboot authority renew`"
            if is_ca_renewal_due
            else ""
        )

    def _list_dns_names(self) -> tuple[str, ...]:
        """Return the DNS names of this server."""
        name = self._settings.dns.name
        server_id = dynamic_config.read_myid(self._settings.node.data_dir)
        return all_dns_names_of_server(name, server_id) if name else ()

    def _load_or_create_cas(self, installed: TlsState | None, now: float, must_exist: bool) -> "ClusterCas":
        """Return the cluster's CAs from SSM, and create them if there are none.

        If this cluster already uses certificates, missing CAs were lost. Then `UnknownFact` is raised, because an operator must
        put the CAs back or renew them.
        """
        from zkboot.tls import ca_parameters

        ca_parameter, client_parameter = ca_parameters.build_parameter_names(self._settings.cluster)
        ca_text = self._store.get_secret(ca_parameter)
        client_text = self._store.get_secret(client_parameter) if ca_text is None or installed is None else ""
        if ca_text is None:
            if must_exist or client_text is not None:
                raise UnknownFact(
                    f"the parameter {ca_parameter} is missing, which has the CAs: put its value back, "
                    "or run `zkboot authority renew`"
                )
            self._store.create_secret(
                ca_parameter, ca_parameters.serialize_cas(ca_parameters.create_cluster_cas(self._settings.cluster, now))
            )
            ca_text = self._store.get_secret(ca_parameter)  # another node may have created the CAs first
        if ca_text is None:
            raise StaleState(f"the parameter {ca_parameter} was written just now and cannot be read yet", "zkboot reads it again")
        authorities = ca_parameters.parse_cas(ca_text, self._settings.cluster, ca_parameter)
        if client_text is None:
            self._store.create_secret(client_parameter, ca_parameters.issue_client_bundle(authorities, now))
        return authorities


def _require_valid_signing_ca(authorities: "ClusterCas", now: float) -> "CertificateAuthority":
    """Return the CA that signs for members. Raises `UnknownFact` if that CA has expired."""
    from zkboot.tls import ca_parameters

    signing_ca = authorities.choose_signing_ca(ca_parameters.MEMBER_CA_PURPOSE, now)
    if signing_ca.expires_at <= now:
        raise UnknownFact(
            f"the CAs expired on {_format_date(signing_ca.expires_at)}: if this node's clock is right (chronyc tracking), run"
            " `zkboot authority renew`"
        )
    return signing_ca


def _format_date(timestamp: float) -> str:
    return time.strftime("%Y-%m-%d", time.gmtime(timestamp))


@contextmanager
def _collect_failures(failures: list[str]) -> Iterator[None]:
    """Append an `UnknownFact` from the block to `failures`, so that one unusable secret does not block the other secrets."""
    try:
        yield
    except UnknownFact as error:
        failures.append(str(error))


def _format_warnings(problems: list[str]) -> str:
    return "".join(f"; WARNING: {problem}" for problem in problems)
