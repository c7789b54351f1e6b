"""Break code on purpose, and list each change that no test notices: `make mutants`.

It breaks the code that protects data, or with --advice the code that alarms and advises.

mutmut makes the changes. Its own runner is not used: it skips properties, runs every test that calls a mutant's function, which
is most of the simulation, and takes a timeout on the clock for a kill. cosmic-ray's runs all tests anew for each mutant.

A stopped run continues as long as zkboot's code has not changed. After a new test, only the mutants that live are played again.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from multiprocessing import get_context
from tempfile import TemporaryDirectory

import pytest

from tests.lab.cache import CACHE_DIR
from tests.tools.mutants.drawing import draw, files_in_scope, files_that_advise, without_each_guard
from tests.tools.mutants.judging import KILLED, Judge, Verdict
from tests.tools.mutants.tracing import ROOT, Trace, Tracer
from tests.tools.report.code import digest
from tests.tools.report.played import Results

# The quick tests of these suites judge. They start no ZooKeeper, so a mutant that only a test on real servers notices lives here.
# Each has the kind of concurrency that coverage.py follows in it. With both at once, Python 3.11 can spin forever.
JUDGES = {"unit": "thread", "sim": "greenlet", "servers/tls": "thread", "servers/remote": "thread", "servers/migrate": "thread"}
# The quick tests that reach the code that alarms and advises. Some of them start ZooKeeper.
ADVICE_JUDGES = {
    "unit/cli unit/migrate unit/monitoring unit/remote unit/backup/test_backup_age_file.py servers/migrate servers/remote"
    " servers/tls/test_secrets.py servers/test_adoption_checks_on_servers.py servers/test_log_search.py"
    " servers/test_prometheus.py servers/test_quick_check_on_servers.py": "thread",
    "sim/test_adopt.py sim/test_closed_ports.py sim/test_offered_steps.py sim/test_status_truth.py": "greenlet",
}
# These play thousands of schedules. They would take most of the time of the tracing, and are too dear to judge a mutant.
LEFT_OUT = (
    "tests/sim/test_simulated_against_real.py",
    "tests/sim/test_clauses.py",
    "tests/sim/test_progress.py",
    "tests/sim/test_random.py",
    "tests/sim/test_sim.py",
    "tests/sim/test_soak.py",
)


def run_pytest(plugin: object, judges: Iterable[str]) -> None:
    """Run pytest in a fork, so that the next run inherits no threads and no cached results."""
    paths = [str(ROOT / "tests" / judge) for judge in " ".join(judges).split()]
    options = ["-qq", "--tb=no", "--disable-warnings", "-p", "no:cacheprovider", "--timeout=90", "-m", "not slow and not long"]
    with TemporaryDirectory(prefix="mutants-") as folder:
        arguments = [*options, f"--basetemp={folder}/tests", *(f"--ignore={ROOT / file}" for file in LEFT_OUT), *paths]
        process = get_context("fork").Process(target=lambda: sys.exit(pytest.main(arguments, plugins=[plugin])))
        process.start()
        with suppress(KeyboardInterrupt):  # the fork gets it too, and ends first
            process.join()
        process.join()
    if process.exitcode == pytest.ExitCode.TESTS_FAILED:
        print("The tests that have failed without a mutant are left out, until their files change.", flush=True)
    elif process.exitcode not in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
        sys.exit("The run was stopped. The next run continues here.")


def main() -> int:
    parser = argparse.ArgumentParser(prog="make mutants", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seed", type=int, default=1, help="the same seed draws the same mutants (default: 1)")
    parser.add_argument("--count", type=int, default=300, help="how many mutants are drawn (default: 300)")
    parser.add_argument("--only", default="", metavar="PATHS", help="beginnings of paths, with commas: restore,zookeeper/disk")
    parser.add_argument("--seconds", type=float, default=4, help="the CPU time of the tests for one mutant (default: 4)")
    parser.add_argument("--guards", action="store_true", help="take out each guard once, instead of drawing mutants")
    parser.add_argument("--advice", action="store_true", help="break the code that alarms and advises")
    options = parser.parse_args()
    judges = ADVICE_JUDGES if options.advice else JUDGES
    beginnings = [f"zkboot/{path.strip()}" for path in options.only.split(",")]
    in_scope = files_that_advise() if options.advice else files_in_scope(options.guards)
    for beginning in beginnings:
        if not any(file.startswith(beginning) for file in in_scope):
            parser.error(f"no mutated file begins with {beginning}; tests/tools/mutants/drawing.py lists those that are left out")
    if options.count < 1:
        parser.error("--count must be 1 or more")
    files = [file for file in in_scope if file.startswith(tuple(beginnings))]
    mutants = without_each_guard(files) if options.guards else draw(files, options.seed, options.count)

    folder = CACHE_DIR / "mutants" / digest()[:16]
    traces = Results(folder / "traces.jsonl", lambda fields: Trace(**fields))
    verdicts = Results(folder / "verdicts.jsonl", lambda fields: Verdict(**fields))
    print("Tracing the lines that each new test executes.", flush=True)
    for suite, concurrency in judges.items():
        run_pytest(Tracer(traces, concurrency), [suite])
    run_pytest(Judge(mutants, list(traces.kept().values()), verdicts, options.seconds), judges)

    outcomes = {name: verdict.outcome for name, verdict in verdicts.kept().items()}
    living = sorted(
        (mutant for mutant in mutants if outcomes[mutant.name] != KILLED), key=lambda mutant: (mutant.file, mutant.lines[0])
    )
    print("\nThese mutants live. Write a test for each that changes behaviour, or delete its line:" if living else "")
    for mutant in living:
        print(f"{outcomes[mutant.name]:9}  {mutant.file}:{mutant.lines[0]}{mutant.name.removeprefix(mutant.file)}")
    counts = Counter(outcomes[mutant.name] for mutant in mutants)
    print(f"{len(living)} of {len(mutants)} mutants live:", ", ".join(f"{count} {outcome}" for outcome, count in counts.items()))
    return 0


if __name__ == "__main__":
    sys.exit(main())
