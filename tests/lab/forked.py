"""zkboot processes that are forks of their machine's init.

The init has already imported zkboot's modules, because imports take most of the time of a short cycle.
The init forks the zkboot processes that it starts itself. Scripts (cloud-init's commands) and typed commands run this file as a
program, in place of zkboot on the machine's path. This program sends its arguments and open files to the init through a socket.
It ends with the exit code of the zkboot process. If this program is killed, the init kills that zkboot process too.
The program imports no slow module, and runs without the interpreter's site packages.
"""

import gc
import json
import os
import signal
import socket
import sys
from collections.abc import Callable, Mapping, Sequence
from importlib import import_module
from typing import NoReturn

PRELOADED_SERVICES = {  # each AWS service, with one of its calls that lists by pages, if zkboot makes one
    "s3": "list_objects_v2",
    "ec2": "describe_instances",
    "autoscaling": "describe_auto_scaling_groups",
    "ssm": "",
}
PRELOADED_MODULES = ("_strptime", "encodings.idna", "jinja2", "kazoo.client", "tests.lab.node")
MAX_COMMAND_BYTES = 65536  # bytes, of a command line


def init_socket_address(init: int) -> str:
    """Return the abstract address (unix(7)) of a machine's init. The address ends with the init."""
    return f"\0zkboot-lab-{init}"


def preload() -> None:
    """Import zkboot's modules, build its parser, and load AWS's descriptions of the services that a cycle calls."""
    import pkgutil

    import boto3.session
    import botocore.session

    import zkboot
    from tests.lab.library_caches import add_caches_to_botocore

    add_caches_to_botocore()
    own = (module.name for module in pkgutil.walk_packages(zkboot.__path__, "zkboot."))
    for module in (*PRELOADED_MODULES, *own):
        import_module(module)
    from zkboot.aws.session import _get_shared_model_loader
    from zkboot.cli import parser

    built_parser = parser._build_parser()
    parser._build_parser = lambda: built_parser
    core = botocore.session.get_session()
    core.register_component("data_loader", _get_shared_model_loader())
    for service, paged in PRELOADED_SERVICES.items():
        client = boto3.session.Session("nobody", "nothing", region_name="eu-west-1", botocore_session=core).client(service)
        if paged:
            client.get_paginator(paged)
    gc.collect()
    gc.freeze()  # otherwise a fork that looks at the init's objects copies their memory


def run_zkboot_in_fork(arguments: Sequence[str], environment: Mapping[str, str], files: Sequence[int], folder: str) -> NoReturn:
    """Become this zkboot process in a fork of the init, and drop the init's own state.

    `files` are standard input, output and error.
    """
    import random

    from tests.lab import node

    signal.set_wakeup_fd(-1)
    for number in (signal.SIGCHLD, signal.SIGTERM, signal.SIGUSR1):
        signal.signal(number, signal.SIG_DFL)
    reset_files_and_cwd(files, folder)
    os.environ.clear()
    os.environ.update(environment)
    random.seed()
    sys.argv = ["zkboot", *arguments]
    exit_without_cleanup(run_to_exit_code(node.main))


def reset_files_and_cwd(files: Sequence[int], folder: str) -> None:
    """Keep only these files open, numbered from 0, and change to this working directory."""
    for descriptor, file in enumerate(files):
        os.dup2(file, descriptor)
    os.closerange(len(files), max(map(int, os.listdir("/proc/self/fd"))) + 1)
    os.chdir(folder)


def run_to_exit_code(program: Callable[[], int | None]) -> int:
    """Run the program to its end and return its exit code."""
    import traceback

    try:
        return program() or 0
    except SystemExit as ended:
        return int(ended.code or 0)
    except BaseException:
        traceback.print_exc()
        return 1


def exit_without_cleanup(code: int) -> NoReturn:
    """End the process as the interpreter does, but without freeing the init's imported modules.

    Freeing them took ten times as long as a short cycle.
    """
    import atexit
    import threading

    threading._shutdown()  # type: ignore[attr-defined]
    atexit._run_exitfuncs()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


def request_zkboot_from_init(init: int, arguments: Sequence[str]) -> int:
    """Ask the init to run zkboot. Returns the exit status in the form of subprocess."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
        connection.connect(init_socket_address(init))
        socket.send_fds(connection, [json.dumps([os.getcwd(), *arguments]).encode()], [0, 1, 2])
        return int(connection.recv(16) or 1)


if __name__ == "__main__":
    for number in (signal.SIGINT, signal.SIGPIPE):  # restore the system's default handling, which Python changes
        signal.signal(number, signal.SIG_DFL)
    if (code := request_zkboot_from_init(int(os.environ["ZKBOOT_LAB_INIT"]), sys.argv[1:])) < 0:
        os.kill(os.getpid(), -code)
    sys.exit(code)
