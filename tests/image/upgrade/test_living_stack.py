"""A living stack of a former release, with its module and image, is upgraded and taken back as docs/operations.md says."""

import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.image.applying import FIRST_BOOT_TIMEOUT_SECONDS, apply_and_wait_serving, fewest_in_service
from tests.lab import terraform as module
from tests.lab.ensemble import client
from tests.lab.full import image
from tests.lab.full.apply import ExampleStack
from tests.lab.full.ec2 import Image
from tests.lab.full.region import FullRegion
from tests.lab.group import Group
from tests.lab.machines import CHECKOUT
from tests.lab.region import REGION
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_no_write_lost, read_cluster_record
from tests.tools.apps.dead_host import JavaSessions, Way
from tests.tools.apps.lab import connect_string
from tests.tools.apps.run import hosts_file
from zkboot.errors import EXIT_DONE
from zkboot.policy.dns_names import server_dns_name
from zkboot.settings.keys import Timing, Zookeeper

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]
RELEASES = {
    "0.7.0": "8c7f8a9",
    "0.8.0": "f2f5ab4",
    "0.9.0": "1cb4be47",
    "0.10.0": "b4ddf2da",
    "0.11.0": "84c5f9ce",
    "0.12.0": "fbde43ab",
    "0.13.0": "cc744a75",
    "0.14.0": "591b8ea5",
    "0.15.0": "72b7e543",
    "0.16.0": "b7c76d6f",
    "0.17.0": "093a4556",
    "0.18.0": "f730f8f4",
    "0.19.0": "65b80c64",
    "0.19.1": "7bee9b46",
    "0.20.0": "7795035f",
    "0.21.0": "12efa659",
    "0.22.0": "7771a8c7",
}
*OLDER_RELEASES, LAST_RELEASE = RELEASES
CLUSTER, NAME, ZONE = "upgraded", "zk.upgraded.internal", "Z0123456789ABCDEFGHIJ"
WAIT = ("status", "--wait", "--timeout", "20m")


def unpack(commit: str, folder: Path) -> None:
    archive = subprocess.run(["git", "-C", str(CHECKOUT), "archive", commit], capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"SKIPPED, NOT PROVED: this checkout does not have the commit {commit}")
    subprocess.run(["tar", "-x", "-C", str(folder)], input=archive.stdout, check=True)
    (folder / ".venv").symlink_to(sys.prefix)


@pytest.fixture(params=[*OLDER_RELEASES, pytest.param(LAST_RELEASE, marks=pytest.mark.release)])
def applied(
    request: pytest.FixtureRequest, golden: Image, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ExampleStack]:
    """The example of that release with a DNS name, not applied yet."""
    unpack(RELEASES[request.param], former := tmp_path_factory.mktemp("former"))
    with patch.object(image, "CHECKOUT", former):
        old = image.ensure_image(print)
    with FullRegion(old) as region:
        with patch.object(module, "CHECKOUT", former):
            stack = ExampleStack(region, tmp_path, CLUSTER)
        vpc = {"VPCRegion": REGION, "VPCId": region.client("ec2").describe_vpcs()["Vpcs"][0]["VpcId"]}
        with patch("moto.route53.models.create_route53_zone_id", return_value=ZONE):  # moto's ids lack the Z
            region.client("route53").create_hosted_zone(Name=NAME.partition(".")[2], CallerReference=NAME, VPC=vpc)
        stack.change(
            dns={"name": NAME, "zone_id": ZONE},
            instance_refresh={"checkpoint_percentages": []},
            settings={"zookeeper": {"tick_time": Zookeeper().tick_time}, "timing": {"start_limit": Timing().start_limit}},
        )
        yield stack


def on_member(zk: Group, *words: str) -> str:
    """Repeat a command until it succeeds: a timer's own may hold the lock."""
    member = zk.followers()[0]
    return zk.wait_until(
        lambda: (done := member.zkboot(*words)).returncode == EXIT_DONE and done.stdout, " ".join(words), LONG_TIMEOUT_SECONDS
    )


