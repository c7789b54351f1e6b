"""One emulated AWS region with its machines, in this Python process.

with Region() as region:
    zk = region.group(size=3)
    zk.wait_serving(3)
    zk.leader().kill_server()
    zk.scale(5)
    zk.wait_serving(5)
"""

import json
import os
import shutil
import signal
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partialmethod
from string import Template
from types import TracebackType
from typing import Any
from unittest.mock import patch

from moto.autoscaling.models import FakeAutoScalingGroup, autoscaling_backends
from moto.core.base_backend import BackendDict
from moto.ec2.models import ec2_backends
from moto.ec2.models.amis import Ami
from moto.ec2.models.instances import Instance
from moto.iam.models import iam_backends
from moto.s3.models import s3_backends
from moto.sts.models import sts_backends

from tests.lab import autoscaling, faults, processes
from tests.lab.autoscaling_calls import patch_moto_autoscaling
from tests.lab.corrections import apply_moto_corrections
from tests.lab.errors import ConditionTimeout, LabError
from tests.lab.failure_artifacts import ArtifactCollector
from tests.lab.faults import Fault
from tests.lab.gateway import Gateway
from tests.lab.group import BUCKET, IMAGE_ID, NEXT_IMAGE_ID, TIMEOUT_SECONDS, ZKBOOT_COMMAND, Group, GroupPlan
from tests.lab.iam import ACCOUNT, ADMIN_KEY, ADMIN_SECRET, PARTITION
from tests.lab.imds import Imds, MetadataService, MetadataTree
from tests.lab.machines import CHECKOUT, Machine, MachineSpec
from tests.lab.network import Loopback, Network
from tests.lab.settings import machine_settings
from tests.lab.spot import INTERRUPTION_NOTICE_SECONDS, ON_DEMAND, format_metadata_time
from zkboot.aws.imds import OBSERVER_GROUP_SUFFIX

REGION = "eu-west-1"
ZONES = ("a", "b", "c")
AWS_PORT = 4566
LAB_DIR = CHECKOUT / ".lab"
NODE_POLICY_TEMPLATE = CHECKOUT / "terraform/policies/node.json.tftpl"
DNS_POLICY_TEMPLATE = CHECKOUT / "terraform/policies/names.json.tftpl"
CREDENTIAL_LIFETIME_SECONDS = 6 * 3600
EXCERPT_EVENT_LINES = 12
os.environ["MOTO_EC2_LOAD_DEFAULT_AMIS"] = "false"  # otherwise each region loads 1,291 foreign images, which takes half a second
IMAGE_OWNER = "210987654321"  # another account, so that a list of the own images has only those that a test has built


