"""An emulated AWS account in which no instance boots, and a user's configuration that the real provider applies to it.

The account is a process of its own, because moto keeps its state in the process, and a region of the lab may be open.
"""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

import boto3
import pytest
from moto.autoscaling.models import FakeAutoScalingGroup
from moto.core import DEFAULT_ACCOUNT_ID
from moto.ec2.models import ec2_backends
from moto.elbv2.models import AvailabilityZone, ELBv2Backend

from tests.lab import deploying
from tests.lab.corrections import apply_moto_corrections
from tests.lab.gateway import CONTROL_PATH, Gateway
from tests.lab.iam import ADMIN_KEY, ADMIN_SECRET
from tests.lab.programs import require_program
from tests.lab.terraform import CHECKOUT, MODULE_FOLDERS, REATTACH_VARIABLE, Stack

REGION = "us-west-2"  # it has four zones
SURROUNDINGS = (Path(__file__).parent / "surroundings/main.tf").read_text()
POLICIES = (*deploying.NEW_VPC_POLICIES, Path(__file__).parent / "surroundings/policy.json")
FOREIGN_ACCOUNT = "210987654321"  # another account, which has shared an image
Edit = Mapping[str, str]  # a text in surroundings/main.tf, and what replaces it


class Account:
    """The account at `endpoint`, with the configuration and its state in `folder`.

    `program` is terraform or tofu. It has only these `policies`.
    """

    def __init__(self, endpoint: str, folder: Path, program: str, stack: Stack, policies: Sequence[Path]) -> None:
        self._endpoint, self.folder, self._program, self._today = endpoint, folder, program, stack.folder.parent
        # Both programs use the provider that `stack` has. This way they also do not compute its checksum in each run.
        provider = stack.provider.parent
        (folder / "cli.tfrc").write_text(f'provider_installation {{\n dev_overrides {{\n "hashicorp/aws" = "{provider}"\n }}\n}}')
        self.environment = {
            **stack.environment,
            "TF_CLI_CONFIG_FILE": str(folder / "cli.tfrc"),
            REATTACH_VARIABLE: "",
            "TF_INPUT": "0",
            "AWS_ENDPOINT_URL": endpoint,
            "AWS_REGION": REGION,
            **deploying.create_deployer(self.client("iam"), *policies),
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        (image,) = (one["ImageId"] for one in self.client("ec2").describe_images(Owners=["self"])["Images"])
        builds = [{"artifact_id": f"{REGION}:{image}", "packer_run_uuid": "1"}]
        (folder / "ami.json").write_text(json.dumps({"builds": builds, "last_run_uuid": "1"}))

    def client(self, service: Any) -> Any:
        """Return a client of the account's administrator."""
        key = {"aws_access_key_id": ADMIN_KEY, "aws_secret_access_key": ADMIN_SECRET}
        return boto3.client(service, REGION, endpoint_url=self._endpoint, **key)

    def refused(self) -> list[str]:
        """Return what IAM has refused. The provider passes over some refusals."""
        with build_opener(ProxyHandler({})).open(f"{self._endpoint}{CONTROL_PATH}refused") as answer:
            return list(json.load(answer))

    def use_module(self, commit: str = "") -> None:
        """Use the module of this commit, or today's. Skips the test if the checkout does not have the commit."""
        for name in MODULE_FOLDERS:
            shutil.rmtree(self.folder / name, ignore_errors=True)
            if not commit:
                shutil.copytree(self._today / name, self.folder / name, ignore=shutil.ignore_patterns(".terraform*"))
        if commit:
            archive = subprocess.run(["git", "archive", commit, *MODULE_FOLDERS], cwd=CHECKOUT, capture_output=True, check=False)
            if archive.returncode:
                pytest.skip(f"NO HISTORY: this checkout does not have the release {commit}")
            subprocess.run(["tar", "-xf", "-"], input=archive.stdout, cwd=self.folder, check=True)
        self.edit()
        self.output("get")

    def edit(self, *edits: Edit) -> None:
        """Write the configuration with these edits, and without earlier ones. A comment stays, for further edits."""
        text = SURROUNDINGS
        for old, new in (pair for edit in edits for pair in edit.items()):
            assert old in text
            text = text.replace(old, f"{new}\n{old}" if old.startswith("#") else new)
        (self.folder / "main.tf").write_text(text)

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [self._program, *arguments]
        return subprocess.run(command, cwd=self.folder, env=self.environment, capture_output=True, text=True, check=False)

    def output(self, *arguments: str) -> str:
        done = self.run(*arguments)
        assert done.returncode == 0, done.stdout[-3000:] + done.stderr
        return done.stdout

    def destroys(self, *command: str) -> list[str]:
        """Run a plan or an apply, and return the addresses that it destroys or replaces."""
        done = self.run(*command, "-json", "-parallelism=50")
        events = [json.loads(line) for line in done.stdout.splitlines()]
        errors = [f"{event['@message']}: {event['diagnostic']['detail']}" for event in events if event["@level"] == "error"]
        assert done.returncode == 0, "\n".join([*errors, done.stderr])
        assert self.refused() == []
        changes = [event["change"] for event in events if event["type"] == "planned_change"]
        return sorted(change["resource"]["addr"] for change in changes if change["action"] in ("delete", "replace"))


@contextmanager
def open_account(folder: Path, program: str, stack: Stack, policies: Sequence[Path] = POLICIES) -> Iterator[Account]:
    """Yield a new account. Skips the test without the program."""
    require_program(program)
    command, environment = [sys.executable, "-m", __name__], {**os.environ, "MOTO_EC2_LOAD_DEFAULT_AMIS": "false"}
    with subprocess.Popen(command, cwd=CHECKOUT, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        assert server.stdout
        yield Account(server.stdout.readline().decode().strip(), folder, program, stack, policies)


def remember_chosen_addresses() -> None:
    """moto forgets a load balancer's chosen addresses, so each plan would replace it."""
    create, chosen = ELBv2Backend.create_load_balancer, {}

    def remembering(backend: ELBv2Backend, **given: Any) -> Any:
        for mapping in given["subnet_mappings"]:
            chosen[mapping["SubnetId"]] = [{"PrivateIPv4Address": mapping["PrivateIPv4Address"]}]
        return create(backend, **given)

    ELBv2Backend.create_load_balancer = remembering
    AvailabilityZone.load_balancer_addresses = property(lambda zone: chosen.get(zone.subnet_id))


def serve_account() -> None:
    """Print the endpoint, and answer until the standard input is closed."""
    for owner in (DEFAULT_ACCOUNT_ID, FOREIGN_ACCOUNT):
        image = ec2_backends[DEFAULT_ACCOUNT_ID][REGION].register_image(name=f"zkboot-{owner}")
        image.owner_id, image.architecture = owner, "x86_64"  # moto ignores the architecture in RegisterImage
    FakeAutoScalingGroup.capacity_reservation_specification = {"CapacityReservationPreference": "default"}  # as in AWS
    remember_chosen_addresses()
    with apply_moto_corrections():
        server: Gateway = Gateway("127.0.0.1", 0, lambda command, arguments: server.refused)
        print(server.url, flush=True)
        sys.stdin.read()


if __name__ == "__main__":
    serve_account()
