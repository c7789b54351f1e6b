"""This module validates the fields of a JSON document while they are read. An error names the field and the invalid value."""

import json
from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar

from zkboot.model import MAX_SERVER_ID

HIGHEST_COUNT = (1 << 63) - 1
HIGHEST_ZXID = (1 << 64) - 1

T = TypeVar("T")


class Wrong(Exception):
    """A field has an invalid value. The message says what the value must be."""


class Field(NamedTuple):
    """A value in a JSON document, with its full name. Each `as_` method raises InvalidField if the value has another type."""

    name: str
    value: Any

    def fields(self, *names: str) -> dict[str, "Field"]:
        """Return all fields of an object, which must have at least these names."""
        found = self.entries()
        if missing := ", ".join(sorted(set(names) - found.keys())):
            raise self.wrong(f"must have the fields {', '.join(names)}; missing: {missing}")
        return found

    def entries(self) -> dict[str, "Field"]:
        if not isinstance(self.value, dict):
            raise self.wrong("must be an object")
        prefix = f"{self.name}." if self.name else ""
        return {name: Field(prefix + name, value) for name, value in self.value.items()}

    def items(self) -> list["Field"]:
        if not isinstance(self.value, list):
            raise self.wrong("must be a list")
        return [Field(f"{self.name}[{index}]", value) for index, value in enumerate(self.value)]

    def optional(self, read: Callable[["Field"], T]) -> T | None:
        return None if self.value is None else read(self)

    def text(self) -> str:
        if not isinstance(self.value, str) or not self.value:
            raise self.wrong("must be text that is not empty")
        return self.value

    def text_or_empty(self) -> str:
        return "" if self.value == "" else self.text()

    def number(self, least: int, most: int) -> int:
        # `isinstance` would accept JSON's true as 1, because bool is a subclass of int.
        if type(self.value) is not int or not least <= self.value <= most:
            raise self.wrong(f"must be a whole number from {least} to {most}")
        return self.value

    def whole(self) -> int:
        return self.number(0, HIGHEST_COUNT)

    def server_id(self) -> int:
        return self.number(1, MAX_SERVER_ID)

    def generation(self) -> int:
        return self.number(1, HIGHEST_COUNT)

    def instant(self) -> float:
        if type(self.value) not in (int, float) or not 0 <= self.value < float("inf"):
            raise self.wrong("must be seconds since 1970")
        return float(self.value)

    def truth(self) -> bool:
        if not isinstance(self.value, bool):
            raise self.wrong("must be true or false")
        return self.value

    def zxid(self) -> int:
        """Parse hexadecimal text, exactly as `hex` writes it."""
        try:
            number = int(self.text(), 16)
        except ValueError:
            number = -1
        if self.value != hex(number) or not 0 <= number <= HIGHEST_ZXID:
            raise self.wrong('must be hexadecimal text such as "0x100000002"')
        return number

    def one_of(self, kind: type[T]) -> T:
        try:
            return kind(self.text())  # type: ignore[call-arg]
        except ValueError:
            raise self.wrong(f"must be one of {', '.join(kind)}") from None  # type: ignore[arg-type]

    def wrong(self, must: str) -> Wrong:
        shown = json.dumps(self.value)
        return Wrong(f"{self.name or 'the document'} {must}, not {shown if len(shown) <= 80 else shown[:77] + '...'}")
