"""Facts on which zkboot, the stack, the image and the lab must agree.

Each is written in one place, and the tests compare the others with it.
"""

import base64
import json
import os
import re
import subprocess
import sys
from operator import attrgetter
from pathlib import Path
from string import Template
from typing import Any

import jmespath
import pytest
import yaml

from tests.lab import region
from tests.lab.alarms import load_alarms
from tests.lab.full.apply import SCALE_COMMAND
from tests.lab.iam import ACCOUNT, PARTITION
from tests.lab.manual import code_blocks, code_lines
from tests.lab.terraform import CHECKOUT, MODULE_DIR, OBJECTS_DIR, as_text, hcl_blocks, hcl_resources, local_values, read_hcl
from zkboot.aws.imds import GROUP_NAME_TAG, OBSERVER_GROUP_SUFFIX
from zkboot.backup.backup_location import stream_prefix_for
from zkboot.monitoring import metrics
from zkboot.record import store
from zkboot.remote import discovery
from zkboot.settings import loading
from zkboot.settings.keys import KEYS, Ensemble, Settings
from zkboot.settings.string_formats import CLUSTER_NAME
from zkboot.upkeep.lease import lease_key

CLUSTER = "orders"
LOCALS = local_values()
POLICY = (MODULE_DIR / "policies/node.json.tftpl").read_text()
ALARM = "aws_cloudwatch_metric_alarm"


# --- files that are generated from others


