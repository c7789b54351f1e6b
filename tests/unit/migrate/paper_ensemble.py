"""An ensemble that was built without zkboot, for `zkboot adopt --check`. The files are real, and the servers are a model.

The model reads the server lines by itself, and follows ZooKeeper's rules: each server counts the votes by its own list, the
leader keeps its followers, and with reconfigEnabled the first new leader spreads its list. Any voter may win an election.
"""

import os
import random
import socket
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple

import pytest

from tests.lab.ensemble_shapes import Shape, derive_addresses, write_files
from tests.lab.obedient_operator import parse_printed_settings, replace_in_file
from tests.lab.settings import deep_merge
from tests.lab.user_data import render_zkboot_toml
from zkboot.__main__ import main
from zkboot.aws.imds import ImdsClient
from zkboot.cli import parser
from zkboot.migrate import adopt, adoption_checks, former_server, start_checks
from zkboot.node_protocols import ConfigurationAndIdentity
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.protocol import client_session, ensemble_requests, four_letter_words

ADDRESSES = tuple(f"10.0.{number}.4" for number in range(1, 7))
STACK = {"cluster": "orders", "aws": {"bucket": "example"}}
BUILD_PARSER_ONCE = cache(parser._build_parser)  # that is most of a check's time


class Line(NamedTuple):
    host: str
    ports: str
    is_voter: bool
    client: str

    @classmethod
    def parse(cls, text: str) -> "Line":
        peer, _, client = text.partition(";")
        host, quorum_port, election_port, *role = peer.split(":")
        return cls(host, f"{quorum_port}:{election_port}", role != ["observer"], client)

    def __str__(self) -> str:
        role = "participant" if self.is_voter else "observer"
        return f"{self.host}:{self.ports}:{role};{self.client}".removesuffix(";")


