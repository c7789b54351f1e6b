"""Implements `ServerApi` on real servers: controls this node's server, and sends requests to the ensemble."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import TypeVar

from zkboot import files
from zkboot.errors import SettingsError, UnknownFact
from zkboot.model import CanaryComparison, ClusterIdentity, Configuration, Mode, ProbeResult, Reconfiguration, ServerProcess
from zkboot.node_protocols import PLAIN, Peer, Tls, View
from zkboot.settings.keys import Settings
from zkboot.zookeeper import client_session, configuration, fourletter, membership, pulse, service, silence

T = TypeVar("T")


class NodeServer:
    """The implementation of `ServerApi` on real servers."""

    def __init__(
        self,
        settings: Settings,
        tls: Tls = PLAIN,
        password: membership.Password = lambda: None,
        former_password: membership.Password = lambda: None,
    ) -> None:
        self._settings = settings
        self._tls = tls
        self._password = password
        self._former_password = former_password
        self._service = service.of(settings)
        self._port = settings.zookeeper.client_port
        self._timeout = settings.timing.client_timeout

    def process(self, patient: bool = False) -> ServerProcess:
        with files.unknown_on_error():
            age = self._service.age()
            if age is None:
                self._service.check()  # a node that can never serve must not report or claim anything
                return ServerProcess(running=False, out_of_memory=self._service.out_of_memory())
            mode = self._own_mode(self._settings.timing.ask_timeout + (fourletter.PATIENCE if patient else 0))
            return ServerProcess(
                running=True, age=age, mode=mode or Mode.NONE, io_bytes=self._service.moved(), unresponsive=mode is None
            )

    def pulse(self, address: str) -> ProbeResult | None:
        with files.unknown_on_error():
            return pulse.take(self._settings, address)

    def watch_connections(self) -> None:
        silence.watch(self._settings)

    def start(self) -> None:
        self._service.start()

    def stop(self) -> None:
        self._service.stop()

    def ask(self, addresses: frozenset[str]) -> dict[str, Peer | None]:
        answers = fourletter.ask([(address, self._port) for address in addresses], self._settings.timing.ask_timeout)
        return {address: peer for (address, _), peer in answers.items()}

    def view(self, address: str) -> View:
        ask = partial(membership.view, address, self._port, self._timeout, self._tls.to_connect())
        return self._or_former(lambda: ask(self._password), lambda former: ask(lambda: former))

    def compare(self, address: str, leader: str) -> CanaryComparison:
        # A server that syncs with the leader during writes counts digest mismatches until it has these writes too. So only new
        # mismatches count here.
        leader_stats = self.ask(frozenset({leader}))[leader]
        mntr_before = self._monitored(address)
        self.view(address)
        member_stats = self.ask(frozenset({address}))[address]
        leader_mntr = self._monitored(leader)
        mntr_after = self._monitored(address)
        if leader_stats is None or member_stats is None or not mntr_before or not mntr_after or not leader_mntr:
            unresponsive = leader if leader_stats is None or not leader_mntr else address
            raise UnknownFact(f"{unresponsive} does not answer `srvr` and `mntr`")
        probe = self.pulse(address)
        return CanaryComparison(
            version=mntr_after["zk_version"].partition("-")[0],
            leaders_version=leader_mntr["zk_version"].partition("-")[0],
            behind=member_stats.behind(leader_stats),
            mismatches=mismatches(mntr_after) - mismatches(mntr_before) if probe and probe.differs else 0,
        )

    def reconfigure(
        self, address: str, password: str, change: Reconfiguration, done: Callable[[], None] = lambda: None
    ) -> Configuration:
        tls = self._tls.to_connect()
        ask = partial(membership.reconfigure, address, self._port, self._timeout, change=change, tls=tls, done=done)
        return self._or_former(lambda: ask(password), ask)

    def prove(self, address: str, password: str, identity: ClusterIdentity, former: ClusterIdentity | None = None) -> None:
        tls = self._tls.to_connect()
        # The configuration is hidden only with both a DNS name and TLS. Without a DNS name, clients need the members' addresses.
        # Without a certificate, an older zkboot could not read the hidden configuration.
        member = f"CN=member,O={self._settings.cluster}" if tls and self._settings.dns.name else ""
        membership.prove(address, self._port, self._timeout, password, identity, former, tls, member)

    def confirm(self, address: str, identity: ClusterIdentity) -> None:
        ask = partial(membership.confirm, address, self._port, self._timeout, identity, self._tls.to_connect())
        self._or_former(lambda: ask(self._password), lambda former: ask(lambda: former))

    def _or_former(self, ask: Callable[[], T], again: Callable[[str], T]) -> T:
        """Make the request, and repeat it with the former super password if the present password is refused.

        After a change of the password, a server knows only the former password until it restarts.
        """
        try:
            return ask()
        except client_session.Forbidden:
            if (former := self._former_password()) is None:
                raise
        return again(former)

    def _monitored(self, address: str) -> Mapping[str, str]:
        """Return the server's parsed answer to `mntr`; {} if the server does not answer."""
        endpoint = (address, self._port)
        return fourletter.parse_mntr(fourletter.monitor([endpoint], self._settings.timing.ask_timeout)[endpoint] or "")

    def _own_mode(self, timeout: float) -> Mode | None:
        """Return the mode of this node's server; None if the server does not answer within `timeout` seconds."""
        node = self._settings.node
        server_id = configuration.own_id(node.data_dir)
        own = configuration.own_server(node.conf_dir, server_id) if server_id is not None else None
        if own is None:
            return Mode.NONE
        endpoint = own.address, own.client_port
        if own.client_port != self._port:
            raise SettingsError(
                f"zookeeper.client_port: the ensemble's configuration has port {own.client_port} for this node's server,"
                f" but the setting is {self._port}:",
                f"set it to {own.client_port}",
            )
        answer = fourletter.send_word(b"srvr", [endpoint], timeout)[endpoint]
        return None if answer is None else fourletter.parse_srvr(answer).mode


def mismatches(monitored: Mapping[str, str]) -> int:
    return int(fourletter.number(monitored, fourletter.MISMATCHES) or 0)
