"""The client for asyncio. It has the methods of `tenure.Client`, and waits for the same implementation.

Renewals run in a thread of their own, so they go on while the program's loop is blocked.
"""

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from types import TracebackType
from typing import Any, Self

from . import _arguments as arguments
from . import _callbacks, _decorators, _deferred, _nesting, _watch
from . import _kv as kv
from . import _termination as termination
from ._arguments import Text
from ._blocks import Block
from ._caches.mirror import Mirror
from ._call_sites import CallSite
from ._core import Core
from ._handles import CacheBase, ClientBase, Held, IteratorBase, LockBase, LockOptions, SessionBase, leads_again
from ._interrupts import Statement, is_statement
from ._kv import Compare, KeyValue, Operation, TxnResult
from ._leases import grace
from ._leases import table as lease_table
from ._leases.spec import TTL_MIN, LeaseSpec
from ._leases.table import LeaseChanges, LeaseInfo
from ._locks import queue
from ._locks.acquisition import Entry
from ._locks.queue import Request
from ._runtime.runner import Runner, Undo, Work
from .errors import Closed, LeaseLost, LockLost, Loss, TenureError

__all__ = ["Cache", "Client", "Leadership", "LeaseWatch", "Lock", "Opening", "Session", "Watch"]


class Opening[C: AbstractAsyncContextManager[object, None]](Coroutine[Any, Any, C]):
    """A coroutine that `async with` accepts too. For a lock or a session, each outermost block repeats the call."""

    def __init__(self, work: Work[C], again: Callable[[], Work[C]] | None = None) -> None:
        self._work = work
        self._again = again
        self._was_entered = False
        self._blocks: list[tuple[CallSite, C]] = []

    def __await__(self) -> Generator[Any, None, C]:
        return self._work.__await__()

    def send(self, value: Any) -> Any:
        return self._work.send(value)

    def throw(self, *error: Any) -> Any:
        return self._work.throw(*error)

    def close(self) -> None:
        self._work.close()

    async def __aenter__(self) -> C:
        start = CallSite.current()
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
        at = CallSite.current().find_start([start for start, _ in self._blocks])
        await self._blocks.pop(at)[1].__aexit__(kind, error, trace)


def _open[T, C: AbstractAsyncContextManager[object, None]](
    runner: Runner, start: Callable[[], Work[T]], undo: Undo[T], wrap: Callable[[T], C], *, repeats: bool = True
) -> Opening[C]:
    async def work() -> C:
        return wrap(await runner.wait(start(), undo))

    return Opening(work(), work if repeats else None)


def _take[L: Lock](core: Core, start: Callable[[], Work[Entry]], kind: type[L]) -> Opening[L]:
    return _open(core.runner, start, core.locks.release, lambda entry: kind(core, entry))


def _start_run(client: ClientBase, options: LockOptions, name: Text) -> Opening[Lock]:
    core = client._core
    return _take(core, lambda: options.start_run(core, name), Lock)


class _Closing:
    """Closes at the end of an `async with` block."""

    async def close(self) -> None:
        raise NotImplementedError

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class _Waits(Held):
    _launcher = staticmethod(_callbacks.in_tasks)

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
        return await self._runner.wait(self._core.locks.explain(self._hold, self._lease))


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

    def reenter(self) -> Opening[Lock]:
        """Takes the lock once more. It is free when all have released it."""
        return _take(self._core, functools.partial(self._core.runs.hold, self._entry.reenter), Lock)

    async def release(self) -> None:
        """Raises `LockLost` if the lock was lost before. Further calls do nothing."""
        entry = self._entry
        await self._give_up(entry, self._core.locks.release, entry)

    async def _give_up[T](self, entry: Entry, end: Undo[T], what: T) -> None:
        try:
            await self._runner.clean_up_async(end, what)
        except Closed:
            if not entry.is_released:
                self._core.runs.note_refused_release(entry)
                entry.check()

    async def __aenter__(self) -> Self:
        blocks, start = self._blocks, CallSite.current()
        block = blocks.adopt(start) or await self._runner.wait(blocks.acquire(start), blocks.end)
        blocks.push(block)
        block.is_statement = is_statement()
        _nesting.note_block(self._core, block)
        # A timeout that expires at the loss tells its own cancellation from those of others.
        scope = await asyncio.timeout(None).__aenter__()
        alarm, task = asyncio.create_task(self._interrupt_at_loss(block, scope)), asyncio.current_task()
        self._alarms[block] = scope, alarm
        # A block in a generator can outlive its task. The alarm would keep a failed task alive, and so the generator.
        assert task
        task.add_done_callback(stop := lambda _: alarm.cancel())
        alarm.add_done_callback(lambda _: task.remove_done_callback(stop))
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
        was_interrupted = False
        if block:
            scope, alarm = self._alarms.pop(block)
            alarm.cancel()
            try:
                await scope.__aexit__(kind, error, trace)
            except TimeoutError:
                was_interrupted = True
        try:
            if not block:
                await self.release()
            elif not self._runner.is_forked:
                await self._give_up(block.entry, self._blocks.end, block)
                if was_interrupted:
                    block.entry.check()
        except LockLost:
            # A cancellation by someone else must not become an error that the program handles.
            if was_interrupted or kind is None or issubclass(kind, Exception):
                raise


