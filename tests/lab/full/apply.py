"""Terraform in the region of booted instances. The real provider applies an unchanged example of the stack, as a user types it.
Terraform has only the policies that the module ships for it. The operator's other commands run as the administrator.

One override file lies beside the example. It tells the provider which parts are not AWS here (the example's own provider block is
empty). It also tells the instances where the region's AWS is, and makes them as fast and small as the lab's instances.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests.lab import deploying
from tests.lab.errors import LabError, NotPossibleHere
from tests.lab.full.region import HEAP, FullRegion
from tests.lab.group import Group, GroupPlan
from tests.lab.iam import ADMIN_KEY, ADMIN_SECRET
from tests.lab.region import REGION
from tests.lab.settings import FAST_SETTINGS, deep_merge
from tests.lab.terraform import NoTerraform, Stack, copy_and_init_module
from zkboot.aws.imds import OBSERVER_GROUP_SUFFIX

EXAMPLE = "examples/new-vpc"
CIDR = "10.77.128.0/17"  # beside the subnets of the region's own groups
# The provider calls S3 Control at ACCOUNT.HOST if it knows the account, and the region's host is an address.
PROVIDER_SETTINGS = {
    "skip_credentials_validation": True,
    "skip_metadata_api_check": True,
    "skip_requesting_account_id": True,
    "s3_use_path_style": True,
}
SCALE_COMMAND = f"autoscaling set-desired-capacity --region {REGION} --auto-scaling-group-name"
STACK_FOLDER = "stack"  # the lab's folder of the stack, inside its region's folder
OPERATOR_ENVIRONMENT_FILE = "typed.json"  # how another terminal can run the commands that are typed here
ERROR_TAIL_LINES = 40


class ExampleStack:
    """The example in its own folder, which also keeps Terraform's state."""

    BUCKET = "module.zookeeper.aws_s3_bucket.this[0]"  # `destroy` leaves the bucket if it is not empty

    def __init__(
        self, region: FullRegion, root: Path, cluster: str, as_shipped: bool = False, aws_region: str = REGION, cidr: str = CIDR
    ) -> None:
        """`as_shipped` leaves out the lab's settings. Raises NotPossibleHere without Terraform or its AWS provider."""
        assert region.image is not None, "Terraform looks for an image"
        self.region, self.cluster, self.aws_region = region, cluster, aws_region
        region.register(region.image, aws_region)
        try:
            copy = copy_and_init_module(root, EXAMPLE)
        except NoTerraform as error:
            raise NotPossibleHere(str(error)) from None
        aws = {"AWS_ACCESS_KEY_ID": ADMIN_KEY, "AWS_SECRET_ACCESS_KEY": ADMIN_SECRET, "AWS_EC2_METADATA_DISABLED": "true"}
        here = {"AWS_REGION": aws_region, "AWS_ENDPOINT_URL": region.endpoint}
        variables = {"TF_VAR_cluster": cluster, "TF_VAR_cidr": cidr}
        self._stack = Stack(copy.folder, {**copy.environment, **aws, **here, **variables})
        self._deployer = deploying.create_deployer(region.client("iam"), *deploying.NEW_VPC_POLICIES)
        self._name = f"zkboot-{cluster}"
        (root / OPERATOR_ENVIRONMENT_FILE).write_text(
            json.dumps({"folder": str(copy.folder), "environment": {**aws, **here, **variables}})
        )
        self._module: dict[str, Any] = {}
        if as_shipped:
            return
        self.change(settings=deep_merge({"aws": {"endpoint_url": region.endpoint}, "zookeeper": {"heap": HEAP}}, FAST_SETTINGS))
        if region.no_volumes:
            self.change(data_volume=None, log_volume=None)

    def change(self, **arguments: Any) -> None:
        """Change arguments of the module over the example's own. Of an object, only the named parts change."""
        self._module = deep_merge(self._module, arguments)
        override = {"provider": {"aws": PROVIDER_SETTINGS}, "module": {"zookeeper": self._module}}
        (self._stack.folder / "lab_override.tf.json").write_text(json.dumps(override, indent=1))

    # What an operator types

    def get_modules(self) -> None:
        """Do the part of `terraform init` that a newer version of the module needs."""
        self._terraform_output("get")

    def apply(self, *arguments: str) -> str:
        """Run `terraform apply` and return its output."""
        return self._terraform_output("apply", "-auto-approve", "-input=false", *arguments)

    def destroyed(self) -> list[str]:
        """Run `terraform destroy` and return the addresses that it left, without those of the bucket's configuration.

        Raises LabError if it fails for another reason than a bucket that is not empty.
        """
        done = self._terraform("destroy", "-auto-approve", "-input=false")
        if done.stderr.count("Error: ") != done.stderr.count("Error: local-exec provisioner error"):
            raise LabError(f"terraform destroy failed ({done.returncode}):\n{done.stderr}")
        return [address for address in self.resources() if not address.startswith("module.zookeeper.aws_s3_bucket_")]

    def uninstall(self) -> None:
        """Destroy all of the module but its bucket, as docs/operations.md says."""
        self._terraform_output("destroy", "-auto-approve", "-input=false", "-target=module.zookeeper.terraform_data.cluster")

    def zkboot(self, *arguments: str) -> str:
        """Run `zkboot --cluster` on the operator's machine, and return its output."""
        return self._typed([sys.executable, "-m", "zkboot", *arguments, "--cluster", self.group.plan.cluster])

    def forget(self, address: str) -> None:
        """Run `terraform state rm`."""
        self._terraform_output("state", "rm", address)

    def output(self, name: str) -> Any:
        return json.loads(self._terraform_output("output", "-json", name))

    def resources(self) -> list[str]:
        """Return the addresses of the resources in the state that exist in AWS."""
        listed = self._terraform_output("state", "list").split()
        return [address for address in listed if not {"data", "terraform_data"} & set(address.split("."))]

    def plan(self, *arguments: str) -> dict[str, dict[str, Any]]:
        """Return what `terraform plan` would change: for each resource, the changing attributes and their present values."""
        self._terraform_output("plan", "-out=plan", "-input=false", *arguments)
        plan_json = json.loads(self._terraform_output("show", "-json", "plan"))
        changes = {change["address"]: change["change"] for change in plan_json.get("resource_changes", ())}
        return {
            address: changed_attributes(change)
            for address, change in changes.items()
            if change["actions"] not in (["no-op"], ["read"])
        }

    def scale_by_hand(self, size: int) -> None:
        """Run the AWS CLI command in docs/operations.md. Without the AWS CLI, make the same API call."""
        if shutil.which("aws"):
            self._typed(["aws", *SCALE_COMMAND.split(), self._name, "--desired-capacity", str(size)])
        else:
            client = self.region.client("autoscaling")
            client.set_desired_capacity(AutoScalingGroupName=self._name, DesiredCapacity=size)

    # What Terraform made

    @property
    def launched(self) -> bool:
        """Return whether the group has launched an instance."""
        return GroupPlan(self._name, "", aws_region=self.aws_region).key in self.region.groups

    @property
    def group(self) -> Group:
        """Return the group, once it has launched an instance."""
        return self.region.groups[GroupPlan(self._name, "", aws_region=self.aws_region).key]

    @property
    def observers(self) -> Group:
        """Return the observers' group, as soon as it has launched an instance."""
        key = GroupPlan(self._name + OBSERVER_GROUP_SUFFIX, "", aws_region=self.aws_region).key
        self.region.wait_until(lambda: key in self.region.groups, "the observers' group launches")
        return self.region.groups[key]

    def _typed(self, command: list[str]) -> str:
        environment = {**os.environ, **self._stack.environment}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        if done.returncode:
            raise LabError(f"{shlex.join(command)} failed ({done.returncode}): {done.stderr.strip()}")
        return done.stdout

    def _terraform(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return self._stack._replace(environment={**self._stack.environment, **self._deployer}).run(*arguments)

    def _terraform_output(self, *arguments: str) -> str:
        done = self._terraform(*arguments)
        if done.returncode:
            lines = [*done.stdout.splitlines(), *done.stderr.splitlines()]
            raise LabError(f"terraform {arguments[0]} failed ({done.returncode}):\n" + "\n".join(lines[-ERROR_TAIL_LINES:]))
        return done.stdout


def changed_attributes(change: Mapping[str, Any]) -> dict[str, Any]:
    """Return the attributes that one planned change replaces, with their present values ({} if the resource is new)."""
    before, after = change["before"] or {}, change["after"] or {}
    names = before.keys() | after.keys() | change.get("after_unknown", {}).keys()
    return {name: before.get(name) for name in sorted(names) if before.get(name) != after.get(name)}
