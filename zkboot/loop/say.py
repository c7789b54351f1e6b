"""Prints the sentence of each turn. A sentence that stays the same is printed again every 30 seconds at most."""

import json
import os
import time
from collections.abc import Callable
from typing import TextIO

from zkboot.text import instant

REPEAT = 30.0  # seconds


class Say:
    """Called with the sentence of each turn, and facts for the JSON output. A repeated sentence gets its duration."""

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
        self._said: dict[str, float] = {}  # when each sentence of the last half minute was said

    def __call__(self, sentence: str, **facts: object) -> None:
        now = self._monotonic()
        if sentence != self._sentence:
            self._sentence, self._since = sentence, now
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
            mute(self._stream)  # continue without output, as other members may already have stopped for this command


def mute(stream: TextIO) -> None:
    """Drop all further output to a stream that fails, because its reader has ended or its disk is full."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())


def as_text(now: float, sentence: str, facts: dict[str, object]) -> str:
    """A line of text."""
    lasting = f" (for {facts['seconds']} s)" if "seconds" in facts else ""
    return f"{instant(now)} {sentence}{lasting}"


def as_json(now: float, sentence: str, facts: dict[str, object]) -> str:
    """A line of JSON: `time`, `message` and the facts."""
    return json.dumps({"time": instant(now), "message": sentence, **facts}, default=str)
