"""What the plan says about the account, with the real provider. A look-up that is refused stops nothing."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.lab import deploying
from tests.lab.full.apply import PROVIDER_SETTINGS
from tests.lab.terraform import Stack
from tests.terraform.account import Account, open_account

LOOK_UPS = r'"(servicequotas:\w+|ec2:(GetEbsDefaultKmsKeyId|DescribeVpcAttribute|DescribeRouteTables))",'
PREFLIGHT = "-var=preflight=true"


@pytest.fixture
def account(stack: Stack, tmp_path: Path) -> Iterator[Account]:
    """A new account with a quota of 5 vCPUs, a default key of its own, and a VPC without DNS hostnames."""
    with open_account(tmp_path, "terraform", stack, deploying.APPLY_POLICIES) as account:
        ec2 = account.client("ec2")
        ec2.modify_ebs_default_kms_key_id(KmsKeyId=account.client("kms").create_key()["KeyMetadata"]["Arn"])
        vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
        module = {
            "source": "./terraform",
            "cluster": "orders",
            "subnet_ids": [ec2.create_subnet(VpcId=vpc, CidrBlock="10.0.0.0/20")["Subnet"]["SubnetId"]],
            "min_zones": 1,
            "dns": {"name": "zk.orders.internal", "create_zone": True},
            "observers": {"size": 2, "spot": True},
            "advice": False,
            "preflight": "${var.preflight}",
            "kms_key_arn": "${var.key}",
        }
        account.use_module()
        (tmp_path / "main.tf").unlink()
        root = {
            "provider": {"aws": PROVIDER_SETTINGS},
            "variable": {"preflight": {"default": None}, "key": {"default": None}},
            "module": {"zookeeper": module},
        }
        (tmp_path / "main.tf.json").write_text(json.dumps(root))
        yield account


def without_the_look_ups(account: Account) -> None:
    """Sign in with the policies of 0.9.0, which allow none of them."""
    former = account.folder / "former.json"
    former.write_text(re.sub(LOOK_UPS, "", deploying.APPLY_POLICIES[0].read_text()))
    account.environment |= deploying.create_deployer(account.client("iam"), former, *deploying.APPLY_POLICIES[1:])


def warnings(account: Account, *command: str) -> list[str]:
    events = map(json.loads, account.output(*command, "-json").splitlines())
    told = [event["diagnostic"] for event in events if event["@level"] == "warn" and "range" in event["diagnostic"]]
    return sorted(f"{one['summary']} {one['detail']}" for one in told)


@pytest.mark.slow
def test_the_plan_warns_of_the_account_and_a_refusal_is_only_a_warning(account: Account) -> None:
    vcpus, key, names = warnings(account, "plan", PREFLIGHT)
    assert "Not all members will start. They need 6 vCPUs, and 8 during a patch." in vcpus
    assert "is 5," in vcpus and "--desired-value 8" in vcpus and "Free plan cannot launch m7i.large" in vcpus
    assert "default key for EBS is arn:" in key and "enable_dns_hostnames" in names
    assert account.refused() == []

    own_key = account.client("kms").create_key()["KeyMetadata"]["Arn"]
    assert warnings(account, "plan", PREFLIGHT, f"-var=key={own_key}") == [vcpus, names], "no volume uses the default key"

    without_the_look_ups(account)
    assert ["not authorized" in one for one in warnings(account, "plan", PREFLIGHT)] == [True] * 3


@pytest.mark.slow
def test_the_tutorials_plan_has_no_warning_in_a_good_account(stack: Stack, tmp_path: Path) -> None:
    with open_account(tmp_path, "terraform", stack, deploying.NEW_VPC_POLICIES) as account:
        use_the_tutorials_stack(account)
        assert warnings(account, "plan") == []
        too_many = " ".join(warnings(account, "plan", "-var=desired_capacity=2"))
        assert "and 6 during a patch" in too_many and "--desired-value 8" in too_many


def use_the_tutorials_stack(account: Account) -> None:
    account.use_module()
    example = (account.folder / "terraform/examples/small/main.tf").read_text()
    (account.folder / "main.tf").write_text(example.replace('"../.."', '"./terraform"').replace("../../../build/", ""))
    (account.folder / "lab_override.tf.json").write_text(json.dumps({"provider": {"aws": PROVIDER_SETTINGS}}))


@pytest.mark.long
def test_a_refusal_stops_no_apply_and_other_plans_look_nothing_up(account: Account) -> None:
    without_the_look_ups(account)
    assert warnings(account, "apply", "-auto-approve", PREFLIGHT)
    refused = account.refused()
    assert "will be read" not in account.output("plan", "-refresh=false") and account.refused() == refused
