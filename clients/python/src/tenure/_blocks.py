"""The `with` blocks of one lock object, for threads and for asyncio. No block starts without the lock.

The object shows one acquisition at a time. So the blocks of different threads or tasks also take turns after a loss.
Otherwise, the loser could write with the token of its successor.
"""

import asyncio
import contextvars
from dataclasses import dataclass

from ._clock import now
from ._core import Core, Entry
from .errors import Cause, Loss

# The blocks around the running code. Tasks inherit them.
_AROUND: contextvars.ContextVar[tuple["Block", ...]] = contextvars.ContextVar("tenure_blocks", default=())


@dataclass(eq=False)
class Block:
    entry: Entry
    # A thread or a task.
    owner: object
    # Only the outermost block has the turn, until it has ended.
    has_turn: bool
    # The block has released the lock itself, or waits for its end. For other blocks, a release is a loss.
    expects_release: bool = False

    def check_release(self) -> None:
        if self.entry.is_released and not self.expects_release:
            raise self.entry.claim.error(Loss(Cause.RELEASED, "another thread or task released it during the block"))


class Blocks:
    """The coroutines run in the client's loop, and the other methods in the program's threads."""

    def __init__(self, core: Core, entry: Entry) -> None:
        self._core = core
        self._latest = entry
        self._again, self._timeout = entry.again, entry.timeout
        # The first block takes its turn from this list. If it waited for the loop, a cancellation could leave the lock held.
        self._first = [entry]
        self._turn = asyncio.Semaphore(0)
        self._open: list[Block] = []

    @property
    def _innermost(self) -> Block | None:
        return next(iter(self._open[-1:]), None)

    @property
    def entry(self) -> Entry:
        block = self._innermost
        return block.entry if block else self._latest

    def adopt(self, owner: object) -> Block | None:
        """Gives the first block the acquisition that made the object, if that still holds."""
        try:
            entry = self._first.pop()
        except IndexError:
            return None
        if entry.loss():
            self._core.runner.post(self._turn.release)
            return None
        return Block(entry, owner, has_turn=True)

    async def acquire(self, owner: object) -> Block:
        outer = self._innermost
        if outer and outer.owner is owner:
            outer.check_release()
            entry = await (self._again(self._timeout) if outer.entry.is_released else outer.entry.reenter())
            return Block(entry, owner, has_turn=False)
        end = now() + self._timeout
        async with self._latest.claim.timeout_at(end):
            await self._turn.acquire()
        try:
            # Reports a loss that happened before the first block.
            await self._core.release(self._latest)
            return Block(await self._again(max(0, end - now())), owner, has_turn=True)
        except BaseException:
            self._turn.release()
            raise

    def push(self, block: Block) -> None:
        self._open.append(block)
        if block.has_turn:
            self._latest = block.entry
        _AROUND.set((*_AROUND.get(), block))

    def pop(self) -> Block:
        block = self._open.pop()
        _AROUND.set(tuple(other for other in _AROUND.get() if other is not block))
        return block

    async def end(self, block: Block) -> None:
        """Raises if the lock was lost during the block. It is safe to repeat."""
        try:
            block.check_release()
            block.expects_release = True
            await self._core.release(block.entry)
        finally:
            if block.has_turn:
                block.has_turn = False
                self._turn.release()

    def to_release(self) -> Entry:
        """The acquisition that a call of `release` means."""
        block = self._innermost
        if block in _AROUND.get():
            self.expect_release()
        return block.entry if block else self._latest

    def expect_release(self) -> None:
        if block := self._innermost:
            block.expects_release = True
