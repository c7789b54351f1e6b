"""A region whose instances are booted containers, launched from AMIs.

with FullRegion() as region:
    ami = region.register(image)
    zk = region.group(size=3, image=ami)
"""

import os
from collections.abc import Mapping
from typing import Any

from moto.autoscaling.models import FakeAutoScalingGroup
from moto.core.types import Base64EncodedString
from moto.ec2.models import ec2_backends
from moto.ec2.models.instances import Instance
from moto.iam.models import iam_backends
from moto.logs.models import logs_backends

from tests.lab.full import cgroups, commands, ec2, embedded_metrics, loop, policy_simulator, tags
from tests.lab.full.architectures import ARM
from tests.lab.full.arm_builder import ArmBuilder
from tests.lab.full.machine import FullMachine
from tests.lab.full.metadata import InstanceMetadata, MetadataRouter
from tests.lab.full.network import Bridge
from tests.lab.group import Group, GroupPlan
from tests.lab.iam import ACCOUNT, PARTITION
from tests.lab.machines import Machine, MachineSpec
from tests.lab.region import REGION, Region
from tests.lab.settings import FAST_SETTINGS, deep_merge
from tests.lab.user_data import render_user_data, settings_from_user_data

ROOT_DEVICE = "/dev/xvda"
DATA_DEVICE = "/dev/sdf"
LOG_DEVICE = "/dev/sdg"
HEAP = "128m"  # all instances share this machine's memory, and each instance sees all of it


