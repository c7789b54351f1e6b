"""A node with TLS, and its parameters in memory."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

from cryptography import x509

from zkboot.errors import UnknownFact
from zkboot.model import ClusterScope, LocalNode
from zkboot.settings.keys import Aws, Node, Settings, Zookeeper
from zkboot.tls.node_tls import NodeTlsManager

DAY_SECONDS = 86_400
NOW = 1_800_000_000.0


class FakeSsm:
    """The parameters by name. While SSM is away, every call fails."""

    def __init__(self) -> None:
        self.held: dict[str, str] = {}
        self.away = False

    def get_secret(self, name: str) -> str | None:
        if self.away:
            raise UnknownFact("ssm:GetParameter: no answer")
        return self.held.get(name)

    def list(self, prefix: str) -> tuple[()]:
        return ()

    def create_secret(self, name: str, value: str) -> bool:
        return self.held.setdefault(name, value) == value


class TlsNode:
    """One node with its files and its clock."""

    def __init__(self, root: Path, ssm: FakeSsm, address: str, cluster: str = "orders", **zookeeper: Any) -> None:
        self.time = NOW
        self.conf = root / address
        node = Node(conf_dir=str(self.conf), run_dir=str(root / f"run-{address}"))
        aws = Aws("bucket", secret=f"/zkboot/{cluster}/super")
        self.settings = settings = Settings(cluster, aws, node, zookeeper=Zookeeper(**{"tls": "on"} | zookeeper))
        scope = ClusterScope("123456789012", "eu-west-1", "vpc-1", "zk")
        metadata = SimpleNamespace(get_instance_identity=lambda: LocalNode(f"i-{address}", address, "eu-west-1a", scope))
        clock: Any = SimpleNamespace(now=lambda: self.time)
        self.tls = NodeTlsManager(settings, ssm, metadata, clock)  # type: ignore[arg-type]

    def file(self, name: str) -> str:
        return (self.conf / "tls" / name).read_text()

    @property
    def certificate(self) -> x509.Certificate:
        return x509.load_pem_x509_certificate(self.file("node.pem").encode())

    @property
    def days(self) -> float:
        """The days until the certificate expires."""
        return (self.certificate.not_valid_after_utc.timestamp() - self.time) / DAY_SECONDS
