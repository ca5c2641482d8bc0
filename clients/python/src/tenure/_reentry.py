"""Lets the body and the consumer of a `locked` generator re-enter its lock. They would otherwise wait for themselves."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator

from ._consumers import Consumer, is_in_generator
from ._core import Core
from ._leases.lease import Lease
from ._locks.acquisition import Entry
from ._locks.queue import Request
from ._runtime.runner import Work

Take = Callable[[], Work[Entry]]


class GeneratorLock:
    def __init__(self, core: Core, entry: Entry) -> None:
        self.core = core
        self.entry = entry
        self.consumer = Consumer()
        # The consumer's re-entries. Those in generators are left out, because they can change threads with this one.
        self._reentries: list[Entry] = []

    def start_step(self) -> None:
        """After a change of threads, waits until the previous consumer has left the lock."""
        previous, self.consumer = self.consumer, Consumer()
        if previous.owner.thread is not self.consumer.owner.thread:
            for entry in self._reentries:
                if not entry.loss():
                    self.core.runner.block(entry.lost())

    async def reenter(self, consumer: Consumer, take: Take, stays_in_thread: bool) -> Entry:
        if self.entry.is_released:
            return await take()
        entry = await self.entry.reenter()
        if stays_in_thread:
            self._reentries = [*(one for one in self._reentries if not one.is_released), entry]
        # This check comes last, so that a concurrent step either sees the entry or is seen here.
        if self.consumer is consumer:
            return entry
        await self.core.locks.release(entry)
        return await take()


_HELD: set[GeneratorLock] = set()


@contextlib.contextmanager
def register(lock: GeneratorLock) -> Iterator[GeneratorLock]:
    try:
        _HELD.add(lock)
        yield lock
    finally:
        _HELD.discard(lock)


def consumed(core: Core, name: bytes) -> Iterator[tuple[GeneratorLock, Consumer]]:
    """The locks with this name whose generators the caller consumes."""
    for lock in _HELD.copy():
        if lock.core is core and lock.entry.claim.request.name == name and not lock.entry.claim.loss():
            consumer = lock.consumer
            if consumer.is_calling():
                yield lock, consumer


def covers(entry: Entry, request: Request) -> bool:
    held = entry.claim.request
    return held.value == request.value or (held.is_exclusive and not request.is_exclusive)


def prepare(
    core: Core, request: Request, take: Callable[[Request], Work[Entry]], session: Lease | None = None
) -> Take | None:
    """The re-entry that replaces `take`, if there is one. Call this in the program's thread."""
    found = next((pair for pair in consumed(core, request.name) if covers(pair[0].entry, request)), None)
    if not found or (session and session.loss()):
        return None
    (lock, consumer), stays_in_thread = found, not is_in_generator()

    async def reenter() -> Entry:
        entry = await lock.reenter(consumer, lambda: take(request), stays_in_thread)
        # A later block of the lock object may be in any thread.
        entry.request, entry.again = request, lambda left: take(request.repeated(left))
        if session and entry.acquisition is lock.entry.acquisition:
            core.runner.try_later(_release_with(core, session, entry))
        return entry

    return reenter


async def _release_with(core: Core, session: Lease, entry: Entry) -> None:
    ends = [core.runner.spawn(hold.lost()) for hold in (session, entry)]
    await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
    for end in ends:
        end.cancel()
    if not entry.loss():
        await core.locks.release(entry)
