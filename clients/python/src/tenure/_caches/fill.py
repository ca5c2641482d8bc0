"""Fills a missing key of a cache, so that only one caller in the cluster computes its value.

That caller first writes a placeholder, the mark, on a lease that expires if the caller crashes. Other callers see
the mark and wait. The result replaces the mark only if the key has not changed since. So deleting the key also
discards a result that is being computed.
"""

import asyncio
import contextlib
import weakref
from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass

from .. import _arguments as arguments
from .. import _kv as kv
from .._arguments import Text
from .._leases.grants import GrantSpec, Leases
from .._leases.lease import Lease
from .._net.hedge import PAUSE
from .._runtime.clock import now
from .._runtime.limiter import Limiter
from .._runtime.owner import Owner
from .._wire import etcd
from .._wire import leases as wire
from ..errors import InvalidArgument, LockTimeout
from .mirror import FILLING, Mirror

# If a caller crashes, another one computes the value after this time.
MARK_TTL_MS = 5000

# The calls that the current code is part of. Each has the leases of its client, its key and its caller.
_CALLS: ContextVar[tuple[tuple[Leases, bytes, Owner], ...]] = ContextVar("tenure.fills", default=())


@dataclass(frozen=True)
class Mark:
    key: bytes
    revision: int
    lease: Lease


class Filler:
    def __init__(self, leases: Leases, mirror: Mirror) -> None:
        self._leases = leases
        self._mirror = mirror
        # The callers of this process wait for each other without asking the cluster.
        self._key_mutexes: weakref.WeakValueDictionary[bytes, Limiter] = weakref.WeakValueDictionary()

    @contextlib.contextmanager
    def calling(self, key: bytes) -> Iterator[None]:
        """Surrounds a call in the program's thread. Raises if the call is part of the computation of the same key."""
        call = self._leases, key, Owner.current()
        if call in _CALLS.get():
            raise LockTimeout(f"the caller is computing the key {key!r}, so this call would wait forever")
        token = _CALLS.set((*_CALLS.get(), call))
        try:
            yield
        finally:
            with contextlib.suppress(ValueError):  # The garbage collector ends a coroutine in any context.
                _CALLS.reset(token)

    async def value_or_mark(self, key: bytes) -> bytes | Mark:
        """With a mark, the caller must compute the value, and then `unmark`."""
        async with self._key_mutexes.setdefault(key, Limiter(1)):
            while True:
                if self._mirror.is_fresh():
                    found = await self._try_copy(key)
                elif self._mirror.is_strict:
                    found = await self._try_cluster(key)
                else:
                    await self._mirror.refresh()
                    found = await self._try_copy(key)
                if found is not None:
                    return found

    async def _try_copy(self, key: bytes) -> bytes | Mark | None:
        mirror = self._mirror
        if (found := mirror.get_or_mark(key)) and found.value != FILLING:
            return found.value
        if not found or not found.lease:
            return await self._mark(key, found)
        # If the cluster cannot be reached, the next attempt says so.
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(mirror.cluster.timeout):
                await mirror.changed(mirror.revision)
        return None

    async def _try_cluster(self, key: bytes) -> bytes | Mark | None:
        if (found := next(iter(await self._mirror.read_through(key)), None)) and found.value != FILLING:
            return found.value
        if not found or not found.lease:
            return await self._mark(key, found)
        await asyncio.sleep(PAUSE)
        return None

    async def _mark(self, key: bytes, stray: kv.KeyValue | None) -> Mark | None:
        """Replaces a mark without a lease, which would never expire."""
        lease = await self._leases.hold(GrantSpec(wire.NewLease(ttl_ms=MARK_TTL_MS, holder="cache", forget=True)))
        mark = None
        try:
            when = kv.Compare.mod_revision(key, "==", stray.mod_revision if stray else 0)
            if revision := await self._write(kv.txn([when], [kv.Put(key, FILLING, lease=lease.id)])):
                mark = Mark(key, revision, lease)
            return mark
        finally:
            if not mark:
                self._leases.give_up([lease])

    async def store(self, mark: Mark, result: Text, ttl_ms: int) -> bytes:
        """If the key has changed, this returns its new value, or else the result without storing it."""
        if (value := arguments.data("a computed value", result)) == FILLING:
            raise InvalidArgument(f"a computed value must not be {FILLING!r}")
        lease, _ = await self._leases.grant_unheld(wire.NewLease(ttl_ms=ttl_ms, holder="cache", forget=True))
        when = kv.Compare.mod_revision(mark.key, "==", mark.revision)
        if await self._write(kv.txn([when], [kv.Put(mark.key, value, lease=lease)])):
            return value
        self._leases.revoker.release([lease], "", 0, ttl_ms / 1000)
        return next((newer.value for newer in await self._mirror.fetch(mark.key)), value)

    async def unmark(self, found: bytes | Mark) -> None:
        """Deletes the mark, unless the result has replaced it."""
        if isinstance(found, Mark):
            self._leases.give_up([found.lease])

    async def _write(self, request: etcd.TxnRequest) -> int:
        """Waits until the copy has the change, or what prevented it. Returns the revision of the change, or 0."""
        sent_at = now()
        response = await self._mirror.cluster.write(request)
        if not self._mirror.lacks_lease():
            await self._mirror.catch_up(sent_at, response.header)
        return response.header.revision if response.succeeded else 0
