"""What protects the data, and shows in no first plan: the order of a destroy, what is never replaced, and what S3 denies."""

import json
import re

import pytest

from tests.lab.terraform import MODULE_DIR, as_text, hcl_resources


def dependencies_of(address: str) -> set[str]:
    """Return the resources that `depends_on` keeps until this resource is destroyed, also through other resources."""
    direct = re.findall(r"\w+\.\w+", as_text(hcl_resources()[address].get("depends_on", ())))
    return set(direct).union(*map(dependencies_of, direct))


def test_a_refused_destroy_has_removed_no_setting_of_the_bucket() -> None:
    settings = {address for address in hcl_resources() if address.startswith("aws_s3_bucket_")}
    assert settings and settings <= dependencies_of("terraform_data.keep_backups")


def test_the_last_instance_still_reaches_the_bucket_and_the_other_members() -> None:
    needed = {
        "aws_iam_role_policy.node",
        "aws_s3_bucket_versioning.this",
        "aws_vpc_endpoint.s3",
        "aws_vpc_security_group_egress_rule.aws",
        "aws_vpc_security_group_egress_rule.members",
        "aws_vpc_security_group_ingress_rule.members",
    }
    assert needed <= dependencies_of("aws_autoscaling_group.this")


def test_no_copy_is_written_before_object_lock_protects_it() -> None:
    policy = hcl_resources(MODULE_DIR / "copy")["aws_s3_bucket_policy.this"]
    assert "aws_s3_bucket_object_lock_configuration.this" in as_text(policy["depends_on"])


@pytest.mark.parametrize("name", ["cluster", "vpc", "ports", "bucket", "load_balancer_subnets"])
def test_what_is_fixed_keeps_the_value_of_the_first_apply(name: str) -> None:
    assert "input" in hcl_resources()[f"terraform_data.{name}"]["lifecycle"][0]["ignore_changes"]


def test_the_bucket_denies_plain_http() -> None:
    policy = hcl_resources()["aws_s3_bucket_policy.this"]["policy"]
    assert re.search(r"Effect\W+Deny\W+Principal\W+Action\W+s3:\*.*Bool\W+aws:SecureTransport\W+false", policy)


def test_the_copy_bucket_denies_plain_http_and_keys_that_can_be_deleted() -> None:
    statements = json.loads((MODULE_DIR / "copy/everybody.json.tftpl").read_text())["Statement"]
    assert {one["Action"]: one["Condition"] for one in statements if (one["Effect"], one["Principal"]) == ("Deny", "*")} == {
        "s3:*": {"Bool": {"aws:SecureTransport": "false"}},
        "s3:PutObject": {"StringLike": {"s3:x-amz-server-side-encryption": "aws:kms*"}},
    }


def test_a_bucket_that_has_passed_to_another_account_is_denied() -> None:
    (statement,) = json.loads((MODULE_DIR / "policies/owner.json.tftpl").read_text())["Statement"]
    assert (statement["Effect"], statement["Action"]) == ("Deny", "s3:*")
    assert statement["Condition"] == {"StringNotEquals": {"s3:ResourceAccount": "${owner}"}}
