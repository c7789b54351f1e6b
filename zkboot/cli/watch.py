"""The repeated display for --watch: in place on a terminal, and one text after the other in a pipe or a file."""

import gc
import signal
import sys
import time
from collections.abc import Callable
from shutil import get_terminal_size
from typing import NoReturn

from zkboot.cli.command_support import format_error_line
from zkboot.errors import EXIT_USAGE, SettingsError, UnknownFact, ZkbootError

ANSI_CURSOR_HOME = "\x1b[H"
ANSI_CLEAR_LINE = "\x1b[K"
ANSI_CLEAR_BELOW = "\x1b[J"


def redraw_forever(render: Callable[[], str], interval_seconds: float, as_json: bool) -> NoReturn:
    """Show the text that `render` returns, at each interval, until Ctrl-C. Most errors are shown too, and do not end the loop."""
    gc.enable()
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C is the usual end: no message
    in_place = sys.stdout.isatty() and not as_json
    if in_place:
        print("\n" * get_terminal_size().lines, end="")  # what is on the screen moves up, and can still be read there
    while True:
        try:
            text = render()
        except SettingsError:
            raise
        except ZkbootError as error:
            if error.exit_code == EXIT_USAGE and isinstance(error, UnknownFact):  # asking again may cost an MFA code each time
                raise
            text = format_error_line(error, as_json)
        if not as_json:
            text = f"{time.strftime('%Y-%m-%d %H:%M:%S UTC', time.gmtime())}\n{text}"
        print(fit_to_screen(text, *get_terminal_size()) if in_place else text, end="" if in_place else "\n", flush=True)
        time.sleep(interval_seconds)


def fit_to_screen(text: str, columns: int, rows: int) -> str:
    """Return the text with the escape codes that draw it over the previous text.

    If the terminal has too few rows, lines in the middle are left out. The last line stays, because it says whether an operator
    must do something.
    """
    lines = text.splitlines()
    # Indented lines belong to the one above.
    last_entry = max(number for number, line in enumerate(lines) if not line.startswith(" "))
    # The cursor stays on the last row.
    free_rows = rows - 1 - sum(_count_wrapped_rows(line, columns) for line in lines[last_entry:])
    shown: list[str] = []
    for line in lines[:last_entry]:
        free_rows -= _count_wrapped_rows(line, columns)
        if free_rows < 0:
            shown[-1:] = ["..."]
            break
        shown.append(line)
    drawn = "".join(f"{line}{ANSI_CLEAR_LINE}\n" for line in [*shown, *lines[last_entry:]])
    return f"{ANSI_CURSOR_HOME}{drawn}{ANSI_CLEAR_BELOW}"


def _count_wrapped_rows(line: str, columns: int) -> int:
    return max(-(-len(line) // columns), 1)
