"""zkboot-root-volume with the image's own programs, on a real disk with partitions. `make vm` adds ext4 and udev.

The file system is XFS, because ext4 grows only with CAP_SYS_RESOURCE, which many containers lack.
"""

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.image.blank_disk import attach_xfs_disk
from tests.image.conftest import mounted
from tests.lab.full import loop
from tests.lab.full.base import BASES, DEFAULT_BASE
from tests.lab.full.ec2 import Image
from tests.lab.full.image import ensure_image
from tests.lab.programs import run_program
from tests.lab.vm.disk import PARTITION_TABLE as DEBIAN

MBR = "label: dos\nstart=1MiB"
NOT_LAST = "label: gpt\n1: start=1MiB, size=400MiB\n2: start=401MiB"
BOOT_CODE = b"GRUB" * 110  # before the partitions in the first sector
SIZE = 512 << 20  # bytes; XFS needs 300 MB
# Arguments: the image, the disk, the device with the root's file system, and a script. As in the unit's sandbox, only /run and
# two folders of the root's file system can be written, and the script has the unit's capabilities. /dev has no other disk.
INSTANCE = """
cd "$1"
mount -t tmpfs tmpfs dev
cp -a /dev/null /dev/zero /dev/urandom /dev/fd dev
mkdir dev/block
for known in /sys/class/block/${2#/dev/} /sys/class/block/${2#/dev/}p*; do
    [ ! -e "$known" ] || mknod "dev/${known##*/}" b $(tr : ' ' <"$known/dev")
    [ ! -e "$known" ] || ln -s "../${known##*/}" "dev/block/$(<"$known/dev")"
done
mount -t proc proc proc
mount -t sysfs -o ro sysfs sys
mount -t tmpfs tmpfs run
mkdir run/zkboot-volume
root=etc/systemd/system
capabilities=$(sed --quiet 's/^CapabilityBoundingSet=/ /p' $root/zkboot-volume.service | sed 's/ CAP_/,+/g')
mount "./$3" $root
mount --bind $root var/lib/zkboot
disk=$2
grow() { "$@" chroot . setpriv --bounding-set=-all$capabilities /usr/local/sbin/zkboot-root-volume; }
mebibytes() { df --block-size=1M --output=size $root | tail --lines=1; }
eval "$4"
"""
FILL = """
for size in 256M 64M 16M 4M 1M 256K 64K 16K 4K; do
    while fallocate --length $size $root/$((n += 1)) 2>/dev/null; do :; done
done
if head --bytes=4K /dev/zero 2>/dev/null >$root/more; then exit 1; fi
"""


class Disk(NamedTuple):
    image: Path
    file: Path
    device: str
    root: str  # the device with the file system

    def enlarge(self) -> None:
        os.truncate(self.file, 2 * self.file.stat().st_size)
        loop.resize_to_file(self.file)

    def boot(self, script: str) -> list[str]:
        """Run a script on an instance that has just booted from this disk, and return the lines that it printed."""
        arguments = (self.image, self.device, self.root, script)
        done = run_program("unshare", "--mount", "bash", "-ec", INSTANCE, "instance", *arguments)
        assert done.returncode == 0, done.stdout
        return [line.strip() for line in done.stdout.splitlines()]


@pytest.fixture(
    scope="module",
    params=[pytest.param(name, marks=() if base is DEFAULT_BASE else pytest.mark.long) for name, base in BASES.items()],
)
def image(golden: Image, request: pytest.FixtureRequest) -> Iterator[Path]:
    """The root folder of the image on each base that the lab can build, because each has its own growpart and systemd."""
    with mounted(ensure_image(print, chosen=BASES[request.param]).layers) as root:
        yield root


@pytest.fixture
def disk(image: Path, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Disk]:
    """A disk with the partitions of the parameter, or with Debian's. XFS is on partition 1, or on the whole disk."""
    file, table = tmp_path / "disk", getattr(request, "param", DEBIAN)
    with attach_xfs_disk(file, SIZE, table) as (device, root):
        yield Disk(image, file, device, root)


def describe_table(file: Path) -> str:
    """Return the partitions, with sfdisk's complaints about the table."""
    return run_program("sfdisk", "--dump", file).stdout


def replay_writes(trace: str, file: Path) -> Iterator[None]:
    """Repeat the writes that strace has seen on a file, and pause after each."""
    offsets: dict[str, int] = {}
    for process, call, data, result in re.findall(r'^(\d+) +(lseek|write)\(\d+, (?:"(.*)")?.* = (\d+)$', trace, re.MULTILINE):
        if call == "lseek":
            offsets[process] = int(result)
            continue
        with open(file, "r+b") as disk:
            disk.seek(offsets.get(process, 0))
            disk.write(bytes.fromhex(data.replace("\\x", "")))
            offsets[process] = disk.tell()
        yield


@pytest.mark.parametrize("disk", [DEBIAN, MBR], ids=["GPT", "MBR"], indirect=True)
def test_a_full_root_volume_grows_while_it_is_in_use(disk: Disk) -> None:
    with open(disk.device, "r+b") as device:
        device.write(BOOT_CODE)
    before = describe_table(disk.file)
    assert disk.boot("grow") == [] and describe_table(disk.file) == before
    enlarge = f"truncate --size={2 * SIZE} {disk.file}; losetup --set-capacity $disk"
    said, size = disk.boot(f"grow; {FILL}{enlarge}; grow; grow; fallocate --length 400M $root/more; mebibytes")
    assert f"the file system on partition 1 of {disk.device} was enlarged" in said and int(size) > 800
    changeable = r"last-lba: \d+|(?<=disk1 : ).*size= *\d+"
    assert re.sub(changeable, "", describe_table(disk.file)) == re.sub(changeable, "", before)
    with open(disk.file, "rb") as file:
        assert file.read(len(BOOT_CODE)) == BOOT_CODE


def test_each_write_leaves_a_table_that_linux_reads(disk: Disk, tmp_path: Path) -> None:
    """Linux ignores the backup of a GPT, unless the kernel's command line says otherwise."""
    disk.enlarge()
    after_a_cut, trace = tmp_path / "after-a-cut", tmp_path / "trace"
    subprocess.run(["cp", "--sparse=always", disk.file, after_a_cut], check=True)
    disk.boot(f"grow strace -f --seccomp-bpf -xx -s 65536 -e trace=lseek,write -e signal=none -P $PWD$disk -o {trace}")
    for _ in replay_writes(trace.read_text(), after_a_cut):
        assert "primary GPT table is corrupt" not in describe_table(after_a_cut)
    assert describe_table(after_a_cut).replace(after_a_cut.name, disk.file.name) == describe_table(disk.file)


@pytest.mark.parametrize("program", ["usr/bin/partx", "usr/lib/systemd/systemd-growfs"])
def test_a_growth_that_was_interrupted_is_finished(disk: Disk, program: str) -> None:
    disk.enlarge()
    *_, before, said, after = disk.boot(
        f"mount --bind usr/bin/false {program}; ! grow; umount {program}; mebibytes; grow; mebibytes"
    )
    assert int(before) < 400 and "was enlarged" in said and int(after) > 800


@pytest.mark.parametrize("disk", ["", NOT_LAST], ids=["no partitions", "not the last partition"], indirect=True)
def test_a_root_that_cannot_grow_is_left_alone(disk: Disk) -> None:
    disk.enlarge()
    table = describe_table(disk.file)
    before, after = disk.boot("mebibytes; grow; mebibytes")
    assert before == after and describe_table(disk.file) == table
