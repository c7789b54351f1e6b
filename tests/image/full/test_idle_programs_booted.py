"""Two programs of the units have nothing to do in a container. These tests give them work, and start their units."""

import os
from pathlib import Path

from tests.image.blank_disk import attach_xfs_disk
from tests.lab.full import loop
from tests.lab.full.machine import FullMachine
from tests.lab.group import Group
from tests.lab.vm.disk import PARTITION_TABLE

DISK_BYTES = 512 << 20  # XFS needs 300 MB
PARTITION = "/run/partition"
DROP_IN = "/run/systemd/system/zkboot-volume.service.d/partition.conf"
# A container's root is on no partition. So the unit gets its files of /var/lib/zkboot on one, as on a base with a partition for
# /var. The arguments are the disk and its partition.
ATTACH_DISK = f"""
mkdir -p /dev/block {PARTITION} $(dirname {DROP_IN})
for device; do
    number=$(cat /sys/class/block/$(basename $device)/dev)
    mknod $device b $(echo $number | tr : ' ')
    ln -sf $device /dev/block/$number
done
mount $2 {PARTITION}
cp -a /var/lib/zkboot/*volumes /var/lib/zkboot/*grown {PARTITION}
printf '[Service]\nBindPaths={PARTITION}:/var/lib/zkboot\n' >{DROP_IN}
systemctl daemon-reload
"""
DETACH_DISK = f"""
rm {DROP_IN}
systemctl daemon-reload
systemctl start zkboot-volume.service # waits for a run that still uses the disk
umount {PARTITION}
rm -f "$@" /run/zkboot-volume/grown-*
"""
# test_bases.py has the real ufw and firewalld, which need further images.
INSTALL_UFW = """
cat >/run/ufw <<'END'
#!/bin/sh
if [ "$1" = status ]; then echo 'Status: active; deny (incoming), allow (outgoing)'; else echo "$1 $2 $3" >>/run/ufw.rules; fi
END
install /run/ufw /usr/sbin/ufw
"""
REMOVE_UFW = "rm -f /usr/sbin/ufw /run/ufw /run/ufw.rules; systemctl stop zkboot-firewall.service"


def run_script(machine: FullMachine, script: str, *arguments: str) -> str:
    done = machine.run("sh", "-ec", script, "script", *arguments)
    assert done.returncode == 0, done.stdout
    return done.stdout


def test_the_unit_enlarges_a_partition_of_the_root_volume(zk: Group, tmp_path: Path) -> None:
    machine, file = zk.followers()[0], tmp_path / "disk"
    assert isinstance(machine, FullMachine)
    start_and_measure = f"systemctl start zkboot-volume.service; df --block-size=1 --output=size {PARTITION} | tail --lines=1"
    with attach_xfs_disk(file, DISK_BYTES, PARTITION_TABLE) as devices:
        os.truncate(file, 2 * DISK_BYTES)
        loop.resize_to_file(file)
        run_script(machine, ATTACH_DISK, *devices)
        try:
            zk.wait_until(lambda: int(run_script(machine, start_and_measure)) > DISK_BYTES, "the file system has grown")
        finally:
            run_script(machine, DETACH_DISK, *devices)


def test_the_unit_opens_the_ports_in_a_host_firewall(zk: Group) -> None:
    machine = zk.followers()[0]
    assert isinstance(machine, FullMachine)
    run_script(machine, INSTALL_UFW)
    try:
        rules = run_script(machine, "systemctl start zkboot-firewall.service; cat /run/ufw.rules")
    finally:
        run_script(machine, REMOVE_UFW)
    assert set(rules.splitlines()) >= {f"allow in {port}/tcp" for port in (2181, 2888, 3888)}
