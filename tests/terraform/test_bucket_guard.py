"""A bucket with backups keeps its protection through a destroy or a replacement, and the guard's advice always helps."""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.lab.iam import ADMIN_KEY, ADMIN_SECRET
from tests.lab.programs import require_program
from tests.lab.region import REGION, Region
from tests.lab.terraform import MODULE_DIR, Stack
from tests.terraform.account import Account, open_account
from tests.terraform.windows import convert_to_crlf, copy_with_crlf

RELEASE = "b4ddf2da"  # 0.10.0, the first release with the guard
POLICY_ID = "zkboot-123456789012"
NOT_EMPTY, UNKNOWN = "is not empty", "could not tell"
APPLY, DESTROY = ("apply", "-auto-approve"), ("destroy", "-auto-approve")


@pytest.fixture(scope="module")
def region() -> Iterator[Region]:
    with Region() as region:
        yield region


def create_bucket(region: Region, name: str, policy_id: str | None) -> None:
    """Create a versioned bucket. Its policy has this id, or no id for "" as in 0.10.0. None gives it no policy."""
    s3 = region.client("s3")
    s3.create_bucket(Bucket=name, CreateBucketConfiguration={"LocationConstraint": REGION})
    s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
    if policy_id is not None:
        statement = {"Sid": "TlsOnly", "Effect": "Deny", "Principal": "*", "Action": "s3:PutBucketAcl", "Resource": "*"}
        policy = {"Version": "2012-10-17", "Statement": [statement], **({"Id": policy_id} if policy_id else {})}
        s3.put_bucket_policy(Bucket=name, Policy=json.dumps(policy))


def run_guard(region: Region, bucket: str, **variables: str) -> subprocess.CompletedProcess[str]:
    require_program("aws")
    environment = {
        "PATH": os.environ["PATH"],
        "AWS_ENDPOINT_URL": region.endpoint,
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_ACCESS_KEY_ID": ADMIN_KEY,
        "AWS_SECRET_ACCESS_KEY": ADMIN_SECRET,
        "BUCKET": bucket,
        "REGION": REGION,
        "POLICY_ID": POLICY_ID,
        **variables,
    }
    return subprocess.run(["sh", MODULE_DIR / "keep-backups.sh"], env=environment, capture_output=True, text=True, check=False)


def write_aws_program(folder: Path, script: str) -> str:
    """Write a program `aws` into the folder, and return a PATH on which it comes first."""
    (folder / "aws").write_text(f"#!/bin/sh\n{script}\n")
    (folder / "aws").chmod(0o755)
    return f"{folder}:{os.environ['PATH']}"


def assert_unknown(done: subprocess.CompletedProcess[str]) -> None:
    assert done.returncode == 1 and UNKNOWN in done.stdout
    assert "terraform state rm" in done.stdout and "terraform_data.keep_backups[0]" in done.stdout
    assert "empty the bucket" not in done.stdout, "that would not help"


@pytest.mark.slow
class TestTheScript:
    """The real AWS CLI asks an emulated S3."""

    def test_an_empty_bucket_passes_also_if_the_cli_prints_a_warning(self, region: Region, tmp_path: Path) -> None:
        create_bucket(region, "empty", POLICY_ID)
        path = write_aws_program(tmp_path, f'echo "this Python is deprecated" >&2; exec {require_program("aws")} "$@"')
        assert run_guard(region, "empty", PATH=path).returncode == 0

    def test_an_empty_bucket_of_the_former_release_passes(self, region: Region) -> None:
        create_bucket(region, "former", "")
        assert run_guard(region, "former", POLICY_ID="").returncode == 0

    def test_old_versions_count(self, region: Region) -> None:
        create_bucket(region, "moved", POLICY_ID)
        region.client("s3").put_object(Bucket="moved", Key="backups/orders/one")
        region.client("s3").delete_object(Bucket="moved", Key="backups/orders/one")
        done = run_guard(region, "moved")
        assert done.returncode == 1 and NOT_EMPTY in done.stdout

    def test_another_s3_without_the_bucket_proves_nothing(self, region: Region) -> None:
        assert_unknown(run_guard(region, "missing"))

    @pytest.mark.parametrize(("name", "policy_id"), [("by-hand", None), ("emulated", "zkboot-000000000000")])
    def test_an_empty_bucket_of_the_same_name_proves_nothing(self, region: Region, name: str, policy_id: str | None) -> None:
        create_bucket(region, name, policy_id)
        assert_unknown(run_guard(region, name))

    def test_a_cli_that_cannot_run_proves_nothing(self, region: Region, tmp_path: Path) -> None:
        assert_unknown(run_guard(region, "any", PATH=write_aws_program(tmp_path, "exit 127")))


