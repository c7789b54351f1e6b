"""This module logs the message of each cycle. A message that stays the same is logged again every 30 seconds at most."""

import json
import os
import time
from collections.abc import Callable
from typing import TextIO

from zkboot.text import format_time

REPEAT_INTERVAL_SECONDS = 30.0


class DeduplicatingLogger:
    """A logger that is called with each cycle's message, and with fields for the JSON output.

    A message that is logged again gets the time for which it has lasted.
    """

    def __init__(
        self,
        stream: TextIO,
        format_line: "Callable[[float, str, dict[str, object]], str]",
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        self._stream = stream
        self._format_line = format_line
        self._monotonic = monotonic
        self._current_message = ""
        self._current_since = 0.0
        self._logged_at: dict[str, float] = {}  # the time of each message of the last half minute

    def __call__(self, message: str, **fields: object) -> None:
        now = self._monotonic()
        if message != self._current_message:
            self._current_message = message
            self._current_since = now
        self._logged_at = {
            logged: logged_at for logged, logged_at in self._logged_at.items() if now - logged_at < REPEAT_INTERVAL_SECONDS
        }
        if message in self._logged_at:
            return
        self._logged_at[message] = now
        if now > self._current_since:
            fields["seconds"] = round(now - self._current_since)
        try:
            self._stream.write(self._format_line(time.time(), message, fields) + "\n")
            self._stream.flush()
        except OSError:
            # The command continues without output, because other members may already have stopped for it.
            redirect_to_devnull(self._stream)


def redirect_to_devnull(stream: TextIO) -> None:
    """Drop all further output to a stream that fails, because its reader has ended or its disk is full."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())


def format_text_line(now: float, message: str, fields: dict[str, object]) -> str:
    duration = f" (for {fields['seconds']} s)" if "seconds" in fields else ""
    return f"{format_time(now)} {message}{duration}"


def format_json_line(now: float, message: str, fields: dict[str, object]) -> str:
    """Return a line of JSON with `time`, `message` and the fields."""
    return json.dumps({"time": format_time(now), "message": message, **fields}, default=str)
