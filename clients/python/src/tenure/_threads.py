"""The client for threads. Each method waits for the implementation in `_core`. All objects may be shared between threads."""

import contextlib
import functools
import inspect
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Self

from . import _arguments as arguments
from . import _callbacks, _decorators, _deferred, _nesting, _watch
from . import _kv as kv
from . import _termination as termination
from ._arguments import Text
from ._blocks import Block
from ._caches.fill import Mark
from ._caches.mirror import Mirror
from ._call_sites import CallSite
from ._core import Core
from ._handles import CacheBase, ClientBase, Held, IteratorBase, LockBase, LockOptions, SessionBase, leads_again
from ._interrupts import Exit, Guard, Statement, is_for_with, is_statement
from ._kv import Compare, KeyValue, Operation, TxnResult
from ._leases import grace
from ._leases import table as lease_table
from ._leases.lease import Lease
from ._leases.spec import TTL_MIN, LeaseSpec
from ._leases.table import LeaseChanges, LeaseInfo
from ._locks import queue
from ._locks.acquisition import Entry
from ._locks.queue import Request
from ._runtime.runner import Undo, Work
from .errors import Closed, InvalidArgument, LeaseLost, LockLost, Loss, TenureError


def _open[T, W: _Waits](core: Core, work: Work[T], undo: Undo[T], kind: Callable[[Core, T], W]) -> W:
    """Waits for a lock or a lease. One that is meant for a `with` block is given up if that block never starts."""

    def wrap(result: T) -> W:
        handle = kind(core, result)
        if is_for_with():
            handle._unentered = Guard()
            handle._unentered.arm(handle, lambda: core.runner.detach(undo, result))
        return handle

    return core.runner.open(work, undo, wrap)


