"""The client for asyncio. It has the methods of `tenure.Client`, and waits for the same implementation.

Renewals run in a thread of their own, so they go on while the program's loop is blocked.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Coroutine, Generator, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from types import TracebackType
from typing import Any, Self, TypeVar

from . import _arguments as arguments
from . import _kv as kv
from . import _watch
from ._arguments import Text
from ._blocks import Block, Place
from ._cache import Mirror
from ._core import Core, Entry, LeaseSpec
from ._handles import CacheBase, ClientBase, Held, LockBase, SessionBase
from ._kv import Compare, KeyValue, Operation, TxnResult
from ._runner import Runner, Undo, Work
from .errors import Closed, LockLost, Loss, TenureError

__all__ = ["Cache", "Client", "Leadership", "Lock", "Opening", "Session", "Watch"]

_T = TypeVar("_T")
_C = TypeVar("_C", bound=AbstractAsyncContextManager[object, None])


class Opening(Coroutine[Any, Any, _C]):
    """A coroutine that `async with` accepts too. For a lock or a session, each outermost block repeats the call."""

    def __init__(self, work: Work[_C], again: Callable[[], Work[_C]] | None = None) -> None:
        self._work = work
        self._again = again
        self._was_entered = False
        self._blocks: list[tuple[Place, _C]] = []

    def __await__(self) -> Generator[Any, None, _C]:
        return self._work.__await__()

    def send(self, value: Any) -> Any:
        return self._work.send(value)

    def throw(self, *error: Any) -> Any:
        return self._work.throw(*error)

    def close(self) -> None:
        self._work.close()

    async def __aenter__(self) -> _C:
        start = Place.current()
        opened = next((opened for outer, opened in self._blocks if outer.owner == start.owner), None)
        if opened is None:
            work = self._again() if self._again and self._was_entered else self._work
            self._was_entered = True
            opened = await work
        await opened.__aenter__()
        self._blocks.append((start, opened))
        return opened

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        at = Place.current().find_start([start for start, _ in self._blocks])
        await self._blocks.pop(at)[1].__aexit__(kind, error, trace)


def _open(
    runner: Runner, start: Callable[[], Work[_T]], undo: Undo[_T], wrap: Callable[[_T], _C], *, repeats: bool = True
) -> Opening[_C]:
    async def work() -> _C:
        return wrap(await runner.wait(start(), undo))

    return Opening(work(), work if repeats else None)


class _Closing:
    """Closes at the end of an `async with` block, unless a forked process gets there."""

    _runner: Runner

    async def close(self) -> None:
        raise NotImplementedError

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._runner.is_usable:
            await self.close()


class _Waits(Held):
    async def wait_at_risk(self, timeout: float | None = None) -> bool:
        """Waits until it is at risk or lost. Returns false after the timeout."""
        return await self._waited(False, timeout)

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits until it is lost or given up. Returns false after the timeout."""
        return await self._waited(True, timeout)

    async def _waited(self, until_lost: bool, timeout: float | None) -> bool:
        try:
            return await self._runner.wait(self._wait(until_lost, timeout))
        except Closed:
            return True

    async def explain(self) -> Loss | None:
        """Like `loss`, but asks the cluster for up to 2 s whether the lease expired or was revoked, and why."""
        return await self._runner.wait(self._core.explain(self._hold, self._lease))


