"""examples/pipeline as a company runs it: the module from a git URL, the image from SSM, and only the shipped policies."""

import json
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.lab import deploying
from tests.lab.full.apply import PROVIDER_SETTINGS
from tests.lab.terraform import MODULE_DIR, MODULE_FOLDERS, Stack
from tests.terraform.account import FOREIGN_ACCOUNT, REGION, Account, open_account

EXAMPLE = MODULE_DIR / "examples/pipeline"
URL = "https://git.example.com/zkboot.git"
APPLY = ("apply", "-auto-approve")


def repository(stack: Stack, folder: Path) -> dict[str, str]:
    """Commit today's module there, and return the environment in which git takes this folder for the example's URL."""
    for name in MODULE_FOLDERS:
        shutil.copytree(stack.folder.parent / name, folder / name, ignore=shutil.ignore_patterns(".terraform*"))
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com"]
    own = {"GIT_CONFIG_GLOBAL": "/dev/null", "PATH": stack.environment["PATH"]}
    for command in ("init", "add .", "commit --message=module", "tag COMMIT"):
        subprocess.run([*git, *command.split()], cwd=folder, env=own, capture_output=True, check=True)
    return {"GIT_CONFIG_COUNT": "1", "GIT_CONFIG_KEY_0": f"url.{folder}.insteadOf", "GIT_CONFIG_VALUE_0": URL}


def publish(account: Account, owner: str) -> str:
    """Publish this owner's image as the build job does, and return its id."""
    (image,) = (one["ImageId"] for one in account.client("ec2").describe_images(Owners=[owner])["Images"])
    build = {"artifact_id": f"{REGION}:{image}", "packer_run_uuid": "2", "custom_data": {"architecture": "x86_64"}}
    manifest = account.folder / "built.json"
    manifest.write_text(json.dumps({"builds": [build, {"packer_run_uuid": "1"}], "last_run_uuid": "2"}))
    builder = {**account.environment, **deploying.create_deployer(account.client("iam"), *deploying.BUILD_POLICIES)}
    subprocess.run([sys.executable, EXAMPLE / "publish.py", manifest], env=builder, check=True)
    return str(image)


def override(account: Account, **arguments: Any) -> None:
    text = json.dumps({"provider": {"aws": PROVIDER_SETTINGS}, "module": {"zookeeper": {"instance_refresh": None, **arguments}}})
    (account.folder / "lab_override.tf.json").write_text(text)  # moto has no instance refresh


@pytest.fixture
def account(stack: Stack, tmp_path: Path) -> Iterator[Account]:
    (tmp_path / "root").mkdir()
    with open_account(tmp_path / "root", "terraform", stack, deploying.APPLY_POLICIES) as account:
        account.environment |= repository(stack, tmp_path / "zkboot")
        subnets = [one["SubnetId"] for one in account.client("ec2").describe_subnets()["Subnets"]]
        given = {"cluster": "staging", "subnet_ids": subnets[:3], "client_cidrs": ["10.0.0.0/16"], "mail": "ops@example.com"}
        (account.folder / "terraform.tfvars.json").write_text(json.dumps(given))
        shutil.copy(EXAMPLE / "main.tf", account.folder)
        override(account)
        account.output("get")
        yield account
        assert account.refused() == []


@pytest.mark.slow
def test_the_plan_takes_the_published_image_of_another_account(account: Account) -> None:
    image = publish(account, FOREIGN_ACCOUNT)
    planned = account.output("plan", f"-var=image_owner={FOREIGN_ACCOUNT}")
    assert f'= "{image}"' in planned and "Warning: Check" not in planned


@pytest.mark.long
def test_the_policies_are_enough_to_apply_change_and_destroy(account: Account) -> None:
    image = publish(account, FOREIGN_ACCOUNT)
    assert f"no image with the image-id {image}" in " ".join(account.run("plan").stderr.split()), "a stranger's image"
    publish(account, "self")
    account.destroys(*APPLY)
    iam, s3, name = account.client("iam"), account.client("s3"), f"zkboot-staging-{REGION}"
    assert iam.get_role(RoleName=name)["Role"]["Arn"].endswith(f":role/zookeeper/{name}")

    pods = account.client("ec2").create_security_group(GroupName="pods", Description="not zkboot's")["GroupId"]
    image = publish(account, FOREIGN_ACCOUNT)
    account.environment["TF_VAR_image_owner"] = FOREIGN_ACCOUNT
    more = {"dashboard": True, "load_balancer": True, "log_retention_days": 0, "bucket": {"force_destroy": True}}
    more |= {"clients": {"security_groups": {"pods": pods}, "cidrs": ["10.1.0.0/16"]}}
    override(account, **more, tags={"team": "storage"}, settings={"zookeeper": {"snap_count": 50000}})
    assert '"zookeeper.snap_count" = 50000' in account.output("plan", "-refresh=false")
    assert [one for one in account.destroys(*APPLY) if "ingress_rule" not in one] == []
    latest = {"LaunchTemplateName": "zkboot-staging", "Versions": ["$Latest"]}
    (version,) = account.client("ec2").describe_launch_template_versions(**latest)["LaunchTemplateVersions"]
    assert version["LaunchTemplateData"]["ImageId"] == image
    override(account, **more, desired_capacity=0, min_size=0)
    assert account.destroys(*APPLY) == []

    (bucket,) = (one["Name"] for one in s3.list_buckets()["Buckets"])
    s3.put_object(Bucket=bucket, Key="backups/staging/one")
    s3.delete_object(Bucket=bucket, Key="backups/staging/one")  # it leaves a delete marker
    account.destroys("destroy", "-auto-approve")
    assert (account.output("state", "list"), s3.list_buckets()["Buckets"]) == ("", [])
