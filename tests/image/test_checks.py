"""What the build refuses in a base before it installs anything. The real checks run in the lab's plain Debian, in namespaces."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.lab.full.ec2 import Image
from tests.lab.programs import PACKER, require_program, run_program

# The checks end at the package archive, which apt cannot ask here. The base gets this machine's nft with its libraries.
IN_THE_BASE = """
mount -t tmpfs tmpfs "$1"; cd "$1"; mkdir upper work root
mount -t overlay -o "lowerdir=$0,upperdir=upper,workdir=work" base root
mount -t proc proc root/proc; mount --rbind /dev root/dev
cp -r "$2" root/image; nft=$(command -v nft); mkdir root/nft; cp "$nft" $(ldd "$nft" | grep -o '/[^ ]*') root/nft
printf '#!/bin/sh\\nexec /nft/ld-* --library-path /nft /nft/nft "$@"\\n' >root/usr/sbin/nft; chmod +x root/usr/sbin/nft
ip link set lo up; ip link add ens5 up type veth; ip route add default dev ens5
echo "$4" | nft -f -; nft --stateless list ruleset >before
echo 'Dir::Bin::Methods "/none";' >root/etc/apt/apt.conf.d/offline
chroot root bash -ec "$3; IMAGE=/image bash /image/provision/05-check-base.sh" || code=$?
nft --stateless list ruleset | cmp before - && exit $code
"""
PASSED = "the builder cannot read its package archive"
RULES = "table inet filter {{ chain input {{ type filter hook input priority 0; ct state established accept; {} }}; }}"
OPEN, CLOSED = RULES.format("tcp dport 2181-3888 accept; drop;"), RULES.format("tcp dport 22 accept; counter drop;")
SAVED = (
    "echo 'include \"/etc/own.nft\"' >/etc/nftables.conf; echo '{}' >/etc/own.nft; "
    "printf '[Install]\\nWantedBy=sysinit.target' >/etc/systemd/system/nftables.service; systemctl -q enable nftables"
)
Check = Callable[..., str]


@pytest.fixture
def refusal(golden: Image, tmp_path: Path) -> Check:
    """Return a function that changes the base, checks it, and returns the output."""
    require_program("nft")

    def check(change: str = ":", rules: str = "") -> str:
        variables = {"PATH": os.environ["PATH"], "JAVA_VERSION": "21", "CHECK_FIREWALL": "true"}
        arguments = (golden.layers[0], tmp_path, PACKER, change, rules)
        done = run_program("unshare", "--mount", "--net", "sh", "-ec", IN_THE_BASE, *arguments, env=variables)
        assert done.returncode == 1, done.stdout
        return done.stdout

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
    assert words in refusal(change).splitlines()[-1]


def case(*values: object) -> object:
    return pytest.param(*values, marks=pytest.mark.long)


@pytest.mark.parametrize(
    ("change", "rules", "words", "passes"),
    [
        (":", RULES.format("tcp dport 2181 accept; ip saddr 192.0.2.7 accept; reject;"), "close the TCP ports 2888 3888", False),
        (":", RULES.format("iif ens5 tcp dport { 2181, 2888, 3888 } accept; drop;"), "", True),
        (SAVED.format(CLOSED), OPEN, "the next boot loads close the TCP ports 2181 2888 3888", False),
        case(":", RULES.format("policy drop; ip saddr 127.0.0.0/8 accept;"), "close the TCP ports 2181", False),
        case(":", RULES.format("policy drop; ip saddr 10.20.0.0/16 accept;"), "admit a member at 10.20.0.13, but", True),
        case(SAVED.format(OPEN), CLOSED, "WARNING: it is unknown", True),
        case("printf '#!/bin/sh\\nexit 1' >/usr/bin/unshare", CLOSED, "no network namespace can be made", True),
        case("export CHECK_FIREWALL=false", CLOSED, "", True),
    ],
)
def test_a_firewall_that_zkboot_does_not_open(refusal: Check, change: str, rules: str, words: str, passes: bool) -> None:
    said = refusal(change, rules)
    assert words in said if words else "WARNING" not in said
    assert (PASSED if passes else "no member would reach another") in said.splitlines()[-1]
