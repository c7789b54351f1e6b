"""The manual's steps for policies and for a move of the backups, typed into a shell with Terraform, jq and the AWS CLI.

The module is planned with a mocked provider, and the lab takes the planned policies and settings in place of an apply.
"""

import base64
import gzip
import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import hcl2
import pytest

from tests.lab import ensemble, laptop, vault
from tests.lab.group import BUCKET, Group
from tests.lab.iam import ACCOUNT, OTHER_ADMIN_KEY
from tests.lab.manual import code_blocks, read_section
from tests.lab.programs import require_program, run_program
from tests.lab.region import REGION
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, wait_for_log_line
from tests.lab.terraform import CHECKOUT, HCL_OPTIONS, MODULE_DIR, Stack
from tests.lab.user_data import settings_from_user_data
from tests.terraform.plans import plan_cases

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

ATTACH = "attach-a-policy-of-the-module"
REMOVE = "remove-a-policy"
POLICIES_PAGE = MODULE_DIR / "policies/README.md"
NODE_ROLE = vault.node_role_arn(REGION, "zkboot-orders")
ON_CALL_ROLE = f"arn:aws:iam::{ACCOUNT}:role/oncall"
OWN_WORDS = {
    "arn:aws:iam::111111111111:role/zkboot-orders-eu-west-1": NODE_ROLE,
    "111111111111": ACCOUNT,
    "POLICY_ARN": f"arn:aws:iam::{ACCOUNT}:policy/zkboot-apply",
    "ROLE": "oncall",
    "BUCKET": BUCKET,
    "orders-copies": vault.VAULT_BUCKET,
    "eu-central-1": vault.VAULT_REGION,
}
NEW_PREFIX = 'settings = { backup = { prefix = "backups/orders-2/" } }'
COPY = 'copy_bucket = "orders-copies", copy_region = "eu-central-1"'
SECRET = b"a password that was pasted into a znode"


def fill_in(text: str) -> str:
    for example, own in OWN_WORDS.items():
        text = text.replace(example, own)
    return text


def read_steps(page: Path, section: str) -> list[str]:
    return re.split(r"(?m)^\d\. ", read_section(page, section))[1:]


