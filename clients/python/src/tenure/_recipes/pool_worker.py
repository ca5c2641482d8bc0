"""The worker behind `pools.work`. It runs in the client's loop, and follows "A worker" in clients/spec/formats.md.

An assignment is a slot that the cluster has given to the worker. A membership is one stay in the pool, with its own
session. A call is one run of the program's function for a slot, in a thread or task of the program.
"""

import asyncio
import contextlib
import itertools
import logging
import math
from collections import OrderedDict
from collections.abc import Callable
from typing import Protocol

from .._caches.mirror import Changes, Mirror
from .._core import Core
from .._kv import KeyValue
from .._leases.grants import GrantSpec
from .._leases.hold import SLOT_CLOSING
from .._leases.lease import Lease
from .._locks import acquisition
from .._locks.acquisition import CAMPAIGN_PAUSE, WARNING_INTERVAL, Term
from .._runtime.clock import now
from .._runtime.host import Action
from .._runtime.log import log
from .._runtime.owner import Owner
from .._runtime.runner import Work, first, outcome, within
from .._wire import pools as wire
from ..errors import Cause, LeaseNotFound, Loss, StoreFull, TenureError, Unavailable
from .pool_holders import NUMBER

# The pause before work starts again that has ended by itself.
RESTART_PAUSE = 1.0
RELEASE_PAUSE = 0.5
# The server's limit for one request.
RELEASES_MAX = 256
# More slots in one turn of the loop would delay the renewals.
SLOTS_PER_TURN = 256

_UNCLAIMED = Loss(Cause.UNCLAIMED)


class Assignment(Term):
    """Its loss is the stop signal. The claim outlasts that signal, and protects the work until it has ended."""

    def __init__(self, core: Core, session: Lease, pool: str, slot: int, token: int) -> None:
        name = f"/pools/{pool}/slots/{slot}".encode()
        super().__init__(*core.locks.adopt(session, name, token), lambda _: self.reenter())
        self.slot = slot
        self.title = f"slot {slot} of the pool {pool}"

    def loss(self) -> Loss | None:
        """Work that is stopping must still learn that its lock is gone."""
        return self.claim.loss() or super().loss()

    @property
    def is_stopping(self) -> bool:
        return super().loss() is not None and not self.claim.loss()


class Calls(Protocol):
    """Runs the program's function, in threads or in tasks. The loop calls these methods, so they never wait."""

    def start(self, assignment: Assignment, on_end: Action) -> None:
        """Calls `on_end` in the loop when the function has ended."""

    def interrupt(self, assignment: Assignment) -> None:
        """Passes on the stop signal. Repeats have no effect."""


class Worker:
    def __init__(
        self, core: Core, request: wire.JoinPoolRequest, grant_spec: Callable[[], GrantSpec], calls: Calls
    ) -> None:
        """For the program's thread."""
        self._core = core
        self._request = request
        self._grant_spec = grant_spec
        self._calls = calls
        self._owner = Owner.current()
        self._is_shut_down = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    async def run(self) -> None:
        """Returns when the client closes. A cancellation starts the shutdown."""
        self._task = self._core.runner.spawn(self._serve())
        try:
            await outcome(self._task)
        finally:
            self._is_shut_down.set()

    async def shut_down(self) -> None:
        """Waits until the worker has left the pool, or its work has outlasted the close timeout."""
        self._is_shut_down.set()
        if self._task:
            await asyncio.wait([self._task])

    async def _serve(self) -> None:
        while joined := await self._unless_shut_down(self._join()):
            membership = Membership(self._core, self._request.pool, *joined, self._calls, self._owner)
            await self._unless_shut_down(membership.stay())
            await membership.leave()
            await self._unless_shut_down(membership.wait_for_work())
            await self._unless_shut_down(asyncio.sleep(CAMPAIGN_PAUSE))

    async def _unless_shut_down[T](self, work: Work[T]) -> T | None:
        async def wait(event: asyncio.Event) -> None:
            await event.wait()

        events = self._is_shut_down, self._core.runs.closing
        if any(event.is_set() for event in events):
            work.close()
            return None
        return await first(work, *map(wait, events))

    async def _join(self) -> tuple[Lease, Mirror]:
        """Only errors that no retry can mend end the wait."""
        quiet_until = 0.0
        while True:
            try:
                return await self._try_to_join()
            except (Unavailable, LeaseNotFound, StoreFull) as error:
                if now() > quiet_until:
                    log(logging.WARNING, "cannot join the pool %s, trying again: %s", self._request.pool, error)
                    quiet_until = now() + WARNING_INTERVAL
            await asyncio.sleep(CAMPAIGN_PAUSE)

    async def _try_to_join(self) -> tuple[Lease, Mirror]:
        core = self._core
        session = await core.leases.hold(self._grant_spec())
        try:
            core.leases.tell_witness(session, has_lock=True)
            # A late attempt of an earlier session may still use its request.
            request = wire.JoinPoolRequest(lease=session.id)
            request.MergeFrom(self._request)
            await core.cluster.call("/tenure.v1.Pools/Join", request, wire.JoinPoolResponse, core.cluster.for_leases)
            self._request.rejoin = True
            prefix = f"/pools/{request.pool}/workers/{session.id:x}/"
            return session, await Mirror(core.watches, prefix, max_age=math.inf).open()
        except BaseException:
            core.leases.give_up([session])
            raise


