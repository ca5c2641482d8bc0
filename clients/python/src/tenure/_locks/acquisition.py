"""Runs a lock call from start to end: enters the queue, waits for the lock, and releases it. Elections use the same
code.
"""

import asyncio
import contextlib
import dataclasses
import logging
import math
import weakref
from collections.abc import Callable, Collection

from .. import _arguments as arguments
from .. import _kv as kv
from .._arguments import Text
from .._leases.grants import GrantSpec, Leases
from .._leases.hold import SESSION_CLOSING, Hold, State, is_closing
from .._leases.lease import Lease
from .._leases.table import end_of, list_all
from .._net.hedge import PAUSE
from .._runtime.clock import now
from .._runtime.log import log
from .._runtime.runner import Work, within
from .._watch import Watches
from .._wire import etcd
from .._wire import leases as wire
from ..errors import (
    Cause,
    LeaseLost,
    LeaseNotFound,
    LockLost,
    LockTimeout,
    Loss,
    PermissionDenied,
    StoreFull,
    TenureError,
    Unavailable,
)
from . import upgrade
from .claim import Claim, HeldAfterRestore, PassedOver, is_open, timed_out, timeout_at
from .idle_sessions import IdleSessions
from .local_queue import LocalQueue, LocalQueues
from .permits import Permits
from .queue import Request

# How long the end of a client waits for its revokes, and a loss for its cause. Neither is necessary for safety.
CLEANUP_TIMEOUT = 2.0
# The pause before a candidate tries again after an error.
CAMPAIGN_PAUSE = 0.5
# How often a caller asks for a lock after a restore. Each refusal costs the cluster a log entry.
LOCK_WAIT_PAUSE = 0.5
WARNING_INTERVAL = 30
# How long a call with a shorter timeout waits to learn whether its lock is free.
ANSWER_TIME_MIN = 1.0

_AT_RISK = Loss(Cause.UNANSWERED, "only a third of the TTL is left")


@dataclasses.dataclass(eq=False)
class Acquisition:
    """The claim of one lock call. Its key is on the session or on a child."""

    session: Lease
    local_queue: LocalQueue
    claim: Claim | None = None
    owns_session: bool = False
    # The revision at which the shared claim has become exclusive.
    upgraded_at: int = 0
    entries: set[Entry] = dataclasses.field(default_factory=set)


class Entry(Hold):
    """One holder of a claim. Re-entry adds another one, and the last one leaves the queue."""

    def __init__(self, acquisition: Acquisition, claim: Claim, again: Callable[[float], Work[Entry]]) -> None:
        super().__init__(claim)
        self.acquisition = acquisition
        self.claim = claim
        # It differs from that of the claim for an upgrade.
        self.request = claim.request
        # Repeats the call that made this entry, with the time that is left of its timeout.
        self.again = again
        self.is_released = False
        self.on_released: Callable[[Entry], None] | None = None
        acquisition.entries.add(self)

    @property
    def is_stopping(self) -> bool:
        """Whether it counts as lost only because its client or session is closing. The lock still protects its work."""
        return is_closing(self.ended) and not self.is_released and not self.claim.loss()

    def check_protects(self) -> None:
        if not self.is_stopping:
            self.check()

    def check(self) -> None:
        if loss := self.loss():
            raise self.claim.error(loss)

    async def reenter(self) -> Entry:
        self.check_protects()
        entry = Entry(self.acquisition, self.claim, lambda _: self.reenter())
        entry.request = self.request
        return entry

    @property
    def is_upgrade(self) -> bool:
        return self.request.is_exclusive and not self.claim.request.is_exclusive

    async def txn(self, request: etcd.TxnRequest) -> kv.TxnResult:
        self.check_protects()
        return await self.claim.txn(request)

    async def proclaim(self, value: Text) -> None:
        put = kv.Put(self.claim.key, arguments.candidate(value), lease=self.claim.lease.id)
        self.check_protects()
        await self.claim.txn(kv.txn([], [put]))

    async def choose_next(self, value: Text) -> None:
        self.check_protects()
        await self.claim.choose_next(arguments.candidate(value))


