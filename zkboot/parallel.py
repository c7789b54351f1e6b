"""This module runs calls in daemon threads, so that Ctrl-C never waits for a call that hangs."""

from collections import deque
from collections.abc import Callable, Iterable
from concurrent.futures import Future, wait
from contextvars import copy_context
from threading import Thread
from typing import TypeVar

T = TypeVar("T")
R = TypeVar("R")


def read(function: Callable[[T], R], items: Iterable[T], at_once: int) -> list[R]:
    """Call the function for all items in threads, and return the results in the items' order. The function's errors are raised.

    Python waits for the threads of an executor before it exits. It does not wait for daemon threads, so Ctrl-C ends zkboot at
    once, even if a store does not answer.
    """
    waiting = deque((item, Future[R]()) for item in items)
    results = [result for _, result in waiting]

    def work() -> None:
        while waiting:
            try:
                item, result = waiting.popleft()
            except IndexError:  # another thread was faster
                return
            try:
                result.set_result(function(item))
            except BaseException as error:
                result.set_exception(error)

    for _ in results[:at_once]:
        Thread(target=work, daemon=True).start()
    try:
        return [result.result() for result in results]
    finally:
        waiting.clear()


def beside(slow: Callable[[], R], meanwhile: Callable[[], object], every: float) -> R:
    """Run `task` in a thread, call `heartbeat` every `interval_seconds`, and return the task's result or raise its error.

    As in `map_in_threads`, Ctrl-C does not wait for the thread.
    """
    result = Future[R]()

    def work() -> None:
        try:
            result.set_result(slow())
        except BaseException as error:
            result.set_exception(error)

    Thread(target=copy_context().run, args=(work,), daemon=True).start()
    while wait([result], every).not_done:
        meanwhile()
    return result.result()
