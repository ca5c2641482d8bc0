"""Detects lost leases where renewals would show the loss late or never.

If a lease holds a resource (a named lock), the monitor watches the key with which it does so. Child leases without a
TTL are never renewed, so it polls them.
"""

import asyncio
import contextlib
from collections.abc import Callable

from .._kv import claim_key
from .._net.cluster import check_cluster
from .._net.hedge import PAUSE
from .._net.member import Member
from .._runtime.runner import Shared
from .._watch import Watches
from .._wire import leases as wire
from ..errors import Cause, LoginFailed, Loss, TenureError, Unavailable
from .lease import Lease
from .renewer import BATCH_MAX, Renewer

# Each watched claim costs a request after a failover. Further leases are checked in batches, or by their renewals.
WATCHES_MAX = 1000
INTERVAL_MAX = 2.0


class LeaseMonitor:
    def __init__(self, watches: Watches, renewer: Renewer, give_up: Callable[[list[Lease]], object]) -> None:
        self._watches = watches
        self._cluster = watches.cluster
        self._renewer = renewer
        self._give_up = give_up
        self._watchers: set[asyncio.Task[None]] = set()
        self._polled: list[Lease] = []
        self._polling = Shared(self._cluster.runner, self._poll)

    def add(self, lease: Lease, resource: bytes) -> None:
        if lease.token and len(self._watchers) < WATCHES_MAX:
            task = self._cluster.runner.spawn(self._watch(lease, claim_key(resource, lease.id), lease.token))
            self._watchers.add(task)
            task.add_done_callback(self._watchers.discard)
            lease.bind(task)
        else:
            self._poll_too(lease)

    def _poll_too(self, lease: Lease) -> None:
        if not lease.granted_ttl:
            self._polled.append(lease)
            self._polling.start()

    async def _watch(self, lease: Lease, key: bytes, revision: int) -> None:
        while not lease.loss():
            try:
                await self._watches.changed([(key, b"")], revision)
                revision = await self.check([lease])
            except Unavailable:
                await asyncio.sleep(PAUSE)
            except LoginFailed:  # An operator may restore the password.
                await asyncio.sleep(INTERVAL_MAX)
            except TenureError:  # The user may not read the key.
                self._poll_too(lease)
                return

    async def _poll(self) -> None:
        while self._polled:
            await asyncio.sleep(min(INTERVAL_MAX, *(lease.ttl / 3 for lease in self._polled)))
            self._polled = [lease for lease in self._polled if not lease.loss()]
            for cluster_id in {lease.params.cluster_id for lease in self._polled}:
                leases = [lease for lease in self._polled if lease.params.cluster_id == cluster_id]
                for at in range(0, len(leases), BATCH_MAX):
                    with contextlib.suppress(TenureError):
                        await self.check(leases[at : at + BATCH_MAX])

    async def check(self, leases: list[Lease]) -> int:
        """Returns a revision at which the others were held."""
        request, found = wire.ListRequest(ids=[lease.id for lease in leases]), dict[int, wire.Lease]()

        async def attempt(member: Member) -> wire.ListResponse:
            response = await member.call("/tenure.v1.Leases/List", request, wire.ListResponse)
            check_cluster(member, response.header.cluster_id, leases[0].params.cluster_id)
            return response

        while True:
            response = await self._cluster.ask(attempt, self._cluster.for_leases)
            found.update((lease.id, lease) for lease in response.leases)
            if not response.next_page:
                break
            request.page = response.next_page
        leases = [lease for lease in leases if not lease.loss()]
        self._renewer.lose([lease for lease in leases if lease.id not in found], Loss(Cause.ENDED))
        unclaimed = [lease for lease in leases if lease.id in found and _lacks_claim(found[lease.id], lease.token)]
        self._renewer.lose(unclaimed, Loss(Cause.UNCLAIMED))
        # The others expire.
        self._give_up([lease for lease in unclaimed if not lease.granted_ttl])
        return response.header.revision


def _lacks_claim(found: wire.Lease, token: int | None) -> bool:
    return token is not None and not found.hidden and all(claim.token != token for claim in found.claims)