class Reader:
    """Somebody with the role `oncall`, who asks an administrator only where the page says so."""

    def __init__(self, zk: Group, stack: Stack, folder: Path) -> None:
        self.zk, self.stack, self.folder = zk, stack, folder
        self.iam = zk.region.client("iam")
        self.iam.create_role(RoleName="oncall", AssumeRolePolicyDocument="{}")
        key = zk.region.client("sts").assume_role(RoleArn=ON_CALL_ROLE, RoleSessionName="reader")["Credentials"]
        self.credentials = {
            "AWS_ACCESS_KEY_ID": key["AccessKeyId"],
            "AWS_SECRET_ACCESS_KEY": key["SecretAccessKey"],
            "AWS_SESSION_TOKEN": key["SessionToken"],
        }
        self.applies = 0

    def type(self, commands: str, as_administrator: bool = False) -> str:
        environment = os.environ | {"PATH": f"{os.environ['PATH']}:{Path(sys.executable).parent}", "CHECKPOINT_DISABLE": "1"}
        environment |= {} if as_administrator else self.credentials
        done = run_program("bash", "-eo", "pipefail", "-c", fill_in(commands), cwd=self.folder, env=environment)
        assert done.returncode == 0, f"{commands}\n{done.stdout}"
        return done.stdout

    def apply(self, arguments: str) -> dict[str, Any]:
        """Give the lab what the module plans for these arguments. Return the policies' outputs, which Terraform now shows."""
        self.applies += 1
        case = {"plan": (fill_in(f'bucket = {{ name = "BUCKET" }}\nsession_manager = true\n{arguments}'), "")}
        errors, planned, outputs = plan_cases(self.stack, f"{self.folder.parent.name}-{self.applies}", case, "-verbose")["plan"]
        assert planned, errors
        outputs = {name: outputs[name] for name in ("policies", "node_policies", "client_policy")}
        passed_on = {name: {"value": value, "sensitive": True} for name, value in outputs.items() if value}
        (self.folder / "main.tf.json").write_text(json.dumps({"output": passed_on}))
        self.type("terraform apply -auto-approve")
        policy, parameter = outputs["node_policies"]["node"], planned["aws_ssm_parameter.stack"]
        self.iam.put_role_policy(RoleName=f"zkboot-{self.zk.plan.key}", PolicyName="node", PolicyDocument=policy)
        ssm = self.zk.region.client("ssm")
        ssm.put_parameter(Name=parameter["name"], Value=parameter["value"], Type="String", Overwrite=True)
        settings = settings_from_user_data(base64.b64decode(planned["aws_launch_template.this"]["user_data"]).decode())
        if settings != self.zk.plan.settings:
            self.zk.new_launch_template_version(settings)
            if self.zk.living:
                self.zk.refresh()
        return outputs

    def apply_copy_module(self, arguments: str) -> None:
        given = hcl2.loads(fill_in(arguments), serialization_options=HCL_OPTIONS)
        statements = [
            statement
            for kind in ("writer", "reader")
            for key, roles in given.get(f"{kind}s", {}).items()
            for role in roles
            for statement in vault.render_statements(
                f"copy/{kind}", bucket=vault.VAULT_BUCKET, cluster=key, principal=role, account=ACCOUNT
            )
        ]
        s3 = self.zk.region.client("s3", vault.VAULT_REGION, OTHER_ADMIN_KEY)
        s3.put_bucket_policy(Bucket=vault.VAULT_BUCKET, Policy=json.dumps({"Statement": statements}))

    def attach(self, policy: str) -> None:
        block = code_blocks(read_section(POLICIES_PAGE, ATTACH), "sh")[0]
        self.type(block.replace("wanted=operator", f"wanted={policy}"), as_administrator=True)

    def inline_policies(self) -> dict[str, Any]:
        names = self.iam.list_role_policies(RoleName="oncall")["PolicyNames"]
        return {name: self.iam.get_role_policy(RoleName="oncall", PolicyName=name)["PolicyDocument"] for name in names}

    def may_read_backups(self) -> bool:
        self.zk.region.client("s3").put_object(Bucket=BUCKET, Key="backups/orders/1.tar.gz", Body=SECRET)
        answer = self.type("aws s3api get-object --bucket BUCKET --key backups/orders/1.tar.gz backup 2>&1 || true")
        assert "ETag" in answer or "AccessDenied" in answer, answer
        return "ETag" in answer

    def start_cluster(self, arguments: str) -> None:
        self.apply(arguments)
        self.zk.scale(1)
        self.zk.wait_until(lambda: self.zk.in_service(1), "the member is in service", LONG_TIMEOUT_SECONDS)
        with ensemble.client(self.zk.leader().address) as client:
            client.create("/kept")
            client.delete(client.create("/secret", SECRET))


@pytest.fixture
def reader(stack: Stack, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Reader]:
    require_program("aws")
    require_program("jq")
    (folder := tmp_path / "orders").mkdir()
    with laptop.open_stack_region() as region, laptop.ship_metrics_to_log_group(region) as journal:
        laptop.SsmAgents(region, monkeypatch)
        zk = region.group(0, name="zkboot-orders", cluster="orders", environment=lambda _: {"ZKBOOT_LAB_JOURNAL": journal})
        tag = {"ResourceId": zk.plan.name, "ResourceType": "auto-scaling-group", "Key": "zkboot:cluster", "Value": "orders"}
        region.client("autoscaling").create_or_update_tags(Tags=[tag | {"PropagateAtLaunch": False}])
        yield Reader(zk, stack, folder)


def test_each_policy_is_printed_as_a_document_and_attached(reader: Reader) -> None:
    outputs = reader.apply('settings = { zookeeper = { tls = "required" } }')
    pages = (CHECKOUT / "README.md", *MODULE_DIR.glob("examples/*/main.tf"))
    shown = {
        command for page in pages for command in re.findall(r"`(terraform [^`]*output [^`]*policies[^`]*)`", page.read_text())
    }
    assert {reader.type(command).strip() for command in shown} == {outputs["policies"]["operator"]}

    (reader.folder / "terraform").symlink_to(MODULE_DIR)
    for block in code_blocks(POLICIES_PAGE.read_text().replace(read_section(POLICIES_PAGE, REMOVE), ""), "sh"):
        reader.type(block, as_administrator=True)
    inline = reader.inline_policies().values()
    expected = (outputs["policies"]["operator"], outputs["client_policy"], *outputs["node_policies"].values())
    assert [policy for policy in expected if json.loads(policy) not in inline] == []
    assert reader.iam.list_attached_role_policies(RoleName="oncall")["AttachedPolicies"]


