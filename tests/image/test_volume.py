"""zkboot-volume with a real disk and a real file system, in a mount namespace. The test does the work of systemd and zkboot."""

import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.image.blank_disk import attach_blank_disk
from tests.lab.programs import PACKER, require_program, run_program

PLAYED = {
    "zkboot": """
echo '{"key": "node.volume", "value": "/var/lib/zookeeper"}'
echo '{"key": "node.log_volume", "value": "'"$log_volume"'"}'
""",
    "systemctl": """
[ "$1" = start ] || exit 0
place=$(sed -n s/^Where=//p "/etc/systemd/system/$2")
mkdir -p "$place"
findmnt --types ext4 "$place" >/dev/null || mount "$(sed -n s/^What=//p "/etc/systemd/system/$2")" "$place"
""",
    "chown": "# there is no user zookeeper here",
    "python": f'exec {sys.executable} "$@"',
}
# Run the remaining arguments as a script on a new instance with one EBS volume ($1 is the volume, $2 its id).
# $log_disk is another one.
INSTANCE = """
mount -t tmpfs tmpfs /mnt
mkdir -p /mnt/disk/by-id
cp -a /dev/null /dev/zero /dev/fd "$1" /mnt
ln -s "$1" "/mnt/disk/by-id/nvme-Amazon_Elastic_Block_Store_$2"
if [ -n "$log_disk" ]; then
    cp -a "$log_disk" /mnt
    ln -s "$log_disk" /mnt/disk/by-id/nvme-Amazon_Elastic_Block_Store_vol01
    ln -s "$log_disk" /mnt/sdg
fi
mount --move /mnt /dev
mount -t tmpfs tmpfs /etc/systemd/system
mount -t tmpfs tmpfs /var/lib
mkdir /var/lib/zookeeper /var/lib/zkboot
mount --bind /var/lib/zookeeper /var/lib/zookeeper # as ReadWritePaths= does
eval "$3"
"""
SIZE = 32 << 20  # bytes
KEPT = "/var/lib/zookeeper/kept"
MARKER, COPY = "/var/lib/zookeeper/.zkboot-volume", "/var/lib/zookeeper/.zkboot-copy"
# The volume is used and detached. A blank volume is used in its place, and then the first volume comes back.
SWAPPED = """
detached() { umount /var/lib/zookeeper; mv /dev/disk/by-id/*"$1" "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_$2"; }
disk=$(readlink /dev/disk/by-id/*)
$volume; detached vol0a vol0b
cp "$disk" /var/lib/kept; cat /dev/zero >"$disk" 2>/dev/null || true
$volume; detached vol0b vol0a
cat /var/lib/kept >"$disk"
"""


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[str]:
    """A blank disk."""
    with attach_blank_disk(tmp_path / "disk", SIZE) as device:
        yield device


@pytest.fixture
def with_a_log_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """The instances have a second blank disk, for the log."""
    with attach_blank_disk(tmp_path / "log-disk", SIZE) as device:
        monkeypatch.setenv("log_disk", device)
        monkeypatch.setenv("log_volume", "/var/lib/zookeeper/log")
        yield


@pytest.fixture
def instance(disk: str, tmp_path: Path) -> Callable[[str, str], list[str]]:
    """Return a function that attaches the disk to a new instance with this volume id, and runs this script.

    It returns the lines that the script printed.
    """
    for program in ("mkfs.ext4", "systemd-escape", "unshare"):
        require_program(program)
    for name, script in PLAYED.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    own = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "volume": str(PACKER / "files/zkboot-volume")}

    def on_a_new_one(volume: str, script: str) -> list[str]:
        environment = {"log_disk": "", "log_volume": "", **os.environ, **own}
        done = run_program("unshare", "--mount", "bash", "-euc", INSTANCE, "instance", disk, volume, script, env=environment)
        assert done.returncode == 0, done.stdout
        return done.stdout.splitlines()

    return on_a_new_one


def test_a_new_encrypted_volume_reads_as_random_bytes_and_is_formatted(
    instance: Callable[[str, str], list[str]], disk: str
) -> None:
    Path(disk).write_bytes(os.urandom(SIZE))
    told = instance("vol0a", f"$volume; echo kept >{KEPT}; umount /var/lib/zookeeper; $volume; cat {KEPT}")
    assert "is blank: formatting it" in told[0] and told[-1] == "kept"


def test_a_volume_with_other_data_is_cleared_only_by_hand(instance: Callable[[str, str], list[str]], disk: str) -> None:
    run_program("mkfs.ext4", "-q", disk)
    before = Path(disk).read_bytes()
    (refused,) = instance("vol0a", "! $volume 2>&1")
    assert "has other data" in refused and Path(disk).read_bytes() == before
    by_hand = refused.partition("by hand (")[2].rstrip(")")
    assert "is blank: formatting it" in instance("vol0a", f"({by_hand}) >/dev/null 2>&1; $volume")[0]


def test_a_volume_made_from_a_snapshot_waits_for_a_person(instance: Callable[[str, str], list[str]]) -> None:
    assert instance("vol0a", f"$volume; cat {MARKER}")[-1].endswith("_vol0a")
    for _ in range(2):
        refused, left = instance("vol0b", f"! $volume 2>&1; ls {MARKER} || true")[-2:]
        assert "_vol0b is a copy of nvme-Amazon_Elastic_Block_Store_vol0a" in refused and "No such file" in left
    assert instance("vol0b", f"$volume || rm {COPY}; $volume; cat {MARKER}")[-1].endswith("_vol0b")


