"""Streams on which each request gets one answer, in order: renewals, and the confirmations of strict caches."""

import asyncio
from collections import defaultdict, deque

from google.protobuf.message import Message

from .._runtime.clock import now, server_delay
from .._runtime.runner import ignore
from .._wire import leases as wire
from ..errors import LoginFailed, TenureError, Unavailable
from .cluster import HEDGE_DELAY, Cluster, check_cluster
from .hedge import PAUSE
from .hedge_timing import note_request
from .http2 import Connection, Headers
from .member import Member, Stream


class _RenewalStream[A: (wire.KeepAliveResponse, wire.ConfirmResponse)]:
    def __init__(self, member: Member, route: tuple[Connection, Headers], method: str, kind: type[A]) -> None:
        self._waiting: deque[asyncio.Future[A]] = deque()
        self.stream: Stream[A] = Stream(member, member.renewals, route, method, kind)
        self.stream.listen(self._receive)

    async def ask(self, request: Message) -> A:
        answer: asyncio.Future[A] = asyncio.get_running_loop().create_future()
        answer.add_done_callback(ignore)
        self._waiting.append(answer)
        self.stream.send(request)
        note_request(self.stream.call)
        try:
            return await answer
        except asyncio.CancelledError:
            # Requests must not pile up on a member that hangs.
            self.close_if_idle()
            raise

    def close_if_idle(self) -> None:
        if all(answer.done() for answer in self._waiting):
            self.stream.close()

    def _receive(self, response: A | TenureError) -> None:
        if isinstance(response, TenureError):
            for answer in self._waiting:
                if not answer.done():
                    answer.set_exception(response)
        elif self._waiting and not (answer := self._waiting.popleft()).done():
            answer.set_result(response)


class RenewalStreams[A: (wire.KeepAliveResponse, wire.ConfirmResponse)]:
    """One stream to each member that is asked. The copy of a request uses another, and the one that answers stays."""

    def __init__(self, cluster: Cluster, method: str, kind: type[A]) -> None:
        self._cluster = cluster
        self._method = method
        self._kind: type[A] = kind
        self._streams: defaultdict[Member, list[_RenewalStream[A]]] = defaultdict(list)

    async def ask(
        self, request: Message, cluster_id: int, ttl: float, limit: float, *, may_wait: bool = False
    ) -> tuple[float, A]:
        """Returns when the answered request was sent, and the answer. With a `cluster_id` of 0, any cluster counts.

        With `may_wait`, the server may delay the first attempt of a renewal, so that it shares an fsync with others.
        """
        delay = server_delay(ttl) if may_wait else 0
        delays_ms = iter([int(delay * 1000)])
        used: set[_RenewalStream[A]] = set()

        async def attempt(member: Member) -> tuple[float, A]:
            delay_ms = next(delays_ms, 0)
            try:
                used.add(renewal_stream := await self._unused_stream(member, used))
            except LoginFailed:
                # After a change of the password, a copy cannot log in. The open stream of the first attempt still works.
                while any(other.stream.is_open for other in used):
                    await asyncio.sleep(PAUSE)
                raise
            if isinstance(request, wire.KeepAliveRequest):
                request.max_delay_ms = delay_ms
            sent_at = now()
            response = await renewal_stream.ask(request)
            self._prefer(member, renewal_stream)
            check_cluster(member, response.header.cluster_id, cluster_id or response.header.cluster_id)
            return sent_at, response

        hedge_delay = min(max(ttl / 18, 0.01), 1) + delay
        try:
            return await self._cluster.hedge(attempt, hedge_delay, limit, HEDGE_DELAY)
        except Unavailable:
            for member, streams in self._streams.items():
                member.renewals.replace()
                for renewal_stream in streams:
                    renewal_stream.stream.close()
            raise

    async def _unused_stream(self, member: Member, used: set[_RenewalStream[A]]) -> _RenewalStream[A]:
        streams = self._streams[member]

        def unused() -> _RenewalStream[A] | None:
            streams[:] = (renewal_stream for renewal_stream in streams if renewal_stream.stream.is_open)
            return next((renewal_stream for renewal_stream in streams if renewal_stream not in used), None)

        if not (renewal_stream := unused()):
            route = await member.prepare(member.renewals)
            if not (renewal_stream := unused()):
                streams.append(renewal_stream := _RenewalStream(member, route, self._method, self._kind))
        return renewal_stream

    def _prefer(self, member: Member, renewal_stream: _RenewalStream[A]) -> None:
        streams = self._streams[member]
        streams.sort(key=lambda other: other is not renewal_stream)
        for other in streams[1:]:
            other.close_if_idle()
