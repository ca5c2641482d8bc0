"""Base classes that keep a list of instances or a configuration set up to date in memory, also after outages,
restores and forks.
"""

import asyncio
import contextlib
import functools
import logging
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from typing import Any, Self

from .. import aio
from .._core import Core
from .._handles import ClientBase
from .._net.hedge import PAUSE
from .._net.watch_stream import KeyRange
from .._runtime.clock import now
from .._runtime.log import log
from .._watch import PinnedWatches, Watch
from .._wire import etcd
from ..errors import Closed, TenureError, Unavailable
from .names import check_client

_RETRY_PAUSE = 1.0
# A watch is silent during an outage, and after the data was replaced by a backup. So the cluster is asked this
# often, unless heartbeats confirm the watches.
CHECK_PAUSE = 2.0
# If the watches do not catch up with such a read in this time, all is read again.
_LAG_MAX = 4.0
# The time in a heartbeat falls behind by 1 % until the stream has a request again.
_HEARTBEAT_AGE_MAX = 4.0


class Feed[T]:
    """The copy of one process. Only `latest` and the attributes are for other threads."""

    def __init__(self, core: Core, what: str) -> None:
        self.core = core
        # Counts the changes of the copy.
        self.version = 0
        self.problem: TenureError | None = None
        # When the copy was last known to be current.
        self.confirmed_at = now()
        # Whether the first attempt to read has ended.
        self.is_ready = False
        self.is_closed = False
        self._what = what
        self._watches = PinnedWatches(core.watches.supervisor)
        self._task: asyncio.Task[None] | None = None
        self._moved = asyncio.Event()

    def latest(self) -> T:
        raise NotImplementedError

    def inherit(self, parent: Self) -> None:
        """Starts with the copy of the parent process."""
        self.version, self.confirmed_at = parent.version, parent.confirmed_at

    async def _follow(self) -> None:
        """Reads all, and then applies changes. Returns when all must be read again."""
        raise NotImplementedError

    async def open(self) -> Self:
        """Raises if there is no copy after the first attempt."""
        try:
            await self.ready()
            if self.problem and not self.version:
                raise self.problem
        except BaseException:
            self.stop()
            raise
        return self

    async def ready(self) -> None:
        if self._task is None and not self.is_closed:
            self._task = self.core.runner.spawn(self._run())
        await self._until(lambda: self.is_ready)

    async def changed(self, version: int) -> None:
        await self._until(lambda: self.version != version)

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not self.is_closed and not condition():
            await self._moved.wait()

    def stop(self) -> None:
        self.is_closed = True
        if self._task:
            self._task.cancel()
        self._watches.close()
        self._wake()

    async def close(self) -> None:
        self.stop()

    def _wake(self) -> None:
        self._moved.set()
        self._moved = asyncio.Event()

    def _publish(self, *, is_new: bool, confirmed_at: float) -> None:
        if self.problem:
            log(logging.INFO, "%s is up to date again", self._what)
        self.version += is_new
        self.problem, self.is_ready, self.confirmed_at = None, True, confirmed_at
        self._wake()

    async def _run(self) -> None:
        while True:
            try:
                await self._watches.connect()
                await self._follow()
            except Exception as error:
                await self._fail(error if isinstance(error, TenureError) else TenureError(f"cannot read it: {error!r}"))
                await asyncio.sleep(_RETRY_PAUSE)

    async def _fail(self, error: TenureError) -> None:
        if self.version and not self.problem:
            log(logging.WARNING, "%s may be out of date: %s", self._what, error)
        self.problem, self.is_ready = error, True
        self._wake()

    @contextlib.contextmanager
    def _watching(self, key_ranges: Sequence[KeyRange], revision: int) -> Iterator[list[Watch]]:
        watches = [Watch(self._watches, key_range, revision + 1) for key_range in key_ranges]
        try:
            yield watches
        finally:
            for watch in watches:
                watch.stop()

    async def _keep_confirmed(self, key: bytes, known: etcd.ResponseHeader, watches: Sequence[Watch]) -> None:
        """Returns if the cluster continues with other data, or the copy stays behind. Raises if it is unreachable."""
        checked_event = None
        while True:
            await asyncio.sleep(CHECK_PAUSE)
            sent_at, confirmed_at = now(), min(watch.confirmed_at for watch in watches)
            last_event = watches[0].last_event if sent_at < confirmed_at + _HEARTBEAT_AGE_MAX else None
            try:
                if (last_event is None or last_event != checked_event) and not await self._is_rest_current():
                    return
                checked_event = last_event
                if last_event is not None:
                    self._confirm(confirmed_at)
                    continue
                header = (await self.core.cluster.read(etcd.RangeRequest(key=key, count_only=True))).header
            except Unavailable:
                # On a slow link, the response waits behind a large event.
                if watches[0].is_receiving:
                    continue
                raise
            if header.cluster_id != known.cluster_id or header.revision < known.revision:
                return
            if not await _catch_up(watches, header.revision):
                return
            known = header
            self._confirm(sent_at)

    def _confirm(self, sent_at: float) -> None:
        self.confirmed_at = max(self.confirmed_at, sent_at)

    async def _is_rest_current(self) -> bool:
        """Checks the parts of the copy that do not come from keys. They change only with an event in the timeline."""
        return True


