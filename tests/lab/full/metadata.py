"""The metadata service at its real address, for all instances. It knows the asking instance by its source address."""

from collections.abc import Callable

from tests.lab.full.network import METADATA_ADDRESS
from tests.lab.imds import MetadataServer, MetadataService, MetadataTree
from tests.lab.region import MetadataSource


class MetadataRouter:
    """The service at http://169.254.169.254, until closed."""

    def __init__(self) -> None:
        self.services: dict[str, MetadataService] = {}  # by the asking instance's address
        self._server = MetadataServer(METADATA_ADDRESS, 80, self.services.get)

    def connect(self, address: str, tree: Callable[[], MetadataTree]) -> MetadataService:
        service = self.services[address] = RoutedMetadataService(self, address, tree)
        return service

    def close(self) -> None:
        self._server.close()


class RoutedMetadataService(MetadataService):
    def __init__(self, board: MetadataRouter, address: str, tree: Callable[[], MetadataTree]) -> None:
        super().__init__(tree)
        self._board = board
        self._address = address

    def close(self) -> None:
        """Close one instance's service. Its address may already belong to a new instance."""
        if self._board.services.get(self._address) is self:
            del self._board.services[self._address]


class InstanceMetadata(MetadataSource):
    """An instance's metadata, with the additional entries that only cloud-init reads."""

    def _assume(self) -> dict[str, str]:
        return super()._assume() if self.role else {}

    def __call__(self) -> MetadataTree:
        instance = self.instance
        tree = super().__call__()
        if not self.role:
            tree = {name: value for name, value in tree.items() if "/iam/" not in name}
        hostname = instance.private_dns_name
        meta = {
            "ami-id": instance.image_id,
            "ami-launch-index": "0",
            "hostname": hostname,
            "local-hostname": hostname,
            "instance-action": "none",
            "services/domain": "amazonaws.com",
            "security-groups": "\n".join(group.name for group in instance.security_groups),
        }
        mac = instance.nics[0].mac_address
        card = {"mac": mac, "device-number": "0", "subnet-ipv4-cidr-block": instance.nics[0].subnet.cidr_block}
        meta |= {f"network/interfaces/macs/{mac}/{name}": value for name, value in card.items()}
        if instance.key_name:
            (key,) = instance.ec2_backend.describe_key_pairs([instance.key_name])
            meta |= {"public-keys": f"0={instance.key_name}", "public-keys/0/openssh-key": key.material_public.decode()}
        tree |= {f"/latest/meta-data/{name}": value for name, value in meta.items()}
        if instance.user_data:
            tree["/latest/user-data"] = instance.user_data.decode()
        return tree
