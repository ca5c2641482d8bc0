"""Watches. They can share a stream, and each resumes by itself when the stream breaks or moves."""

import asyncio
import math
from collections import deque
from collections.abc import Container, Sequence
from dataclasses import dataclass

from ._kv import KeyValue, key_value
from ._net.hedge import PAUSE, jittered
from ._net.supervisor import RESPONSE_TIMEOUT, Supervisor
from ._net.watch_stream import FIRST_PING, KeyRange, WatchStream
from ._runtime.clock import now
from ._runtime.runner import Shared
from ._wire import etcd
from .errors import Closed, Compacted, TenureError, Unavailable

# A watch with more unread responses leaves the stream, and resumes when they have been read.
BACKLOG_MAX = 256


@dataclass(frozen=True)
class Event:
    """A change of a key. After a deletion, `kv` has only the key and `mod_revision`."""

    kv: KeyValue
    deleted: bool


class Watches:
    """Opens the shared stream when a watch needs it. It closes soon after the last one."""

    def __init__(self, supervisor: Supervisor) -> None:
        self.supervisor = supervisor
        self.cluster = supervisor.cluster
        self._feed: WatchStream | None = None
        self._opening = Shared(self.cluster.runner, self._open)

    def apart(self) -> Watches:
        """Another stream. A stream reports no progress while any of its watches starts at a future revision."""
        return Watches(self.supervisor)

    async def feed(self) -> WatchStream:
        return self._feed if self._feed and self._feed.stream.is_open else await self._opening.result()

    async def _open(self, *, needs_answer: bool = False) -> WatchStream:
        method, response_timeout = "/etcdserverpb.Watch/Watch", RESPONSE_TIMEOUT
        if self._feed and self._feed.has_gone_silent:
            # A proxy may choose the same member again. Or the server is only slow, and needs more time.
            needs_answer, response_timeout = True, 2 * self._feed.response_timeout
        if needs_answer:
            stream = await self.supervisor.open_answered(method, etcd.WatchResponse, FIRST_PING)
        else:
            stream = await self.supervisor.open(method, etcd.WatchResponse)
        self._feed = WatchStream(stream, response_timeout, self.cluster.note_heartbeat, has_pinged=needs_answer)
        self.supervisor.add(self._feed.stream, self._feed.tick)
        return self._feed

    async def changed(
        self, key_ranges: Sequence[KeyRange], revision: int, keys: Container[bytes] | None = None
    ) -> None:
        """Returns when a key in one of the ranges may have changed after the revision. With `keys`, only they count."""
        done: asyncio.Future[TenureError | None] = self.cluster.runner.loop.create_future()

        def receive(response: etcd.WatchResponse | TenureError) -> None:
            if done.done():
                return
            if isinstance(response, TenureError):
                done.set_result(response)
            elif any(keys is None or event.kv.key in keys for event in response.events):
                done.set_result(None)

        try:
            feed = await self.feed()
            ids = [feed.add(key_range, revision + 1, receive, wants_progress=False) for key_range in key_ranges]
            try:
                error = await done
            finally:
                for watch_id in ids:
                    feed.remove(watch_id, _closed())
            if error:
                raise error
        except Unavailable, Compacted:
            await asyncio.sleep(jittered(PAUSE))


class PinnedWatches(Watches):
    """Uses only the stream of the last `connect`. If it answers before and after a read, its server has the same data."""

    async def connect(self) -> None:
        if not (self._feed and self._feed.stream.is_open):
            (await self._open(needs_answer=True)).stays_open = True

    async def feed(self) -> WatchStream:
        assert self._feed, "`connect` comes first"
        return self._feed

    def close(self) -> None:
        if self._feed:
            self._feed.stream.close()