class Region:
    """An emulated region. Leaving the `with` block ends exactly what the region started.

    Only one region can be open in a process, because moto keeps its state in the process.
    `path` holds the machines' root folders. It is removed at the end. After a failure, `scene` keeps a copy.
    """

    def __init__(self, network: Network | None = None) -> None:
        self.network = network or Loopback()
        self.machines: dict[str, Machine] = {}  # by instance id, with the terminated machines
        self.groups: dict[str, Group] = {}
        self._instances: dict[str, Instance] = {}
        self.story: list[tuple[float, str]] = []  # (seconds since the beginning, sentence)
        self._imds: dict[str, MetadataService] = {}
        self._clients: dict[tuple[str, str, str], Any] = {}
        self.began = time.time()
        self._began = time.monotonic()
        self._stack = ExitStack()
        self._vpcs: dict[str, list[str]] = {}  # AWS region -> its subnets, one in each zone

    # Start and end

    def __enter__(self) -> "Region":
        LAB_DIR.mkdir(exist_ok=True)
        (LAB_DIR / ".gitignore").write_text("*\n")
        clean_up_dead_regions()
        BackendDict.reset()
        try:
            self._open()
        except BaseException:
            self._stack.close()
            raise
        self.scene = ArtifactCollector(self.path, self.log_excerpt).__enter__()
        return self

    def _open(self) -> None:
        self._stack.callback(self.network.close)
        self._prefix, self.gateway = open_gateway_in_free_range(self.network, self._control)
        self._stack.callback(self.gateway.close)
        self.path = LAB_DIR / f"{self._prefix}-{os.getpid()}"
        shutil.rmtree(self.path, ignore_errors=True)
        self.path.mkdir()
        self._stack.callback(shutil.rmtree, self.path, ignore_errors=True)
        self.endpoint = self.gateway.url
        self.autoscaling = autoscaling.AutoScaling(ACCOUNT, self._power_on, self._power_off, self.tell, self.machines)
        self._stack.enter_context(patch_moto_autoscaling(self.autoscaling))
        self._stack.enter_context(apply_moto_corrections())
        self._stack.enter_context(patch.object(Instance, "reboot", partialmethod(begin_reboot, self)))
        self._stack.callback(self._switch_off)
        self._stack.callback(self.autoscaling.close)
        s3 = s3_backends[ACCOUNT][PARTITION]
        s3.create_bucket(BUCKET, REGION)
        s3.put_bucket_versioning(BUCKET, "Enabled")
        self.autoscaling.start()
        self._write_state()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.scene.__exit__(kind, error, trace)
        self._stack.close()

    def _switch_off(self) -> None:
        cutting = [threading.Thread(target=machine.power_cut) for machine in self.machines.values()]
        for thread in cutting:
            thread.start()
        for thread in cutting:
            thread.join()
        for imds in self._imds.values():
            imds.close()
        for machine in self.machines.values():
            machine.release_mount()

    def _write_state(self) -> None:
        """Write the state file for `python -m tests.lab` in another terminal."""
        state = {"endpoint": self.endpoint, "region": REGION, "pid": os.getpid(), "bucket": BUCKET}
        part = self.path / "region.json.part"  # another process may read the file at any moment
        part.write_text(json.dumps(state))
        part.rename(self.path / "region.json")

    # Groups and machines

    def group(self, size: int, name: str = "zk", cluster: str = "", **options: Any) -> Group:
        """Create an Auto Scaling group, which launches its instances. The options are the fields of GroupPlan."""
        plan = GroupPlan(name=name, cluster=cluster or name, **options)
        role = self._role(plan)
        ec2 = ec2_backends[ACCOUNT][plan.aws_region]
        template = ec2.create_launch_template(plan.key, "", self._launch_template(plan, role), {})
        group = self.groups[plan.key] = Group(self, plan)
        backend = autoscaling_backends[ACCOUNT][plan.aws_region]
        backend.create_auto_scaling_group(
            name=name,
            availability_zones=[],
            desired_capacity=0,
            max_size=plan.max_size,
            min_size=0,
            launch_config_name="",
            launch_template={"LaunchTemplateId": template.id, "Version": "1"},
            vpc_zone_identifier=",".join(self._subnets(plan.aws_region)),
            default_cooldown=None,
            health_check_period=None,
            health_check_type="EC2",
            load_balancers=[],
            target_group_arns=[],
            placement_group="",
            termination_policies=[],
            tags=[],
        )
        if plan.hooks:
            backend.create_lifecycle_hook("zkboot-launch", name, autoscaling.LAUNCHING, plan.heartbeat_timeout, "ABANDON")
            backend.create_lifecycle_hook("zkboot-terminate", name, autoscaling.TERMINATING, plan.heartbeat_timeout, "CONTINUE")
        group.scale(size)
        return group

    def _launch_template(self, plan: GroupPlan, role: str) -> dict[str, Any]:
        ec2 = ec2_backends[ACCOUNT][plan.aws_region]
        for image_id in {IMAGE_ID, NEXT_IMAGE_ID} - ec2.amis.keys():
            ec2.amis[image_id] = Ami(ec2, image_id, name="lab", owner_id=IMAGE_OWNER, public=True)
        return {"ImageId": IMAGE_ID, "InstanceType": "m7g.large", "IamInstanceProfile": {"Name": role}}

    def _role(self, plan: GroupPlan) -> str:
        """Create the role of the group's instances, with the same policy that Terraform attaches."""
        iam = iam_backends[ACCOUNT][PARTITION]
        name = f"zkboot-{plan.key}"
        trust = {"Statement": [{"Effect": "Allow", "Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"}]}
        iam.create_role(name, json.dumps({"Version": "2012-10-17", **trust}), "/", None, "", [], None)
        words = {
            "partition": PARTITION,
            "account": ACCOUNT,
            "region": plan.aws_region,
            "bucket": plan.bucket,
            "cluster": plan.cluster,
            "group": plan.name.removesuffix(OBSERVER_GROUP_SUFFIX),  # one role for both groups of an ensemble
            "backups": f"backups/{plan.cluster}/",
            "streams": f"streams/{plan.cluster}/",
        }
        iam.put_role_policy(name, "node", Template(NODE_POLICY_TEMPLATE.read_text()).substitute(words))
        if dns := plan.settings.get("dns"):
            first, _, rest = dns["name"].partition(".")
            words = {"partition": PARTITION, "zone": dns["zone_id"], "name": dns["name"], "each": f"{first}-*.{rest}"}
            iam.put_role_policy(name, "names", Template(DNS_POLICY_TEMPLATE.read_text()).substitute(words))
        iam.create_instance_profile(name, "/", [name])
        return name

    def _subnets(self, aws_region: str) -> list[str]:
        """Return a VPC's subnets, one in each of three zones. The first call creates them."""
        if aws_region not in self._vpcs:
            ec2 = ec2_backends[ACCOUNT][aws_region]
            first = 10 * len(self._vpcs) + 1
            vpc = ec2.create_vpc(f"{self._prefix}.0.0/16")
            cidrs = [f"{self._prefix}.{first + index}.0/24" for index in range(len(ZONES))]
            self._vpcs[aws_region] = [
                ec2.create_subnet(vpc.id, cidr, availability_zone=aws_region + zone).id
                for cidr, zone in zip(cidrs, ZONES, strict=True)
            ]
        return self._vpcs[aws_region]

    def _power_on(self, instance: Instance, asg: FakeAutoScalingGroup) -> None:
        group = self.group_of(asg)
        machine = self.machines[instance.id] = self._machine(instance, group)
        machine.power_on()
        group.machines[instance.id] = machine  # now, because a test may freeze a machine of the group at once

    def _machine(self, instance: Instance, group: Group) -> Machine:
        """Make the machine for a launched instance. It is still off."""
        plan = group.plan
        root = self.path / instance.id
        imds = Imds(*self.network.metadata(instance.private_ip), MetadataSource(self.autoscaling, instance, f"zkboot-{plan.key}"))
        self._imds[instance.id] = imds
        aws = {"bucket": plan.bucket, "region": plan.aws_region, "endpoint_url": self.endpoint, "metadata_endpoint": imds.url}
        tables = machine_settings(plan.cluster, aws, root, plan.settings)
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(root / "home"),
            "LANG": "C.UTF-8",
            "ZKBOOT_CONFIG": str(root / "etc/zkboot.toml"),
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": imds.url,
            "ZKBOOT_LAB_REGION": str(os.getpid()),
            "ZKBOOT_LAB_ADDRESS": instance.private_ip,
            **plan.environment(len(group.machines)),
        }
        site = MachineSpec(
            instance_id=instance.id,
            address=instance.private_ip,
            zone=instance.availability_zone,
            root=root,
            network=self.network,
            command=plan.command,
            forked=plan.forked and plan.command == ZKBOOT_COMMAND,
            settings=tables,
            environment=environment,
            recover_interval=tables["timing"]["recover_interval"],
            backups=plan.backups,
        )
        return Machine(site)

    def give_role(self, machine: Machine, group: Group) -> None:
        """Give a running machine the role of this group's instances (AssociateIamInstanceProfile)."""
        self._imds[machine.instance_id].tree = MetadataSource(
            self.autoscaling, self._instance(machine), f"zkboot-{group.plan.key}"
        )

    def _power_off(self, instance: Instance) -> None:
        machine = self.machines[instance.id]
        machine.shut_down()
        self._imds.pop(instance.id).close()
        machine.discard_disks()

    def group_of(self, asg: FakeAutoScalingGroup) -> Group:
        return next(group for group in self.groups.values() if (group.plan.name, group.plan.aws_region) == (asg.name, asg.region))

    def machine(self, instance_id: str) -> Machine:
        """Return a machine by its instance id, or by a unique beginning of the id."""
        matches = [machine for key, machine in list(self.machines.items()) if key.startswith(instance_id)]
        if len(matches) != 1:
            problem = "more than one machine" if matches else "no such machine"
            raise LabError(f"{instance_id}: {problem}; there are {', '.join(self.machines)}")
        return matches[0]

    # The ends of instances

    def terminate(self, machine: Machine) -> None:
        """Terminate an instance by EC2's TerminateInstances, without Auto Scaling. No lifecycle hook runs before it."""
        self._instance(machine).terminate()

    def stop(self, machine: Machine) -> None:
        """Stop an instance by EC2's StopInstances. Its group terminates it when the termination hook's time is over."""
        self.autoscaling.stop(self._instance(machine), machine.shut_down)

    def reboot(self, machine: Machine) -> None:
        """Reboot an instance by EC2's RebootInstances. It stays off if it is stopped or terminated meanwhile."""
        machine.shut_down()
        with self.autoscaling.lock:
            if self.ec2_state(machine) == "running" and not machine.on:
                machine.power_on()

    def lose(self, machine: Machine) -> None:
        """Lose the instance's host: the power fails at once, then EC2 says `terminated`."""
        machine.power_cut()
        self.terminate(machine)

    def interrupt(self, machine: Machine, notice: float = INTERRUPTION_NOTICE_SECONDS) -> None:
        """Interrupt a spot instance. Its metadata announces this, and EC2 terminates it `notice` seconds later."""
        assert self.purchase(machine) == "spot", f"EC2 does not interrupt {machine}, which is on demand"
        self.autoscaling.interrupt(machine.instance_id, notice)

    def purchase(self, machine: Machine) -> str:
        """Return how the instance was bought: \"spot\" or \"on-demand\"."""
        return self._instance(machine).lifecycle or ON_DEMAND

    def take(self, machine: Machine) -> None:
        """Terminate an instance by TerminateInstanceInAutoScalingGroup. Its termination hook runs, and the group replaces it."""
        self.autoscaling.take(machine.instance_id, False)

    def ec2_state(self, machine: Machine) -> str:
        return str(self._instance(machine).state)

    def lifecycle(self, machine: Machine) -> str:
        """Return the machine's lifecycle state in its group, or "" if it is in no group."""
        state = self.autoscaling.state_of(machine.instance_id)
        return state.lifecycle_state if state else ""

    def _instance(self, machine: Machine) -> Instance:
        """Return moto's instance of a machine, and remember it.

        moto copies all its data each time it is asked, and this question is frequent.
        """
        if machine.instance_id not in self._instances:
            self._instances[machine.instance_id] = self._find_moto_instance(machine)
        return self._instances[machine.instance_id]

    def _find_moto_instance(self, machine: Machine) -> Instance:
        for region in {group.plan.aws_region for group in list(self.groups.values())}:
            for reservation in list(ec2_backends[ACCOUNT][region].reservations.values()):
                for instance in reservation.instances:
                    if instance.id == machine.instance_id:
                        return instance
        raise LabError(f"EC2 does not know {machine}")

    @contextmanager
    def partition(self, side: Iterable[Machine], other: Iterable[Machine]) -> Iterator[None]:
        """Lose every packet between the two sides inside this block.

        AWS and clients still reach both sides. Needs Region(Namespaces()).
        """
        pairs = [(a, b) for a in side for b in other]
        pairs += [(b, a) for a, b in pairs]
        for machine, unreachable in pairs:
            machine.lose_packets_to(unreachable)
        try:
            yield
        finally:
            for machine, unreachable in pairs:
                machine.restore_packets_to(unreachable)

    # Faults of AWS. Each fault lasts until its end() or until the end of its `with` block.

    def aws_outage(self, *machines: Machine) -> Fault:
        """Close connections to AWS at once, for these machines, or for all machines if none is named."""
        return self._fault(faults.drop_connection, machines)

    def aws_silence(self, *machines: Machine) -> Fault:
        """Let AWS give no answer. Only the client's timeouts end a request."""
        return self._fault(faults.hang, machines)

    def aws_unavailable(self, *machines: Machine, calls: str = "*") -> Fault:
        return self._fault(faults.unavailable, machines, calls)

    def slow(self, ending: str) -> Fault:
        """Send objects slowly, at an eighth of a MiB a second, if their key ends with `ending`."""
        return self.gateway.add(
            Fault(faults.send_slowly, (), "s3:GetObject", 0, lambda environ: environ["PATH_INFO"].endswith(ending))
        )

    def throttle(self, *machines: Machine, calls: str = "*", times: int = 0) -> Fault:
        return self._fault(faults.throttle, machines, calls, times)

    def deny(self, calls: str, *machines: Machine) -> Fault:
        """Answer AccessDenied to `calls` ("s3:PutObject", "ssm:*")."""
        return self._fault(faults.deny, machines, calls)

    def lose_answer(self, calls: str, *machines: Machine, times: int = 1) -> Fault:
        """Carry out the next matching call, and lose its answer."""
        return self._fault(faults.lose_answer, machines, calls, times)

    def unlisted(self, machine: Machine, *askers: Machine) -> Fault:
        """Leave that machine's instance out of DescribeInstances for `askers`."""
        return self._fault(faults.omit_instance(machine.instance_id), askers, "ec2:DescribeInstances")

    def lose_zone(self, zone: str) -> Fault:
        """Cut the power of an availability zone ("a") until the region ends.

        EC2 still calls the zone's instances running. While the fault lasts, EC2 refuses each DescribeInstances that may concern
        one of them. The group replaces them in the other zones.
        """
        lost = {machine.instance_id: machine for machine in self.machines.values() if machine.zone == REGION + zone}
        self.autoscaling.lost_zones.add(REGION + zone)
        fault = self._fault(faults.zone_disruption(lost), (), "ec2:DescribeInstances")
        for machine in lost.values():
            machine.power_cut()
            self.autoscaling.fail(machine.instance_id)
        return fault

    def no_capacity(self, *zones: str) -> None:
        """Make launches in these zones ("a") fail from now on. Without a zone, every launch succeeds again."""
        self.autoscaling.full_zones = {REGION + zone for zone in zones}
        self.autoscaling.wake_controller()

    def metadata_outage(self, machine: Machine) -> None:
        self._imds[machine.instance_id].down = True

    def end_metadata_outage(self, machine: Machine) -> None:
        self._imds[machine.instance_id].down = False

    def _fault(self, effect: faults.FaultEffect, machines: Iterable[Machine], calls: str = "*", times: int = 0) -> Fault:
        return self.gateway.add(Fault(effect, tuple(machine.instance_id for machine in machines), calls, times))

    # Questions about the region

    def calls(self, machine: Machine) -> dict[str, int]:
        """Return how often this machine called each AWS operation."""
        counted = list(self.gateway.calls.items())  # another machine may make its first call of a kind meanwhile
        return {action: count for (who, action), count in counted if who == machine.instance_id}

    def metadata_calls(self, machine: Machine) -> dict[str, int]:
        return dict(self._imds[machine.instance_id].calls)

    def client(self, service: str, aws_region: str = REGION, key: str = ADMIN_KEY) -> Any:
        """Return a boto3 client with the credentials of the region's own administrator, or with OTHER_ADMIN_KEY."""
        import boto3

        if (service, aws_region, key) not in self._clients:
            self._clients[service, aws_region, key] = boto3.client(
                service,
                region_name=aws_region,
                endpoint_url=self.endpoint,
                aws_access_key_id=key,
                aws_secret_access_key=ADMIN_SECRET,
            )
        return self._clients[service, aws_region, key]

    def objects(self, prefix: str = "", bucket: str = BUCKET) -> dict[str, bytes]:
        """Return the bucket's present objects by key."""
        keys = s3_backends[ACCOUNT][PARTITION].get_bucket(bucket).keys
        return {name: key.value for name, key in sorted(keys.items()) if name.startswith(prefix) and hasattr(key, "value")}

    def tell(self, sentence: str) -> None:
        self.story.append((time.monotonic() - self._began, sentence))

    def wait_until(self, condition: Callable[[], object], what: str, deadline: float = TIMEOUT_SECONDS) -> Any:
        """Wait for the condition's first true value and return it.

        After `deadline` seconds, raise ConditionTimeout with each machine's last log lines.
        """
        asked = began = time.monotonic()
        while not (value := condition()):
            now = time.monotonic()
            if now > began + deadline:
                raise ConditionTimeout(f"not within {deadline:g} s: {what}\n{self.log_excerpt()}")
            # A costly condition is asked less often. Otherwise it would take the processor from the machines that it waits for.
            time.sleep(min(max(4 * (now - asked), 0.1), 0.5))
            asked = time.monotonic()
        return value

    def log_excerpt(self) -> str:
        living = [machine for machine in list(self.machines.values()) if self.ec2_state(machine) != "terminated"]
        story = "\n".join(f"  {seconds:7.2f} {sentence}" for seconds, sentence in self.story[-EXCERPT_EVENT_LINES:])
        return "\n".join(["the region:", story, *(machine.log_excerpt() for machine in living)])

    def _control(self, command: str, arguments: Mapping[str, Any]) -> Any:
        from tests.lab.control import handle_control_command

        return handle_control_command(self, command, arguments)


