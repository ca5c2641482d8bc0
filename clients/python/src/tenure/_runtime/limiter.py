"""An asyncio semaphore that admits its waiters in the order of their calls. With a limit of 1, it is a mutex."""

import asyncio
from collections import OrderedDict


class Limiter:
    """Unlike with asyncio's semaphore, a cancellation takes constant time. Each entry is a call of the program."""

    def __init__(self, size: int) -> None:
        self._free = size
        self._waiting: OrderedDict[asyncio.Future[None], None] = OrderedDict()
        # When the last task that passed got an answer from the cluster.
        self.answered_at = 0.0

    @property
    def is_full(self) -> bool:
        return not self._free

    async def __aenter__(self) -> None:
        if self._free:
            self._free -= 1
            return
        waiter = asyncio.get_running_loop().create_future()
        self._waiting[waiter] = None
        try:
            await waiter
        except asyncio.CancelledError:
            if waiter.cancelled():
                self._waiting.pop(waiter, None)
            else:
                self.leave()
            raise

    async def __aexit__(self, *_: object) -> None:
        self.leave()

    def leave(self) -> None:
        while self._waiting:
            waiter, _ = self._waiting.popitem(last=False)
            if not waiter.done():
                waiter.set_result(None)
                return
        self._free += 1