class PaperServer:
    """A server that runs with what its files said at its start."""

    def __init__(self, ensemble: "PaperEnsemble", shape: Shape, root: Path, position: int) -> None:
        self.ensemble, self.root, self.id, self.address = ensemble, root, shape.ids[position], ADDRESSES[position]
        self.file = root / shape.layout.file
        self.lines_file = root / (shape.dynamic_file or shape.layout.file)
        for folder in (self.file.parent, root / shape.layout.data):
            folder.mkdir(parents=True)
        (root / shape.layout.data / "myid").write_text(str(self.id))
        write_files(shape, root, ADDRESSES[: len(shape.ids)], position)
        self.settings: Mapping[str, Any] = {}
        self.set({})
        self.version = "3.9.5"
        self.config_version = 0
        self.is_port_closed = False  # to the other machines
        self.late_words: tuple[bytes, ...] = ()  # the four-letter words that it does not answer in time
        self.live_conf = ""  # what its answer to `conf` adds
        self.start()

    def read_properties(self) -> dict[str, str]:
        return dynamic_config.parse_java_properties(self.file.read_text())

    def read_lines(self) -> dict[int, Line]:
        properties = dynamic_config.parse_java_properties(self.lines_file.read_text())
        return {int(name[7:]): Line.parse(text) for name, text in properties.items() if name.startswith("server.")}

    def write_lines(self, lines: Mapping[int, Line]) -> None:
        replace_in_file(self.lines_file, r"^server\..*\n", "")
        replace_in_file(self.lines_file, r"\Z", "".join(f"server.{number}={line}\n" for number, line in lines.items()))

    def start(self) -> None:
        self.properties, self.lines, self.is_running = self.read_properties(), self.read_lines(), True

    def stop(self) -> None:
        self.is_running = False
        self.ensemble.settle()

    def restart(self) -> None:
        """Fail if another server stops serving meanwhile, or if this server does not come back."""
        others = [other for other in self.ensemble.servers if other is not self and other.mode()]
        self.stop()
        assert all(other.is_member and other.port for other in others), f"the stop of server {self.id} ends the service"
        self.start()
        self.ensemble.settle()
        assert all(one.is_member and one.port for one in (self, *others)), f"the restart of server {self.id} ends a service"
        self.ensemble.restart_count += 1

    @property
    def voters(self) -> frozenset[int]:
        return frozenset(number for number, line in self.lines.items() if line.is_voter)

    @property
    def is_member(self) -> bool:
        return self in self.ensemble.members

    @property
    def port(self) -> int:
        """The port at which clients reach the server, or 0."""
        host, _, port = (self.lines[self.id].client or self.properties.get("clientPort", "0")).rpartition(":")
        return int(port) if host in ("", "0.0.0.0", self.address) else 0

    def reaches(self, other: "PaperServer") -> bool:
        line, own_line = self.lines.get(other.id), other.lines[other.id]
        known = derive_addresses(other.address, self.ensemble.servers.index(other))
        hosts = known.values() if own_line.host != other.address else (other.address, known["name"])
        return line is not None and line.is_voter and line.ports == own_line.ports and line.host in hosts

    def has_quorum(self, servers: Iterable["PaperServer"]) -> bool:
        return 2 * len(self.voters & {one.id for one in servers if one.id in one.voters}) > len(self.voters)

    def mode(self) -> str:
        if not self.is_member or not self.port:
            return ""
        if self is self.ensemble.leader:
            return "" if self.properties.get("leaderServes") == "no" else "leader"
        return "follower" if self.id in self.voters else "observer"

    def set(self, changes: Mapping[str, Any]) -> None:
        self.settings = deep_merge(self.settings, changes)
        (self.root / "zkboot.toml").write_text(render_zkboot_toml(self.settings) if self.settings else "")

    def check(self, *arguments: str) -> str:
        return self.adopt("--check", *arguments)

    def is_ready(self) -> bool:
        """Whether the check says to stop the server, once zkboot.toml has the printed lines and the stack."""
        self.set(parse_printed_settings(self.check()))
        without_stack = self.settings
        self.set(STACK)
        output = self.check()
        self.settings = without_stack
        self.set({})
        return "\nReady." in output

    def adopt(self, *arguments: str) -> str:
        self.ensemble.here = self
        main(["adopt", "--config", f"{self.root}/zkboot.toml", *arguments])
        self.ensemble.outputs.append("".join(self.ensemble.capsys.readouterr()))
        return self.ensemble.outputs[-1]

    def answer(self, word: bytes) -> str | None:
        if word in self.late_words:
            return None
        allowed = self.properties.get("4lw.commands.whitelist", "")
        if word != b"srvr" and word.decode() not in allowed and "*" not in allowed:
            return four_letter_words.NOT_WHITELISTED_TEXT
        served = f"Zookeeper version: {self.version}\nZxid: 0x1\nMode: {self.mode()}\n"
        served += self.live_conf if word == b"conf" else ""
        return served if self.mode() else four_letter_words.NOT_SERVING_TEXT

    def read_configuration_text(self) -> str:
        return "".join(f"server.{n}={line}\n" for n, line in self.lines.items()) + f"version={self.config_version:x}"


