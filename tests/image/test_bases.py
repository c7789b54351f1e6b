"""The image on other bases than the plain Debian 13: the real Packer builds it, and instances boot from it."""

import re
import shlex
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.image.full.conftest import FRESH
from tests.lab.errors import LabError
from tests.lab.full import hardened, image
from tests.lab.full.base import BASES, DEFAULT_BASE, cache_dir
from tests.lab.full.check import run_check_in_region
from tests.lab.full.ec2 import Image
from tests.lab.full.machine import FullMachine
from tests.lab.full.proxy import AptProxy
from tests.lab.full.region import FullRegion
from tests.lab.group import Group
from tests.lab.isolation import download
from tests.lab.programs import ROOT, require_program, run_program
from tests.lab.scenario_helpers import assert_no_write_lost, wait_serving_after_restart
from tests.tools.aws_check.stack import CHECKS

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]
METRICS = 7000
SCAN = "oscap xccdf eval --progress --profile cis_level1_server /usr/share/xml/scap/ssg/content/ssg-debian13-ds.xml"


@pytest.fixture(scope="module", autouse=True)
def lab() -> None:
    done = download([ROOT / "tests/setup/lab"])
    if done.returncode:
        pytest.skip(f"SKIPPED, NOT PROVED: {done.stderr.strip()}")


def serving(region: FullRegion, size: int) -> tuple[Group, FullMachine]:
    """Launch an ensemble, write to it, and return it with one of its members."""
    timing = {"start_limit": 60, "silence_limit": 1.5}  # the lab's short tick would switch the second off
    zk = region.group(size, settings={"zookeeper": {"metrics_port": METRICS}, "timing": timing})
    with assert_no_write_lost(zk):
        zk.wait_serving(size, FRESH)
    zk.wait_until(lambda: all(machine.said("finished at") for machine in zk.living), "cloud-init has ended", FRESH)
    member = zk.living[0]
    assert isinstance(member, FullMachine)
    return zk, member


def answers(machine: FullMachine, port: int) -> bool:
    with socket.socket() as probe:
        probe.settimeout(2)
        return probe.connect_ex((machine.address, port)) == 0


def scanned(machine: FullMachine) -> dict[str, str]:
    """Return the result of each rule of CIS level 1."""
    return dict(re.findall(r"content_rule_(\S+):(\w+)", machine.run(*SCAN.split(), timeout=1800).stdout))


