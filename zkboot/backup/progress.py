"""This module shows the progress of a long step as a bar on the terminal.

A log gets only one line for each step, which the caller writes.
"""

import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TextIO

from zkboot.text import span

MIB = 1 << 20
EVERY = 0.1
CELLS = 24
FEWEST = 4  # with room for fewer cells, no bar is drawn
AT_ONCE = 1.0  # the throttle does not sleep at first, so that a small backup is quick
REST = 2.0
LONGEST_REST = 0.2
CLEARED = "\r\x1b[K"

screen: TextIO | None = None  # the command line sets this variable if it runs on a terminal
_awaited: ContextVar[Callable[[], None]] = ContextVar("awaited", default=lambda: None)


@contextmanager
def kept(keep: Callable[[], None]) -> Iterator[None]:
    """Call `hook` at each progress update inside this block, for example to throttle the work or to send a heartbeat."""
    before = _awaited.set(keep)
    try:
        yield
    finally:
        _awaited.reset(before)


def resting() -> Callable[[], None]:
    """Return a hook for `call_on_progress` that sleeps twice as long as the work since its last call took.

    A server on the same machine then hardly notices the work. Priorities alone do not protect the server, because they count only
    within one session or one control group.
    """
    began = time.monotonic()
    before = began

    def rest() -> None:
        nonlocal before
        now = time.monotonic()
        if now - began > AT_ONCE:
            time.sleep(min(REST * (now - before), LONGEST_REST))
        before = time.monotonic()

    return rest


@contextmanager
def shown(what: str, total: int, of: str = "") -> Iterator[Callable[[int], None]]:
    """Show a bar for a step of `total` bytes, or of `total` items called `unit_name`. The bar is removed at the end.

    The context yields a function, which the caller calls with the number of bytes or items done since the last call.
    """
    keep = _awaited.get()
    if screen is None:
        yield lambda count: keep()
        return
    bar = _Bar(screen, what, total, of)

    def moved(count: int) -> None:
        keep()
        bar.moved(count)

    try:
        yield moved
    finally:
        screen.write(CLEARED)
        screen.flush()


class _Bar:
    def __init__(self, terminal: TextIO, what: str, total: int, of: str) -> None:
        self._terminal = terminal
        self._what = what
        self._total = max(total, 1)
        self._of = of
        self._done = 0
        self._began = time.monotonic()
        self._drawn = 0.0

    def moved(self, count: int) -> None:
        self._done += count
        now = time.monotonic()
        if now - self._drawn >= EVERY:
            self._drawn = now
            columns = shutil.get_terminal_size().columns - 1
            self._terminal.write(CLEARED + line(self._what, self._done, self._total, now - self._began, columns, self._of))
            self._terminal.flush()


def line(what: str, done: int, total: int, seconds: float, columns: int, of: str = "") -> str:
    """Return the line with the bar, such as `copying [######------------------]  25% 1 of 4 MiB, 2 MiB/s, 2 s left`.

    On a narrow terminal the bar is shorter.
    """
    part = min(done / total, 1.0)
    rate = done / max(seconds, 0.001)
    left = f", {span((total - done) / rate)} left" if 0 < done < total else ""
    unit, name = _choose_unit(total, of)
    told = f"{part:4.0%} {done / unit:.0f} of {total / unit:.0f} {name}, {rate / unit:.0f} {name}/s{left}"
    room = min(CELLS, columns - len(f"{what} [] {told}"))
    cells = int(part * room)
    bar = f"[{'#' * cells}{'-' * (room - cells)}] " if room >= FEWEST else ""
    return f"{what} {bar}{told}"[:columns]


def _choose_unit(total: int, unit_name: str) -> tuple[int, str]:
    """Return the size and the label of the unit in which progress is shown."""
    if unit_name:
        return 1, unit_name
    if total >= MIB:
        return MIB, "MiB"
    return 1024, "KiB"
