"""Creates, reads, changes and ends web sessions, for `tenure.web_sessions` and the adapters for Django and ASGI. It
runs in the client's event loop.
"""

import contextlib
import logging
from collections.abc import Callable

from .. import _arguments as arguments
from .. import _kv as kv
from .._core import Core
from .._handles import ClientBase
from .._runtime.clock import deadline, now
from .._runtime.log import log
from .._runtime.runner import Work
from .._wire import leases as wire
from ..errors import LeaseNotFound, PermissionDenied, TenureError
from . import web_format as web
from .names import check_client
from .touches import Touches
from .web_format import Content, Keys, Stored, WebSession

# A transaction has at most 128 operations by default.
_READS_PER_TXN = 100
# The shortest lifetime that the server accepts.
_LIFETIME_MIN_MS = 100


def lifetime_ms(lifetime: float | None) -> int:
    return 0 if lifetime is None else arguments.milliseconds("lifetime", lifetime, web.SECONDS_MIN)


class Store:
    """All arguments of the type `Content` must come from `checked`."""

    def __init__(self, core: Core, keys: Keys) -> None:
        self.keys = keys
        self.core = core
        self.touches = Touches(core)

    async def create(self, token: str, content: Content, lifetime_ms: int) -> WebSession:
        id = web.id_of(token)
        assert id is not None
        lease = await self._grant(content.idle, lifetime_ms, self.keys.entries(id, content))
        return self.keys.session(id, content, lease)

    async def read(self, id: str | None) -> Stored | None:
        if id is None:
            return None
        return next((self.keys.parse(id, found) for found in await self._get(self.keys.sessions + id)), None)

    async def read_intact(self, id: str | None) -> Stored | None:
        """Treats a damaged session as missing, so that its visitor can sign in again."""
        try:
            return await self.read(id)
        except web.DamagedSession as error:
            log(logging.WARNING, "%s", error)
            return None

    async def write(self, stored: Stored, content: Content, new_id: str | None = None) -> Stored | None:
        """Returns None if the session is not as it was read, and `stored` itself if there is nothing to write."""
        old, id = stored.session, new_id or stored.session.id
        before = self.keys.entries(old.id, stored.content(), stored.notes)
        after = self.keys.entries(id, content, stored.notes)
        if before == after:
            return stored
        lease = await self._lease_for(old, content.idle)
        moves = lease != old.lease
        steps: list[kv.Operation] = [kv.Delete(key) for key in before.keys() - after.keys()]
        steps += (kv.Put(key, value, lease=lease) for key, value in after.items() if moves or before.get(key) != value)
        is_unchanged = kv.Compare.mod_revision(self.keys.sessions + old.id, "==", stored.revision)
        try:
            result = await self.core.txn(kv.txn([is_unchanged], steps))
        except LeaseNotFound:
            return None
        if moves:
            # This lease has no keys, so it may as well expire.
            with contextlib.suppress(TenureError):
                await self.core.revoke_unheld([old.lease if result.succeeded else lease], "")
        return (
            Stored(self.keys.session(id, content, lease), result.revision, stored.notes) if result.succeeded else None
        )

    async def _lease_for(self, old: WebSession, idle: float) -> int:
        """The server never shortens the remaining time of a lease, so a shorter idle timeout needs a new one."""
        if idle > old.idle:
            await self.touches.renew(old.lease, idle, sets_ttl=True)
        if idle < old.idle:
            for lease in await self.core.list_leases(wire.ListRequest(ids=[old.lease])):
                return await self._grant(idle, await self._lifetime_left_ms(lease), {})
        return old.lease

    async def _lifetime_left_ms(self, lease: wire.Lease) -> int:
        if not lease.lifetime_ms:
            return 0
        # The date of a grant shows the server's clock, which may differ from that of this machine.
        while True:
            probe = await self._grant(self.core.cluster.timeout + web.SECONDS_MIN, 0, {})
            for fresh in await self.core.list_leases(wire.ListRequest(ids=[probe])):
                age_ms = max(0, fresh.granted_at_unix_ms - lease.granted_at_unix_ms)
                return max(lease.lifetime_ms - age_ms, _LIFETIME_MIN_MS)

    async def _grant(self, idle: float, lifetime_ms: int, entries: dict[str, bytes]) -> int:
        keys = [wire.KeyValue(key=key.encode(), value=value) for key, value in entries.items()]
        new = wire.NewLease(ttl_ms=round(idle * 1000), lifetime_ms=lifetime_ms, forget=True, keys=keys)
        sent_at = now()
        lease = await self.core.grant_unheld(new)
        self.touches.know(lease, deadline(sent_at, idle))
        return lease

    async def of_user(self, user: str) -> list[WebSession]:
        prefix = self.keys.index(user)
        ids = [entry.key.rpartition(b"/")[2].decode(errors="replace") for entry in await self._get(prefix, prefix=True)]
        sessions: list[WebSession] = []
        for at in range(0, len(ids), _READS_PER_TXN):
            batch = ids[at : at + _READS_PER_TXN]
            reads = (await self.core.txn(kv.txn([], [kv.Get(self.keys.sessions + id) for id in batch]))).reads
            # A session may have ended since the index was read.
            sessions += (self.keys.parse(id, found[0]).session for id, found in zip(batch, reads, strict=True) if found)
        return sessions

    async def end(self, id: str | None) -> bool:
        return id is not None and await self._end(self.keys.sessions + id, prefix=False) > 0

    async def end_all(self, user: str) -> int:
        return await self._end(self.keys.index(user), prefix=True)

    async def _end(self, key: str, *, prefix: bool) -> int:
        left = [found for found in await self._get(key, prefix=prefix) if found.lease]
        keys = {found.key for found in left}
        # A concurrent change may move a session to another lease.
        while left:
            await self.core.revoke_unheld([found.lease for found in left], "")
            left = [found for found in await self._get(key, prefix=prefix) if found.lease and found.key in keys]
        # Another request may have ended a session that a strict cache still has. Only the response to a write waits
        # for the caches. This one changes nothing. A user who may not send it cannot end any session.
        with contextlib.suppress(PermissionDenied):
            await self.core.txn(kv.txn([], [kv.Delete(self.keys.sessions)]))
        return len(keys)

    async def _get(self, key: str, *, prefix: bool = False) -> list[kv.KeyValue]:
        return (await self.core.txn(kv.txn([], [kv.Get(key, prefix=prefix)]))).reads[0]


class Stores:
    """Runs work on the store of the current process. It may be created before a fork."""

    def __init__(self, client: ClientBase, namespace: str) -> None:
        self._keys = Keys(namespace)
        self._client = check_client(client)
        self._stores: dict[Core, Store] = {}

    def current(self) -> Store:
        core = self._client._core
        return self._stores.get(core) or self._stores.setdefault(core, Store(core, self._keys))

    def block[T](self, work: Callable[[Store], Work[T]]) -> T:
        store = self.current()
        return store.core.runner.block(work(store))

    async def wait[T](self, work: Callable[[Store], Work[T]]) -> T:
        store = self.current()
        return await store.core.runner.wait(work(store))
