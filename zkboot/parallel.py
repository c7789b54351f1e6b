"""Does several things at the same time."""

from collections import deque
from collections.abc import Callable, Iterable
from concurrent.futures import Future, wait
from contextvars import copy_context
from threading import Thread
from typing import TypeVar

T = TypeVar("T")
R = TypeVar("R")


def read(function: Callable[[T], R], items: Iterable[T], at_once: int) -> list[R]:
    """The results of the function for all items, in their order. It raises what the function raises.

    Python waits for the threads of an executor before it ends. It does not wait for these, so Ctrl-C ends zkboot at once, also
    if a store does not answer.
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
    """The result of `slow`, or its error. While it runs, `meanwhile` is called after each `every` seconds.

    As in `read`, Ctrl-C does not wait for the thread.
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
