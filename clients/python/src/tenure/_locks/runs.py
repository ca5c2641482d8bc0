"""Tracks runs, so that closing the client does not pass on their locks too early. A run is one call of a function of the
program that the library makes under a lock: for `lead` or for `locked`. Each run has a session of its own.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, TypeVar

from .._leases.grants import Leases
from .._leases.hold import CLOSING, Hold
from .._runtime.log import log
from .._runtime.owner import Owner
from .._runtime.runner import Work, closed, within
from .acquisition import Entry

T = TypeVar("T")

# After the close timeout, calls fail. A function that ends because of that within this time still has its lock released.
EXIT_TIMEOUT = 1.0


@dataclass(eq=False)
class Run:
    entry: Entry
    owner: Owner
    # The public object for the entry, once the function has started.
    lock: Any = None
    # It waits for `close`, so `close` must not wait for it.
    has_called_close: bool = False


# The runs that the current code is part of, with the innermost one last.
_CURRENT: ContextVar[tuple[Run, ...]] = ContextVar("tenure.runs", default=())


class Runs:
    """The coroutines run in the client's loop, and the other public methods in the program's threads."""

    def __init__(self, leases: Leases) -> None:
        self.is_closing = False
        self._leases = leases
        self._runs: dict[Hold, Run] = {}
        self._waiting: set[asyncio.Task[Any]] = set()
        self._changed = asyncio.Event()

    def current(self) -> list[Run]:
        return [run for run in _CURRENT.get() if run.entry in self._runs]

    def start(self, take: Callable[[], Work[Entry]], *, is_nested: bool = False) -> Work[Entry]:
        """Takes the lock for a run. A nested run is a step of another one, so it may start while the client closes."""
        return self._start(take, Owner.current(), is_nested)

    async def _start(self, take: Callable[[], Work[Entry]], owner: Owner, is_nested: bool) -> Entry:
        entry = await (take() if is_nested else self._until_closing(take))
        self._runs[entry] = Run(entry, owner)
        entry.on_released = self._forget
        return entry

    def wait_for_change(self, wait: Callable[[], Work[T]]) -> Work[T]:
        """A run that iterates over a watch does not look at its lock. The end of the iteration tells it to stop."""
        return self._until_closing(wait) if self.current() else wait()

    async def _until_closing(self, work: Callable[[], Work[T]]) -> T:
        if self.is_closing:
            raise closed()
        task = asyncio.current_task()
        assert task
        self._waiting.add(task)
        try:
            return await work()
        finally:
            self._waiting.discard(task)

    def note_refused_release(self, entry: Entry) -> None:
        """The client no longer accepts calls, but it may not have revoked its sessions yet."""
        self._leases.cluster.runner.post(self._forget, entry)

    def _forget(self, entry: Entry) -> None:
        self._runs.pop(entry, None)
        self._changed.set()

    @contextlib.contextmanager
    def inside(self, entry: Entry, lock: object) -> Iterator[None]:
        """Marks the code of a run. A generator needs this for each step, because any thread or task can resume it."""
        if run := self._runs.get(entry):
            run.lock = lock
            run.owner = Owner.current()
        token = _CURRENT.set(self._including(entry))
        try:
            yield
        finally:
            with contextlib.suppress(ValueError):  # The garbage collector ends a coroutine in any context.
                _CURRENT.reset(token)

    def as_part(self, hold: Hold, callback: Callable[..., object]) -> Callable[..., object]:
        """Makes a callback part of the run that registers it or has the lock. It needs a thread or task of its own."""
        runs = self._including(hold)

        def call(*arguments: object) -> object:
            _CURRENT.set(runs)
            return callback(*arguments)

        return call

    def _including(self, hold: Hold) -> tuple[Run, ...]:
        return tuple(run for run in (*_CURRENT.get(), self._runs.get(hold)) if run and not run.entry.is_released)

    def note_close(self, *, blocks_thread: bool) -> None:
        """Finds the runs that cannot end before the caller's `close` returns."""
        current, caller = self.current(), Owner.current()
        for run in self._runs.copy().values():
            if run in current or (run.owner.is_blocked_by_caller() if blocks_thread else run.owner == caller):
                run.has_called_close = True
        self._leases.cluster.runner.post(self._changed.set)

    async def stop(self, timeout: float) -> None:
        """Tells all runs to stop, and waits for them."""
        self.is_closing = True
        for task in self._waiting:
            task.cancel()
        for run in self._runs.values():
            for entry in run.entry.acquisition.entries:
                entry.end(CLOSING)
        await self._wait_for_runs(timeout)

    async def _wait_for_runs(self, timeout: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with within(timeout):
                while not all(run.has_called_close for run in self._runs.values()):
                    self._changed.clear()
                    await self._changed.wait()

    async def abandon(self) -> None:
        """Lets the locks of the remaining runs expire."""
        await self._wait_for_runs(EXIT_TIMEOUT)
        for entry in (run.entry for run in self._runs.values() if not run.entry.is_released):
            log(logging.WARNING, "%s is left to expire, because its function still runs", entry.claim.request.title)
            self._leases.let_go(entry.acquisition.session, "the client was closed")
