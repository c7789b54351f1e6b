"""This module validates the fields of a JSON document while they are read. An error names the field and the invalid value."""

import json
from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar

from zkboot.model import MAX_SERVER_ID

MAX_COUNT = (1 << 63) - 1
MAX_ZXID = (1 << 64) - 1

T = TypeVar("T")


class InvalidField(Exception):
    """A field has an invalid value. The message says what the value must be."""


class JsonField(NamedTuple):
    """A value in a JSON document, with its full name. Each `as_` method raises InvalidField if the value has another type."""

    name: str
    value: Any

    def require_fields(self, *names: str) -> dict[str, "JsonField"]:
        """Return all fields of an object, which must have at least these names."""
        fields = self.as_object()
        if missing := ", ".join(sorted(set(names) - fields.keys())):
            raise self.make_error(f"must have the fields {', '.join(names)}; missing: {missing}")
        return fields

    def as_object(self) -> dict[str, "JsonField"]:
        if not isinstance(self.value, dict):
            raise self.make_error("must be an object")
        prefix = f"{self.name}." if self.name else ""
        return {name: JsonField(prefix + name, value) for name, value in self.value.items()}

    def as_list(self) -> list["JsonField"]:
        if not isinstance(self.value, list):
            raise self.make_error("must be a list")
        return [JsonField(f"{self.name}[{index}]", value) for index, value in enumerate(self.value)]

    def parse_unless_null(self, parse: Callable[["JsonField"], T]) -> T | None:
        return None if self.value is None else parse(self)

    def as_text(self) -> str:
        if not isinstance(self.value, str) or not self.value:
            raise self.make_error("must be text that is not empty")
        return self.value

    def as_text_or_empty(self) -> str:
        return "" if self.value == "" else self.as_text()

    def as_int_between(self, minimum: int, maximum: int) -> int:
        # `isinstance` would accept JSON's true as 1, because bool is a subclass of int.
        if type(self.value) is not int or not minimum <= self.value <= maximum:
            raise self.make_error(f"must be a whole number from {minimum} to {maximum}")
        return self.value

    def as_non_negative_int(self) -> int:
        return self.as_int_between(0, MAX_COUNT)

    def as_server_id(self) -> int:
        return self.as_int_between(1, MAX_SERVER_ID)

    def as_generation(self) -> int:
        return self.as_int_between(1, MAX_COUNT)

    def as_timestamp(self) -> float:
        if type(self.value) not in (int, float) or not 0 <= self.value < float("inf"):
            raise self.make_error("must be seconds since 1970")
        return float(self.value)

    def as_bool(self) -> bool:
        if not isinstance(self.value, bool):
            raise self.make_error("must be true or false")
        return self.value

    def as_zxid(self) -> int:
        """Parse hexadecimal text, exactly as `hex` writes it."""
        try:
            number = int(self.as_text(), 16)
        except ValueError:
            number = -1
        if self.value != hex(number) or not 0 <= number <= MAX_ZXID:
            raise self.make_error('must be hexadecimal text such as "0x100000002"')
        return number

    def as_enum(self, enum_type: type[T]) -> T:
        try:
            return enum_type(self.as_text())  # type: ignore[call-arg]
        except ValueError:
            raise self.make_error(f"must be one of {', '.join(enum_type)}") from None  # type: ignore[arg-type]

    def make_error(self, requirement: str) -> InvalidField:
        shown = json.dumps(self.value)
        return InvalidField(
            f"{self.name or 'the document'} {requirement}, not {shown if len(shown) <= 80 else shown[:77] + '...'}"
        )
