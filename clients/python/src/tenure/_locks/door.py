"""The callers of one session who want the same lock.

They enter the queue one after another, in the order of their calls. The session has only one key for the lock. If that
is in use, a caller enters with the key of a child lease. If the session gets no children, the callers take turns.
"""

import asyncio

from .._net.race import PAUSE
from .._runtime.gate import Gate
from .._runtime.runner import first
from .._watch import Watches
from ..errors import Refused, TenureError
from .claim import Attempt, Claim, is_open


class Door:
    def __init__(self, watches: Watches) -> None:
        self.gate = Gate(1)
        self.is_key_used = False
        # The callers who hold the lock or wait for it.
        self.contender_count = 0
        self._watches = watches
        # Unanswered attempts to create the key.
        self._strays: list[Attempt] = []
        # The cluster has refused to delete the key.
        self._is_left_behind = False
        self._sweeper: asyncio.Task[None] | None = None
        self._is_sweeping = False
        self._key_waiters = Gate(1)
        self._key_returned = asyncio.Event()

    def take_key(self) -> bool:
        """Returns whether the key of the session was free."""
        if self.is_key_used or self._is_sweeping:
            return False
        if self._sweeper:
            self._sweeper.cancel()
        self.is_key_used = True
        return True

    async def wait_for_key(self) -> None:
        """Takes the key of the session as soon as it is free."""
        async with self._key_waiters:
            while not self.take_key():
                self._key_returned.clear()
                await self._key_returned.wait()

    async def return_key(self, claim: Claim) -> bool:
        """Deletes it. Returns false if someone else has done that."""
        await claim.entered()
        self._strays += filter(is_open, claim.entries)
        try:
            return await claim.delete()
        except Refused:
            self._is_left_behind |= bool(claim.token or self._strays)
            raise
        finally:
            self.is_key_used = False
            self._key_returned.set()
            if self._strays or self._is_left_behind:
                self._sweeper = self._watches.cluster.runner.spawn(self._sweep(claim))
                claim.lease.bind(self._sweeper)

    async def _sweep(self, claim: Claim) -> None:
        """Deletes the key whenever it appears, until no request is left that could create it."""
        while self._strays or self._is_left_behind:
            strays = list(filter(is_open, self._strays))
            try:
                self._is_sweeping = True
                try:
                    revision = await claim.sweep()
                finally:
                    self._is_sweeping = False
                    self._key_returned.set()
                self._is_left_behind = False
                # One that will never be answered stands for all.
                self._strays = [stray for stray in strays if stray.done() and is_open(stray)][:1] or strays
                if strays:
                    await first(self._watches.changed([(claim.key, b"")], revision), _answered(self._strays))
            except TenureError:
                await asyncio.sleep(10 * PAUSE)


async def _answered(attempts: list[Attempt]) -> None:
    await asyncio.wait(attempts)
    if any(map(is_open, attempts)):
        await asyncio.Event().wait()
