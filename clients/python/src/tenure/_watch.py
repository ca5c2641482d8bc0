"""Watches. They can share a stream, and each resumes by itself when the stream breaks or moves."""

import asyncio
import itertools
from collections import deque
from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass

from ._kv import KeyValue, key_value
from ._net.cluster import PAUSE
from ._net.http2 import Code, Status
from ._net.member import Stream
from ._net.reasons import StaleLogin
from ._net.supervisor import Supervisor
from ._runtime.clock import now
from ._runtime.runner import Shared
from ._wire import etcd
from .errors import Closed, Compacted, TenureError, Unavailable

# A watch with more unread responses leaves the stream, and resumes when they have been read.
BACKLOG_MAX = 256
# How often quiet watches ask how far they have got. Otherwise, they could not resume after a compaction.
PROGRESS_INTERVAL = 1.0

Span = tuple[bytes, bytes]
_Receiver = Callable[[etcd.WatchResponse | TenureError], None]


@dataclass(frozen=True)
class Event:
    """A change of a key. After a deletion, `kv` has only the key and `mod_revision`."""

    kv: KeyValue
    deleted: bool


class _Feed:
    """A stream with the receivers of its watches. Each gets responses, and at last an error."""

    stream: Stream[etcd.WatchResponse]

    def __init__(self) -> None:
        self._receivers: dict[int, _Receiver] = {}
        self._want_progress: set[int] = set()
        self._ids = itertools.count(1)
        # etcd's gRPC proxy chooses its own IDs, and confirms in any order. So it gets one request at a time.
        self._accepts_ids = False
        self._unsent: dict[int, etcd.WatchCreateRequest] = {}
        # Servers confirm new watches in order. A refusal has no ID.
        self._unconfirmed: deque[int] = deque()
        # The server's ID for each confirmed watch, and the inverse.
        self._server_ids: dict[int, int] = {}
        self._own_ids: dict[int, int] = {}
        self._used_at = self._asked_at = now()

    def add(self, span: Span, start: int, receiver: _Receiver, *, wants_progress: bool) -> int:
        watch_id = next(self._ids)
        if not self.stream.is_open:
            receiver(Unavailable("the stream was closed"))
            return watch_id
        self._receivers[watch_id] = receiver
        if wants_progress:
            self._want_progress.add(watch_id)
        request = etcd.WatchCreateRequest(key=span[0], range_end=span[1], start_revision=start, watch_id=watch_id)
        self._unsent[watch_id] = request
        self._send_unsent()
        return watch_id

    def _send_unsent(self) -> None:
        while self._unsent and (self._accepts_ids or not self._unconfirmed):
            watch_id = next(iter(self._unsent))
            self._unconfirmed.append(watch_id)
            self.stream.send(etcd.WatchRequest(create_request=self._unsent.pop(watch_id)))

    def remove(self, watch_id: int, error: TenureError) -> None:
        if receiver := self._receivers.pop(watch_id, None):
            self._want_progress.discard(watch_id)
            self._used_at = now()
            self._unsent.pop(watch_id, None)
            self._send_cancel(watch_id)
            receiver(error)

    def _send_cancel(self, watch_id: int) -> None:
        if (server_id := self._server_ids.pop(watch_id, None)) is not None:
            del self._own_ids[server_id]
            self.stream.send(etcd.WatchRequest(cancel_request=etcd.WatchCancelRequest(watch_id=server_id)))

    def request_progress(self) -> None:
        self._asked_at = now()
        self.stream.send(etcd.WatchRequest(progress_request=etcd.WatchProgressRequest()))

    def tick(self) -> None:
        if not self._receivers and now() > self._used_at + PROGRESS_INTERVAL:
            self.stream.close()
        elif self._want_progress and now() > self._asked_at + PROGRESS_INTERVAL:
            self.request_progress()

    def receive(self, response: etcd.WatchResponse | TenureError) -> None:
        if isinstance(response, TenureError):
            for watch_id in list(self._receivers):
                self.remove(watch_id, response)
            return
        if response.created:
            targets = [self._confirm(response)] if self._unconfirmed else []
        elif response.watch_id == -1:
            targets = list(self._want_progress.intersection(self._server_ids))
        else:
            targets = [self._own_ids[response.watch_id]] if response.watch_id in self._own_ids else []
        for watch_id in targets:
            if watch_id not in self._receivers:
                continue
            if response.canceled or response.compact_revision:
                self._cancel(watch_id, response)
            else:
                self._receivers[watch_id](response)

    def _confirm(self, response: etcd.WatchResponse) -> int:
        watch_id = self._unconfirmed.popleft()
        if not response.canceled:
            self._server_ids[watch_id], self._own_ids[response.watch_id] = response.watch_id, watch_id
            self._accepts_ids = response.watch_id == watch_id
            if watch_id not in self._receivers:
                self._send_cancel(watch_id)
        self._send_unsent()
        return watch_id

    def _cancel(self, watch_id: int, response: etcd.WatchResponse) -> None:
        error = self.stream.error(Status(Code.ABORTED, response.cancel_reason))
        if revision := response.compact_revision:
            error = Compacted(f"the history before revision {revision} is compacted. Read the keys and watch again.")
        if isinstance(error, StaleLogin):
            self.stream.close(error)
        self.remove(watch_id, error)


