"""Shows a text again and again: in place on a terminal, one after the other in a pipe or a file."""

import gc
import signal
import sys
import time
from collections.abc import Callable
from shutil import get_terminal_size
from typing import NoReturn

from zkboot.cli.shared import error_line
from zkboot.errors import USAGE, SettingsError, UnknownFact, ZkbootError

TOP, END_OF_LINE, REST = "\x1b[H", "\x1b[K", "\x1b[J"  # go to the top left corner; clear the rest of a line, of the screen


def repeat(look: Callable[[], str], pause: float, as_json: bool) -> NoReturn:
    """Show what `look` returns, every `pause` seconds, until Ctrl-C. It also shows errors, and goes on."""
    gc.enable()
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C is the usual end: no message
    in_place = sys.stdout.isatty() and not as_json
    if in_place:
        print("\n" * get_terminal_size().lines, end="")  # what is on the screen moves up, and can still be read there
    while True:
        try:
            text = look()
        except SettingsError:
            raise
        except ZkbootError as error:
            if error.exit_code == USAGE and isinstance(error, UnknownFact):  # asking again may cost an MFA code each time
                raise
            text = error_line(error, as_json)
        if not as_json:
            text = f"{time.strftime('%Y-%m-%d %H:%M:%S UTC', time.gmtime())}\n{text}"
        print(screen(text, *get_terminal_size()) if in_place else text, end="" if in_place else "\n", flush=True)
        time.sleep(pause)


def screen(text: str, columns: int, rows: int) -> str:
    """The text as it is drawn over the former one.

    If the terminal is too low for all lines, some in the middle are left out. The last one stays: it says whether an operator
    must do something.
    """
    lines = text.splitlines()
    end = max(number for number, line in enumerate(lines) if not line.startswith(" "))  # indented lines belong to the one above
    left = rows - 1 - sum(_height(line, columns) for line in lines[end:])  # the cursor stays on the last row
    shown: list[str] = []
    for line in lines[:end]:
        left -= _height(line, columns)
        if left < 0:
            shown[-1:] = ["..."]
            break
        shown.append(line)
    drawn = "".join(f"{line}{END_OF_LINE}\n" for line in [*shown, *lines[end:]])
    return f"{TOP}{drawn}{REST}"


def _height(line: str, columns: int) -> int:
    return max(-(-len(line) // columns), 1)
