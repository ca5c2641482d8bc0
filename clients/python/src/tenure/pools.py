"""Shares the numbered slots of a pool among workers, and tells who holds each. `tenure pool` shows the same pools.

With a `tenure.aio.Client`, await all functions, and the methods that wait.

    def process(slot: tenure.pools.Slot) -> None:
        while not slot.wait_lost(1):
            slot.put(f"offsets/{slot.number}", "42")

    tenure.pools.work(client, "orders", process, slots=64)
"""

import asyncio
import contextlib
import contextvars
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any, TypedDict, Unpack, cast, overload

from . import _arguments as arguments
from . import _deferred, _threads, aio
from . import _kv as kv
from . import _termination as termination
from ._arguments import Text
from ._core import Core
from ._handles import Held
from ._kv import Compare, Operation, TxnResult
from ._leases.hold import Hold
from ._leases.lease import Lease
from ._leases.spec import LeaseSpec
from ._recipes.following import AsyncFollowing, Following, open_feed
from ._recipes.names import check_client, check_name
from ._recipes.pool_holders import SLOTS_MAX, Holder, HolderFeed, Holders
from ._recipes.pool_worker import Assignment, Worker
from ._runtime import host
from ._runtime.log import LOGGER
from ._runtime.mailbox import Mailbox
from ._runtime.runner import Work, within
from ._threads import Client
from ._wire import pools as wire
from .errors import Closed, InvalidArgument, LeaseLost

__all__ = ["AsyncFollower", "AsyncSlot", "Follower", "Holder", "Slot", "configure", "follow", "work"]


class _Slot(Held):
    def __init__(self, core: Core, assignment: Assignment) -> None:
        super().__init__(core)
        self._assignment = assignment

    @property
    def _hold(self) -> Hold:
        return self._assignment

    @property
    def _lease(self) -> Lease:
        return self._assignment.claim.lease

    @property
    def number(self) -> int:
        """From 0 to one less than the number of slots."""
        return self._assignment.slot

    @property
    def token(self) -> int:
        """The fencing token. It is higher than that of every earlier holder of this slot."""
        return self._assignment.claim.token

    def check(self) -> None:
        """Raises `LockLost` if the work must stop."""
        if self._runner.is_forked:
            self._runner.check()
        self._assignment.check()

    @contextlib.contextmanager
    def _running(self) -> Iterator[None]:
        """Surrounds the program's function, and logs its errors."""
        try:
            with self._core.runs.inside(self._assignment, self):
                yield
        except Exception as error:
            if not (isinstance(error, LeaseLost | Closed) and self.loss):
                LOGGER.exception("the work on %s has failed", self._assignment.title)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._assignment.claim.key!r}, token {self.token}, {self.state.value}>"


class Slot(_Slot, _threads._Waits):
    """A slot that this worker holds. Like a leadership, it counts as lost as soon as its work must stop.

    The cause in `loss` is `RELEASED` if the slot only has to pass on, and changes if its lock is then broken or expires.
    """

    def txn(
        self, *, when: Sequence[Compare] = (), then: Sequence[Operation] = (), otherwise: Sequence[Operation] = ()
    ) -> TxnResult:
        """Runs a transaction only if the slot is still held in the cluster. Otherwise, raises `LockLost`.

        It also works after the stop signal, until the work returns.
        """
        return self._runner.block(self._assignment.txn(kv.txn(when, then, otherwise)))

    def put(self, key: Text, value: Text, *, lease: int = 0) -> int:
        """Writes a key in a guarded transaction, and returns the revision."""
        return self.txn(then=[kv.Put(key, value, lease=lease)]).revision


class AsyncSlot(_Slot, aio._Waits):
    """`Slot` for asyncio. Its task is cancelled once when the work must stop, so make the last writes in `finally`."""

    def __init__(self, core: Core, assignment: Assignment, stop_signal: asyncio.Event) -> None:
        super().__init__(core, assignment)
        self._stop_signal = stop_signal

    async def _waited(self, until_lost: bool, timeout: float | None) -> bool:
        """It stays in the program's loop. In the client's, the waits of thousands of slots would delay the renewals."""
        with contextlib.suppress(TimeoutError):
            async with within(arguments.timeout(timeout)):
                if not self.loss:
                    await self._stop_signal.wait()
        return self.loss is not None

    async def txn(
        self, *, when: Sequence[Compare] = (), then: Sequence[Operation] = (), otherwise: Sequence[Operation] = ()
    ) -> TxnResult:
        """Runs a transaction only if the slot is still held in the cluster. Otherwise, raises `LockLost`."""
        return await self._runner.wait(self._assignment.txn(kv.txn(when, then, otherwise)))

    async def put(self, key: Text, value: Text, *, lease: int = 0) -> int:
        """Writes a key in a guarded transaction, and returns the revision."""
        return (await self.txn(then=[kv.Put(key, value, lease=lease)])).revision


