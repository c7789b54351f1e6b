"""The runs of a night. The other parts are the `long` tests, of which those with the marker `release` belong to the core."""

import json
import shlex
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple

from tests.tools.lives.__main__ import Result as Life
from tests.tools.mutants.listed_guards import read_guards
from tests.tools.report.played import Results
from tests.tools.sequences.play import Outcome as Sequence

FORGETFUL_NETWORK = "ZKBOOT_LAB_IDLE_LIMIT=20"  # `make aws-check LAB=1` always has such a network
NEWEST_PYTHON = "python3.15"
NEWEST_INTERPRETER = shlex.quote(shutil.which(NEWEST_PYTHON) or NEWEST_PYTHON)  # USER_PATH may not lead to it
USER_PATH = "/usr/local/bin:/usr/bin:/bin"  # Debian gives no sbin folder to a user who is not root
CORE_STORIES = ("kill", "terminate", "reboot", "majority", "restore", "znode")
# The whole check would take all that the core leaves of a night, so the long runs are divided.
OTHER_STORIES = (
    ("idle", "disk", "early", "grow", "shrink"),
    ("dead", "lost", "change"),
    ("back", "look", "rewind", "halt"),
    ("tls", "revoke", "restart", "balancer"),
)
GUARDED = dict.fromkeys("/".join(guard.file.split("/")[:2]).removeprefix("zkboot/") for guard in read_guards())


class Run(NamedTuple):
    """`modules` are the programs that the command starts. A change of one of them, or of what it imports, repeats the run."""

    command: str
    modules: tuple[str, ...] = ()
    is_core: bool = False


class SeededRun(NamedTuple):
    """Random stories, which are played in batches of `batch` new seeds until `minutes` are over."""

    command: str  # with {seed} and {count}
    replay: str  # with {seed}
    batch: int
    minutes: float
    read_failed_seeds: Callable[[Path], list[str]]  # from the folder with the results of a batch


class Plan(NamedTuple):
    runs: Mapping[str, Run]
    seeded_runs: Mapping[str, SeededRun]


def read_failed_schedules(folder: Path) -> list[str]:
    file = folder / "soak.json"
    return list(json.loads(file.read_text())["failed"]) if file.exists() else []


def read_failed_lives(folder: Path) -> list[str]:
    lives = Results(folder / "lives.jsonl", lambda fields: Life(**fields)).kept()
    return [seed for seed, life in lives.items() if life.bad]


def read_failed_sequences(folder: Path) -> list[str]:
    sequences = Results(folder / "sequences.jsonl", lambda fields: Sequence(**fields)).kept()
    return [name.split()[0] for name, sequence in sequences.items() if sequence.bad]


def list_aws_checks() -> dict[str, Run]:
    modules = ("tests.lab.full", "tests.tools.aws_check")
    runs = {"aws-check/core": Run(f"make aws-check LAB=1 ONLY={','.join(CORE_STORIES)}", modules, is_core=True)}
    for stories in OTHER_STORIES:
        runs[f"aws-check/{'+'.join(stories)}"] = Run(f"make aws-check LAB=1 AMI=ready ONLY={','.join(stories)}", modules)
    return runs


RUNS = {
    "checkov": Run("make checkov"),
    "demo": Run(f"make demo {FORGETFUL_NETWORK}", ("tests.tools.demo",)),
    "newest-python": Run(f"env PATH={USER_PATH} make test PYTHON={NEWEST_INTERPRETER} VENV=build/{NEWEST_PYTHON}"),
    **list_aws_checks(),
    "lab": Run(f"make lab {FORGETFUL_NETWORK}", ("tests.lab.full",)),
    "hardened": Run(f"make lab BASE=hardened {FORGETFUL_NETWORK}", ("tests.lab.full",)),
    "apps": Run(f"make apps {FORGETFUL_NETWORK}", ("tests.tools.apps",)),
    "crash": Run(f"make crash ONCE=1 {FORGETFUL_NETWORK}", ("tests.tools.crash",)),
    **{
        f"listed-guards/{path}": Run(f"make listed-guards ONLY={path}", ("tests.tools.mutants.listed_guards",))
        for path in GUARDED
    },
}
SEEDED_RUNS = {
    "soak": SeededRun(
        'make soak ARGS="--seed {seed} --count {count}"',
        ".venv/bin/python -m tests.lab.sim --seed {seed}",
        batch=500,
        minutes=8,
        read_failed_seeds=read_failed_schedules,
    ),
    "lives": SeededRun(
        "make lives SEED={seed} COUNT={count}",
        "make lives SEED={seed}",
        batch=300,
        minutes=4,
        read_failed_seeds=read_failed_lives,
    ),
    "sequences": SeededRun(
        f"make sequences SEED={{seed}} COUNT={{count}} JOBS=3 {FORGETFUL_NETWORK}",
        f"make sequences SEED={{seed}} COUNT=1 {FORGETFUL_NETWORK}",
        batch=3,
        minutes=8,
        read_failed_seeds=read_failed_sequences,
    ),
}
PLAN = Plan(RUNS, SEEDED_RUNS)
