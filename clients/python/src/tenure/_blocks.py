"""Tracks the `with` blocks of one lock object, for threads and for asyncio. No block starts without the lock.

The object exposes the token of one acquisition at a time. So a mutex keeps the blocks of different threads or tasks
apart, even after the lock was lost. Otherwise, a block that has lost the lock could write with the token of the next
block.
"""

import asyncio
import contextlib
import functools
import math
from dataclasses import dataclass, field

from ._call_sites import CallSite, unless_stuck
from ._core import Core
from ._interrupts import Guard
from ._leases.hold import CLOSING
from ._locks.acquisition import Entry
from ._locks.claim import timeout_at
from ._runtime.clock import now
from ._runtime.owner import Owner
from ._runtime.runner import closed


@dataclass(eq=False)
class Block:
    entry: Entry
    start: CallSite
    # Nested blocks share the mutex, each until it has ended.
    holds_mutex: bool = True
    # False for an exit stack or a wrapper. Its frame ends before the block does, and a later frame can get the same ID.
    is_statement: bool = True
    guard: Guard = field(default_factory=Guard)


class Blocks:
    """The coroutines run in the client's loop, and the other methods in the program's threads."""

    def __init__(self, core: Core, entry: Entry) -> None:
        self._core = core
        self._latest = entry
        self._again, self._timeout = entry.again, entry.request.timeout
        # The first block gets the mutex by emptying this list. If it waited for the loop,
        # a cancellation could leave the lock held.
        self._first = [entry]
        self._mutex = asyncio.Semaphore(0)
        # The number of blocks that share the mutex. In generators, an outer block can end before a nested one.
        self._share_count = 1
        self._open: list[Block] = []

    @property
    def _innermost(self) -> Block | None:
        return next(iter(self._open[-1:]), None)

    @property
    def entry(self) -> Entry:
        block = self._innermost
        return block.entry if block else self._latest

    def adopt(self, start: CallSite) -> Block | None:
        """Gives the first block the acquisition that made the object, if that still holds."""
        try:
            entry = self._first.pop()
        except IndexError:
            return None
        # In this order, a session that closes either waits for the block, or prevents it.
        self._core.runs.note_block(entry, start.owner)
        if entry.loss() or entry.is_draining:
            self._core.runner.post(self._release_mutex)
            return None
        return Block(entry, start)

    def check_thread_can_wait(self, owner: Owner) -> None:
        outer = self._innermost
        if outer and outer.start.owner.thread is owner.thread and not outer.start.owner.includes(owner):
            raise RuntimeError(
                "another asyncio task of this thread is in a `with` block of this lock, and waiting for it would "
                "block the event loop. Use `async with` and a lock of `tenure.aio.Client`."
            )

    async def enter(self, start: CallSite) -> Block:
        """In the loop, no signal handler can interrupt these steps."""
        if not (block := self.adopt(start)):
            await asyncio.sleep(0)  # Lets `adopt` free the mutex before a timeout of 0 ends.
            block = await self.acquire(start)
        self.push(block)
        return block

    async def acquire(self, start: CallSite) -> Block:
        outer = self._innermost
        if outer and outer.start.owner.includes(start.owner):
            self._share_count += 1
            try:
                again = functools.partial(self._again, self._timeout)
                entry = await self._core.runs.hold(
                    again if outer.entry.is_released else outer.entry.reenter, start.owner
                )
            except BaseException:
                self._release_mutex()
                raise
            return Block(entry, start)

        async def is_stuck() -> bool:
            return any(block.start.outlasts(start) for block in self._open.copy())

        end, request = now() + self._timeout, self._latest.request
        async with unless_stuck(request, is_stuck if outer and end == math.inf else None), timeout_at(request, end):
            await self._mutex.acquire()
        self._share_count = 1
        try:
            # Reports a loss that happened before the first block.
            await self._core.locks.release(self._latest)
            if self._latest.ended is CLOSING:
                raise closed()
            again = functools.partial(self._again, max(0, end - now()))
            return Block(await self._core.runs.hold(again, start.owner), start)
        except BaseException:
            self._release_mutex()
            raise

    def _release_mutex(self) -> None:
        self._share_count -= 1
        if not self._share_count:
            self._mutex.release()

    def push(self, block: Block) -> None:
        self._core.runs.note_block(block.entry, block.start.owner)
        if not self._open:
            self._latest = block.entry
        self._open.append(block)

    def pop(self) -> Block | None:
        """The block that ends here. There is none if the lock was pushed on an exit stack without being entered."""
        blocks = self._open.copy()
        if not blocks:
            return None
        block = blocks[CallSite.current().find_start([block.start for block in blocks])]
        self._forget(block)
        return block

    def _forget(self, block: Block) -> None:
        with contextlib.suppress(ValueError):
            self._open.remove(block)

    async def end(self, block: Block) -> None:
        """Raises if the lock was lost during the block. It is safe to repeat."""
        block.guard.dismiss()
        self._forget(block)
        try:
            await self._core.locks.release(block.entry)
        finally:
            if block.holds_mutex:
                block.holds_mutex = False
                self._release_mutex()
