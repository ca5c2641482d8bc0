"""Chooses the member for each request, and decides which requests are repeated."""

import asyncio
import logging
import math
from collections.abc import Callable, Sequence

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message

from .._runtime.clock import now
from .._runtime.limiter import Limiter
from .._runtime.log import log
from .._runtime.runner import Runner, Shared, Work
from .._wire import etcd, leases
from ..errors import InvalidArgument, LeaseNotFound, OutcomeUnknown, Refused, Unavailable
from .endpoint import Endpoint
from .hedge import PAUSE, HedgedCall, unanswered
from .hedge_timing import COPY_INTERVAL
from .home import Home
from .member import Member
from .reasons import NotSent
from .writes import Withdrawn, Write, ask_count, knows_count, unknown

TXN = "/etcdserverpb.KV/Txn"
LEASE_ID_MAX = 2**63 - 1
# How long a member has for an answer before the others are asked too.
HEDGE_DELAY = 0.3
# A write without an ID cannot be repeated. So it only goes to a member that has answered within this time.
ANSWER_AGE_MAX = 1.0
# More requests at once would only make each turn of the loop longer, and so delay the renewals.
REQUESTS_MAX = 64
# In a burst, this process itself delays the answers. Asking all members would multiply its work.
BURST_HEDGE_DELAY = 2.0
LOAD_HEDGE_DELAY = 2.5
# After this time without a heartbeat, the member is probed. They come every 2 s.
HEARTBEAT_OVERDUE = 3.0


