"""Creates a claim, waits until it holds its lock, and deletes it. A claim is one entry in the queue of a lock or an
election: the key NAME/LEASE. Claims are ordered by their create revisions, which are also the fencing tokens. See
"Claims" in clients/spec/README.md.
"""

import asyncio
import contextlib
import logging
import random
from collections.abc import AsyncIterator, Sequence

from .. import _kv as kv
from .._leases.hold import Hold
from .._leases.lease import Lease
from .._net.cluster import HEDGE_DELAY, TXN, check_cluster
from .._net.hedge import PAUSE
from .._net.member import Member
from .._net.reasons import LocksWait, NotSent
from .._runtime.clock import now
from .._runtime.log import log
from .._runtime.runner import outcome, within
from .._watch import Watches
from .._wire import etcd
from ..errors import Cause, InvalidArgument, LockLost, LockTimeout, Loss, PermissionDenied, TenureError, Unavailable
from . import queue
from .queue import Request

type Attempt = asyncio.Task[etcd.TxnResponse]

# A waiter reads its queue at least this often, so that it does not depend on its watch.
REREAD_INTERVAL = 5.0
# The same while heartbeats show that the watches work.
REREAD_INTERVAL_WITH_HEARTBEATS = 60.0
# How long a lock is held before its key is watched. Most are released earlier. The watch starts in the past.
WATCH_DELAY = 0.01


class PassedOver(Exception):
    """The holder has chosen a later claim as its successor."""


class HeldAfterRestore(LockTimeout):
    """What a lock call raises for `LocksWait`."""


def is_open(attempt: Attempt) -> bool:
    """Whether it has no answer. A member that hangs may apply it at any time."""
    if not attempt.done() or attempt.cancelled():
        return True
    return isinstance(attempt.exception(), Unavailable) and not isinstance(attempt.exception(), NotSent)


@contextlib.asynccontextmanager
async def timeout_at(request: Request, end: float) -> AsyncIterator[None]:
    try:
        async with within(end - now()):
            yield
    except TimeoutError:
        raise timed_out(request) from None


def timed_out(request: Request) -> LockTimeout:
    return LockTimeout(f"{request.title} was not free in time. `tenure lock who` shows its holder.")