class Lock(LockBase, _Waits):
    """A held lock. If it is lost, its `async with` block is cancelled, and raises `LockLost`.

    Each further block acquires it again. A nested block of the same task re-enters it.
    """

    def __init__(self, core: Core, entry: Entry) -> None:
        super().__init__(core, entry)
        self._alarms: dict[Block, tuple[asyncio.Timeout, asyncio.Task[None]]] = {}

    async def txn(
        self, *, when: Sequence[Compare] = (), then: Sequence[Operation] = (), otherwise: Sequence[Operation] = ()
    ) -> TxnResult:
        """Runs a transaction only if the lock is still held in the cluster. Otherwise, raises `LockLost`."""
        return await self._runner.wait(self._entry.txn(kv.txn(when, then, otherwise)))

    async def put(self, key: Text, value: Text, *, lease: int = 0) -> int:
        """Writes a key in a guarded transaction, and returns the revision."""
        return (await self.txn(then=[kv.Put(key, value, lease=lease)])).revision

    def reenter(self) -> "Opening[Lock]":
        """Takes the lock once more. It is free when all have released it."""
        return _open(self._runner, self._entry.reenter, self._core.release, lambda entry: Lock(self._core, entry))

    async def release(self) -> None:
        """Raises `LockLost` if the lock was lost before. Further calls do nothing."""
        entry = self._entry
        await self._give_up(entry, self._core.release, entry)

    async def _give_up(self, entry: Entry, end: Undo[_T], what: _T) -> None:
        try:
            await self._runner.wait(end(what))
        except Closed:
            if not entry.is_released:
                entry.check()
        except asyncio.CancelledError:
            self._runner.detach(end, what)
            raise

    async def __aenter__(self) -> Self:
        blocks, start = self._blocks, Place.current()
        block = blocks.adopt(start) or await self._runner.wait(blocks.acquire(start), blocks.end)
        blocks.push(block)
        # A timeout that expires at the loss tells its own cancellation from those of others.
        scope = await asyncio.timeout(None).__aenter__()
        self._alarms[block] = scope, asyncio.create_task(self._interrupt_at_loss(block, scope))
        return self

    async def _interrupt_at_loss(self, block: Block, scope: asyncio.Timeout) -> None:
        with contextlib.suppress(Closed):
            await self._runner.wait(block.entry.lost())
        if not block.entry.is_released:
            scope.reschedule(0)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        block = self._blocks.pop()
        if not block:
            return await self.release()
        scope, alarm = self._alarms.pop(block)
        alarm.cancel()
        try:
            await scope.__aexit__(kind, error, trace)
        except TimeoutError:
            kind = None
        try:
            if not self._runner.is_forked:
                await self._give_up(block.entry, self._blocks.end, block)
        except LockLost:
            # A cancellation by someone else must not become an error that the program handles.
            if kind is None or issubclass(kind, Exception):
                raise


class Leadership(Lock):
    """The lock of an election."""

    async def proclaim(self, value: Text) -> None:
        """Changes the value that observers see."""
        await self._runner.wait(self._entry.proclaim(value))

    async def resign(self) -> None:
        await self.release()


class Session(SessionBase, _Waits, _Closing):
    """A lease that renews itself until it is closed or lost. The last block closes it, and later ones raise `LeaseLost`."""

    async def __aenter__(self) -> Self:
        self._start_block()
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._end_block():
            await super().__aexit__()

    def lock(self, name: Text, *, timeout: float | None = None) -> Opening[Lock]:
        """Waits in the queue for a lock, or raises `LockTimeout`. With a timeout of 0, only takes a free lock."""
        core, lease = self._core, self._lease
        return _open(self._runner, lambda: core.lock(lease, name, b"", timeout), core.release, lambda e: Lock(core, e))

    def campaign(self, name: Text, value: Text, *, timeout: float | None = None) -> Opening[Leadership]:
        """Waits until this session leads the election."""
        core, lease = self._core, self._lease
        return _open(
            self._runner, lambda: core.lock(lease, name, value, timeout), core.release, lambda e: Leadership(core, e)
        )

    async def close(self, reason: str = "") -> None:
        """Revokes the lease with its keys, locks and children. If no member answers, the lease expires."""
        if self._runner.is_usable or self._runner.is_forked:
            try:
                await self._runner.wait(self._core.end(self._lease, reason))
            except asyncio.CancelledError:
                self._runner.detach(self._core.end, self._lease)
                raise


class Watch(_Closing):
    """An iterator of events. It resumes after failures without gaps, and ends when it is closed."""

    def __init__(self, runner: Runner, watch: _watch.Watch) -> None:
        self._runner = runner
        self._watch = watch

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> _watch.Event:
        try:
            return await self._runner.wait(self._watch.next(), self._watch.unread)
        except Closed:
            raise StopAsyncIteration from None

    async def close(self) -> None:
        self._runner.post(self._watch.stop)

    def __del__(self) -> None:
        self._runner.post(self._watch.stop)


class Cache(CacheBase, _Closing):
    """A copy of the keys with a prefix. If it is too old, a read asks the cluster first, or raises `Unavailable`."""

    async def get(self, key: Text) -> KeyValue | None:
        return (await self._fresh()).get(self._mirror.inside(key))

    async def get_prefix(self, prefix: Text) -> list[KeyValue]:
        return (await self._fresh()).get_prefix(self._mirror.inside(prefix))

    async def _fresh(self) -> Mirror:
        if not self._mirror.is_fresh():
            await self.refresh()
        return self._mirror

    async def refresh(self) -> None:
        """Waits until the cache has all writes that were acknowledged before this call."""
        await self._runner.wait(self._mirror.refresh())

    async def close(self) -> None:
        self._runner.detach(Mirror.close, self._mirror)
        self._mirror.is_closed = True


