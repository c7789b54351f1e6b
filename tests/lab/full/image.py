"""The lab's golden image. The real Packer builds it from the real template. The cache keeps it under a hash of its inputs."""

import hashlib
import json
import os
import shutil
import signal
import subprocess
import tarfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.lab import deploying
from tests.lab.errors import LabError
from tests.lab.full import base, hardened
from tests.lab.full.architectures import X86, Architecture
from tests.lab.full.base import DEFAULT_BASE, BaseImage
from tests.lab.full.ec2 import Image
from tests.lab.full.proxy import AptProxy
from tests.lab.full.region import FullRegion
from tests.lab.iam import ACCOUNT
from tests.lab.isolation import in_host_network
from tests.lab.machines import CHECKOUT
from tests.lab.region import REGION
from tests.lab.settings import zookeeper_home

INPUTS = ("packer", "zkboot", "requirements/node.txt", "pyproject.toml", "LICENSE", "NOTICE")
CACHE_RETENTION_SECONDS = 2 * 86400  # the cache keeps an unused image for so long
ERROR_TAIL_LINES = 25
MANIFEST = "ami.json"
COMPANY_ACCOUNT = "210987654321"  # the account that owns the hardened base

Log = Callable[[str], None]


def ensure_image(log: Log, architecture: Architecture = X86, chosen: BaseImage = DEFAULT_BASE) -> Image:
    """Return the image of this checkout, and build it if the cache does not have it. No region may be open. Raises LabError."""
    source = source_image(chosen, log, architecture)
    folder = base.cache_dir() / f"image-{hash_inputs(source.layers[-1].name + ''.join(packer_variable_flags(chosen.variables)))}"
    with base.FolderLock(folder):
        if not (folder / "image.json").exists():
            log("building the image with Packer (a few minutes; again only when packer/ or zkboot/ change)")
            shutil.rmtree(folder, ignore_errors=True)
            built = build(source, folder, log, *packer_variable_flags(chosen.variables))
            (folder / "image.json").write_text(json.dumps(built, indent=1))
            prune_cache()
    for used in (folder, *source.layers):
        os.utime(used)
    description = json.loads((folder / "image.json").read_text())
    return Image(description["name"], ACCOUNT, (*source.layers, folder / "disk"), description["tags"], architecture)


def source_image(chosen: BaseImage, log: Log, architecture: Architecture = X86) -> Image:
    """Return the image of this base. No region may be open."""
    root = base.ensure_root_folder(log, architecture, chosen)
    if chosen.hardened:
        return Image("company-base", COMPANY_ACCOUNT, (root, hardened.ensure_hardened_layer(root, log)), {}, architecture)
    name = base.NAME.replace(f"{DEFAULT_BASE.version}-{X86.debian}", f"{chosen.version}-{architecture.debian}")
    return Image(name, base.OWNER, (root,), {}, architecture)


def packer_variable_flags(variables: Mapping[str, str]) -> list[str]:
    """Return the variables as arguments of Packer."""
    return [part for name, value in variables.items() for part in ("-var", f"{name}={value}")]


def hash_inputs(basis: str) -> str:
    """Return a hash of all files that the image is built from, and of a text that stands for the rest."""
    digest = hashlib.sha256(basis.encode())
    for file in input_files():
        digest.update(f"{file.relative_to(CHECKOUT)} {os.access(file, os.X_OK)}\n".encode())
        digest.update(file.read_bytes())
    return digest.hexdigest()[:12]


def input_files() -> Iterator[Path]:
    for name in INPUTS:
        path = CHECKOUT / name
        for file in sorted(path.rglob("*")) if path.is_dir() else [path]:
            if file.is_file() and "__pycache__" not in file.parts and file.suffix != ".md":
                yield file


