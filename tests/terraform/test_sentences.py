"""The error messages for wrong variables of the stack. Each names the wrong value and says what to change."""

import json
from typing import NamedTuple

import pytest

from tests.lab.terraform import Stack
from tests.terraform.plans import PlanOutcome, plan_cases
from zkboot.settings import validation
from zkboot.settings.keys import Aws, Settings, Zookeeper

# The plan refuses these as the node does. They are sorted by name, as in Terraform.
EXTRA = {
    "4lw.commands.whitelist": "ruok, conf",
    "connectionMaxTokens": 10,
    "dataDir": "/data",
    "forceSync": "no",
    "leaderServes": "yes",
    "maxSessionTimeout": 40000,
    "preAllocSize": 100,
    "server.1": "a:2888:3888",
    "skipACL": True,
    "syncEnabled": False,
    "tickTime": 2000,
    "zookeeper.snapCount": 100000,
}
FLAGS = [
    "-Djute.maxbuffer=4194304",
    "-Dmine=1=2",
    "-Dzookeeper.forceSync=no",
    "-Dzookeeper.metricsProvider.httpPort=7000",
    "-Dzookeeper.preAllocSize=200",
    "-Dzookeeper.snapCount=100000",
    "-Xms4g",
    "-Xss1m",
]


class Wrong(NamedTuple):
    variables: str
    sentence: str
    found: str = ""  # AWS's answer, if the wrong thing is there


ONLY_THE_IMAGE_NEEDS_ADVICE = """
advice          = true
clients         = { cidrs = ["10.0.0.0/16"] }
alarms          = { emails = ["ops@example.com"] }
load_balancer   = true
session_manager = true
"""
NEWEST_IMAGE = """
override_data {
  target = data.aws_ami.this
  values = { id = "ami-0000000000000002", root_device_name = "/dev/xvda", name = "NAME" }
}
"""
EXISTING_GROUP = """
override_data {
  target = data.aws_autoscaling_groups.same_name
  values = { arns = ["arn:aws:autoscaling:eu-west-1:123456789012:autoScalingGroup:1:autoScalingGroupName/zkboot-orders"] }
}
"""
OTHER_VPC = """
override_data {
  target = data.aws_subnet.given[2]
  values = { vpc_id = "vpc-2", availability_zone = "eu-west-1c" }
}
"""
IPV6_ONLY = """
override_data {
  target = data.aws_subnet.given[2]
  values = { vpc_id = "vpc-1", availability_zone = "eu-west-1c", ipv6_native = true }
}
"""
LARGE_IMAGE = """
override_data {
  target = data.aws_ami.this
  values = {
    root_device_name      = "/dev/xvda"
    block_device_mappings = [{ device_name = "/dev/xvda", ebs = { volume_size = "30" } }]
  }
}
"""
OLD_TYPE = """
override_data {
  target = data.aws_ec2_instance_type.this
  values = { supported_architectures = ["x86_64"], ebs_nvme_support = "unsupported" }
}
"""
NO_IMAGES = """
override_data {
  target = data.aws_ami_ids.candidates
  values = { ids = [] }
}
"""


def on_the_node() -> list[str]:
    """Return zkboot's own sentences about these settings."""
    settings = Settings("orders", Aws("bucket"), zookeeper=Zookeeper(heap="512m", jvm_flags=tuple(FLAGS), extra=EXTRA))
    of_extra = [f"{name}: {why}" for name, why in validation.find_extra_property_problems(EXTRA, settings)]
    return of_extra + [f"zookeeper.jvm_flags: {why}" for why in validation.find_jvm_flag_problems(settings)]


