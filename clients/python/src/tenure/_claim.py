"""A place in the queue of a lock or an election. See "Claims" in docs/reference/clients.md."""

import asyncio
import contextlib
import re
import weakref
from collections.abc import AsyncIterator, Sequence

from . import _arguments as arguments
from . import _kv as kv
from ._clock import now
from ._cluster import HEAD_START, PAUSE, TXN, check_cluster
from ._hold import Hold
from ._member import Member
from ._reasons import NotSent
from ._renewer import Lease
from ._runner import first, ignore, within
from ._watch import Watches
from ._wire import etcd
from .errors import Cause, LeaseNotFound, LockLost, LockTimeout, Loss, TenureError, Unavailable

# A session has one key for each name, so its callers take turns.
_TURNS: "weakref.WeakValueDictionary[tuple[Lease, bytes], Turn]" = weakref.WeakValueDictionary()


class Turn(asyncio.Lock):
    is_swept = False
    # Callers that hold the lock or wait for it. Others take the turn only to delete the key.
    contender_count = 0


def is_in_queue(name: bytes, claim: etcd.KeyValue) -> bool:
    """Keys of locks with longer names are below the name too."""
    rest = claim.key[len(name) + 1 :]
    if re.fullmatch(rb"(read|write)/\d{19}", rest):
        return True
    return b"/" not in rest and b"\0" not in rest and not (claim.lease == 0 and claim.value.isdigit())


def by_age(name: bytes, order: str, limit: int, before: int = 1) -> etcd.RangeRequest:
    key, end = arguments.span(name + b"/", prefix=True)
    return etcd.RangeRequest(
        key=key, range_end=end, sort_target="CREATE", sort_order=order, limit=limit, max_create_revision=before - 1
    )


