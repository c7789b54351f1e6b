"""Implements `ServerApi` on real servers: controls this node's server, and sends requests to the ensemble."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import TypeVar

from zkboot import files
from zkboot.errors import SettingsError, UnknownFact
from zkboot.model import CanaryComparison, ClusterIdentity, Configuration, Mode, ProbeResult, Reconfiguration, ServerProcess
from zkboot.node_protocols import PLAIN, Peer, Tls, View
from zkboot.settings.keys import Settings
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.process import server_service
from zkboot.zookeeper.protocol import client_session, ensemble_requests, four_letter_words, health_probe, tcp_timeouts

T = TypeVar("T")


class NodeServer:
    """The implementation of `ServerApi` on real servers."""

    def __init__(
        self,
        settings: Settings,
        tls: Tls = PLAIN,
        password: ensemble_requests.PasswordFetcher = lambda: None,
        former_password: ensemble_requests.PasswordFetcher = lambda: None,
    ) -> None:
        self._settings = settings
        self._tls = tls
        self._fetch_password = password
        self._fetch_former_password = former_password
        self._service = server_service.from_settings(settings)
        self._client_port = settings.zookeeper.client_port
        self._client_timeout = settings.timing.client_timeout

    def process(self, patient: bool = False) -> ServerProcess:
        with files.unknown_on_error():
            age = self._service.uptime_seconds()
            if age is None:
                self._service.check_can_start()  # a node that can never serve must not report or claim anything
                return ServerProcess(running=False, out_of_memory=self._service.ran_out_of_memory())
            mode = self._query_local_server_mode(
                self._settings.timing.ask_timeout + (four_letter_words.EXTRA_WAIT_SECONDS if patient else 0)
            )
            return ServerProcess(
                running=True, age=age, mode=mode or Mode.NONE, io_bytes=self._service.total_io_bytes(), unresponsive=mode is None
            )

    def pulse(self, address: str) -> ProbeResult | None:
        with files.unknown_on_error():
            return health_probe.probe_member(self._settings, address)

    def watch_connections(self) -> None:
        tcp_timeouts.apply_to_quorum_connections(self._settings)

    def start(self) -> None:
        self._service.start()

    def stop(self) -> None:
        self._service.stop()

    def ask(self, addresses: frozenset[str]) -> dict[str, Peer | None]:
        answers = four_letter_words.query_server_stats(
            [(address, self._client_port) for address in addresses], self._settings.timing.ask_timeout
        )
        return {address: peer for (address, _), peer in answers.items()}

    def view(self, address: str) -> View:
        request = partial(
            ensemble_requests.read_configuration_and_identity,
            address,
            self._client_port,
            self._client_timeout,
            self._tls.to_connect(),
        )
        return self._with_former_password_fallback(lambda: request(self._fetch_password), lambda former: request(lambda: former))

    def compare(self, address: str, leader: str) -> CanaryComparison:
        # A server that syncs with the leader during writes counts digest mismatches until it has these writes too. So only new
        # mismatches count here.
        leader_stats = self.ask(frozenset({leader}))[leader]
        mntr_before = self._fetch_mntr(address)
        self.view(address)
        member_stats = self.ask(frozenset({address}))[address]
        leader_mntr = self._fetch_mntr(leader)
        mntr_after = self._fetch_mntr(address)
        if leader_stats is None or member_stats is None or not mntr_before or not mntr_after or not leader_mntr:
            unresponsive = leader if leader_stats is None or not leader_mntr else address
            raise UnknownFact(f"{unresponsive} does not answer `srvr` and `mntr`")
        probe = self.pulse(address)
        return CanaryComparison(
            version=mntr_after["zk_version"].partition("-")[0],
            leaders_version=leader_mntr["zk_version"].partition("-")[0],
            behind=member_stats.behind(leader_stats),
            mismatches=digest_mismatch_count(mntr_after) - digest_mismatch_count(mntr_before) if probe and probe.differs else 0,
        )

    def reconfigure(
        self, address: str, password: str, change: Reconfiguration, done: Callable[[], None] = lambda: None
    ) -> Configuration:
        tls = self._tls.to_connect()
        request = partial(
            ensemble_requests.reconfigure_ensemble,
            address,
            self._client_port,
            self._client_timeout,
            change=change,
            tls=tls,
            on_committed=done,
        )
        return self._with_former_password_fallback(lambda: request(password), request)

    def prove(self, address: str, password: str, identity: ClusterIdentity, former: ClusterIdentity | None = None) -> None:
        tls = self._tls.to_connect()
        # The configuration is hidden only with both a DNS name and TLS. Without a DNS name, clients need the members' addresses.
        # Without a certificate, an older zkboot could not read the hidden configuration.
        member_subject = f"CN=member,O={self._settings.cluster}" if tls and self._settings.dns.name else ""
        ensemble_requests.write_identity_znode(
            address, self._client_port, self._client_timeout, password, identity, former, tls, member_subject
        )

    def confirm(self, address: str, identity: ClusterIdentity) -> None:
        request = partial(
            ensemble_requests.confirm_quorum_and_identity,
            address,
            self._client_port,
            self._client_timeout,
            identity,
            self._tls.to_connect(),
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

    def _fetch_mntr(self, address: str) -> Mapping[str, str]:
        """Return the server's parsed answer to `mntr`; {} if the server does not answer."""
        endpoint = (address, self._client_port)
        return four_letter_words.parse_mntr(
            four_letter_words.send_mntr([endpoint], self._settings.timing.ask_timeout)[endpoint] or ""
        )

    def _query_local_server_mode(self, timeout: float) -> Mode | None:
        """Return the mode of this node's server; None if the server does not answer within `timeout` seconds."""
        node = self._settings.node
        server_id = dynamic_config.read_myid(node.data_dir)
        local_server = dynamic_config.find_local_server_entry(node.conf_dir, server_id) if server_id is not None else None
        if local_server is None:
            return Mode.NONE
        endpoint = local_server.address, local_server.client_port
        if local_server.client_port != self._client_port:
            raise SettingsError(
                f"zookeeper.client_port: the ensemble's configuration has port {local_server.client_port} for this node's server,"
                f" but the setting is {self._client_port}:",
                f"set it to {local_server.client_port}",
            )
        answer = four_letter_words.send_word(b"srvr", [endpoint], timeout)[endpoint]
        return None if answer is None else four_letter_words.parse_srvr(answer).mode


def digest_mismatch_count(mntr_values: Mapping[str, str]) -> int:
    return int(four_letter_words.metric_value(mntr_values, four_letter_words.DIGEST_MISMATCHES_METRIC) or 0)