REPLACEMENT = """
mock_provider "aws" {
  source = "./tests/mocks"

  mock_resource "aws_s3_bucket" {
    defaults = { arn = "arn:aws:s3:::orders" }
  }
}

variables {
  advice     = false
  cluster    = "orders"
  subnet_ids = ["subnet-a", "subnet-b", "subnet-c"]
}

run "install" {}

run "new_tags" {
  variables {
    tags = { team = "shop" }
  }
}

run "replacement" {
  plan_options {
    replace = [aws_s3_bucket.this[0]]
  }
}
"""


@pytest.mark.slow
def test_replacing_the_bucket_runs_the_guard_also_from_files_with_crlf(stack: Stack, tmp_path: Path) -> None:
    """The provider is mocked here. The test below has the real one."""
    copy = copy_with_crlf(stack, tmp_path)
    copy = copy._replace(environment={**copy.environment, "PATH": write_aws_program(tmp_path, "echo 1")})
    (copy.folder / "guard").mkdir()
    (copy.folder / "guard/guard.tftest.hcl").write_text(REPLACEMENT)
    done = copy.run("test", "-test-directory=guard")
    assert re.findall(r'run "\w+"\.\.\. (\w+)', done.stdout) == ["pass", "pass", "fail"], done.stdout + done.stderr
    assert NOT_EMPTY in " ".join(done.stderr.split())


def refusal_of(account: Account, *command: str) -> str:
    done = account.run(*command, "-parallelism=50")
    assert done.returncode == 1, done.stdout
    return " ".join(done.stderr.split())


@pytest.mark.long
@pytest.mark.parametrize("program", ["terraform", "tofu"])
def test_the_guard_of_an_upgraded_stack_holds_and_lets_go(stack: Stack, tmp_path: Path, program: str) -> None:
    with open_account(tmp_path, program, stack) as account:
        account.use_module(RELEASE)
        account.destroys(*APPLY)
        s3, iam = account.client("s3"), account.client("iam")
        (bucket,) = (listed["Name"] for listed in s3.list_buckets()["Buckets"])
        s3.put_object(Bucket=bucket, Key="backups/orders/one")
        s3.delete_object(Bucket=bucket, Key="backups/orders/one")  # as after a move: only old versions are left

        def assert_protected() -> None:
            assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
            assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]
            assert "TlsOnly" in s3.get_bucket_policy(Bucket=bucket)["Policy"]

        account.use_module()
        convert_to_crlf(tmp_path)
        assert account.destroys(*APPLY) == []
        (template,) = account.client("ec2").describe_launch_templates(LaunchTemplateNames=["zkboot-orders"])["LaunchTemplates"]
        assert template["LatestVersionNumber"] == 1, "a new version would replace all members"

        account.edit({"# more of the module": 'bucket = { name = "zkboot-another" }'})
        assert NOT_EMPTY in refusal_of(account, *APPLY, "-replace=module.zookeeper.terraform_data.bucket")
        assert_protected()
        members_policy = iam.get_role_policy(RoleName="zkboot-orders-us-west-2", PolicyName="node")["PolicyDocument"]
        assert bucket in json.dumps(members_policy), "the members can still use the bucket"
        account.edit()
        assert account.destroys(*APPLY) == []

        (tmp_path / "cli").mkdir()
        path = account.environment["PATH"]
        account.environment["PATH"] = write_aws_program(tmp_path / "cli", "echo NoSuchBucket >&2; exit 254")
        refusal = refusal_of(account, *DESTROY)
        assert UNKNOWN in refusal
        assert_protected()
        account.environment["PATH"] = path

        versions = s3.list_object_versions(Bucket=bucket)
        for version in (*versions["Versions"], *versions["DeleteMarkers"]):
            s3.delete_object(Bucket=bucket, Key=version["Key"], VersionId=version["VersionId"])
        (address,) = re.findall(r"with (\S+keep_backups\[0\]),", refusal)
        account.output("state", "rm", address)
        account.destroys(*DESTROY)
        assert s3.list_buckets()["Buckets"] == []