class Client(ClientBase, _Closing):
    """A connection to a cluster. Keys and values are bytes, or strings that are stored as UTF-8. Times are in seconds."""

    async def get(self, key: Text, *, revision: int = 0) -> KeyValue | None:
        return next(iter((await self.txn(then=[kv.Get(key, revision=revision)])).reads[0]), None)

    async def get_prefix(self, prefix: Text, *, limit: int = 0, revision: int = 0) -> list[KeyValue]:
        return (await self.txn(then=[kv.Get(prefix, prefix=True, limit=limit, revision=revision)])).reads[0]

    async def put(self, key: Text, value: Text, *, lease: int = 0) -> int:
        """Returns the revision. With the ID of a session as `lease`, the key ends with the session."""
        return (await self.txn(then=[kv.Put(key, value, lease=lease)])).revision

    async def delete(self, key: Text, *, prefix: bool = False) -> int:
        """Returns the number of deleted keys."""
        return (await self.txn(then=[kv.Delete(key, prefix=prefix)])).deleted

    async def txn(
        self, *, when: Sequence[Compare] = (), then: Sequence[Operation] = (), otherwise: Sequence[Operation] = ()
    ) -> TxnResult:
        """Runs `then` if all conditions hold, or else `otherwise`, in one revision."""
        return await self._runner.wait(self._core.txn(kv.txn(when, then, otherwise)))

    def watch(self, key: Text, *, prefix: bool = False, start_revision: int = 0) -> Opening[Watch]:
        """Reports all changes after it has opened, or from a revision on."""
        start = arguments.number("start_revision", start_revision)
        watch = _watch.Watch(self._core.watches, arguments.span(key, prefix), start)
        return _open(
            self._runner, watch.open, _watch.Watch.close, lambda watch: Watch(self._runner, watch), repeats=False
        )

    def cache(self, prefix: Text, *, max_age: float = 10) -> Opening[Cache]:
        mirror = Mirror(self._core.watches, prefix, max_age)
        return _open(self._runner, mirror.open, Mirror.close, lambda mirror: Cache(self._core, mirror), repeats=False)

    def session(self, ttl: float = 10, *, holder: str | None = None) -> Opening[Session]:
        return self.grant(LeaseSpec(ttl, holder))

    def grant(self, spec: LeaseSpec) -> Opening[Session]:
        """Opens a session with a parent, keys, a resource, a grace period or a lifetime."""
        core = self._core
        return _open(self._runner, lambda: core.session(spec), core.end, lambda lease: Session(core, lease))

    async def grant_many(self, specs: Iterable[LeaseSpec]) -> list[Session | TenureError]:
        """Opens up to 10,000 sessions for each request. Returns a session or its refusal for each, in order."""
        results = await self._runner.wait(self._core.grant(list(specs)), self._core.revoke)
        return [result if isinstance(result, TenureError) else Session(self._core, result) for result in results]

    async def revoke(self, sessions: Iterable[Session], reason: str = "") -> None:
        """Closes many sessions at once."""
        await self._runner.wait(self._core.revoke(list(map(self._core.lease_of, sessions)), reason))

    def lock(
        self, name: Text, *, ttl: float = 10, holder: str | None = None, timeout: float | None = None
    ) -> Opening[Lock]:
        """Takes a lock with a session of its own, which ends with the lock."""
        core, spec = self._core, LeaseSpec(ttl, holder)
        return _open(self._runner, lambda: core.lock_alone(name, spec, timeout), core.release, lambda e: Lock(core, e))

    async def leader(self, name: Text) -> KeyValue | None:
        """The claim that leads an election or holds a lock."""
        return (await self._runner.wait(self._core.leader(name)))[0]

    async def observe(self, name: Text) -> AsyncIterator[KeyValue | None]:
        """Yields the current leader or None, and then each change. It may skip states that last only a moment."""
        leader = await self.leader(name)
        while True:
            yield leader
            try:
                leader = await self._runner.wait(self._core.next_leader(name, leader))
            except Closed:
                return

    async def close(self) -> None:
        """Revokes all sessions of this client. This also happens when the program exits."""
        await asyncio.to_thread(self._core.close)
