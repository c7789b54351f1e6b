"""What `zkboot rescue` reads from EC2 about the hosts, under the policy `rescuer`."""

from tests.lab.aws import IDLE_COMMAND, REGION
from tests.lab.laptop import open_stack_region
from zkboot.rescue.aws_cluster import describe_hosts
from zkboot.settings.keys import Aws


def test_the_hosts_of_a_large_ensemble_are_described():
    with open_stack_region() as region:
        group = region.cluster(1, command=IDLE_COMMAND, heartbeat_timeout=3600)
        (dead,) = region.wait_until(lambda: group.living, "the group has launched its machine")
        dead.power_cut()
        ec2 = region.client("ec2")
        like = ec2.describe_instances(InstanceIds=[dead.instance_id])["Reservations"][0]["Instances"][0]
        others = ec2.run_instances(ImageId=like["ImageId"], MinCount=100, MaxCount=100)["Instances"]
        instance_ids = [*(other["InstanceId"] for other in others), dead.instance_id]
        with region.signed_in("rescuer"):
            hosts = describe_hosts(Aws("bucket", region=REGION), instance_ids)
    assert hosts.keys() == set(instance_ids)
    assert [instance_id for instance_id, host in hosts.items() if host.is_impaired] == [dead.instance_id]
