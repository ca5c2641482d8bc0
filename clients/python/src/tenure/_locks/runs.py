"""Tracks runs, so that closing the client or a session does not pass on their locks too early. A run is the work under one
entry of a lock, until its release. For `lead`, `locked` and pools, that is a function which the library calls.
"""

import asyncio
import contextlib
import logging
import weakref
from collections.abc import Callable, Collection, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from .._leases.grants import Leases
from .._leases.hold import CLOSING, SESSION_CLOSING, Hold
from .._leases.lease import Lease
from .._runtime.log import log
from .._runtime.owner import Owner
from .._runtime.runner import Work, closed, within
from .acquisition import Entry

# After the close timeout, calls fail. A function that ends because of that within this time still has its lock released.
EXIT_TIMEOUT = 1.0


@dataclass(eq=False)
class Run:
    entry: Entry
    owner: Owner
    is_function: bool
    is_in_block: bool = False
    # The public object for the entry, once the function has started.
    lock: Any = None
    # It waits for `close`, so `close` must not wait for it.
    has_called_close: bool = False
    # Its owner has called `close` outside of a block, and so has given up the lock.
    is_finished: bool = False
    cleanup: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    ended: asyncio.Event = field(default_factory=asyncio.Event)

    def waits_for(self, caller: Owner, *, blocks_thread: bool) -> bool:
        """Whether it cannot end before a call of the current thread returns."""
        return self.owner.is_blocked_by_caller() if blocks_thread else self.owner == caller


# The runs that the current code is part of, with the innermost one last.
_CURRENT: ContextVar[tuple[Run, ...]] = ContextVar("tenure.runs", default=())


