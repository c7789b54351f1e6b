"""The stack's files, read as HCL or used by Terraform."""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import hcl2

from tests.lab import isolation
from tests.lab.cache import CACHE

CHECKOUT = Path(__file__).resolve().parents[2]
MODULE = CHECKOUT / "terraform"
OBJECTS = MODULE / "objects"
EXAMPLES = sorted(path.parent for path in MODULE.glob("examples/*/main.tf"))
NEEDED = ("terraform", "cloudinit")
FOREIGN = ("AWS_", "TF_VAR_", "TF_CLI_ARGS", "TF_LOG")
REATTACH = "TF_REATTACH_PROVIDERS"
NO_PROVIDER = re.compile(r"Error: Failed to (query available provider packages|install provider)")
PLAIN = hcl2.SerializationOptions(with_comments=False, explicit_blocks=False, strip_string_quotes=True)


class Stack(NamedTuple):
    """An initialised copy of the module."""

    folder: Path
    environment: Mapping[str, str]

    @property
    def provider(self) -> Path:
        """The AWS provider's program."""
        return next(self.folder.glob(".terraform/providers/*/hashicorp/aws/*/*/terraform-provider-aws*"))

    @contextmanager
    def with_one_provider(self) -> Iterator["Stack"]:
        """Keep one provider running, for tests that mock it. Its starts would take half of their time."""
        with (
            TemporaryDirectory() as folder,
            subprocess.Popen(
                [self.provider, "-debug"],
                env={**self.environment, "TMPDIR": folder},
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                text=True,
            ) as process,
        ):
            try:
                address = next((line.split("'")[1] for line in process.stdout or () if f"{REATTACH}=" in line), "")
                yield self._replace(environment={**self.environment, REATTACH: address})
            finally:
                process.kill()

    def init(self, folder: str = ".") -> subprocess.CompletedProcess[str]:
        """Run `terraform init`, which may download the provider.

        The lock then loses its checksums. Otherwise each later command would check the provider's whole gigabyte again.
        """
        command = ["terraform", "init", "-backend=false", "-input=false"]
        done = isolation.download(command, cwd=self.folder / folder, env=dict(self.environment))
        if (lock := self.folder / folder / ".terraform.lock.hcl").exists():
            lock.write_text(re.sub(r"hashes = \[[^]]*\]", "", lock.read_text()))
        return done

    def run(self, *arguments: str, folder: str = ".") -> subprocess.CompletedProcess[str]:
        """Run Terraform in this folder of the module."""
        return subprocess.run(
            ["terraform", *arguments],
            check=False,
            capture_output=True,
            text=True,
            cwd=self.folder / folder,
            env=dict(self.environment),
        )


class NoTerraform(Exception):
    """Something that the tests need is missing. The message says what."""


def copied(root: Path, folder: str = ".") -> Stack:
    """Make a copy in `root` into which Terraform may write, and initialise it in `folder`. The checkout stays unchanged."""
    if not shutil.which("terraform"):
        raise NoTerraform("NO TERRAFORM: install it to have the stack tested")
    for name in NEEDED:
        shutil.copytree(CHECKOUT / name, root / name, ignore=shutil.ignore_patterns(".terraform*", "*.tfstate*", "*.tfvars"))
    stack = Stack(root / "terraform" / folder, environment())
    done = stack.init()
    if done.returncode != 0 and not NO_PROVIDER.search(done.stderr):
        raise AssertionError(f"terraform init failed ({done.returncode}):\n{done.stderr}")
    if done.returncode != 0:
        raise NoTerraform(f"NO AWS PROVIDER: terraform init says: {reason(done.stderr)}")
    return stack


def environment() -> Mapping[str, str]:
    """Return an environment without the user's credentials and region.

    It has a cache for the provider, unless the user has set one.
    """
    kept = {name: value for name, value in os.environ.items() if not name.startswith(FOREIGN)}
    if not kept.keys() & {"TF_CLI_CONFIG_FILE", "TF_PLUGIN_CACHE_DIR"} and not (Path.home() / ".terraformrc").exists():
        kept_at = CACHE / "terraform"
        kept_at.mkdir(parents=True, exist_ok=True)
        # The copy has no lock file. Without one, Terraform would not use the cache.
        kept |= {"TF_PLUGIN_CACHE_DIR": str(kept_at), "TF_PLUGIN_CACHE_MAY_BREAK_DEPENDENCY_LOCK_FILE": "1"}
    # The provider describes 1,500 resources in each run, and garbage collection would take a quarter of its time.
    kept |= {"GOGC": "off", "GOMEMLIMIT": "2GiB"}
    own = {"CHECKPOINT_DISABLE": "1", "TF_IN_AUTOMATION": "1", "TF_CLI_ARGS": "-no-color", "TF_REGISTRY_DISCOVERY_RETRY": "0"}
    return {**kept, **own}


def reason(error: str) -> str:
    """Return the paragraph under Terraform's last heading, in one line."""
    return " ".join(error.rpartition("Error: ")[2].split("\n\n")[1].split())


@cache
def read(path: Path) -> dict[str, Any]:
    with path.open(encoding="utf-8") as file:
        found: dict[str, Any] = hcl2.load(file, serialization_options=PLAIN)
    return found


def blocks(kind: str, folder: Path = MODULE) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield (name, block) for every block of a kind with one label, such as variables."""
    for path in sorted(folder.glob("*.tf")):
        for block in read(path).get(kind, ()):
            yield from block.items()


def resources(folder: Path = MODULE) -> dict[str, Mapping[str, Any]]:
    """Return the resources by address."""
    return {f"{kind}.{name}": body for kind, named in blocks("resource", folder) for name, body in named.items()}


def local_values() -> dict[str, Any]:
    """Return every local value, as it is written."""
    found = [block for path in sorted(MODULE.glob("*.tf")) for block in read(path).get("locals", ())]
    return {name: value for block in found for name, value in block.items()}


def as_text(value: Any) -> str:
    """Return a value with all its content as text, to search for a word."""
    return json.dumps(value)