class Watch:
    def __init__(self, watches: Watches, key_range: KeyRange, start: int) -> None:
        # All earlier events have been returned. 0: the watch starts when the server confirms it.
        self.next_revision = start
        # How often the server has confirmed it.
        self.start_count = 0
        # The last heartbeat says that all changes were returned that were acknowledged before this time.
        self.confirmed_at = -math.inf
        # From the same heartbeat. It changes when a lease becomes late or recovers.
        self.last_event = 0
        self._watches = watches
        self._key_range = key_range
        self._subscription: tuple[WatchStream, int] | None = None
        # The place whose confirmation the reader has seen.
        self._started_at: tuple[WatchStream, int] | None = None
        self._inbox: asyncio.Queue[etcd.WatchResponse | TenureError] = asyncio.Queue()
        # The last response in the inbox, if it only reports progress.
        self._progress: etcd.WatchResponse | None = None
        self.unread: deque[Event] = deque()
        self._last_failure = ""
        self._is_stopped = False
        self._reader = asyncio.Lock()

    async def open(self) -> Watch:
        """Waits until the server has confirmed the watch."""
        try:
            await self._watches.feed()
            async with asyncio.timeout(self._watches.cluster.timeout):
                response = await self._next_response()
        except BaseException as error:
            self.stop()
            if isinstance(error, TimeoutError):
                cause = f" ({self._last_failure})" if self._last_failure else ""
                raise Unavailable(f"no member confirmed the watch in time{cause}. Check `tenure status`.") from None
            raise
        self._note(response)
        if self.next_revision > response.header.revision + 1:
            self._watches = self._watches.apart()
            self._leave(Unavailable("the watch starts in the future"))
        return self

    async def advance(self) -> list[Event]:
        """Waits for the next response, which may have no events. Outlasts outages of any length."""
        return self._note(await self._next_response())

    async def advance_or_end(self) -> list[Event] | None:
        """Returns None instead of resuming on another stream, where the server may have other data."""
        try:
            return self._note(await self._receive())
        except Unavailable, Compacted:
            await asyncio.sleep(jittered(PAUSE))
            return None

    async def _next_response(self) -> etcd.WatchResponse:
        while not self._is_stopped:
            began = now()
            try:
                return await self._receive()
            except Unavailable as error:
                self._last_failure = str(error)
                await asyncio.sleep(began + jittered(PAUSE) - now())
        raise _closed()

    async def _receive(self) -> etcd.WatchResponse:
        if self._subscription is None:
            feed = await self._watches.feed()
            if self._is_stopped:
                raise _closed()
            self._subscription = feed, feed.add(self._key_range, self.next_revision, self._take, wants_progress=True)
        response = await self._inbox.get()
        if response is self._progress:
            self._progress = None
        if isinstance(response, TenureError):
            self._subscription = None
            raise response
        return response

    def _take(self, response: etcd.WatchResponse | TenureError) -> None:
        if isinstance(response, TenureError) or response.created or response.events:
            self._progress = None
            self._inbox.put_nowait(response)
            if self._inbox.qsize() > BACKLOG_MAX:
                self._leave(Unavailable("the watch is read too slowly"))
        elif self._progress:
            self._progress.MergeFrom(response)
        else:
            self._progress = etcd.WatchResponse()
            self._progress.CopyFrom(response)
            self._inbox.put_nowait(self._progress)

    def _note(self, response: etcd.WatchResponse) -> list[Event]:
        if response.created:
            self.start_count, self._started_at = self.start_count + 1, self._subscription
        if response.events:
            self.next_revision = response.events[-1].kv.mod_revision + 1
        elif not (response.created and self.next_revision):
            self.next_revision = max(self.next_revision, response.header.revision + 1)
        if response.HasField("heartbeat"):
            self.confirmed_at = min(response.heartbeat.confirmed_at_ms / 1000, now())
            self.last_event = response.heartbeat.last_event
        return [Event(key_value(event.kv), event.type == etcd.Event.DELETE) for event in response.events]

    async def fill(self) -> None:
        async with self._reader:
            while not self.unread:
                self.unread.extend(await self.advance())

    def has_reached(self, revision: int, read_at: float) -> bool:
        """Whether the reader has all events up to the revision of a read that has ended at this time.

        The stream must have answered since. Otherwise, the read may come from a server whose data was replaced.
        """
        if self._is_stopped or not self._subscription or self._subscription is not self._started_at:
            return False
        return self.next_revision > revision and self._subscription[0].stream.call.heard_at >= read_at

    def request_progress(self, read_at: float) -> None:
        """Asks for the response that `has_reached` needs."""
        if self._subscription:
            self._subscription[0].demand_progress(read_at)

    @property
    def is_receiving(self) -> bool:
        """Whether a large response is arriving."""
        return self._subscription is not None and self._subscription[0].stream.call.is_transferring

    def _leave(self, error: TenureError) -> None:
        if self._subscription:
            feed, watch_id = self._subscription
            feed.remove(watch_id, error)

    def stop(self) -> None:
        self._is_stopped = True
        self.unread.clear()
        self._leave(_closed())

    async def close(self) -> None:
        self.stop()


def _closed() -> Closed:
    return Closed("the watch is closed")
