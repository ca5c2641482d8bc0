"""Decides which callers of a local queue may create their claims at the same time.

The cluster orders concurrent requests in any way. So callers enter together only if their order does not matter:
consecutive readers, and as many consecutive callers of a semaphore as it has free permits.
"""

import asyncio
import math
from collections import OrderedDict

from .queue import SHARED


class Gate:
    def __init__(self) -> None:
        # The value of each waiting claim. Each entry is a call of the program.
        self._waiting: OrderedDict[asyncio.Future[None], bytes] = OrderedDict()
        # The group that is entering: its value, its size, how many may still join, and the fewest free permits it has seen.
        self._value = b""
        self._count = 0
        self._room = 0.0
        self._free_permits = 0.0

    async def enter(self, value: bytes) -> None:
        waiter = asyncio.get_running_loop().create_future()
        self._waiting[waiter] = value
        self._admit()
        try:
            await waiter
        except asyncio.CancelledError:
            if waiter.cancelled():
                self._waiting.pop(waiter, None)
                self._admit()
            else:
                self.leave(0)
            raise

    def leave(self, free_permits: int) -> None:
        self._count -= 1
        # Without waiters, the number would be out of date before it is used.
        self._free_permits = min(self._free_permits, free_permits) if self._waiting else 0
        self._admit()

    def _admit(self) -> None:
        while self._waiting:
            waiter, value = next(iter(self._waiting.items()))
            if not waiter.done():
                if not self._count:
                    self._start_group(value)
                elif value != self._value or self._room <= 0:
                    return
                self._count += 1
                self._room -= 1
                waiter.set_result(None)
            del self._waiting[waiter]

    def _start_group(self, value: bytes) -> None:
        if value == SHARED:
            self._room = math.inf
        else:
            self._room = self._free_permits if value == self._value else 0
        self._value = value
        self._free_permits = math.inf