class Claim(Hold):
    def __init__(self, watches: Watches, lease: Lease, name: bytes) -> None:
        super().__init__(lease)
        self.lease = lease
        self.name = name
        self.key = b"%s/%x" % (name, lease.id)
        self.token = 0
        self.holder_count = 0
        self._watches = watches
        self._cluster = watches.cluster
        self._turn = _TURNS.setdefault((lease, name), Turn())
        # Writes that were sent and not answered. A member that hangs may apply them at any time.
        self._stray_count = 0

    def error(self, loss: Loss) -> LockLost:
        return LockLost(f"the lock {self.name.decode(errors='replace')!r}", loss)

    def _gone(self) -> LockLost:
        self.end(Loss(Cause.UNCLAIMED))
        return self.error(self.ended or Loss(Cause.UNCLAIMED))

    async def break_reason(self) -> str:
        """Empty if none was given, or after a minute."""
        request = etcd.RangeRequest(key=b"%s\0broken %d" % (self.name, self.token))
        found = await self._cluster.read(request)
        return found.kvs[0].value.decode(errors="replace") if found.kvs else ""

    async def acquire(self, value: bytes, timeout: float) -> None:
        """Waits until this claim holds the lock. After any error or a cancellation, it leaves the queue."""
        end = now() + timeout
        has_turn = False
        turn_end = end if self._turn.contender_count else max(end, now() + self._cluster.timeout)
        self._turn.contender_count += 1

        async def queue() -> None:
            nonlocal has_turn
            async with self.timeout_at(turn_end):
                has_turn = await self._turn.acquire()
            revision = await self._queue(value, end)
            self._cluster.runner.spawn(self._watch_key(revision))

        async def fail_on_loss() -> None:
            raise self.error(await self.lost())

        try:
            if not self.loss():
                await first(queue(), fail_on_loss())
            if loss := self.loss():
                raise self.error(loss)
        except BaseException as error:
            if not has_turn:
                self._turn.contender_count -= 1
            else:
                leaving = self.leave()
                if isinstance(error, LockTimeout):
                    await asyncio.wait([leaving], timeout=self._cluster.timeout)
            if isinstance(error, LeaseNotFound):
                self.lease.end(Loss(Cause.ENDED))
                raise self.error(Loss(Cause.ENDED)) from None
            raise

    @contextlib.asynccontextmanager
    async def timeout_at(self, end: float) -> AsyncIterator[None]:
        try:
            async with within(end - now()):
                yield
        except TimeoutError:
            name = self.name.decode(errors="replace")
            raise LockTimeout(f"the lock {name!r} was not free in time. `tenure lock who` shows its holder.") from None

    async def _queue(self, value: bytes, end: float) -> int:
        """Returns a revision at which this claim held the lock."""
        while True:
            try:
                if not self.token and await self._enter(value):
                    return self.token
                ahead, revision = await self._ahead()
                if ahead is None:
                    return revision
                async with self.timeout_at(end):
                    await self._watches.changed([(ahead, b""), (self.key, b"")], revision)
            except Unavailable:
                if now() >= end:
                    raise

    async def _enter(self, value: bytes) -> bool:
        """Creates the key. Returns whether it is known to be the first one."""
        put, strays = kv.Put(self.key, value, lease=self.lease.id), self._stray_count
        request = kv.txn([kv.Compare.create_revision(self.key, "==", 0)], [put], [kv.Get(self.key)])
        request.success.add(request_range=by_age(self.name, "ASCEND", 1))
        try:
            response = await self._send(request)
        finally:
            # Attempts that lost the race are cancelled, but still counted.
            if self._stray_count > strays and not self._turn.is_swept:
                self._turn.is_swept = True
                self._cluster.runner.spawn(self._sweep())
        if response.succeeded:
            self.token = response.header.revision
            return response.responses[1].response_range.kvs[0].key == self.key
        (existing,) = response.responses[0].response_range.kvs
        if existing.value == value and existing.lease == self.lease.id:
            self.token = existing.create_revision
            return False
        await self._delete(existing.create_revision)
        return await self._enter(value)

    async def _ahead(self) -> tuple[bytes | None, int]:
        """The key that this claim waits for. One key is enough to read, unless it belongs to another lock."""
        for limit in 1, 0:
            read = etcd.RequestOp(request_range=by_age(self.name, "DESCEND", limit, before=self.token))
            response = await self._if_there([read])
            keys = response.responses[0].response_range.kvs
            ahead = next((claim.key for claim in keys if is_in_queue(self.name, claim)), None)
            if ahead or not keys:
                break
        return ahead, response.header.revision

    async def _watch_key(self, revision: int) -> None:
        async def watch() -> None:
            nonlocal revision
            while not self.loss():
                try:
                    await self._watches.changed([(self.key, b"")], revision)
                    revision = (await self._if_there([])).header.revision
                except TenureError:
                    await asyncio.sleep(PAUSE)

        await first(watch(), self.lost())

    def _guarded(self, steps: Sequence[etcd.RequestOp]) -> etcd.TxnRequest:
        return etcd.TxnRequest(compare=[kv.Compare.create_revision(self.key, "==", self.token)._wire], success=steps)

    async def _if_there(self, steps: Sequence[etcd.RequestOp]) -> etcd.TxnResponse:
        response = await self._send(self._guarded(steps))
        if not response.succeeded:
            raise self._gone()
        return response

    async def txn(self, request: etcd.TxnRequest) -> kv.TxnResult:
        """Runs a transaction only if this claim still exists."""
        steps = [etcd.RequestOp(request_txn=request)]
        if kv.only_reads(request):
            response = await self._if_there(steps)
        elif not (response := await self._cluster.write(self._guarded(steps))).succeeded:
            raise self._gone()
        return kv.result(response.responses[0].response_txn, response.header.revision)

    async def _send(self, request: etcd.TxnRequest) -> etcd.TxnResponse:
        """Sends a transaction that is safe to repeat."""
        writes = int(not kv.only_reads(request))

        async def attempt(member: Member) -> etcd.TxnResponse:
            self._stray_count += writes
            try:
                response = await member.call(TXN, request, etcd.TxnResponse)
            except TenureError as error:
                if isinstance(error, NotSent) or not isinstance(error, Unavailable):
                    self._stray_count -= writes
                raise
            self._stray_count -= writes
            check_cluster(member, response.header.cluster_id, self.lease.cluster_id)
            return response

        return await self._cluster.race(attempt, min(HEAD_START, self.ttl / 10), self._cluster.timeout)

    def leave(self) -> asyncio.Task[bool]:
        """Starts to delete the key. The task returns false if someone else has deleted it."""
        self.end(Loss(Cause.RELEASED))
        self._turn.contender_count -= 1
        task = self._cluster.runner.spawn(self._leave())
        task.add_done_callback(ignore)
        return task

    async def _leave(self) -> bool:
        strays = self._stray_count
        try:
            while True:
                try:
                    return await self._delete(self.token) or self._stray_count > strays
                except Unavailable:
                    if self.lease.loss():
                        return True
        finally:
            self._turn.release()

    async def _delete(self, token: int) -> bool:
        """A deletion always names a token. If it arrives late, it then cannot delete a later claim of the session."""
        if not token:
            found = (await self._send(kv.txn([], [kv.Get(self.key)]))).responses[0].response_range.kvs
            if not found:
                return False
            token = found[0].create_revision
        request = kv.txn([kv.Compare.create_revision(self.key, "==", token)], [kv.Delete(self.key)])
        return (await self._send(request)).succeeded

    async def _sweep(self) -> None:
        """Deletes the key whenever no caller wants it, because an unanswered request can still create it."""

        async def sweep() -> None:
            while True:
                try:
                    async with self._turn:
                        revision = (await self._send(etcd.TxnRequest())).header.revision
                        await self._delete(0)
                    await self._watches.changed([(self.key, b"")], revision)
                except TenureError:
                    await asyncio.sleep(10 * PAUSE)

        await first(sweep(), self.lease.lost())