def test_a_role_that_goes_back_from_rescuer_to_operator_loses_only_rescuer(reader: Reader) -> None:
    policies = reader.apply("")["policies"]
    others = {"zkboot-orders-eu-central-1-rescuer", "zkboot-orders-eu-west-1-client"}
    unrelated = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "sns:ListTopics", "Resource": "*"}]}
    for name in others:
        reader.iam.put_role_policy(RoleName="oncall", PolicyName=name, PolicyDocument=json.dumps(unrelated))
    for level in ("viewer", "rescuer"):  # under the names that the manual of 0.19.0 gives them
        name = f"zkboot-orders-eu-west-1-{level}"
        reader.iam.put_role_policy(RoleName="oncall", PolicyName=name, PolicyDocument=policies[level])

    for level in ("operator", "rescuer", "operator", "viewer"):
        reader.attach(level)
        assert reader.may_read_backups() == (level == "rescuer")
        own = {f"zkboot-orders-eu-west-1-{level}": json.loads(policies[level])}
        assert reader.inline_policies() == dict.fromkeys(others, unrelated) | own

    before = reader.inline_policies()
    with pytest.raises(AssertionError, match="no such policy: Rescuer"):
        reader.attach("Rescuer")
    assert reader.inline_policies() == before
    (reader.folder / "terraform.tfstate").unlink()
    with pytest.raises(AssertionError, match='Output "policies" not found'):
        reader.attach("operator")
    assert reader.inline_policies() == before


def test_a_rescuer_under_a_name_of_the_administrators_choice_is_listed_and_removed(reader: Reader) -> None:
    """Up to 0.18.0, the manual advised a managed policy, or an inline one, and named neither."""
    rescuer = reader.apply("")["policies"]["rescuer"]
    reader.iam.put_role_policy(RoleName="oncall", PolicyName="incidents", PolicyDocument=rescuer)
    arn = reader.iam.create_policy(PolicyName="zkboot-rescuer", PolicyDocument=rescuer)["Policy"]["Arn"]
    reader.iam.attach_role_policy(RoleName="oncall", PolicyArn=arn)
    reader.attach("operator")

    lists, delete, detach = code_blocks(read_section(POLICIES_PAGE, REMOVE), "sh")
    listed = reader.type(lists, as_administrator=True)
    assert "incidents" in listed and arn in listed
    for command in (delete.replace("POLICY_NAME", "incidents"), detach.replace("POLICY_ARN", arn)):
        assert reader.may_read_backups()
        reader.type(command, as_administrator=True)
    assert not reader.may_read_backups()
    assert list(reader.inline_policies()) == ["zkboot-orders-eu-west-1-operator"]


def newest_backup_has_secret(zk: Group, prefix: str) -> bool:
    tarballs = [body for key, body in zk.region.objects(prefix).items() if key.endswith(".tar.gz")]
    return SECRET in gzip.decompress(tarballs[-1])