class Claim(Hold):
    def __init__(self, watches: Watches, lease: Lease, request: Request) -> None:
        super().__init__(lease)
        self.lease = lease
        self.request = request
        self.key = kv.claim_key(request.name, lease.id)
        self.token = 0
        # How many permits were left after it has entered.
        self.free_permits = 0
        # Whether it has seen a claim that it must wait for.
        self.has_waited = False
        # The attempts to create the key.
        self.entries: list[Attempt] = []
        self._watches = watches
        self._cluster = watches.cluster
        self._entering: asyncio.Task[bool] | None = None
        self._holds_at_once = self._is_held = False

    def error(self, loss: Loss) -> LockLost:
        return LockLost(self.request.title, loss)

    def _gone(self) -> LockLost:
        if self._is_held and not self.loss():
            log(logging.WARNING, "lost %s: its key was deleted", self.request.title)
        self.end(Loss(Cause.UNCLAIMED))
        return self.error(self.ended or Loss(Cause.UNCLAIMED))

    def _log_loss_of_lease(self) -> None:
        """The renewer's record has only the ID of the lease."""
        if (loss := self.loss()) and loss.cause not in (Cause.RELEASED, Cause.UNCLAIMED):
            log(logging.WARNING, "lost %s: %s", self.request.title, loss)

    async def enter(self, *, only_if_free: bool) -> None:
        """Creates the key. This goes on after a cancellation, so that its outcome is known."""
        self._entering = self._cluster.runner.try_later(self._enter(only_if_free))
        self._holds_at_once = await outcome(self._entering)

    async def _enter(self, only_if_free: bool) -> bool:
        """Returns whether the claim is known to hold the lock."""
        put = kv.Put(self.key, self.request.value, lease=self.lease.id)
        txn = kv.txn([kv.Compare.create_revision(self.key, "==", 0)], [put], [kv.Get(self.key)])
        txn.success.add(request_range=queue.by_age(self.request.name, "ASCEND", 1))
        name, permits = self.request.name, self.request.permits
        if self.request.value == queue.SHARED:
            txn.success.add(request_txn=etcd.TxnRequest(compare=[queue.has_only_readers(name)]))
        if only_if_free:
            # Callers that try again and again would otherwise keep the queue from ever being empty.
            txn.compare[0].key, txn.compare[0].range_end = queue.below(name)
            txn.failure.add(request_range=queue.by_age(name, "DESCEND", permits or 1))
        while True:
            response = await self._send(txn, self.entries)
            if response.succeeded:
                self.token = response.header.revision
                oldest = response.responses[1].response_range
                self.free_permits = max(0, permits - oldest.count)
                return oldest.kvs[0].key == self.key or response.responses[-1].response_txn.succeeded
            if not response.responses[0].response_range.kvs:
                ahead = [claim for claim in response.responses[1].response_range.kvs if queue.is_in_queue(name, claim)]
                if queue.blockers(self.request, ahead, permits):
                    raise timed_out(self.request)
                return await self._enter(only_if_free=False)
            (existing,) = response.responses[0].response_range.kvs
            if existing.value == self.request.value and existing.lease == self.lease.id:
                self.token = existing.create_revision
                return False
            await self._delete(existing.create_revision)

    async def wait(self, end: float) -> None:
        """Waits until this claim holds the lock, and then watches it."""
        revision = self.token
        while not self._holds_at_once:
            keys, revision = await self._blockers()
            if not keys:
                break
            self.has_waited, name = True, self.request.name
            key_ranges = [queue.below(name)] if self.request.permits else [(keys[0], b""), (self.key, b"")]
            if self.request.stores_permits:
                # One range for both would need permissions for other names, such as `NAME-2`.
                key_ranges.append((name, b""))
            interval = REREAD_INTERVAL_WITH_HEARTBEATS if self._cluster.has_heartbeats() else REREAD_INTERVAL
            async with timeout_at(self.request, end):
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(interval * random.SystemRandom().uniform(0.8, 1)):
                        await self._watches.changed(key_ranges, revision, {*keys, self.key, name})
        watching = self._cluster.runner.spawn(self._watch_key(revision))
        watching.add_done_callback(lambda _: self._log_loss_of_lease())
        self.bind(watching)
        self._is_held = True

    async def _blockers(self) -> tuple[list[bytes], int]:
        """The keys that this claim waits for, and the revision of the read."""
        request = self.request
        # An exclusive claim needs only the key before it, unless that is not in the queue.
        for limit in (1, 0) if request.is_exclusive else (0,):
            response = await self._read_ahead(limit)
            keys, *setting = (step.response_range.kvs for step in response.responses)
            ahead = [claim for claim in keys if queue.is_in_queue(request.name, claim)]
            if ahead or not keys:
                break
        number = queue.number(setting[0]) if setting else request.permits
        if ahead and request.is_exclusive and number > self.token:
            raise PassedOver
        return queue.blockers(request, ahead, number or 1), response.header.revision

    async def _read_ahead(self, limit: int) -> etcd.TxnResponse:
        name = self.request.name
        ahead = etcd.RequestOp(request_range=queue.by_age(name, "DESCEND", limit, before=self.token))
        if self.request.stores_permits:
            return await self.if_exists([ahead, kv.Get(name)._wire])
        if self.request.is_exclusive:
            # A user who may only use the keys below the name cannot yield to a successor.
            with contextlib.suppress(PermissionDenied):
                return await self.if_exists([ahead, kv.Get(queue.key_of_chosen(name))._wire])
        return await self.if_exists([ahead])

    async def _watch_key(self, revision: int) -> None:
        await asyncio.sleep(WATCH_DELAY)
        while not self.loss():
            try:
                await self._watches.changed([(self.key, b"")], revision)
                # Without a read, the transaction would be serializable.
                response = await self.if_exists([kv.Get(self.key)._wire])
                # A key that was overwritten without its lease is no longer a claim.
                if not queue.is_in_queue(self.request.name, response.responses[0].response_range.kvs[0]):
                    raise self._gone()
                revision = response.header.revision
            except TenureError:
                await asyncio.sleep(PAUSE)

    async def choose_next(self, value: bytes) -> None:
        """Tells the waiters before the candidate to queue again, so that tokens still increase from holder to holder."""
        name, told = self.request.name, 0
        while True:
            response = await self.if_exists([etcd.RequestOp(request_range=queue.by_age(name, "ASCEND", 0))])
            claims = response.responses[0].response_range.kvs
            waiting = [c for c in claims if c.create_revision > self.token and queue.is_in_queue(name, c)]
            chosen = next((claim.create_revision for claim in waiting if claim.value == value), 0)
            if not chosen:
                raise InvalidArgument(f"no candidate for {self.request.title} has the value {value!r}")
            if chosen == waiting[0].create_revision:
                await self.txn(kv.txn([], [kv.Delete(queue.key_of_chosen(name))]))
                return
            if chosen == told:
                await self._watches.changed([queue.below(name)], response.header.revision)
                continue
            # The next waiter watches this claim. When it leaves, the one after it reads the choice, and so on.
            touch = kv.Put(self.key, b"", keep_lease=True)
            touch._wire.request_put.ignore_value = True
            choice = kv.Put(queue.key_of_chosen(name), str(chosen), lease=self.lease.id)
            await self.txn(kv.txn([], [choice, touch]))
            told = chosen

    async def break_reason(self) -> str:
        """Empty if none was given, or after a minute."""
        request = etcd.RangeRequest(key=b"%s\0broken %d" % (self.request.name, self.token))
        found = await self._cluster.read(request, self._cluster.for_leases)
        return found.kvs[0].value.decode(errors="replace") if found.kvs else ""

    def _guarded(self, steps: Sequence[etcd.RequestOp]) -> etcd.TxnRequest:
        return etcd.TxnRequest(compare=[kv.Compare.create_revision(self.key, "==", self.token)._wire], success=steps)

    async def if_exists(self, steps: Sequence[etcd.RequestOp]) -> etcd.TxnResponse:
        """Runs steps that are safe to repeat, or raises `LockLost`."""
        response = await self._send(self._guarded(steps))
        if not response.succeeded:
            raise self._gone()
        return response

    async def txn(self, request: etcd.TxnRequest) -> kv.TxnResult:
        """Runs a transaction only if this claim still exists."""
        steps = [etcd.RequestOp(request_txn=request)]
        if kv.only_reads(request):
            response = await self.if_exists(steps)
        elif not (response := await self._cluster.write(self._guarded(steps))).succeeded:
            raise self._gone()
        return kv.result(response.responses[0].response_txn, response.header.revision)

    async def _send(self, request: etcd.TxnRequest, attempts: list[Attempt] | None = None) -> etcd.TxnResponse:
        """Sends a transaction that is safe to repeat. The attempts that it adds to the list are never cancelled."""

        async def attempt(member: Member) -> etcd.TxnResponse:
            if attempts is None:
                response = await member.call(TXN, request, etcd.TxnResponse)
            else:
                if attempts is self.entries and (loss := self.loss()):
                    raise self.error(loss)
                await member.prepare(member.calls)
                attempts.append(self._cluster.runner.try_later(member.call(TXN, request, etcd.TxnResponse)))
                try:
                    response = await outcome(attempts[-1])
                except LocksWait as refusal:
                    raise HeldAfterRestore(f"{self.request.title} was not free in time ({refusal}).") from None
            check_cluster(member, response.header.cluster_id, self.lease.params.cluster_id)
            return response

        return await self._cluster.ask(attempt, self._cluster.for_leases, min(HEDGE_DELAY, self.ttl / 10))

    async def entered(self) -> None:
        """Waits until `enter` has ended. A deletion that overtakes it would find nothing."""
        if self._entering:
            await asyncio.wait([self._entering])

    async def delete(self) -> bool:
        """Tries for as long as the lease lasts. Returns false if someone else has deleted the key."""
        attempts: list[Attempt] = []
        while self.entries:
            try:
                return await self._delete(self.token, attempts) or any(map(_may_have_deleted, attempts))
            except Unavailable:
                if self.lease.loss():
                    break
        return True

    async def sweep(self) -> int:
        """Deletes the key, whatever its token. Returns a revision from which on it must be watched."""
        revision = (await self._send(etcd.TxnRequest())).header.revision
        await self._delete(0)
        return revision

    async def _delete(self, token: int, attempts: list[Attempt] | None = None) -> bool:
        if not token:
            found = (await self._send(kv.txn([], [kv.Get(self.key)]))).responses[0].response_range.kvs
            if not found:
                return False
            token = found[0].create_revision
        return (await self._send(kv.deletion(self.key, token), attempts)).succeeded


def _may_have_deleted(attempt: Attempt) -> bool:
    return is_open(attempt) or (not attempt.exception() and attempt.result().succeeded)
