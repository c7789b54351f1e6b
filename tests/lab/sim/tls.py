"""Simulated TLS: a node keeps the level of its server on its root disk. The certificates are always good."""

from collections.abc import Callable

from tests.lab.sim.files import Files
from zkboot.model import TlsStage
from zkboot.node_protocols import TlsApi


class NodeTls(TlsApi):
    """The node's TLS. See zkboot.node_protocols.TlsApi. `point(name)` marks where a kill may happen."""

    def __init__(self, files: Files, point: Callable[[str], None]) -> None:
        self._files, self._point = files, point

    def current_stage(self) -> TlsStage:
        return self._files.level or TlsStage.PLAIN

    def prepare_for_stage(self, stage: TlsStage | None) -> str:
        self._point("write certificate")
        self._files.level = self.current_stage() if stage is None else stage
        return ""