class Term(Entry):
    """A leadership that is lost once its lease is at risk. Its work then has time to stop before another one starts."""

    @property
    def risk_margin(self) -> float:
        return 0

    def loss(self) -> Loss | None:
        if not super().loss() and self.claim.state() is State.AT_RISK:
            self._settle(_AT_RISK)
        return super().loss()

    def remaining(self) -> float:
        return 0 if self.loss() else max(0, self.claim.remaining() - self.claim.risk_margin)


class Locks:
    def __init__(self, watches: Watches, leases: Leases) -> None:
        self._watches = watches
        self._leases = leases
        self._cluster = watches.cluster
        self._local_queues = LocalQueues(watches)
        self.permits = Permits(self._cluster)
        self.idle_sessions = IdleSessions(leases)
        # A program may drop its handle and still hold the lock. The watch of the claim then keeps it, and its local queue.
        self._local_queues_in_use: weakref.WeakKeyDictionary[Claim, LocalQueue] = weakref.WeakKeyDictionary()

    async def take(self, session: Lease, request: Request) -> Entry:
        acquisition, claim = await self._acquire(session, request, *_limits(request))
        return Entry(acquisition, claim, lambda left: self.take(session, request.repeated(left)))

    def adopt(self, session: Lease, name: bytes, token: int) -> tuple[Acquisition, Claim]:
        """For a claim that the cluster has written. It gets no watch, so the caller must report its loss."""
        claim = Claim(self._watches, session, Request.of(name, None))
        claim.token = token
        # Nobody waits in the local queue of such claims, so they share one.
        return Acquisition(session, self._local_queues.of(session, b""), claim), claim

    async def upgrade(
        self, holders: Collection[Entry], request: Request, again: Callable[[float], Work[Entry]]
    ) -> Entry:
        """`holders` are the caller's entries of the shared lock. It never waits, because two callers could deadlock."""
        outer = min(holders, key=lambda holder: holder.claim.token)
        outer.check_protects()
        # A claim that was re-entered elsewhere has another holder.
        if any(not holder.acquisition.entries <= {*holders} for holder in holders):
            raise upgrade.refusal(outer.claim)
        entry = Entry(outer.acquisition, outer.claim, again)
        entry.request = request
        try:
            outer.acquisition.upgraded_at = await upgrade.upgrade(outer.claim, {one.claim.key for one in holders})
        except BaseException:
            self._cluster.runner.try_later(self.release(entry))
            raise
        return entry

    async def take_alone(
        self, grant_spec: Callable[[], GrantSpec], request: Request, kind: type[Entry] = Entry
    ) -> Entry:
        """Takes a lock with a session of its own: an idle one, or a new one. It replaces one that an outage has cost."""
        end, answer_by = _limits(request)
        while True:
            idle = self.idle_sessions.take(grant_spec()) if kind is Entry else None
            session = idle or await self._open_session(grant_spec, end, answer_by)
            try:
                acquisition, claim = await self._acquire(session, request, end, answer_by)
                break
            except LeaseLost as error:
                try:
                    loss = await self._explain(error.loss, session, None)
                finally:
                    self._leases.give_up([session])
                # An idle session may have ended before this call.
                is_stale = idle and isinstance(error.__cause__, LeaseNotFound)
                if not is_stale and (loss.cause not in (Cause.UNANSWERED, Cause.EXPIRED) or now() >= end):
                    raise
            except BaseException:
                self._leases.give_up([session])
                raise
        acquisition.owns_session = True
        if kind is Entry:
            self.idle_sessions.allow(session, grant_spec())
        return kind(acquisition, claim, lambda left: self.take_alone(grant_spec, request.repeated(left)))

    async def _open_session(self, grant_spec: Callable[[], GrantSpec], end: float, answer_by: float) -> Lease:
        while True:
            try:
                async with within(answer_by - now()):
                    return await self._leases.hold(grant_spec())
            except TimeoutError:
                raise self._cluster.unanswered() from None
            except Unavailable:
                # With wrong endpoints, a call without a timeout must not wait forever.
                if now() >= end or (end == math.inf and not self._cluster.has_answered):
                    raise

    async def campaign(self, grant_spec: Callable[[], GrantSpec], request: Request) -> Entry:
        """Waits until this process leads. Only errors that no retry can mend end the wait."""
        quiet_until = 0.0
        while True:
            try:
                term = await self.take_alone(grant_spec, request, Term)
                if not term.loss():
                    return term
                await self.release(term)
            except (Unavailable, LeaseLost, LeaseNotFound, StoreFull) as error:
                if now() > quiet_until:
                    log(logging.WARNING, "cannot campaign for %s, trying again: %s", request.title, error)
                    quiet_until = now() + WARNING_INTERVAL
            await asyncio.sleep(CAMPAIGN_PAUSE)

    async def _acquire(
        self, session: Lease, request: Request, end: float, answer_by: float
    ) -> tuple[Acquisition, Claim]:
        """Waits until it holds the lock. After any error or a cancellation, it leaves the queue."""
        self._leases.tell_witness(session, has_lock=True)
        while True:
            local_queue = self._local_queues.of(session, request.name)
            if local_queue.contender_count and request.is_exclusive and now() >= end:
                raise timed_out(request)
            acquisition = Acquisition(session, local_queue)
            local_queue.contender_count += 1
            queueing = self._cluster.runner.try_later(self._queue(acquisition, request, end))
            losing = self._cluster.runner.spawn(session.lost())
            try:
                # With the pause, a claim that waits reports its own timeout first.
                limit = None if answer_by == math.inf else answer_by + PAUSE - now()
                await asyncio.wait([queueing, losing], timeout=limit, return_when=asyncio.FIRST_COMPLETED)
                if losing.done() and not queueing.done():
                    raise LockLost(request.title, losing.result())
                if not queueing.done():
                    has_waited = acquisition.claim and acquisition.claim.has_waited
                    raise timed_out(request) if has_waited else self._cluster.unanswered()
                claim = queueing.result()
                if loss := claim.loss():
                    raise claim.error(loss)
                if session.is_draining:
                    raise claim.error(SESSION_CLOSING)
                self._local_queues_in_use[claim] = local_queue
                return acquisition, claim
            except BaseException as error:
                queueing.cancel()
                leaving = self._leave(acquisition, queueing)
                # A waiter whose key was deleted has lost only its place.
                is_unclaimed = isinstance(error, LockLost) and error.loss.cause is Cause.UNCLAIMED
                queues_again = isinstance(error, PassedOver) or (is_unclaimed and not session.loss())
                if queues_again or isinstance(error, LockTimeout):
                    await asyncio.wait([leaving], timeout=self._cluster.timeout if queues_again else ANSWER_TIME_MIN)
                if isinstance(error, LeaseNotFound):
                    self._leases.renewer.lose([session], Loss(Cause.ENDED))
                    raise LockLost(request.title, Loss(Cause.ENDED)) from error
                if not queues_again:
                    raise
            finally:
                losing.cancel()

    async def _queue(self, acquisition: Acquisition, request: Request, end: float) -> Claim:
        async def retry(step: Callable[[], Work[None]]) -> None:
            while True:
                try:
                    return await step()
                except (Unavailable, HeldAfterRestore) as error:
                    if now() >= end:
                        raise
                    pause = PAUSE if isinstance(error, Unavailable) else min(LOCK_WAIT_PAUSE, end - now())
                await asyncio.sleep(pause)

        async def enter() -> None:
            nonlocal request
            if loss := acquisition.session.loss():
                raise LockLost(request.title, loss)
            if not acquisition.claim:
                if request.stores_permits:
                    request = dataclasses.replace(request, permits=await self.permits.stored(request))
                lease = (
                    acquisition.session
                    if acquisition.local_queue.take_key()
                    else await self._child(acquisition.session)
                )
                if lease is None:
                    return
                acquisition.claim = Claim(self._watches, lease, request)
            await acquisition.claim.enter(only_if_free=now() >= end)

        gate = acquisition.local_queue.gate
        # A shared request that does not want to wait may still be granted after those before it have entered.
        async with timeout_at(request, end if request.is_exclusive else max(end, now() + self._cluster.timeout)):
            await gate.enter(request.value)
        try:
            await retry(enter)
        finally:
            gate.leave(acquisition.claim.free_permits if acquisition.claim else 0)
        if not acquisition.claim:
            async with timeout_at(request, end):
                await acquisition.local_queue.wait_for_key()
                acquisition.claim = Claim(self._watches, acquisition.session, request)
            await retry(enter)
        claim = acquisition.claim
        await retry(lambda: claim.wait(end))
        return claim

    async def _child(self, session: Lease) -> Lease | None:
        """A session from before `auth enable` belongs to no user, so it gets no children."""
        new = wire.NewLease(holder=session.holder, reserved=session.is_reserved)
        try:
            return await self._leases.hold(GrantSpec(new, session, is_watched=True))
        except PermissionDenied:
            return None

    def _leave(self, acquisition: Acquisition, queueing: asyncio.Task[Claim] | None = None) -> asyncio.Task[bool]:
        """Starts to delete the key. The task returns false if someone else has deleted it."""

        async def leave() -> bool:
            if queueing:
                await asyncio.wait([queueing])
            if not (claim := acquisition.claim):
                return True
            claim.end(Loss(Cause.RELEASED))
            if claim.lease is acquisition.session:
                return await acquisition.local_queue.return_key(claim)
            try:
                await claim.entered()
                return await claim.delete()
            finally:
                self._leases.give_up([claim.lease])

        acquisition.local_queue.contender_count -= 1
        return self._cluster.runner.try_later(leave())

    async def release(self, entry: Entry) -> None:
        """Raises if the lock was lost before. If no member answers, the deletion goes on in the background."""
        if entry.is_released:
            return
        acquisition, was_lost = entry.acquisition, entry.loss() is not None and not entry.is_stopping
        entry.is_released = True
        entry.end(Loss(Cause.RELEASED))
        acquisition.entries.remove(entry)
        is_last, is_clean = not acquisition.entries, False
        try:
            if is_last:
                entry.claim.end(Loss(Cause.RELEASED))
                leaving = self._leave(acquisition)
                await asyncio.wait([leaving], timeout=CLEANUP_TIMEOUT if was_lost else self._cluster.timeout)
                if not was_lost and not leaving.done():
                    log(logging.WARNING, "cannot release %s yet, trying in the background", entry.request.title)
                elif not was_lost and not leaving.result() and not acquisition.session.is_draining:
                    was_lost, entry.ended = True, Loss(Cause.UNCLAIMED)
                is_clean = leaving.done() and not was_lost and not any(map(is_open, entry.claim.entries))
            elif entry.is_upgrade and not any(other.is_upgrade for other in acquisition.entries):
                sharing = self._cluster.runner.try_later(upgrade.downgrade(entry.claim, acquisition.upgraded_at))
                await asyncio.wait([sharing], timeout=self._cluster.timeout)
            loss = await self.explain(entry, acquisition.session) if was_lost else None
        finally:
            if is_clean and acquisition.owns_session:
                self.idle_sessions.keep_or_revoke(acquisition.session)
            elif is_last and acquisition.owns_session:
                self._leases.give_up([acquisition.session])
            if entry.on_released:
                entry.on_released(entry)
        if loss:
            raise entry.claim.error(loss)

    async def explain(self, hold: Hold, session: Lease) -> Loss | None:
        """The loss, with the cause that the cluster has recorded if it answers soon."""
        loss = hold.loss()
        return loss and await self._explain(loss, session, hold.claim if isinstance(hold, Entry) else None)

    async def _explain(self, loss: Loss, session: Lease, claim: Claim | None) -> Loss:
        if loss.cause in (Cause.ENDED, Cause.UNCLAIMED, Cause.UNANSWERED):
            with contextlib.suppress(TenureError, TimeoutError):
                async with asyncio.timeout(CLEANUP_TIMEOUT):
                    for ended in await list_all(self._cluster, wire.ListRequest(ids=[session.id], ended=True)):
                        # This client releases a lease only after the loss.
                        if not ended.end.released:
                            return Loss(end_of(ended).cause, ended.end.reason or loss.detail)
                    if claim and loss.cause is Cause.UNCLAIMED:
                        return Loss(loss.cause, await claim.break_reason())
        return loss


def _limits(request: Request) -> tuple[float, float]:
    """Until when the call waits for other holders, and for the cluster. A try-lock has the timeout of the client."""
    return now() + request.timeout, now() + max(request.timeout or math.inf, ANSWER_TIME_MIN)