class Watches:
    """Opens the shared stream when a watch needs it. It closes soon after the last one."""

    def __init__(self, supervisor: Supervisor) -> None:
        self.supervisor = supervisor
        self.cluster = supervisor.cluster
        self._feed: _Feed | None = None
        self._opening = Shared(self.cluster.runner, self._open)

    def apart(self) -> "Watches":
        """Another stream. A stream reports no progress while any of its watches starts at a future revision."""
        return Watches(self.supervisor)

    async def feed(self) -> _Feed:
        return self._feed if self._feed and self._feed.stream.is_open else await self._opening.result()

    async def _open(self) -> _Feed:
        feed = _Feed()
        feed.stream = await self.supervisor.open(
            "/etcdserverpb.Watch/Watch", etcd.WatchResponse, feed.receive, feed.tick
        )
        self._feed = feed
        return feed

    async def changed(self, spans: Sequence[Span], revision: int, keys: Container[bytes] | None = None) -> None:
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
            ids = [feed.add(span, revision + 1, receive, wants_progress=False) for span in spans]
            try:
                error = await done
            finally:
                for watch_id in ids:
                    feed.remove(watch_id, _closed())
            if error:
                raise error
        except (Unavailable, Compacted):
            await asyncio.sleep(PAUSE)


class Watch:
    def __init__(self, watches: Watches, span: Span, start: int) -> None:
        # All earlier events have been returned. 0: the watch starts when the server confirms it.
        self.next_revision = start
        # How often the server has confirmed it.
        self.start_count = 0
        self._watches = watches
        self._span = span
        self._place: tuple[_Feed, int] | None = None
        self._inbox: asyncio.Queue[etcd.WatchResponse | TenureError] = asyncio.Queue()
        # The last response in the inbox, if it only reports progress.
        self._progress: etcd.WatchResponse | None = None
        self.unread: deque[Event] = deque()
        self._is_stopped = False
        self._reader = asyncio.Lock()

    async def open(self) -> "Watch":
        """Waits until the server has confirmed the watch."""
        try:
            await self._watches.feed()
            async with asyncio.timeout(self._watches.cluster.timeout):
                response = await self._next_response()
        except BaseException as error:
            self.stop()
            if isinstance(error, TimeoutError):
                raise Unavailable("no member confirmed the watch in time. Check `tenure status`.") from None
            raise
        self._note(response)
        if self.next_revision > response.header.revision + 1:
            self._watches = self._watches.apart()
            self._leave(Unavailable("the watch starts in the future"))
        return self

    async def advance(self) -> list[Event]:
        """Waits for the next response, which may have no events. Outlasts outages of any length."""
        return self._note(await self._next_response())

    async def _next_response(self) -> etcd.WatchResponse:
        while not self._is_stopped:
            began = now()
            try:
                return await self._receive()
            except Unavailable:
                await asyncio.sleep(began + PAUSE - now())
        raise _closed()

    async def _receive(self) -> etcd.WatchResponse:
        if self._place is None:
            feed = await self._watches.feed()
            if self._is_stopped:
                raise _closed()
            self._place = feed, feed.add(self._span, self.next_revision, self._take, wants_progress=True)
        response = await self._inbox.get()
        if response is self._progress:
            self._progress = None
        if isinstance(response, TenureError):
            self._place = None
            raise response
        return response

    def _take(self, response: etcd.WatchResponse | TenureError) -> None:
        if isinstance(response, TenureError) or response.created or response.events:
            self._progress = None
            self._inbox.put_nowait(response)
            if self._inbox.qsize() > BACKLOG_MAX:
                self._leave(Unavailable("the watch is read too slowly"))
        elif self._progress:
            self._progress.CopyFrom(response)
        else:
            self._progress = etcd.WatchResponse(header=response.header)
            self._inbox.put_nowait(self._progress)

    def _note(self, response: etcd.WatchResponse) -> list[Event]:
        self.start_count += response.created
        if response.events:
            self.next_revision = response.events[-1].kv.mod_revision + 1
        elif not (response.created and self.next_revision):
            self.next_revision = max(self.next_revision, response.header.revision + 1)
        return [Event(key_value(event.kv), event.type == etcd.Event.DELETE) for event in response.events]

    async def fill(self) -> None:
        async with self._reader:
            while not self.unread:
                self.unread.extend(await self.advance())

    def request_progress(self) -> None:
        if self._place:
            self._place[0].request_progress()

    def _leave(self, error: TenureError) -> None:
        if self._place:
            feed, watch_id = self._place
            feed.remove(watch_id, error)

    def stop(self) -> None:
        self._is_stopped = True
        self.unread.clear()
        self._leave(_closed())

    async def close(self) -> None:
        self.stop()


def _closed() -> Closed:
    return Closed("the watch is closed")
