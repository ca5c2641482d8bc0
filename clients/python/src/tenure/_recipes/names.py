"""Checks the arguments that services, configuration sets and web sessions have in common."""

import re

from .._handles import ClientBase
from ..errors import InvalidArgument

_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")


def check_client(client: ClientBase) -> ClientBase:
    if not isinstance(client, ClientBase):
        raise InvalidArgument(f"pass a tenure.Client or tenure.aio.Client, not {type(client).__name__}")
    return client


def name_problem(name: object, bytes_max: int) -> str | None:
    """Why a name cannot be a part of a key."""
    if not isinstance(name, str):
        return "must be a str"
    if not name:
        return "must not be empty"
    if "/" in name:
        return "must not contain a slash; use a dot or a dash"
    if _CONTROL.search(name):
        return "must not contain line breaks or other control characters"
    if name != name.strip():
        return "must not begin or end with a space"
    return f"must not be longer than {bytes_max} bytes" if len(name.encode()) > bytes_max else None


def check_name(what: str, name: str, bytes_max: int) -> str:
    if why := name_problem(name, bytes_max):
        raise InvalidArgument(f"{what} {why}: {name!r}")
    return name
