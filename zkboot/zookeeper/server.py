"""Implements `ServerApi` on real servers: controls this node's server, and sends requests to the ensemble."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import TypeVar

from zkboot import files
from zkboot.errors import SettingsError, UnknownFact
from zkboot.model import CanaryComparison, ClusterIdentity, Configuration, Mode, ProbeResult, Reconfiguration, ServerProcess
from zkboot.node_protocols import NO_TLS, ConfigurationAndIdentity, ServerStats, TlsApi
from zkboot.settings.keys import Settings
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.data import deleted_files
from zkboot.zookeeper.process import procfs, server_service
from zkboot.zookeeper.protocol import client_session, ensemble_requests, four_letter_words, health_probe, tcp_timeouts

T = TypeVar("T")


def _address_is_unknown() -> str:
    raise UnknownFact("no file says at which address this node's server listens")


class NodeServer:
    """The implementation of `ServerApi` on real servers. `own_address` returns this instance's address, or raises UnknownFact."""

    def __init__(
        self,
        settings: Settings,
        tls: TlsApi = NO_TLS,
        password: ensemble_requests.PasswordFetcher = lambda: None,
        former_password: ensemble_requests.PasswordFetcher = lambda: None,
        own_address: Callable[[], str] = _address_is_unknown,
    ) -> None:
        self._settings = settings
        self._tls = tls
        self._fetch_password = password
        self._fetch_former_password = former_password
        self._fetch_own_address = own_address
        self._service = server_service.from_settings(settings)
        self._client_port = settings.zookeeper.client_port
        self._client_timeout = settings.timing.client_timeout

    def inspect_process(self, wait_longer: bool = False) -> ServerProcess:
        with files.os_errors_as_unknown_fact():
            age = self._service.uptime_seconds()
            if age is None:
                self._service.check_can_start()  # a node that can never serve must not report or claim anything
                return ServerProcess(running=False, out_of_memory=self._service.ran_out_of_memory())
            mode = self._query_local_server_mode(
                self._settings.timing.ask_timeout + (four_letter_words.EXTRA_WAIT_SECONDS if wait_longer else 0)
            )
            node = self._settings.node
            open_paths = procfs.list_files_open_for_writing(pid) if (pid := self._service.pid()) else []
            return ServerProcess(
                running=True,
                age=age,
                mode=mode or Mode.NONE,
                io_bytes=self._service.total_io_bytes(),
                unresponsive=mode is None,
                missing_files=deleted_files.list_missing_rewritable_files(node),
                has_deleted_log=deleted_files.includes_deleted_log(open_paths, node.log_dir),
            )

    def probe_health(self, address: str) -> ProbeResult | None:
        with files.os_errors_as_unknown_fact():
            return health_probe.probe_member(self._settings, address)

    def set_quorum_tcp_timeouts(self) -> None:
        tcp_timeouts.apply_to_quorum_connections(self._settings)

    def start(self) -> None:
        self._service.start()

    def stop(self) -> None:
        self._service.stop()

    def query_stats(self, addresses: frozenset[str]) -> dict[str, ServerStats | None]:
        answers = four_letter_words.query_server_stats(
            [(address, self._client_port) for address in addresses], self._settings.timing.ask_timeout
        )
        return {address: peer for (address, _), peer in answers.items()}

    def read_configuration_and_identity(self, address: str) -> ConfigurationAndIdentity:
        request = partial(
            ensemble_requests.read_configuration_and_identity,
            address,
            self._client_port,
            self._client_timeout,
            self._tls.client_options(),
        )
        return self._with_former_password_fallback(lambda: request(self._fetch_password), lambda former: request(lambda: former))

    def compare_with_leader(self, address: str, leader_address: str) -> CanaryComparison:
        # A server that syncs with the leader during writes counts digest mismatches until it has these writes too. So only new
        # mismatches count here.
        leader_srvr = self._fetch_srvr(leader_address)
        mntr_before = self._fetch_mntr(address)
        self.read_configuration_and_identity(address)
        member_srvr = self._fetch_srvr(address)
        mntr_after = self._fetch_mntr(address)
        leader_stats = four_letter_words.parse_srvr(leader_srvr)
        if leader_stats.mode is Mode.NONE or not member_srvr or not mntr_before or not mntr_after:
            unresponsive = leader_address if leader_stats.mode is Mode.NONE else address
            raise UnknownFact(f"{unresponsive} does not answer `srvr` and `mntr`")
        probe = self.probe_health(address)
        return CanaryComparison(
            version=mntr_after["zk_version"].partition("-")[0],
            leaders_version=leader_srvr.partition("version: ")[2].partition("-")[0],
            behind=four_letter_words.parse_srvr(member_srvr).transactions_behind(leader_stats),
            mismatches=digest_mismatch_count(mntr_after) - digest_mismatch_count(mntr_before) if probe and probe.differs else 0,
        )

    def reconfigure(
        self, address: str, password: str, change: Reconfiguration, on_committed: Callable[[], None] = lambda: None
    ) -> Configuration:
        tls = self._tls.client_options()
        request = partial(
            ensemble_requests.reconfigure_ensemble,
            address,
            self._client_port,
            self._client_timeout,
            change=change,
            tls=tls,
            on_committed=on_committed,
        )
        return self._with_former_password_fallback(lambda: request(password), request)

    def write_identity_znode(
        self, address: str, password: str, identity: ClusterIdentity, restored_identity: ClusterIdentity | None = None
    ) -> None:
        tls = self._tls.client_options()
        # The configuration is hidden only with both a DNS name and TLS. Without a DNS name, clients need the members' addresses.
        # Without a certificate, an older zkboot could not read the hidden configuration.
        member_subject = f"CN=member,O={self._settings.cluster}" if tls and self._settings.dns.name else ""
        ensemble_requests.write_identity_znode(
            address, self._client_port, self._client_timeout, password, identity, restored_identity, tls, member_subject
        )

    def confirm_quorum(self, address: str, identity: ClusterIdentity) -> None:
        request = partial(
            ensemble_requests.confirm_quorum_and_identity,
            address,
            self._client_port,
            self._client_timeout,
            identity,
            self._tls.client_options(),
        )
        self._with_former_password_fallback(lambda: request(self._fetch_password), lambda former: request(lambda: former))

    def _with_former_password_fallback(self, request: Callable[[], T], retry_with_password: Callable[[str], T]) -> T:
        """Make the request, and repeat it with the former super password if the present password is refused.

        After a change of the password, a server knows only the former password until it restarts.
        """
        try:
            return request()
        except client_session.AclDenied:
            if (former_password := self._fetch_former_password()) is None:
                raise
        return retry_with_password(former_password)

    def _fetch_srvr(self, address: str) -> str:
        """Return the server's answer to `srvr`; "" if the server does not answer."""
        endpoint = (address, self._client_port)
        return four_letter_words.send_word(b"srvr", [endpoint], self._settings.timing.ask_timeout)[endpoint] or ""

    def _fetch_mntr(self, address: str) -> Mapping[str, str]:
        """Return the server's parsed answer to `mntr`; {} if the server does not answer."""
        endpoint = (address, self._client_port)
        return four_letter_words.parse_mntr(
            four_letter_words.send_mntr([endpoint], self._settings.timing.ask_timeout)[endpoint] or ""
        )

    def _query_local_server_mode(self, timeout: float) -> Mode | None:
        """Return the mode of this node's server; None if the server does not answer within `timeout` seconds."""
        endpoint = self._find_local_server_address(), self._client_port
        answer = four_letter_words.send_word(b"srvr", [endpoint], timeout)[endpoint]
        return None if answer is None else four_letter_words.parse_srvr(answer).mode

    def _find_local_server_address(self) -> str:
        """Return the address of this node's running server. The server goes on serving if the files that name it are deleted."""
        node = self._settings.node
        server_id = dynamic_config.read_myid(node.data_dir)
        local_server = dynamic_config.find_local_server_entry(node.conf_dir, server_id) if server_id is not None else None
        if local_server is None:
            return self._fetch_own_address()
        if local_server.client_port != self._client_port:
            raise SettingsError(
                f"zookeeper.client_port: the ensemble's configuration has port {local_server.client_port} for this node's server,"
                f" but the setting is {self._client_port}:",
                f"set it to {local_server.client_port}",
            )
        return local_server.address


def digest_mismatch_count(mntr_values: Mapping[str, str]) -> int:
    return int(four_letter_words.metric_value(mntr_values, four_letter_words.DIGEST_MISMATCHES_METRIC) or 0)