class Cluster:
    def __init__(self, runner: Runner, members: Sequence[Member], timeout: float) -> None:
        self.runner = runner
        self.members = members
        self.timeout = timeout
        self.current = members[0]
        self.has_answered = False
        self.home = Home(runner, members, lambda: self.current, self._trust)
        self._heartbeat_at = -math.inf
        # Locks and leases do not wait behind a burst of reads and writes.
        self.for_keys, self.for_leases = Limiter(REQUESTS_MAX), Limiter(REQUESTS_MAX)
        self._trusted_until = 0.0
        # These two cost a member almost nothing, and precede other requests. So their copies are sent early.
        self._reaching = Shared(runner, lambda: self.hedge(Member.read_local, HEDGE_DELAY, self.timeout, HEDGE_DELAY))
        self._counting = Shared(
            runner, lambda: HedgedCall(members, ask_count, HEDGE_DELAY).run(self.current, self.timeout, HEDGE_DELAY)
        )
        self._probing = Shared(runner, lambda: self.hedge(_read_current, HEDGE_DELAY, self.timeout))

    async def hedge[T](
        self, attempt: Callable[[Member], Work[T]], hedge_delay: float, limit: float, interval: float = COPY_INTERVAL
    ) -> T:
        """Asks the current member, and all others if it fails or is slow. Stays with the one that answers first."""
        preferred = self.current
        member, winner = await HedgedCall(self.members, attempt, hedge_delay).run(
            preferred, limit, max(interval, hedge_delay)
        )
        if member is not preferred or member is self.current:
            self._trust(member)
        self.home.move_if_due()
        return winner.result()

    def note_heartbeat(self) -> None:
        """A member sends them only while it has a quorum."""
        self._heartbeat_at = now()
        self.home.move_if_due()

    def has_heartbeats(self) -> bool:
        return now() < self._heartbeat_at + HEARTBEAT_OVERDUE

    def _trust(self, member: Member) -> None:
        if member is not self.current:
            log(logging.INFO, "moving from %s to %s", self.current.endpoint, member.endpoint)
        self.current, self._trusted_until, self.has_answered = member, now() + ANSWER_AGE_MAX, True

    async def ask[T](
        self, attempt: Callable[[Member], Work[T]], limiter: Limiter, hedge_delay: float = HEDGE_DELAY
    ) -> T:
        """Like `hedge`, but waits for a permit of the limiter first."""
        return await self._with_permit(limiter, lambda limit: self._hedge_in(limiter, attempt, limit, hedge_delay))

    def _hedge_in[T](
        self, limiter: Limiter, attempt: Callable[[Member], Work[T]], limit: float, hedge_delay: float = HEDGE_DELAY
    ) -> Work[T]:
        if limiter is self.for_keys and limiter.is_full:
            hedge_delay = max(hedge_delay, min(limit / 2, BURST_HEDGE_DELAY))
        return self.hedge(attempt, hedge_delay, limit)

    async def _with_permit[T](self, limiter: Limiter, work: Callable[[float], Work[T]]) -> T:
        """The wait counts towards the timeout only while the requests ahead get no answers."""
        began = now()
        async with limiter:
            waited = now() - max(began, limiter.answered_at)
            if waited >= max(self.timeout, PAUSE):
                raise self.unanswered()
            has_answer = True
            try:
                return await work(max(self.timeout - waited, min(self.timeout, PAUSE)))
            except Unavailable, OutcomeUnknown, asyncio.CancelledError:
                has_answer = False
                raise
            finally:
                if has_answer:
                    limiter.answered_at = now()

    def unanswered(self) -> Unavailable:
        return unanswered(self.timeout, ", ".join(member.endpoint for member in self.members))

    async def call[M: Message](self, method: str, request: Message, kind: type[M], limiter: Limiter | None = None) -> M:
        """Sends a request that is safe to repeat."""
        return await self.ask(lambda member: member.call(method, request, kind), limiter or self.for_keys)

    async def read(self, request: etcd.RangeRequest, limiter: Limiter | None = None) -> etcd.RangeResponse:
        return await self.call("/etcdserverpb.KV/Range", request, etcd.RangeResponse, limiter)

    async def load[M: Message](self, method: str, request: Message, kind: type[M]) -> M:
        """Like `call`, for a read of many keys. Copies of it would add most to the load of a slow cluster, so they come late."""
        hedge_delay = min(self.timeout / 2, LOAD_HEDGE_DELAY)
        return await self.ask(lambda member: member.call(method, request, kind), self.for_keys, hedge_delay)

    async def history_id(self) -> str:
        """It changes when the cluster's data is replaced. Empty if the server does not tell it, as etcd."""
        try:
            return (await self.call("/tenure.v1.Upgrades/Status", Empty(), etcd.UpgradeStatusResponse)).history_id
        except Refused, InvalidArgument:
            return ""

    async def reach(self) -> None:
        """Moves to a member that answers."""
        await self._reaching.result()

    async def probe(self) -> None:
        """Moves to a member that has current data. A single member only has to answer."""
        await (self._probing if len(self.members) > 1 else self._reaching).result()

    def start_probe(self) -> None:
        if len(self.members) > 1:
            self._probing.start()

    async def write(self, request: etcd.TxnRequest) -> etcd.TxnResponse:
        return await self.call_once(TXN, request, etcd.TxnResponse)

    async def call_once[M: Message](self, method: str, request: Message, kind: type[M]) -> M:
        """Sends a request that must not be applied twice. It outlasts a failover if the servers support write IDs."""

        async def work(limit: float) -> M:
            end = now() + limit
            if answer := await self._call_with_id(Write(method, request, kind), self.for_keys, end):
                return answer[1]
            return await self._call_once(method, request, kind, end)

        return await self._with_permit(self.for_keys, work)

    async def grant[M: Message](self, write: Write[M], *, with_id: bool) -> tuple[float, M]:
        """Sends a grant that its caller revokes after `Unavailable`. Returns when its time starts, and the response."""

        async def work(limit: float) -> tuple[float, M]:
            end = now() + limit
            try:
                answer = await self._call_with_id(write, self.for_leases, end) if with_id else None
            except OutcomeUnknown as error:
                raise Unavailable(str(error.__context__)) from None
            return answer or await self.hedge(write.send, HEDGE_DELAY, _left(end))

        return await self._with_permit(self.for_leases, work)

    async def _call_with_id[M: Message](self, write: Write[M], limiter: Limiter, end: float) -> tuple[float, M] | None:
        """Returns None if the endpoint does not support IDs. The write is then not applied."""
        while (count := await self._receipt_count(end)) is not None:
            write.identify(count)
            try:
                return await self._hedge_in(limiter, write.send_with_id, _left(end))
            except Withdrawn:
                self._trusted_until = 0
                if now() > end:
                    raise self.unanswered() from None
                await asyncio.sleep(PAUSE)
            except (Unavailable, Refused, InvalidArgument) as error:
                # A member can refuse a login, a permission or a size without looking for a receipt.
                if write.may_be_applied and not isinstance(error, LeaseNotFound):
                    raise unknown(error) from None
                raise
        return None

    async def _receipt_count(self, end: float) -> int | None:
        while not knows_count(self.current):
            counting = self._counting.start()
            await asyncio.wait([counting], timeout=end + PAUSE - now())
            if not counting.done():
                raise self.unanswered()
            # The request may have begun long before this write.
            if not counting.exception() or now() + PAUSE > end:
                return counting.result()[1].result()
        return self.current.receipt_count

    async def _call_once[M: Message](self, method: str, request: Message, kind: type[M], end: float) -> M:
        while True:
            try:
                if now() > self._trusted_until or not self.current.calls.was_heard(now() - ANSWER_AGE_MAX):
                    await self.probe()
            except Unavailable:
                # The probe may have begun long before this write.
                if now() + PAUSE > end:
                    raise
                continue
            member = self.current
            try:
                response = await member.call(method, request, kind, once=True)
            except Unavailable as error:
                self._trusted_until = 0
                if not isinstance(error, NotSent):
                    raise unknown(error) from None
                if now() > end:
                    raise
                await asyncio.sleep(PAUSE)
            else:
                if member is self.current:
                    self._trust(member)
                return response

    async def move_to(self, endpoint: Endpoint) -> None:
        for member in self.members:
            member.move_to(endpoint)

    def close(self) -> None:
        for member in self.members:
            member.calls.close()
            member.renewals.close()


async def _read_current(member: Member) -> None:
    """A linearizable read that needs no permissions."""
    try:
        await member.call("/tenure.v1.Leases/List", leases.ListRequest(ids=[LEASE_ID_MAX]), leases.ListResponse)
    except Refused:  # etcd lacks this call.
        await member.read_local()


def _left(end: float) -> float:
    return max(end - now(), PAUSE)


def check_cluster(member: Member, found: int, expected: int) -> None:
    """An answer from another cluster says nothing about a lease."""
    if found != expected:
        raise Unavailable(f"{member.endpoint} belongs to the cluster {found:x}, but the lease to {expected:x}")