class TestHardened:
    @pytest.fixture(scope="class")
    @classmethod
    def booted(cls) -> Iterator[FullRegion]:
        with FullRegion(image.ensure_image(print, chosen=BASES["hardened"])) as region:
            yield region

    @pytest.fixture(scope="class")
    @classmethod
    def member(cls, booted: FullRegion) -> FullMachine:
        return serving(booted, 3)[1]

    def test_the_base_keeps_what_it_had(self, member: FullMachine) -> None:
        assert "noexec" in member.run("findmnt", "/tmp").stdout
        assert "ext4" in member.run("findmnt", "/var/log/audit").stdout
        assert "server time.company.lab" in member.run("cat", "/etc/chrony/chrony.conf").stdout
        assert member.run("systemctl", "is-active", "amazon-ssm-agent").stdout == "active\n"
        assert "deny (incoming), deny (outgoing)" in member.run("ufw", "status", "verbose").stdout

    def test_only_zookeepers_ports_are_opened(self, member: FullMachine) -> None:
        opened = re.findall(r"allow (\d+)/tcp comment 'zkboot'", member.run("ufw", "show", "added").stdout)
        assert sorted(opened) == ["2181", "2888", "3888", str(METRICS)]
        assert answers(member, METRICS)

    def test_the_manual_names_each_rule_of_cis_that_only_a_member_fails(self, booted: FullRegion, member: FullMachine) -> None:
        source = Image("company-base", image.COMPANY_ACCOUNT, tuple(map(Path, member.layers[:-1])), {})
        with ThreadPoolExecutor() as pool:
            of_member = pool.submit(scanned, member)
            before, after = scanned(hardened.launch_instance(booted, source)), of_member.result()
        for results in (before, after):
            print({result: list(results.values()).count(result) for result in sorted(set(results.values()))})
        print("the base fails", [rule for rule, result in before.items() if result == "fail"])
        assert list(before.values()).count("pass") > 200, "the rules must apply"
        added = [rule for rule, result in after.items() if result in ("fail", "error") and before[rule] != result]
        print("a member also fails", added)
        strangers = member.run("find", "/var/log", "-type", "f", "!", "-user", "root").stdout.split()
        assert {str(Path(file).parent) for file in strangers} == {"/var/log/zookeeper"}, "the manual's reason"
        manual = (ROOT / "docs/security-review.md").read_text()
        assert [rule for rule in added if f"`{rule}`" not in manual] == []

    def test_a_new_member_reaches_the_others_before_its_server_starts(self, booted: FullRegion, member: FullMachine) -> None:
        (zk,) = booted.groups.values()
        with assert_no_write_lost(zk):
            zk.scale(4)
            zk.wait_serving(4, FRESH)

    def test_silent_hosts_are_watched_for_also_after_a_reboot(self, booted: FullRegion, member: FullMachine) -> None:
        """zkboot borrows the server's sockets from inside its unit's sandbox."""
        (zk,) = booted.groups.values()

        def watched() -> bool:
            connections = member.run("ss", "-Htno", "state", "established", "sport = :2888 or dport = :2888").stdout.splitlines()
            return bool(connections) and all("timer:(keepalive" in line for line in connections)

        zk.wait_until(watched, "the connections to the leader are watched", FRESH)
        before = member.server_pid
        member.reboot()
        wait_serving_after_restart(zk, member, before)
        zk.wait_until(watched, "the new connections are watched", FRESH)
        assert "watch for silent hosts" not in member.run("journalctl", "--unit=zkboot-recover", "--priority=warning").stdout


def test_debian_12_serves_and_firewalld_is_opened() -> None:
    """Debian 12 has the systemd of Amazon Linux 2023, and firewalld is the firewall of that family."""
    with FullRegion(image.ensure_image(print, chosen=BASES["debian-12"])) as region:
        zk, member = serving(region, 3)
        assert 'version "17.' in member.run("java", "-version").stdout
        assert (
            member.run("systemctl", "list-units", "--failed", "--plain", "--no-legend", "zk*", "zookeeper*", "cloud*").stdout
            == ""
        )
        with AptProxy(f"{region.network.PREFIX}.0.2", cache_dir() / "packages") as proxy:
            install = "apt-get -qq update; apt-get -qq install --no-install-recommends firewalld netbase"
            done = member.run("env", f"http_proxy={proxy.url}", "sh", "-ec", install, timeout=900)
        assert done.returncode == 0, done.stdout
        member.shut_down()
        member.power_on()
        opener = ("systemctl", "is-active", "zkboot-firewall")
        zk.wait_until(lambda: member.init and member.run(*opener).stdout == "active\n", "the next boot opens the ports", FRESH)
        zk.wait_until(lambda: answers(member, METRICS) and answers(member, 2181), "they answer", FRESH)
        assert member.run("firewall-cmd", "--list-ports").stdout.split() == ["2181/tcp", "2888/tcp", "3888/tcp", f"{METRICS}/tcp"]
        zk.wait_serving(3, FRESH)


def signature(folder: Path) -> dict[str, str]:
    """Sign the lab's tarball with a new key, and return Packer's variables for it. The lab's other builds check no signature."""
    gpg = (
        require_program("gpg"),
        "--homedir",
        folder,
        "--batch",
        "--quiet",
        "--armor",
        "--pinentry-mode=loopback",
        "--passphrase=",
    )
    run_program(*gpg, "--quick-generate-key", "release@example", "ed25519", "sign", "never")
    run_program(*gpg, "--output", folder / "tarball.asc", "--detach-sign", image.zookeeper_tarball())
    run_program(*gpg, "--output", folder / "KEYS", "--export")
    (key,) = re.findall(r"(?m)^fpr:+(\w{40}):", run_program(*gpg, "--list-keys", "--with-colons").stdout)
    run_program("gpgconf", "--homedir", folder, "--kill", "all")
    return {"zookeeper_signature": f"{folder}/tarball.asc", "zookeeper_keys": f"{folder}/KEYS", "zookeeper_key": key}


