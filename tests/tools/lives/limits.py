"""The limits of steps and memory within which each command must end."""

import resource
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from types import FrameType
from typing import Any

from tests.tools.lives.oracle import Violation

UNCOUNTED_CPU_SECONDS = 0.2  # counting is slow, so it begins only after this time
MAX_STEPS = 1_000_000  # lines of Python
MAX_MEMORY_BYTES = 128 << 20


@contextmanager
def limit_steps() -> Iterator[None]:
    """Raise Violation in the block if it takes too many steps. A slow machine alone cannot cause that."""
    steps = count()

    def count_step(frame: FrameType, event: str, argument: object) -> Any:
        if next(steps) > MAX_STEPS:
            raise Violation("no end", f"still in {frame.f_code.co_qualname} after {MAX_STEPS:,} steps")
        return count_step

    def begin_counting(signal_number: int, frame: FrameType | None) -> None:
        sys.settrace(count_step)
        while frame:
            frame.f_trace = count_step
            frame = frame.f_back

    tracer = sys.gettrace()
    handler = signal.signal(signal.SIGVTALRM, begin_counting)
    # The timer repeats, because Python ends the tracing, and drops the error, if the last step is in a finalizer.
    signal.setitimer(signal.ITIMER_VIRTUAL, UNCOUNTED_CPU_SECONDS, UNCOUNTED_CPU_SECONDS)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, handler)
        sys.settrace(tracer)


@contextmanager
def limit_memory() -> Iterator[None]:
    """Raise Violation if the process grows too much during the block. Only Linux enforces this limit."""
    limits = resource.getrlimit(resource.RLIMIT_AS)
    if sys.platform == "linux" and limits[0] == resource.RLIM_INFINITY:
        used_bytes = int(Path("/proc/self/statm").read_text().split()[0]) * resource.getpagesize()
        resource.setrlimit(resource.RLIMIT_AS, (used_bytes + MAX_MEMORY_BYTES, limits[1]))
    try:
        try:
            yield
        finally:
            resource.setrlimit(resource.RLIMIT_AS, limits)
    except MemoryError:
        raise Violation("no end", f"{MAX_MEMORY_BYTES >> 20} MiB of memory are not enough") from None
