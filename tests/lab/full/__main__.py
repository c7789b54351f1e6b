"""Build a region of booted instances and play scenarios in it: `python -m tests.lab.full`.

`make lab`, `make lab-shell` and `make lab-down` use this program.

Exit codes: 0 every scenario succeeded, 1 a scenario failed or the lab cannot run here, 130 interrupted.
"""

import argparse
import os
import subprocess
import sys

from tests.lab.__main__ import HELP
from tests.lab.errors import LabError
from tests.lab.full.base import BASES
from tests.lab.isolation import isolate
from tests.lab.machines import CHECKOUT

INTERRUPTED_EXIT_CODE = 130
PROCESS_LAB_HINT = (
    "The process lab needs no root and runs the same stories: make demo KEEP=1, then python -m tests.lab; make test-long"
)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.lab.full", description="A region of booted instances.")
    commands = parser.add_subparsers(dest="command")
    run = commands.add_parser("run", help="build the image unless it is cached, launch three, tell the stories")
    run.add_argument("--keep", action="store_true", help="leave it running at the end, until Ctrl-C or `down`")
    run.add_argument("--only", default="", help="these stories alone, by name, with commas (none: an ensemble and nothing else)")
    build = commands.add_parser("image", help="build the image unless it is cached")
    check = commands.add_parser(
        "check", help="make aws-check in the lab; all further arguments are those of tests.tools.aws_check"
    )
    check.add_argument("--ami", choices=["ready"], help="take the lab's image of this checkout; without it, the check builds one")
    for command in (run, build, check):
        command.add_argument("--base", choices=BASES, default="debian", help="what the image is built from (debian)")
    commands.add_parser("down", help="end the lab, however it was left, and clean up after it")
    region = commands.add_parser(
        "region",
        help="python -m tests.lab for the lab that runs: region scale 5",
        epilog=HELP,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    region.add_argument("arguments", nargs=argparse.REMAINDER)
    typed = commands.add_parser(
        "typed", help="what an operator types for the lab that runs: typed terraform plan; none is a shell"
    )
    typed.add_argument("arguments", nargs=argparse.REMAINDER)
    shell = commands.add_parser("shell", help="a shell in an instance")
    shell.add_argument("instance", nargs="?", default="", help="its number from 1, or the beginning of its id; none lists them")
    options, further = parser.parse_known_args()
    if options.command == "check":
        options.arguments = further
    elif further:
        parser.error(f"unrecognized arguments: {' '.join(further)}")
    try:
        return COMMANDS[options.command or "run"](options)
    except LabError as error:
        print("\n".join([str(error), *getattr(error, "__notes__", ())]), file=sys.stderr)
        return 1


def command_run(options: argparse.Namespace) -> int:
    from tests.lab import interrupts

    set_up()
    interrupts.catch()
    try:
        from tests.lab.full.scenario_runner import run_scenarios

        return 0 if run_scenarios(options.only, options.keep, BASES[options.base]) else 1
    except KeyboardInterrupt:
        print("\nstopped: the region, its instances and all that ran on them; nothing else was touched")
        return INTERRUPTED_EXIT_CODE


def command_image(options: argparse.Namespace) -> int:
    set_up()
    from tests.lab.full.image import ensure_image

    print(ensure_image(print, chosen=BASES[options.base]).layers[-1])
    return 0


def command_check(options: argparse.Namespace) -> int:
    from tests.lab import interrupts

    set_up()
    interrupts.catch()
    try:
        from tests.lab.full.check import run_aws_check

        return run_aws_check(options.arguments, options.ami == "ready", BASES[options.base])
    except KeyboardInterrupt:
        return INTERRUPTED_EXIT_CODE


def command_down(options: argparse.Namespace) -> int:
    from tests.lab.full.down import tear_down

    return 0 if tear_down(print) else 1


def command_shell(options: argparse.Namespace) -> int:
    from tests.lab.full.shell import enter_instance, format_instance, running_instances

    running = running_instances()
    if not options.instance:
        print(
            "\n".join(format_instance(number, instance) for number, instance in enumerate(running, 1))
            or "no instance of the full lab runs"
        )
        return 0
    return enter_instance(running, options.instance)


def command_region(options: argparse.Namespace) -> int:
    from tests.lab.full.shell import enter_region

    return enter_region(options.arguments)


def command_typed(options: argparse.Namespace) -> int:
    from tests.lab.full.shell import exec_operator_command

    return exec_operator_command(options.arguments)


def set_up() -> None:
    """Install the tools, then leave this machine's network. Raises LabError if the full lab cannot run here."""
    if subprocess.run([str(CHECKOUT / "tests/setup/lab")], cwd=CHECKOUT, env=os.environ, check=False).returncode:
        raise LabError(PROCESS_LAB_HINT)
    isolate()


COMMANDS = {
    "run": command_run,
    "image": command_image,
    "check": command_check,
    "down": command_down,
    "shell": command_shell,
    "region": command_region,
    "typed": command_typed,
}

if __name__ == "__main__":
    sys.exit(main())