WRONG = {
    "name-too-long": Wrong(
        'cluster = "a-name-of-forty-one-characters-is-too-long"',
        'cluster is "a-name-of-forty-one-characters-is-too-long" (42 characters): use 1 to 40 characters of a-z, 0-9 and -',
    ),
    "no-such-subnet": Wrong(
        'subnet_ids = ["subnet-a", "subnet-x", "subnet-y"]',
        "subnet_ids: subnet-x, subnet-y not found in eu-west-1, account 123456789012: correct the ids, or the region",
    ),
    "one-subnet": Wrong(
        'subnet_ids = ["subnet-a"]',
        "subnet_ids span 1 zone(s) (eu-west-1a) and min_zones is 3: name one subnet in each of three zones",
    ),
    "two-vpcs": Wrong(
        "",
        "subnet_ids are in 2 VPCs (vpc-1, vpc-2): choose subnets of one VPC.",
        OTHER_VPC,
    ),
    "no-image": Wrong(
        "",
        "There is no image with the name zkboot-* for m7i.large (x86_64) in eu-west-1 that belongs to self: "
        "run `make ami` for this region, or correct ami.name, ami.owners or instance_type.",
        NO_IMAGES,
    ),
    "no-image-of-the-id": Wrong(
        'ami = { id = "ami-0123456789abcdef0" }',
        "There is no image with the image-id ami-0123456789abcdef0 for m7i.large (x86_64) in eu-west-1 that belongs to self: "
        "correct ami.id,",
        NO_IMAGES,
    ),
    "no-manifest": Wrong(
        'ami = { manifest = "../build/nothing.json" }',
        "ami.manifest: the file ../build/nothing.json does not exist: run `make ami`, which writes build/ami.json",
    ),
    "reserved-bucket": Wrong(
        'bucket = { name = "xn--orders" }',
        "bucket.name: S3 reserves the beginnings xn--, sthree-, amzn-s3-demo-",
    ),
    "reserved-tag": Wrong(
        'tags = { "aws:team" = "7" }',
        "tags: AWS reserves keys that begin with aws: rename aws:team.",
    ),
    "ipv6-only": Wrong("", "The subnets subnet-c are IPv6-only, and a member needs an IPv4 address", IPV6_ONLY),
    "unknown-setting": Wrong(
        "settings = { zookeeper = { tickTime = 2000 } }",
        "settings: zkboot does not know zookeeper.tickTime: settings.json lists all settings.",
    ),
    "setting-of-the-wrong-type": Wrong(
        'settings = { zookeeper = { tick_time = "fast" } }',
        "settings: zookeeper.tick_time must be of type int.",
    ),
    "the-modules-own-setting": Wrong(
        'settings = { aws = { bucket = "mine" } }',
        "settings: this module sets aws.bucket itself: leave it out",
    ),
    "reserved-prefix": Wrong(
        'settings = { backup = { prefix = "control/orders/" } }',
        'settings.backup.prefix is "control/orders/": it must begin with backups/, contain only letters, '
        "digits and . _ / -, and end with a slash, such as backups/orders/.",
    ),
    "more-than-gp3-has": Wrong(
        "data_volume = { size = 20, iops = 16000, throughput = 1000 }",
        "a gp3 volume of 20 GiB has at most 10000 IOPS, and with 16000 IOPS a throughput of at most 4000 MiB/s.",
    ),
    "backups-rarer-than-their-alarm": Wrong(
        "settings = { backup = { interval = 604800 } }",
        "alarms.backup_age (180000 s) must be longer than settings.backup.interval (604800 s)",
    ),
    "volume-smaller-than-its-image": Wrong(
        "",
        "has a root volume of 30 GiB and root_volume.size is 20: no instance could launch. Raise root_volume.size to 30 or more",
        LARGE_IMAGE,
    ),
    "too-large": Wrong(
        "desired_capacity = 12",
        "desired_capacity is 12, outside of min_size (1) to max_size (9): change it, or change that bound.",
    ),
    "ended-before-it-notices": Wrong(
        "termination_timeout = 179",
        "termination_timeout must be at least 180 seconds with timing.recover_interval = 60: a node notices its",
    ),
    "no-instance-would-boot": Wrong(
        """settings = {
          backup    = { interval = 1800 }
          zookeeper = {
            tick_time = 20, sync_limit = 2000, heap = "4gb", jvm_flags = ["-Xss1m", "-Xmx4g"],
            extra     = { tickTime = 3000, "zookeeper.maxCnxns" = 100, globalOutstandingLimit = 2000 }
          }
        }""",
        "settings: backup.interval must be 0 or at least 3600, not 1800; "
        "zookeeper.sync_limit must be at least 1 and at most 1000, not 2000; "
        "zookeeper.tick_time must be at least 50 and at most 60000, not 20; "
        'zookeeper.heap must be "" or a size for -Xmx such as "512m" or "2g", not "4gb"; '
        "zookeeper.jvm_flags must be options that begin with - (the heap is zookeeper.heap), not item 2 of the list; "
        "zookeeper.extra.tickTime: zkboot writes tickTime itself: set zookeeper.tick_time instead; "
        "zookeeper.extra.zookeeper.maxCnxns: a full server would not answer zkboot either, which would restart it; "
        "set zookeeper.max_client_cnxns instead: no instance could boot with these settings.",
    ),
    "what-zookeeper-is-given": Wrong(
        f'settings = {{ zookeeper = {{ heap = "512m", jvm_flags = {json.dumps(FLAGS)}, extra = {json.dumps(EXTRA)} }} }}',
        f"settings: {'; '.join(on_the_node())}: no instance could boot with these settings.",
    ),
    "settings-that-contradict-each-other": Wrong(
        """data_volume = { size = 20 }
        log_volume = { size = 20 }
        settings = {
          node      = { data_dir = "/data/zookeeper", data_log_dir = "/data/log" }
          zookeeper = { quorum_port = 2181, tls = "on", extra = { sslQuorum = true } }
        }""",
        'settings: zookeeper.extra.sslQuorum: zkboot writes it itself with tls = "on": remove it; '
        "node.volume: volume must be a folder above data_dir (/data/zookeeper), "
        "because the quarantine is there too, not /var/lib/zookeeper; "
        "node.log_volume: log_volume must be a folder above data_log_dir (/data/log), "
        "because the quarantine is there too, not /var/lib/zookeeper/log; "
        "zookeeper.client_port: client_port and quorum_port are both 2181: "
        "no instance could boot with these settings.",
    ),
    "sasl-without-a-working-login": Wrong(
        """settings = {
          zookeeper = { sasl = "on", extra = { "fips-mode" = true }, jvm_flags = ["-Dzookeeper.sasl.serverconfig=Mine"] }
        }""",
        'settings: zookeeper.extra.fips-mode: with sasl = "on", no login with a password works unless fips-mode is false: '
        'remove it; zookeeper.jvm_flags: -Dzookeeper.sasl.serverconfig: with sasl = "on", no login with a password works '
        "unless sasl.serverconfig is Server: remove it: no instance could boot with these settings.",
    ),
    "a-volume-that-the-image-would-not-find": Wrong(
        'instance_type = "r4.large"\n    data_volume = { size = 20 }',
        "data_volume: the image finds the data volume only as an NVMe device, which r4.large does not have",
        OLD_TYPE,
    ),
    "a-proxy-with-a-password": Wrong(
        'http_proxy = { url = "http://ann:tulips@proxy:3128", cidrs = ["10.0.8.0/24"] }',
        "http_proxy.url must be http://host:port, without a user or password: everyone on an instance can read it.",
    ),
    "settings-with-a-password": Wrong(
        """settings = {
          aws       = { endpoint_url = "s3://ann:tulips@host" }
          zookeeper = { jvm_flags = ["-Dzookeeper.my.password=tulips", "tulips"], extra = { "my.password" = "roses" } }
        }""",
        'settings: aws.endpoint_url must be "" or http://... or https://..., not what is given, which may have a password; '
        "zookeeper.jvm_flags must be options that begin with - (the heap is zookeeper.heap), not item 2 of the list; "
        "zookeeper.jvm_flags: -Dzookeeper.my.password: zookeeper.extra has another value",
    ),
    "more-observers-than-ids": Wrong(
        "observers = { size = 223 }", "from 0 to 222, because ZooKeeper has 255 server ids, of which the voters' group may need 9"
    ),
    "metrics-at-zookeepers-port": Wrong("prometheus = { port = 2180 }", "must not be ZooKeeper's own (2181, 3888, 2888)"),
    "a-section-that-is-no-object": Wrong("settings = { zoo = null, backup = 7 }", "zkboot does not know backup, zoo:"),
    "a-renamed-module-block": Wrong("", "If you have renamed the module block, add a `moved` block", EXISTING_GROUP),
    "an-unpinned-build": Wrong(
        ONLY_THE_IMAGE_NEEDS_ADVICE,
        'Set ami = { id = "ami-0000000000000002" }',
        NEWEST_IMAGE.replace("NAME", "zkboot-x86_64-20261122T103102Z-zookeeper-3.9.7"),
    ),
    "an-unpinned-image-of-a-backup-tool": Wrong(
        ONLY_THE_IMAGE_NEEDS_ADVICE,
        "zkboot-orders-nightly, is not named like an image of `make ami`",
        NEWEST_IMAGE.replace("NAME", "zkboot-orders-nightly"),
    ),
    "given-up-too-early": Wrong(
        "launch_timeout = 900",
        "launch_timeout (900 s) must be longer than settings.timing.bootstrap_timeout (1800 s)",
    ),
}


@pytest.fixture(scope="module")
def outcomes(stack: Stack) -> dict[str, PlanOutcome]:
    return plan_cases(stack, "sentences", {name: (wrong.variables, wrong.found) for name, wrong in WRONG.items()})


@pytest.mark.slow
@pytest.mark.parametrize("name", WRONG)
def test_the_sentence_says_what_to_change(outcomes: dict[str, PlanOutcome], name: str) -> None:
    (error,) = outcomes[name].errors
    assert WRONG[name].sentence in error["detail"]
    assert "tulips" not in str((error["detail"], error.get("snippet", {}).get("values"))), "Terraform prints a password"
