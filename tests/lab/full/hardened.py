"""A company's hardened base: a layer over Debian 13. An instance of the lab hardens itself, and the cache keeps its disk."""

import hashlib
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

from tests.lab.errors import LabError
from tests.lab.full import base
from tests.lab.full.ec2 import Image
from tests.lab.full.machine import FullMachine
from tests.lab.full.proxy import AptProxy
from tests.lab.full.region import FullRegion
from tests.lab.region import AWS_PORT

SCRIPT = Path(__file__).with_name("harden.sh")
TIMEOUT_SECONDS = 1800.0


def ensure_hardened_layer(root: Path, log: Callable[[str], None]) -> Path:
    """Return the layer, and make it if the cache does not have it. No region may be open. Raises LabError."""
    folder = base.cache_dir() / f"{root.name}-hardened-{hashlib.sha256(SCRIPT.read_bytes()).hexdigest()[:12]}"
    with base.FolderLock(folder):
        if not folder.exists():
            log(f"hardening Debian 13 in {folder} (minutes, once)")
            _build_layer(root, folder, log)
    return folder


def _build_layer(root: Path, folder: Path, log: Callable[[str], None]) -> None:
    with FullRegion() as region, AptProxy(f"{region.network.PREFIX}.0.2", base.cache_dir() / "packages") as proxy:
        machine = launch_instance(region, Image(base.NAME, base.OWNER, (root,), {}))
        variables = (f"http_proxy={proxy.url}", f"AWS_PORT={AWS_PORT}")
        done = machine.run("env", *variables, "bash", "-c", SCRIPT.read_text(), timeout=TIMEOUT_SECONDS)
        if done.returncode:
            raise LabError(f"{SCRIPT.name} failed ({done.returncode}):\n{done.stdout[-3000:]}")
        log(done.stdout)
        machine.shut_down()
        part = folder.with_name(folder.name + ".part")
        shutil.rmtree(part, ignore_errors=True)
        subprocess.run(["cp", "--archive", str(machine.root / "disk"), str(part)], check=True)
        part.rename(folder)


def launch_instance(region: FullRegion, image: Image) -> FullMachine:
    """Launch one instance without user data, and wait until cloud-init has ended."""
    launched = region.client("ec2").run_instances(
        ImageId=region.register(image), MinCount=1, MaxCount=1, SubnetId=region.subnet()
    )
    machine = region.alone[launched["Instances"][0]["InstanceId"]]
    region.wait_until(lambda: machine.first_boot_done, "cloud-init has ended", TIMEOUT_SECONDS)
    return machine
