"""A copy of the keys with a prefix, which a watch keeps up to date. See "Caches" in docs/reference/clients.md."""

import asyncio
import contextlib
import math
import threading

from . import _arguments as arguments
from . import _clock as clock
from ._arguments import Text
from ._cluster import PAUSE
from ._kv import KeyValue, key_value
from ._runner import first
from ._watch import Watch, Watches
from ._wire import etcd
from .errors import Closed, InvalidArgument, TenureError, Unavailable

# The value of a key that a cache of the Rust library is about to fill.
_FILLING = b"\0filling"


class Mirror:
    def __init__(self, watches: Watches, prefix: Text, max_age: float) -> None:
        self.prefix = arguments.data("a prefix", prefix)
        self.max_age = arguments.seconds("max_age", max_age)
        self.revision = 0
        # When the last linearizable read was sent whose revision the copy has reached.
        self.confirmed_at = -math.inf
        # A stream of its own. A stream reports no progress while any of its watches starts at a future revision,
        # as that of a lock can until the next write.
        self._watches = Watches(watches.cluster)
        self._cluster = watches.cluster
        self._span = arguments.span(self.prefix, prefix=True)
        self._keys: dict[bytes, KeyValue] = {}
        self._cluster_id = 0
        # Readers are in other threads, and must see whole revisions. A signal handler may read during a read.
        self._guard = threading.RLock()
        self._moved = asyncio.Event()
        self.is_closed = False

    async def open(self) -> "Mirror":
        await self._load()
        self._task = self._cluster.runner.spawn(self._run())
        self._task.add_done_callback(lambda _: self._watches.close())
        return self

    async def close(self) -> None:
        self._task.cancel()
        self._watch.stop()

    def is_fresh(self) -> bool:
        self._cluster.runner.check()
        if self.is_closed:
            raise Closed("the cache is closed")
        return clock.now() < clock.deadline(self.confirmed_at, self.max_age)

    def inside(self, key: Text) -> bytes:
        encoded = arguments.data("a key", key)
        if not encoded.startswith(self.prefix):
            raise InvalidArgument(f"this cache has only keys that begin with {self.prefix!r}, not {key!r}")
        return encoded

    def get(self, key: bytes) -> KeyValue | None:
        with self._guard:
            found = self._keys.get(key)
        return found if found and found.value != _FILLING else None

    def get_prefix(self, prefix: bytes) -> list[KeyValue]:
        with self._guard:
            found = [kv for key, kv in self._keys.items() if key.startswith(prefix) and kv.value != _FILLING]
        return sorted(found, key=lambda kv: kv.key)

    async def refresh(self) -> None:
        """Waits until the copy has all changes that were acknowledged before this call."""
        await self._reach(*await self._ask())

    async def _ask(self) -> tuple[float, etcd.ResponseHeader]:
        sent_at = clock.now()
        return sent_at, (await self._cluster.read(etcd.RangeRequest(key=self._span[0], count_only=True))).header

    async def _reach(self, sent_at: float, newest: etcd.ResponseHeader) -> None:
        end = clock.now() + self._cluster.timeout
        while self._cluster_id != newest.cluster_id or self.revision < newest.revision:
            if clock.now() > end:
                raise Unavailable("the cache is too old, and its watch does not catch up. Check `tenure status`.")
            # The server does not answer this while the watch lags behind, so it is repeated.
            self._watch.request_progress()
            self._moved.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PAUSE):
                    await self._moved.wait()
        self.confirmed_at = max(self.confirmed_at, sent_at)

    async def _load(self) -> None:
        sent_at = clock.now()
        response = await self._cluster.read(etcd.RangeRequest(key=self._span[0], range_end=self._span[1]))
        self._keys = {kv.key: key_value(kv) for kv in response.kvs}
        self._cluster_id, self.revision = response.header.cluster_id, response.header.revision
        self.confirmed_at = sent_at
        self._watch = Watch(self._watches, self._span, self.revision + 1)

    async def _run(self) -> None:
        while True:
            with contextlib.suppress(TenureError):
                await first(self._follow(), self._keep_fresh())
            self._watch.stop()
            while True:
                await asyncio.sleep(5 * PAUSE)
                with contextlib.suppress(TenureError):
                    await self._load()
                    break

    async def _follow(self) -> None:
        while True:
            events = await self._watch.advance()
            with self._guard:
                for event in events:
                    if event.deleted:
                        self._keys.pop(event.kv.key, None)
                    else:
                        self._keys[event.kv.key] = event.kv
                self.revision = self._watch.next_revision - 1
            self._moved.set()

    async def _keep_fresh(self) -> None:
        """Asks regularly, so that readers need not wait. Ends if all keys must be read again."""
        while True:
            await asyncio.sleep(min(max(self.max_age / 3, 0.05), 5))
            reached = self.revision
            try:
                sent_at, newest = await self._ask()
            except Unavailable:
                continue
            if newest.revision < reached:  # The data was replaced by a backup.
                return
            await self._reach(sent_at, newest)
