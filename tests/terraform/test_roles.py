"""Each `aws` command that the manual, zkboot's messages or the outputs show has a role, and no lesser role may type it."""

import re
from string import Template

import pytest

from tests.lab.iam import ACCOUNT, PARTITION, ApiCall, policies_allow
from tests.lab.terraform import CHECKOUT, MODULE_DIR

ROLES = ("viewer", "operator", "rescuer", "administrator")
HERE = f"eu-west-1:{ACCOUNT}"
GROUP = f"autoscaling:{HERE}:autoScalingGroup:1:autoScalingGroupName/zkboot-CLUSTER"
INSTANCE = f"ec2:{HERE}:instance/i-CLUSTER"
PARAMETERS = f"ssm:{HERE}:parameter/zkboot/CLUSTER"
BUCKET = "s3:::zkboot-CLUSTER"

# A command, with words that tell its uses apart: the least role, the resource, and the action if it is not the command's name.
TYPED: dict[str, tuple[str, ...]] = {
    "autoscaling describe-auto-scaling-groups": ("viewer", "*"),
    "autoscaling describe-scaling-activities": ("viewer", "*"),
    "cloudwatch get-metric-data": ("viewer", "*"),
    "ec2 describe-images": ("viewer", "*"),
    "ec2 describe-instance-status": ("viewer", "*"),
    "ec2 describe-instances": ("viewer", "*"),
    "ec2 describe-network-interfaces": ("viewer", "*"),
    "ec2 get-ebs-default-kms-key-id": ("viewer", "*"),
    "logs tail": ("viewer", f"logs:{HERE}:log-group:/zkboot/CLUSTER:*", "logs:FilterLogEvents"),
    "ssm get-parameter .*/stack": ("viewer", f"{PARAMETERS}/stack"),
    "s3api get-object": ("viewer", f"{BUCKET}/control/CLUSTER/record.json", "s3:GetObjectVersion"),
    "s3api list-object-versions": ("viewer", BUCKET, "s3:ListBucketVersions"),
    "autoscaling set-desired-capacity": ("operator", GROUP),
    "autoscaling complete-lifecycle-action": ("rescuer", GROUP),
    "autoscaling enter-standby": ("rescuer", GROUP),
    "autoscaling exit-standby": ("rescuer", GROUP),
    "autoscaling resume-processes": ("rescuer", GROUP),
    "autoscaling set-instance-health": ("rescuer", GROUP),
    "autoscaling start-instance-refresh": ("rescuer", GROUP),
    "autoscaling suspend-processes": ("rescuer", GROUP),
    "autoscaling terminate-instance-in-auto-scaling-group": ("rescuer", GROUP),
    "ec2 get-console-output": ("rescuer", INSTANCE),
    "ec2 reboot-instances": ("rescuer", INSTANCE),
    "ec2 start-instances": ("rescuer", INSTANCE),
    "ec2 stop-instances": ("rescuer", INSTANCE),
    "ec2 terminate-instances": ("rescuer", INSTANCE),
    "s3 cp .*/import/": ("rescuer", f"{BUCKET}/backups/CLUSTER/import/old.tar.gz", "s3:PutObject"),
    "ssm get-parameter(?!.*/super)": ("rescuer", f"{PARAMETERS}/client"),
    "s3api copy-object": ("rescuer", f"{BUCKET}/control/CLUSTER/record.json", "s3:PutObject"),
    "s3api restore-object": ("rescuer", f"{BUCKET}/backups/CLUSTER/1.tar.gz", "s3:RestoreObject"),
    "ssm delete-parameter": ("rescuer", f"{PARAMETERS}/cluster-id"),
    "ssm put-parameter .*/sasl": ("rescuer", f"{PARAMETERS}/sasl"),
    "autoscaling cancel-instance-refresh": ("rescuer", GROUP),
    "ec2 modify-volume": ("rescuer", f"ec2:{HERE}:volume/vol-CLUSTER"),
    # policies/README.md names these, under "Tasks for an administrator".
    "autoscaling attach-instances": ("administrator", GROUP),
    "autoscaling detach-instances": ("administrator", GROUP),
    "cloudtrail lookup-events": ("administrator", "*"),
    "cloudwatch disable-alarm-actions": ("administrator", "*"),
    "ec2 associate-iam-instance-profile": ("administrator", INSTANCE),
    "ec2 create-default-vpc": ("administrator", "*"),
    "ec2 deregister-image": ("administrator", "*"),
    "iam attach-role-policy": ("administrator", "*"),
    "iam create-policy": ("administrator", "*"),
    "iam create-service-linked-role": ("administrator", "*"),
    "iam delete-role-policy": ("administrator", "*"),
    "iam detach-role-policy": ("administrator", "*"),
    "iam list-attached-role-policies": ("administrator", "*"),
    "iam list-role-policies": ("administrator", "*"),
    "iam put-role-policy": ("administrator", "*"),
    "kms create-grant": ("administrator", "*"),
    "route53 associate-vpc-with-hosted-zone": ("administrator", "*", "route53:AssociateVPCWithHostedZone"),
    "route53 change-resource-record-sets": ("administrator", "*"),
    "route53 create-vpc-association-authorization": ("administrator", "*"),
    "s3 cp -": ("administrator", f"{BUCKET}/backups/CLUSTER/1.damaged.json", "s3:PutObject"),
    "s3 rm": ("administrator", f"{BUCKET}/backups/CLUSTER/1.manifest.json", "s3:DeleteObject"),
    "service-quotas get-service-quota": ("administrator", "*", "servicequotas:GetServiceQuota"),
    "service-quotas request-service-quota-increase": ("administrator", "*", "servicequotas:RequestServiceQuotaIncrease"),
    "ssm get-parameter .*/super": ("administrator", f"{PARAMETERS}/super"),
    "ssm start-session": ("administrator", INSTANCE),
}


