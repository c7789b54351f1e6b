"""The check's stack and image. Everything that a later call needs to remove them is in one folder below build/."""

import fcntl
import json
import os
import shlex
import shutil
import signal
import subprocess
from collections.abc import Callable, Container, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from tests.tools.aws_check.errors import CommandFailed

CHECKOUT = Path(__file__).resolve().parents[3]
CHECKS = CHECKOUT / "build/aws-check"
# What is copied: the copy can still be destroyed after the checkout has changed.
NEEDED = ("terraform", "cloudinit", "tests/tools/aws_check/stack")
LEFT_OUT = shutil.ignore_patterns(".terraform*", "*.tfstate*", "*.tfvars", "tests")
BUILD = CHECKOUT / "packer/build"
FACTS = "check.json"
VARIABLES = "check.auto.tfvars.json"
NETWORK = "aws_route_table_association.this"  # with all that it depends on
WAITING = ": Still "  # Terraform says so every ten seconds
LAST_LINES = 30
LOOK_EVERY = 1.0  # seconds
QUIET = {"CHECKPOINT_DISABLE": "1", "TF_IN_AUTOMATION": "1", "TF_CLI_ARGS": "-no-color"}
NO_CHANGES, CHANGES = 0, 2  # exit codes of `terraform plan -detailed-exitcode`


