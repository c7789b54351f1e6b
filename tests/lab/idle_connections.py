"""A network that forgets idle TCP connections, as a security group does: their later packets vanish, and nothing resets them.

Linux's own connection tracking does the work. AWS's shortest default limit is 350 s. The lab's limit may be shorter, and the
kernel's keep-alive times then shrink in the same ratio. So a connection survives in the lab only if it would survive in AWS.

With ZKBOOT_LAB_IDLE_LIMIT=SECONDS in the environment, every region's network forgets. The runs of `make nightly` have it.
"""

import os
import re
import subprocess
from collections.abc import Sequence
from pathlib import Path

from tests.lab.errors import NotPossibleHere

AWS_IDLE_LIMIT_SECONDS = 350  # TcpEstablishedTimeout on the newest instance types
IDLE_LIMIT_VARIABLE = "ZKBOOT_LAB_IDLE_LIMIT"
IMAGE_SYSCTL = Path(__file__).parents[2] / "packer/files/sysctl.conf"
LINUX_KEEP_ALIVE_SECONDS = {"tcp_keepalive_time": 7200, "tcp_keepalive_intvl": 75}  # the defaults, in tcp(7)
# Only a SYN begins a tracked connection, so each other packet without an entry is invalid. No security group sees a machine's
# connections to itself, or to the metadata service. On loopback, the machines' addresses are above 127.0.0.0/16.
RULES = """\
table ip idle {}
flush table ip idle
table ip idle {
  chain in {
    type filter hook input priority 0; policy accept;
    ip saddr 127.0.0.0/16 ip daddr 127.0.0.0/16 accept
    iifname "lo" ip saddr != 127.0.0.0/8 accept
    iifname "lo" ip daddr != 127.0.0.0/8 accept
    ip saddr 169.254.0.0/16 accept
    meta l4proto tcp ct state invalid drop
  }
}
"""


def idle_limit_from_environment() -> int:
    """Return the seconds after which a network forgets an idle connection, or 0 for never."""
    return int(os.environ.get(IDLE_LIMIT_VARIABLE) or 0)


def forget_idle_connections(seconds: int, inside: Sequence[str] = ()) -> None:
    """Let a network namespace forget each connection that is idle for so long. Raises NotPossibleHere.

    `inside` is the beginning of a command that runs in the namespace.
    """
    run_nft(["-f", "-"], inside, RULES)
    tracking = {"timeout_established": seconds, "loose": 0, "be_liberal": 1}  # AWS does not judge sequence numbers
    _write_sysctls({f"netfilter/nf_conntrack_tcp_{name}": value for name, value in tracking.items()}, inside)


def scale_keep_alive_times(idle_limit: int, inside: Sequence[str] = (), of_image: bool = True) -> None:
    """Give a namespace the keep-alive times of the image, or Linux's defaults, in their ratio to AWS's limit."""
    own = re.findall(r"(?m)^net\.ipv4\.(tcp_keepalive_(?:time|intvl)) = (\d+)$", IMAGE_SYSCTL.read_text()) if of_image else []
    times = LINUX_KEEP_ALIVE_SECONDS | {name: int(value) for name, value in own}
    ratio = idle_limit / AWS_IDLE_LIMIT_SECONDS
    _write_sysctls({f"ipv4/{name}": max(1, round(seconds * ratio)) for name, seconds in times.items()}, inside)


def run_nft(arguments: Sequence[str], inside: Sequence[str], text: str = "") -> str:
    """Return the output of nft(8). Raises NotPossibleHere."""
    return _run([*inside, "nft", *arguments], text)


def _write_sysctls(values: dict[str, int], inside: Sequence[str]) -> None:
    _run([*inside, "sh", "-ec", "; ".join(f"echo {value} >/proc/sys/net/{name}" for name, value in values.items())])


def _run(command: Sequence[str], text: str = "") -> str:
    try:
        done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise NotPossibleHere(f"{command[0]} is not on the PATH") from None
    if done.returncode:
        raise NotPossibleHere(f"{' '.join(command)}: {done.stderr.strip()}")
    return done.stdout
