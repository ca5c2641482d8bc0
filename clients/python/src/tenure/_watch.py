"""Watches. They can share a stream, and each resumes by itself when the stream breaks or moves."""

import asyncio
import itertools
from collections import deque
from dataclasses import dataclass

import grpc

from ._clock import now
from ._cluster import PAUSE, Cluster
from ._kv import KeyValue, key_value
from ._member import Member, Metadata, Stream
from ._reasons import StaleLogin
from ._runner import first
from ._wire import etcd
from .errors import Closed, Compacted, TenureError, Unavailable

# How often the member of the stream must prove that it works. One that hangs keeps the stream open.
PROBE_INTERVAL = 0.5
# A watch with more unread responses leaves the stream, and resumes when they have been read.
BACKLOG_MAX = 256

Inbox = asyncio.Queue[etcd.WatchResponse | TenureError]


@dataclass(frozen=True)
class Event:
    """A change of a key. After a deletion, `kv` has only the key and `mod_revision`."""

    kv: KeyValue
    deleted: bool


class _Feed:
    """A stream with the inboxes of its watches."""

    def __init__(self, member: Member, metadata: Metadata) -> None:
        self.member = member
        self.inboxes: dict[int, Inbox] = {}
        self._ids = itertools.count(1)
        # The server confirms new watches in order. A refusal has no ID.
        self._unconfirmed: deque[int] = deque()
        self.stream = Stream(member, "/etcdserverpb.Watch/Watch", etcd.WatchResponse, metadata, self._receive)

    def add(self, request: etcd.WatchCreateRequest, inbox: Inbox) -> int:
        request.watch_id = next(self._ids)
        self.inboxes[request.watch_id] = inbox
        self._unconfirmed.append(request.watch_id)
        self.stream.send(etcd.WatchRequest(create_request=request))
        return request.watch_id

    def remove(self, watch_id: int, error: TenureError) -> None:
        if inbox := self.inboxes.pop(watch_id, None):
            inbox.put_nowait(error)
            self.stream.send(etcd.WatchRequest(cancel_request=etcd.WatchCancelRequest(watch_id=watch_id)))

    def _receive(self, response: etcd.WatchResponse | TenureError) -> None:
        if isinstance(response, TenureError):
            for watch_id in list(self.inboxes):
                self.remove(watch_id, response)
            return
        if response.created:
            targets = [self._unconfirmed.popleft()]
        elif response.watch_id == -1:
            targets = list(self.inboxes.keys() - self._unconfirmed)
        else:
            targets = [response.watch_id]
        for watch_id in targets:
            if watch_id not in self.inboxes:
                continue
            if response.canceled or response.compact_revision:
                self._cancel(watch_id, response)
            elif self.inboxes[watch_id].qsize() >= BACKLOG_MAX:
                self.remove(watch_id, Unavailable("the watch is read too slowly"))
            else:
                self.inboxes[watch_id].put_nowait(response)

    def _cancel(self, watch_id: int, response: etcd.WatchResponse) -> None:
        error = self.member.error(grpc.StatusCode.ABORTED, response.cancel_reason)
        if revision := response.compact_revision:
            error = Compacted(f"the history before revision {revision} is compacted. Read the keys and watch again.")
        if isinstance(error, StaleLogin):
            self.stream.close(error)
        self.remove(watch_id, error)


class Watches:
    """Keeps the shared stream on a member that works."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._feed: _Feed | None = None

    async def feed(self) -> _Feed:
        if self._feed is None or not self._feed.stream.is_open:
            await self.cluster.probe()
            member = self.cluster.current
            metadata = await member.metadata()
            if self._feed is None or not self._feed.stream.is_open:
                self._feed = _Feed(member, metadata)
                if len(self.cluster.members) > 1:
                    self.cluster.runner.spawn(self._supervise(self._feed))
        return self._feed

    def close(self) -> None:
        if self._feed:
            self._feed.stream.close()

    async def _supervise(self, feed: _Feed) -> None:
        while feed.stream.is_open and feed.member is self.cluster.current:
            await asyncio.sleep(PROBE_INTERVAL)
            if feed.inboxes and feed.member is self.cluster.current:
                try:
                    await self.cluster.probe()
                except TenureError:
                    continue
        feed.stream.close()

    async def changed(self, spans: list[tuple[bytes, bytes]], revision: int) -> None:
        """Returns when a key in one of the ranges may have changed after the revision."""

        async def one(span: tuple[bytes, bytes]) -> None:
            watch = Watch(self, span, revision + 1)
            try:
                while not await watch.advance():
                    pass
            except Compacted:
                pass
            finally:
                watch.stop()

        await first(*map(one, spans))


class Watch:
    def __init__(self, watches: Watches, span: tuple[bytes, bytes], start: int) -> None:
        # All earlier events have been returned. 0: the watch starts when the server confirms it.
        self.next_revision = start
        self._watches = watches
        self._span = span
        self._place: tuple[_Feed, int] | None = None
        self._inbox: Inbox = asyncio.Queue()
        self._events: deque[Event] = deque()
        self._is_stopped = False
        self._reader = asyncio.Lock()

    async def open(self) -> "Watch":
        """Waits until the server has confirmed the watch."""
        try:
            await self._watches.feed()
            async with asyncio.timeout(self._watches.cluster.timeout):
                await self.advance()
        except BaseException as error:
            self.stop()
            if isinstance(error, TimeoutError):
                raise Unavailable("no member confirmed the watch in time. Check `tenure status`.") from None
            raise
        return self

    async def advance(self) -> list[Event]:
        """Waits for the next response, which may have no events. Outlasts outages of any length."""
        while not self._is_stopped:
            began = now()
            try:
                return self._note(await self._receive())
            except Unavailable:
                await asyncio.sleep(began + PAUSE - now())
        raise Closed("the watch is closed")

    async def _receive(self) -> etcd.WatchResponse:
        if self._place is None:
            feed = await self._watches.feed()
            if self._is_stopped:
                raise Closed("the watch is closed")
            key, end = self._span
            request = etcd.WatchCreateRequest(
                key=key, range_end=end, start_revision=self.next_revision, progress_notify=True
            )
            self._place = feed, feed.add(request, self._inbox)
        response = await self._inbox.get()
        if isinstance(response, TenureError):
            self._place = None
            raise response
        return response

    def _note(self, response: etcd.WatchResponse) -> list[Event]:
        if response.events:
            self.next_revision = response.events[-1].kv.mod_revision + 1
        elif not (response.created and self.next_revision):
            self.next_revision = max(self.next_revision, response.header.revision + 1)
        return [Event(key_value(event.kv), event.type == etcd.Event.DELETE) for event in response.events]

    async def next(self) -> Event:
        async with self._reader:
            while not self._events:
                self._events.extend(await self.advance())
            return self._events.popleft()

    async def unread(self, event: Event) -> None:
        """Takes back an event whose reader was cancelled."""
        self._events.appendleft(event)

    def request_progress(self) -> None:
        if self._place:
            self._place[0].stream.send(etcd.WatchRequest(progress_request=etcd.WatchProgressRequest()))

    def stop(self) -> None:
        self._is_stopped = True
        self._events.clear()
        if self._place:
            feed, watch_id = self._place
            feed.remove(watch_id, Closed("the watch is closed"))

    async def close(self) -> None:
        self.stop()
