"""The file with the last version of a configuration set. A slow disk must not delay the loop, so threads do the I/O."""

import asyncio
import contextlib
import json
import os
import secrets
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from . import _host as host
from . import _json
from ._config_items import Items

T = TypeVar("T")


async def save(file: Path, items: Items) -> None:
    """Replaces the file atomically. Only the owner can read a new one."""
    await _in_thread(lambda: _replace(file.resolve(), json.dumps(items, indent=2, sort_keys=True).encode()))


async def load(file: Path) -> tuple[Items, float]:
    """The items, and their age in seconds. Raises `OSError` or `ValueError`."""
    content, modified_at = await _in_thread(lambda: (file.read_bytes(), file.stat().st_mtime))
    return _json.decode_object(content), max(0, time.time() - modified_at)


def _replace(file: Path, content: bytes) -> None:
    # `tempfile` takes a lock, which may belong to gevent.
    temporary = file.with_name(f".{file.name}.{secrets.token_hex(8)}")
    try:
        with open(temporary, "xb", opener=lambda path, flags: os.open(path, flags, 0o600)) as output:
            with contextlib.suppress(FileNotFoundError):
                temporary.chmod(file.stat().st_mode)
            output.write(content)
            output.flush()
            os.fsync(output.fileno())
        temporary.replace(file)
    finally:
        temporary.unlink(missing_ok=True)


async def _in_thread(function: Callable[[], T]) -> T:
    loop = asyncio.get_running_loop()
    done: asyncio.Future[T | Exception] = loop.create_future()

    def finish(outcome: T | Exception) -> None:
        if not done.done():
            done.set_result(outcome)

    def run() -> None:
        outcome: T | Exception
        try:
            outcome = function()
        except Exception as error:
            outcome = error
        with contextlib.suppress(RuntimeError):  # The loop has ended.
            loop.call_soon_threadsafe(finish, outcome)

    try:
        host.start_thread(run)
    except RuntimeError as error:
        raise OSError(f"cannot start a thread: {error}") from None
    if isinstance(outcome := await done, Exception):
        raise outcome
    return outcome
