"""The region's bridge, as instances see it: their gateway, and behind it the metadata service."""

from collections.abc import Iterator

from moto.ec2.models.security_groups import SecurityGroup

from tests.lab.full import firewall
from tests.lab.isolation import ip
from tests.lab.network import Namespaces

METADATA = "169.254.169.254"


class Bridge(Namespaces):
    """The network 10.77.0.0/16, and 169.254.169.254 on its bridge."""

    def __init__(self) -> None:
        super().__init__()
        self.groups: dict[str, list[SecurityGroup]] = {}  # address -> the security groups

    def prefixes(self) -> Iterator[str]:
        for prefix in super().prefixes():
            ip(f"address add {METADATA}/32 dev lab")
            yield prefix

    def metadata(self, address: str) -> tuple[str, int]:
        return METADATA, 80

    def wire(self, init: int, address: str) -> None:
        """Connect an instance to the bridge, and install the present rules of its security groups."""
        super().wire(init, address)
        ip(f"route add default via {self.PREFIX}.0.2", prefix=self.typed(init, ()))
        firewall.install(self.groups[address], f"{self.PREFIX}.0.0/16", self.typed(init, ()))