class Leadership(Lock):
    """The lock of an election."""

    async def proclaim(self, value: Text) -> None:
        """Changes the value that observers see."""
        await self._runner.wait(self._entry.proclaim(value))

    async def choose_next(self, value: Text) -> None:
        """Makes the waiting candidate with this value the next leader. Returns when it is first in the queue."""
        await self._runner.wait(self._entry.choose_next(value))

    async def resign(self) -> None:
        await self.release()


class Session(SessionBase, _Waits, _Closing):
    """A lease that renews itself until it is closed or lost. The last block closes it, and later ones raise `LeaseLost`."""

    async def __aenter__(self) -> Self:
        self._check_can_start_block()
        self._blocks.append(Statement())
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._end_block(None) and self._runner.is_usable:
            await self.close()

    def lock(
        self,
        name: Text,
        *,
        timeout: float | None = None,
        shared: bool = False,
        permits: int | None = None,
        ephemeral: bool = False,
    ) -> Opening[Lock]:
        """Waits in the queue for a lock, or raises `LockTimeout`. With a timeout of 0, only takes a free lock.

        A `shared` lock is held together with other shared ones. With `permits`, it is a semaphore for that many holders.
        An `ephemeral` semaphore leaves no key when it is idle.
        """
        return self._take(lambda: Request.of(name, timeout, shared=shared, permits=permits, ephemeral=ephemeral), Lock)

    def campaign(self, name: Text, value: Text, *, timeout: float | None = None) -> Opening[Leadership]:
        """Waits until this session leads the election."""
        return self._take(lambda: Request.of(name, timeout, value=value), Leadership)

    def _take[L: Lock](self, request: Callable[[], Request], kind: type[L]) -> Opening[L]:
        return _take(self._core, lambda: self._acquire(request()), kind)

    async def txn(
        self, *, when: Sequence[Compare] = (), then: Sequence[Operation] = (), otherwise: Sequence[Operation] = ()
    ) -> TxnResult:
        """Runs a transaction only if the lease is still active in the cluster. Otherwise, raises `LeaseLost`."""
        return await self._runner.wait(self._core.txn_on(self._lease, kv.txn(when, then, otherwise)))

    async def set_ttl(self, ttl: float) -> None:
        """Renews the lease with another TTL, which then no longer adapts. It keeps the time that it already has."""
        await self._runner.wait(self._core.set_ttl(self._lease, ttl))

    def recover(self) -> Opening[Session]:
        """Waits until the session is lost, and gets its lease back in the grace period. Its locks stay lost."""
        core, start = self._core, functools.partial(grace.recover, self._core.leases, self._lease)
        return _open(self._runner, start, core.end, functools.partial(Session, core), repeats=False)

    async def detach(self) -> int:
        """Stops the renewals, and returns the ID. The lease and its keys outlive the program, and expire after the TTL."""
        return await self._runner.wait(self._core.detach(self._lease))

    async def close(self, reason: str = "") -> None:
        """Revokes the lease with its keys, locks and children. If no member answers, that goes on in the background.

        It first cancels the blocks of other tasks that hold its locks. The rest is as in `tenure.Session.close`.
        """
        if self._runner.is_usable or self._runner.is_forked:
            await self._runner.clean_up_async(self._closer(reason, blocks_thread=False), self._lease)


class _Iterator[T](IteratorBase[T]):
    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        try:
            while (item := self._take()) is None:
                await self._runner.wait(self._watch.fill())
        except Closed:
            raise StopAsyncIteration from None
        return item

    async def close(self) -> None:
        self._stop()

    def __del__(self) -> None:
        self._stop()


class Watch(_Iterator[_watch.Event], _Closing):
    """An iterator of events. It resumes after failures without gaps, and ends when it is closed."""


class LeaseWatch(_Iterator[LeaseChanges], _Closing):
    """An iterator of changes of leases. It resumes after failures, and ends when it is closed."""


