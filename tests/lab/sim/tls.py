"""Simulated TLS: a node keeps the level of its server on its root disk. The certificates are always good."""

from collections.abc import Callable

from tests.lab.sim.files import Files
from zkboot.model import TlsStage
from zkboot.node_protocols import Tls


class NodeTls(Tls):
    """The node's TLS. See zkboot.node_protocols.Tls. `point(name)` marks where a kill may happen."""

    def __init__(self, files: Files, point: Callable[[str], None]) -> None:
        self._files, self._point = files, point

    def level(self) -> TlsStage:
        return self._files.level or TlsStage.PLAIN

    def prepare(self, level: TlsStage | None) -> str:
        self._point("write certificate")
        self._files.level = self.level() if level is None else level
        return ""
