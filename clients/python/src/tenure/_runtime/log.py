"""Logs to the standard logger `tenure`. Without any handler, Python writes its warnings to stderr.

The loop never calls a handler. One that blocks, or whose lock an interrupted thread holds, would stop the renewals.
"""

import asyncio
import contextlib
import logging
import weakref
from collections import deque

from .loop import Loop

LOGGER = logging.getLogger("tenure")

# If the handlers fall further behind, new records are dropped.
BACKLOG_MAX = 1000

type _Record = tuple[int, str, tuple[object, ...]]
_BACKLOGS: weakref.WeakKeyDictionary[Loop, deque[_Record]] = weakref.WeakKeyDictionary()


def log(level: int, message: str, *arguments: object) -> None:
    loop = asyncio._get_running_loop()
    if not isinstance(loop, Loop):
        LOGGER.log(level, message, *arguments)
        return
    if loop not in _BACKLOGS:
        _BACKLOGS[loop] = deque()
        _launch(loop)
    if len(_BACKLOGS[loop]) < BACKLOG_MAX:
        _BACKLOGS[loop].append((level, message, arguments))


def _launch(loop: Loop) -> None:
    """One writer runs at a time, so that the records stay in order."""
    backlog = _BACKLOGS[loop]

    def write() -> None:
        try:
            while backlog:
                level, message, arguments = backlog.popleft()
                LOGGER.log(level, message, *arguments)
        finally:
            with contextlib.suppress(RuntimeError):  # The loop has ended.
                loop.call_soon_threadsafe(finish)

    def finish() -> None:
        if backlog:
            _launch(loop)
        else:
            del _BACKLOGS[loop]

    loop.call_soon(loop.insist, loop.launch, write)


def _silence_in_loops(logger: logging.Logger) -> None:
    """Even the check of a level can take the lock of `logging`. Under gevent, a fork at that moment hangs the child."""
    is_enabled_for = logger.isEnabledFor

    def outside_of_loops(level: int) -> bool:
        return not isinstance(asyncio._get_running_loop(), Loop) and is_enabled_for(level)

    logger.isEnabledFor = outside_of_loops  # type: ignore[method-assign]


# These would also log all headers, and so the tokens of logins.
_silence_in_loops(logging.getLogger("hpack.hpack"))
_silence_in_loops(logging.getLogger("hpack.table"))
