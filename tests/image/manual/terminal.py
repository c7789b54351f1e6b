"""A newcomer's terminal beside a region of booted instances: a copy of the checkout, a profile, and the real tools."""

import json
import os
import pty
import re
import select
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from tests.lab import isolation
from tests.lab.errors import NotPossibleHere
from tests.lab.full.apply import CIDR, PROVIDER_SETTINGS
from tests.lab.full.check import FILESYSTEM_MIRROR_CONFIG
from tests.lab.full.region import HEAP, FullRegion
from tests.lab.iam import ADMIN_KEY, ADMIN_SECRET
from tests.lab.machines import CHECKOUT
from tests.lab.manual import code_lines
from tests.lab.region import REGION
from tests.lab.settings import FAST_SETTINGS, LONG_TIMEOUTS, deep_merge
from tests.lab.terraform import NoTerraform, copy_and_init_module

COMMAND_TIMEOUT_SECONDS = 900.0  # seconds for one command
SMALL_EXAMPLE = "examples/small"
OWN_ROOT = "../orders"  # the README's folder with the `module` block


def shell_commands(text: str) -> Iterator[str]:
    """Yield the commands in the text's `sh` blocks. A command goes on while a quote is open, and after a pipe."""
    command = ""
    for line in (line for line in code_lines(text, "sh") if not line.startswith("# ")):
        command += f"{line.partition('   # ')[0].rstrip()}\n"
        if not command.count("'") % 2 and not line.endswith("|"):
            yield command.strip()
            command = ""


class Terminal:
    """A terminal in which the manual's commands are typed. `answers` has what the newcomer types after each prompt.

    Raises NotPossibleHere if a tool is missing.
    """

    def __init__(self, region: FullRegion, home: Path, answers: Mapping[str, str]) -> None:
        version = shutil.which("aws") and subprocess.run(["aws", "--version"], capture_output=True, text=True, check=False).stdout
        if not (version or "").startswith("aws-cli/2"):
            raise NotPossibleHere("NO AWS CLI 2: install it to have the manual typed")
        self.region, self.answers, self.checkout = region, answers, home / "zkboot"
        try:
            stack = copy_and_init_module(self.checkout, SMALL_EXAMPLE)
        except NoTerraform as error:
            raise NotPossibleHere(str(error)) from None
        # The region's network does not lead to a registry, so the typed `init` finds the provider in a mirror.
        (stack.folder / ".terraform").rename(home / "mirror")
        (home / "terraform.rc").write_text(FILESYSTEM_MIRROR_CONFIG.format(home / "mirror/providers"))
        keys = f"aws_access_key_id = {ADMIN_KEY}\naws_secret_access_key = {ADMIN_SECRET}"
        (home / "aws").write_text(f"[profile sandbox]\nregion = {REGION}\n{keys}\n")
        self.environment = {
            **stack.environment,
            "TF_CLI_CONFIG_FILE": str(home / "terraform.rc"),
            "AWS_CONFIG_FILE": str(home / "aws"),
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_ENDPOINT_URL": region.endpoint,
            "AWS_PAGER": "",
            "UV_TOOL_DIR": str(home / "tools"),
            "UV_TOOL_BIN_DIR": str(home / "bin"),
            "PATH": f"{home}/bin:{os.environ['PATH']}",
        }
        self._adapt_stacks()

    def _adapt_stacks(self) -> None:
        """Tell both stacks where the region's AWS is, and make their instances as fast and small as the lab's."""
        settings = deep_merge(
            {"aws": {"endpoint_url": self.region.endpoint}, "zookeeper": {"heap": HEAP}}, deep_merge(FAST_SETTINGS, LONG_TIMEOUTS)
        )
        arguments = {"settings": settings, **({"data_volume": None} if self.region.no_volumes else {})}
        override = {"module": {"zookeeper": arguments}}
        for name, content in {
            f"{OWN_ROOT}/lab.tf.json": {"provider": {"aws": PROVIDER_SETTINGS}},
            f"{OWN_ROOT}/lab_override.tf.json": override,
            f"terraform/{SMALL_EXAMPLE}/lab_override.tf.json": {"provider": {"aws": PROVIDER_SETTINGS}, **override},
            f"terraform/{SMALL_EXAMPLE}/lab.auto.tfvars.json": {"cidr": CIDR},
        }.items():
            self.save(name, json.dumps(content))

    def save(self, name: str, text: str) -> None:
        """Write a file, as with an editor. `name` is relative to the checkout."""
        path = (self.checkout / name).resolve()
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)

    def commit_checkout(self) -> str:
        """Make the checkout a git repository, which stands for the company's git server. Returns the commit's hash."""
        author = "-c user.name=reader -c user.email=reader@example.com -c commit.gpgsign=false"
        self.type(f"git init --quiet && git add . && git {author} commit --quiet --no-verify --message Import")
        return self.type("git rev-parse HEAD").strip()

    def type(self, command: str, until: str = "") -> str:
        """Return what the terminal shows. The command must succeed, unless it gets Ctrl-C when it has shown `until`."""
        print(f"$ {command}", flush=True)
        if command.startswith("export "):
            self.environment |= dict(word.split("=") for word in command.split()[1:])
            return ""
        if command.startswith("uv "):
            return self._install(command)
        if command == "make ami":
            return self._take_the_labs_image()
        screen, side = pty.openpty()
        ends = {"stdin": side, "stdout": side, "stderr": side, "start_new_session": True}
        with subprocess.Popen(["bash", "-o", "pipefail", "-c", command], cwd=self.checkout, env=self.environment, **ends) as run:
            os.close(side)
            try:
                shown = self._watch(screen, until)
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(run.pid, signal.SIGINT)
                os.close(screen)
        print(shown[-6000:] if command.startswith("terraform") else shown, flush=True)
        assert re.search(until, shown) if until else run.returncode == 0, f"{command} ended with {run.returncode}"
        return shown

    def _watch(self, screen: int, until: str) -> str:
        """Read the screen and answer each prompt, until the command has ended or has shown `until`."""
        shown, deadline = "", time.monotonic() + COMMAND_TIMEOUT_SECONDS
        with suppress(OSError):  # Linux reports this when the command has ended
            while not (until and re.search(until, shown)):
                assert select.select([screen], [], [], max(deadline - time.monotonic(), 0))[0], f"no end after: {shown[-3000:]}"
                shown += os.read(screen, 1 << 16).decode(errors="replace").replace("\r", "")
                for answer in (answer for prompt, answer in self.answers.items() if shown.endswith(prompt)):
                    os.write(screen, f"{answer}\n".encode())
        return shown

    def _install(self, command: str) -> str:
        """Run a `uv` command in the real checkout, with access to the package registry."""
        done = isolation.download([Path(sys.executable).with_name("uv"), *shlex.split(command)[1:]], CHECKOUT, self.environment)
        assert done.returncode == 0, done.stderr
        return done.stderr

    def _take_the_labs_image(self) -> str:
        """A build takes minutes, and the lab's image comes from the same template. So Packer only reads the typed values.

        Returns the image's id.
        """
        assert self.region.image is not None
        (self.checkout / "build").mkdir(exist_ok=True)
        manifest = json.loads((self.region.image.layers[-1].parent / "ami.json").read_text())
        image_id = self.region.register(self.region.image)
        manifest["builds"][-1]["artifact_id"] = f"{REGION}:{image_id}"
        (self.checkout / "build/ami.json").write_text(json.dumps(manifest))
        self.type(f"packer inspect -var-file=image.pkrvars.hcl {CHECKOUT}/packer | grep var.session_manager.*true")
        return image_id
