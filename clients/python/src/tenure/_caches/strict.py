"""The lease that lets a strict cache answer from memory. A strict cache never returns an old value after a write was
acknowledged: while it holds this lease, the cluster delays the response to each write until the cache has confirmed
the write.

The cluster waits only for the time that the lease had left at the write. So a renewal counts only once the cache has
all changes that came before it. See "Strict caches" in clients/spec/README.md.
"""

import asyncio
import contextlib
import logging
import math
from collections.abc import Callable

from .._leases.grants import GrantSpec, Leases
from .._leases.lease import Lease
from .._net.hedge import PAUSE
from .._net.renewal_stream import RenewalStreams
from .._runtime.log import log
from .._runtime.runner import first
from .._wire import leases as wire
from ..errors import StoreFull, TenureError

GRANT_PAUSE = 0.5


class StrictLease:
    def __init__(
        self, leases: Leases, confirmations: RenewalStreams[wire.ConfirmResponse], grant_spec: Callable[[], GrantSpec]
    ) -> None:
        # Readers of any thread compare it with the clock.
        self.until = -math.inf
        self._leases = leases
        self._confirmations = confirmations
        self._grant_spec = grant_spec
        self._lease: Lease | None = None
        # The last grant or renewal gives this deadline to a copy that has reached this revision.
        self._offer = (-math.inf, 0)
        # What readers see. 0 if the copy is older than the lease, or from another cluster.
        self._revision = 0
        self._needs_confirm = asyncio.Event()

    async def open(self) -> None:
        # Reads still work then. They ask the cluster.
        with contextlib.suppress(StoreFull):
            await self._grant()

    async def _grant(self) -> None:
        self._lease = await self._leases.hold(self._grant_spec())
        self._lease.on_exception = self._renewed
        self._offer = self._lease.deadline, self._lease.cache_revision

    def _renewed(self, deadline: float, lease: wire.Lease) -> None:
        if self._lease and self._lease.id == lease.id:
            self._offer = deadline, lease.cache_revision
            # A member that has restarted knows no confirmations.
            self.moved(self._revision, has_changed=True)

    def unload(self) -> None:
        """The copy is about to be replaced."""
        self.until, self._revision = -math.inf, 0

    def loaded(self, cluster_id: int, revision: int) -> None:
        if self._lease and self._lease.params.cluster_id == cluster_id:
            self._revision = revision
            self.moved(revision, has_changed=True)

    def moved(self, revision: int, *, has_changed: bool) -> None:
        if self._revision:
            self._revision = revision
            if revision >= self._offer[1] and self._lease and not self._lease.loss():
                self.until = max(self.until, self._offer[0])
            if has_changed:
                self._needs_confirm.set()

    async def keep(self) -> None:
        """Confirms changes while the lease lasts. Returns when it has a new one, for which the copy must be loaded again."""
        if lease := self._lease:
            await first(self._confirm(lease), lease.lost())
            self.release()
        has_failed = False
        while True:
            try:
                return await self._grant()
            except TenureError as error:
                if not has_failed:
                    log(logging.WARNING, "a strict cache has no lease, so its reads ask the cluster: %s", error)
                has_failed = True
            await asyncio.sleep(GRANT_PAUSE)

    async def _confirm(self, lease: Lease) -> None:
        while True:
            await self._needs_confirm.wait()
            self._needs_confirm.clear()
            request = wire.ConfirmRequest(id=lease.id, secret=lease.params.secret, revision=self._revision)
            try:
                await self._confirmations.ask(request, lease.params.cluster_id, lease.ttl, lease.ttl / 3)
            except TenureError:
                self._needs_confirm.set()
                await asyncio.sleep(PAUSE / 2)

    def release(self) -> list[asyncio.Future[None]]:
        """Returns the first attempts to revoke the lease."""
        self.unload()
        lease, self._lease = self._lease, None
        return self._leases.give_up([lease] if lease else [])
