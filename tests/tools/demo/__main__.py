"""Play the demo: `python -m tests.tools.demo [--keep]`. Ctrl-C stops everything that the demo started, and nothing else.

Exit codes: 0 every state was reached and no acknowledged write is missing, 1 otherwise, 130 interrupted.
"""

import argparse
import sys

from tests.lab import interrupts
from tests.lab.isolation import isolate

INTERRUPTED = 130
STOPPED = "stopped: the region, its machines and all that ran on them; nothing else was touched"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.tools.demo", description="An ensemble that builds and heals itself.")
    parser.add_argument("--keep", action="store_true", help="leave the region running at the end, until Ctrl-C")
    options = parser.parse_args()
    isolate()
    interrupts.catch()
    try:
        # The lab's imports take a second. A Ctrl-C during them ends the demo as at any other moment.
        from tests.tools.demo.story import tell

        whole = tell(options.keep)
    except KeyboardInterrupt:
        print(f"\n{STOPPED}")
        return INTERRUPTED
    if options.keep:
        print(f"\n{STOPPED}")
    return 0 if whole else 1


if __name__ == "__main__":
    sys.exit(main())
