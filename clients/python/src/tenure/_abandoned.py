"""Frees the lock of a `locked` generator that Starlette has abandoned after its client has disconnected.

Starlette does not close such a generator, and anyio leaves it in a reference cycle with the `CancelledError`. An idle
server may never run the garbage collector, so this module runs it. Only the collector can tell an abandoned generator
from one with a slow reader, which must keep its lock.
"""

import asyncio
import contextlib
import gc
import math
import sys
import threading
import time

from ._locks.acquisition import Entry
from ._runtime.clock import now
from ._runtime.runner import Runner

# A generator that nobody has resumed for this long may be abandoned.
PAUSE_MIN = 1.0
# A collection stops all threads, so collections may take only this share of the time.
TIME_SHARE_MAX = 0.01

_next_collection_at = 0.0


class Pauses:
    """Surrounds each `yield` of a generator that holds a lock."""

    def __init__(self, runner: Runner, entry: Entry) -> None:
        self._runner = runner
        self._entry = entry
        self._is_watched = False
        self._paused_at = math.inf

    def __enter__(self) -> None:
        # A context manager pauses for its whole `with` block, which also ends it.
        if "starlette.responses" in sys.modules and sys._getframemodulename(2) != contextlib.__name__:
            self._paused_at = now()
            if not self._is_watched:
                self._is_watched = True
                self._runner.detach(self._watch, self._entry)

    def __exit__(self, *_: object) -> None:
        self._paused_at = math.inf

    async def _watch(self, entry: Entry) -> None:
        global _next_collection_at
        while not entry.is_released and not entry.claim.loss():
            if gc.isenabled() and now() >= max(self._paused_at + PAUSE_MIN, _next_collection_at):
                _next_collection_at = now() + PAUSE_MIN
                # The generator's `finally` may wait for the cluster, which it cannot do in the client's thread.
                threading.Thread(target=_collect, name="tenure-gc", daemon=True).start()
            await asyncio.sleep(PAUSE_MIN / 2)


def _collect() -> None:
    global _next_collection_at
    start = time.thread_time()
    gc.collect()
    _next_collection_at = now() + max(PAUSE_MIN, (time.thread_time() - start) / TIME_SHARE_MAX)