class MetadataSource:
    """The metadata of one instance at this moment (EC2 User Guide, "Instance metadata categories")."""

    def __init__(self, controller: autoscaling.AutoScaling, instance: Instance, role: str) -> None:
        self.controller = controller
        self.instance = instance
        self.role = role
        self.address: str = instance.private_ip
        self.vpc: str = instance.vpc_id
        self.credentials = self._assume()

    def __call__(self) -> MetadataTree:
        instance, zone = self.instance, self.instance.availability_zone
        mac = self.instance.nics[0].mac_address
        document = {
            "accountId": ACCOUNT,
            "availabilityZone": zone,
            "imageId": instance.image_id,
            "instanceId": instance.id,
            "instanceType": instance.instance_type,
            "privateIp": self.address,
            "region": instance.region_name,
            "version": "2017-09-30",
        }
        meta = {
            "instance-id": instance.id,
            "instance-life-cycle": instance.lifecycle or ON_DEMAND,
            "instance-type": instance.instance_type,
            "local-ipv4": self.address,
            "mac": mac,
            "placement/availability-zone": zone,
            "placement/region": instance.region_name,
            f"network/interfaces/macs/{mac}/vpc-id": self.vpc,
            f"network/interfaces/macs/{mac}/local-ipv4s": self.address,
            f"iam/security-credentials/{self.role}": json.dumps(self.credentials),
            **{f"tags/instance/{tag['key']}": tag["value"] for tag in instance.get_tags()},
        }
        if end := self.controller.interruptions.get(instance.id):
            meta["spot/instance-action"] = json.dumps({"action": "terminate", "time": format_metadata_time(end)})
        if target := self._target():
            meta["autoscaling/target-lifecycle-state"] = target
        tree = {f"/latest/meta-data/{name}": value for name, value in meta.items()}
        return tree | {"/latest/dynamic/instance-identity/document": json.dumps(document)}

    def _target(self) -> str:
        """Return the lifecycle state that the group wants for this instance, or "" (not found) if it is in no group."""
        state = self.controller.state_of(self.instance.id)
        if state is None:
            return ""
        is_current = self.instance.id not in self.controller.stale_metadata
        return "Terminated" if is_current and state.lifecycle_state.startswith("Terminating") else "InService"

    def _assume(self) -> dict[str, str]:
        arn = f"arn:{PARTITION}:iam::{ACCOUNT}:role/{self.role}"
        role = sts_backends[ACCOUNT][PARTITION].assume_role(
            region_name=self.instance.region_name,
            role_session_name=self.instance.id,
            role_arn=arn,
            policy="",
            duration=CREDENTIAL_LIFETIME_SECONDS,
            external_id="",
        )
        return {
            "Code": "Success",
            "Type": "AWS-HMAC",
            "AccessKeyId": role.access_key_id,
            "SecretAccessKey": role.secret_access_key,
            "Token": role.session_token,
            "LastUpdated": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
            "Expiration": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + CREDENTIAL_LIFETIME_SECONDS)),
        }


