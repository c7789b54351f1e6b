"""One Auto Scaling group and the ensemble on its machines, with the methods that a scenario needs."""

import sys
from collections import Counter
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from moto.autoscaling.models import FakeAutoScalingGroup, autoscaling_backends

from tests.lab import ensemble
from tests.lab.iam import ACCOUNT
from tests.lab.machines import Machine
from zkboot.policy.terms import voter_count_for_capacity
from zkboot.settings.keys import Ensemble

if TYPE_CHECKING:
    from tests.lab.region import Region

BUCKET = "zkboot-lab"  # the region's own bucket
ZKBOOT_COMMAND = (sys.executable, "-m", "tests.lab.node")
TIMEOUT_SECONDS = (
    150.0  # seconds; an idle machine needs only a few, and a long deadline costs nothing if the condition comes true
)


def no_extra_environment(index: int) -> Mapping[str, str]:
    return {}


IMAGE_ID, NEXT_IMAGE_ID = "ami-00000000", "ami-00000001"  # of a launch template's first version, and of its later ones


class GroupPlan(NamedTuple):
    """The properties of a group.

    `environment(index)` is added to the environment of machine `index` (0 is the first machine launched).
    """

    name: str
    cluster: str
    max_size: int = 9
    settings: Mapping[str, Any] = {}  # change the lab's own settings, table by table
    hooks: bool = True  # launch and termination hooks
    heartbeat_timeout: int = 300  # seconds, of both hooks
    # Seconds from a boot to the timer's first check of backups, and between checks. The machines then also check at the end of
    # the first boot, and when the seed asks, as the image does. None leaves the first backup to the scenario: only the timer
    # checks, at the image's times.
    backups: tuple[float, float] | None = None
    command: tuple[str, ...] = ZKBOOT_COMMAND
    aws_region: str = "eu-west-1"
    bucket: str = BUCKET
    forked: bool = True  # zkboot processes are forks of the machine's init (tests/lab/forked.py); False if a test measures time
    environment: Callable[[int], Mapping[str, str]] = no_extra_environment

    @property
    def key(self) -> str:
        return f"{self.aws_region}-{self.name}"