class _InThreads:
    """Gives each call a thread or a greenlet."""

    def __init__(self, core: Core, function: Callable[[Slot], object]) -> None:
        self._core = core
        self._function = function
        self._launch = host.launcher()

    def start(self, assignment: Assignment, on_end: host.Action) -> None:
        def call() -> None:
            try:
                with (slot := Slot(self._core, assignment))._running():
                    slot.check()
                    _deferred.refuse(self._function, self._function(slot))
            finally:
                self._core.runner.post(on_end)

        self._core.runner.loop.insist(self._launch, call)

    def interrupt(self, assignment: Assignment) -> None:
        """A thread must look at its slot."""


class _InTasks:
    """Gives each call a task, with the event loop and the context variables of the caller of `work`."""

    def __init__(self, core: Core, function: Callable[[AsyncSlot], Awaitable[object]]) -> None:
        self._core = core
        self._function = function
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.copy_context()
        self._to_program, self._to_client = Mailbox(self._loop), Mailbox(core.runner.loop)
        self._tasks: dict[Assignment, asyncio.Task[None]] = {}
        # Those of the assignments that have had a call, until they are interrupted.
        self._stop_signals: dict[Assignment, asyncio.Event] = {}

    def start(self, assignment: Assignment, on_end: host.Action) -> None:
        async def call(slot: AsyncSlot) -> None:
            with slot._running():
                slot.check()
                _deferred.refuse(self._function, await self._function(slot))

        def end(_: object) -> None:
            del self._tasks[assignment]
            self._to_client.post(on_end)

        def create_task() -> None:
            slot = AsyncSlot(self._core, assignment, self._stop_signals.setdefault(assignment, asyncio.Event()))
            self._tasks[assignment] = task = self._loop.create_task(call(slot), context=self._context.copy())
            # A task that is cancelled before its first step would skip a `finally`.
            task.add_done_callback(end)

        self._to_program.post(create_task)

    def interrupt(self, assignment: Assignment) -> None:
        def stop() -> None:
            if stop_signal := self._stop_signals.pop(assignment, None):
                stop_signal.set()
                if task := self._tasks.get(assignment):
                    task.cancel()

        self._to_program.post(stop)


class _Options(TypedDict, total=False):
    slots: int | None
    name: str
    address: str
    one: bool
    ttl: float
    holder: str | None


@overload
def work(client: Client, pool: str, function: Callable[[Slot], object], **_: Unpack[_Options]) -> None: ...
@overload
def work(
    client: aio.Client, pool: str, function: Callable[[AsyncSlot], Awaitable[object]], **_: Unpack[_Options]
) -> Work[None]: ...
def work(
    client: Client | aio.Client,
    pool: str,
    function: Callable[[Any], Any],
    *,
    slots: int | None = None,
    name: str = "",
    address: str = "",
    one: bool = False,
    ttl: float = 10,
    holder: str | None = None,
) -> Work[None] | None:
    """Joins a pool, and calls `function` for each slot that this worker gets, in a thread, greenlet or task of its own.

    The function must return when its slot counts as lost, so it should loop on `while not slot.wait_lost(1)`. A task is
    cancelled instead. If the function ends earlier or raises, the worker logs that, and calls it again after 1 s.

    The worker waits through outages, and joins again after a loss of its session. It raises `Refused` if the pool is
    missing or has another number of slots, if the user lacks the permission, and if the server is etcd.

    It returns when the client is closed. After an interrupt or a cancellation, it stops the work, and waits for it for
    up to the client's `close_timeout`. If work goes on, its slots expire. In the main thread, a SIGTERM that the
    program does not handle closes the client before it ends the process.

    slots: creates the pool with this number of slots. Without it, the pool must exist.
    name: the worker gets its slots back under this name, within the pool's return delay. While an older worker has the
        same name, this one stands by.
    address: where others reach the worker. They get it from `follow`.
    one: asks for exactly one slot instead of a share, and waits while all slots are taken.
    """
    request = wire.JoinPoolRequest(
        pool=_check(pool),
        slots=_slot_count(slots),
        name=arguments.text("name", name),
        address=arguments.text("address", address),
        one=bool(one),
    )
    core = check_client(client)._core
    grant_spec = core.grant_spec_factory(LeaseSpec(ttl, holder))

    async def in_tasks() -> None:
        worker = Worker(core, request, grant_spec, _InTasks(core, function))
        async with termination.closing_first_async(core.family.close):
            try:
                with _until_closed(core):
                    await core.runner.wait(worker.run())
            except asyncio.CancelledError:
                with contextlib.suppress(Closed):
                    await core.runner.wait(worker.shut_down())
                raise

    if isinstance(client, aio.Client):
        arguments.function(function)
        return in_tasks()
    _threads._check_is_plain(function)
    worker = Worker(core, request, grant_spec, _InThreads(core, function))
    with termination.closing_first(core.family.close), _until_closed(core):
        try:
            core.runner.block(worker.run())
        finally:
            with contextlib.suppress(Closed):
                core.runner.block(worker.shut_down())
    return None


