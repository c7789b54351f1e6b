"""This module shows the progress of a long step as a bar on the terminal.

A log gets only one line for each step, which the caller writes.
"""

import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TextIO

from zkboot.text import format_duration

MIB = 1 << 20
REDRAW_INTERVAL_SECONDS = 0.1
MAX_BAR_CELLS = 24
MIN_BAR_CELLS = 4  # with room for fewer cells, no bar is drawn
UNTHROTTLED_SECONDS = 1.0  # the throttle does not sleep at first, so that a small backup is quick
SLEEP_TO_WORK_RATIO = 2.0
MAX_SLEEP_SECONDS = 0.2
CLEAR_LINE = "\r\x1b[K"

output_terminal: TextIO | None = None  # the command line sets this variable if it runs on a terminal
_progress_hook: ContextVar[Callable[[], None]] = ContextVar("awaited", default=lambda: None)


@contextmanager
def call_on_progress(hook: Callable[[], None]) -> Iterator[None]:
    """Call `hook` at each progress update inside this block, for example to throttle the work or to send a heartbeat."""
    token = _progress_hook.set(hook)
    try:
        yield
    finally:
        _progress_hook.reset(token)


def make_throttle() -> Callable[[], None]:
    """Return a hook for `call_on_progress` that sleeps twice as long as the work since its last call took.

    A server on the same machine then hardly notices the work. Priorities alone do not protect the server, because they count only
    within one session or one control group.
    """
    started_at = time.monotonic()
    resumed_at = started_at

    def throttle() -> None:
        nonlocal resumed_at
        now = time.monotonic()
        if now - started_at > UNTHROTTLED_SECONDS:
            time.sleep(min(SLEEP_TO_WORK_RATIO * (now - resumed_at), MAX_SLEEP_SECONDS))
        resumed_at = time.monotonic()

    return throttle


@contextmanager
def show_progress_bar(label: str, total: int, unit_name: str = "") -> Iterator[Callable[[int], None]]:
    """Show a bar for a step of `total` bytes, or of `total` items called `unit_name`. The bar is removed at the end.

    The context yields a function, which the caller calls with the number of bytes or items done since the last call.
    """
    hook = _progress_hook.get()
    if output_terminal is None:
        yield lambda count: hook()
        return
    bar = _ProgressBar(output_terminal, label, total, unit_name)

    def advance(count: int) -> None:
        hook()
        bar.advance(count)

    try:
        yield advance
    finally:
        output_terminal.write(CLEAR_LINE)
        output_terminal.flush()


class _ProgressBar:
    def __init__(self, terminal: TextIO, label: str, total: int, unit_name: str) -> None:
        self._terminal = terminal
        self._label = label
        self._total = max(total, 1)
        self._unit_name = unit_name
        self._done = 0
        self._started_at = time.monotonic()
        self._drawn_at = 0.0

    def advance(self, count: int) -> None:
        self._done += count
        now = time.monotonic()
        if now - self._drawn_at >= REDRAW_INTERVAL_SECONDS:
            self._drawn_at = now
            columns = shutil.get_terminal_size().columns - 1
            self._terminal.write(
                CLEAR_LINE
                + format_progress_line(self._label, self._done, self._total, now - self._started_at, columns, self._unit_name)
            )
            self._terminal.flush()


def format_progress_line(label: str, done: int, total: int, seconds: float, columns: int, unit_name: str = "") -> str:
    """Return the line with the bar, such as `copying [######------------------]  25% 1 of 4 MiB, 2 MiB/s, 2 s left`.

    On a narrow terminal the bar is shorter.
    """
    fraction = min(done / total, 1.0)
    rate = done / max(seconds, 0.001)
    time_left = f", {format_duration((total - done) / rate)} left" if 0 < done < total else ""
    unit_size, unit_label = _choose_unit(total, unit_name)
    statistics = (
        f"{fraction:4.0%} {done / unit_size:.0f} of {total / unit_size:.0f} {unit_label},"
        f" {rate / unit_size:.0f} {unit_label}/s{time_left}"
    )
    bar_width = min(MAX_BAR_CELLS, columns - len(f"{label} [] {statistics}"))
    filled_cells = int(fraction * bar_width)
    bar = f"[{'#' * filled_cells}{'-' * (bar_width - filled_cells)}] " if bar_width >= MIN_BAR_CELLS else ""
    return f"{label} {bar}{statistics}"[:columns]


def _choose_unit(total: int, unit_name: str) -> tuple[int, str]:
    """Return the size and the label of the unit in which progress is shown."""
    if unit_name:
        return 1, unit_name
    if total >= MIB:
        return MIB, "MiB"
    return 1024, "KiB"