class Stack:
    """One check's folder: its name, its region and Terraform's state. Only one process at a time has it.

    `moves` gets the last line of a command that still runs.
    """

    moves: Callable[[str], None] = staticmethod(lambda line: None)

    def __init__(self, folder: Path) -> None:
        """Raises BlockingIOError while another process has this folder, or Terraform still works in it."""
        self.folder = folder
        self.log = folder.with_suffix(".log")  # beside the report, and stays like it
        self._held = open(folder / FACTS)  # noqa: SIM115 - until this process and those that it started have ended
        fcntl.flock(self._held, fcntl.LOCK_EX | fcntl.LOCK_NB)
        self.facts: dict[str, Any] = json.loads((folder / FACTS).read_text())
        self._root = next(folder.glob("tests/**/aws_check/stack"), folder / NEEDED[-1])  # 0.8.0 left it one folder higher

    @classmethod
    def create(cls, name: str, place: Mapping[str, str]) -> "Stack":
        """Make the folder of a new check. `place` has its account, region and endpoint."""
        folder = CHECKS / name
        for needed in NEEDED:
            shutil.copytree(CHECKOUT / needed, folder / needed, ignore=LEFT_OUT)
        (folder / FACTS).write_text(json.dumps({"name": name, **place}))
        return cls(folder)

    @property
    def name(self) -> str:
        return str(self.facts["name"])

    @property
    def region(self) -> str:
        return str(self.facts["region"])

    @property
    def emulated(self) -> str:
        """The address of the emulated region, or "" for AWS."""
        return str(self.facts["endpoint"])

    def build_image(self, *arguments: str) -> str:
        """Let Packer build the image in the check's own network, and return its id.

        build/ami.json stays as it was, because other stacks may read it.
        """
        chosen = self.choose()
        # Packer prefers every argument to its environment, and later arguments to earlier ones. So `arguments` can change the
        # defaults, but not what makes sure that the image is removed again.
        defaults = {
            "PKR_VAR_subnet_id": self._apply(f"-target={NETWORK}")["subnet"],
            "PKR_VAR_instance_type": chosen["instance_type"],
            "PKR_VAR_tags": json.dumps(chosen["tags"], ensure_ascii=False),
        }
        fixed = (f"check={self.name}", "name_prefix=check-zkboot", f"region={self.region}", "copy_regions=[]", "users=[]")
        manifest = self.folder / "ami.json"
        own = [f"-var={variable}" for variable in (*fixed, f"manifest={manifest}")]
        command = [str(BUILD), "-var=session_manager=true", *arguments, *own]
        self.run("packer build", command, variables={**defaults, **os.environ})
        told = json.loads(manifest.read_text())
        (made,) = [build for build in told["builds"] if build["packer_run_uuid"] == told["last_run_uuid"]]
        return dict(part.split(":") for part in made["artifact_id"].split(","))[self.region]

    def choose(self, **variables: Any) -> dict[str, Any]:
        """Set these variables of the stack besides the earlier ones, and return all."""
        file = self._root / VARIABLES
        chosen = {**(json.loads(file.read_text()) if file.exists() else {}), "name": self.name, **variables}
        file.write_text(json.dumps(chosen, indent=1))
        return chosen

    def apply(self, **variables: Any) -> dict[str, Any]:
        """Apply the stack with these variables besides the earlier ones, and return its outputs."""
        self.choose(**variables)
        return self._apply()

    def _apply(self, *arguments: str) -> dict[str, Any]:
        if not (self._root / ".terraform.lock.hcl").exists():
            self._terraform("init", "-input=false")
        self._terraform("apply", "-input=false", "-auto-approve", *arguments)
        outputs = json.loads(self._terraform("output", "-json"))
        return {name: output["value"] for name, output in outputs.items()}

    def changes(self) -> str:
        """Return what a second plan would change, or "" for nothing."""
        done = self._terraform("plan", "-input=false", "-detailed-exitcode", accepted=(NO_CHANGES, CHANGES))
        lines = [line.strip(" #") for line in done.splitlines() if line.strip().startswith("# ")]
        return "; ".join(lines)

    def destroy(self) -> None:
        """Without an image Terraform cannot plan. Only the network exists then, and it is removed by its tag."""
        if (self._root / "terraform.tfstate").exists() and "ami" in self.choose():
            self._terraform("destroy", "-input=false", "-auto-approve")

    def forget(self) -> None:
        """Remove the folder, once nothing of the check is left in AWS."""
        shutil.rmtree(self.folder)

    def note(self, text: str) -> None:
        """Add to the log what the report cannot have in full."""
        with open(self.log, "a", encoding="utf-8") as log:
            log.write(f"\n# {text}\n")

    def _terraform(self, *arguments: str, accepted: Container[int] = (0,)) -> str:
        return self.run(f"terraform {arguments[0]}", ["terraform", *arguments], accepted, where=self._root)

    def run(
        self,
        what: str,
        command: list[str],
        accepted: Container[int] = (0,),
        variables: Mapping[str, str] = {},
        *,
        where: Path = CHECKOUT,
        meanwhile: Callable[[], None] = lambda: None,
    ) -> str:
        """Run a command and return its output, which the log has too. Ctrl-C ends it in order. Raises CommandFailed."""
        environment = {**os.environ, **variables, **QUIET, "AWS_REGION": self.region}
        with open(self.log, "a+", encoding="utf-8", errors="replace") as log:
            log.write(f"\n$ {shlex.join(command)}\n")
            log.flush()
            began = log.tell()
            # In a session of its own: Ctrl-C at the terminal reaches this process only.
            process = subprocess.Popen(
                command,
                cwd=where,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                pass_fds=[self._held.fileno()],
            )
            try:
                while process.poll() is None:
                    with suppress(subprocess.TimeoutExpired):
                        process.wait(LOOK_EVERY)
                    self.moves(self.log.read_text(errors="replace").rstrip().rpartition("\n")[2])
                    meanwhile()
            except BaseException:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGINT)
                process.wait()
                raise
            log.seek(began)
            said = log.read()
        if process.returncode not in accepted:
            last = "\n".join([line for line in said.splitlines() if WAITING not in line][-LAST_LINES:])
            raise CommandFailed(f"{what} ended with {process.returncode}:\n{last}\nAll it said: {self.log}")
        return said


def kept(place: Mapping[str, str]) -> tuple[list[Stack], set[str]]:
    """Return the checks in this place that have ended and were not removed, and the names of those that still run."""
    ended, running = [], set()
    for file in sorted(CHECKS.glob(f"*/{FACTS}")):
        if place.items() <= json.loads(file.read_text()).items():
            try:
                ended.append(Stack(file.parent))
            except BlockingIOError:
                running.add(file.parent.name)
    return ended, running