class Group:
    """One group.

    `machines` holds every machine that the group has launched, by instance id. `living` holds those that EC2 has not ended.
    """

    def __init__(self, region: "Region", plan: GroupPlan) -> None:
        self.region = region
        self.plan = plan
        self.machines: dict[str, Machine] = {}
        self.client_options: dict[str, Any] = {}  # options of every kazoo client, for example to speak TLS

    @property
    def asg(self) -> FakeAutoScalingGroup:
        return autoscaling_backends[ACCOUNT][self.plan.aws_region].autoscaling_groups[self.plan.name]

    def scale(self, size: int) -> None:
        """Set the desired capacity (SetDesiredCapacity)."""
        autoscaling_backends[ACCOUNT][self.plan.aws_region].set_desired_capacity(self.plan.name, size)

    def new_launch_template_version(self, settings: Mapping[str, Any] | None = None) -> None:
        """Give the group a new version of the launch template, with these `settings`. Machines launched from now on use it."""
        if settings is not None:
            self.plan = self.plan._replace(settings=settings)
        data = {"ImageId": NEXT_IMAGE_ID, "InstanceType": "m7g.large"}
        created = self.region.client("ec2").create_launch_template_version(
            LaunchTemplateName=self.plan.key, LaunchTemplateData=data
        )
        named = {"LaunchTemplateName": self.plan.key, "Version": str(created["LaunchTemplateVersion"]["VersionNumber"])}
        self.region.client("autoscaling").update_auto_scaling_group(AutoScalingGroupName=self.plan.name, LaunchTemplate=named)

    def refresh(self, **preferences: Any) -> None:
        """Start an instance refresh to the newest version of the launch template. Like the module's, it skips that version."""
        wanted = {"MinHealthyPercentage": 100, "SkipMatching": True, **preferences}
        self.region.client("autoscaling").start_instance_refresh(AutoScalingGroupName=self.plan.name, Preferences=wanted)

    def cancel_refresh(self) -> None:
        """Cancel the instance refresh. It ends when no instance is being launched or terminated any more."""
        self.region.client("autoscaling").cancel_instance_refresh(AutoScalingGroupName=self.plan.name)

    def last_refresh(self) -> dict[str, Any]:
        """Return AWS's description of the last instance refresh."""
        response = self.region.client("autoscaling").describe_instance_refreshes(AutoScalingGroupName=self.plan.name)
        newest: dict[str, Any] = response["InstanceRefreshes"][0]
        return newest

    @property
    def living(self) -> list[Machine]:
        return [machine for machine in list(self.machines.values()) if self.region.ec2_state(machine) in ("pending", "running")]

    @property
    def hosts(self) -> list[str]:
        """The addresses of the living machines, for a client's connect string."""
        return [f"{machine.address}:{machine.client_port}" for machine in self.living]

    # The ensemble, as its servers and a client see it

    def modes(self) -> dict[str, str]:
        """Return each living machine's mode by instance id: leader, follower, observer, or "" if its server does not serve."""
        return {machine.instance_id: answer.mode if (answer := machine.answer()) else "" for machine in self.living}

    def leader(self) -> Machine:
        """Return the leader, as soon as there is a leader."""
        return self._machines("leader", self._settled())[0]

    def followers(self) -> list[Machine]:
        """Return the voting followers, as soon as there is a leader.

        A server outside the configuration also calls itself `follower`.
        """
        modes = self._settled()
        voters = {member.address for member in self.wait_until(self.voters, f"the configuration of {self.plan.name} can be read")}
        return [machine for machine in self._machines("follower", modes) if machine.address in voters]

    def observers(self) -> list[Machine]:
        return self._machines("observer", self._settled())

    def _machines(self, mode: str, modes: Mapping[str, str]) -> list[Machine]:
        return [self.machines[key] for key in modes if modes[key] == mode]

    def _settled(self) -> dict[str, str]:
        """Return the modes outside of elections: one server leads, and no other running server still looks for a leader."""

        def settled() -> dict[str, str]:
            modes = self.modes()
            looking = any(self.machines[key].server_pid for key, mode in modes.items() if not mode)
            return modes if list(modes.values()).count("leader") == 1 and not looking else {}

        stable_modes: dict[str, str] = self.wait_until(settled, f"the servers of {self.plan.name} have a leader")
        return stable_modes

    def members(self) -> tuple[ensemble.Member, ...]:
        """Return the live configuration as a serving member shows it, or () if no member serves."""
        from kazoo.exceptions import KazooException
        from kazoo.handlers.threading import KazooTimeoutError

        for machine in self.living:
            if machine.answer():
                try:
                    return ensemble.read_configuration(machine.address, machine.client_port, **self.client_options)[1]
                except (KazooException, KazooTimeoutError):
                    continue
        return ()

    def voters(self) -> tuple[ensemble.Member, ...]:
        return tuple(member for member in self.members() if member.role == "participant")

    def count_znodes(self) -> int:
        """Return the number of znodes on the leader."""
        response: ensemble.SrvrResponse = self.wait_until(lambda: self.leader().answer(), "the leader answers")
        return response.nodes

    def serving(self, size: int) -> bool:
        """Return whether exactly `size` machines live and all of them serve as members under one leader.

        The number of voters must also be right, no other member may be left, and no spare may be due to take a vote over.
        """
        modes = self.modes()
        leaders = list(modes.values()).count("leader")
        if len(modes) != size or "" in modes.values() or leaders != min(size, 1):
            return False
        members, most = self.members(), self.plan.settings.get("ensemble", {}).get("max_voters", Ensemble().max_voters)
        if [member.role for member in members].count("participant") != (voter_count_for_capacity(size, most) if size else 0):
            return False
        zones = {machine.address: machine.zone for machine in self.living}
        if {member.address for member in members} != zones.keys():
            return False
        voters = Counter(zones[member.address] for member in members if member.role == "participant")
        spares = [zones[member.address] for member in members if member.role != "participant"]
        fullest = max(voters.values(), default=0)
        return 2 * fullest <= voters.total() or all(voters[zone] + 1 >= fullest for zone in spares)

    def in_service(self, size: int) -> bool:
        """Return whether the group has exactly `size` instances that EC2 has not ended, and all of them are InService."""
        states = [state for state in list(self.asg.instance_states) if state.instance.state != "terminated"]
        return [state.lifecycle_state for state in states] == ["InService"] * size

    def wait_serving(self, size: int, deadline: float = TIMEOUT_SECONDS) -> None:
        """Wait until `size` machines serve as members and the group has them in service, with all hooks completed."""
        what = f"{size} machines of {self.plan.name} serve and are in service"
        self.region.wait_until(lambda: self.in_service(size) and self.serving(size), what, deadline)

    def wait_until(self, condition: Callable[[], object], what: str, deadline: float = TIMEOUT_SECONDS) -> Any:
        return self.region.wait_until(condition, what, deadline)