class PaperEnsemble:
    """The servers, and the network as the machine `here` sees it."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
        self._root, self.capsys = root, capsys
        self.random = random.Random(0)
        self.restart_count = 0
        self.members: list[PaperServer] = []  # the leader, and the servers that follow it
        monkeypatch.setattr(parser, "_build_parser", BUILD_PARSER_ONCE)
        monkeypatch.setattr(socket, "getaddrinfo", self._resolve)
        monkeypatch.setattr(four_letter_words, "send_word", self._send_word)
        monkeypatch.setattr(client_session, "open_session", self._open_session)
        monkeypatch.setattr(ensemble_requests, "read_configuration_and_identity", self._read_configuration)
        monkeypatch.setattr(ImdsClient, "read_private_address", lambda _: self.here.address)
        monkeypatch.setattr(adoption_checks, "_is_address_of_this_machine", self._is_own_address)
        monkeypatch.setattr(former_server, "iter_running_servers", self._list_processes)
        monkeypatch.setattr(former_server, "_run_systemctl", lambda *_: "")
        monkeypatch.setattr(start_checks, "_find_classpath_obstacles", lambda *_: ())
        monkeypatch.setattr(adopt, "dry_run_adoption", lambda *_: None)

    def start(self, shape: Shape) -> list[PaperServer]:
        """The second server leads."""
        root = Path(tempfile.mkdtemp(dir=self._root))
        self.outputs: list[str] = []
        self.servers = [PaperServer(self, shape, root / str(position), position) for position in range(len(shape.ids))]
        self.here = self.servers[1]
        self.start_all(self.servers[1])
        return self.servers

    def start_all(self, leader: PaperServer) -> None:
        for server in self.servers:
            server.start()
            server.config_version = int(dynamic_config.DYNAMIC_CONFIG_FILE_KEY in server.properties)
        self._elect(leader)

    def settle(self) -> None:
        running = [server for server in self.servers if server.is_running]
        self.members = [server for server in self.members if server.is_running]
        if self.leader.is_member and self.leader.has_quorum(self.members):
            self.members += [s for s in running if not s.is_member and s.reaches(self.leader) and s.has_quorum(self.members)]
            self._spread()
        else:
            self._elect(self.random.choice([server for server in running if server.id in server.voters] or self.servers))

    def _elect(self, leader: PaperServer) -> None:
        self.leader = leader
        running = [server for server in self.servers if server.is_running]
        members = [s for s in running if s is leader or (s.reaches(leader) and s.has_quorum(running))]
        self.members = members if leader in members and leader.has_quorum(members) else []
        if self.members and leader.properties.get("reconfigEnabled") == "true":
            leader.config_version = 1
        self._spread()

    def _spread(self) -> None:
        for server in list(self.members):
            if server.properties.get("reconfigEnabled") == "true" and server.config_version < self.leader.config_version:
                server.config_version = self.leader.config_version
                server.lines = {server.id: server.lines[server.id]._replace(is_voter=False), **self.leader.lines}
                server.write_lines(server.lines)

    def _list_processes(self) -> list[former_server.FormerServer]:
        process = former_server.FormerServer(7, os.geteuid(), (), str(self.here.file), self.here.read_properties(), "", "")
        return [process] if self.here.is_running else []

    def _resolve(self, host: str, *_: object, **__: object) -> list[tuple[object, ...]]:
        lines = [line.split() for line in (self.here.root / "hosts").read_text().splitlines()]
        return [(0, 0, 0, "", (address, 0)) for address, name in lines if name == host]

    def _is_own_address(self, address: str) -> bool:
        return address in (self.here.address, derive_addresses(self.here.address, 0)["second"])

    def _find(self, address: str, port: int) -> PaperServer | None:
        """Return the server that answers there."""
        for server in self.servers:
            is_open = server.is_running and server.port == port and (server is self.here or not server.is_port_closed)
            if is_open and address in derive_addresses(server.address, 0).values():
                return server
        return None

    def _send_word(self, word: bytes, endpoints: Iterable[tuple[str, int]], _: float) -> dict[tuple[str, int], str | None]:
        return {endpoint: server.answer(word) if (server := self._find(*endpoint)) else None for endpoint in endpoints}

    @contextmanager
    def _open_session(self, address: str, port: int, *_: object) -> Iterator[SimpleNamespace]:
        server = self._find(address, port)
        assert server and server.mode()
        yield SimpleNamespace(read_configuration_text=server.read_configuration_text)

    def _read_configuration(self, address: str, port: int, *_: object) -> ConfigurationAndIdentity:
        with self._open_session(address, port) as session:
            members = dynamic_config.parse_configuration(session.read_configuration_text(), client_port=port)
        return ConfigurationAndIdentity(dynamic_config.resolve_host_names(members), None)

    def list_wrong_addresses(self) -> list[str]:
        """Return the addresses in the running servers' lists that are not the machines' own."""
        found = []
        for server in self.servers:
            self.here = server
            found += [dynamic_config.resolve_host(line.host) for line in server.lines.values()]
        return [address for address in found if address not in ADDRESSES]