def build(source: Image, folder: Path, log: Log, *arguments: str) -> dict[str, Any]:
    """Let Packer build the image, copy the disk of the new AMI to `folder`, and return the AMI's description.

    Packer's manifest goes to `folder` too: build/ami.json is for the images in AWS.
    """
    folder.mkdir(parents=True, exist_ok=True)
    with FullRegion() as region:
        with packer_build_flags(region, source, log) as chosen:
            # In the environment, because the templates of earlier releases would refuse the argument.
            run_and_log(
                ["packer/build", *chosen, *arguments],
                packer_environment(region) | {"PKR_VAR_manifest": str(folder / MANIFEST)},
                log,
            )
        (ami,) = region.client("ec2").describe_images(Filters=[{"Name": "tag-key", "Values": ["zkboot:built"]}])["Images"]
        shutil.rmtree(folder / "disk", ignore_errors=True)
        subprocess.run(["cp", "--archive", str(region.ec2.layers[ami["ImageId"]][-1]), str(folder / "disk")], check=True)
        return {"name": ami["Name"], "tags": {tag["Key"]: tag["Value"] for tag in ami["Tags"]}, "api": ami}


@contextmanager
def packer_build_flags(region: FullRegion, source: Image, log: Log) -> Iterator[list[str]]:
    """Let the region build images inside this block, and yield what Packer must be told for it."""
    with in_host_network():
        run_and_log(["packer/prepare"], os.environ, log)
    tarball = zookeeper_tarball()
    ami = region.register(source)
    variables = {
        "region": REGION,
        "architecture": source.architecture.name,
        "source_ami": "" if source.owner == base.OWNER else ami,  # Packer finds Debian's by its name
        "endpoint": region.endpoint,
        "skip_region_validation": "true",
        "connection": "private_ip",
        "subnet_id": region.subnet(),
        "zookeeper_tarball": str(tarball),
        "zookeeper_sha512": hashlib.sha512(tarball.read_bytes()).hexdigest(),
        "zookeeper_signature": "none",
    }
    with AptProxy(f"{region.network.PREFIX}.0.2", base.cache_dir() / "packages") as proxy:
        yield packer_variable_flags(variables | {"http_proxy": proxy.url})


def packer_environment(region: FullRegion) -> dict[str, str]:
    """Return Packer's environment: a user with only the shipped policy to build, and no calls to HashiCorp."""
    aws = {**deploying.create_deployer(region.client("iam"), *deploying.BUILD_POLICIES), "AWS_EC2_METADATA_DISABLED": "true"}
    return {**os.environ, **aws, "CHECKPOINT_DISABLE": "1", "AWS_ENDPOINT_URL": region.endpoint}


def run_and_log(command: list[str], env: Any, log: Log) -> None:
    """Run a command and pass on each output line at once. Raises LabError with the last lines."""
    process = subprocess.Popen(
        command,
        cwd=CHECKOUT,
        env=env,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        process_group=0,
    )
    assert process.stdout is not None
    lines = []
    try:
        for line in process.stdout:
            lines.append(line.rstrip())
            log(lines[-1])
    except BaseException:
        os.killpg(process.pid, signal.SIGKILL)  # with Packer and its plugins; the region ends too
        process.wait()
        raise
    if process.wait():
        raise LabError(f"{command[0]} failed ({process.returncode}):\n" + "\n".join(lines[-ERROR_TAIL_LINES:]))


def zookeeper_tarball() -> Path:
    """Return a ZooKeeper tarball like Apache's own, made of the files that `make zookeeper` fetched."""
    home = zookeeper_home()
    version = next(home.glob("lib/zookeeper-[0-9]*.jar")).stem.removeprefix("zookeeper-")
    tarball = base.cache_dir() / f"apache-zookeeper-{version}-bin.tar.gz"
    if not tarball.exists():
        part = tarball.with_name(f"{tarball.name}.part.gz")
        with tarfile.open(part, "w:gz", compresslevel=1) as archive:
            for name in ("lib", "conf"):
                archive.add(home / name, f"apache-zookeeper-{version}-bin/{name}", filter=owned_by_root)
        part.rename(tarball)
    return tarball


def owned_by_root(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = 0
    member.uname = member.gname = "root"
    return member


def prune_cache() -> None:
    """Remove images from the cache that no lab has used for days. The instances of a running lab use their image's files."""
    for pattern in ("image-*", "debian-*"):
        for path in base.cache_dir().glob(pattern):
            if path.is_dir() and path.stat().st_mtime < time.time() - CACHE_RETENTION_SECONDS:
                shutil.rmtree(path)
