"""A second ensemble of the same name in another region, which keeps its backups in the first one's bucket."""

from collections.abc import Callable
from functools import partial

from tests.lab import vault
from tests.lab.group import BUCKET, DEADLINE, Group
from tests.lab.laptop import CLUSTER
from tests.lab.vault import THERE
from tests.tools.sequences import foreign
from tests.tools.sequences.scene import CONFIRM, Scene, Wrong

RECORDS = "zkboot-lab-there"


def take_over(scene: Scene) -> Callable[[], None] | None:
    """Restore the cluster there, and let it write. Returns the function that ends that ensemble."""
    region = scene.region
    if scene.bucket_was_deleted or any(group.plan.aws_region == THERE for group in region.groups.values()):
        return None
    region.client("s3", THERE).create_bucket(Bucket=RECORDS, CreateBucketConfiguration={"LocationConstraint": THERE})
    there = region.group(0, name=CLUSTER, aws_region=THERE, bucket=RECORDS, settings={"backup": {"bucket": BUCKET}})
    vault.grant(region, vault.role(THERE, CLUSTER), vault.writing(BUCKET, CLUSTER))
    there.scale(1)
    if not scene.within(DEADLINE, lambda: there.living and "halted:" in there.living[0].log()):
        raise Wrong(f"the instance in {THERE} does not halt, although the bucket has backups")
    (machine,) = there.living
    done = machine.zkboot("restore", "--adopt-cluster-id", "--of", scene.record["cluster_id"], *CONFIRM, timeout=2 * DEADLINE)
    if done.returncode:
        raise Wrong(f"the restore in {THERE} ends with {done.returncode}: {done.stdout}")
    foreign.fill(machine.address, "there")
    machine.zkboot("backup", timeout=DEADLINE)
    return partial(end, there)


def end(there: Group) -> None:
    machines = there.living
    there.scale(0)
    for machine in machines:
        there.region.lose(machine)