class Cache(CacheBase, _Closing):
    """A copy of the keys with a prefix. If it is too old, a read asks the cluster first, or raises `Unavailable`."""

    async def get(self, key: Text) -> KeyValue | None:
        runner, mirror, _ = self._copy
        key = mirror.inside(key)
        return mirror.get(key) if mirror.is_fresh() else next(iter(await runner.wait(mirror.fetch(key))), None)

    async def get_prefix(self, prefix: Text) -> list[KeyValue]:
        runner, mirror, _ = self._copy
        prefix = mirror.inside(prefix)
        return mirror.get_prefix(prefix) if mirror.is_fresh() else await runner.wait(mirror.fetch(prefix, prefix=True))

    async def get_or_fill(self, key: Text, compute: Callable[[], Awaitable[Text]], *, ttl: float) -> bytes:
        """The value of a key. If it is missing, one caller in the cluster computes it, and stores it for `ttl` seconds."""
        arguments.function(compute)
        (runner, mirror, filler), ttl_ms = self._copy, arguments.milliseconds("ttl", ttl, TTL_MIN)
        if cached := await self.get(key):
            return cached.value
        with filler.calling(mirror.inside(key)):
            found = await runner.wait(filler.value_or_mark(mirror.inside(key)), filler.unmark)
            if isinstance(found, bytes):
                return found
            try:
                return await runner.wait(filler.store(found, await compute(), ttl_ms))
            finally:
                runner.detach(filler.unmark, found)

    async def refresh(self) -> None:
        """Waits until the cache has all writes that were acknowledged before this call."""
        await self._copy.runner.wait(self._mirror.refresh())

    async def close(self) -> None:
        if copy := self._stop_reads():
            with contextlib.suppress(Closed):
                await copy.runner.clean_up_async(Mirror.close, copy.mirror)


