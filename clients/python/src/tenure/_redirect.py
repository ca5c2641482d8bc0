"""Lets the pytest plugin send all clients that take their endpoints from the environment to the server of the tests."""

import contextlib
import os
import re
import weakref
from collections.abc import Iterator
from typing import NamedTuple

from ._core import Cores
from ._net import endpoint


class _Redirect(NamedTuple):
    target: str
    # The endpoints that the environment had before.
    replaced: str


_CLIENTS: weakref.WeakSet[Cores] = weakref.WeakSet()
# The last one applies.
_REDIRECTS: list[_Redirect] = []


def add(client: Cores) -> None:
    """Registers a new client that has its endpoints from the environment."""
    _CLIENTS.add(client)
    if _REDIRECTS and not all(_is_chosen_by_test(one.text) for one in client.endpoints):
        client.move_to(_REDIRECTS[-1].target)


def is_in_environment(client: Cores) -> bool:
    """A program can also read the variable itself, and pass its value then or later."""
    values = [os.environ.get(endpoint.VARIABLE, ""), *(redirect.replaced for redirect in _REDIRECTS)]
    addresses = set(map(_address, ",".join(values).split(",")))
    return any(_address(one.text) in addresses for one in client.endpoints)


def _address(text: str) -> str:
    return text.strip().rpartition("://")[2].rstrip("/")


def is_active() -> bool:
    return bool(_REDIRECTS)


@contextlib.contextmanager
def to(target: str) -> Iterator[None]:
    """The clients do not move back at the end, because cleanup code could then reach the real cluster."""
    _REDIRECTS.append(_Redirect(target, os.environ.get(endpoint.VARIABLE, "")))
    try:
        for client in list(_CLIENTS):
            client.move_to(target)
        yield
    finally:
        _REDIRECTS.pop()


def _is_chosen_by_test(text: str) -> bool:
    """A test may set the variable to another local port, such as that of its own proxy."""
    local = re.fullmatch(r"(?:https?://)?(?:127\.0\.0\.1|localhost|\[::1\])(:\d+)/?", text)
    known = ",".join((endpoint.DEFAULT, *(texts for redirect in _REDIRECTS for texts in redirect)))
    return local is not None and local[1] not in re.findall(r":\d+", known)
