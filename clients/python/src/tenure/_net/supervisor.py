"""Keeps long streams on a member and a connection that work. A member that hangs does not close them."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Any

from .._runtime.clock import now
from .._runtime.runner import Shared
from ..errors import TenureError
from .cluster import Cluster
from .member import M, Stream

# How often the member of the streams must prove that it works, if there are others.
INTERVAL = 0.5
# After this time, a connection must show a sign of life.
SILENCE_MAX = 2.0


class Supervisor:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._ticks: dict[Stream[Any], Callable[[], None]] = {}
        self._supervising = Shared(cluster.runner, self._supervise)

    async def open(
        self, method: str, kind: type[M], receive: Callable[[M | TenureError], None], tick: Callable[[], None]
    ) -> Stream[M]:
        """`tick` is called after each interval. The stream is closed if its member is no longer the current one."""
        await self.cluster.reach()
        member = self.cluster.current
        stream = Stream(member, member.calls, await member.prepare(member.calls), method, kind, receive)
        self._ticks[stream] = tick
        self._supervising.start()
        return stream

    async def _supervise(self) -> None:
        while self._ticks:
            await asyncio.sleep(INTERVAL)
            if len(self.cluster.members) > 1 and any(stream.member is self.cluster.current for stream in self._ticks):
                with contextlib.suppress(TenureError):
                    await self.cluster.probe()
            for stream, tick in list(self._ticks.items()):
                if stream.member is not self.cluster.current:
                    stream.close()
                if not stream.is_open:
                    del self._ticks[stream]
                    continue
                if now() > stream.connection.heard_at + SILENCE_MAX:
                    stream.member.calls.doubt()
                tick()
