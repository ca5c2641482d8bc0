"""Finds out whether a quiet watch of leases misses changes.

Such a stream takes no progress requests. Opening it again would report a gap to the program each time.
So a second stream listens while the first one is quiet.
"""

import asyncio
import contextlib

from .._net.member import Stream
from .._net.supervisor import PATIENCE, QUIET_MAX, Supervisor
from .._runtime.clock import now
from .._wire import leases as wire
from ..errors import TenureError


async def open_stream(supervisor: Supervisor, request: wire.WatchRequest) -> Stream[wire.WatchResponse]:
    return await supervisor.open_answered("/tenure.v1.Leases/Watch", wire.WatchResponse, request, last=True)


class Witness:
    def __init__(self, supervisor: Supervisor, watched: Stream[wire.WatchResponse], request: wire.WatchRequest) -> None:
        self._supervisor = supervisor
        self._watched = watched
        self._request = wire.WatchRequest(ids=request.ids, key_prefix=request.key_prefix)
        self._listening: asyncio.Task[None] | None = None
        # When the second stream reported a change that the watched one has not.
        self._missed_at: float | None = None

    def note(self, response: wire.WatchResponse | TenureError) -> None:
        """The watched stream has answered or ended."""
        if self._listening:
            self._listening.cancel()
        self._listening = self._missed_at = None
        if not isinstance(response, TenureError):
            self._request.after = response.position

    def finds_silence(self) -> bool:
        """Call it regularly."""
        if not self._listening and now() >= self._watched.call.heard_at + QUIET_MAX:
            self._listening = self._supervisor.cluster.runner.spawn(self._listen())
        return self._missed_at is not None and self._watched.is_silent(self._missed_at, PATIENCE)

    async def _listen(self) -> None:
        """The second stream can go silent too, so it is replaced regularly."""
        stream = None
        try:
            while True:
                with contextlib.suppress(TenureError):
                    earlier, stream = stream, await open_stream(self._supervisor, self._request)
                    stream.listen(self._take)
                    if earlier:
                        earlier.close()
                await asyncio.sleep(QUIET_MAX)
        finally:
            if stream:
                stream.close()

    def _take(self, response: wire.WatchResponse | TenureError) -> None:
        if self._listening and not isinstance(response, TenureError):
            self._request.after = response.position
            if response.leases:
                self._missed_at = self._missed_at or now()
