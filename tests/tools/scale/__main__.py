"""`python -m tests.tools.scale`: measure a turn of 3 to 255 members, and beside up to 1,000 clusters."""

import argparse
import sys

from rich import box
from rich.console import Console
from rich.table import Table

from tests.lab import interrupts, isolation
from tests.tools.scale.measure import CLUSTERS, SIZES, Cost, Row, cost, measure
from tests.tools.scale.world import ensemble, other_clusters

COLUMNS = (
    "members",
    "record",
    "to parse it",
    "policy",
    "calls, healthy",
    "bytes, healthy",
    "turn, healthy",
    "calls, no quorum",
    "bytes, no quorum",
    "turn, no quorum",
)


def main() -> int:
    argparse.ArgumentParser(prog="python -m tests.tools.scale", description=(__doc__ or "").partition(": ")[2]).parse_args()
    isolation.isolate()
    isolation.forget_aws_settings()
    interrupts.catch()
    console = Console(highlight=False, width=None if sys.stdout.isatty() else 170)
    try:
        tell(console)
    except KeyboardInterrupt:
        console.print("stopped")
        return 130
    return 0


def tell(console: Console) -> None:
    rows = []
    for size in SIZES:
        with ensemble(size) as of:
            rows.append(measure(of))
        console.print(f"{size} members: {rows[-1].healthy.called} calls, {rows[-1].alone.called} without a quorum")
    crowded = clusters()
    console.print(table(COLUMNS, [cells(row) for row in rows]))
    console.print(table(("clusters in the bucket", "calls, healthy", "calls, no quorum"), crowded_cells(crowded)))


def clusters() -> dict[int, tuple[Cost, Cost]]:
    """Measure an ensemble of three while other clusters are added to its bucket."""
    found = {}
    with ensemble(3) as of:
        for count in CLUSTERS:
            other_clusters(count - 1)
            found[count] = cost(of, serves=True), cost(of, serves=False)
    return found


def cells(row: Row) -> list[str]:
    return [
        str(row.members),
        f"{row.record:,} B",
        f"{row.parse:.2f} ms",
        f"{row.healthy.decide:.2f} ms",
        *(text for c in (row.healthy, row.alone) for text in (str(c.called), f"{c.bytes:,}", f"{c.turn:.0f} ms")),
    ]


def crowded_cells(crowded: dict[int, tuple[Cost, Cost]]) -> list[list[str]]:
    return [[f"{count:,}", str(healthy.called), str(alone.called)] for count, (healthy, alone) in crowded.items()]


def table(columns: tuple[str, ...], rows: list[list[str]]) -> Table:
    found = Table(box=box.SIMPLE_HEAD)
    for name in columns:
        found.add_column(name, justify="right", no_wrap=True)
    for row in rows:
        found.add_row(*row)
    return found


if __name__ == "__main__":
    sys.exit(main())