def named(zk: Group) -> set[str]:
    sets = zk.region.client("route53").list_resource_record_sets(HostedZoneId=ZONE)["ResourceRecordSets"]
    return {value["Value"] for one in sets if one["Type"] == "A" for value in one["ResourceRecords"]}


@contextmanager
def java_clients_keep_their_sessions(zk: Group, hosts: Path) -> Iterator[None]:
    """Connect clients to the numbered names, which follow Route 53. Each has a session for longer than any election."""
    way, seconds, count = Way("", tuple(server_dns_name(NAME, number) for number in (1, 2, 3))), 40, 15
    with connect_string(zk, {"name": NAME, "zone_id": ZONE}) as names, hosts_file(hosts, names), JavaSessions(hosts) as java:
        assert java.open(way, seconds, count) == count
        yield
        assert java.count(way, seconds) == count


def replace_image(applied: ExampleStack, ami: str) -> None:
    """Apply the image under writes. The leader is killed while both versions vote."""
    zk, region = applied.group, applied.region
    old, told = set(zk.living), len(region.story)
    on_member(zk, "backup")
    applied.change(ami={"id": ami})
    with assert_no_write_lost(zk) as ledger:
        assert ", 0 destroyed" in applied.apply()
        zk.wait_until(lambda: old - set(zk.living), "the first member is replaced", 2 * FIRST_BOOT_TIMEOUT_SECONDS)
        zk.leader().kill_server()
        print(applied.zkboot(*WAIT))
        assert [region.image_of(machine) for machine in zk.living] == [ami] * 3
    print(ledger.report)
    assert fewest_in_service(region.story[told:], 3) == 3 and read_cluster_record(zk)["generation"] == 1
    zk.wait_until(
        lambda: named(zk) == {machine.address for machine in zk.living},
        "all DNS records lead to the new members",
        LONG_TIMEOUT_SECONDS,
    )


def test_upgrade_under_writes_and_back(
    applied: ExampleStack, golden: Image, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    zk, region = apply_and_wait_serving(applied), applied.region
    old = region.image_of(zk.leader())
    is_oldest = request.node.callspec.params["applied"] == "0.7.0"  # it has no stack parameter, and no numbered names
    print(applied.zkboot(*WAIT, *(("--set", f"aws.bucket={zk.plan.bucket}") if is_oldest else ())))

    for file in tmp_path.glob("terraform/*.tf"):
        file.unlink()
    for name in module.MODULE_FOLDERS:  # the example is the user's own configuration, and stays
        left_out = shutil.ignore_patterns("examples", ".terraform*", "*.tfstate*", "*.tfvars")
        shutil.copytree(CHECKOUT / name, tmp_path / name, dirs_exist_ok=True, ignore=left_out)
    for file in tmp_path.glob("terraform/examples/*/*.tf"):  # the changelog's step for an upgrade to 0.21.0
        file.write_text(file.read_text().replace("module.zookeeper.java_connect_string", "module.zookeeper.dns_connect_string"))
    applied.get_modules()
    hosts = tmp_path / "hosts"
    with nullcontext() if is_oldest else java_clients_keep_their_sessions(zk, hosts):
        replace_image(applied, region.register(golden))
    assert applied.plan() == {}

    stopped = zk.followers()[0]  # it leaves a last report and the rest of its log, which 0.7.0 does not know
    stopped.shut_down()
    stopped.power_on()
    zk.wait_serving(3, FIRST_BOOT_TIMEOUT_SECONDS)
    with nullcontext() if is_oldest else java_clients_keep_their_sessions(zk, hosts):
        replace_image(applied, old)

    with client(zk.leader().address) as session:
        session.create("/last")
    zk.wait_until(
        lambda: "created" in on_member(zk, "history", "/last"), "it reads the stream of both versions", LONG_TIMEOUT_SECONDS
    )
    on_member(zk, "verify", "--latest", "--drill")
    assert not region.gateway.refused

    applied.uninstall()
    assert not zk.living and "verified" in applied.zkboot("backups", "--set", f"aws.bucket={zk.plan.bucket}")
