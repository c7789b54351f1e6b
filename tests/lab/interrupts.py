"""Handling of Ctrl-C: the first interrupt starts the cleanup, and later interrupts are ignored."""

import os
import signal
import sys
import threading
from types import FrameType
from typing import TYPE_CHECKING, NoReturn

if TYPE_CHECKING:
    from sys import UnraisableHookArgs

TERMINATION_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
REPEAT_DELAY_SECONDS = 0.05  # seconds


def catch() -> None:
    sys.unraisablehook = _repeat_discarded_interrupt
    for number in TERMINATION_SIGNALS:
        signal.signal(number, _raise_interrupt_once)


def ignore() -> None:
    for number in TERMINATION_SIGNALS:
        signal.signal(number, signal.SIG_IGN)


def _raise_interrupt_once(number: int, frame: FrameType | None) -> NoReturn:
    ignore()
    raise KeyboardInterrupt


def _repeat_discarded_interrupt(unraisable: "UnraisableHookArgs") -> None:
    """Repeat an interrupt that Python has discarded.

    At some places Python discards exceptions, so the interrupt has ended nothing.
    """
    if unraisable.exc_type is KeyboardInterrupt:
        catch()
        threading.Timer(REPEAT_DELAY_SECONDS, os.kill, (os.getpid(), signal.SIGINT)).start()
    else:
        sys.__unraisablehook__(unraisable)
