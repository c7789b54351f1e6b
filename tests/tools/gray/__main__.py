"""Measures with production's timing how soon zkboot heals half-dead servers, and that overload restarts nothing."""

import argparse

from tests.lab.isolation import isolate
from tests.lab.region import Region
from tests.lab.settings import FASTER, merged
from tests.tools.gray import stories
from zkboot.settings.keys import KEYS

PRODUCTION = {table: {key: KEYS[f"{table}.{key}"].default for key in keys} for table, keys in FASTER.items()}


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.tools.gray", description=__doc__)
    parser.add_argument("fault", choices=[*stories.FAULTS, "overload"])
    parser.add_argument("--minutes", type=float, default=30, help="of overload")
    options = parser.parse_args()
    isolate()
    with Region() as region:
        zk = region.group(3, settings=merged(PRODUCTION, stories.SMALL_BATCHES if options.fault == "overload" else {}))
        zk.wait_serving(3)
        if options.fault == "overload":
            late = stories.overload(zk, 60 * options.minutes)
            print(f"{options.minutes:g} minutes of overload, in which {late} test writes timed out: 0 restarts")
        else:
            print(f"{options.fault}: clients of all members write again after {stories.heals(zk, options.fault):.0f} s")


if __name__ == "__main__":
    main()
