"""A shell in an instance of a lab that runs in another terminal."""

import json
import os
import sys
from pathlib import Path
from typing import NamedTuple

from tests.lab import processes
from tests.lab.errors import LabError
from tests.lab.full.apply import OPERATOR_ENVIRONMENT_FILE, STACK_FOLDER
from tests.lab.full.hypervisor import container_init_pid
from tests.lab.full.machine import NAMESPACES, PATH
from tests.lab.full.owners import running_labs
from tests.lab.region import LAB_DIR


def enter_region(arguments: list[str]) -> int:
    """Replace this process with the lab's own command line, in the network of the running lab.

    Raises LabError if no lab runs, or several.
    """
    pid, folder = find_running_lab()
    enter = ["nsenter", "--target", str(pid), "--net", "--", sys.executable, "-m", "tests.lab", "--region", folder.name]
    os.execvp("nsenter", [*enter, *arguments])


def exec_operator_command(command: list[str]) -> int:
    """Replace this process with a command (terraform, aws, zkboot) in the folder of the running lab's stack.

    Raises LabError if no lab runs, or several, or if the lab has no stack.
    """
    pid, folder = find_running_lab()
    file = folder / STACK_FOLDER / OPERATOR_ENVIRONMENT_FILE
    if not file.exists():
        raise LabError("the lab that runs has no stack of Terraform's: it has said why")
    typed = json.loads(file.read_text())
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    enter = ["nsenter", "--target", str(pid), "--net", f"--wdns={typed['folder']}", "--", *(command or ["bash"])]
    os.execvpe("nsenter", enter, {**os.environ, **typed["environment"], "PATH": path})


def find_running_lab() -> tuple[int, Path]:
    """Return the process and the folder of the running lab."""
    labs = running_labs()
    if len(labs) != 1:
        names = ", ".join(folder.name for folder in labs.values())
        raise LabError(f"several labs run: {names}" if labs else "no lab runs here: start one with make lab KEEP=1")
    (lab,) = labs.items()
    return lab


class RunningInstance(NamedTuple):
    instance: str
    hostname: str
    init: int  # the process id of its PID 1, outside the container


def running_instances() -> list[RunningInstance]:
    """Return the running instances of `make lab` in the order of their launch. If no lab runs, return the instances of tests."""
    running = []
    folders = running_labs().values() or LAB_DIR.glob("10.77-*")
    files = [file for folder in folders for file in folder.glob("i-*/instance.json")]
    for file in sorted(files, key=lambda file: file.stat().st_mtime):
        nspawn = processes.read_pid_file(file.parent / "nspawn.pid")
        if nspawn and processes.is_alive(nspawn) and (init := container_init_pid(nspawn)):
            running.append(RunningInstance(file.parent.name, json.loads(file.read_text())["hostname"], init))
    return running


def format_instance(number: int, instance: RunningInstance) -> str:
    return f"{number}  {instance.instance}  {instance.hostname}"


def enter_instance(running: list[RunningInstance], wanted: str) -> int:
    """Replace this process with a shell in the instance. Raises LabError if `wanted` names no instance, or several."""
    by_number = running[int(wanted) - 1 : int(wanted)] if wanted.isdecimal() and int(wanted) else []
    chosen = by_number or [instance for instance in running if instance.instance.startswith(wanted)]
    if len(chosen) != 1:
        here = "\n".join(format_instance(number, instance) for number, instance in enumerate(running, 1))
        raise LabError(f"{wanted}: {'several instances begin so' if chosen else 'no such instance'}; there are\n{here}")
    clean = ["env", "--chdir=/root", "-i", f"PATH={PATH}", "HOME=/root", "LANG=C.UTF-8", f"TERM={os.environ.get('TERM', 'dumb')}"]
    os.execvp("nsenter", ["nsenter", "--target", str(chosen[0].init), *NAMESPACES, "--", *clean, "bash", "--login"])