def begin_reboot(instance: Instance, region: Region) -> None:
    """Handle RebootInstances, which answers before the instance has shut down."""
    if machine := region.machines.get(instance.id):
        threading.Thread(target=region.reboot, args=(machine,), daemon=True).start()


def open_gateway_in_free_range(network: Network, control: Callable[[str, Mapping[str, Any]], Any]) -> tuple[str, Gateway]:
    """Return the first address range in which no process listens, and the gateway that holds it."""
    for prefix in network.prefixes():
        try:
            return prefix, Gateway(f"{prefix}.0.2", AWS_PORT, control)
        except (OSError, SystemExit):  # werkzeug exits if another process was faster
            continue
    raise LabError("every address range of the lab is in use: which regions still run? (.lab/)")


def clean_up_dead_regions() -> None:
    """End the remains of killed regions: their folders, and the processes with their mark."""
    for pid in processes.all_pids():
        owner = processes.environment_variable(pid, "ZKBOOT_LAB_REGION")
        root = processes.environment_variable(pid, processes.MACHINE_VARIABLE)
        if owner and root.startswith(str(LAB_DIR)) and not processes.is_alive(int(owner)):
            processes.send_signal([pid], signal.SIGKILL)
    for folder in LAB_DIR.glob("1*-*"):
        if not processes.is_alive(int(folder.name.partition("-")[2])):
            shutil.rmtree(folder, ignore_errors=True)