async def _catch_up(watches: Sequence[Watch], revision: int) -> bool:
    """The watches share one stream."""
    read_at = now()
    while not all(watch.has_reached(revision, read_at) for watch in watches):
        if now() > read_at + _LAG_MAX and not watches[0].is_receiving:
            return False
        watches[0].request_progress(read_at)
        await asyncio.sleep(min(PAUSE + now() - read_at, _RETRY_PAUSE))
    return True


class _Handle[T]:
    """Has a feed for each process that uses it. A forked child opens its own at the first use."""

    def __init__(self, client: ClientBase, first: Feed[T], new: Callable[[Core], Feed[T]]) -> None:
        self._client = client
        self._new = new
        self._feeds = {first.core: first}
        self._is_closed = False

    def _feed(self) -> Feed[T]:
        if self._is_closed:
            raise Closed("it is closed. Call `follow` again.")
        core = self._client._core
        if core not in self._feeds:
            feed = self._new(core)
            feed.inherit(list(self._feeds.values())[-1])
            self._feeds.setdefault(core, feed)
        core.runner.check()
        return self._feeds[core]

    @property
    def problem(self) -> TenureError | None:
        """Why the copy may be out of date, such as an outage. None while it is up to date."""
        return self._feed().problem

    @property
    def age(self) -> float:
        """The seconds since the cluster last confirmed the copy. While it is reachable, this is a few seconds at most."""
        return now() - self._feed().confirmed_at

    def _stop(self) -> None:
        self._is_closed = True
        for feed in list(self._feeds.values()):
            feed.core.runner.post(feed.stop)

    def __del__(self) -> None:
        self._stop()


class Following[T](_Handle[T]):
    def latest(self) -> T:
        """Answers from memory, also during an outage. Only the first call of a forked child asks the cluster."""
        return self._ready().latest()

    def _ready(self) -> Feed[T]:
        if not (feed := self._feed()).is_ready:
            feed.core.runner.block(feed.ready())
        return feed

    def __iter__(self) -> Iterator[T]:
        """Yields the latest state, and then one after each change, until it is closed. A slow reader skips states."""
        with contextlib.suppress(Closed):
            while not (feed := self._ready()).is_closed:
                version = feed.version
                yield feed.latest()
                feed = self._ready()
                feed.core.runner.block(feed.core.runs.wait_for_change(functools.partial(feed.changed, version)))

    def close(self) -> None:
        """Stops the updates, and ends all iterations."""
        self._stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._stop()


class AsyncFollowing[T](_Handle[T]):
    async def latest(self) -> T:
        """Answers from memory, also during an outage. Only the first call of a forked child asks the cluster."""
        return (await self._ready()).latest()

    async def _ready(self) -> Feed[T]:
        if not (feed := self._feed()).is_ready:
            await feed.core.runner.wait(feed.ready())
        return feed

    async def __aiter__(self) -> AsyncIterator[T]:
        """Yields the latest state, and then one after each change, until it is closed. A slow reader skips states."""
        with contextlib.suppress(Closed):
            while not (feed := await self._ready()).is_closed:
                version = feed.version
                yield feed.latest()
                feed = await self._ready()
                await feed.core.runner.wait(feed.changed(version))

    async def close(self) -> None:
        """Stops the updates, and ends all iterations."""
        self._stop()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self._stop()


def open_feed[T, F: Following[Any], A: AsyncFollowing[Any]](
    client: ClientBase, new: Callable[[Core], Feed[T]], for_threads: type[F], for_asyncio: type[A]
) -> F | aio.Opening[A]:
    """Waits for the first copy, in the way of the client."""
    feed = new(check_client(client)._core)
    if not isinstance(client, aio.Client):
        return for_threads(client, feed.core.runner.block(feed.open(), Feed.close), new)

    async def work() -> A:
        return for_asyncio(client, await feed.core.runner.wait(feed.open(), Feed.close), new)

    return aio.Opening(work())
