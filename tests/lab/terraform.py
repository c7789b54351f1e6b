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
from tests.lab.cache import CACHE_DIR

CHECKOUT = Path(__file__).resolve().parents[2]
MODULE_DIR = CHECKOUT / "terraform"
OBJECTS_DIR = MODULE_DIR / "objects"
EXAMPLES = sorted(path.parent for path in MODULE_DIR.glob("examples/*/main.tf"))
MODULE_FOLDERS = ("terraform", "cloudinit")
USER_VARIABLE_PREFIXES = ("AWS_", "TF_VAR_", "TF_CLI_ARGS", "TF_LOG")
REATTACH_VARIABLE = "TF_REATTACH_PROVIDERS"
NO_PROVIDER_PATTERN = re.compile(r"Error: Failed to (query available provider packages|install provider)")
HCL_OPTIONS = hcl2.SerializationOptions(with_comments=False, explicit_blocks=False, strip_string_quotes=True)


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
                address = next((line.split("'")[1] for line in process.stdout or () if f"{REATTACH_VARIABLE}=" in line), "")
                yield self._replace(environment={**self.environment, REATTACH_VARIABLE: address})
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


def copy_and_init_module(root: Path, folder: str = ".") -> Stack:
    """Make a copy in `root` into which Terraform may write, and initialise it in `folder`. The checkout stays unchanged."""
    if not shutil.which("terraform"):
        raise NoTerraform("the program terraform is not on the PATH")
    for name in MODULE_FOLDERS:
        shutil.copytree(CHECKOUT / name, root / name, ignore=shutil.ignore_patterns(".terraform*", "*.tfstate*", "*.tfvars"))
    stack = Stack(root / "terraform" / folder, terraform_environment())
    done = stack.init()
    if done.returncode != 0 and not NO_PROVIDER_PATTERN.search(done.stderr):
        raise AssertionError(f"terraform init failed ({done.returncode}):\n{done.stderr}")
    if done.returncode != 0:
        raise NoTerraform(f"NO AWS PROVIDER: terraform init says: {last_error_paragraph(done.stderr)}")
    return stack


def terraform_environment() -> Mapping[str, str]:
    """Return an environment without the user's credentials and region.

    It has a cache for the provider, unless the user has set one.
    """
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(USER_VARIABLE_PREFIXES)}
    if not inherited.keys() & {"TF_CLI_CONFIG_FILE", "TF_PLUGIN_CACHE_DIR"} and not (Path.home() / ".terraformrc").exists():
        plugin_cache = CACHE_DIR / "terraform"
        plugin_cache.mkdir(parents=True, exist_ok=True)
        # The copy has no lock file. Without one, Terraform would not use the cache.
        inherited |= {"TF_PLUGIN_CACHE_DIR": str(plugin_cache), "TF_PLUGIN_CACHE_MAY_BREAK_DEPENDENCY_LOCK_FILE": "1"}
    # The provider describes 1,500 resources in each run, and garbage collection would take a quarter of its time.
    inherited |= {"GOGC": "off", "GOMEMLIMIT": "2GiB"}
    own = {"CHECKPOINT_DISABLE": "1", "TF_IN_AUTOMATION": "1", "TF_CLI_ARGS": "-no-color", "TF_REGISTRY_DISCOVERY_RETRY": "0"}
    return {**inherited, **own}


def last_error_paragraph(error: str) -> str:
    """Return the paragraph under Terraform's last heading, in one line."""
    return " ".join(error.rpartition("Error: ")[2].split("\n\n")[1].split())


@cache
def read_hcl(path: Path) -> dict[str, Any]:
    with path.open(encoding="utf-8") as file:
        parsed: dict[str, Any] = hcl2.load(file, serialization_options=HCL_OPTIONS)
    return parsed


def hcl_blocks(kind: str, folder: Path = MODULE_DIR) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield (name, block) for every block of a kind with one label, such as variables."""
    for path in sorted(folder.glob("*.tf")):
        for block in read_hcl(path).get(kind, ()):
            yield from block.items()


def hcl_resources(folder: Path = MODULE_DIR) -> dict[str, Mapping[str, Any]]:
    """Return the resources by address."""
    return {f"{kind}.{name}": body for kind, named in hcl_blocks("resource", folder) for name, body in named.items()}


def local_values() -> dict[str, Any]:
    """Return every local value, as it is written."""
    local_blocks = [block for path in sorted(MODULE_DIR.glob("*.tf")) for block in read_hcl(path).get("locals", ())]
    return {name: value for block in local_blocks for name, value in block.items()}


def as_text(value: Any) -> str:
    """Return a value with all its content as text, to search for a word."""
    return json.dumps(value)
