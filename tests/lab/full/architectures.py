"""The architectures of the image, and how this machine, which is x86, runs programs for Arm.

`python architectures.py COMMAND...` runs a command in whose namespaces the kernel gives Arm's programs to qemu-user. The rest of
the machine does not change. It needs root, and Linux 6.7 or newer.
"""

import os
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

BINFMT_HANDLER = "/usr/lib/binfmt.d/qemu-aarch64.conf"
# Graviton2's core. The emulator's default has pointer authentication, which makes each call of a function slow.
GRAVITON_CPU = "neoverse-n1"
# The flag C lets sudo work. The shell waits until its user namespace has ids, and the next program gets root's rights in it.
WAIT_FOR_UID_MAP_SCRIPT = 'until grep -q . /proc/self/uid_map; do :; done; exec "$@"'
REGISTER_BINFMT_SCRIPT = f"""
mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc
sed 's/$/C/' {BINFMT_HANDLER} >/proc/sys/fs/binfmt_misc/register
QEMU_CPU={GRAVITON_CPU} "$@"
"""


class Architecture(NamedTuple):
    name: str  # in EC2 and in Packer's variables
    debian: str
    prefix: tuple[str, ...]  # of a command that starts programs of this architecture


X86 = Architecture("x86_64", "amd64", ())
ARM = Architecture("arm64", "arm64", (sys.executable, "-I", __file__))


def main() -> int:
    apart = [
        "unshare",
        "--mount",
        "--pid",
        "--kill-child",
        "--mount-proc",
        "sh",
        "-ec",
        REGISTER_BINFMT_SCRIPT,
        "sh",
        *sys.argv[1:],
    ]
    with subprocess.Popen(
        ["unshare", "--user", "sh", "-c", WAIT_FOR_UID_MAP_SCRIPT, "sh", "setpriv", "--pdeathsig", "KILL", *apart]
    ) as process:
        while os.path.samefile(f"/proc/{process.pid}/ns/user", "/proc/self/ns/user"):
            os.sched_yield()
        for name in ("gid_map", "uid_map"):
            Path(f"/proc/{process.pid}/{name}").write_text("0 0 65536")
    return process.returncode


if __name__ == "__main__":
    sys.exit(main())