class _Closing:
    """Closes at the end of a `with` block."""

    def close(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class _Waits(Held):
    _launcher = staticmethod(_callbacks.in_threads)
    _unentered = Guard()

    def _check_callback(self, callback: object) -> None:
        _check_is_plain(callback)
        super()._check_callback(callback)

    def wait_at_risk(self, timeout: float | None = None) -> bool:
        """Waits until it is at risk or lost. Returns false after the timeout."""
        return self._waited(False, timeout)

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits until it is lost or given up. Returns false after the timeout."""
        return self._waited(True, timeout)

    def _waited(self, until_lost: bool, timeout: float | None) -> bool:
        try:
            return self._runner.block(self._wait(until_lost, timeout))
        except Closed:
            return True

    def explain(self) -> Loss | None:
        """Like `loss`, but asks the cluster for up to 2 s whether the lease expired or was revoked, and why."""
        return self._runner.block(self._core.locks.explain(self._hold, self._lease))


class Lock(LockBase, _Waits):
    """A held lock. Its `with` block releases it, and raises `LockLost` if it was lost meanwhile.

    Each further block acquires it again. A nested block of the same thread re-enters it.
    During the block of an asyncio task, a block of another task of that thread raises `RuntimeError`.

    - The first block, in any thread, uses the acquisition of `lock()`, or raises `LockLost` if that is already lost.
    - A later block acquires the lock with the same timeout and a new token. After a loss, this works only if the
      session is still alive, or if the lock comes from `Client.lock`.
    - A block waits for the running block of another thread. An `asyncio.run()` inside a block counts as nested.
    - A further block on a result of `reenter()` re-enters the original lock, or raises `LockLost` if it was released.
    - `release()` acts at once, from any thread. A running block does not raise, but its guarded writes fail.
    - An exception from a block that has lost its lock becomes the `__context__` of `LockLost`.

    Each `with` statement ends its own block, even if its generator ends in another thread or task. If you pass an
    `ExitStack` with a lock to another thread or task, do not close it inside another block of that lock object.
    It would end that block instead.
    """

    def txn(
        self, *, when: Sequence[Compare] = (), then: Sequence[Operation] = (), otherwise: Sequence[Operation] = ()
    ) -> TxnResult:
        """Runs a transaction only if the lock is still held in the cluster. Otherwise, raises `LockLost`."""
        return self._runner.block(self._entry.txn(kv.txn(when, then, otherwise)))

    def put(self, key: Text, value: Text, *, lease: int = 0) -> int:
        """Writes a key in a guarded transaction, and returns the revision."""
        return self.txn(then=[kv.Put(key, value, lease=lease)]).revision

    def reenter(self) -> Lock:
        """Takes the lock once more. It is free when all have released it."""
        return _open(self._core, self._core.runs.hold(self._entry.reenter), self._core.locks.release, Lock)

    def release(self) -> None:
        """Raises `LockLost` if the lock was lost before. Further calls do nothing."""
        entry = self._entry
        self._give_up(entry, self._core.locks.release, entry)

    def _give_up[T](self, entry: Entry, end: Undo[T], what: T) -> None:
        try:
            self._runner.clean_up(end, what)
        except Closed:
            if not entry.is_released:
                self._core.runs.note_refused_release(entry)
                entry.check()

    def __enter__(self) -> Self:
        runner, blocks, statement, start = self._runner, self._blocks, Statement.entering(self), CallSite.current()
        blocks.check_thread_can_wait(start.owner)
        has_statement = is_statement()

        def guard(block: Block) -> None:
            block.guard = statement
            statement.at_end(lambda: runner.detach(blocks.end, block))
            self._unentered.dismiss()
            block.is_statement = has_statement
            _nesting.note_block(self._core, block)

        runner.open(blocks.enter(start), blocks.end, guard)
        return self

    @Exit
    def __exit__(self, kind: type[BaseException] | None, *_: object, statement: Statement | None = None) -> None:
        block = self._blocks.pop()
        try:
            if self._runner.is_forked:
                return
            if block:
                self._give_up(block.entry, self._blocks.end, block)
            else:
                self.release()
        except LockLost:
            # A request to exit must not become an error that the program handles.
            if kind is None or issubclass(kind, Exception):
                raise


class Leadership(Lock):
    """The lock of an election."""

    def proclaim(self, value: Text) -> None:
        """Changes the value that observers see."""
        self._runner.block(self._entry.proclaim(value))

    def choose_next(self, value: Text) -> None:
        """Makes the waiting candidate with this value the next leader. Returns when it is first in the queue."""
        self._runner.block(self._entry.choose_next(value))

    def resign(self) -> None:
        self.release()


class Session(SessionBase, _Waits, _Closing):
    """A lease that renews itself until it is closed or lost. The last block closes it, and later ones raise `LeaseLost`."""

    def __enter__(self) -> Self:
        statement = Statement.entering(self)
        self._check_can_start_block()

        def end() -> None:
            if self._end_block(statement):
                self._runner.detach(self._closer("", blocks_thread=True), self._lease)

        statement.at_end(end)
        self._blocks.append(statement)
        self._unentered.dismiss()
        return self

    @Exit
    def __exit__(self, *_: object, statement: Statement | None = None) -> None:
        if self._end_block(statement if statement in self._blocks else None) and self._runner.is_usable:
            self.close()
        if statement:
            statement.dismiss()

    def lock(
        self,
        name: Text,
        *,
        timeout: float | None = None,
        shared: bool = False,
        permits: int | None = None,
        ephemeral: bool = False,
    ) -> Lock:
        """Waits in the queue for a lock, or raises `LockTimeout`. With a timeout of 0, only takes a free lock.

        A `shared` lock is held together with other shared ones. With `permits`, it is a semaphore for that many holders,
        and all callers must pass the same number, or one from before a `resize`. An `ephemeral` semaphore leaves no key
        when it is idle. All callers get the lock in order, even if they share a session.

        The timeout limits the whole call, even in an outage, but the cluster gets at least 1 s to respond. With a timeout
        of 0, the client's own timeout limits the wait for the response.

        Inside a `with` block that shares the lock, an exclusive call is an upgrade, unless its timeout is 0. It raises
        `LockTimeout` at once if others hold the lock too.

        Any other call waits, even for its own thread or task. Without a timeout, it raises `LockTimeout` instead if its
        caller holds the lock, or all permits, in one of these ways:

        - It has entered the lock, in a `with` statement or through an `ExitStack` whose `pop_all` it has not called.
        - It reads a generator that has entered the lock. Outside the main thread, `zip(g(), g())` looks like the loop of
          a thread pool, and waits.
        - It is a task that such a holder has started and now awaits: directly, with `gather`, with an unlimited `wait`,
          or at the end of a `TaskGroup`. The library cannot see other waits, such as for a thread, a queue or `shield`.
        """
        request = Request.of(name, timeout, shared=shared, permits=permits, ephemeral=ephemeral)
        return _open(self._core, self._acquire(request), self._core.locks.release, Lock)

    def campaign(self, name: Text, value: Text, *, timeout: float | None = None) -> Leadership:
        """Waits until this session leads the election."""
        request = Request.of(name, timeout, value=value)
        return _open(self._core, self._acquire(request), self._core.locks.release, Leadership)

    def txn(
        self, *, when: Sequence[Compare] = (), then: Sequence[Operation] = (), otherwise: Sequence[Operation] = ()
    ) -> TxnResult:
        """Runs a transaction only if the lease is still active in the cluster. Otherwise, raises `LeaseLost`."""
        return self._runner.block(self._core.txn_on(self._lease, kv.txn(when, then, otherwise)))

    def set_ttl(self, ttl: float) -> None:
        """Renews the lease with another TTL, which then no longer adapts. It keeps the time that it already has."""
        self._runner.block(self._core.set_ttl(self._lease, ttl))

    def recover(self) -> Session:
        """Waits until the session is lost, and gets its lease back in the grace period. Returns a new session for it.

        Its keys are still there, but its locks and its resource stay lost. Raises `LeaseLost` if the lease has ended.
        """
        return _open(self._core, grace.recover(self._core.leases, self._lease), self._core.end, Session)

    def detach(self) -> int:
        """Stops the renewals, and returns the ID. The lease and its keys outlive the program, and expire after the TTL."""
        return self._runner.block(self._core.detach(self._lease))

    def close(self, reason: str = "") -> None:
        """Revokes the lease with its keys, locks and children. If no member answers, that goes on in the background.

        The `with` blocks of its locks in other threads first get a loss, and up to `close_timeout` to end. If one goes on,
        the lease is left to expire.
        """
        if self._runner.is_usable or self._runner.is_forked:
            self._runner.clean_up(self._closer(reason, blocks_thread=True), self._lease)


class _Iterator[T](IteratorBase[T]):
    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        try:
            while (item := self._take()) is None:
                fill = self._watch.fill
                self._runner.block(self._runs.wait_for_change(fill) if self._runs else fill())
        except Closed:
            raise StopIteration from None
        return item

    def close(self) -> None:
        self._stop()

    __del__ = close


class Watch(_Iterator[_watch.Event], _Closing):
    """An iterator of events. It resumes after failures without gaps, and ends when it is closed."""


class LeaseWatch(_Iterator[LeaseChanges], _Closing):
    """An iterator of changes of leases. It resumes after failures, and ends when it is closed."""


class Cache(CacheBase, _Closing):
    """A copy of the keys with a prefix. If it is too old, a read asks the cluster first, or raises `Unavailable`.

    A forked process loads a copy of its own with its first read.
    """

    def get(self, key: Text) -> KeyValue | None:
        runner, mirror, _ = self._copy
        key = mirror.inside(key)
        return mirror.get(key) if mirror.is_fresh() else next(iter(runner.block(mirror.fetch(key))), None)

    def get_prefix(self, prefix: Text) -> list[KeyValue]:
        runner, mirror, _ = self._copy
        prefix = mirror.inside(prefix)
        return mirror.get_prefix(prefix) if mirror.is_fresh() else runner.block(mirror.fetch(prefix, prefix=True))

    def get_or_fill(self, key: Text, compute: Callable[[], Text], *, ttl: float) -> bytes:
        """The value of a key. If it is missing, one caller in the cluster computes it, and stores it for `ttl` seconds.

        The others wait. If `compute` raises, the next caller computes. If the key is written or deleted meanwhile, the
        result is not stored. Its caller then gets the key's new value, or the result if there is none. If `compute`
        asks for the same key, that call raises `LockTimeout`.
        """
        _check_is_plain(compute)
        (runner, mirror, filler), ttl_ms = self._copy, arguments.milliseconds("ttl", ttl, TTL_MIN)
        if cached := self.get(key):
            return cached.value
        found: bytes | Mark = b""
        try:
            with filler.calling(mirror.inside(key)):
                found = runner.block(filler.value_or_mark(mirror.inside(key)), filler.unmark)
                return found if isinstance(found, bytes) else runner.block(filler.store(found, compute(), ttl_ms))
        finally:
            runner.detach(filler.unmark, found)

    def refresh(self) -> None:
        """Waits until the cache has all writes that were acknowledged before this call."""
        self._copy.runner.block(self._mirror.refresh())

    def close(self) -> None:
        if copy := self._stop_reads():
            with contextlib.suppress(Closed):
                copy.runner.clean_up(Mirror.close, copy.mirror)


class Client(ClientBase, _Closing):
    """A connection to a cluster. Keys and values are bytes, or strings that are stored as UTF-8. Times are in seconds.

    `timeout` limits how long a call tries to reach the cluster. A lock call tries until its own timeout instead, unless
    that is 0. A timeout, a cancellation or an exception from a signal handler removes a waiter from the queue.

    `close()` and a normal exit of the process wait for the holders of locks, and revoke all sessions. A `__del__` method
    may call `release` and `close`. Other calls raise `RuntimeError` if the garbage collector runs it in the client's
    own thread.

    A forked process can use the client and its caches, and gets connections of its own. It never uses, renews or revokes
    the sessions and locks of its parent. They appear as lost, and their calls raise `Forked`. Python warns of a fork
    after the client's first call, which starts a thread. The child never uses that thread or its mutexes.

    A client cannot be pickled. For `multiprocessing`, create it at module level, and take locks only inside
    `if __name__ == "__main__":` or the workers' functions, because each worker imports the main module again.
    """

    def get(self, key: Text, *, revision: int = 0) -> KeyValue | None:
        return next(iter(self.txn(then=[kv.Get(key, revision=revision)]).reads[0]), None)

    def get_prefix(self, prefix: Text, *, limit: int = 0, revision: int = 0) -> list[KeyValue]:
        return self.txn(then=[kv.Get(prefix, prefix=True, limit=limit, revision=revision)]).reads[0]

    def put(self, key: Text, value: Text, *, lease: int = 0, ttl: float | None = None) -> int:
        """Returns the revision.

        With the ID of a session as `lease`, the key ends with the session. With `ttl`, it outlives the program, and expires.
        """
        return self._runner.block(self._core.put(key, value, lease, ttl))

    def delete(self, key: Text, *, prefix: bool = False) -> int:
        """Returns the number of deleted keys."""
        return self.txn(then=[kv.Delete(key, prefix=prefix)]).deleted

    def txn(
        self, *, when: Sequence[Compare] = (), then: Sequence[Operation] = (), otherwise: Sequence[Operation] = ()
    ) -> TxnResult:
        """Runs `then` if all conditions hold, or else `otherwise`, in one revision."""
        return self._runner.block(self._core.txn(kv.txn(when, then, otherwise)))

    def watch(self, key: Text, *, prefix: bool = False, start_revision: int = 0) -> Watch:
        """Reports all changes after this call, or from a revision on."""
        start = arguments.number("start_revision", start_revision)
        watch = _watch.Watch(self._core.watches, arguments.key_range(key, prefix), start)
        return self._runner.open(
            watch.open(), _watch.Watch.close, functools.partial(Watch, self._runner, runs=self._core.runs)
        )

    def cache(self, prefix: Text, *, max_age: float = 10, strict: bool = False) -> Cache:
        """A `strict` cache returns no older value once a write is acknowledged. The prefix must allow that."""
        core = self._core
        return core.runner.open(
            core.mirror(prefix, max_age, strict).open(), Mirror.close, functools.partial(Cache, core)
        )

    def allow_caches(self, prefix: Text) -> None:
        """Allows strict caches of a prefix. Each of them can delay writes to it by a few seconds."""
        self._runner.block(self._core.allow_caches(prefix))

    def session(self, ttl: float = 10, *, holder: str | None = None) -> Session:
        return self.grant(LeaseSpec(ttl, holder))

    def grant(self, spec: LeaseSpec) -> Session:
        """Opens a session with a parent, keys, a resource, or another option of `LeaseSpec`."""
        return _open(self._core, self._core.session(spec), self._core.end, Session)

    def grant_many(self, specs: Iterable[LeaseSpec]) -> list[Session | TenureError]:
        """Opens up to 10,000 sessions for each request. Returns a session or its refusal for each, in order."""
        core = self._core

        def wrap(results: list[Lease | TenureError]) -> list[Session | TenureError]:
            return [result if isinstance(result, TenureError) else Session(core, result) for result in results]

        return core.runner.open(core.grant(arguments.several("specs", specs)), core.revoke, wrap)

    def revoke(self, sessions: Iterable[Session], reason: str = "") -> None:
        """Closes many sessions at once. After `Unavailable`, that goes on in the background."""
        core, leases = self._core, self._core.leases_of(sessions)
        core.runner.clean_up(core.closer(leases, reason, blocks_thread=True), leases)

    def leases(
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
        """The live leases of all holders that meet all conditions, or those that have `ended` recently.

        `resource` lists the queue of a lock in order, and `parent` the tree below a lease. `keys` adds their keys.
        """
        request = lease_table.list_request(ids, holder, resource, key_prefix, parent, ended, keys)
        return list(map(lease_table.info, self._runner.block(self._core.list_leases(request))))

    def watch_leases(self, *, ids: Iterable[int] | None = None, key_prefix: Text = "") -> LeaseWatch:
        """Reports leases that are granted, get their resource, are late or end after this call."""
        watch = lease_table.LeaseWatch(self._core.watches.supervisor, ids, key_prefix)
        return self._runner.open(
            watch.open(), type(watch).close, functools.partial(LeaseWatch, self._runner, runs=self._core.runs)
        )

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
    ) -> Lock:
        """Like `Session.lock`, with a session of its own.

        After the release, the session stays for two thirds of its TTL, and a later call reuses it. A client keeps at most
        64 such sessions.

        It waits through outages. Without a timeout, it raises `Unavailable` only if this client has never had an answer.
        """
        core, options = self._core, LockOptions(ttl, holder, timeout, shared, permits, ephemeral)
        return _open(core, options.take(core, name), core.locks.release, Lock)

    def locked[**P, T](
        self,
        name: Text | Callable[..., Text],
        *,
        ttl: float = 10,
        holder: str | None = None,
        timeout: float | None = None,
        shared: bool = False,
        permits: int | None = None,
        ephemeral: bool = False,
        until_complete: bool = False,
    ) -> Callable[[Callable[P, T]], Callable[P, T]]:
        """A decorator that runs each call in a `with` block of `lock`.

        `name` can be a function that gets the arguments of the call, and returns the name. `current_lock` tells the
        function of a risk or a loss. A call re-enters the lock if its thread or task is inside a `with` statement or a
        decorated function that holds it. Other nested calls follow the rules of `Session.lock`.

        A generator holds the lock from its first step until it ends, is closed or is dropped, so `until_complete` has no
        effect. After a loss, its next step raises `LockLost`, both inside it and in its caller. With `@contextmanager`
        above or below the decorator, the lock covers the `with` block. If the function returns a generator or the result
        of a `@contextmanager` function, that keeps the lock of the call. So finish it before the next call.

        Starlette does not close the generator of an aborted response. In a program that uses Starlette, the client
        therefore runs the garbage collector while a generator is not resumed for 1 s, for at most 1% of the time.
        After `gc.disable()`, close the generator yourself.

        These results would run without the lock, and raise `InvalidArgument`:

        - A coroutine, an async generator, or the result of an `@asynccontextmanager` function.
        - An unfinished task or future. It is cancelled, which cannot stop a thread that already runs it.
        - A lazy iterator such as `map`, or a wrapper such as `zip` around a generator.
        - A response of Django, Starlette or Flask that streams a generator or a lazy iterator. Lists and files are accepted.

        The library cannot recognize other lazy results, such as a `QuerySet`. They run without the lock.
        """
        options = LockOptions(ttl, holder, timeout, shared, permits, ephemeral)

        def take(chosen: Text) -> Lock:
            core = self._core
            return _open(core, options.start_run(core, chosen), core.locks.release, Lock)

        return functools.partial(_decorators.for_threads, name, take)

    def current_lock(self) -> Lock:
        """The lock of the innermost function that `locked` or `lead` runs. Raises `RuntimeError` outside of one."""
        lock: Lock = self._current_lock()
        return lock

    def resize(self, name: Text, permits: int) -> None:
        """Changes the number of permits of a semaphore. Holders keep theirs until they release them.

        Callers that pass an earlier number use the new one. An ephemeral semaphore is not affected.
        """
        key, number = arguments.name(name), arguments.number("permits", permits, 1)
        self._runner.block(self._core.locks.permits.resize(key, number))

    def lead(
        self,
        name: Text,
        work: Callable[[Leadership], object],
        *,
        value: Text = "",
        ttl: float = 10,
        holder: str | None = None,
    ) -> None:
        """Runs `work` whenever this process leads the election. After a loss, it campaigns again with a new session.

        The leadership counts as lost once a third of the TTL is left. `work` must then return, so it should loop on
        `while not leadership.wait_lost(1)`. `close` ends that loop too, but guarded writes work while it waits.

        Returns if `work` returns while it still leads, or if the client is closed. Passes on all errors but its own loss.
        Raises `InvalidArgument` if `work` returns a generator, an unentered `@contextmanager`, or what `locked` refuses.

        In the main thread, a SIGTERM that the program does not handle closes the client before it ends the process.
        """
        _check_is_plain(work)
        core, request = self._core, Request.of(name, None, value=value)
        campaign = functools.partial(core.locks.campaign, core.grant_spec_factory(LeaseSpec(ttl, holder)), request)
        with termination.closing_first(self._cores.close):
            while True:
                leadership = None
                try:
                    with _open(core, core.runs.start(campaign), core.locks.release, Leadership) as leadership:
                        with leadership._running():
                            _deferred.refuse(work, work(leadership))
                    return
                except (Closed, LeaseLost) as error:
                    if not leads_again(core, leadership, error):
                        return

    def leader(self, name: Text) -> KeyValue | None:
        """The claim that leads an election or holds a lock."""
        return self._runner.block(queue.leader(self._core.cluster, arguments.name(name)))[0]

    def observe(self, name: Text) -> Iterator[KeyValue | None]:
        """Yields the current leader or None, and then each change. It may skip states that last only a moment."""
        leader = self.leader(name)
        while True:
            yield leader
            try:
                change = functools.partial(queue.next_leader, self._core.watches, arguments.name(name), leader)
                leader = self._runner.block(self._core.runs.wait_for_change(change))
            except Closed:
                return

    def close(self) -> None:
        """Revokes all sessions of this client in this process. This also happens when the program exits.

        1. It reports a loss to the holders of locks. In functions under `lead` or `locked`, loops over `watch`, `observe`
           and `follow` end. Only code that already holds a lock can still take another one.
        2. It waits up to `close_timeout` for the releases. Meanwhile, the locks still exclude others, guarded writes work,
           and a function that finishes returns its result. Then calls raise `Closed`, and holders get 1 s more to end.
        3. It sends the pending touches of web sessions, and revokes the sessions. This takes at most 2 s.

        A lock that is still held after step 2 is left to expire. So is one whose block or function is the caller, also
        through a callback of the lock or a signal handler on its thread. The locks that the calling thread or task has
        taken without `with` are released.
        """
        self._cores.close()


def _check_is_plain(function: object) -> None:
    """The body of other functions would run later, or never."""
    arguments.function(function)
    kinds = inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction
    if any(is_kind(function) for is_kind in kinds):
        raise InvalidArgument(f"{function!r} must not be a generator or async. Async functions need tenure.aio.Client.")