def policies(role: str) -> list[str]:
    """Return the policies of this role of the cluster `orders`."""
    words = {"partition": PARTITION, "region": "eu-west-1", "account": ACCOUNT, "bucket": "zkboot-orders", "cluster": "orders"}
    words |= {"backups": "backups/orders/", "streams": "streams/orders/"}
    files = [MODULE_DIR / f"policies/{name}.json.tftpl" for name in ROLES[: ROLES.index(role) + 1]]
    return [Template(path.read_text()).substitute(words) for path in files]


def call(command: str, cluster: str) -> ApiCall:
    service, operation = re.findall(r"[\w-]+", command)[:2]
    _, resource, *action = TYPED[command]
    arn = "*" if resource == "*" else f"arn:{PARTITION}:{resource.replace('CLUSTER', cluster)}"
    context = {"aws:ResourceTag/zkboot:cluster": cluster, "s3:prefix": f"control/{cluster}/record.json"}
    return ApiCall("", "", "", action[0] if action else f"{service}:{operation.title().replace('-', '')}", (arn,), context, "")


def test_each_command_that_is_shown_has_a_role() -> None:
    places = ("*.md", "docs/*.md", "packer/*.md", "terraform/**/*.md", "terraform/**/*.tf", "zkboot/**/*.py")
    text = "\n".join(path.read_text() for place in places for path in CHECKOUT.glob(place))
    shown = re.findall(r"""(?:^|[ `("'])aws (?!login|sso|configure)([a-z0-9-]+ [a-z-]+\b.*)""", text, re.MULTILINE)
    assert len(shown) > 30
    assert [one for one in shown if not any(re.match(rf"{command}(?![\w-])|{command}$", one) for command in TYPED)] == []


@pytest.mark.parametrize("role", ROLES[:-1])
def test_a_role_may_type_its_commands_for_its_own_cluster_and_no_others(role: str) -> None:
    own = {command for command, (least, *_) in TYPED.items() if ROLES.index(least) <= ROLES.index(role)}
    everywhere = {command for command in own if TYPED[command][1] == "*"}
    assert {command for command in TYPED if policies_allow(call(command, "orders"), policies(role))} == own
    assert {command for command in TYPED if policies_allow(call(command, "orders-2"), policies(role))} == everywhere


@pytest.mark.parametrize(
    ("role", "service", "expected"), [("rescuer", "ec2", True), ("rescuer", "ssm", False), ("operator", "ec2", False)]
)
def test_a_rescuer_can_start_an_instance_with_a_customer_managed_key(role: str, service: str, expected: bool) -> None:
    """EC2 creates a grant in the caller's name. The key can belong to another account, such as that of a shared image."""
    key = f"arn:{PARTITION}:kms:eu-west-1:210987654321:key/1"
    grant = ApiCall("", "", "", "kms:CreateGrant", (key,), {"kms:ViaService": f"{service}.eu-west-1.amazonaws.com"}, "")
    assert policies_allow(grant, policies(role)) == expected
