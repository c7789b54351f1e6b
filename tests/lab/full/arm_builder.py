"""The instance on which Packer builds the image for Arm. qemu-user runs its programs, much faster than a virtual machine.

systemd does not boot under qemu-user. So only the SSH server runs, and the lab makes the user that cloud-init would make.
"""

import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import BinaryIO

from tests.lab.full.architectures import ARM
from tests.lab.full.machine import FullMachine
from tests.lab.machines import MachineSpec

MOUNT_SCRIPT = """
read -r plugged
sysctl --quiet net.ipv4.ip_unprivileged_port_start=22
mkdir -p disk disk.work merged
mount -t overlay -o "lowerdir=$LAYERS,upperdir=disk,workdir=disk.work" builder merged
mount --rbind /dev merged/dev
for folder in run tmp; do mount -t tmpfs builder merged/$folder; done
exec "$@"
"""
# The standard input closes when the region ends.
SSHD_SCRIPT = """
mount -t proc proc /proc
useradd --create-home --shell /bin/bash --password '*' admin
install --directory /run/sshd /home/admin/.ssh
echo "$KEY" >/home/admin/.ssh/authorized_keys
printf 'admin ALL=(ALL) NOPASSWD:ALL\\nDefaults env_keep += QEMU_CPU\\n' >/etc/sudoers.d/90-cloud-init-users
/usr/sbin/sshd -D -e -o UsePAM=no -o "SetEnv=QEMU_CPU=$QEMU_CPU" &
read -r ended
"""


class ArmBuilder(FullMachine):
    def __init__(self, site: MachineSpec, hostname: str, layers: Iterable[Path], key: str) -> None:
        """`key` is the public SSH key of the user admin."""
        super().__init__(site, hostname, layers, "")
        self.environment |= {"KEY": key, "LAYERS": ":".join(reversed(self.layers))}

    def _boot(self, log: BinaryIO) -> "subprocess.Popen[bytes]":
        mounted = ["unshare", "--net", "--mount", "sh", "-ec", MOUNT_SCRIPT, "builder"]
        return subprocess.Popen(
            [*mounted, *ARM.prefix, "chroot", "merged", "sh", "-ec", SSHD_SCRIPT],
            cwd=self.root,
            env=self.environment,
            stdin=subprocess.PIPE,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