class Client(ClientBase, _Closing):
    """A connection to a cluster. Keys and values are bytes, or strings that are stored as UTF-8. Times are in seconds."""

    async def get(self, key: Text, *, revision: int = 0) -> KeyValue | None:
        return next(iter((await self.txn(then=[kv.Get(key, revision=revision)])).reads[0]), None)

    async def get_prefix(self, prefix: Text, *, limit: int = 0, revision: int = 0) -> list[KeyValue]:
        return (await self.txn(then=[kv.Get(prefix, prefix=True, limit=limit, revision=revision)])).reads[0]

    async def put(self, key: Text, value: Text, *, lease: int = 0, ttl: float | None = None) -> int:
        """Returns the revision. The key ends with the session whose ID is `lease`, or expires after `ttl`."""
        return await self._runner.wait(self._core.put(key, value, lease, ttl))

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
        watch = _watch.Watch(self._core.watches, arguments.key_range(key, prefix), start)
        return _open(
            self._runner, watch.open, _watch.Watch.close, lambda watch: Watch(self._runner, watch), repeats=False
        )

    def cache(self, prefix: Text, *, max_age: float = 10, strict: bool = False) -> Opening[Cache]:
        """A `strict` cache returns no older value once a write is acknowledged. The prefix must allow that."""
        mirror = self._core.mirror(prefix, max_age, strict)
        return _open(self._runner, mirror.open, Mirror.close, functools.partial(Cache, self._core), repeats=False)

    async def allow_caches(self, prefix: Text) -> None:
        """Allows strict caches of a prefix. Each of them can delay writes to it by a few seconds."""
        await self._runner.wait(self._core.allow_caches(prefix))

    def session(self, ttl: float = 10, *, holder: str | None = None) -> Opening[Session]:
        return self.grant(LeaseSpec(ttl, holder))

    def grant(self, spec: LeaseSpec) -> Opening[Session]:
        """Opens a session with a parent, keys, a resource, or another option of `LeaseSpec`."""
        core = self._core
        return _open(self._runner, lambda: core.session(spec), core.end, lambda lease: Session(core, lease))

    async def grant_many(self, specs: Iterable[LeaseSpec]) -> list[Session | TenureError]:
        """Opens up to 10,000 sessions for each request. Returns a session or its refusal for each, in order."""
        results = await self._runner.wait(self._core.grant(arguments.several("specs", specs)), self._core.revoke)
        return [result if isinstance(result, TenureError) else Session(self._core, result) for result in results]

    async def revoke(self, sessions: Iterable[Session], reason: str = "") -> None:
        """Closes many sessions at once. After `Unavailable`, that goes on in the background."""
        core, leases = self._core, self._core.leases_of(sessions)
        await core.runner.clean_up_async(core.closer(leases, reason, blocks_thread=False), leases)

    async def leases(
        self,
        *,
        ids: Iterable[int] | None = None,
        holder: str = "",
        resource: Text = "",
        key_prefix: Text = "",
        parent: int = 0,
        ended: bool = False,
        keys: bool = False,
    ) -> list[LeaseInfo]:
        """The live leases of all holders that meet all conditions, or those that have `ended` recently."""
        request = lease_table.list_request(ids, holder, resource, key_prefix, parent, ended, keys)
        return list(map(lease_table.info, await self._runner.wait(self._core.list_leases(request))))

    def watch_leases(self, *, ids: Iterable[int] | None = None, key_prefix: Text = "") -> Opening[LeaseWatch]:
        """Reports leases that are granted, get their resource, are late or end after it has opened."""
        watch = lease_table.LeaseWatch(self._core.watches.supervisor, ids, key_prefix)
        wrap = functools.partial(LeaseWatch, self._runner)
        return _open(self._runner, watch.open, type(watch).close, wrap, repeats=False)

    def lock(
        self,
        name: Text,
        *,
        ttl: float = 10,
        holder: str | None = None,
        timeout: float | None = None,
        shared: bool = False,
        permits: int | None = None,
        ephemeral: bool = False,
    ) -> Opening[Lock]:
        """Like `Session.lock`, with a session of its own. After the release, a later call may reuse it."""
        core, options = self._core, LockOptions(ttl, holder, timeout, shared, permits, ephemeral)
        return _take(core, lambda: options.take(core, name), Lock)

    def locked(
        self,
        name: Text | Callable[..., Text],
        *,
        ttl: float = 10,
        holder: str | None = None,
        timeout: float | None = None,
        shared: bool = False,
        permits: int | None = None,
        ephemeral: bool = False,
    ) -> _decorators.AsyncDecorator:
        """A decorator that runs each call in an `async with` block of `lock`. `name` can be a function of the arguments.

        It follows the rules of `tenure.Client.locked`, also for async generators and `@asynccontextmanager`. However, a
        coroutine that returns a generator or an unentered `@contextmanager` raises `InvalidArgument`.
        """
        options = LockOptions(ttl, holder, timeout, shared, permits, ephemeral)
        return functools.partial(_decorators.for_asyncio, name, functools.partial(_start_run, self, options))

    def current_lock(self) -> Lock:
        """The lock of the innermost function that `locked` or `lead` runs. Raises `RuntimeError` outside of one."""
        lock: Lock = self._current_lock()
        return lock

    async def resize(self, name: Text, permits: int) -> None:
        """Changes the number of permits of a semaphore. Holders keep theirs until they release them.

        Callers that pass an earlier number use the new one. An ephemeral semaphore is not affected.
        """
        key, number = arguments.name(name), arguments.number("permits", permits, 1)
        await self._runner.wait(self._core.locks.permits.resize(key, number))

    async def lead(
        self,
        name: Text,
        work: Callable[[Leadership], Awaitable[object]],
        *,
        value: Text = "",
        ttl: float = 10,
        holder: str | None = None,
    ) -> None:
        """Runs `work` whenever this process leads the election. After a loss, it campaigns again with a new session.

        `work` is cancelled once a third of the TTL is left. This returns if `work` returns while it still leads, or if
        the client is closed. It passes on all errors but its own loss.

        In the main thread, a SIGTERM that the program does not handle closes the client before it ends the process.
        """
        arguments.function(work)
        core, request = self._core, Request.of(name, None, value=value)
        campaign = functools.partial(core.locks.campaign, core.grant_spec_factory(LeaseSpec(ttl, holder)), request)
        async with termination.closing_first_async(self._cores.close):
            while True:
                leadership = None
                try:
                    async with _take(core, lambda: core.runs.start(campaign), Leadership) as leadership:
                        with leadership._running():
                            _deferred.refuse(work, await work(leadership))
                    return
                except (Closed, LeaseLost) as error:
                    if not leads_again(core, leadership, error):
                        return

    async def leader(self, name: Text) -> KeyValue | None:
        """The claim that leads an election or holds a lock."""
        return (await self._runner.wait(queue.leader(self._core.cluster, arguments.name(name))))[0]

    async def observe(self, name: Text) -> AsyncIterator[KeyValue | None]:
        """Yields the current leader or None, and then each change. It may skip states that last only a moment."""
        leader = await self.leader(name)
        while True:
            yield leader
            try:
                leader = await self._runner.wait(queue.next_leader(self._core.watches, arguments.name(name), leader))
            except Closed:
                return

    async def close(self) -> None:
        """Revokes all sessions of this client in this process. This also happens when the program exits.

        It first cancels the blocks and functions that hold locks. The rest is as in `tenure.Client.close`.
        """
        await self._cores.close_async()
