"""The result of a measurement, and its text."""

from collections.abc import Callable, Generator, Sequence
from statistics import median
from typing import Any, NamedTuple

from rich.table import Table

Step = Callable[[str], None]  # called before each sample with a description of the next step


class Figure(NamedTuple):
    """One figure. `ours` and `by_hand` are samples in `unit`. Without `by_hand`, there is no comparison."""

    what: str
    unit: str
    ours: tuple[float, ...]
    by_hand: tuple[float, ...] = ()
    against: str = ""

    @property
    def ratio(self) -> float | None:
        return median(self.ours) / median(self.by_hand) if self.by_hand else None


Figures = Generator[Figure, None, None]


def as_json(figure: Figure) -> dict[str, Any]:
    medians = {"median": median(figure.ours), "median_by_hand": median(figure.by_hand) if figure.by_hand else None}
    return {**figure._asdict(), **medians, "ratio": figure.ratio}


def heading() -> Table:
    return columns("medians (least to most)", "zkboot", "by hand", "ratio", "by hand is")


def row(figure: Figure) -> Table:
    ratio = f"{figure.ratio:.2f}" if figure.ratio is not None else ""
    return columns(figure.what, told(figure.ours, figure.unit), told(figure.by_hand, figure.unit), ratio, figure.against)


def columns(*cells: str) -> Table:
    """Return one line of a table that grows with each figure."""
    table = Table.grid(padding=(0, 2))
    table.add_column(width=58)
    for width in (24, 24, 6):
        table.add_column(width=width, justify="right", no_wrap=True)
    table.add_column()
    table.add_row(*cells)
    return table


def told(samples: Sequence[float], unit: str) -> str:
    if not samples:
        return ""
    least, middle, most = min(samples), median(samples), max(samples)
    if least == most:
        return f"{middle:,.0f} {unit}" if middle == int(middle) else f"{middle:,.3g} {unit}"
    digits = 0 if most >= 100 else 1 if most >= 10 else 2
    return f"{middle:.{digits}f} {unit} ({least:.{digits}f} to {most:.{digits}f})"
