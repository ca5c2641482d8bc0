"""Reads and writes JSON within the limits of the other libraries, so that all of them can read what one has written."""

import json
import math
from typing import Any, NoReturn

from ..errors import InvalidArgument

# Rust refuses 128 levels of objects and lists.
_DEPTH_MAX = 127


def encode(what: str, value: object, *, sorts: bool = True) -> bytes:
    """With `sorts`, equal values have equal bytes. Unlike `==`, they also tell 1 from True."""
    try:
        # The first pass turns all names into strings, which can be sorted.
        plain = decode(json.dumps(value))
        _check(plain)
        return json.dumps(plain, ensure_ascii=False, separators=(",", ":"), sort_keys=sorts).encode()
    except (TypeError, ValueError, RecursionError) as error:
        raise InvalidArgument(f"{what} cannot be stored as JSON: {error}") from None


def decode(text: str | bytes) -> Any:
    """Raises `ValueError` for all that is not JSON."""
    try:
        text = text.decode() if isinstance(text, bytes) else text
        return json.loads(text, parse_constant=_refuse, parse_float=_float, parse_int=_int)
    except RecursionError:
        raise ValueError("it is nested too deeply") from None


def decode_object(text: str | bytes) -> dict[str, Any]:
    """Also raises `ValueError` for what only Python can read."""
    if not isinstance(value := decode(text), dict):
        raise ValueError("it is not an object")
    _check(value)
    return value


def is_same(one: object, other: object) -> bool:
    """Compares decoded values."""
    return json.dumps(one, sort_keys=True) == json.dumps(other, sort_keys=True)


def _refuse(text: str) -> NoReturn:
    raise ValueError(f"the number {text:.30} is out of range")


def _float(text: str) -> float:
    return number if math.isfinite(number := float(text)) else _refuse(text)


def _int(text: str) -> int:
    _float(text)
    return int(text)


def _check(value: object, depth: int = 1) -> None:
    if isinstance(value, str):
        value.encode()  # Refuses half of a surrogate pair.
    elif isinstance(value, dict | list):
        if depth > _DEPTH_MAX:
            raise ValueError("it is nested too deeply")
        for inner in (*value, *value.values()) if isinstance(value, dict) else value:
            _check(inner, depth + 1)
