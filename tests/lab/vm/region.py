"""A region whose instances are virtual machines. They run the Terraform module's user data, with no setting of the lab."""

from moto.ec2.models.instances import Instance

from tests.lab.full.apply import STACK_FOLDER, ExampleStack
from tests.lab.full.architectures import ARM, X86
from tests.lab.full.ec2 import Image
from tests.lab.full.region import FullRegion
from tests.lab.group import Group
from tests.lab.machines import MachineSpec
from tests.lab.vm import disk, network
from tests.lab.vm.machine import TIMEOUT_SECONDS, VirtualMachine

CLUSTER = "vm"
BUCKET = "zkboot-vm"
METRICS_PORT = 7000
INSTANCE_TYPES = {X86: "t3.small", ARM: "t4g.small"}


class VirtualRegion(FullRegion):
    """`image` must have a kernel: tests.lab.vm.disk.with_kernel."""

    image: Image
    network: network.Taps

    def __init__(self, image: Image) -> None:
        super().__init__(image)
        self.network = network.Taps()

    def _open(self) -> None:
        super()._open()
        self._leases = self.path / "leases"
        self._stack.enter_context(network.dhcp_and_dns(self._leases))
        self._stack.enter_context(network.time_service())
        certificate = self._stack.enter_context(network.serve_aws_over_tls(self.gateway, BUCKET, self.path))
        self.ec2.folder.mkdir()
        disk.make_root_volume(self.image, certificate, self.ec2.folder)
        self._stack.callback(self._cut_power)

    def _cut_power(self) -> None:
        """Auto Scaling ends before the machines, and would wait for one that is shutting down."""
        for machine in list(self.machines.values()):
            machine.power_cut()

    def _hardware(self, instance: Instance, site: MachineSpec, hostname: str, data: str, log: str) -> VirtualMachine:
        card = instance.nics[0].mac_address = network.hardware_address(site.address)
        (self._leases / site.address).write_text(f"{card},{site.address},{hostname}\n")
        self.network.add(site.address)
        return VirtualMachine(site, hostname, self.image.architecture, self.ec2.folder, data, log)

    def apply(self) -> Group:
        """Apply the example for one member with a data volume and a log volume. Return its group when the member is launched."""
        (self.path / STACK_FOLDER).mkdir()
        stack = ExampleStack(self, self.path / STACK_FOLDER, CLUSTER, as_shipped=True)
        stack.change(initial_size=1, desired_capacity=1, instance_type=INSTANCE_TYPES[self.image.architecture])
        stack.change(bucket={"name": BUCKET}, data_volume={"size": 2}, log_volume={"size": 2})
        stack.change(prometheus={"port": METRICS_PORT, "cidrs": [f"{network.ROUTER}/32"]})
        stack.apply()
        self.wait_until(lambda: stack.launched and stack.group.living, "the group launches an instance", TIMEOUT_SECONDS)
        return stack.group