def test_a_volume_that_kept_its_size_is_not_called_enlarged(instance: Callable[[str, str], list[str]]) -> None:
    assert instance("vol0a", "$volume >/dev/null; $volume") == []


def damage(disk: str, how: str) -> None:
    """Damage the file system with a command of debugfs(8), and mark it as the kernel does when it finds an error."""
    for command in (how, "set_super_value state 2"):
        assert run_program("debugfs", "-w", "-R", command, disk).returncode == 0


def test_a_file_system_with_a_small_error_is_repaired(instance: Callable[[str, str], list[str]], disk: str) -> None:
    instance("vol0a", f"$volume; echo kept >{KEPT}")
    damage(disk, "freei kept")
    assert instance("vol0a", f"$volume; cat {KEPT}")[-1] == "kept"
    assert run_program("e2fsck", "-fn", disk).returncode == 0


def test_a_file_system_that_lost_a_file_waits_for_a_person(instance: Callable[[str, str], list[str]], disk: str) -> None:
    instance("vol0a", f"$volume; echo kept >{KEPT}")
    damage(disk, "unlink kept")
    refused = instance("vol0a", "! $volume 2>&1; ! findmnt --types ext4 /var/lib/zookeeper")[-1]
    assert "did not pass its check" in refused
    assert "is mounted" in instance("vol0a", f"{refused.partition('then run ')[2]} -y || true; $volume")[-1]


def test_a_power_cut_after_the_first_mount_loses_nothing(instance: Callable[[str, str], list[str]], tmp_path: Path) -> None:
    """A copy of a loop device's file has what was synced, and nothing from the page cache of its file system."""
    with attach_blank_disk(tmp_path / "root", SIZE) as root:
        run_program("mkfs.ext4", "-q", root)
        number = os.stat(root).st_rdev
        mount = f"mknod /dev/root b {os.major(number)} {os.minor(number)}; mount /dev/root /var/lib/zkboot"
        show = f"grep -r '' /var/lib/zkboot {MARKER} | sort"
        cut = f"cd {tmp_path}; mkdir cut; cp root disk cut"
        before = instance("vol0a", f"{mount}; $volume >/dev/null; {cut}; {show}")
        back = f"cp {tmp_path}/cut/disk /dev/disk/by-id/*; mount /dev/disk/by-id/* /var/lib/zookeeper"
        Path(root).write_bytes((tmp_path / "cut/root").read_bytes())
        assert instance("vol0a", f"{mount}; {back}; {show}") == before


def test_a_volume_that_this_machine_had_before_another_waits_for_a_person(instance: Callable[[str, str], list[str]]) -> None:
    *_, refused, left, accepted, named = instance(
        "vol0a", f"{SWAPPED} ! $volume 2>&1; ls {MARKER} || true; rm {COPY}; $volume; cat {MARKER}"
    )
    assert (
        "_vol0a is a copy of nvme-Amazon_Elastic_Block_Store_vol0b, or was in use before it" in refused and "No such file" in left
    )
    assert "_vol0a is mounted" in accepted and named.endswith("_vol0a")


def test_another_machines_volume_is_mounted_for_zkboot_to_judge(instance: Callable[[str, str], list[str]]) -> None:
    instance("vol0a", "$volume")
    assert (
        "_vol0a is mounted"
        in instance("vol0a", "echo nvme-Amazon_Elastic_Block_Store_vol0b >/var/lib/zkboot/volumes; $volume")[-1]
    )


def test_the_log_has_a_volume_of_its_own(with_a_log_disk: None, instance: Callable[[str, str], list[str]]) -> None:
    log = "/var/lib/zookeeper/log"
    told = instance("vol0a", f"$volume; $volume; cat {MARKER} {log}/.zkboot-volume; ls /etc/systemd/system/zookeeper.service.d")
    assert [line.rpartition("_")[2] for line in told[-4:-2]] == ["vol0a", "vol01"], told
    assert told[-2:] == ["log-volume.conf", "volume.conf"]
    assert "attach the log volume under this name" in instance("vol0a", "rm /dev/sdg; ! $volume 2>&1")[-1]
    assert "detach all but the data volume" in instance("vol0a", "export log_volume=; ! $volume 2>&1")[-1]


def test_a_volume_of_the_base_image_is_left_alone(with_a_log_disk: None, instance: Callable[[str, str], list[str]]) -> None:
    """The second disk is not the log volume here. The base has mounted it, or only attached it."""
    bases = "export log_volume=; mv /dev/sdg /dev/sdh"
    mounted = f"{bases}; mkfs.ext4 -q /dev/sdh; mkdir /var/lib/audit; mount /dev/sdh /var/lib/audit"
    named = f"{bases}; ln -s $(readlink /dev/disk/by-id/*vol0a) /dev/sdf"
    for base in (named, mounted):
        assert "_vol0a is mounted" in instance("vol0a", f"{base}; $volume")[-1]
    assert (
        "attach the data volume"
        in instance("vol0a", f"{mounted.replace('-q', '-qF')}; rm /dev/disk/by-id/*vol0a; ! $volume 2>&1")[-1]
    )
