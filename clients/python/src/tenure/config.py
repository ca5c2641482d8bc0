"""Reads and follows configuration sets, with their overrides and the sets that they extend. `tenure config` publishes them.

A reader never sees half of a change. With a `tenure.aio.Client`, await `read` and `follow`.

    shop = tenure.config.follow(client, "shop")
    workers = shop.latest().get("workers", 4, type=int)
"""

import os
from pathlib import Path
from typing import overload

from . import aio
from ._core import Core
from ._recipes import config_reader as reader
from ._recipes.config_reader import Config, ConfigError, ConfigFeed, SetNotFound
from ._recipes.following import AsyncFollowing, Following, open_feed
from ._recipes.names import check_client, check_name
from ._runtime.runner import Work
from ._threads import Client
from .errors import InvalidArgument

__all__ = ["AsyncReader", "Config", "ConfigError", "Reader", "SetNotFound", "follow", "read"]

type _File = str | os.PathLike[str] | None


class Reader(Following[Config]):
    """Has the latest version of a set. It keeps it while the cluster is unreachable, or the set is missing or damaged.

    Its overrides still end on time.
    """


class AsyncReader(AsyncFollowing[Config]):
    """`Reader` for asyncio."""


@overload
def read(client: Client, name: str) -> Config: ...
@overload
def read(client: aio.Client, name: str) -> Work[Config]: ...
def read(client: Client | aio.Client, name: str) -> Config | Work[Config]:
    """The current version of a set. Raises `SetNotFound`, or `ConfigError` if it is damaged."""
    core = check_client(client)._core
    work = reader.read(core, _check(name))
    return core.runner.wait(work) if isinstance(client, aio.Client) else core.runner.block(work)


@overload
def follow(client: Client, name: str, *, copy: _File = None) -> Reader: ...
@overload
def follow(client: aio.Client, name: str, *, copy: _File = None) -> aio.Opening[AsyncReader]: ...
def follow(client: Client | aio.Client, name: str, *, copy: _File = None) -> Reader | aio.Opening[AsyncReader]:
    """Reads a set like `read`, and keeps it up to date until the reader is closed or dropped.

    With `copy`, each version is saved in this file. The program can then start while the cluster is unreachable.
    """
    _check(name)
    if not isinstance(copy, str | os.PathLike | None):
        raise InvalidArgument(f"copy must be the path of a file, not {type(copy).__name__}")
    file = None if copy is None else Path(copy).absolute()

    def new(core: Core) -> ConfigFeed:
        return ConfigFeed(core, name, file)

    return open_feed(client, new, Reader, AsyncReader)


def _check(name: str) -> str:
    return check_name("the name of a set", name, 256)
