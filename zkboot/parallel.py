"""This module runs calls in daemon threads, so that Ctrl-C never waits for a call that hangs."""

from collections import deque
from collections.abc import Callable, Iterable
from concurrent.futures import Future, wait
from contextvars import copy_context
from threading import Thread
from typing import TypeVar

from zkboot.errors import UnknownFact

T = TypeVar("T")
R = TypeVar("R")


def map_in_threads(function: Callable[[T], R], items: Iterable[T], max_threads: int) -> list[R]:
    """Call the function for all items in threads, and return the results in the items' order. The function's errors are raised.

    Python waits for the threads of an executor before it exits. It does not wait for daemon threads, so Ctrl-C ends zkboot at
    once, even if a store does not answer.
    """
    queue = deque((item, Future[R]()) for item in items)
    futures = [future for _, future in queue]

    def run_queued() -> None:
        while queue:
            try:
                item, future = queue.popleft()
            except IndexError:  # another thread was faster
                return
            try:
                future.set_result(function(item))
            except BaseException as error:
                future.set_exception(error)

    for _ in futures[:max_threads]:
        Thread(target=run_queued, daemon=True).start()
    try:
        return [future.result() for future in futures]
    finally:
        queue.clear()


def run_with_heartbeat(task: Callable[[], R], heartbeat: Callable[[], object], interval_seconds: float) -> R:
    """Run `task` in a thread, call `heartbeat` every `interval_seconds`, and return the task's result or raise its error.

    As in `map_in_threads`, Ctrl-C does not wait for the thread.
    """
    future = Future[R]()

    def run_task() -> None:
        try:
            future.set_result(task())
        except BaseException as error:
            future.set_exception(error)

    Thread(target=copy_context().run, args=(run_task,), daemon=True).start()
    while wait([future], interval_seconds).not_done:
        heartbeat()
    return future.result()


def call_with_timeout(task: Callable[[], R], seconds: float, description: str) -> R:
    """Return the task's result or raise its error. After `seconds`, raise UnknownFact, and leave the task to its thread."""

    def give_up() -> None:
        raise UnknownFact(f"{description} has not ended within {seconds:.0f} s")

    return run_with_heartbeat(task, give_up, seconds)
