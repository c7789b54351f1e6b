"""The root volume of a virtual machine: the lab's image, Debian's cloud kernel, and a few files of the lab.

The volume trusts the lab's CA and the lab's SSH key. Never make an AMI of it.
"""

import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from tests.lab.errors import LabError
from tests.lab.full import apt, base
from tests.lab.full.architectures import Architecture
from tests.lab.full.ec2 import Image
from tests.lab.isolation import in_host_network

PARTITION = "5a4b0001-0000-4000-8000-000000000001"
# As in Debian's images, the root is partition 1 and lies last, behind the partitions for the boot loaders of BIOS and UEFI.
PARTITION_TABLE = f"""\
label: gpt
14: start=1MiB, size=3MiB, type=21686148-6449-6E6F-744E-656564454649
15: start=4MiB, size=124MiB, type=uefi
1: start=128MiB, type=linux, uuid={PARTITION}
"""
DATA_SLOT, LOG_SLOT = "1f", "1e"  # on the PCI bus, as in EC2
CA_BUNDLES = ("etc/ssl/certs/ca-certificates.crt", "opt/zkboot/lib/*/site-packages/botocore/cacert.pem")
# QEMU cannot give a disk EBS's model name, nor the field with the device's name that amazon-ec2-utils reads.
EBS_UDEV_RULES = f"""\
ACTION=="remove", GOTO="lab_end"
SUBSYSTEM!="block", GOTO="lab_end"
SUBSYSTEMS=="nvme", ENV{{ID_MODEL}}="Amazon Elastic Block Store"
SUBSYSTEMS=="nvme", ENV{{.EBS}}="disk/by-id/nvme-Amazon_Elastic_Block_Store_$env{{ID_SERIAL_SHORT}}"
KERNEL=="nvme*n1", SYMLINK+="$env{{.EBS}} $env{{.EBS}}_1"
KERNEL=="nvme*n1p*", SYMLINK+="$env{{.EBS}}-part%n"
KERNELS=="0000:00:{DATA_SLOT}.0", SYMLINK+="sdf"
KERNELS=="0000:00:{LOG_SLOT}.0", SYMLINK+="sdg"
LABEL="lab_end"
"""
# Unlike in a container, cloud-init finds out by itself that this is EC2, and sets up the network. An RSA key would take minutes.
# Only zkboot enlarges the root, so that no boot hides its failure.
CLOUD_INIT = """\
datasource: {Ec2: {metadata_urls: ["http://169.254.169.254"]}}
growpart: {mode: "off"}
resize_rootfs: false
locale: false
ssh_genkeytypes: [ed25519]
system_info: {default_user: {name: admin}}
"""
FILES = {
    "etc/fstab": f"PARTUUID={PARTITION} / ext4 rw,discard,errors=remount-ro 0 1\n",
    "etc/udev/rules.d/61-lab.rules": EBS_UDEV_RULES,
    "etc/systemd/system/zkboot-volume.service.d/lab.conf": "[Service]\nDeviceAllow=block-virtblk rw\n",
    "etc/cloud/cloud.cfg.d/95_lab.cfg": CLOUD_INIT,
    "etc/ssh/sshd_config.d/lab.conf": "AuthorizedKeysFile .ssh/authorized_keys /etc/ssh/lab.pub\nUsePAM no\n",
}
# The kernel has NVMe's driver built in. To boot from a virtio disk, it needs an initramfs with this program.
VIRTIO_INIT = """\
#!/busybox sh
/busybox mount -t devtmpfs devtmpfs /dev
/busybox insmod /virtio_blk.ko
/busybox mount -t ext4 -o ro /dev/vda1 /root
exec /busybox switch_root /root /sbin/init
"""
# The packages are only unpacked, so no program of their architecture runs.
UNPACK_KERNEL_SCRIPT = f"""
mmdebstrap --quiet --variant=extract --skip=check/qemu "$@" all debian.sources
mkdir kernel initramfs initramfs/dev initramfs/root
cp all/usr/bin/busybox initramfs
xzcat all/usr/lib/modules/*/kernel/drivers/block/virtio_blk.ko.xz >initramfs/virtio_blk.ko
echo '{VIRTIO_INIT}' >initramfs/init
chmod +x initramfs/init
(cd initramfs && find . | cpio --quiet --create --format=newc) >all/boot/virtio.cpio
cd all
cp --archive --link --parents boot usr/lib/modules usr/lib/sysctl.d/50-default.conf ../kernel
depmod --basedir ../kernel/usr "$(ls usr/lib/modules)"
"""
PACK_VOLUME_SCRIPT = f"""
mkdir work tree
mount -t overlay -o "lowerdir=$1,upperdir=files,workdir=work" volume tree
systemctl --quiet --root=tree enable systemd-networkd.service
truncate --size=8G root.img
echo '{PARTITION_TABLE}' | sfdisk --quiet root.img
mkfs.ext4 -q -F -d tree -E offset={128 << 20} root.img 8063M
"""


def with_kernel(image: Image, log: Callable[[str], None]) -> Image:
    """Return the image with one more layer, which has the kernel. The cache keeps this layer."""
    layer = base.cache_dir() / f"debian-13-boot-{image.architecture.debian}"
    with base.FolderLock(layer):
        if not layer.exists():
            log(f"downloading Debian's cloud kernel to {layer}")
            with in_host_network():
                _download_kernel(image.architecture, layer)
    layer.touch()
    return image._replace(layers=(*image.layers, layer))


def _download_kernel(architecture: Architecture, layer: Path) -> None:
    with tempfile.TemporaryDirectory(dir=layer.parent) as work:
        Path(work, "debian.sources").write_text(apt.render_sources(apt.host_mirrors(), base.RELEASE))
        options = [f"--aptopt={line.rstrip(';')}" for line in apt.date_check_options()]
        options += [f"--architectures={architecture.debian}"]
        options += [f"--include=linux-image-cloud-{architecture.debian},linux-sysctl-defaults,busybox-static"]
        _run_script(Path(work), UNPACK_KERNEL_SCRIPT, *options, base.RELEASE)
        shutil.move(f"{work}/kernel", layer)


def make_root_volume(image: Image, certificate: str, folder: Path) -> None:
    """Write what a machine needs into the folder: root.img, vmlinuz, virtio.cpio, and root's SSH key.

    `certificate` is that of a CA.
    """
    _run_script(folder, 'cp "$1"/boot/vmlinuz-* vmlinuz; cp "$1"/boot/virtio.cpio .', str(image.layers[-1]))
    _run_script(folder, 'ssh-keygen -q -t ed25519 -N "" -f key')
    files = FILES | {"etc/ssh/lab.pub": (folder / "key.pub").read_text()}
    for layer in image.layers:
        lists = [file for pattern in CA_BUNDLES for file in layer.glob(pattern)]
        files |= {str(file.relative_to(layer)): f"{file.read_text()}\n{certificate}" for file in lists}
    for name, text in files.items():
        (folder / "files" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "files" / name).write_text(text)
    _run_script(folder, PACK_VOLUME_SCRIPT, ":".join(map(str, reversed(image.layers))))


def _run_script(folder: Path, script: str, *arguments: str) -> None:
    """Run a script whose mounts end with it. Raises LabError."""
    command = ["unshare", "--mount", "sh", "-ec", script, "sh", *arguments]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if done.returncode:
        raise LabError(f"the root volume could not be made ({done.returncode}):\n{done.stderr}")
