"""Chooses the member for each request, and decides which requests are repeated."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import TypeVar

from google.protobuf.message import Message

from .._runtime.clock import now
from .._runtime.gate import Gate
from .._runtime.log import log
from .._runtime.runner import Runner, Shared, Work, ignore
from .._wire import etcd, leases
from ..errors import OutcomeUnknown, Refused, Unavailable
from .member import M, Member
from .reasons import NotSent

T = TypeVar("T")

TXN = "/etcdserverpb.KV/Txn"
LEASE_ID_MAX = 2**63 - 1
# The pause before a request is repeated.
PAUSE = 0.1
# How long a member has for an answer before the others are asked too.
HEAD_START = 0.3
# A write cannot be repeated. So it only goes to a member that has answered within this time.
TRUST = 1.0
# More requests at once would only make each turn of the loop longer, and so delay the renewals.
REQUESTS_MAX = 64
# In a burst, this process itself delays the answers. Asking all members would multiply its work.
BURST_HEAD_START = 2.0


class Cluster:
    def __init__(self, runner: Runner, members: Sequence[Member], timeout: float) -> None:
        self.runner = runner
        self.members = members
        self.timeout = timeout
        self.current = members[0]
        self.has_answered = False
        # Locks and leases do not wait behind a burst of reads and writes.
        self.for_keys, self.for_leases = Gate(REQUESTS_MAX), Gate(REQUESTS_MAX)
        self._trusted_until = 0.0
        self._reaching = Shared(runner, lambda: self.race(_read_local, HEAD_START, self.timeout))
        self._probing = Shared(runner, lambda: self.race(_read_current, HEAD_START, self.timeout))

    async def race(self, attempt: Callable[[Member], Work[T]], head_start: float, limit: float) -> T:
        """Asks the current member, and all others if it fails or is slow. Stays with the one that answers first.

        A member that fails is asked again after a pause, while the attempts on the others go on.
        """
        favourite, has_failed = self.current, self.runner.loop.create_future()
        failures: dict[Member, str] = {}

        async def insist(member: Member) -> T:
            while True:
                try:
                    return await attempt(member)
                except Unavailable as error:
                    failures[member] = str(error)
                    has_failed.cancel()
                await asyncio.sleep(min(PAUSE, head_start))

        tasks = {asyncio.create_task(insist(favourite)): favourite}
        end, any_one = now() + limit, asyncio.FIRST_COMPLETED
        try:
            await asyncio.wait([*tasks, has_failed], timeout=min(head_start, limit), return_when=any_one)
            if not any(task.done() for task in tasks):
                tasks |= {asyncio.create_task(insist(other)): other for other in self.members if other is not favourite}
            while not any(task.done() for task in tasks) and now() < end:
                for member in self.members:
                    member.calls.doubt()
                    member.renewals.doubt()
                await asyncio.wait(tasks, timeout=min(head_start, end - now()), return_when=any_one)
            for task, member in tasks.items():
                if task.done():
                    if member is not favourite or member is self.current:
                        self._trust(member)
                    return task.result()
        finally:
            for task in tasks:
                task.cancel()
                task.add_done_callback(ignore)
        details = "; ".join(failures.get(member, f"{member.endpoint}: no answer") for member in self.members)
        raise _unanswered(limit, details)

    def _trust(self, member: Member) -> None:
        if member is not self.current:
            log(logging.INFO, "moving from %s to %s", self.current.endpoint, member.endpoint)
        self.current, self._trusted_until, self.has_answered = member, now() + TRUST, True

    async def ask(self, attempt: Callable[[Member], Work[T]], gate: Gate, head_start: float = HEAD_START) -> T:
        """A race that waits for its turn."""

        def race(limit: float) -> Work[T]:
            is_burst = gate is self.for_keys and gate.is_full
            return self.race(
                attempt, max(head_start, min(limit / 2, BURST_HEAD_START)) if is_burst else head_start, limit
            )

        return await self._in_turn(gate, race)

    async def _in_turn(self, gate: Gate, work: Callable[[float], Work[T]]) -> T:
        """The wait counts towards the timeout only while the requests ahead get no answers."""
        began = now()
        async with gate:
            waited = now() - max(began, gate.answered_at)
            if waited >= max(self.timeout, PAUSE):
                raise _unanswered(self.timeout, ", ".join(member.endpoint for member in self.members))
            has_answer = True
            try:
                return await work(max(self.timeout - waited, min(self.timeout, PAUSE)))
            except (Unavailable, OutcomeUnknown, asyncio.CancelledError):
                has_answer = False
                raise
            finally:
                if has_answer:
                    gate.answered_at = now()

    async def call(self, method: str, request: Message, kind: type[M], gate: Gate | None = None) -> M:
        """Sends a request that is safe to repeat."""
        return await self.ask(lambda member: member.call(method, request, kind), gate or self.for_keys)

    async def read(self, request: etcd.RangeRequest, gate: Gate | None = None) -> etcd.RangeResponse:
        return await self.call("/etcdserverpb.KV/Range", request, etcd.RangeResponse, gate)

    async def reach(self) -> None:
        """Moves to a member that answers."""
        await self._reaching.result()

    async def probe(self) -> None:
        """Moves to a member that has current data. A single member only has to answer."""
        await (self._probing if len(self.members) > 1 else self._reaching).result()

    async def write(self, request: etcd.TxnRequest) -> etcd.TxnResponse:
        return await self.call_once(TXN, request, etcd.TxnResponse)

    async def call_once(self, method: str, request: Message, kind: type[M]) -> M:
        """Sends a request that must not be applied twice."""
        return await self._in_turn(self.for_keys, lambda limit: self._call_once(method, request, kind, now() + limit))

    async def _call_once(self, method: str, request: Message, kind: type[M], end: float) -> M:
        while True:
            try:
                if now() > self._trusted_until or not self.current.calls.was_heard(now() - TRUST):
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
                    advice = "Read the keys before you repeat it."
                    raise OutcomeUnknown(f"the write may or may not be applied ({error}). {advice}") from None
                if now() > end:
                    raise
                await asyncio.sleep(PAUSE)
            else:
                if member is self.current:
                    self._trust(member)
                return response

    def close(self) -> None:
        for member in self.members:
            member.calls.close()
            member.renewals.close()


async def _read_local(member: Member) -> None:
    """An empty transaction needs no permissions. A member answers it without its disk or a quorum."""
    await member.call(TXN, etcd.TxnRequest(), etcd.TxnResponse)


async def _read_current(member: Member) -> None:
    """A linearizable read that needs no permissions."""
    try:
        await member.call("/tenure.v1.Leases/List", leases.ListRequest(ids=[LEASE_ID_MAX]), leases.ListResponse)
    except Refused:  # etcd lacks this call.
        await _read_local(member)


def _unanswered(limit: float, details: str) -> Unavailable:
    advice = "Check the endpoints, the settings for TLS, and `tenure status`."
    return Unavailable(f"no member answered within {limit:.3g} s. {advice} ({details})")


def check_cluster(member: Member, found: int, expected: int) -> None:
    """An answer from another cluster says nothing about a lease."""
    if found != expected:
        raise Unavailable(f"{member.endpoint} belongs to the cluster {found:x}, but the lease to {expected:x}")
