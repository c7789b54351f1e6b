"""`make apps`: real applications through each fault, in the lab, with the shipped timers. It prints the table of the manual.

Exit codes: 0 the work of every program that was tried is right, 1 otherwise, 2 usage, 130 interrupted.
"""

import argparse
import shutil
import sys

from tests.lab import interrupts, isolation
from tests.lab.errors import LabError, NotPossibleHere
from tests.lab.machines import CHECKOUT
from tests.lab.network import Namespaces
from tests.lab.region import Region
from tests.tools.apps import libraries, servers
from tests.tools.apps.faults import FAULTS, Fault, shipped_timers, three
from tests.tools.apps.program import Failed, Program, built
from tests.tools.apps.run import Cell, play

FOLDER = CHECKOUT / "build/apps"
PROGRAMS: tuple[type[Program], ...] = (
    *(libraries.Kazoo, libraries.Java, libraries.Curator, libraries.CuratorDefaults, libraries.C, libraries.Go),
    *(libraries.GoDefaults, libraries.GoBalanced, servers.Kafka, servers.Solr, servers.HBase, servers.ClickHouse),
)


def available(program: type[Program]) -> bool:
    print(f"preparing {program.name}", flush=True)
    try:
        return all(built(source) for source in (program.source, *program.needs) if source)
    except NotPossibleHere as error:
        print(f"{program.name} is not tried: {error}", file=sys.stderr)
        return False


def run(programs: list[type[Program]], faults: list[Fault]) -> bool:
    if not (tried := list(filter(available, programs))):
        return False
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir(parents=True)
    print(f"starting three members and the programs; their logs are in {FOLDER}", flush=True)
    cells: dict[tuple[str, str], Cell] = {}
    try:
        with Region(Namespaces()) as region:
            for fault, column in zip(faults, play(three(region, shipped_timers()), tried, faults, FOLDER), strict=True):
                for program, cell in zip(tried, column, strict=True):
                    cells[program.name, fault.name] = cell
                    print(f"{fault.title}: {program.name}: {cell.text}", flush=True)
    finally:
        print(f"\n| | {' | '.join(fault.title for fault in faults)} |\n|{'---|' * (len(faults) + 1)}")
        for program in programs:
            row = (cells.get((program.name, fault.name), Cell("not tried")).text for fault in faults)
            print(f"| {program.title} | {' | '.join(row)} |")
    return all(cell.well for cell in cells.values())


def main() -> int:
    known = [one.name for one in (*PROGRAMS, *FAULTS)]
    parser = argparse.ArgumentParser(prog="python -m tests.tools.apps", description="Real applications through each fault.")
    parser.add_argument("--only", default="", help=f"these programs and faults alone, with commas: {', '.join(known)}")
    only = set(parser.parse_args().only.split(",")) - {""}
    if unknown := only - set(known):
        parser.error(f"there is no {min(unknown)!r}: ONLY takes {', '.join(known)}")
    programs = [one for one in PROGRAMS if one.name in only] or list(PROGRAMS)
    faults = [one for one in FAULTS if one.name in only] or list(FAULTS)
    isolation.isolate()
    interrupts.catch()
    try:
        return 0 if run(programs, faults) else 1
    except (Failed, LabError) as error:
        print("\n".join([str(error), *getattr(error, "__notes__", ())]), file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    sys.exit(main())
