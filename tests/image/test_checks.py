"""What the build refuses in a base before it installs anything. The real checks run in the lab's plain Debian, in namespaces."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.lab.full.ec2 import Image
from tests.lab.programs import PACKER, need, run

# The checks end at the package archive, to which this network has no route. This machine's nft prints the rules for the base.
IN_THE_BASE = """
mount -t tmpfs tmpfs "$1"; cd "$1"; mkdir upper work root
mount -t overlay -o "lowerdir=$0,upperdir=upper,workdir=work" base root
mount -t proc proc root/proc; mount --rbind /dev root/dev
cp -r "$2" root/image; printf '#!/bin/sh\\ncat /rules\\n' >root/usr/sbin/nft; chmod +x root/usr/sbin/nft
echo "$4" | nft -f -; nft list ruleset >root/rules
echo 'Acquire::Retries 0;' >root/etc/apt/apt.conf.d/once
exec chroot root bash -ec "$3; IMAGE=/image bash /image/provision/05-check-base.sh"
"""
PASSED = "the builder cannot read its package archive"
DROPS = "table inet filter {{ chain input {{ type filter hook input priority 0; policy drop; tcp dport 22 accept; {} }}; }}"
Check = Callable[..., str]


@pytest.fixture
def refusal(golden: Image, tmp_path: Path) -> Check:
    """Return a function that changes the base, checks it, and returns the last line."""
    need("nft")

    def check(change: str = ":", rules: str = "") -> str:
        variables = {"PATH": os.environ["PATH"], "JAVA_VERSION": "21", "CHECK_FIREWALL": "true"}
        arguments = (golden.layers[0], tmp_path, PACKER, change, rules)
        done = run("unshare", "--mount", "--net", "sh", "-ec", IN_THE_BASE, *arguments, env=variables)
        assert done.returncode == 1, done.stdout
        return done.stdout.splitlines()[-1]

    return check


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ("echo 'ID=rhel VERSION_ID=9' >/etc/os-release", "the base is rhel-9: use Debian, Ubuntu or Amazon Linux 2023"),
        ("touch /etc/cloud/cloud-init.disabled", "cloud-init is missing or disabled"),
        ("mount -t tmpfs -o noexec tmpfs /opt", "/opt is mounted with noexec"),
        ("useradd --system --uid 480 agent", "the id 480 (agent)"),
        ("groupadd zookeeper", "the id 480 (zookeeper)"),
        ("mount -t tmpfs -o noexec tmpfs /tmp; umask 027", PASSED),
    ],
)
def test_a_base_on_which_zkboot_cannot_run(refusal: Check, change: str, words: str) -> None:
    assert words in refusal(change)


@pytest.mark.parametrize(
    ("change", "rule", "words"),
    [
        (":", "tcp dport 2181 accept;", "no rule names the TCP ports 2888 3888, so no member would reach another"),
        (":", "tcp dport { 2181, 2888, 3888 } accept;", PASSED),
        (":", "ip saddr 10.0.0.0/8 counter accept;", PASSED),
        ("export CHECK_FIREWALL=false", "", PASSED),
    ],
)
def test_a_firewall_that_zkboot_does_not_open(refusal: Check, change: str, rule: str, words: str) -> None:
    assert words in refusal(change, DROPS.format(rule))
