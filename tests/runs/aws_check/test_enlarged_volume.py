"""The story `disk` with the policy `rescuer`. No emulated instance has a root volume, so a stand-in answers for its shell."""

from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any, cast

import boto3
import pytest
from botocore.exceptions import ClientError

from tests.lab.laptop import CLUSTER, StackRegion, open_stack_region
from tests.lab.region import REGION
from tests.tools.aws_check import ageing, assumptions
from tests.tools.aws_check.errors import CheckError
from tests.tools.aws_check.scene import BOOT, Instance, Scene

GIB = 2**30

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def region() -> Iterator[StackRegion]:
    with open_stack_region() as region:
        yield region


def play(region: StackRegion, role: str, cluster: str = CLUSTER, grows: bool = True) -> Scene:
    """Play the story on a new instance, whose volume has the tag of `cluster`."""
    ec2 = region.client("ec2")
    tags = [{"ResourceType": "volume", "Tags": [{"Key": "zkboot:cluster", "Value": cluster}]}]
    (launched,) = ec2.run_instances(ImageId="ami-00000000", MinCount=1, MaxCount=1, TagSpecifications=tags)["Instances"]
    attached = [{"Name": "attachment.instance-id", "Values": [launched["InstanceId"]]}]

    def answer(instance: str, script: str) -> str:
        size = ec2.describe_volumes(Filters=attached)["Volumes"][0]["Size"] * GIB
        return str({BOOT: "one", ageing.ROOT_DISK_BYTES: size, ageing.ROOT_FILE_SYSTEM_BYTES: size if grows else GIB}[script])

    def until(condition: Any, what: str, seconds: float = 0.0) -> None:
        if not condition():
            raise CheckError(what)

    with region.signed_in(role):
        operator = boto3.Session(region_name=REGION).client("ec2")
    scene = SimpleNamespace(
        ec2=ec2,
        laptop=SimpleNamespace(client=lambda *_: operator),
        shell=SimpleNamespace(run=answer),
        stack=SimpleNamespace(emulated=""),
        followers=lambda: [Instance(launched["InstanceId"], "", "InService")],
        until=until,
        until_serving=lambda size: None,
    )
    ageing.enlarge_root_volume(cast(Scene, scene))
    return cast(Scene, scene)


def test_a_rescuer_enlarges_the_root_volume(region: StackRegion) -> None:
    found, _ = assumptions.growth(play(region, "rescuer"))
    assert found.endswith(" s after the call")


def test_the_story_fails_if_the_file_system_keeps_its_size(region: StackRegion) -> None:
    with pytest.raises(CheckError, match="the root file system grows"):
        play(region, "rescuer", grows=False)


@pytest.mark.parametrize(("role", "cluster"), [("operator", CLUSTER), ("rescuer", "another")])
def test_only_a_rescuer_of_the_same_cluster_may_enlarge_it(region: StackRegion, role: str, cluster: str) -> None:
    with pytest.raises(ClientError, match="ModifyVolume"):
        play(region, role, cluster)
