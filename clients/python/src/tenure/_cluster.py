"""Chooses the member for each request, and decides which requests are repeated."""

import asyncio
from collections.abc import Callable, Sequence
from typing import TypeVar

from google.protobuf.message import Message

from ._clock import now
from ._member import M, Member
from ._reasons import NotSent
from ._runner import Runner, Work, ignore
from ._wire import etcd
from .errors import OutcomeUnknown, Unavailable

T = TypeVar("T")

TXN = "/etcdserverpb.KV/Txn"
# The pause before a request is repeated.
PAUSE = 0.1
# How long a member has for an answer before the others are asked too.
HEAD_START = 0.3
# A write cannot be repeated. So it only goes to a member that has answered within this time.
TRUST = 1.0


class Cluster:
    def __init__(self, runner: Runner, members: Sequence[Member], timeout: float) -> None:
        self.runner = runner
        self.members = members
        self.timeout = timeout
        self.current = members[0]
        self._trusted_until = 0.0

    async def race(self, attempt: Callable[[Member], Work[T]], head_start: float, limit: float) -> T:
        """Asks the current member, and all others if it fails or is slow. Stays with the one that answers first.

        A member that fails is asked again after a pause, while the attempts on the others go on.
        """
        favourite, has_failed = self.current, asyncio.Event()
        failures: dict[Member, str] = {}

        async def insist(member: Member) -> T:
            while True:
                try:
                    return await attempt(member)
                except Unavailable as error:
                    failures[member] = str(error)
                    has_failed.set()
                await asyncio.sleep(min(PAUSE, head_start))

        tasks = {asyncio.create_task(insist(favourite)): favourite}
        failure = asyncio.create_task(has_failed.wait())
        end, any_one = now() + limit, asyncio.FIRST_COMPLETED
        try:
            await asyncio.wait([*tasks, failure], timeout=min(head_start, limit), return_when=any_one)
            if not any(task.done() for task in tasks):
                tasks |= {asyncio.create_task(insist(other)): other for other in self.members if other is not favourite}
                await asyncio.wait(tasks, timeout=end - now(), return_when=any_one)
            for task, member in tasks.items():
                if task.done():
                    if member is not favourite or member is self.current:
                        self.current, self._trusted_until = member, now() + TRUST
                    return task.result()
        finally:
            failure.cancel()
            for task in tasks:
                task.cancel()
                task.add_done_callback(ignore)
        details = "; ".join(failures.get(member, f"{member.endpoint}: no answer") for member in self.members)
        raise Unavailable(
            f"no member answered within {limit:.3g} s. Check the endpoints, the settings for TLS, and `tenure status`. "
            f"({details})"
        )

    async def call(self, method: str, request: Message, kind: type[M]) -> M:
        """Sends a request that is safe to repeat."""
        return await self.race(lambda member: member.call(method, request, kind), HEAD_START, self.timeout)

    async def read(self, request: etcd.RangeRequest) -> etcd.RangeResponse:
        return await self.call("/etcdserverpb.KV/Range", request, etcd.RangeResponse)

    async def probe(self) -> None:
        """Moves to a member that has a quorum. An empty transaction needs no permissions."""
        await self.call(TXN, etcd.TxnRequest(), etcd.TxnResponse)

    async def write(self, request: etcd.TxnRequest) -> etcd.TxnResponse:
        """Sends a transaction that must not be applied twice."""
        end = now() + self.timeout
        while True:
            if now() > self._trusted_until:
                await self.probe()
            member = self.current
            try:
                response = await member.call(TXN, request, etcd.TxnResponse)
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
                    self._trusted_until = now() + TRUST
                return response


def check_cluster(member: Member, found: int, expected: int) -> None:
    """An answer from another cluster says nothing about a lease."""
    if found != expected:
        raise Unavailable(f"{member.endpoint} belongs to the cluster {found:x}, but the lease to {expected:x}")
