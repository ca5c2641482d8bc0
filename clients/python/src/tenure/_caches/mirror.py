"""A copy of the keys with a prefix, which a watch keeps up to date. See "Caches" in clients/spec/README.md."""

import asyncio
import contextlib
import itertools
import math
from collections.abc import Callable, Mapping

from .. import _arguments as arguments
from .._arguments import Text
from .._kv import KeyValue, key_value
from .._net.cluster import HEARTBEAT_OVERDUE
from .._net.hedge import PAUSE, jittered
from .._runtime import clock
from .._runtime.runner import Shared, first
from .._watch import Watch, Watches
from .._wire import etcd
from ..errors import Closed, InvalidArgument, TenureError, Unavailable
from .strict import StrictLease

# None marks a deleted key.
type Changes = Mapping[bytes, KeyValue | None]

# The value of a key that is being computed.
FILLING = b"\0filling"
# A copy up to this size is compared completely when its watch starts.
_COMPARED_BYTES_MAX = 64 << 10
# The time between two attempts to read all keys.
_LOAD_PAUSE_MIN, _LOAD_PAUSE_MAX = 0.5, 4.0


class Mirror:
    """Any thread may read it. Readers take no lock: each change of `_keys` is one atomic step."""

    def __init__(self, watches: Watches, prefix: Text, max_age: float, strict_lease: StrictLease | None = None) -> None:
        self.prefix = arguments.data("a prefix", prefix)
        self.max_age = arguments.seconds("max_age", max_age)
        self.revision = 0
        # The copy has all changes that were acknowledged before this time.
        self.confirmed_at = -math.inf
        self.is_closed, self.is_strict = False, strict_lease is not None
        self.cluster = watches.cluster
        # The loop calls it after each update of the copy. After a load, all keys count as changed.
        self.on_change: Callable[[Changes], None] | None = None
        self._strict_lease = strict_lease
        self._watches = watches.apart()
        self._key_range = arguments.key_range(self.prefix, prefix=True)
        self._keys: dict[bytes, KeyValue | None] = {}
        self._cluster_id = self._changed_at = 0
        self._history_id = ""
        # The last start of the watch at which the server had the history of the copy.
        self._checked_start = 0
        self._moved = asyncio.Event()
        self._opening = Shared(self.cluster.runner, self._open)
        self._task: asyncio.Task[None] | None = None

    async def open(self) -> Mirror:
        """If it fails, it leaves nothing behind."""
        try:
            await self._opening.result()
        except asyncio.CancelledError:
            self.stop()
            raise
        return self

    async def _open(self) -> None:
        if self._task:
            return
        try:
            if self._strict_lease:
                await self._strict_lease.open()
            await self._load()
            self._check_open()
        except BaseException:
            if self._strict_lease:
                self._strict_lease.release()
            raise
        self._task = self.cluster.runner.spawn(self._run())

    def stop(self) -> list[asyncio.Future[None]]:
        """Returns the first attempts to release the lease."""
        self.is_closed = True
        self._moved.set()
        if self._task:
            self._task.cancel()
            self._watch.stop()
        return self._strict_lease.release() if self._strict_lease else []

    async def close(self) -> None:
        if attempts := self.stop():
            await asyncio.wait(attempts)

    def _check_open(self) -> None:
        if self.is_closed:
            raise Closed("the cache is closed")

    def is_fresh(self) -> bool:
        self.cluster.runner.check()
        self._check_open()
        return clock.now() < (
            self._strict_lease.until if self._strict_lease else clock.deadline(self.confirmed_at, self.max_age)
        )

    def lacks_lease(self) -> bool:
        return self.is_strict and not self.is_fresh()

    def inside(self, key: Text) -> bytes:
        encoded = arguments.data("a key", key)
        if not encoded.startswith(self.prefix):
            raise InvalidArgument(f"this cache has only keys that begin with {self.prefix!r}, not {key!r}")
        return encoded

    def get(self, key: bytes) -> KeyValue | None:
        found = self._keys.get(key)
        return found if found and found.value != FILLING else None

    def get_or_mark(self, key: bytes) -> KeyValue | None:
        return self._keys.get(key)

    def get_prefix(self, prefix: bytes) -> list[KeyValue]:
        found = [kv for kv in self._keys.copy().values() if kv and kv.key.startswith(prefix) and kv.value != FILLING]
        return sorted(found, key=lambda kv: kv.key)

    async def fetch(self, key: bytes, *, prefix: bool = False) -> list[KeyValue]:
        """Answers a read for which the copy is not fresh."""
        if self.is_strict:
            return [kv for kv in await self.read_through(key, prefix=prefix) if kv.value != FILLING]
        await self.refresh()
        return self.get_prefix(key) if prefix else list(filter(None, [self.get(key)]))

    async def read_through(self, key: bytes, *, prefix: bool = False) -> list[KeyValue]:
        """Reads from the cluster. Without a lease, revisions cannot prove that it has the same data as the copy."""
        if not self._task:
            await self._opening.result()
        start, end = arguments.key_range(key, prefix)
        return list(map(key_value, (await self.cluster.read(etcd.RangeRequest(key=start, range_end=end))).kvs))

    async def changed(self, revision: int) -> None:
        """Returns when a key may have changed after the revision."""
        while self._changed_at <= revision:
            self._check_open()
            self._moved.clear()
            await self._moved.wait()

    async def refresh(self) -> None:
        """Waits until the copy has all changes that were acknowledged before this call."""
        if not self._task:
            await self._opening.result()
        await self.catch_up(*await self._ask())

    async def _ask(self) -> tuple[float, etcd.ResponseHeader]:
        sent_at, watch, reached = clock.now(), self._watch, self.revision
        newest = (await self.cluster.read(etcd.RangeRequest(key=self._key_range[0], count_only=True))).header
        if newest.cluster_id != self._cluster_id or newest.revision < reached:
            # The data was replaced. Without its watch, the copy is loaded again.
            watch.stop()
        return sent_at, newest

    async def catch_up(self, sent_at: float, newest: etcd.ResponseHeader) -> None:
        """Waits until the copy has got as far as the answer to a linearizable request."""
        read_at = clock.now()
        try:
            await self._reach(sent_at, read_at, newest)
        except Unavailable:
            # Behind a proxy, several streams in a row can be silent. Without its watch, the copy is loaded again.
            if not self._watch.is_receiving:
                self._watch.stop()
            await self._reach(sent_at, read_at, newest)

    async def _reach(self, sent_at: float, read_at: float, newest: etcd.ResponseHeader) -> None:
        end = clock.now() + self.cluster.timeout
        while not self._has_reached(newest, read_at):
            self._check_open()
            if clock.now() > end:
                raise Unavailable("the cache is too old, and its watch does not catch up. Check `tenure status`.")
            # The server does not answer this while the watch lags behind, so it is repeated.
            self._watch.request_progress(read_at)
            self._moved.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PAUSE):
                    await self._moved.wait()
        self.confirmed_at = max(self.confirmed_at, sent_at)

    def _has_reached(self, newest: etcd.ResponseHeader, read_at: float) -> bool:
        # A later load or read has confirmed the copy.
        if self.confirmed_at > read_at:
            return True
        is_same_data = self._cluster_id == newest.cluster_id and self._checked_start == self._watch.start_count
        return is_same_data and self._watch.has_reached(newest.revision, read_at)

    async def _load(self) -> None:
        if self._strict_lease:
            self._strict_lease.unload()
        sent_at = clock.now()
        # It is read first, so that it cannot belong to newer data than the keys.
        history_id = await self.cluster.history_id()
        everything = etcd.RangeRequest(key=self._key_range[0], range_end=self._key_range[1])
        response = await self.cluster.load("/etcdserverpb.KV/Range", everything, etcd.RangeResponse)
        self._history_id = history_id
        old_keys = self._keys
        self._keys = {kv.key: key_value(kv) for kv in response.kvs}
        self._cluster_id = response.header.cluster_id
        self.revision = self._changed_at = response.header.revision
        self.confirmed_at = sent_at
        self._watch, self._checked_start = Watch(self._watches, self._key_range, self.revision + 1), 0
        self._moved.set()
        if self._strict_lease:
            self._strict_lease.loaded(self._cluster_id, self.revision)
        if self.on_change:
            self.on_change(dict.fromkeys(old_keys) | self._keys)

    async def _run(self) -> None:
        while True:
            began = clock.now()
            with contextlib.suppress(TenureError, MemoryError):
                await first(
                    self._follow(), self._keep_fresh(), *([self._strict_lease.keep()] if self._strict_lease else [])
                )
            self._watch.stop()
            pause = _LOAD_PAUSE_MIN
            while True:
                await asyncio.sleep(began + jittered(pause) - clock.now())
                began, pause = clock.now(), min(2 * pause, _LOAD_PAUSE_MAX)
                with contextlib.suppress(TenureError, MemoryError):
                    await self._load()
                    break

    async def _follow(self) -> None:
        """Ends if all keys must be read again."""
        while True:
            changes = {event.kv.key: None if event.deleted else event.kv for event in await self._watch.advance()}
            if self._watch.start_count > self._checked_start:
                if not await self._has_same_history():
                    return
                self._checked_start = self._watch.start_count
            # Readers must see whole revisions, so deleted keys are first only marked.
            self._keys.update(changes)
            for key in [key for key, kv in changes.items() if not kv]:
                del self._keys[key]
            self.revision = self._watch.next_revision - 1
            self.confirmed_at = max(self.confirmed_at, self._watch.confirmed_at)
            if changes:
                self._changed_at = self.revision
            self._moved.set()
            if self._strict_lease:
                self._strict_lease.moved(self.revision, has_changed=bool(changes))
            if self.on_change:
                self.on_change(changes)

    async def _has_same_history(self) -> bool:
        """A server on an old copy of its directory keeps its history ID, so the keys are compared too."""
        if (await self.cluster.history_id() != self._history_id) if self._history_id else self._checked_start:
            return False
        request = etcd.RangeRequest(
            key=self._key_range[0], range_end=self._key_range[1], revision=self.revision, limit=1
        )
        request.sort_target, request.sort_order = etcd.RangeRequest.MOD, etcd.RangeRequest.DESCEND
        sizes = itertools.accumulate(len(kv.key) + len(kv.value) for kv in self._keys.values() if kv)
        if all(size <= _COMPARED_BYTES_MAX for size in sizes):
            request.limit += len(self._keys)
        found = await self.cluster.read(request)
        return found.count == len(self._keys) and all(key_value(kv) == self._keys.get(kv.key) for kv in found.kvs)

    async def _keep_fresh(self) -> None:
        """Asks regularly unless heartbeats confirm the copy, so that readers need not wait. Ends if it must be loaded."""
        pause = min(max(self.max_age / 3, 0.05), 5)
        while True:
            await asyncio.sleep(pause)
            if pause >= HEARTBEAT_OVERDUE and clock.now() < self.confirmed_at + pause:
                continue
            try:
                sent_at, newest = await self._ask()
            except Unavailable:
                continue
            try:
                await self._reach(sent_at, clock.now(), newest)
            except Unavailable:
                if not self._watch.is_receiving:
                    return