def test_after_a_move_the_copies_go_on_and_only_the_former_backups_are_deleted(reader: Reader) -> None:
    zk, copies = reader.zk, vault.create_locked_bucket(reader.zk.region)
    vault.put_vault_policy(zk.region, [NODE_ROLE], [ON_CALL_ROLE], "orders")
    reader.start_cluster(f"settings = {{ backup = {{ {COPY} }} }}")
    reader.attach("operator")
    arguments = ""
    for step in read_steps(MODULE_DIR / "README.md", "move-the-backups"):
        if ATTACH in step:
            reader.attach("operator")
        for block in code_blocks(step):
            if block.startswith("writers"):
                reader.apply_copy_module(block)
            elif block.startswith("settings"):
                arguments = block
            elif block.startswith("terraform"):
                reader.apply(arguments)
            else:
                reader.type(block)
    copied = [entry["Key"] for entry in copies.list_objects_v2(Bucket=vault.VAULT_BUCKET)["Contents"]]
    assert any(re.fullmatch(r"backups/orders-2/.*\.verified\.json", key) for key in copied), copied
    # As docs/secrets.md says, a deleted znode is in new backups until the members are replaced.
    assert newest_backup_has_secret(zk, "backups/orders/") and not newest_backup_has_secret(zk, "backups/orders-2/")

    write_file, check = code_blocks(read_section(MODULE_DIR / "README.md", "delete-the-backups-that-a-move-has-left"), "sh")
    deletions = re.findall(r"(?m)^aws .*", reader.type(check))
    (reader.folder / "before-move.json").unlink()  # as after a move by the manual of 0.18.0
    reader.type(write_file)
    assert re.findall(r"(?m)^aws .*", reader.type(check)) == deletions
    reader.type("\n".join(deletions), as_administrator=True)
    assert {"/".join(key.split("/")[:2]) for key in zk.region.objects()} == {
        "control/orders",
        "backups/orders-2",
        "streams/orders-2",
    }
    reader.type("zkboot verify --cluster orders")

    vault.put_vault_policy(zk.region, [NODE_ROLE], cluster="orders")  # as if the step for the copy bucket had been left out
    with ensemble.client(zk.leader().address) as client:
        client.create("/later")
    advice = "own policy must admit the role for backups/orders-2/"
    assert advice in reader.type("zkboot backup --cluster orders")
    wait_for_log_line(zk.leader(), f"the stream to .* is interrupted.*{advice}", zk.region)


def test_a_rescuer_restores_from_the_former_location(reader: Reader) -> None:
    zk = reader.zk
    reader.start_cluster("")
    reader.type("zkboot backup --cluster orders", as_administrator=True)
    zk.scale(0)
    zk.wait_until(lambda: not zk.living, "the member has left", LONG_TIMEOUT_SECONDS)
    reader.apply(NEW_PREFIX)
    reader.attach("rescuer")
    zk.scale(1)
    zk.wait_until(lambda: laptop.run_zkboot_cli("status").code == 4, "the cluster halts", LONG_TIMEOUT_SECONDS)
    for step in read_steps(CHECKOUT / "docs/halted.md", "the-backups-were-moved"):
        for block in code_blocks(step, "hcl"):
            reader.apply(f"{NEW_PREFIX}\n{block}")
        if "attach `rescuer`" in step:
            reader.attach("rescuer")
        for block in code_blocks(step, "sh"):
            reader.type(block.replace("zkboot restore", "zkboot restore --confirm orders"))
    zk.wait_serving(1)
    with ensemble.client(zk.leader().address) as client:
        assert client.exists("/kept")


@pytest.mark.parametrize("has_failed", [False, True], ids=["before the destroy", "after a failed destroy"])
def test_a_group_with_an_instance_in_standby_is_emptied_for_a_destroy(reader: Reader, has_failed: bool) -> None:
    """Terraform's provider scales a group to zero, and deletes it when it is empty."""
    zk = reader.zk
    reader.start_cluster("")
    reader.attach("rescuer")
    zk.scale(3)
    zk.wait_until(lambda: zk.in_service(3), "three are in service", LONG_TIMEOUT_SECONDS)
    parked = zk.followers()[0]
    enter, leave, terminate = (
        block.replace("i-0123456789abcdef0", parked.instance_id)
        for page, section in (("operations", "stop-one-instance"), ("uninstall", "an-instance-in-standby-stops-a-destroy"))
        for block in code_blocks(read_section(CHECKOUT / f"docs/{page}.md", section), "sh")
    )
    reader.type(enter)
    assert re.search(rf"{parked.instance_id} .*Standby", reader.type("zkboot status --cluster orders || true"))
    if has_failed:
        zk.scale(0)
        zk.wait_until(lambda: len(zk.asg.instance_states) == 1, "the other two have left", LONG_TIMEOUT_SECONDS)
        assert zk.region.lifecycle(parked) == "Standby"
        reader.type(terminate)
    else:
        reader.type(leave)
        zk.scale(0)
    zk.wait_until(lambda: not zk.asg.instance_states, "the group is empty", LONG_TIMEOUT_SECONDS)
