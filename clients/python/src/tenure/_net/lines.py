"""Streams on which each request gets one answer, in order: renewals, and the confirmations of strict caches."""

import asyncio
from collections import deque
from typing import Generic, TypeVar

from google.protobuf.message import Message

from .._runtime.clock import now, server_delay
from .._runtime.runner import ignore
from .._wire import leases as wire
from ..errors import TenureError, Unavailable
from .cluster import Cluster, check_cluster
from .http2 import Connection, Headers
from .member import Member, Stream

A = TypeVar("A", wire.KeepAliveResponse, wire.ConfirmResponse)


class _Line(Generic[A]):
    def __init__(self, member: Member, route: tuple[Connection, Headers], method: str, kind: type[A]) -> None:
        self._waiting: deque[asyncio.Future[A]] = deque()
        self.stream: Stream[A] = Stream(member, member.renewals, route, method, kind, self._receive)

    async def ask(self, request: Message) -> A:
        answer: asyncio.Future[A] = asyncio.get_running_loop().create_future()
        answer.add_done_callback(ignore)
        self._waiting.append(answer)
        self.stream.send(request)
        try:
            return await answer
        except asyncio.CancelledError:
            # Requests must not pile up on a member that hangs.
            if all(other.done() for other in self._waiting):
                self.stream.close()
            raise

    def _receive(self, response: A | TenureError) -> None:
        if isinstance(response, TenureError):
            for answer in self._waiting:
                if not answer.done():
                    answer.set_exception(response)
        elif self._waiting and not (answer := self._waiting.popleft()).done():
            answer.set_result(response)


class Lines(Generic[A]):
    """One stream to each member that is asked."""

    def __init__(self, cluster: Cluster, method: str, kind: type[A]) -> None:
        self._cluster = cluster
        self._method = method
        self._kind: type[A] = kind
        self._lines: dict[Member, _Line[A]] = {}

    async def ask(self, request: Message, cluster_id: int, ttl: float, limit: float) -> tuple[float, A]:
        """Returns when the answered request was sent, and the answer. With a `cluster_id` of 0, any cluster counts."""

        async def attempt(member: Member) -> tuple[float, A]:
            line = self._lines.get(member)
            if not line or not line.stream.is_open:
                route = await member.prepare(member.renewals)
                if (line := self._lines.get(member)) is None or not line.stream.is_open:
                    line = self._lines[member] = _Line(member, route, self._method, self._kind)
            sent_at = now()
            response = await line.ask(request)
            check_cluster(member, response.header.cluster_id, cluster_id or response.header.cluster_id)
            return sent_at, response

        head_start = min(max(ttl / 18, 0.01), 1) + server_delay(ttl)
        try:
            return await self._cluster.race(attempt, head_start, limit)
        except Unavailable:
            for member, line in self._lines.items():
                member.renewals.replace()
                line.stream.close()
            raise
