"""Keeps long streams on a member and a connection that work. A member that hangs does not close them."""

import asyncio
from collections.abc import Callable
from typing import Any

from google.protobuf.message import Message

from .._runtime.clock import now
from .._runtime.runner import Shared
from .cluster import HEARTBEAT_OVERDUE, HEDGE_DELAY, Cluster
from .http2 import Headers
from .member import Member, Stream

# How often the streams are looked at.
INTERVAL = 0.5
# After this time, a connection must show a sign of life.
SILENCE_MAX = HEARTBEAT_OVERDUE
# After this time without a message, a stream is checked. Behind a gRPC proxy, it can be dead on a connection that works.
QUIET_MAX = 5.0
# How long a stream has for a response that every server sends at once.
RESPONSE_TIMEOUT = 2.0


class Supervisor:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._ticks: dict[Stream[Any], Callable[[], None]] = {}
        self._supervising = Shared(cluster.runner, self._supervise)

    async def open[M: Message](self, method: str, kind: type[M]) -> Stream[M]:
        await self.cluster.reach()
        member = self.cluster.current
        return Stream(member, member.calls, await member.prepare(member.calls), method, kind)

    async def open_answered[M: Message](
        self, method: str, kind: type[M], request: Message, *, last: bool = False, metadata: Headers = ()
    ) -> Stream[M]:
        """Sends the request on new streams until one of them answers."""
        streams: list[Stream[M]] = []

        async def attempt(member: Member) -> Stream[M]:
            stream = Stream(member, member.calls, await member.prepare(member.calls), method, kind, metadata)
            streams.append(stream)
            stream.send(request, last=last)
            await stream.answered()
            return stream

        try:
            streams.remove(winner := await self.cluster.hedge(attempt, HEDGE_DELAY, self.cluster.timeout, HEDGE_DELAY))
            return winner
        finally:
            for stream in streams:
                stream.close()

    def add[M: Message](self, stream: Stream[M], tick: Callable[[], None]) -> None:
        """`tick` is called after each interval. The stream is closed if its member is no longer the current one."""
        self._ticks[stream] = tick
        self._supervising.start()

    async def _supervise(self) -> None:
        probe_at = now() + HEARTBEAT_OVERDUE
        while self._ticks:
            await asyncio.sleep(INTERVAL)
            connections = {stream.connection for stream in self._ticks if stream.member is self.cluster.current}
            # On a slow link, the probe would wait behind a large response.
            is_due = now() >= probe_at and not self.cluster.has_heartbeats()
            if is_due and connections and not any(connection.is_receiving for connection in connections):
                probe_at = now() + HEARTBEAT_OVERDUE
                self.cluster.start_probe()
            for stream, tick in list(self._ticks.items()):
                if stream.member is not self.cluster.current and not stream.connection.is_receiving:
                    stream.close()
                if not stream.is_open:
                    del self._ticks[stream]
                    continue
                if now() > stream.connection.heard_at + SILENCE_MAX:
                    stream.member.calls.suspect()
                tick()