class Membership:
    def __init__(self, core: Core, pool: str, session: Lease, orders: Mirror, calls: Calls, owner: Owner) -> None:
        self._core = core
        self._pool = pool
        self._session = session
        self._orders = orders
        self._calls = calls
        self._owner = owner
        self._is_leaving = False
        self._is_removed = asyncio.Event()
        # The newest order of each slot that is not applied yet. None marks a deleted one.
        self._new_orders: OrderedDict[int, KeyValue | None] = OrderedDict()
        self._has_new_orders = asyncio.Event()
        # The assignment with the highest token of each slot, even after its release.
        self._assignments: dict[int, Assignment] = {}
        # The slots that have a call, which may belong to an earlier assignment. The event is set at its end.
        self._running: dict[int, tuple[Assignment, asyncio.Event]] = {}
        # The slots and tokens to release. Each assignment is in it at most once.
        self._ended: set[tuple[int, int]] = set()
        self._must_release = asyncio.Event()
        session.bind(core.runner.spawn(self._apply_orders()))
        session.bind(core.runner.spawn(self._send_releases()))

    async def stay(self) -> None:
        """Starts to follow the orders. Returns when the worker must leave."""
        keys = {kv.key: kv for kv in self._orders.get_prefix(b"")}
        self._note({self._orders.prefix + b"address": None, **keys})
        self._orders.on_change = self._note
        await first(self._session.at_risk(), self._is_removed.wait())
        why = "it was removed" if self._is_removed.is_set() else self._session.loss() or "its session is at risk"
        log(logging.WARNING, "a worker leaves the pool %s, and will join again: %s", self._pool, why)

    async def leave(self) -> None:
        await self._stop_all()
        try:
            await self._wait_until_timeout()
        except TimeoutError:
            log(logging.WARNING, "slots of the pool %s are left to expire: their work has not ended", self._pool)
            self._core.leases.let_go(self._session, "its work has not ended in time")
            for assignment, _ in self._running.values():
                self._core.runs.forget(assignment)
        else:
            await asyncio.wait(self._core.leases.give_up([self._session]), timeout=acquisition.CLEANUP_TIMEOUT)
        finally:
            self._orders.stop()

    async def _wait_until_timeout(self) -> None:
        try:
            async with within(self._core.family.close_timeout):
                await self.wait_for_work()
        except TimeoutError:
            if not self._core.runs.is_closing:
                raise
            # The client applies the timeout itself, as for all work under locks.
            await self.wait_for_work()

    async def wait_for_work(self) -> None:
        """No call starts once the worker is leaving."""
        for _, has_ended in list(self._running.values()):
            await has_ended.wait()

    async def _stop_all(self) -> None:
        self._is_leaving = True
        self._must_release.set()
        for batch in itertools.batched(list(self._assignments.values()), SLOTS_PER_TURN, strict=False):
            for assignment in batch:
                assignment.end(SLOT_CLOSING)
            await asyncio.sleep(0)

    def _note(self, changes: Changes) -> None:
        for key, kv in changes.items():
            name = key.removeprefix(self._orders.prefix)
            if NUMBER.fullmatch(name):
                self._new_orders[int(name)] = kv
                self._has_new_orders.set()
            elif name == b"address" and not kv:
                self._is_removed.set()

    async def _apply_orders(self) -> None:
        while await self._has_new_orders.wait():
            for _ in range(min(len(self._new_orders), SLOTS_PER_TURN)):
                self._apply_order(*self._new_orders.popitem(last=False))
            if not self._new_orders:
                self._has_new_orders.clear()
            await asyncio.sleep(0)

    def _apply_order(self, slot: int, order: KeyValue | None) -> None:
        last, token = self._assignments.get(slot), order.create_revision if order else 0
        if last and last.claim.token != token:
            last.claim.end(_UNCLAIMED)
        if not order:
            return
        if not last or token > last.claim.token:
            last = self._assignments[slot] = Assignment(self._core, self._session, self._pool, slot, token)
            self._core.runner.spawn(self._hold(last))
        if token != last.claim.token or last.is_released:
            # After a restore, the cluster can have an assignment again that the worker has given up.
            self._release(slot, token)
        elif order.value == b"lost":
            if not last.claim.loss():
                log(logging.WARNING, "lost %s: %s", last.title, _UNCLAIMED)
            last.claim.end(_UNCLAIMED)
        elif order.value != b"work" or self._is_leaving:
            last.end(SLOT_CLOSING)

    async def _hold(self, assignment: Assignment) -> None:
        with assignment.listening(lambda: self._calls.interrupt(assignment)):
            await self._keep_working(assignment)
            assignment.is_released = True
            assignment.claim.end(assignment.loss() or SLOT_CLOSING)
        self._release(assignment.slot, assignment.claim.token)

    async def _keep_working(self, assignment: Assignment) -> None:
        while not self._must_stop(assignment):
            if earlier := self._running.get(assignment.slot):
                await first(earlier[1].wait(), assignment.lost())
                continue
            await self._call(assignment)
            if not self._must_stop(assignment):
                log(logging.WARNING, "the work on %s has ended, and starts again", assignment.title)
                with contextlib.suppress(TimeoutError):
                    async with within(RESTART_PAUSE):
                        await assignment.lost()

    def _must_stop(self, assignment: Assignment) -> bool:
        is_over = self._is_leaving or self._is_removed.is_set() or self._core.runs.is_closing
        return is_over or assignment.loss() is not None

    async def _call(self, assignment: Assignment) -> None:
        core, has_ended = self._core, asyncio.Event()
        self._running[assignment.slot] = assignment, has_ended
        core.runs.add(assignment, self._owner, is_function=True)
        self._calls.start(assignment, has_ended.set)
        await has_ended.wait()
        core.runs.forget(assignment)
        del self._running[assignment.slot]

    def _release(self, slot: int, token: int) -> None:
        self._ended.add((slot, token))
        self._must_release.set()

    async def _send_releases(self) -> None:
        """Sends one request at a time, until the session ends."""
        cluster = self._core.cluster
        while await self._must_release.wait():
            batch = [self._ended.pop() for _ in range(min(len(self._ended), RELEASES_MAX))]
            if not self._ended:
                self._must_release.clear()
            slots = [wire.SlotToken(slot=slot, token=token) for slot, token in batch]
            request = wire.ReleaseSlotsRequest(
                pool=self._pool, lease=self._session.id, slots=slots, drain=self._is_leaving
            )
            try:
                await cluster.call("/tenure.v1.Pools/Release", request, wire.ReleaseSlotsResponse, cluster.for_leases)
            except TenureError:
                self._ended.update(batch)
                self._must_release.set()
                await asyncio.sleep(RELEASE_PAUSE)
