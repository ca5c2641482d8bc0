"""Orders the callers of one session that want the same lock. They enter the lock's queue in the cluster in the
order of their calls, or together if the gate allows that.

Each caller needs its own claim: a key NAME/LEASE in that queue. The first caller uses the lease of the session, and
each further one gets a child lease. If the cluster grants no child leases, the callers wait for the session's key
instead.
"""

import asyncio
import contextlib
import weakref

from .._leases.lease import Lease
from .._leases.table import list_all
from .._net.hedge import PAUSE
from .._runtime.limiter import Limiter
from .._runtime.runner import first
from .._watch import Watches
from .._wire import leases as wire
from ..errors import Refused, TenureError
from .claim import Attempt, Claim, is_open
from .gate import Gate
from .queue import Request

# A lost request can create its key for the rest of the session. A client watches this many such keys, and polls for others.
WATCHES_MAX = 16
POLL_INTERVAL = 1.0


class LocalQueues:
    """All local queues of a client. Each exists only while a caller or its own sweeper needs it."""

    def __init__(self, watches: Watches) -> None:
        self.watches = watches
        self.watch_count = 0
        self._local_queues: weakref.WeakValueDictionary[tuple[Lease, bytes], LocalQueue] = weakref.WeakValueDictionary()
        # The requests by their keys. Only a lost request for a new name adds an entry.
        self._polled: dict[Lease, dict[bytes, Request]] = {}

    def of(self, session: Lease, name: bytes) -> LocalQueue:
        return self._local_queues.setdefault((session, name), LocalQueue(self))

    def poll_for(self, claim: Claim) -> None:
        """Deletes its key whenever it exists without a caller. One read serves all names of a session."""
        if claim.lease not in self._polled:
            self.watches.cluster.runner.spawn(self._poll(claim.lease))
        self._polled.setdefault(claim.lease, {})[claim.key] = claim.request

    async def _poll(self, session: Lease) -> None:
        while not session.loss():
            with contextlib.suppress(TenureError):
                found = await list_all(self.watches.cluster, wire.ListRequest(ids=[session.id], keys=True))
                for key in (key for lease in found for key in lease.keys):
                    if request := self._polled[session].get(key):
                        self.of(session, request.name).delete_if_unused(Claim(self.watches, session, request))
            await asyncio.sleep(POLL_INTERVAL)
        del self._polled[session]


class LocalQueue:
    def __init__(self, local_queues: LocalQueues) -> None:
        self.gate = Gate()
        self.is_key_used = False
        # The callers who hold the lock or wait for it.
        self.contender_count = 0
        self._local_queues = local_queues
        self._watches = local_queues.watches
        # Unanswered attempts to create the key.
        self._pending_attempts: list[Attempt] = []
        # The cluster has refused to delete the key, or a poll has found it.
        self._is_left_behind = False
        self._sweeper: asyncio.Task[None] | None = None
        self._is_sweeping = False
        self._key_waiters = Limiter(1)
        self._key_returned = asyncio.Event()

    def take_key(self) -> bool:
        """Returns whether the key of the session was free."""
        if self.is_key_used or self._is_sweeping:
            return False
        if self._sweeper:
            self._sweeper.cancel()
        self.is_key_used = True
        return True

    async def wait_for_key(self) -> None:
        """Takes the key of the session as soon as it is free."""
        async with self._key_waiters:
            while not self.take_key():
                self._key_returned.clear()
                await self._key_returned.wait()

    async def return_key(self, claim: Claim) -> bool:
        """Deletes it. Returns false if someone else has done that."""
        await claim.entered()
        self._pending_attempts += filter(is_open, claim.entries)
        try:
            return await claim.delete()
        except Refused:
            self._is_left_behind |= bool(claim.token or self._pending_attempts)
            raise
        finally:
            self.is_key_used = False
            self._key_returned.set()
            if self._pending_attempts or self._is_left_behind:
                self._start_sweeper(claim)

    def delete_if_unused(self, claim: Claim) -> None:
        if not self.is_key_used and (not self._sweeper or self._sweeper.done()):
            self._is_left_behind = True
            self._start_sweeper(claim)

    def _start_sweeper(self, claim: Claim) -> None:
        self._sweeper = self._watches.cluster.runner.spawn(self._sweep(claim))
        claim.lease.bind(self._sweeper)

    async def _sweep(self, claim: Claim) -> None:
        """Deletes the key whenever it appears, until no request is left that could create it."""
        while self._pending_attempts or self._is_left_behind:
            pending = list(filter(is_open, self._pending_attempts))
            try:
                self._is_sweeping = True
                try:
                    revision = await claim.sweep()
                finally:
                    self._is_sweeping = False
                    self._key_returned.set()
                self._is_left_behind = False
                # One that will never be answered stands for all.
                lost = [attempt for attempt in pending if attempt.done() and is_open(attempt)][:1]
                self._pending_attempts = lost or pending
                if lost:
                    await self._watch_or_poll(claim, revision)
                elif pending:
                    await first(self._watches.changed([(claim.key, b"")], revision), asyncio.wait(pending))
            except TenureError:
                await asyncio.sleep(10 * PAUSE)

    async def _watch_or_poll(self, claim: Claim, revision: int) -> None:
        if self._local_queues.watch_count >= WATCHES_MAX:
            self._local_queues.poll_for(claim)
            self._pending_attempts = []
            return
        self._local_queues.watch_count += 1
        try:
            await self._watches.changed([(claim.key, b"")], revision)
        finally:
            self._local_queues.watch_count -= 1
