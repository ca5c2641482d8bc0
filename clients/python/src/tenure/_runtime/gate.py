"""Limits how many tasks do something at once. The others wait in order."""

import asyncio
from collections import OrderedDict


class Gate:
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
        turn = asyncio.get_running_loop().create_future()
        self._waiting[turn] = None
        try:
            await turn
        except asyncio.CancelledError:
            if turn.cancelled():
                self._waiting.pop(turn, None)
            else:
                self.leave()
            raise

    async def __aexit__(self, *_: object) -> None:
        self.leave()

    def leave(self) -> None:
        while self._waiting:
            turn, _ = self._waiting.popitem(last=False)
            if not turn.done():
                turn.set_result(None)
                return
        self._free += 1
