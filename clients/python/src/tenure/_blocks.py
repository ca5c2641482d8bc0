"""Tracks the `with` blocks of one lock object, for threads and for asyncio. No block starts without the lock.

The object exposes the token of one acquisition at a time. So a mutex keeps the blocks of different threads or tasks
apart, even after the lock was lost. Otherwise, a block that has lost the lock could write with the token of the next
block.
"""

import asyncio
import contextlib
import functools
import inspect
import weakref
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from types import FrameType

from ._core import Core
from ._interrupts import Guard, caller
from ._leases.hold import CLOSING
from ._locks.acquisition import Entry
from ._locks.claim import timeout_at
from ._runtime.clock import now
from ._runtime.owner import Owner
from ._runtime.runner import closed


def stack(start: FrameType | None = None) -> dict[object, int]:
    """The frames from the caller's or another one outwards, each with its current instruction."""
    frames: dict[object, int] = {}
    frame = start or inspect.currentframe()
    while frame:
        frames[id(frame), frame.f_code] = frame.f_lasti
        frame = frame.f_back
    return frames


def _async_generators(frame: FrameType | None) -> Iterator[weakref.ref[object]]:
    while frame:
        if inspect.isasyncgen(generator := frame.f_generator):
            yield weakref.ref(generator)
        frame = frame.f_back


@dataclass(frozen=True)
class CallSite:
    """Where a block starts or ends. `__exit__` is not told its block, and a generator can end in any thread or task."""

    owner: Owner
    # These identify frames. References would keep their variables alive, so a dropped generator could keep its lock.
    caller: object
    generator: object
    # The stack outside of the generator, if there is one.
    readers: dict[object, int]
    # The async generators on the stack. The event loop closes a dropped one later, but its reference is dead at once.
    async_generators: tuple[weakref.ref[object], ...]

    @staticmethod
    def current() -> CallSite:
        frame = caller()
        calling = frame and (id(frame), frame.f_code)
        while frame and not frame.f_code.co_flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR):
            frame = frame.f_back
        readers = stack(frame.f_back) if frame and frame.f_back else {}
        generator = frame and (id(frame), frame.f_code)
        return CallSite(Owner.current(), calling, generator, readers, tuple(_async_generators(frame)))

    def find_start(self, starts: Sequence[CallSite]) -> int:
        """The index of the block that ends here. `starts` has the oldest block first."""

        def rank(at: int) -> tuple[int, ...]:
            start = starts[at]
            return (
                # A `with` statement starts and ends in one frame.
                start.caller == self.caller,
                # An exit stack or another wrapper does not, but it stays in its generator, thread or task.
                start.generator is not None and start.generator == self.generator,
                start.owner == self.owner,
                # Otherwise, the block was handed over. Later owners must keep their lock.
                start.owner == starts[0].owner,
                at,
            )

        return max(range(len(starts)), key=rank)


@dataclass(eq=False)
class Block:
    entry: Entry
    start: CallSite
    # Nested blocks share the mutex, each until it has ended.
    holds_mutex: bool = True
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
        if entry.loss():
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
        end = now() + self._timeout
        async with timeout_at(self._latest.request, end):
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
