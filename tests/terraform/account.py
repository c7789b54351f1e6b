"""An emulated AWS account in which no instance boots, and a user's configuration that the real provider applies to it.

The account is a process of its own, because moto keeps its state in the process, and a region of the lab may be open.
"""

import itertools
import json
import os
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

import boto3
import pytest
from moto.autoscaling.models import FakeAutoScalingGroup
from moto.core import DEFAULT_ACCOUNT_ID
from moto.ec2.models import ec2_backends
from moto.elbv2.models import AvailabilityZone, ELBv2Backend
from werkzeug.serving import make_server

from tests.lab import gateway, monitoring
from tests.lab.corrections import corrected
from tests.terraform.module import CHECKOUT, NEEDED, REATTACH, Stack

REGION = "us-west-2"  # it has four zones
SURROUNDINGS = (Path(__file__).parent / "surroundings/main.tf").read_text()
Edit = Mapping[str, str]  # a text in surroundings/main.tf, and what replaces it


class Account:
    """The account at `endpoint`, with the configuration and its state in `folder`. `program` is terraform or tofu."""

    def __init__(self, endpoint: str, folder: Path, program: str, stack: Stack) -> None:
        self._endpoint, self._folder, self._program, self._today = endpoint, folder, program, stack.folder.parent
        # Both programs use the provider that `stack` has. This way they also do not compute its checksum in each run.
        provider = stack.provider.parent
        (folder / "cli.tfrc").write_text(f'provider_installation {{\n dev_overrides {{\n "hashicorp/aws" = "{provider}"\n }}\n}}')
        self._environment = {
            **stack.environment,
            "TF_CLI_CONFIG_FILE": str(folder / "cli.tfrc"),
            REATTACH: "",
            "TF_INPUT": "0",
            "AWS_ENDPOINT_URL": endpoint,
            "AWS_REGION": REGION,
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        (image,) = (one["ImageId"] for one in self.client("ec2").describe_images()["Images"])
        builds = [{"artifact_id": f"{REGION}:{image}", "packer_run_uuid": "1"}]
        (folder / "ami.json").write_text(json.dumps({"builds": builds, "last_run_uuid": "1"}))

    def client(self, service: Any) -> Any:
        return boto3.client(service, REGION, endpoint_url=self._endpoint, aws_access_key_id="test", aws_secret_access_key="test")

    def use_module(self, commit: str = "") -> None:
        """Use the module of this commit, or today's. Skips the test if the checkout does not have the commit."""
        for name in NEEDED:
            shutil.rmtree(self._folder / name, ignore_errors=True)
            if not commit:
                shutil.copytree(self._today / name, self._folder / name, ignore=shutil.ignore_patterns(".terraform*"))
        if commit:
            archive = subprocess.run(["git", "archive", commit, *NEEDED], cwd=CHECKOUT, capture_output=True, check=False)
            if archive.returncode:
                pytest.skip(f"NO HISTORY: this checkout does not have the release {commit}")
            subprocess.run(["tar", "-xf", "-"], input=archive.stdout, cwd=self._folder, check=True)
        self.edit()
        self.output("get")

    def edit(self, *edits: Edit) -> None:
        """Write the configuration with these edits, and without earlier ones. A comment stays, for further edits."""
        text = SURROUNDINGS
        for old, new in (pair for edit in edits for pair in edit.items()):
            assert old in text
            text = text.replace(old, f"{new}\n{old}" if old.startswith("#") else new)
        (self._folder / "main.tf").write_text(text)

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [self._program, *arguments]
        return subprocess.run(command, cwd=self._folder, env=self._environment, capture_output=True, text=True, check=False)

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
        changes = [event["change"] for event in events if event["type"] == "planned_change"]
        return sorted(change["resource"]["addr"] for change in changes if change["action"] in ("delete", "replace"))


@contextmanager
def opened(folder: Path, program: str, stack: Stack) -> Iterator[Account]:
    """Yield a new account. Skips the test without the program."""
    if not shutil.which(program):
        pytest.skip(f"NO {program.upper()}: install it to have the stack tested with it")
    command, environment = [sys.executable, "-m", __name__], {**os.environ, "MOTO_EC2_LOAD_DEFAULT_AMIS": "false"}
    with subprocess.Popen(command, cwd=CHECKOUT, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        assert server.stdout
        yield Account(f"http://127.0.0.1:{int(server.stdout.readline())}", folder, program, stack)


def remember_chosen_addresses() -> None:
    """moto forgets a load balancer's chosen addresses, so each plan would replace it."""
    create, chosen = ELBv2Backend.create_load_balancer, {}

    def remembering(backend: ELBv2Backend, **given: Any) -> Any:
        for mapping in given["subnet_mappings"]:
            chosen[mapping["SubnetId"]] = [{"PrivateIPv4Address": mapping["PrivateIPv4Address"]}]
        return create(backend, **given)

    ELBv2Backend.create_load_balancer = remembering
    AvailabilityZone.load_balancer_addresses = property(lambda zone: chosen.get(zone.subnet_id))


def serve() -> None:
    """Print the port, and answer until the standard input is closed."""
    image = ec2_backends[DEFAULT_ACCOUNT_ID][REGION].register_image(name="zkboot-1")
    image.architecture = "x86_64"  # moto ignores it in RegisterImage
    FakeAutoScalingGroup.capacity_reservation_specification = {"CapacityReservationPreference": "default"}  # as in AWS
    remember_chosen_addresses()
    moto = partial(gateway.run, gateway.Moto())

    def application(environ: dict[str, Any], start_response: Any) -> list[bytes]:
        body = gateway.read_body(environ)
        answer = monitoring.told_as_query(environ, body, moto) if monitoring.spoken(environ) else moto(environ)
        start_response(answer.status, answer.headers)
        return [answer.body]

    zone_ids = (f"Z{number:020}" for number in itertools.count())  # AWS's ids begin with Z, moto's do not
    with corrected(), patch("moto.route53.models.create_route53_zone_id", side_effect=zone_ids):
        server = make_server("127.0.0.1", 0, application, threaded=True, request_handler=gateway.QuietHandler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        print(server.port, flush=True)
        sys.stdin.read()


if __name__ == "__main__":
    serve()
