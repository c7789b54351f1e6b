"""The region's bridge, as instances see it: their gateway, and behind it the metadata service."""

from collections.abc import Iterator

from moto.ec2.models.security_groups import SecurityGroup

from tests.lab.full import firewall
from tests.lab.idle_connections import AWS_IDLE_LIMIT_SECONDS, idle_limit_from_environment
from tests.lab.isolation import run_ip_commands
from tests.lab.network import Namespaces

METADATA_ADDRESS = "169.254.169.254"


class Bridge(Namespaces):
    """The network 10.77.0.0/16, and 169.254.169.254 on its bridge.

    An instance's boot applies the image's keep-alive time as it is. So if this network forgets, it has AWS's own limit.
    """

    def __init__(self) -> None:
        super().__init__(AWS_IDLE_LIMIT_SECONDS if idle_limit_from_environment() else 0, image_sysctl=False)
        self.groups: dict[str, list[SecurityGroup]] = {}  # address -> the security groups

    def prefixes(self) -> Iterator[str]:
        for prefix in super().prefixes():
            run_ip_commands(f"address add {METADATA_ADDRESS}/32 dev lab")
            yield prefix

    def metadata(self, address: str) -> tuple[str, int]:
        return METADATA_ADDRESS, 80

    def wire(self, init: int, address: str) -> None:
        """Connect an instance to the bridge, and install the present rules of its security groups."""
        super().wire(init, address)
        run_ip_commands(f"route add default via {self.PREFIX}.0.2", prefix=self.typed(init, ()))
        firewall.install_egress_rules(self.groups[address], f"{self.PREFIX}.0.0/16", self.typed(init, ()))