class FullRegion(Region):
    """A region of booted instances, root only. Its groups launch `image`. With `image` None, the region can only build images.

    If this machine has no loop devices, `no_volumes` says why, and the data is on the root disk.
    """

    network: Bridge

    def __init__(self, image: ec2.Image | None = None) -> None:
        super().__init__(Bridge())
        self.image = image
        self.alone: dict[str, FullMachine] = {}  # the instances that RunInstances launched, by instance id

    def _open(self) -> None:
        self.no_volumes = loop.unavailable_reason()
        super()._open()
        self.board = MetadataRouter()
        self._stack.callback(self.board.close)
        self.ec2 = ec2.Ec2(self.path / "images", self._boot_standalone, self._machine_of)
        self._stack.enter_context(ec2.patch_moto_ec2(self.ec2))
        self._stack.enter_context(commands.patch_moto_run_command(self._machine_of))
        self._stack.enter_context(policy_simulator.patch_moto_policy_simulation())
        self._stack.enter_context(tags.patch_moto_tag_removal())
        self._stack.enter_context(embedded_metrics.extract_embedded_metrics())

    def register(self, image: ec2.Image, aws_region: str = REGION) -> str:
        """Register the image as an AMI, and return its id."""
        return self.ec2.register(ec2_backends[ACCOUNT][aws_region], image)

    def image_of(self, machine: Machine) -> str:
        """Return the id of the AMI that the machine was launched from."""
        return str(self._instance(machine).image_id)

    def subnet(self) -> str:
        """Return the id of a subnet for the instances that build images."""
        return self._subnets(REGION)[0]

    # Launches

    def _launch_template(self, plan: GroupPlan, role: str) -> dict[str, Any]:
        assert self.image is not None, "a group needs an image"
        log_group = f"/zkboot/{plan.cluster}"
        logs = logs_backends[ACCOUNT][plan.aws_region]
        if log_group not in logs.groups:
            logs.create_log_group(log_group, {})
        aws = {"bucket": plan.bucket, "region": plan.aws_region, "endpoint_url": self.endpoint, "log_group": log_group}
        devices = [ROOT_DEVICE] if self.no_volumes else [ROOT_DEVICE, DATA_DEVICE]
        node = {} if self.no_volumes else {"volume": "/var/lib/zookeeper"}
        own = {"cluster": plan.cluster, "aws": aws, "node": node, "zookeeper": {"heap": HEAP}}
        tables = deep_merge(deep_merge(own, FAST_SETTINGS), plan.settings)
        return {
            **super()._launch_template(plan, role),
            "ImageId": self.register(self.image),
            "UserData": Base64EncodedString.from_raw_string(render_user_data(tables)),
            "MetadataOptions": {"HttpTokens": "required", "InstanceMetadataTags": "enabled"},
            "BlockDeviceMappings": [
                {"DeviceName": device, "Ebs": {"VolumeSize": 8, "DeleteOnTermination": True}} for device in devices
            ],
        }

    def _machine(self, instance: Instance, group: Group) -> FullMachine:
        asg = group.asg
        template = asg.ec2_launch_template.get_version(asg.launch_template_version).data
        return self._make_connected_machine(instance, role_of_profile(template["IamInstanceProfile"]))

    def group_of(self, asg: FakeAutoScalingGroup) -> Group:
        """Return the group object. For a group that the API created, the settings come from its user data."""
        key = GroupPlan(asg.name, "", aws_region=asg.region).key
        if key not in self.groups:
            settings = settings_from_user_data(asg.user_data.decode())
            plan = GroupPlan(asg.name, settings["cluster"], asg.max_size, aws_region=asg.region, bucket=settings["aws"]["bucket"])
            self.groups[key] = Group(self, plan)
        return self.groups[key]

    def _boot_standalone(self, instance: Instance, profile: Mapping[str, str]) -> None:
        machine = self.alone[instance.id] = self._make_connected_machine(instance, role_of_profile(profile) if profile else "")
        self.tell(f"{instance.id} launched at {instance.private_ip} by RunInstances")
        machine.power_on()

    def _make_connected_machine(self, instance: Instance, role: str) -> FullMachine:
        address = instance.private_ip
        self.network.groups[address] = instance.security_groups
        self._imds[instance.id] = self.board.connect(address, InstanceMetadata(self.autoscaling, instance, role))
        site = MachineSpec(
            instance_id=instance.id,
            address=address,
            zone=instance.availability_zone,
            root=self.path / instance.id,
            network=self.network,
            command=(),
            forked=False,
            settings={},
            environment={"PATH": os.environ["PATH"], "LANG": "C.UTF-8", "ZKBOOT_LAB_REGION": str(os.getpid())},
            recover_interval=0,
            backups=(0, 0),
        )
        attached = (instance.block_device_mapping.get(device) for device in (DATA_DEVICE, LOG_DEVICE))
        data, log = (volume.volume_id if volume else "" for volume in attached)
        hostname = instance.private_dns_name.partition(".")[0]
        return self._hardware(instance, site, hostname, data, log)

    def _hardware(self, instance: Instance, site: MachineSpec, hostname: str, data: str, log: str) -> FullMachine:
        """Return the kind of machine that runs this instance. `data` and `log` are the ids of its volumes."""
        layers = self.ec2.layers[instance.image_id]
        if instance.architecture == ARM.name:
            (key,) = instance.ec2_backend.describe_key_pairs([instance.key_name])
            return ArmBuilder(site, hostname, layers, key.material_public.decode())
        return FullMachine(site, hostname, layers, data, log)

    # Terminations

    def _machine_of(self, instance_id: str) -> FullMachine | None:
        machine = self.alone.get(instance_id) or self.machines.get(instance_id)
        return machine if isinstance(machine, FullMachine) else None

    def _power_off(self, instance: Instance) -> None:
        machine = self._machine_of(instance.id)
        assert machine is not None
        machine.shut_down()
        self._imds.pop(instance.id).close()
        machine.discard_disks()
        machine.release()

    def _switch_off(self) -> None:
        for machine in self.alone.values():
            machine.power_cut()
        super()._switch_off()
        cgroups.remove(self.path.name)
        cgroups.remove_lab_cgroup()


def role_of_profile(profile: Mapping[str, str]) -> str:
    """Return the role of an instance profile. A launch template names the profile by name or by ARN."""
    profiles = iam_backends[ACCOUNT][PARTITION].get_instance_profiles()
    (role,) = next(known.roles for known in profiles if profile in ({"Name": known.name}, {"Arn": known.arn}))
    return str(role.name)
