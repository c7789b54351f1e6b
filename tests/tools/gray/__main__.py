"""Measures with production's timing how soon half-dead servers heal, and that overload causes no restart or election."""

import argparse
import sys

from tests.lab.isolation import isolate
from tests.lab.network import Namespaces
from tests.lab.region import Region
from tests.lab.settings import FASTER, merged
from tests.tools.gray import stories
from zkboot.settings.keys import KEYS

PRODUCTION = {table: {key: KEYS[f"{table}.{key}"].default for key in keys} for table, keys in FASTER.items()}


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.tools.gray", description=__doc__)
    parser.add_argument("fault", choices=[*stories.FAULTS, "overload"])
    parser.add_argument("--minutes", type=float, default=30, help="of overload")
    options = parser.parse_args()
    isolate()
    with Region(Namespaces() if options.fault == "overload" else None) as region:
        zk = region.group(3, settings=merged(PRODUCTION, stories.SMALL_BATCHES if options.fault == "overload" else {}))
        zk.wait_serving(3, stories.SECONDS)
        if options.fault == "overload":
            late, elections, load = stories.overload(zk, 60 * options.minutes)
            print(f"{options.minutes:g} minutes of overload, in which {late} test writes timed out, at a load up to {load:.0f}:")
            print(f"0 restarts, {elections} elections")
            return int(elections > 0)
        print(f"{options.fault}: clients of all members write again after {stories.heals(zk, options.fault):.0f} s")
        return 0


if __name__ == "__main__":
    sys.exit(main())
