"""Take out each safety check of listed_guards.toml in a temporary copy of the checkout, and require that its test fails.

The list has the checks that `make mutants GUARDS=1` cannot recognise: early returns, second reads, filters, the arguments of
a compare-and-set, and Terraform's conditions, dependencies and denials.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tomllib
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from pytest import ExitCode

ROOT = Path(__file__).parents[3]


class Guard(NamedTuple):
    file: str
    text: str
    replacement: str
    test: str


def read_guards() -> list[Guard]:
    listed = tomllib.loads(Path(__file__).with_suffix(".toml").read_text())
    return [Guard(file, *row) for file, rows in listed.items() for row in rows]


def copy_checkout(copy: Path) -> None:
    names = subprocess.check_output(["git", "ls-files", "--cached", "--others", "--exclude-standard"], cwd=ROOT, text=True)
    for name in names.splitlines():
        if (ROOT / name).is_file():
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, copy / name)


def run_test(copy: Path, test: str) -> int:
    command = [sys.executable, "-m", "pytest", "-x", f"tests/{test}"]
    environment = os.environ | {"PYTHONPATH": str(copy)}
    return subprocess.run(command, cwd=copy, env=environment, capture_output=True, check=False).returncode


@cache
def passes_unchanged(copy: Path, test: str) -> bool:
    return run_test(copy, test) == ExitCode.OK


def rewrite(path: Path, source: str) -> None:
    """Python would take its cached bytecode for a file that has the same size, and was written in the same second."""
    path.write_text(source)
    for bytecode in path.parent.glob(f"__pycache__/{path.stem}.*"):
        bytecode.unlink()


def judge(copy: Path, guard: Guard) -> str:
    path = copy / guard.file
    source = path.read_text() if path.exists() else ""
    if source.count(guard.text) != 1:
        return "outdated"
    if not passes_unchanged(copy, guard.test):
        return "undecided"
    rewrite(path, source.replace(guard.text, guard.replacement))
    code = run_test(copy, guard.test)
    rewrite(path, source)
    return {ExitCode.TESTS_FAILED: "killed", ExitCode.OK: "survived"}.get(code, "undecided")


def main() -> int:
    parser = argparse.ArgumentParser(prog="make listed-guards", description=__doc__)
    parser.add_argument("--only", default="", metavar="PATHS", help="beginnings of paths, with commas: terraform,upkeep/prune")
    beginnings = tuple(parser.parse_args().only.split(","))
    guards = [guard for guard in read_guards() if guard.file.removeprefix("zkboot/").startswith(beginnings)]
    if not guards:
        parser.error(f"no file in listed_guards.toml begins with {' or '.join(beginnings)}")
    killed = 0
    with TemporaryDirectory(prefix="guards-") as folder:
        copy_checkout(Path(folder))
        for number, guard in enumerate(guards, 1):
            outcome = judge(Path(folder), guard)
            killed += outcome == "killed"
            print(f"{number:4}/{len(guards)}  {outcome:9}  {guard.file}: {guard.text!r}", flush=True)
    print(f"{killed} of {len(guards)} checks are needed by their tests.")
    if killed < len(guards):
        print("outdated: the file does not have the text exactly once. undecided: the test fails anyway, or cannot run.")
    return int(killed < len(guards))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