@contextlib.contextmanager
def _until_closed(core: Core) -> Iterator[None]:
    """Passes on `Closed` only if the client has failed."""
    with contextlib.suppress(Closed):
        yield
    if core.runner.failure:
        core.runner.check()


class Follower(Following[Holders]):
    """Has the holder of each slot, or None. It keeps the last holders while the cluster is unreachable.

    `latest` and iterations give a tuple with one item for each slot. A slot can move at any time, so a worker must
    refuse requests for slots that it does not hold.
    """

    def slot_count(self) -> int:
        """0 if the pool does not exist."""
        return cast(HolderFeed, self._ready()).slot_count

    def holder(self, slot: int) -> Holder | None:
        """None if nobody holds the slot."""
        return cast(HolderFeed, self._ready()).holders.get(arguments.number("slot", slot))


class AsyncFollower(AsyncFollowing[Holders]):
    """`Follower` for asyncio."""

    async def slot_count(self) -> int:
        """0 if the pool does not exist."""
        return cast(HolderFeed, await self._ready()).slot_count

    async def holder(self, slot: int) -> Holder | None:
        """None if nobody holds the slot."""
        return cast(HolderFeed, await self._ready()).holders.get(arguments.number("slot", slot))


@overload
def follow(client: Client, pool: str) -> Follower: ...
@overload
def follow(client: aio.Client, pool: str) -> aio.Opening[AsyncFollower]: ...
def follow(client: Client | aio.Client, pool: str) -> Follower | aio.Opening[AsyncFollower]:
    """Reads the holders, and keeps them up to date until the follower is closed or dropped. The pool need not exist yet."""
    _check(pool)
    return open_feed(client, lambda core: HolderFeed(core, pool), Follower, AsyncFollower)


@overload
def configure(client: Client, pool: str, *, slots: int | None = None, return_delay: float | None = None) -> None: ...
@overload
def configure(
    client: aio.Client, pool: str, *, slots: int | None = None, return_delay: float | None = None
) -> Work[None]: ...
def configure(
    client: Client | aio.Client, pool: str, *, slots: int | None = None, return_delay: float | None = None
) -> Work[None] | None:
    """Creates a pool, or changes it. Running workers follow at once. A setting that is None stays as it is.

    `return_delay` is how many seconds the slots of a worker with a name wait for its return.
    """
    delay_ms = None if return_delay is None else arguments.milliseconds("return_delay", return_delay)
    request = wire.SetPoolRequest(pool=_check(pool), slots=_slot_count(slots), return_delay_ms=delay_ms)
    core = check_client(client)._core

    async def send() -> None:
        await core.cluster.call_once("/tenure.v1.Pools/Set", request, wire.SetPoolResponse)

    return core.runner.wait(send()) if isinstance(client, aio.Client) else core.runner.block(send())


def _check(pool: str) -> str:
    return check_name("the name of a pool", pool, 120)


def _slot_count(slots: int | None) -> int:
    """The server takes 0 for none."""
    if slots is not None and (isinstance(slots, bool) or not isinstance(slots, int) or not 1 <= slots <= SLOTS_MAX):
        raise InvalidArgument(f"slots must be an int from 1 to {SLOTS_MAX:,}, not {slots!r}")
    return slots or 0
