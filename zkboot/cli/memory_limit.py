"""Ends a command before it takes the memory that this instance's server needs.

A thread watches the process, whether a timer, Run Command or `sudo` has started it. A limit of the kernel would not do: a control
group kills without a message or a cleanup, a resource limit passes to each server that zkboot starts, and neither lets a restore
use the memory of a stopped server. If the memory runs out faster than the thread looks, the kernel kills the command first.
"""

import gc
import os
import signal
import sys
import threading
from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import NoReturn

from zkboot.cli.command_support import format_error_line
from zkboot.errors import EXIT_FAILED, EndedBySignal, UnknownFact, ZkbootError
from zkboot.settings import sizing
from zkboot.settings.keys import Settings
from zkboot.settings.loading import load_settings_with_origins
from zkboot.settings.sizing import MIB
from zkboot.text import format_size
from zkboot.zookeeper.process import procfs, raised_heap

LIMITED_BY_THEIR_UNITS = ("stream", "ship")  # these commands run all the time, and have systemd's MemoryMax
LIMIT_SIGNAL = signal.SIGUSR2
POLL_SECONDS = 0.1
UNCHECKED_BYTES = 128 * MIB  # most commands stay below this size, so they never pay for a check
GROWTH_STEP_BYTES = 16 * MIB  # only growth causes a check, so a restore can start its server with the memory that it still has
CLEANUP_BYTES = 64 * MIB  # a command that grows by this much after the signal is ended without its cleanup

MIN_LIMIT_BYTES = 256 * MIB
SYSTEM_BYTES = 352 * MIB  # for the rest of the JVM, the other services and the kernel

ADVICE = (
    "name a smaller subtree, give history a later --since, or run history, show and top on your own machine; "
    "other work needs a larger instance type (docs/memory-limit.md)"
)


def compute_limit_bytes(total_bytes: int, heap: str = "") -> int:
    """Return how much of an instance's memory a command may use while the server runs, whose heap may become full."""
    heap_bytes = sizing.parse_jvm_size(heap or sizing.compute_heap_size(total_bytes))
    return max(total_bytes - int(heap_bytes * sizing.SERVER_BYTES_PER_HEAP_BYTE) - SYSTEM_BYTES, MIN_LIMIT_BYTES)


def read_limit_bytes(settings: Settings) -> int:
    """Return how much memory a command may use beside this instance's server. Raises OSError."""
    total_bytes = sizing.read_total_memory_bytes()
    return compute_limit_bytes(total_bytes, raised_heap.read_server_heap(settings, total_bytes))


@contextmanager
def limit_memory(options: Namespace) -> Iterator[None]:
    """End the block as a signal would, if it takes too much memory. Raises ZkbootError then."""
    watcher = _MemoryWatcher(options)
    previous_handler = signal.signal(LIMIT_SIGNAL, _raise_on_signal)
    try:
        try:
            if options.command not in LIMITED_BY_THEIR_UNITS:
                threading.Thread(target=watcher.watch, daemon=True).start()
            yield
        finally:
            watcher.stop()
    except EndedBySignal as ended:
        if not watcher.problem:
            raise
        progress = f" ({ended.remaining_work})" if ended.remaining_work else ""
        raise ZkbootError(watcher.problem + progress, ADVICE) from ended
    finally:
        signal.signal(LIMIT_SIGNAL, previous_handler)


def _raise_on_signal(*_: object) -> NoReturn:
    raise EndedBySignal(LIMIT_SIGNAL)


class _MemoryWatcher:
    def __init__(self, options: Namespace) -> None:
        self.problem = ""  # why the command was ended
        self._options = options
        self._stopped = threading.Event()
        self._signal_lock = threading.Lock()

    def stop(self) -> None:
        """Stop watching. No signal is sent after this call."""
        with self._signal_lock:
            self._stopped.set()

    def watch(self) -> None:
        # A machine without /proc, or without the settings of a node, is no member.
        with suppress(OSError, ZkbootError):
            used_bytes = max(procfs.read_own_memory_bytes(), UNCHECKED_BYTES)
            while not self.problem:
                used_bytes = self._wait_until_above(used_bytes + GROWTH_STEP_BYTES)
                if not used_bytes:
                    return
                gc.enable()  # `__main__` has turned it off for short commands
                self.problem = self._describe_excess(used_bytes)
            self._end_command()

    def _wait_until_above(self, size_bytes: int) -> int:
        """Return the memory of this process once it is above that size; 0 if the command ends first."""
        while not self._stopped.wait(POLL_SECONDS):
            if (used_bytes := procfs.read_own_memory_bytes()) > size_bytes:
                return used_bytes
        return 0

    @cached_property
    def _settings(self) -> Settings:
        return load_settings_with_origins(self._options.config, self._options.set).settings

    def _describe_excess(self, used_bytes: int) -> str:
        """Return why a command of this size must end; "" if it may go on."""
        if self._settings.node.service == "systemd":  # otherwise a server that this process starts would inherit the score
            procfs.offer_to_oom_killer(os.getpid())
        ended = f"the memory limit has ended this command at {format_size(used_bytes)} of memory"
        total_bytes = sizing.read_total_memory_bytes()
        available_bytes = sizing.read_available_memory_bytes()
        if available_bytes < total_bytes * sizing.MIN_AVAILABLE_SHARE:  # several commands may run at once
            return f"{ended}, because this instance has only {format_size(available_bytes)} left"
        limit_bytes = read_limit_bytes(self._settings)
        if used_bytes > limit_bytes and self._may_server_run():
            return f"{ended}, because a command may use only {format_size(limit_bytes)} beside this instance's server"
        return ""

    def _may_server_run(self) -> bool:
        from zkboot.zookeeper.process import server_service

        try:
            return server_service.from_settings(self._settings).uptime_seconds() is not None
        except UnknownFact:
            return True

    def _end_command(self) -> None:
        with self._signal_lock:
            if not self._stopped.is_set():
                signal.pthread_kill(threading.main_thread().ident or 0, LIMIT_SIGNAL)
        # The cleanup may wait for another thread, which keeps growing.
        if self._wait_until_above(procfs.read_own_memory_bytes() + CLEANUP_BYTES):
            with suppress(OSError):
                print(format_error_line(ZkbootError(self.problem, ADVICE), self._options.json), file=sys.stderr, flush=True)
            os._exit(EXIT_FAILED)