def test_no_image_is_made_if_a_script_of_the_operator_breaks_the_server(tmp_path: Path) -> None:
    for name, script in {"before": "! command -v java", "after": "chmod 0700 /opt/zookeeper/lib"}.items():
        (tmp_path / name).mkdir()
        (tmp_path / name / f"{name}.sh").write_text(script)
    source, signed = image.source_image(DEFAULT_BASE, print), signature(tmp_path)
    told: list[str] = []
    with FullRegion() as region, image.packer_build_flags(region, source, print) as chosen:
        ec2 = region.client("ec2")
        (subnet,) = ec2.describe_subnets(SubnetIds=[region.subnet()])["Subnets"]
        group = ec2.create_security_group(GroupName="builders", Description="ours", VpcId=subnet["VpcId"])["GroupId"]
        ec2.authorize_security_group_ingress(GroupId=group, IpProtocol="tcp", FromPort=22, ToPort=22, CidrIp="10.0.0.0/8")
        own = {"scripts_before": f"{tmp_path}/before", "scripts": f"{tmp_path}/after", "security_group_ids": f'["{group}"]'}
        with pytest.raises(LabError):
            image.run_and_log(
                ["packer/build", *chosen, *image.packer_variable_flags(own | signed)],
                image.packer_environment(region),
                told.append,
            )
        assert ec2.describe_images(Filters=[{"Name": "name", "Values": ["zkboot-*"]}])["Images"] == []
    said = "\n".join(told)
    assert re.search(
        r"your script before.sh.*== the tarball's signature.*your script after.sh.*FAILED: ZooKeeper does not work",
        said,
        re.DOTALL,
    ), said
    assert "Could not find or load main class" in said and "temporary security group for" not in said


def test_a_wrong_login_user_ends_the_build_without_the_long_wait_for_ssh(tmp_path: Path) -> None:
    told: list[str] = []
    with pytest.raises(LabError):
        image.build(image.source_image(DEFAULT_BASE, print), tmp_path, told.append, "-var", "ssh_username=nobody-here")
    assert "unable to authenticate" in "\n".join(told), told


def test_the_base_of_the_check_in_aws_chooses_the_source_and_the_login_user(tmp_path: Path) -> None:
    """The only image with Amazon Linux's name is a Debian with its login user. The operator's script ends the build early."""
    (tmp_path / "layer/etc/cloud/cloud.cfg.d").mkdir(parents=True)
    (tmp_path / "layer/etc/cloud/cloud.cfg.d/96_user.cfg").write_text("system_info: {default_user: {name: ec2-user}}\n")
    (tmp_path / "before").mkdir()
    (tmp_path / "before/who.sh").write_text('echo "logged in as $SUDO_USER"; exit 1')
    debian, earlier = image.source_image(DEFAULT_BASE, print), set(CHECKS.glob("*.log"))
    with FullRegion() as region, image.packer_build_flags(region, debian, print) as chosen:
        amazon = region.register(
            Image("al2023-ami-2023.9-kernel-6.12-x86_64", "amazon", (*debian.layers, tmp_path / "layer"), {})
        )
        packer = shlex.join([*chosen, "-var", f"scripts_before={tmp_path}/before"])
        assert run_check_in_region(region, ["--base=amazon", "--only=kill", f"--packer={packer}"]) == 1
    (log,) = set(CHECKS.glob("*.log")) - earlier
    assert re.search(f"Found Image ID: {amazon}.*logged in as ec2-user", log.read_text(), re.DOTALL), log.read_text()
    assert "- The image: packer build ended with 1" in log.with_suffix(".md").read_text()
