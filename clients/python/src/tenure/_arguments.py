"""Checks and converts the arguments of callers."""

import math
import sys
from collections.abc import Iterable

from .errors import InvalidArgument

type Text = str | bytes


def text(what: str, value: str) -> str:
    if not isinstance(value, str):
        raise InvalidArgument(f"{what} must be a str, not {type(value).__name__}")
    data(what, value)
    return value


def data(what: str, value: Text) -> bytes:
    if isinstance(value, str):
        try:
            return value.encode()
        except UnicodeEncodeError as error:
            raise InvalidArgument(f"{what} has half of a surrogate pair at position {error.start}") from None
    if isinstance(value, bytes):
        return value
    raise InvalidArgument(f"{what} must be str or bytes, not {type(value).__name__}")


def key(value: Text) -> bytes:
    if encoded := data("a key", value):
        return encoded
    raise InvalidArgument("a key must not be empty")


def name(value: Text) -> bytes:
    encoded = data("a name", value)
    if not encoded or b"\0" in encoded:
        raise InvalidArgument(f"the name {value!r} is empty or has a zero byte. Use one like 'locks/orders'.")
    return encoded


def candidate(value: Text) -> bytes:
    encoded = data("a value", value)
    if encoded.startswith(b"\0"):
        raise InvalidArgument("the value of a claim must not begin with a zero byte, which marks shared locks")
    return encoded


def seconds(what: str, value: float, least: float = 0) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float) or not value >= least:
        raise InvalidArgument(f"{what} must be a number of seconds, at least {least}, not {value!r}")
    return value if value <= sys.float_info.max else math.inf


def timeout(value: float | None) -> float:
    return math.inf if value is None else seconds("timeout", value)


def milliseconds(what: str, value: float, least: float = 0) -> int:
    if seconds(what, value, least) > 9e9:
        raise InvalidArgument(f"{what} must be at most 9,000,000,000 seconds, not {value!r}")
    return round(value * 1000)


def number(what: str, value: int, least: int = 0) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or not least <= value < 2**63:
        raise InvalidArgument(f"{what} must be an int from {least} to 2**63 - 1, not {value!r}")
    return value


def lease_id(value: int) -> int:
    return number("lease (the `id` of a session)", value, -(2**63))


def several[T](what: str, values: Iterable[T]) -> list[T]:
    if not isinstance(values, Iterable):
        raise InvalidArgument(f"{what} must be a list, not {type(values).__name__}")
    return list(values)


def function(value: object) -> None:
    if not callable(value):
        raise InvalidArgument(f"expected a function, not {type(value).__name__}. Pass it without calling it.")


def key_range(start: Text, prefix: bool) -> tuple[bytes, bytes]:
    """The key and the range end for one key or for a prefix."""
    if not prefix:
        return key(start), b""
    encoded = data("a prefix", start)
    stem = encoded.rstrip(b"\xff")
    return encoded or b"\0", stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\0"
