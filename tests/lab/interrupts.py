"""Handling of Ctrl-C: the first interrupt starts the cleanup, and later interrupts are ignored."""

import os
import signal
import sys
import threading
from types import FrameType
from typing import TYPE_CHECKING, NoReturn

if TYPE_CHECKING:
    from sys import UnraisableHookArgs

ENDINGS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
AGAIN = 0.05  # seconds


def catch() -> None:
    sys.unraisablehook = _discarded
    for number in ENDINGS:
        signal.signal(number, _interrupt)


def ignore() -> None:
    for number in ENDINGS:
        signal.signal(number, signal.SIG_IGN)


def _interrupt(number: int, frame: FrameType | None) -> NoReturn:
    ignore()
    raise KeyboardInterrupt


def _discarded(what: "UnraisableHookArgs") -> None:
    """Repeat an interrupt that Python has discarded.

    At some places Python discards exceptions, so the interrupt has ended nothing.
    """
    if what.exc_type is KeyboardInterrupt:
        catch()
        threading.Timer(AGAIN, os.kill, (os.getpid(), signal.SIGINT)).start()
    else:
        sys.__unraisablehook__(what)