class Runs:
    """The coroutines run in the client's loop, and the other public methods in the program's threads."""

    def __init__(self, leases: Leases) -> None:
        self.closing = asyncio.Event()
        self._leases = leases
        self._runs: dict[Hold, Run] = {}
        # The runs whose locks a revoke of each lease would release.
        self._dependent: weakref.WeakKeyDictionary[Hold, set[Run]] = weakref.WeakKeyDictionary()
        # Closing cancels these tasks, except for those whose owner is in a run.
        self._waiting: dict[asyncio.Task[Any], Owner | None] = {}
        self._changed = asyncio.Event()
        self._abandoned: list[str] = []

    @property
    def is_closing(self) -> bool:
        return self.closing.is_set()

    def current(self) -> list[Run]:
        """The functions that the caller is part of."""
        return [run for run in _CURRENT.get() if run.is_function and run.entry in self._runs]

    def start(self, take: Callable[[], Work[Entry]]) -> Work[Entry]:
        """Takes the lock for a function."""
        return self._start(take, Owner.current(), is_function=True, is_nested=bool(self.current()))

    def hold(self, take: Callable[[], Work[Entry]], owner: Owner | None = None) -> Work[Entry]:
        """Takes a lock that the program releases itself. The default owner is the caller."""
        return self._start(take, owner or Owner.current(), is_function=False, is_nested=bool(self.current()))

    async def _start(
        self, take: Callable[[], Work[Entry]], owner: Owner, *, is_function: bool, is_nested: bool
    ) -> Entry:
        """A nested run is a step of another one, so it may start while the client closes."""
        entry = await (take() if is_nested else self._until_closing(take, owner))
        self.add(entry, owner, is_function=is_function)
        return entry

    def add(self, entry: Entry, owner: Owner, *, is_function: bool) -> None:
        """For the loop. The run lasts until the release of the entry, or until `forget`."""
        self._runs[entry] = run = Run(entry, owner, is_function)
        entry.on_released = self.forget
        run.cleanup.callback(run.ended.set)
        for lease in entry.acquisition.session.chain():
            (dependent := self._dependent.setdefault(lease, set())).add(run)
            run.cleanup.callback(dependent.discard, run)
        if not is_function:
            # A program need not release a lock that has ended with its session.
            run.cleanup.enter_context(entry.claim.listening(lambda: self.forget(entry)))

    def note_block(self, entry: Entry, owner: Owner) -> None:
        if run := self._runs.get(entry):
            run.owner, run.is_in_block = owner, True

    def wait_for_change[T](self, wait: Callable[[], Work[T]]) -> Work[T]:
        """A run that iterates over a watch does not look at its lock. The end of the iteration tells it to stop."""
        return self._until_closing(wait) if self.current() else wait()

    async def _until_closing[T](self, work: Callable[[], Work[T]], owner: Owner | None = None) -> T:
        if self.is_closing and owner not in self._owners():
            raise closed()
        task = asyncio.current_task()
        assert task
        self._waiting[task] = owner
        try:
            return await work()
        finally:
            del self._waiting[task]

    def _owners(self) -> set[Owner]:
        return {run.owner for run in self._runs.values()}

    def note_refused_release(self, entry: Entry) -> None:
        """The client no longer accepts calls, but it may not have revoked its sessions yet."""
        self._leases.cluster.runner.post(self.forget, entry)

    def forget(self, entry: Entry) -> None:
        """For the loop."""
        if run := self._runs.pop(entry, None):
            run.cleanup.close()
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
        caller, runs = Owner.current(), list(self._runs.copy().values())
        # A callback is part of a run, but has a thread or task of its own.
        waiting = {run.owner for run in _CURRENT.get() if run.entry in self._runs}
        for run in runs:
            is_own = run.waits_for(caller, blocks_thread=blocks_thread)
            run.has_called_close |= is_own or run.owner in waiting
            run.is_finished |= is_own and not run.is_function and not run.is_in_block
        self._leases.cluster.runner.post(self._changed.set)

    async def stop(self, timeout: float) -> None:
        """Tells all runs to stop, and waits for them."""
        self.closing.set()
        owners = self._owners()
        for task, owner in self._waiting.items():
            if owner not in owners:
                task.cancel()
        for run in self._runs.values():
            if not run.is_finished:
                run.entry.end(CLOSING)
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
        claims = [run.entry.claim for run in self._runs.values() if not run.entry.is_released and not run.is_finished]
        self._abandoned += (claim.request.title for claim in claims)
        # A revoke of any of these would release a lock. Thousands of slots can share one lease.
        for lease in {hold for claim in claims for hold in claim.chain() if isinstance(hold, Lease)}:
            self._leases.let_go(lease, "the client was closed")

    def of_caller(self, sessions: Sequence[Lease], *, blocks_thread: bool) -> set[Run]:
        """The runs that give up their locks because they close these sessions."""
        caller = Owner.current()
        return {run for run in self._depending_on(sessions) if run.waits_for(caller, blocks_thread=blocks_thread)}

    def _depending_on(self, sessions: Sequence[Lease]) -> set[Run]:
        """A lock outside of a block may have no work, and no owner who would release it."""
        runs = set[Run]().union(*(self._dependent.get(session, ()) for session in sessions))
        return {run for run in runs if run.is_in_block}

    async def drain(self, sessions: Sequence[Lease], own: Collection[Run], timeout: float) -> list[Lease]:
        """Stops the other blocks on these sessions, and waits for them. Returns the sessions that no run needs any more."""
        for session in sessions:
            session.drain()
        with contextlib.suppress(TimeoutError):
            async with within(timeout):
                while runs := self._depending_on(sessions).difference(own):
                    for run in runs:
                        run.entry.end(SESSION_CLOSING)
                    for run in runs:
                        await run.ended.wait()
        needed = {session for session in sessions if self._depending_on([session]).difference(own)}
        for session in needed:
            log(logging.WARNING, "%s is left to expire, because a holder of its locks has not ended", session.name)
            # A child without a TTL would never expire.
            asyncio.get_running_loop().call_later(session.remaining(), self._leases.give_up, [session])
            self._leases.let_go(session, "its session was closed")
        return [session for session in sessions if session not in needed]

    def log_abandoned(self) -> None:
        """For the caller of `close`. The process could exit before the loop's records are written."""
        titles, self._abandoned = self._abandoned, []
        for title in titles:
            log(logging.WARNING, "%s is left to expire, because its holder has not ended", title)