def test_readme_and_settings_are_what_their_sources_say() -> None:
    done = subprocess.run([sys.executable, MODULE_DIR / "reference.py", "--check"], check=False, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


def test_each_argument_has_a_type_and_a_description_and_each_output_a_description() -> None:
    arguments = {name: bool(body.get("type") and body.get("description")) for name, body in hcl_blocks("variable")}
    outputs = {name: bool(body.get("description")) for name, body in hcl_blocks("output")}
    assert arguments and outputs
    assert [name for name, told in {**arguments, **outputs}.items() if not told] == []


# --- settings


@pytest.fixture(scope="module")
def on_the_node(planned: dict[str, dict[str, Any]], tmp_path_factory: pytest.TempPathFactory) -> Settings:
    """The settings that zkboot itself reads from the user data."""
    user_data = yaml.safe_load(base64.b64decode(planned["aws_launch_template.this"]["user_data"]))
    path: Path = tmp_path_factory.mktemp("node") / "zkboot.toml"
    path.write_bytes(base64.b64decode(user_data["write_files"][0]["content"]))
    return loading.load_settings(str(path))


def test_zkboot_takes_the_settings_as_they_are_meant(planned: dict[str, dict[str, Any]], on_the_node: Settings) -> None:
    assert on_the_node.cluster == CLUSTER
    assert on_the_node.aws.bucket == planned["aws_s3_bucket.this[0]"]["bucket"]
    assert on_the_node.aws.group == planned["aws_autoscaling_group.this"]["name"]
    assert on_the_node.aws.log_group == planned["aws_cloudwatch_log_group.this"]["name"]
    assert on_the_node.node.data_dir.startswith(on_the_node.node.volume + "/")
    assert on_the_node.ensemble == Ensemble(max_voters=3, auto_restore=3600.5)
    assert on_the_node.zookeeper.jvm_flags == ("-Dodd=\"%'",)
    assert on_the_node.zookeeper.extra == {"preAllocSize": 2000, "ssl.quorum.hostnameVerification": False}


def test_an_operators_machine_gets_the_settings_of_the_nodes(planned: dict[str, dict[str, Any]], on_the_node: Settings) -> None:
    stack = json.loads(planned["aws_ssm_parameter.stack"]["value"])
    given = {name: stack[section].get(key) for name in discovery.SETTINGS_TAKEN_FROM_STACK for section, key in [name.split(".")]}
    assert [name for name, value in given.items() if value is None and not name.startswith("backup.")] == []
    remote = loading.load_settings(
        os.devnull, {"cluster": CLUSTER} | {name: str(value) for name, value in given.items() if value}
    )
    assert attrgetter(*discovery.SETTINGS_TAKEN_FROM_STACK)(remote) == attrgetter(*discovery.SETTINGS_TAKEN_FROM_STACK)(
        on_the_node
    )
    assert "preAllocSize" not in str(stack)


def test_what_nobody_set_is_zkboots_default(on_the_node: Settings) -> None:
    assert on_the_node.timing == Settings("", on_the_node.aws).timing


def test_the_hooks_are_those_that_zkboot_completes(planned: dict[str, dict[str, Any]], on_the_node: Settings) -> None:
    hooks = {
        body["lifecycle_transition"].rpartition(":")[2]: body["name"]
        for address, body in planned.items()
        if address.startswith("aws_autoscaling_lifecycle_hook.this")
    }
    wanted = {"EC2_INSTANCE_LAUNCHING": on_the_node.aws.launch_hook, "EC2_INSTANCE_TERMINATING": on_the_node.aws.termination_hook}
    assert hooks == wanted
    initial = planned["aws_autoscaling_group.this"]["initial_lifecycle_hook"]
    assert {hook["lifecycle_transition"].rpartition(":")[2]: hook["name"] for hook in initial} == wanted


def test_a_changed_hook_does_not_replace_the_group() -> None:
    """If the initial hooks change, the provider replaces the group.

    So this change is ignored, and the hooks have resources of their own.
    """
    group, hook = (hcl_resources()[f"aws_autoscaling_{name}"] for name in ("group.this", "lifecycle_hook.this"))
    assert group["lifecycle"][0]["ignore_changes"] == ["initial_lifecycle_hook"]
    (initial,) = (body["initial_lifecycle_hook"] for body in group["dynamic"] if "initial_lifecycle_hook" in body)
    assert initial["for_each"] == hook["for_each"] == "${local.hooks}"


def test_a_placement_group_goes_after_the_template_that_named_it() -> None:
    """Otherwise Terraform would first try to delete the placement group, which AWS refuses, and never change the template.

    The Auto Scaling group does not name the placement group, so no instance is replaced when the placement group changes.
    """
    assert hcl_resources()["aws_placement_group.this"]["lifecycle"][0]["create_before_destroy"] is True
    assert "placement_group" not in hcl_resources()["aws_autoscaling_group.this"]


def test_the_module_refuses_settings_that_it_sets_itself() -> None:
    own = set(LOCALS["own_settings"])
    assert own <= KEYS.keys()
    written = re.findall(r"(\w+) += (?!merge|concat)", LOCALS["settings"])
    # Operators may choose data_log_dir: the module adds only its default beside a log volume.
    assert {part for name in own for part in name.split(".")} >= set(written) - {"data_log_dir"}


def test_a_clusters_name_is_what_zkboot_takes() -> None:
    pattern = re.search(r'regex\("([^"]+)"', dict(hcl_blocks("variable"))["cluster"]["validation"][0]["condition"])
    assert pattern
    for name in ("a", "a" * 40, "a" * 41, "", "orders-2", "-", "Orders", "a_b", "a.b", "a b", "ä"):
        assert bool(re.fullmatch(pattern[1].strip("^$"), name)) == CLUSTER_NAME.matches(name), name


# --- prefixes, parameters, groups

WORDS = {
    "partition": PARTITION,
    "account": ACCOUNT,
    "region": "eu-west-1",
    "bucket": "b",
    "cluster": CLUSTER,
    "group": "zkboot-orders",
    "backups": f"backups/{CLUSTER}/",
    "streams": f"streams/{CLUSTER}/",
}


def allowed(action: str) -> list[str]:
    statements = json.loads(Template(POLICY).substitute(WORDS))["Statement"]
    return [statement["Resource"] for statement in statements if statement["Effect"] == "Allow" and action in statement["Action"]]


def test_terraform_and_the_lab_fill_the_same_words_into_the_policy() -> None:
    words = set(re.findall(r"\$\{(\w+)\}", POLICY))
    assert words == WORDS.keys()
    assert "%{" not in POLICY
    assert LOCALS["policy_words"].keys() == words
    assert region.NODE_POLICY_TEMPLATE == MODULE_DIR / "policies/node.json.tftpl"


def test_the_policy_reaches_zkboots_own_keys_and_parameters() -> None:
    control, (backups, streams) = allowed("s3:PutObject")
    for key in (store.record_key(CLUSTER), store.report_key(CLUSTER, "i-1"), lease_key(CLUSTER)):
        assert f"arn:aws:s3:::b/{key}".startswith(control.removesuffix("*"))
    assert backups == f"arn:aws:s3:::b/backups/{CLUSTER}/*"
    assert allowed("s3:AbortMultipartUpload") == [[backups, streams]]
    assert streams == f"arn:aws:s3:::b/{stream_prefix_for(f'backups/{CLUSTER}/')}*"
    assert KEYS["backup.prefix"].rule.help.endswith('"" means backups/<cluster>/')
    (parameters,) = allowed("ssm:PutParameter")
    for name in ("secret", "witness"):
        assert KEYS[f"aws.{name}"].rule.help.endswith(
            f'"" means /zkboot/<cluster>/{"super" if name == "secret" else "cluster-id"}'
        )
    assert parameters == f"arn:aws:ssm:eu-west-1:{ACCOUNT}:parameter/zkboot/{CLUSTER}/*"


def test_the_policy_reaches_the_log_group_and_the_group_that_are_made(planned: dict[str, dict[str, Any]]) -> None:
    (logs,) = allowed("logs:PutLogEvents")
    assert logs.endswith(f":log-group:{planned['aws_cloudwatch_log_group.this']['name']}:*")
    ((group, observers),) = allowed("autoscaling:CompleteLifecycleAction")
    assert group.endswith(f"/{planned['aws_autoscaling_group.this']['name']}")
    assert observers == f"{group}{OBSERVER_GROUP_SUFFIX}"


def test_no_lifecycle_rule_reaches_the_record() -> None:
    rules = hcl_resources()["aws_s3_bucket_lifecycle_configuration.this"]["rule"]
    prefixes = [rule["filter"][0]["prefix"] for rule in rules]
    assert prefixes
    assert [prefix for prefix in prefixes if not prefix.startswith(("backups/", "streams/"))] == []
    known = {"id", "status", "filter", "abort_incomplete_multipart_upload", "noncurrent_version_expiration", "expiration"}
    assert [rule["id"] for rule in rules if rule.keys() - known] == []
    ends = [end.keys() for rule in rules for end in rule.get("expiration", ())]
    assert ends == [{"expired_object_delete_marker"}] * 2, (
        "no backup ends by its age: retention is zkboot's, which keeps the newest"
    )
    assert not store.record_key(CLUSTER).startswith("backups/")


def test_instances_show_the_tag_that_names_their_group(planned: dict[str, dict[str, Any]]) -> None:
    assert planned["aws_launch_template.this"]["metadata_options"][0]["instance_metadata_tags"] == "enabled"
    addresses = dict(hcl_blocks("output"))["commands"]["value"]["addresses"]
    assert f"Name=tag:{GROUP_NAME_TAG},Values=${{local.name}}" in addresses


def test_the_first_apply_of_the_readme_lets_clients_and_operators_in() -> None:
    (root,) = (block for block in code_blocks((CHECKOUT / "README.md").read_text(), "hcl") if 'module "zookeeper"' in block)
    given = set(re.findall(r"^ *(\w+) +=", root.partition("\noutput ")[0], re.MULTILINE)) - {"source"}
    assert set(re.findall(r"module\.zookeeper\.(\w+)", root)) <= dict(hcl_blocks("output")).keys()
    assert {"alarms", "ami", "clients", "dns", "session_manager"} < given <= dict(hcl_blocks("variable")).keys()


@pytest.mark.parametrize("pages", ["README.md", "*/README.md", "docs/*.md"])
def test_what_is_typed_on_an_instance_is_typed_as_root(pages: str) -> None:
    for page in CHECKOUT.glob(pages.replace("*/", "[!.]*/")):  # without hidden folders, such as pytest's cache
        on_an_instance = r"(?:zkboot|journalctl) (?!clusters|completion|.*--cluster|.*--from s3)"
        assert [line for line in code_lines(page.read_text(), "sh") if re.match(on_an_instance, line)] == [], page


@pytest.mark.filterwarnings("ignore:deprecated string literal")  # `terraform output` would escape the quotes of the newer form
def test_the_command_prints_a_connect_string_of_the_members() -> None:
    (query,) = re.findall(r"--query '([^']+)'", dict(hcl_blocks("output"))["commands"]["value"]["addresses"])
    told = {
        "Reservations": [{"Instances": [{"PrivateIpAddress": "10.0.1.4"}]}, {"Instances": [{"PrivateIpAddress": "10.0.2.4"}]}]
    }
    assert jmespath.search(query.replace("${local.ports.client}", "2181"), told) == "10.0.1.4:2181,10.0.2.4:2181"


def test_the_output_and_the_documentation_scale_by_the_same_command() -> None:
    page = (CHECKOUT / "docs/operations.md").read_text()
    (typed,) = re.findall(r"^ *aws (.*) zkboot-orders --desired-capacity 5$", page, re.MULTILINE)
    printed = dict(hcl_blocks("output"))["commands"]["value"]["scale"]
    assert printed.replace(" --region ${local.region}", "") == f"aws {typed} ${{local.name}} --desired-capacity 5"
    assert typed == SCALE_COMMAND.replace(f" --region {region.REGION}", "")


# --- metrics


def test_the_alarms_watch_what_zkboot_measures(planned: dict[str, dict[str, Any]]) -> None:
    made = [body for address, body in planned.items() if address.startswith(f"{ALARM}.ensemble")]
    assert {alarm["namespace"] for alarm in made} == {metrics.NAMESPACE}
    assert [alarm["dimensions"] for alarm in made] == [{metrics.CLUSTER_DIMENSION: CLUSTER}] * len(made)
    assert {alarm["metric_name"] for alarm in made} <= metrics.METRICS.keys()
    assert len({alarm["metric_name"] for alarm in made}) == len(made)


def test_the_group_measures_what_its_alarms_watch(planned: dict[str, dict[str, Any]]) -> None:
    queries = [query for name in ("no_tolerance", "boot_failed") for query in planned[f"{ALARM}.{name}[0]"]["metric_query"]]
    watched = {(metric["namespace"], metric["metric_name"]) for query in queries for metric in query["metric"]}
    measured = {("AWS/AutoScaling", name) for name in planned["aws_autoscaling_group.this"]["enabled_metrics"]}
    assert watched == measured | {(metrics.NAMESPACE, "Tolerance")}


def test_the_dashboard_shows_what_is_measured(planned: dict[str, dict[str, Any]]) -> None:
    widgets = json.loads(planned["aws_cloudwatch_dashboard.this[0]"]["dashboard_body"])["widgets"]
    asked = set()
    for metric in (metric for widget in widgets for metric in widget["properties"]["metrics"]):
        if isinstance(metric[0], dict):
            (found,) = re.findall(r"\{(\w+),Cluster,Instance\} Cluster=\"orders\" MetricName=\"(\w+)\"", metric[0]["expression"])
            assert metrics.METRICS[found[1]].per_instance, found
            asked.add(found)
        else:
            asked.add(tuple(metric[:2]))
    ours = {(metrics.NAMESPACE, name) for name in metrics.METRICS}
    group = {("AWS/AutoScaling", name) for name in planned["aws_autoscaling_group.this"]["enabled_metrics"]}
    assert asked - ours - group == {("AWS/EC2", "CPUUtilization")}


@pytest.mark.parametrize("interval", [10, 60, 61, 300, 900])
def test_a_healthy_ensemble_rings_nothing_however_seldom_it_looks(interval: int) -> None:
    well = {"Quorum": 1, "Tolerance": 1, "Halted": 0, "DiskUsed": 5, "BackupAge": 60, "StreamAge": 9}
    minutes: list[list[dict[str, object]]] = [[] for _ in range(300)]
    for member in range(3):
        for second in range(10 * member, 60 * len(minutes), interval):
            minutes[second // 60].append(metrics.build_emf_document(CLUSTER, f"i-{member}", second, well, {}))
    for alarm in load_alarms(interval).values():
        assert [now for now in range(alarm.minutes, len(minutes)) if alarm.fires(CLUSTER, minutes[:now])] == [], alarm


def test_it_rings_when_no_member_sends_the_stream() -> None:
    def told(*ages: int) -> list[dict[str, object]]:
        return [metrics.build_emf_document(CLUSTER, f"i-{age}", 0, {"StreamAge": age}, {}) for age in ages]

    alarm = load_alarms(60)["stream-interrupted"]
    assert alarm.fires(CLUSTER, [told(301, 90_000)] * alarm.minutes)
    assert not alarm.fires(CLUSTER, [told(9, 90_000)] * alarm.minutes), "a spare sends nothing"
    assert not alarm.fires(CLUSTER, [told()] * alarm.minutes), "members of an earlier image do not tell it"


# --- the image

IMAGE = CHECKOUT / "packer/zookeeper.pkr.hcl"
VARIABLES = IMAGE.with_name("variables.pkr.hcl")


def test_the_image_is_found_by_the_name_that_packer_gives_it() -> None:
    prefix = next(block["name_prefix"]["default"] for block in read_hcl(VARIABLES)["variable"] if "name_prefix" in block)
    name = next(block["name"] for block in read_hcl(IMAGE)["locals"] if "name" in block).replace("${var.name_prefix}", prefix)
    (wanted,) = re.findall(r'name = optional\(string, "([^"*]+)\*"\)', dict(hcl_blocks("variable", OBJECTS_DIR))["ami"]["type"])
    assert name.startswith(wanted)


def test_packer_writes_the_manifest_where_terraform_is_told_to_look() -> None:
    assert ' : "${local.root}/build/ami.json"' in IMAGE.read_text()
    assert "build/ami.json" in as_text(dict(hcl_blocks("variable"))["ami"])


def test_the_readme_and_the_examples_pass_on_the_outputs_that_the_manual_sends_its_reader_to() -> None:
    calls = [CHECKOUT / "README.md", *MODULE_DIR.glob("examples/**/main.tf")]
    for path in (path for path in calls if path.parent.name not in ("pipeline", "copy")):  # the pipeline passes on all outputs
        passed = re.findall(r'(?s)output "(\w+)" \{[^}]*= module\.\w+\.\1\b', path.read_text(encoding="utf-8"))
        assert {"dns_connect_string", "load_balancer_connect_string", "commands"} <= set(passed), path
