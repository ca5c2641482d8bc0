"""The client for threads. Each method waits for the implementation in `_core`. All objects may be shared between threads."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Self, TypeVar

from . import _arguments as arguments
from . import _kv as kv
from . import _watch
from ._arguments import Text
from ._blocks import Place
from ._cache import Mirror
from ._core import Entry, LeaseSpec
from ._handles import CacheBase, ClientBase, Held, LockBase, SessionBase
from ._kv import Compare, KeyValue, Operation, TxnResult
from ._runner import Runner, Undo
from .errors import Closed, LockLost, Loss, TenureError

_T = TypeVar("_T")


class _Closing:
    """Closes at the end of a `with` block, unless a forked process gets there."""

    _runner: Runner

    def close(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._runner.is_usable:
            self.close()


class _Waits(Held):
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
        return self._runner.block(self._core.explain(self._hold, self._lease))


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

    def reenter(self) -> "Lock":
        """Takes the lock once more. It is free when all have released it."""
        return Lock(self._core, self._runner.block(self._entry.reenter(), self._core.release))

    def release(self) -> None:
        """Raises `LockLost` if the lock was lost before. Further calls do nothing."""
        entry = self._entry
        self._give_up(entry, self._core.release, entry)

    def _give_up(self, entry: Entry, end: Undo[_T], what: _T) -> None:
        if self._runner.is_inside:
            self._runner.detach(end, what)
            return
        try:
            self._runner.block(end(what))
        except Closed:
            if not entry.is_released:
                entry.check()
        except KeyboardInterrupt:
            self._runner.detach(end, what)
            raise

    def __enter__(self) -> Self:
        blocks, start = self._blocks, Place.current()
        blocks.check_thread_can_wait(start.owner)
        blocks.push(blocks.adopt(start) or self._runner.block(blocks.acquire(start), blocks.end))
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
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

    def resign(self) -> None:
        self.release()


class Session(SessionBase, _Waits, _Closing):
    """A lease that renews itself until it is closed or lost. The last block closes it, and later ones raise `LeaseLost`."""

    def __enter__(self) -> Self:
        self._start_block()
        return self

    def __exit__(self, *_: object) -> None:
        if self._end_block():
            super().__exit__()

    def lock(self, name: Text, *, timeout: float | None = None) -> Lock:
        """Waits in the queue for a lock, or raises `LockTimeout`. With a timeout of 0, only takes a free lock."""
        return Lock(
            self._core, self._runner.block(self._core.lock(self._lease, name, b"", timeout), self._core.release)
        )

    def campaign(self, name: Text, value: Text, *, timeout: float | None = None) -> Leadership:
        """Waits until this session leads the election."""
        entry = self._runner.block(self._core.lock(self._lease, name, value, timeout), self._core.release)
        return Leadership(self._core, entry)

    def close(self, reason: str = "") -> None:
        """Revokes the lease with its keys, locks and children. If no member answers, the lease expires."""
        if self._runner.is_inside:
            self._runner.detach(lambda lease: self._core.end(lease, reason), self._lease)
        elif self._runner.is_usable or self._runner.is_forked:
            self._runner.block(self._core.end(self._lease, reason))


class Watch(_Closing):
    """An iterator of events. It resumes after failures without gaps, and ends when it is closed."""

    def __init__(self, runner: Runner, watch: _watch.Watch) -> None:
        self._runner = runner
        self._watch = watch

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> _watch.Event:
        try:
            return self._runner.block(self._watch.next(), self._watch.unread)
        except Closed:
            raise StopIteration from None

    def close(self) -> None:
        self._runner.post(self._watch.stop)

    __del__ = close


class Cache(CacheBase, _Closing):
    """A copy of the keys with a prefix. If it is too old, a read asks the cluster first, or raises `Unavailable`.

    Each cache has a stream of its own, which costs two threads.
    """

    def get(self, key: Text) -> KeyValue | None:
        return self._fresh().get(self._mirror.inside(key))

    def get_prefix(self, prefix: Text) -> list[KeyValue]:
        return self._fresh().get_prefix(self._mirror.inside(prefix))

    def _fresh(self) -> Mirror:
        if not self._mirror.is_fresh():
            self.refresh()
        return self._mirror

    def refresh(self) -> None:
        """Waits until the cache has all writes that were acknowledged before this call."""
        self._runner.block(self._mirror.refresh())

    def close(self) -> None:
        self._runner.detach(Mirror.close, self._mirror)
        self._mirror.is_closed = True


class Client(ClientBase, _Closing):
    """A connection to a cluster. Keys and values are bytes, or strings that are stored as UTF-8. Times are in seconds.

    `timeout` limits how long a call tries to reach the cluster. A lock call without a timeout of its own keeps waiting
    unless its session is lost. A timeout, a cancellation or Ctrl-C removes a waiter from the queue.

    `close()` and a normal exit of the process revoke all sessions, and wait at most 2 s for that. A `__del__` method
    may call `release` and `close`. Other calls raise `RuntimeError` if the garbage collector runs it in the client's
    own thread.

    A forked child never uses, renews or revokes the sessions of its parent. They appear as lost, and calls raise
    `Forked`. The child cannot open a client either, because grpcio may hang there.
    """

    def get(self, key: Text, *, revision: int = 0) -> KeyValue | None:
        return next(iter(self.txn(then=[kv.Get(key, revision=revision)]).reads[0]), None)

    def get_prefix(self, prefix: Text, *, limit: int = 0, revision: int = 0) -> list[KeyValue]:
        return self.txn(then=[kv.Get(prefix, prefix=True, limit=limit, revision=revision)]).reads[0]

    def put(self, key: Text, value: Text, *, lease: int = 0) -> int:
        """Returns the revision. With the ID of a session as `lease`, the key ends with the session."""
        return self.txn(then=[kv.Put(key, value, lease=lease)]).revision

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
        watch = _watch.Watch(self._core.watches, arguments.span(key, prefix), start)
        return Watch(self._runner, self._runner.block(watch.open(), _watch.Watch.close))

    def cache(self, prefix: Text, *, max_age: float = 10) -> Cache:
        return Cache(self._core, self._runner.block(Mirror(self._core.watches, prefix, max_age).open(), Mirror.close))

    def session(self, ttl: float = 10, *, holder: str | None = None) -> Session:
        return self.grant(LeaseSpec(ttl, holder))

    def grant(self, spec: LeaseSpec) -> Session:
        """Opens a session with a parent, keys, a resource, a grace period or a lifetime."""
        return Session(self._core, self._runner.block(self._core.session(spec), self._core.end))

    def grant_many(self, specs: Iterable[LeaseSpec]) -> list[Session | TenureError]:
        """Opens up to 10,000 sessions for each request. Returns a session or its refusal for each, in order."""
        results = self._runner.block(self._core.grant(list(specs)), self._core.revoke)
        return [result if isinstance(result, TenureError) else Session(self._core, result) for result in results]

    def revoke(self, sessions: Iterable[Session], reason: str = "") -> None:
        """Closes many sessions at once."""
        self._runner.block(self._core.revoke(list(map(self._core.lease_of, sessions)), reason))

    def lock(self, name: Text, *, ttl: float = 10, holder: str | None = None, timeout: float | None = None) -> Lock:
        """Takes a lock with a session of its own, which ends with the lock."""
        entry = self._runner.block(self._core.lock_alone(name, LeaseSpec(ttl, holder), timeout), self._core.release)
        return Lock(self._core, entry)

    def leader(self, name: Text) -> KeyValue | None:
        """The claim that leads an election or holds a lock."""
        return self._runner.block(self._core.leader(name))[0]

    def observe(self, name: Text) -> Iterator[KeyValue | None]:
        """Yields the current leader or None, and then each change. It may skip states that last only a moment."""
        leader = self.leader(name)
        while True:
            yield leader
            try:
                leader = self._runner.block(self._core.next_leader(name, leader))
            except Closed:
                return

    def close(self) -> None:
        """Revokes all sessions of this client. This also happens when the program exits."""
        self._core.close()
