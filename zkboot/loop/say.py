"""This module logs the message of each cycle. A message that stays the same is logged again every 30 seconds at most."""

import json
import os
import time
from collections.abc import Callable
from typing import TextIO

from zkboot.text import instant

REPEAT = 30.0


class Say:
    """A logger that is called with each cycle's message, and with fields for the JSON output.

    A message that is logged again gets the time for which it has lasted.
    """

    def __init__(
        self,
        stream: TextIO,
        write: "Callable[[float, str, dict[str, object]], str]",
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        self._stream = stream
        self._write = write
        self._monotonic = monotonic
        self._sentence = ""
        self._since = 0.0
        self._said: dict[str, float] = {}  # the time of each message of the last half minute

    def __call__(self, sentence: str, **facts: object) -> None:
        now = self._monotonic()
        if sentence != self._sentence:
            self._sentence = sentence
            self._since = now
        self._said = {said: at for said, at in self._said.items() if now - at < REPEAT}
        if sentence in self._said:
            return
        self._said[sentence] = now
        if now > self._since:
            facts["seconds"] = round(now - self._since)
        try:
            self._stream.write(self._write(time.time(), sentence, facts) + "\n")
            self._stream.flush()
        except OSError:
            # The command continues without output, because other members may already have stopped for it.
            mute(self._stream)


def mute(stream: TextIO) -> None:
    """Drop all further output to a stream that fails, because its reader has ended or its disk is full."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())


def as_text(now: float, sentence: str, facts: dict[str, object]) -> str:
    lasting = f" (for {facts['seconds']} s)" if "seconds" in facts else ""
    return f"{instant(now)} {sentence}{lasting}"


def as_json(now: float, sentence: str, facts: dict[str, object]) -> str:
    """Return a line of JSON with `time`, `message` and the fields."""
    return json.dumps({"time": instant(now), "message": sentence, **facts}, default=str)
